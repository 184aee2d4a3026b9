"""The newest copy of a multi-Region key survives recoveries and promotions."""

import json
import time

import pytest

from kms_checks import key_state
from own_deployment import eventually, meridian, run
from own_regions import EU, US, WEST, error_of, linked
from planned_regions import enable, planned
from processes import wait_until


def set_period(region, key_id, days):
    eventually(lambda: region.kms().enable_key_rotation(KeyId=key_id, RotationPeriodInDays=days))


def period(region, key_id):
    status = eventually(lambda: region.kms().get_key_rotation_status(KeyId=key_id))
    return status.get("RotationPeriodInDays")


def await_period(regions, key_id, days):
    wait_until(lambda: all(period(region, key_id) == days for region in regions), f"{days} days")


def lost(region):
    return [change["what"] for change in region.status()["lostChanges"]["first"]]


def promote(region, *options, **settings):
    return region.command(
        "region", "promote", f"--region={region.region}", f"--from={US}", *options, **settings
    )


def test_a_recovered_primary_keeps_the_setting_that_no_other_region_has(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        eu.kill(1)
        set_period(us, key_id, 100)
        us.kill(1)
        meridian("node", "recover", us.config(), "--yes")
        eu.start(1)
        us.start(1)
        promote(eu, "--yes", fails="waiting to be admitted")
        assert error_of(lambda: us.kms().disable_key_rotation(KeyId=key_id))
        eu.command("region", "admit", "--yes")
        for region in (us, eu):
            assert (region.primary(key_id), period(region, key_id), lost(region)) == (US, 100, [])
        us.kms().disable_key_rotation(KeyId=key_id)


@pytest.mark.parametrize(("admin", "heir"), [("", EU), ("require_approvals = true", WEST)])
def test_a_lagging_region_overwrites_nothing_in_an_admission(tmp_path, monkeypatch, admin, heir):
    monkeypatch.setenv("MERIDIAN_BACKUP__REGIONS", "[]")  # a continuous backup would have the key
    with linked(tmp_path, (US, EU, WEST), admin=admin) as regions:
        us, eu, west = regions
        old = us.share_key(eu, west)
        backup = us.backup("backup")
        new = us.share_key(west, eu)
        eu.kill(1)
        for key_id in (old, new):
            set_period(us, key_id, 100)
            await_period([west], key_id, 100)
        us.lose(1)
        us.restore(backup)
        us.start(1)
        eu.start(1)
        plan = eu.command("region", "admit", "--dry-run")
        assert f"{WEST} has a newer copy of 2 keys" in plan
        assert f"{US} is missing the primary for 1 key" in plan
        assert f"{US} is missing 1 key." in plan
        assert "may lose" not in plan
        eu.command("region", "admit", "--yes", f"--operator={eu.files}/admin")
        for region in (eu, west):
            assert [region.primary(old), region.primary(new)] == [US, heir]
            assert [period(region, old), period(region, new), lost(region)] == [100, 100, []]
        assert period(us, old) == 100
        assert f"the key {new} is missing here" in us.command("region", "lost-changes")


def test_a_promotion_fetches_the_newest_copy(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        key_id = us.share_key(west, eu)
        eu.kill(1)
        set_period(us, key_id, 100)
        await_period([west], key_id, 100)
        us.kill(1)
        eu.start(1)
        wait_until(lambda: f"key changes in {US} would" in promote(eu, "--dry-run"), "an answer")
        promote(eu, "--yes")
        assert (eu.primary(key_id), period(eu, key_id)) == (EU, 100)


def test_the_latest_promotion_wins_and_the_other_is_listed(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        key_id = us.share_key(eu, west)
        set_period(us, key_id, 90)
        await_period([eu, west], key_id, 90)
        us.kill(1)
        eu.kill(1)
        assert f"key changes in {EU}, {US} are discarded" in promote(west, "--yes")
        promoted_at = time.time()
        set_period(west, key_id, 100)
        west.kill(1)
        eu.start(1)
        wait_until(lambda: time.time() > promoted_at + 1, "the next second")
        promote(eu, "--yes")
        set_period(eu, key_id, 200)
        west.start(1)
        await_period([eu, west], key_id, 200)
        assert (west.primary(key_id), lost(west)) == (EU, ["automatic rotation every 100 days"])


def test_a_takeover_keeps_a_scheduled_deletion(tmp_path):
    with planned(tmp_path) as cluster:
        us, eu, _ = cluster.regions
        key_id = us.share_key(eu)
        us.kms().schedule_key_deletion(KeyId=key_id)
        cluster.await_rest()
        us.kill(1)
        wait_until(lambda: eu.primary(key_id) == EU, "the takeover")
        us.start(1)
        wait_until(lambda: us.primary(key_id) == EU, "the return")
        assert [key_state(region.kms(), key_id) for region in (us, eu)] == [
            "PendingDeletion",
            "Enabled",
        ]


def test_a_restored_standby_does_not_agree_to_end_the_plan(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, eu, west = cluster.regions
        key_id = us.share_key(eu)
        enable(us, EU, WEST)
        cluster.await_rest(us)
        us.kill(1)
        set_period(eu, key_id, 100)
        west.kill(1)
        eu.kill(1)
        meridian("node", "recover", eu.config(), "--yes")
        eu.start(1)
        us.start(1)
        us.command("failover", "disable", fails="has agreed to disable the failover plan")
        west.start(1)
        us.command("region", "admit", "--yes")
        assert (us.primary(key_id), period(us, key_id)) == (EU, 100)


def test_a_fail_back_names_the_key_that_its_target_refuses(tmp_path):
    with linked(tmp_path) as (us, eu):
        disabled, enabled = us.share_key(eu), us.share_key(eu)
        promote(eu, "--yes")
        wait_until(lambda: us.primary(disabled) == EU, "the promotion")
        us.kms().disable_key(KeyId=disabled)
        done = run("region", "fail-back", f"--to={US}", "--json", eu.socket())
        [returned] = json.loads(done.stdout)
        assert (done.returncode, returned["keys"], list(returned["refused"])) == (1, 1, [disabled])
        assert (us.primary(enabled), eu.primary(disabled)) == (US, EU)
