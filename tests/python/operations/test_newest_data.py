"""The newest identities survive recoveries, promotions and wrong settings, and losses are listed."""

import json

import botocore.exceptions
import pytest

from edited_files import edit_configuration, remove_section
from kms_checks import key_state, refused
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of, initialized, linked
from planned_regions import enable, planned
from processes import wait_until

SIGNED = "require_approvals = true"


def operator(region):
    return f"--operator={region.files}/admin"


def users(region):
    return {user["UserName"] for user in eventually(region.client("iam").list_users)["Users"]}


def await_users(regions, *names):
    wanted = {"admin", *names}
    wait_until(lambda: all(users(region) == wanted for region in regions), f"the users {wanted}")


def create_user(home, name):
    eventually(lambda: home.client("iam").create_user(UserName=name))


def ann_with_key(home, *others):
    create_user(home, "ann")
    created = home.client("iam").create_access_key(UserName="ann")["AccessKey"]
    key = (created["AccessKeyId"], created["SecretAccessKey"])
    wait_until(lambda: all(other.accepts(key) for other in others), "the access key")
    return key


def deactivate(home, key):
    iam = home.client("iam")
    eventually(lambda: iam.update_access_key(UserName="ann", AccessKeyId=key[0], Status="Inactive"))


def promote(region, *options, **settings):
    selection = [f"--region={region.region}", "--identities", "--yes"]
    return region.command("region", "promote", *selection, *options, **settings)


def lost(region):
    listed = region.status()["lostIdentities"]["first"]
    return {(change["identity"].rpartition("/")[2], change["what"]) for change in listed}


def configure_home(region, home):
    edit_configuration(region, 'identity_home_region = ".*"', f'identity_home_region = "{home}"')
    remove_section(region, "administrator")


