"""A Region loses every disk, and gets everything back from its continuous backup."""

import base64
import concurrent.futures
import contextlib
import datetime
import json
import pathlib
import random
import re
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Iterator

import pytest

from imitated_stores import KEY, S3
from kms_checks import key_state, refused
from local_cluster import await_later_second
from own_deployment import OwnDeployment, deployed, eventually, meridian, run
from own_regions import EU, US, WEST, OwnRegion, initialized, linked, started
from paths import GOLDEN
from processes import binary, wait_until
from small_disks import filled, small_disk
from write_ledger import Ledger

ROUNDS = [2, pytest.param(100, marks=pytest.mark.long)]


def restore(own: OwnDeployment, *options: object, fails: str | None = None) -> str:
    return meridian("node", "restore", own.config(), own.recovery_key, "--yes", *options, fails=fails)


def backup_status(own: OwnDeployment) -> dict:
    return own.status()["recovery"].get("continuous", {"problem": "no leader", "destinations": []})


def await_protection(own: OwnDeployment, places: int = 1) -> None:
    def is_protected() -> bool:
        status = backup_status(own)
        current = [place for place in status["destinations"] if place["problem"] is None]
        return status["problem"] is None and len(current) >= places

    wait_until(is_protected, "the continuous backup")


def await_admission(region: OwnRegion) -> None:
    wait_until(lambda: not region.status()["recovery"]["awaited"], "the admission", 60)


def wipe_under_load(own: OwnDeployment, nodes: int, seed: int, *, is_admitted: bool = True) -> None:
    """Wipes all disks after a random number of changes, restores, and checks the ledger."""
    ledger, changes = Ledger(own, nodes, seed), random.Random(seed).randrange(20, 300)
    await_protection(own)
    with ledger.load():
        wait_until(lambda: len(ledger.entries) >= changes, "the load", 120)
        wiped_at = time.monotonic()
        own.lose(*own.processes)
    restore(own)
    start = own.start if is_admitted else own.serve_unadmitted
    start(*range(1, nodes + 1))
    assert ledger.losses(wiped_at) == [], f"seed {seed}"


def use_bucket(own: OwnDeployment, store: S3) -> None:
    own.configure(
        f'[backup.s3]\nendpoint = "{store.url}"\nregion = "{store.region}"\nbucket = "backups"\n'
        'credentials_file = "s3"'
    )
    own.file("s3").write_text(
        f"[default]\naws_access_key_id = {KEY.access_key}\naws_secret_access_key = {KEY.secret_key}"
    )


@pytest.mark.timed
@pytest.mark.parametrize("rounds", ROUNDS)
def test_a_wiped_region_loses_nothing_and_is_admitted_by_itself(tmp_path: pathlib.Path, rounds: int) -> None:
    with linked(tmp_path, nodes=3) as (us, _):
        for seed in range(rounds):
            wipe_under_load(us, 3, seed)
            await_admission(us)
            us.await_voters(1, 2, 3)


@contextlib.contextmanager
def impaired(region: OwnRegion, fault: str) -> Iterator[None]:
    match fault:
        case "down":
            region.kill(1)
            yield
        case "slow":
            region.processes[1].send_signal(signal.SIGSTOP)
            yield
        case "full":
            with filled(region.file("data/backups")):
                yield
        case "restored":
            await_protection(region)
            region.lose(1)
            restore(region)
            region.start(1)
            yield


@pytest.mark.timed
@pytest.mark.parametrize("rounds", [1, pytest.param(100, marks=pytest.mark.long)])
@pytest.mark.parametrize("fault", ["down", "slow", "full", "restored"])
def test_one_of_two_destinations_is_enough(tmp_path: pathlib.Path, fault: str, rounds: int) -> None:
    us, eu, _ = regions = initialized(tmp_path, (US, EU, WEST), 1, "")
    with contextlib.ExitStack() as stack:
        if fault == "full":
            eu.file("data").mkdir(mode=0o700)
            stack.enter_context(small_disk(eu.file("data/backups")))
        stack.enter_context(started(regions))
        await_protection(us, places=2)
        stack.enter_context(impaired(eu, fault))
        for seed in range(rounds):
            # The automatic admission needs an answer from every Region.
            wipe_under_load(us, 1, seed, is_admitted=fault not in ("down", "slow"))


