"""Plans for automatic failover: commands, refusals, and the cases without a takeover."""

import json
import shutil

import botocore.exceptions
import pytest
from meridian_kms import Cluster

from local_cluster import free_ports
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of, initialized, started
from planned_regions import AFTER_SECONDS, WITNESS, enable, failover, planned
from processes import wait_until


def create_user(region, name):
    return region.client("iam").create_user(UserName=name)


def await_watch(standby, condition):
    return wait_until(lambda: condition(failover(standby)["standbyFor"][0]), "the standby", 60)


def test_plans_are_checked_reported_and_ended(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, eu, west = cluster.regions
        assert "no: " in us.command("status")
        enable(us, US, WEST, fails="us-east-1 is listed twice")
        enable(us, EU, EU, fails="eu-west-1 is listed twice")
        enable(us, "sa-east-1", WEST, fails="does not know the Region sa-east-1")
        enable(us, EU, "witness", fails="not listed in [[peer_regions]] or [[witnesses]]")
        west.kill(1)
        enable(us, EU, WEST, fails="us-west-2 isn't responding")
        assert failover(us)["plan"] is None
        assert failover(eu)["standbyFor"] == []
        west.start(1)
        us.await_links()

        uncovered = us.share_key(west)
        assert uncovered in enable(us, EU, WEST)
        cluster.await_protection(us)
        assert f"yes, after {AFTER_SECONDS} s" in enable(us, EU, WEST)
        us.command("failover", "disable")
        assert (failover(us)["isProtected"], failover(eu)["standbyFor"]) == (False, [])
        eu.kill(1)
        west.kill(1)
        create_user(us, "nothing-waits")


@pytest.mark.slow
@pytest.mark.real_timers
def test_a_region_that_has_continued_alone_is_not_replaced(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, eu, _ = cluster.regions
        enable(us, EU, WEST)
        eu.kill(1)
        create_user(us, "only-here")
        assert failover(us)["plan"]["state"] == "alone"
        us.kill(1)
        eu.start(1)
        await_watch(eu, lambda watch: watch["silenceMs"] > 2_000 * AFTER_SECONDS)
        assert "has continued without this Region" in failover(eu)["standbyFor"][0]["obstacle"]
        assert eu.status()["identityHome"] == US


@pytest.mark.slow
def test_an_unconfirmed_change_is_neither_acknowledged_nor_made_twice(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, eu, _ = cluster.regions
        create_user(us, "ann")
        key_id = us.share_key(eu)
        enable(us, EU, WEST, "--require-standby")
        eu.kill(1)
        iam = us.client("iam")
        for _ in range(3):
            assert error_of(lambda: iam.create_access_key(UserName="ann")) == "ServiceFailure"
        assert len(iam.list_access_keys(UserName="ann")["AccessKeyMetadata"]) <= 1
        assert error_of(lambda: create_user(us, "ann")) == "ServiceFailure"
        us.encrypt(key_id)
        us.kms().update_key_description(KeyId=key_id, Description="needs no standby")
        eu.start(1)
        eventually(lambda: create_user(us, "bob"))
        eu.client("iam").get_user(UserName="bob")


@pytest.mark.slow
def test_a_signed_plan_stands_for_the_signature_of_a_promotion(tmp_path):
    with planned(tmp_path, plans=False, admin="require_approvals = true") as cluster:
        us, eu, west = cluster.regions
        key_id = us.share_key(eu, west)
        enable(us, EU, WEST, fails="Pass --operator")
        enable(us, EU, WEST, f"--operator={us.files}/admin")
        us.kill(1)
        eventually(lambda: eu.kms().enable_key_rotation(KeyId=key_id))
        wait_until(lambda: west.primary(key_id) == EU, "the third Region")
        us.start(1)
        cluster.await_rest(us)
        assert (us.primary(key_id), us.status()["identityHome"]) == (EU, EU)


@pytest.mark.slow
@pytest.mark.parametrize("state", ["sealed", "empty"])
def test_a_region_that_runs_without_its_keys_is_replaced(tmp_path, state):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        cluster.await_protection()
        if state == "sealed":
            us.command("node", "seal", "--yes")
        else:
            us.lose(1)
            us.spawn(1)
        eventually(lambda: eu.kms().enable_key_rotation(KeyId=key_id))
        eventually(lambda: create_user(eu, "ann"))


@pytest.mark.slow
@pytest.mark.real_timers
def test_a_witness_that_is_lost_after_a_takeover_is_replaced(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        us.kill(1)
        eventually(lambda: create_user(eu, "ann"))
        cluster.witness.kill()
        shutil.rmtree(cluster.witness.folder / "data")
        us.start(1)
        us.await_links()
        wait_until(lambda: failover(us)["plan"]["state"] == "replaced", "the status")
        refusal = us.command("failover", "fail-back", f"--to={US}", fails="may be incomplete")
        assert "us-east-1 hasn't paired again" in refusal
        create_user(eu, "bob")
        cluster.witness.start()
        cluster.await_protection()
        us.command("failover", "fail-back", f"--to={US}")
        create_user(us, "cid")


@pytest.mark.slow
def test_the_status_names_the_party_that_a_first_plan_waits_for(tmp_path):
    options = ["--failover", f"--witness=127.0.9.1:{free_ports(1)}"]
    with started(initialized(tmp_path, (US, EU), 1, "", *options)) as (us, _):
        cause = f"{WITNESS} isn't responding"
        wait_until(lambda: cause in failover(us)["obstacle"], "the cause")


def test_a_witness_and_a_node_do_not_take_each_others_files(tmp_path):
    options = [f"--directory={tmp_path}", "--regions=us-east-1,eu-west-1", "--failover"]
    options.append("--danger-test-deployment")
    assert "meridian witness --config" in meridian("deployment", "init", *options)
    node = f"--config={tmp_path}/us-east-1/node-1/meridian.toml"
    meridian("witness", node, fails="run it with `meridian node`")
    meridian("node", f"--config={tmp_path}/{WITNESS}/node-1/witness.toml", fails="meridian witness")
    assert not list((tmp_path / WITNESS).rglob("root.key"))
    before = (tmp_path / WITNESS / "node-1/node.pem").read_text()
    assert WITNESS in meridian("deployment", "renew-certificates", f"--directory={tmp_path}")
    assert (tmp_path / WITNESS / "node-1/node.pem").read_text() != before


@pytest.mark.slow
def test_the_fixture_fails_over_and_its_witness_is_a_target_of_faults():
    with Cluster([US, EU], failover=True) as cluster:
        iam = cluster.client("iam")
        with (
            cluster.faults.during("stop", target="witness"),
            cluster.faults.during("partition", between=[US, EU]),
            pytest.raises(botocore.exceptions.ClientError, match="standby Region eu-west-1"),
        ):
            iam.create_user(UserName="unconfirmed")

        def is_protected():
            shown = meridian("status", "--json", f"--socket={cluster.data_dir}/admin.sock")
            return all(region["failover"]["isProtected"] for region in json.loads(shown))

        eventually(lambda: iam.create_user(UserName="ann"))
        wait_until(is_protected, "the pairing")
        cluster.stop_region(US)
        eventually(lambda: cluster.client("iam", EU).update_user(UserName="ann", NewPath="/moved/"))