def test_a_recovered_home_keeps_the_changes_that_no_other_region_has(tmp_path):
    with linked(tmp_path) as (us, eu):
        key = ann_with_key(us, eu)
        issued = us.client("sts").get_session_token()["Credentials"]
        session = [issued[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        assert eu.accepts(session)
        eu.kill(1)
        deactivate(us, key)
        us.command("region", "renew-session-keys", "--yes")
        create_user(us, "bob")
        us.kill(1)
        meridian("node", "recover", us.config(), "--yes")
        us.start(1)
        assert error_of(lambda: us.client("iam").create_user(UserName="early"))
        promote(us, "--dry-run", fails="region admit")
        eu.start(1)
        eu.await_output("the other Region was restored")
        promote(eu, fails="waiting to be admitted")

        assert f"newest identities are in {US}." in eu.command("region", "admit", "--yes")
        for region in (us, eu):
            assert users(region) == {"admin", "ann", "bob"}
            assert not region.accepts(key)
            assert not region.accepts(session)
            assert not lost(region)
        us.client("iam").create_user(UserName="later")


@pytest.mark.parametrize(("admin", "home"), [("", US), (SIGNED, WEST)])
def test_an_admission_spreads_the_newest_copy(tmp_path, admin, home):
    with linked(tmp_path, (US, EU, WEST), admin=admin) as regions:
        us, eu, west = regions
        key = ann_with_key(us, eu, west)
        eu.kill(1)
        create_user(us, "bob")
        backup = us.backup("backup")
        deactivate(us, key)
        wait_until(lambda: not west.accepts(key), "the deactivation")
        us.lose(1)
        us.restore(backup)
        us.start(1)
        eu.start(1)

        assert f"home is {home}." in eu.command("region", "admit", "--yes", operator(eu))
        for region in regions:
            assert users(region) == {"admin", "ann", "bob"}
            assert not region.accepts(key)
            assert not lost(region)


def test_a_promotion_fetches_the_newest_copy_and_the_rest_is_listed(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as regions:
        us, eu, west = regions
        key = ann_with_key(us, eu, west)
        eu.kill(1)
        create_user(us, "fetched")
        await_users([west], "ann", "fetched")
        west.kill(1)
        deactivate(us, key)
        us.kill(1)
        west.start(1)
        eu.start(1)
        assert "Add --identities" in eu.command(
            "region", "promote", f"--region={EU}", f"--from={US}", "--dry-run"
        )
        assert f"{WEST}. {US} could not" in promote(eu, "--dry-run")
        assert f"changes in {US} will be set aside" in promote(eu)
        create_user(eu, "bob")

        us.start(1)
        await_users(regions, "ann", "bob", "fetched")
        assert [lost(region) for region in regions] == [{(key[0], "made inactive")}, set(), set()]


def test_the_later_promotion_wins(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        us.kill(1)
        eu.kill(1)
        promote(west)
        create_user(west, "unheard")
        west.kill(1)
        eu.start(1)
        promote(eu)
        create_user(eu, "kept")
        west.start(1)
        await_users([eu, west], "kept")
        assert lost(west) == {("unheard", "made or changed")}


def test_a_region_without_identities_cannot_be_promoted(tmp_path):
    _, eu = initialized(tmp_path, (US, EU), 1, "")
    eu.spawn(1)
    try:
        eu.found_anyway()
        eu.await_conversion()
        for options in ([], ["--dry-run"]):
            promote(eu, *options, fails="has not received the identities")
    finally:
        eu.kill(1)


def test_the_configuration_names_only_the_first_home(tmp_path):
    with linked(tmp_path) as (us, eu):
        eu.kill(1)
        create_user(us, "ann")
        us.kill(1)
        for region in (eu, us):
            configure_home(region, EU)
            region.start(1)
        await_users([us, eu], "ann")
        with refused("UnsupportedOperation"):
            eu.client("iam").create_user(UserName="bob")


def test_a_configuration_without_the_home_does_not_replace_it(tmp_path):
    with linked(tmp_path) as (_, eu):
        eu.kill(1)
        remove_section(eu, "peer_regions")
        configure_home(eu, EU)
        eu.start(1)
        eu.await_output(f"lacks {US}, which stays linked")
        assert eu.status()["identityHome"] == US
        assert error_of(lambda: eu.client("iam").create_user(UserName="early"))
        promote(eu)
        create_user(eu, "ann")


def test_two_first_homes_refuse_changes_until_an_operator_chooses(tmp_path):
    us, eu = regions = initialized(tmp_path, (US, EU), 1, "")
    configure_home(eu, EU)
    try:
        us.start_anyway()
        promote(us, fails="would change nothing")
        eu.spawn(1)
        for region in regions:
            region.await_output("disagree about the identity home")
        assert error_of(lambda: us.client("iam").create_user(UserName="early"))
        promote(eu, fails="has not received the identities")
        us.kill(1)
        meridian("node", "recover", us.config(), "--yes")
        us.start(1)
        us.command("region", "admit", "--yes", fails="more than one identity home")
        promote(us)
        create_user(us, "ann")
        await_users(regions, "ann")
        assert not any("disagree" in region.command("status") for region in regions)
    finally:
        for region in regions:
            region.kill(*region.processes)


@pytest.mark.parametrize("admin", ["", SIGNED])
def test_a_planned_move_can_go_anywhere_and_back(tmp_path, admin):
    with linked(tmp_path, (US, EU, WEST), admin=admin) as regions:
        us, eu, west = regions
        move = ["region", "move-identities"]
        us.command(*move, "--to=eu-north-1", fails="not a Region of this cluster")
        if admin:
            us.command(*move, f"--to={EU}", fails="pass --operator")
        for former, home in [(us, west), (west, eu), (eu, us)]:
            moved = json.loads(us.command(*move, f"--to={home.region}", operator(us), "--json"))
            assert moved == {"home": home.region, "former": former.region, "unreachable": []}
            home.client("iam").create_user(UserName=home.region)
            with refused("UnsupportedOperation"):
                former.client("iam").create_user(UserName="late")
        await_users(regions, US, EU, WEST)


def test_a_backup_from_between_two_signed_moves_is_admitted(tmp_path):
    with linked(tmp_path, admin=SIGNED) as (us, eu):
        key = ann_with_key(us, eu)
        us.command("region", "move-identities", f"--to={EU}", operator(us))
        backup = eu.backup("backup")
        us.command("region", "move-identities", f"--to={US}", operator(us))
        deactivate(us, key)
        eu.lose(1)
        eu.restore(backup)
        eu.start(1)
        eu.command("region", "admit", "--yes", operator(us))
        assert not eu.accepts(key)
        us.client("iam").create_user(UserName="later")


def test_a_former_owner_asks_before_it_accepts_a_change(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        us.kill(1)
        promote(eu, f"--from={US}")
        kms = us.kms()

        def answer():
            try:
                code = error_of(lambda: kms.enable_key_rotation(KeyId=key_id))
            except botocore.exceptions.ConnectionError:
                return None
            assert code, "the former primary has accepted a change"
            return code

        us.spawn(1)
        wait_until(lambda: answer() == "UnsupportedOperationException", "the refusal of a replica")


@pytest.mark.parametrize("cause", ["restore", "removal"])
def test_a_primary_can_be_saved_after_its_replica_is_lost(tmp_path, monkeypatch, cause):
    # The continuous backup would bring the replica back.
    monkeypatch.setenv("MERIDIAN_BACKUP__REGIONS", "[]")
    with linked(tmp_path) as (us, eu):
        backup = eu.backup("backup")
        key_id = us.share_key(eu)
        us.kms().schedule_key_deletion(KeyId=key_id)
        eu.lose(1)
        if cause == "restore":
            eu.restore(backup)
            eu.start(1)
            eu.command("region", "admit", "--yes")
        else:
            remove_section(us, "peer_regions")
            us.command("node", "reload", fails="stays linked")
            us.command("region", "remove", EU, f"--region={US}", "--yes")
        kms = us.kms()
        wait_until(lambda: key_state(kms, key_id) != "PendingReplicaDeletion", "the lost replica")
        assert key_state(kms, key_id) == "PendingDeletion"
        kms.cancel_key_deletion(KeyId=key_id)


@pytest.mark.slow
def test_a_takeover_that_a_region_cannot_verify_is_shown_and_can_be_signed(tmp_path):
    with planned(tmp_path) as cluster:
        us, eu, west = cluster.regions
        key = ann_with_key(us, eu, west)
        cluster.await_rest()
        west.kill(1)
        west.configure(f"[admin]\n{SIGNED}")
        west.start(1)
        wait_until(lambda: west.status()["quorum"].get("requiresSignatures"), "the setting")
        us.await_output(f"no: {WEST} would reject the takeover")
        us.kill(1)
        west.await_output("disagree about the identity home")
        promote(eu, operator(eu))
        deactivate(eu, key)
        wait_until(lambda: not west.accepts(key), "the deactivation")
        assert "disagree" not in west.command("status")


def test_a_signed_plan_outlives_its_ca(tmp_path):
    with planned(tmp_path, plans=False, admin=SIGNED) as cluster:
        us, eu, west = cluster.regions
        key_id, key = us.share_key(eu, west), ann_with_key(us, eu, west)
        enable(us, EU, WEST, operator(us))
        for step in (["--replace-ca"], [], []):
            meridian("deployment", "renew-certificates", *step, f"--directory={us.files}")
            for region in cluster.regions:
                region.command("node", "reload")
        cluster.await_protection(us)
        us.kill(1)
        wait_until(lambda: west.primary(key_id) == EU, "the takeover")
        deactivate(eu, key)
        us.start(1)
        wait_until(lambda: not us.accepts(key) and not west.accepts(key), "the deactivation")
        assert us.primary(key_id) == EU


def test_a_lost_deletion_of_a_policy_version_is_listed(tmp_path):
    statement = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        arn = iam.create_policy(PolicyName="all", PolicyDocument=document)["Policy"]["Arn"]
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=document)
        us.await_links()
        eu.kill(1)
        iam.delete_policy_version(PolicyArn=arn, VersionId="v2")
        us.kill(1)
        eu.start(1)
        promote(eu)
        us.start(1)
        assert [name for name, _ in wait_until(lambda: lost(us), "a lost change")] == ["all"]


def test_a_backup_from_before_a_removal_keeps_its_keys(tmp_path):
    with linked(tmp_path) as (us, eu):
        replica = eu.share_key(us)
        primary = us.share_key(eu)
        us.kms().schedule_key_deletion(KeyId=replica)
        backup = us.backup("backup")
        eu.lose(1)
        us.lose(1)
        remove_section(us, "peer_regions")
        us.restore(backup, f"--leave-out={EU}")
        us.start(1)
        assert eventually(lambda: key_state(us.kms(), replica)) == "PendingDeletion"
        us.kms().cancel_key_deletion(KeyId=replica)
        remedy = f"meridian region remove {EU}"
        wait_until(lambda: remedy in json.dumps(us.status()), "the risk")
        us.command("region", "remove", EU, f"--region={US}", "--yes")
        assert remedy not in json.dumps(us.status())
        us.rotate(primary)
