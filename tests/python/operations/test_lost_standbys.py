"""A Region that can't reach its standby: what it acknowledges, and what a promotion changes."""

import re

import botocore.exceptions
import pytest

from own_deployment import eventually
from own_regions import EU, US, WEST, error_of
from planned_regions import enable, failover, planned
from processes import wait_until

UNKNOWN = "ServiceFailure"


def new_access_key(home, user):
    home.client("iam").create_user(UserName=user)
    made = home.client("iam").create_access_key(UserName=user)["AccessKey"]
    return [made["AccessKeyId"], made["SecretAccessKey"]]


def delete(region, user, key):
    return error_of(lambda: region.client("iam").delete_access_key(UserName=user, AccessKeyId=key[0]))


def promote(region, *options, **settings):
    return region.command("region", "promote", f"--region={region.region}", "--yes", *options, **settings)


def set_period(region, key_id, days):
    return region.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=days)


def period(region, key_id):
    return region.kms().get_key_rotation_status(KeyId=key_id).get("RotationPeriodInDays")


def named_command(output):
    return re.search("refuses shared changes.*`meridian (.+)`", output)[1].split()


def test_an_isolated_region_deletes_an_access_key_but_reports_no_success(tmp_path):
    with planned(tmp_path) as cluster:
        us, eu, west = cluster.regions
        ann, bob, cid = (new_access_key(us, user) for user in ("ann", "bob", "cid"))
        cluster.await_rest()
        with cluster.faults.during("partition", between=[US]):
            assert delete(us, "ann", ann) == UNKNOWN
            assert not us.accepts(ann)
            assert delete(us, "ann", ann) == UNKNOWN, "a retry must not find the key gone"
            iam = us.client("iam")
            for revoke in (
                lambda: iam.update_access_key(UserName="bob", AccessKeyId=bob[0], Status="Inactive"),
                lambda: iam.delete_user(UserName="nobody"),
            ):
                assert error_of(revoke) == UNKNOWN
            us.command("region", "renew-session-keys", fails=f"standby Region {EU}")
            eventually(lambda: eu.client("iam").create_user(UserName="after-the-takeover"))
            assert eu.accepts(ann), "which is why the caller got an error"
            # This Region's standby is the isolated one, so its witness lets it continue alone.
            assert delete(west, "bob", bob) is None
        wait_until(lambda: delete(us, "ann", ann) == "NoSuchEntity", "the confirmation", 60)
        assert not eu.accepts(ann)

        cluster.await_protection(us)
        with cluster.faults.during("partition", between=[US]):
            assert delete(us, "cid", cid) == UNKNOWN, "the same outside of the identity home"
            assert not us.accepts(cid)


def test_the_old_owner_is_promoted_after_its_standby_took_over_and_was_lost(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id, ann = us.share_key(eu), new_access_key(us, "ann")
        us.kill(1)
        eventually(lambda: set_period(eu, key_id, 100))
        eu.kill(1)
        us.start(1)

        # The keys were left out, and this Region still takes them for its own.
        incomplete = promote(us, "--identities", fails="refuses shared changes")
        us.client("iam").create_user(UserName="bob")
        assert error_of(lambda: set_period(us, key_id, 200)) == "KMSInternalException"
        assert f"{key_id}: promoted" in us.command(*named_command(incomplete), "--yes")
        set_period(us, key_id, 200)
        assert delete(us, "ann", ann) is None

        eu.start(1)
        cluster.await_rest(us)
        assert (period(eu, key_id), eu.primary(key_id), eu.accepts(ann)) == (200, US, False)
        eu.client("iam").get_user(UserName="bob")
        # The failover plan covers them again.
        cluster.witness.kill()
        eu.kill(1)
        with pytest.raises(botocore.exceptions.ClientError, match=f"standby Region {EU}"):
            set_period(us, key_id, 300)


def test_the_last_of_three_regions_is_promoted(tmp_path):
    with planned(tmp_path) as cluster:
        us, eu, west = cluster.regions
        theirs, own = us.share_key(west), west.share_key(us)
        us.kill(1)
        eu.kill(1)
        promote(west, f"--from={US}", "--identities")
        west.client("iam").create_user(UserName="ann")
        for key_id in (theirs, own):
            set_period(west, key_id, 200)

        us.start(1)
        wait_until(lambda: period(us, theirs) == period(us, own) == 200, "the changes")
        eu.start(1)
        cluster.await_protection(west)
        west.kill(1)
        eventually(lambda: us.client("iam").delete_user(UserName="ann"))


def test_a_promotion_does_not_lift_the_need_for_a_required_standby(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, eu, _ = cluster.regions
        enable(eu, US, WEST, "--require-standby")
        us.kill(1)
        wait_until(lambda: "isn't responding" in (failover(eu)["obstacle"] or ""), "the loss")
        refusal = promote(eu, "--identities", fails=f"requires the standby {US}")
        assert error_of(lambda: eu.client("iam").create_user(UserName="ann")) == UNKNOWN
        eu.command(*named_command(refusal))
        eu.client("iam").create_user(UserName="ann")
