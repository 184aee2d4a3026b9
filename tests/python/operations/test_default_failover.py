"""Three Regions whose operator has made no choice about failover."""

import re

from edited_files import edit_configuration, reload_partly, remove_section, unlist_peer
from gateway_process import http
from local_cluster import free_ports
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of, initialized, started
from planned_regions import AFTER_SECONDS, PAIRING_SECONDS, failover
from processes import wait_until


def with_defaults(folder):
    """Shortens only the wait before a takeover."""
    regions = initialized(folder, (US, EU, WEST), 1, "", default_failover=True)
    for region in regions:
        edit_configuration(region, "after_seconds = 15", f"after_seconds = {AFTER_SECONDS}")
    return regions


def await_protection(*regions):
    for region in regions:
        wait_until(lambda it=region: failover(it)["isProtected"], "the pairing", PAIRING_SECONDS)


def create_user(region, name):
    return region.client("iam").create_user(UserName=name)


def test_a_lost_region_is_taken_over_and_restored(tmp_path):
    us, eu, west = regions = with_defaults(tmp_path)
    metrics_port = free_ports(1)
    us.settings["MERIDIAN_MONITORING__LISTEN"] = f"127.0.0.1:{metrics_port}"
    with started(regions):
        wait_until(lambda: "no backup" not in us.command("status"), "the continuous backup")
        shared, lonely, unwanted = us.share_key(eu), us.share_key(), us.share_key()
        us.kms().schedule_key_deletion(KeyId=unwanted)
        await_protection(us, eu, west)

        def lists_the_lonely_key():
            return failover(us)["plan"]["uncoveredKeys"]["count"] == 1

        wait_until(lists_the_lonely_key, "the key without a replica")
        status = us.command("status")
        assert "except for the keys below" in status and lonely in status
        metrics = f"http://127.0.0.1:{metrics_port}/metrics"
        wait_until(lambda: re.search(r"failover_uncovered_keys\S* 1\n", http(metrics)[1]), "the metric")

        create_user(us, "ann")
        us.lose(1)
        eventually(lambda: eu.kms().enable_key_rotation(KeyId=shared))
        eu.client("iam").delete_user(UserName="ann")
        assert error_of(lambda: eu.kms().describe_key(KeyId=lonely)) == "NotFoundException"

        meridian("node", "restore", us.config(), us.recovery_key, "--yes")
        us.start(1)
        await_protection(us)
        us.encrypt(lonely)
        us.command("region", "fail-back", f"--to={US}")
        eventually(lambda: create_user(us, "ann"))


def test_a_disabled_plan_stays_disabled_and_a_removed_region_names_the_next_step(tmp_path):
    us, eu, west = regions = with_defaults(tmp_path)
    with started(regions):
        await_protection(us, eu)
        west.kill(1)
        for region in (us, eu):
            unlist_peer(region, WEST)
            reload_partly(region)
            assert "failover relied on" in region.command("region", "remove", WEST, "--yes")
        eventually(lambda: create_user(us, "ann"))
        key_id = eu.share_key(us)
        eu.kms().enable_key_rotation(KeyId=key_id)
        assert "`meridian failover disable`" in failover(us)["obstacle"]

        us.command("failover", "disable")
        meridian("deployment", "init", f"--directory={us.files}", f"--regions={US},{EU}")
        us.kill(1)
        us.start(1)
        us.await_output("update or delete the section")
        eu.kill(1)
        eventually(lambda: create_user(us, "bob"))
        assert failover(us)["plan"] is None
        remove_section(us, "failover")
        us.command("node", "reload")
