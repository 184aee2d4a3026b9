"""A Region whose nodes all start without data: a first start, or the loss of all its disks."""

import shutil

import botocore.exceptions
import pytest

from local_cluster import is_ready_at
from own_deployment import deployed, meridian, run
from own_regions import EU, US, WEST, initialized, linked, started
from processes import wait_until

LOST = "this Region has lost its data"
UNDECIDED = "can't tell yet whether this Region is new"
RESUME = ("region", "resume", "--yes")


def assert_waits(own, text, node=1):
    own.await_output(text, node)
    assert run("status", f"--region={own.region}", own.socket(node)).returncode != 0
    assert not is_ready_at(f"127.0.9.{node}", own.port)
    with pytest.raises(botocore.exceptions.ClientError) as refusal:
        own.kms(node).create_key()
    assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] in {500, 503}


def restart_empty(own, *nodes):
    own.lose(*nodes)
    own.renew_files(*nodes)
    for node in nodes:
        own.spawn(node)


def schedule_backups(own, folder, node=1):
    folder.mkdir()
    own.configure(f'[backup]\ndirectory = "{folder}"\ninterval = "1s"', node)


def test_regions_start_one_after_another(tmp_path):
    us, eu, west = regions = initialized(tmp_path, (US, EU, WEST), 1, "")
    try:
        us.spawn(1)
        assert_waits(us, f"{EU} hasn't answered")
        eu.spawn(1)
        us.await_output(f"{WEST} hasn't answered")
        west.start(1)
        for region in regions:
            region.await_ready()
            region.assert_decrypts(region.message())
    finally:
        for region in regions:
            region.kill(*region.processes)


def test_empty_nodes_wait_for_a_plain_restore(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        message, backup = us.message(), us.backup("backup")
        restart_empty(us, *us.nodes)
        for node in us.nodes:
            us.await_output(f"{LOST}: no node has any, but {EU} was linked with it", node)
        assert_waits(us, "run `meridian node restore`", 2)
        us.command(*RESUME, fails="won't accept an empty Region")
        eu.assert_decrypts(eu.message())

        us.kill(2)
        output = meridian("node", "restore", backup, us.config(2), us.recovery_key, "--yes")
        assert "moved to" not in output
        us.start(2)
        us.await_voters(1, 2, 3)
        us.command("region", "admit", "--yes")
        for node in us.nodes:
            us.assert_decrypts(message, node)


def test_a_lost_region_waits_while_no_other_region_answers(tmp_path):
    with linked(tmp_path) as (us, eu):
        eu.kill(1)
        restart_empty(us, 1)
        assert_waits(us, UNDECIDED)
        eu.start(1)
        us.await_output(LOST)
        eu.lose(1)
        eu.spawn(1)
        eu.await_conversion()
        assert_waits(us, LOST)


def test_one_node_with_backups_stops_a_region_that_has_no_peers(tmp_path):
    with deployed(tmp_path, 3, start=False) as own:
        folder = tmp_path / "backups"
        schedule_backups(own, folder, node=3)
        own.start(1, 2, 3)
        own.message()
        wait_until(lambda: list(folder.glob("*.backup")), "a backup")
        own.lose(1, 2, 3)
        own.renew_files(1, 2, 3)
        folder.rename(tmp_path / "unmounted")
        for node in (1, 2, 3):
            own.spawn(node)
        own.await_output("the [backup] directory or bucket can't be read")
        (tmp_path / "unmounted").rename(folder)
        assert_waits(own, f"{LOST}: no node has any, but there are backups of it")

        own.kill(3)
        own.command(*RESUME, node=2, fails="isn't true of node 3")
        own.spawn(3)
        own.await_output(LOST, 2)
        own.command("region", "resume", node=2, fails="--yes")
        assert "starting without keys" in own.command(*RESUME, node=2)
        wait_until(lambda: is_ready_at("127.0.9.1", own.port), "the empty Region")
        assert own.status()["keys"] == 0


def test_the_continuous_backup_alone_shows_that_a_region_existed(tmp_path):
    [us] = initialized(tmp_path, [US], 1, "")
    folder = tmp_path / "backups"
    schedule_backups(us, folder)
    with started([us]):
        us.message()
        wait_until(lambda: list(folder.glob("continuous/*/*.base")), "the first base")
        us.kill(1)
        shutil.rmtree(us.file("data"))
        for file in folder.glob("*.backup"):
            file.unlink()
        us.spawn(1)
        assert_waits(us, LOST)
