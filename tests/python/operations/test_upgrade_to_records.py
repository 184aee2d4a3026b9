"""A cluster with a failover plan is upgraded without losing anything."""

import os

import pytest

from own_deployment import eventually
from own_regions import EU, US, WEST, started
from paths import GOLDEN
from planned_regions import failover, planned
from processes import binary, wait_until
from released_failover import PERIOD_DAYS
from released_regions import await_newest_format, known_of, message, unpacked
from role_history import Workload, checked


def assert_complete(region, known, messages):
    key_id = known["keyId"]
    for encrypted in messages:
        region.assert_decrypts(encrypted)
    assert region.kms().get_key_rotation_status(KeyId=key_id)["RotationPeriodInDays"] == PERIOD_DAYS
    users = region.client("iam").list_users()["Users"]
    assert {user["UserName"] for user in users} == {"admin", "ann", "bob"}
    assert not region.accepts(known["inactiveAccessKey"])
    status = region.status()
    assert (region.primary(key_id), status["identityHome"]) == (EU, EU)
    assert status["lostChanges"]["first"] == status["lostIdentities"]["first"] == []


@pytest.mark.parametrize("name", ["0.3.0-failover", "0.4.0-failover"])
def test_data_after_a_failover_opens_and_outranks_its_old_backup(tmp_path, name):
    known = known_of(name)
    key_id = known["keyId"]
    messages = list(map(message, known["ciphertexts"]))
    with started(unpacked(tmp_path, name, (US, EU, WEST))) as regions:
        us, eu, _ = regions

        def rotations():
            listed = eu.kms().list_key_rotations(KeyId=key_id)["Rotations"]
            return [rotation["RotationType"] for rotation in listed]

        wait_until(lambda: rotations().count("ON_DEMAND") == 2, "the pending rotation")
        messages.append(eu.encrypt(key_id))
        for region in regions:
            region.await_identity_record()
            assert_complete(region, known, messages)
        wait_until(lambda: failover(eu)["isProtected"], "the pairing")

        us.lose(1)
        us.restore(GOLDEN / name / "backup")
        us.start(1)
        eu.command("region", "admit", "--yes")
        for region in regions:
            assert_complete(region, known, messages)
        eu.command("region", "fail-back", f"--to={US}")
        eventually(lambda: us.client("iam").create_user(UserName="later"))
        eu.assert_decrypts(us.rotate(key_id))


def restart_one_by_one(region, workload):
    for node in region.nodes:
        region.kill(node)
        region.start(node)
        workload.await_changes()


def lose_for_a_while(region, standby, workload):
    region.kill(*region.nodes)
    workload.await_changes(standby.region)
    region.start(*region.nodes)


@pytest.mark.released
@pytest.mark.parametrize("order", ["owner first", "standby first", "takeover halfway"])
def test_a_rolling_upgrade_under_a_plan(tmp_path, monkeypatch, order):
    """The gateway stays at the released version, and the witness does until the end."""
    current = binary()
    monkeypatch.setenv("MERIDIAN_BIN", os.environ["MERIDIAN_CHAOS_RELEASED"])
    with planned(tmp_path, (US, EU), nodes=3) as cluster:
        us, eu = cluster.regions
        workload = Workload(cluster.regions)
        monkeypatch.setenv("MERIDIAN_BIN", current)
        first, second = (eu, us) if order == "standby first" else (us, eu)
        with checked(cluster, workload):
            restart_one_by_one(first, workload)
            await_newest_format(first)
            cluster.await_protection()
            if order == "takeover halfway":
                lose_for_a_while(us, eu, workload)
            restart_one_by_one(second, workload)
            await_newest_format(second)
            cluster.await_protection()
            cluster.witness.kill()
            cluster.witness.start()
            for region in cluster.regions:
                region.await_output("yes, after")
        owner, standby = (eu, us) if order == "takeover halfway" else (us, eu)
        assert standby.primary(workload.common) == owner.region

        with checked(cluster, workload):
            lose_for_a_while(owner, standby, workload)
        assert owner.primary(workload.common) == standby.region