@pytest.mark.timed
@pytest.mark.parametrize("rounds", ROUNDS)
def test_a_bucket_alone_is_enough(tmp_path: pathlib.Path, rounds: int) -> None:
    with S3() as store, deployed(tmp_path, start=False) as own:
        store.page_size = 1_000
        use_bucket(own, store)
        own.start(1)
        for seed in range(rounds):
            wipe_under_load(own, 1, seed)


def metric(own: OwnDeployment, name: str) -> float:
    with urllib.request.urlopen(f"{own.url()}/metrics") as response:
        return float(re.search(rf"^meridian_{name}\S* (\S+)$", response.read().decode(), re.MULTILINE)[1])


def test_the_status_shows_what_no_destination_has(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        us.message()
        await_protection(us)
        assert "continuous (0 s and 0 keys at risk)" in us.command("status")
        assert "no backup" not in us.command("status")
        eu.kill(1)
        messages = [us.message(), us.message()]
        assert "losing its disks now could cost 2 keys" in us.command("status")
        assert metric(us, "backup_at_risk_keys") == 2
        assert metric(us, "backup_at_risk_seconds") > 0

        shutil.rmtree(eu.file("data/backups"))
        eu.start(1)
        await_protection(us)
        assert metric(us, "backup_at_risk_keys") == 0
        us.lose(1)
        restore(us)
        us.start(1)
        for message in messages:
            us.assert_decrypts(message)


def test_a_replica_survives_and_its_keeper_can_read_nothing(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        await_protection(eu)
        key = eventually(lambda: us.kms().create_key(MultiRegion=True))["KeyMetadata"]["KeyId"]
        us.kms().replicate_key(KeyId=key, ReplicaRegion=EU, Description="confidential")
        eu.lose(1)
        message = us.encrypt(key)
        kept = list(us.file(f"data/backups/{EU}").iterdir())
        assert {file.suffix for file in kept} == {".base", ".segments"}
        assert not any(b"confidential" in file.read_bytes() for file in kept)
        restore(eu)
        eu.start(1)
        eu.assert_decrypts(message)
        assert eu.kms().describe_key(KeyId=key)["KeyMetadata"]["Description"] == "confidential"


def test_nothing_leaves_a_region_that_opts_out_and_each_node_keeps_a_copy(tmp_path: pathlib.Path) -> None:
    us, eu = regions = initialized(tmp_path, (US, EU), 3, "")
    for node in us.nodes:
        us.configure("[backup]\nregions = []", node)
    with started(regions):
        message = us.message()
        await_protection(eu, places=3)
        assert "because it has no backup destination" in us.command("status")
        assert not any(eu.file("data/backups", node).exists() for node in eu.nodes)

        for node in us.nodes:
            us.await_restorable(keys=1, node=node)
        us.file("data/backups", 3).rename(tmp_path / "copy")
        us.lose(*us.nodes)
        us.file("data").mkdir(mode=0o700)
        (tmp_path / "copy").rename(us.file("data/backups"))
        restore(us)
        us.start(*us.nodes)
        us.assert_decrypts(message)


def test_an_earlier_moment_keeps_later_keys_and_revocations(tmp_path: pathlib.Path) -> None:
    with S3() as store, deployed(tmp_path, start=False) as own:
        use_bucket(own, store)
        own.start(1)
        early = own.message()
        await_protection(own)
        file = own.backup("early")
        drill = json.loads(meridian("backup", "drill", own.config(), own.recovery_key, "--json"))
        assert drill["decrypted"] == 1
        moment = datetime.datetime.fromtimestamp(drill["completeUntilMs"] / 1000, datetime.UTC)
        own.kms().schedule_key_deletion(KeyId=early["KeyId"])
        late = own.message()
        for choice in (f"--until={moment.isoformat()}", file):
            own.lose(1)
            restore(own, choice)
            own.start(1)
            own.assert_decrypts(early)
            assert key_state(own.kms(), late["KeyId"]) == "Disabled"
            with refused("DisabledException"):
                own.kms().decrypt(CiphertextBlob=late["CiphertextBlob"])
            own.kms().enable_key(KeyId=late["KeyId"])
            own.assert_decrypts(late)
        own.lose(1)
        restore(own, "--until=2001-01-01", fails="only goes back to")
        assert "in the future" in run("node", "restore", own.config(), own.recovery_key, "--until=2999-01-01").stderr


def test_a_damaged_end_is_named_and_fails_the_drill(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        await_protection(us)
        kept = us.message()
        us.message()
        us.lose(1)
        log = max(eu.file(f"data/backups/{US}").glob("*.segments"), key=lambda file: file.stat().st_mtime_ns)
        log.write_bytes(log.read_bytes()[:-1])
        meridian("backup", "drill", us.config(), us.recovery_key, fails="can't be restored")
        assert f"{log.name} in node 1 of {EU}: it is damaged or cut off" in restore(us)
        us.start(1)
        us.command("region", "admit", "--yes")
        us.assert_decrypts(kept)
        assert log.name in us.command("status")


def test_a_recovery_says_that_the_backup_is_newer(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path, nodes=3) as (us, _):
        us.kill(3)
        us.message()
        await_protection(us)
        us.lose(1, 2)
        plan = meridian("node", "recover", us.config(3), "--dry-run")
        assert "the continuous backup is newer than this node's data" in plan


def test_neither_a_pipe_nor_the_data_disk_counts_as_protection(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, start=False) as own:
        own.configure(f'[backup]\ndirectory = "{tmp_path}"')
        own.start(1)
        own.message()
        subprocess.run([binary(), "backup", "create", "-", own.socket()], stdout=subprocess.DEVNULL, check=True)
        assert own.status()["recovery"]["lastBackupAtMs"] is None
        assert "could cost 1 key" in own.command("status")
        assert "on the same disk as its data" in own.command("status")


def test_a_chain_of_format_1_with_its_root_key_is_enough_for_a_new_cluster(tmp_path: pathlib.Path) -> None:
    known = json.loads((GOLDEN / "chain-v1/known.json").read_text())
    directory = shutil.copytree(GOLDEN / "chain-v1", tmp_path / "backups")
    with deployed(tmp_path, start=False) as own:
        own.configure(f'[backup]\ndirectory = "{directory}"')
        (own.files / "ca/recovery.key").write_text(known["recoveryKey"])
        own.access_key = known["accessKey"]
        restore(own, fails="add --new-cluster")
        restore(own, "--new-cluster")
        own.start(1)
        own.assert_decrypts({"CiphertextBlob": base64.b64decode(known["ciphertext"])})
        assert key_state(own.kms(), known["disabled"]) == "Disabled"


def lost_changes(own: OwnDeployment) -> str:
    return own.command("region", "lost-changes")


def restore_overlooked_backup(own: OwnDeployment, *messages: dict) -> None:
    """Does what the list of lost changes says. Afterwards, that list doesn't name the backup again."""
    until = wait_until(lambda: re.search(r"node restore --until (\S+)`", lost_changes(own)), "the notice")[1]
    own.lose(1)
    restore(own, f"--until={until}")
    own.start(1)
    if own.needs_admission():
        own.command("region", "admit", "--yes")
    wait_until(lambda: any(place["problem"] is None for place in backup_status(own)["destinations"]), "a new base")
    assert "never restored" not in lost_changes(own)
    for message in messages:
        own.kms().enable_key(KeyId=message["KeyId"])
        own.assert_decrypts(message)


def test_a_newer_backup_is_reported_when_its_destination_returns(tmp_path: pathlib.Path) -> None:
    us, eu, west = regions = initialized(tmp_path, (US, EU, WEST), 1, "")
    with started(regions):
        await_protection(us, places=2)
        west.kill(1)
        only_in_eu = us.message()
        us.lose(1)
        eu.kill(1)
        west.start(1)
        assert f"node 1 of {EU} couldn't be asked" in restore(us)
        us.serve_unadmitted(1)
        since = us.message()
        us.command("region", "acknowledge", "--yes")
        eu.start(1)
        restore_overlooked_backup(us, only_in_eu, since)


def test_an_unmounted_backup_disk_does_not_hide_a_lost_region(tmp_path: pathlib.Path) -> None:
    mount_point, disk = tmp_path / "backups", tmp_path / "disk"
    mount_point.mkdir()
    with deployed(tmp_path, start=False) as own:
        own.configure(f'[backup]\ndirectory = "{mount_point}"')
        own.start(1)
        old = own.message()
        own.await_restorable(keys=1)
        own.lose(1)
        mount_point.rename(disk)
        mount_point.mkdir()
        restore(own, fails="is the backup disk mounted")
        own.spawn(1)
        own.await_output("this Region has lost its data")

        # A new machine has the secret again, so nothing shows that the Region has run before.
        own.kill(1)
        own.renew_files(1)
        own.start(1)
        new = [own.message(), own.message()]
        assert "on the same disk as its data" in own.command("status")
        own.await_restorable(keys=2)
        own.kill(1)
        shutil.copytree(disk, mount_point, dirs_exist_ok=True)
        meridian("backup", "drill", own.config(), own.recovery_key, fails="lacks 1 key")
        own.start(1)
        wait_until(lambda: "never restored" in own.command("status"), "the risk")
        restore_overlooked_backup(own, old, *new)


def test_a_bucket_that_has_lost_an_object_gets_it_again(tmp_path: pathlib.Path) -> None:
    with S3() as store, deployed(tmp_path, start=False) as own:
        store.page_size = 1_000
        use_bucket(own, store)
        own.start(1)
        await_protection(own)
        before = set(store.objects)
        message = own.message()
        pieces = [name for name in store.objects.copy() if name.endswith(".segments") and name not in before]
        own.message()
        del store.objects[pieces[-1]]
        own.await_restorable(keys=2)
        own.lose(1)
        assert "Problems" not in restore(own)
        own.start(1)
        own.assert_decrypts(message)


@pytest.mark.timed
def test_a_destination_counts_as_soon_as_it_is_back(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        await_protection(us)
        eu.kill(1)
        us.message()
        eu.start(1)
        message = us.message()
        us.lose(1)
        restore(us)
        us.start(1)
        us.assert_decrypts(message)


def test_a_trail_that_began_after_the_loss_is_incomplete(tmp_path: pathlib.Path) -> None:
    with S3() as store, deployed(tmp_path, start=False) as own:
        use_bucket(own, store)
        own.start(1)
        await_protection(own)
        own.message()
        own.lose(1)
        await_later_second()
        own.spawn(1)
        own.await_output("this Region has lost its data")
        run("node", "reload", own.socket())
        own.kill(1)
        assert any(file.stat().st_size for file in own.file("data/audit").glob("*.jsonl"))
        restore(own)
        own.start(1)
        assert "incomplete" in run("audit", "search", "--changes", "--since=1h", own.socket()).stderr


def test_nobody_uses_a_new_managed_key_before_the_wait_for_the_backup_is_over(tmp_path: pathlib.Path) -> None:
    with S3() as store, deployed(tmp_path, start=False) as own, concurrent.futures.ThreadPoolExecutor() as pool:
        use_bucket(own, store)
        own.start(1)
        await_protection(own)
        first, second = own.kms(), own.kms()
        began = time.monotonic()
        with store.lock:
            creation = pool.submit(first.describe_key, KeyId="alias/aws/s3")
            wait_until(lambda: second.list_keys()["Keys"], "the key")
            second.describe_key(KeyId="alias/aws/s3")
            assert time.monotonic() - began >= 1
        creation.result()
