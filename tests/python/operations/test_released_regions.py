"""Regions that a release left in an unusual state open whole; golden/README.md describes them."""

import json
import shutil

import pytest

from kms_checks import key_state, refused
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of
from paths import GOLDEN
from processes import wait_until
from released_regions import (
    ORGANIZATION,
    STACK,
    TENANT,
    UNCOMMITTED,
    await_newest_format,
    killed_afterwards,
    known_of,
    message,
    new_user,
    stack_of,
    unpacked,
)
from stack_client import alias


def accepted(region, known):
    """The stored users whose access keys work."""
    return {name for name, key in known["users"].items() if region.accepts(key)}


def assert_whole(home, known):
    home.assert_decrypts(message(known["ciphertext"]))
    assert key_state(home.kms(), known["disabled"]) == "Disabled"
    assert accepted(home, known) == {"kept", "spare"}


def change_keys_and_revoke(home, known):
    """Makes the changes that never wait for another Region. Returns a new ciphertext."""
    await_newest_format(home)
    encrypted = home.message()
    home.client("iam").delete_access_key(UserName="spare", AccessKeyId=known["users"]["spare"][0])
    assert accepted(home, known) == {"kept"}
    return encrypted


def assert_identities_change(known, home, *others):
    """A deactivation is still only a deactivation, and a deletion is still final."""
    later = new_user(home, "later")
    for region in (home, *others):
        wait_until(lambda region=region: region.accepts(later), "the new access key")
        assert accepted(region, known) == {"kept"}
        status = region.status()
        assert (status["identityHome"], status["lostIdentities"]["first"]) == (home.region, [])
    inactive = known["users"]["inactive"]
    home.client("iam").update_access_key(
        UserName="inactive", AccessKeyId=inactive[0], Status="Active"
    )
    for region in (home, *others):
        wait_until(lambda region=region: region.accepts(inactive), "the activation")
        assert accepted(region, known) == {"kept", "inactive"}


@pytest.mark.parametrize(("first", "last"), [((1, 2), 3), ((2, 3), 1)], ids=["kept", "dropped"])
def test_all_nodes_keep_or_drop_an_uncommitted_tail(tmp_path, first, last):
    """Only node 1 has the tail, so node 1 is elected if it is in the first majority."""
    name = "0.4.0-three-nodes"
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US], nodes=3)) as (us,):
        us.start(*first)
        us.start(last)
        assert_whole(us, known)
        encrypted = change_keys_and_revoke(us, known)
        us.await_identity_record()
        assert_identities_change(known, us)
        expected = (None, None) if 1 in first else ("NotFoundException", "NoSuchEntity")
        for node in us.nodes:
            kms, iam = us.kms(node), us.node_client("iam", node)
            us.assert_decrypts(encrypted, node)
            assert key_state(kms, "alias/committed") == "Enabled"
            assert (
                error_of(lambda kms=kms: kms.describe_key(KeyId=f"alias/{UNCOMMITTED}-key")),
                error_of(lambda iam=iam: iam.get_user(UserName=f"{UNCOMMITTED}-user")),
            ) == expected
        us.kill(*us.nodes)
        for node in us.nodes:
            meridian("audit", "verify", f"--audit-trail={us.file('data/audit', node)}")


def assert_tenant_is_restricted(us, known):
    [tenant] = json.loads(us.command("account", "list", TENANT, "--json"))
    assert ORGANIZATION in json.dumps(tenant)
    kms = us.client("kms", known["tenant"])
    assert kms.list_keys()["Keys"] == []
    with refused("AccessDeniedException"):
        kms.create_key()
    us.command("account", "detach-policy", TENANT, "frozen")
    kms.create_key()


def test_accounts_and_stacks_open(tmp_path):
    name = "0.4.0-accounts"
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US])) as (us,), stack_of(us) as stack:
        assert_whole(us, known)
        change_keys_and_revoke(us, known)
        assert_identities_change(known, us)
        assert_tenant_is_restricted(us, known)

        assert (stack.settled(), stack.outputs()) == ("CREATE_COMPLETE", {"Key": known["stackKey"]})
        assert stack.update(STACK | {"Later": alias("alias/later", "Key")}) == "UPDATE_COMPLETE"
        for name in ("alias/stack", "alias/later"):
            assert us.kms().describe_key(KeyId=name)["KeyMetadata"]["KeyId"] == known["stackKey"]
        assert stack.delete() == "DELETE_COMPLETE"
        assert key_state(us.kms(), known["stackKey"]) == "PendingDeletion"


