"""A Region whose disks are rolled back undoes nothing silently in the other Regions."""

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from disk_snapshots import CONFLICT, DATA_LOSS, roll_back, take_snapshot
from edited_files import edit_configuration, remove_peer
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of, linked
from planned_regions import enable, failover, planned
from processes import wait_until

pytestmark = pytest.mark.slow

LIST_KEYS = {"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}


def test_a_region_on_a_snapshot_knows_that_without_a_plan(tmp_path):
    with linked(tmp_path) as (us, eu):
        take_snapshot(eu)
        us.client("iam").create_user(UserName="acknowledged")
        us.await_links()
        roll_back(eu)
        eu.await_output(DATA_LOSS)
        us.await_output(f"revocations won't be exchanged with {EU}")
        us.kill(1)
        eu.kill(1)
        eu.start(1)
        assert DATA_LOSS in eu.command("status")


def roll_back_past_a_deactivation(us, eu):
    """Leaves `eu` stopped, so the old history can grow unnoticed. Returns the access key."""
    iam = us.client("iam")
    created = iam.create_access_key(UserName="admin")["AccessKey"]
    take_snapshot(us)
    iam.update_access_key(UserName="admin", AccessKeyId=created["AccessKeyId"], Status="Inactive")
    us.await_links()
    eu.kill(1)
    roll_back(us)
    return created["AccessKeyId"], created["SecretAccessKey"]


def outnumber_the_lost_changes(region):
    iam = region.client("iam")
    for number in range(10):
        eventually(lambda number=number: iam.create_user(UserName=f"user-{number}"))


@pytest.mark.parametrize("noticed", ["before", "afterwards"])
def test_a_resynchronization_does_not_hide_that_the_sender_was_rolled_back(tmp_path, noticed):
    with linked(tmp_path) as (us, eu):
        key = roll_back_past_a_deactivation(us, eu)
        outnumber_the_lost_changes(us)
        if noticed == "before":
            eu.start(1)
            wait_until(lambda: not us.status()["identities"]["acceptsChanges"], "the note")
            eu.kill(1)

        # Like an outbox that is trimmed, an admission replaces all waiting messages.
        meridian("node", "recover", eu.config(), "--yes")
        eu.start(1)
        us.command("region", "admit", EU, f"--ticket={eu.status()['recovery']['ticket']}")
        wait_until(lambda: us.status()["links"][0]["incoming"]["connected"], "the admitted link")
        us.await_output("this Region runs on a copy of older data")
        us.await_output(DATA_LOSS)
        # The admission can't arrive over the stopped link.
        eu.command("region", "resume", "--yes")
        wait_until(lambda: error_of(eu.kms().list_keys) is None, "service without the admission")
        assert not eu.accepts(key)


@pytest.mark.parametrize("was_changed", [False, True])
def test_the_remedy_for_a_rollback_keeps_a_deactivation(tmp_path, was_changed):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        key = roll_back_past_a_deactivation(us, eu)
        if was_changed:
            outnumber_the_lost_changes(us)
        eu.start(1)
        wait_until(lambda: not us.status()["identities"]["acceptsChanges"], "the rollback's note")
        assert error_of(lambda: us.client("iam").create_user(UserName="on-old-data"))
        assert error_of(lambda: us.kms().enable_key_rotation(KeyId=key_id))

        us.kill(1)
        if was_changed:
            selection = [f"--region={EU}", f"--from={US}", "--identities", "--yes"]
            eu.command("region", "promote", *selection)
        assert "second history" in meridian("node", "recover", us.config(), "--yes")
        us.start(1)
        us.command("region", "admit", "--yes")
        wait_until(lambda: not us.accepts(key), "the deactivation")
        assert not eu.accepts(key)
        home = eu if was_changed else us
        eventually(lambda: home.client("iam").create_user(UserName="on-new-data"))
        eventually(lambda: home.kms().enable_key_rotation(KeyId=key_id))


def test_a_third_region_that_passes_on_the_old_history_does_not_undo_a_deactivation(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        iam = us.client("iam")
        created = iam.create_access_key(UserName="admin")["AccessKey"]
        key = created["AccessKeyId"], created["SecretAccessKey"]
        us.await_links()
        west.kill(1)
        take_snapshot(us)
        iam.update_access_key(UserName="admin", AccessKeyId=key[0], Status="Inactive")
        iam.create_user(UserName="kept")
        eventually(lambda: eu.client("iam").get_user(UserName="kept"))
        eu.kill(1)
        roll_back(us)
        outnumber_the_lost_changes(us)

        # After an admission, the third Region gets the old history as a whole copy.
        meridian("node", "recover", west.config(), "--yes")
        west.start(1)
        admit = ["region", "admit", WEST, f"--ticket={west.status()['recovery']['ticket']}"]
        us.command(*admit)
        west.command("region", "resume", "--yes")  # the Region that is down can't admit it
        eventually(lambda: west.client("iam").get_user(UserName="user-9"))
        us.kill(1)
        eu.start(1)
        eu.command(*admit)
        eu.await_output(CONFLICT)
        west.await_output(CONFLICT)
        eu.command("region", "promote", f"--region={EU}", f"--from={US}", "--identities", "--yes")
        eventually(lambda: west.client("iam").get_user(UserName="kept"))
        assert not eu.accepts(key)
        assert not west.accepts(key)
        assert "user/user-9" in west.command("region", "lost-changes")


def create_reader(iam):
    iam.create_user(UserName="reader")
    document = json.dumps({"Version": "2012-10-17", "Statement": [LIST_KEYS]})
    iam.put_user_policy(UserName="reader", PolicyName="list", PolicyDocument=document)
    created = iam.create_access_key(UserName="reader")["AccessKey"]
    return created["AccessKeyId"], created["SecretAccessKey"]


def tag_the_administrator(iam, times):
    def tag(number):
        tags = [{"Key": "number", "Value": str(number)}]
        eventually(lambda: iam.tag_user(UserName="admin", Tags=tags))

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(tag, range(times)))


# The journal of changed rows holds 10,000 entries.
@pytest.mark.parametrize(
    ("changes", "winner"), [(1, US), (300, EU), pytest.param(10_100, US, marks=pytest.mark.long)]
)
def test_a_deleted_policy_returns_only_if_an_operator_dismisses_its_deletion(tmp_path, changes, winner):
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        key = create_reader(iam)
        take_snapshot(us)
        iam.delete_user_policy(UserName="reader", PolicyName="list")
        us.await_links()
        eu.kill(1)
        roll_back(us)
        tag_the_administrator(iam, changes)
        us.kill(1)
        eu.start(1)
        meridian("node", "recover", us.config(), "--yes")
        us.start(1)

        for region in (us, eu):
            region.command("region", "admit", "--yes", fails=CONFLICT)
            region.await_output(CONFLICT)
        assert error_of(eu.client("kms", key).list_keys) == "AccessDeniedException"
        assert error_of(lambda: iam.create_user(UserName="in-one-history"))

        kept, discarded = (us, eu) if winner == US else (eu, us)
        promote = ["region", "promote", f"--region={winner}", "--identities"]
        plan = kept.command(*promote, "--dry-run")
        assert f"conflicting identities in {discarded.region}" in plan
        kept.command(*promote, "--yes")
        kept.client("iam").create_user(UserName="in-both")
        eventually(lambda: discarded.client("iam").get_user(UserName="in-both"))
        undone = "user/reader" if winner == US else "user/admin"
        assert undone in discarded.command("region", "lost-changes")
        discarded.await_links()
        for region in (us, eu):
            assert error_of(region.client("kms", key).list_keys) == "AccessDeniedException"
        kept.command("region", "set-aside", "--dismiss=all", "--yes")
        kept.await_links()
        for region in (us, eu):
            assert (error_of(region.client("kms", key).list_keys) is None) == (winner == US)
            assert CONFLICT not in region.command("status")


@pytest.mark.parametrize("move", ["takeover", "hand-over"])
def test_a_move_to_a_region_that_missed_the_deletion_does_not_undo_it(tmp_path, move):
    with planned(tmp_path, (US, EU, WEST, "ap-south-1"), plans=False) as cluster:
        us, eu, west, witness = cluster.regions
        iam = us.client("iam")
        list_keys = eu.client("kms", create_reader(iam)).list_keys
        us.await_links()
        west.kill(1)
        witness.kill(1)
        take_snapshot(us)
        iam.delete_user_policy(UserName="reader", PolicyName="list")
        wait_until(lambda: error_of(list_keys) == "AccessDeniedException", "the deletion")
        eu.kill(1)
        roll_back(us)
        west.start(1)
        witness.start(1)

        if move == "takeover":
            enable(us, WEST, witness.region)
            cluster.await_protection(us)
            eu.start(1)
            wait_until(lambda: not failover(us)["isProtected"], "the end of the promise")
            us.kill(1)
            wait_until(lambda: west.status()["identityHome"] == WEST, "the takeover", 60)
        else:
            us.command("region", "move-identities", f"--to={WEST}")
            eu.start(1)
        eu.await_output(CONFLICT)
        west.await_output(CONFLICT)
        assert error_of(list_keys) == "AccessDeniedException"


def test_a_rolled_back_region_is_promoted_only_after_the_other_is_removed(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id = eu.share_key(us)
        take_snapshot(eu)
        eu.share_key(us)
        roll_back(eu)
        eu.await_output(DATA_LOSS)
        rotate = partial(eu.kms().enable_key_rotation, KeyId=key_id)
        wait_until(lambda: error_of(rotate) == "KMSInvalidStateException", "a refused change")
        us.kill(1)
        promote = ["region", "promote", f"--region={EU}", "--identities", "--yes"]
        eu.command(*promote, fails="runs on a copy of older data")

        edit_configuration(eu, r"identity_home_region = .*", f'identity_home_region = "{EU}"')
        remove_peer(eu, US)
        eu.command(*promote)
        eventually(lambda: eu.client("iam").create_user(UserName="on-the-only-copy"))


@pytest.mark.parametrize(("primary", "first_period"), [(US, 99), (EU, 99), (US, 200)])
def test_a_discarded_rotation_period_of_the_old_history_is_listed(tmp_path, primary, first_period):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        us.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=first_period)
        take_snapshot(us)
        for days in (100, 101):
            us.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=days)
        if primary == EU:
            us.kms().update_primary_region(KeyId=key_id, PrimaryRegion=EU)
        kms = (us if primary == US else eu).kms()
        eventually(lambda: kms.enable_key_rotation(KeyId=key_id, RotationPeriodInDays=102))
        us.await_links()
        eu.kill(1)
        roll_back(us)
        eventually(lambda: us.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=200))
        us.kill(1)
        eu.start(1)
        meridian("node", "recover", us.config(), "--yes")
        us.start(1)
        us.command("region", "admit", "--yes")
        wait_until(lambda: key_id in us.command("region", "lost-changes"), "the listed period")
        assert us.kms().get_key_rotation_status(KeyId=key_id)["RotationPeriodInDays"] == 102