@pytest.mark.parametrize("name", ["0.4.0-three-nodes", "0.4.0-accounts"])
def test_the_backup_of_a_single_region_is_restored(tmp_path, name):
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US])) as (us,):
        shutil.rmtree(us.file("data"))
        us.restore(GOLDEN / name / "backup")
        us.start(1)
        assert_whole(us, known)
        change_keys_and_revoke(us, known)
        assert_identities_change(known, us)
        if "tenant" in known:
            assert_tenant_is_restricted(us, known)


def test_an_identity_home_that_never_met_its_peers_works_alone_and_then_with_them(tmp_path):
    name = "0.4.0-never-met"
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US, EU, WEST])) as (us, eu, west):
        us.start(1)
        assert_whole(us, known)
        encrypted = change_keys_and_revoke(us, known)
        us.kill(1)

        for region in (eu, west, us):
            region.spawn()
        for region in (us, eu, west):
            region.await_ready()
            region.await_identity_record()
        us.assert_decrypts(encrypted)
        assert_identities_change(known, us, eu, west)
        for region in (eu, west):
            replica = {"KeyId": known["keyId"], "ReplicaRegion": region.region}
            eventually(lambda replica=replica: us.kms().replicate_key(**replica))
            region.assert_decrypts(message(known["ciphertext"]))


def test_queued_revocations_and_a_replica_request_are_delivered(tmp_path):
    name = "0.4.0-queued"
    known = known_of(name)
    key_id = known["keyId"]
    with killed_afterwards(unpacked(tmp_path, name, [US, EU, WEST])) as (us, eu, west):
        # Each Region first runs alone, so that its messages are still queued when it converts.
        eu.start(1)
        await_newest_format(eu)
        assert accepted(eu, known) == set(known["users"])
        assert eu.kms().list_keys()["Keys"] == []
        eu.kill(1)
        us.start(1)
        assert_whole(us, known)
        change_keys_and_revoke(us, known)

        # The third Region is still missing, and neither of these may wait for it.
        eu.start(1)
        wait_until(lambda: accepted(eu, known) == {"kept"}, "the revocations")
        eu.assert_decrypts(message(known["ciphertext"]))
        assert eu.kms().describe_key(KeyId=key_id)["KeyMetadata"]["Description"] == "queued"
        tags = eu.kms().list_resource_tags(KeyId=key_id)["Tags"]
        assert tags == [{"TagKey": "team", "TagValue": "orders"}]
        eu.assert_decrypts(us.rotate(key_id))

        west.start(1)
        for region in (us, eu, west):
            region.await_identity_record()
        assert_identities_change(known, us, eu, west)


@pytest.mark.parametrize(("newer", "restores"), [(US, 1), (EU, 1), (US, 2), (EU, 2)])
def test_a_restored_home_and_a_copy_without_records_keep_the_newer_identities(
    tmp_path, newer, restores
):
    name = "0.4.0-queued"
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US, EU, WEST])) as (us, eu, west):
        us.start(1)
        await_newest_format(us)
        backup = us.backup("backup")
        if newer == EU:
            eu.start(1)
            change_keys_and_revoke(us, known)
            wait_until(lambda: accepted(eu, known) == {"kept"}, "the revocations")
            eu.kill(1)
        us.lose(1)
        us.restore(backup)
        if restores == 2:
            # This backup is the latest by the clock, but its data is no newer.
            us.start(1)
            backup = us.backup("second-backup")
            us.lose(1)
            us.restore(backup)
        for region in (us, eu):
            region.spawn()
        for region in (us, eu):
            region.await_conversion()
        if newer == EU:
            us.command("region", "admit", "--yes", fails=f"{WEST} may have newer identities")
            assert eu.status()["identityHome"] == US
        west.spawn()
        west.await_conversion()

        output = us.command("region", "admit", "--yes")

        assert ("taking over the identity home" in output) == (newer == EU)
        expected = {"kept"} if newer == EU else {"kept", "spare"}
        for region in (us, eu, west):
            region.await_identity_record()
            assert region.status()["identityHome"] == newer
            wait_until(lambda region=region: accepted(region, known) == expected, "one copy")


def test_a_recovered_home_delivers_queued_revocations_while_a_region_is_missing(tmp_path):
    name = "0.4.0-queued"
    known = known_of(name)
    with killed_afterwards(unpacked(tmp_path, name, [US, EU, WEST])) as (us, eu, _):
        meridian("node", "recover", us.config(), "--yes")
        for region in (us, eu):
            region.spawn()
        for region in (us, eu):
            region.await_conversion()
        eu.await_ready()
        assert accepted(eu, known) == set(known["users"])

        us.command("region", "admit", "--yes", fails=WEST)

        wait_until(lambda: accepted(eu, known) == {"kept", "spare"}, "the revocations")
