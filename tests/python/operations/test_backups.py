"""Backups, restores and drills of a Region."""

import base64
import fcntl
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator

import pytest

from aws_clients import client
from kms_checks import key_state
from local_cluster import free_ports
from own_deployment import OwnDeployment, deployed, meridian, run
from paths import GOLDEN
from processes import running, wait_until


@pytest.fixture(scope="module")
def stopped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnDeployment]:
    """A stopped node with the backup `good`. No refused command may change its data."""
    with deployed(tmp_path_factory.mktemp("stopped")) as own:
        own.message()
        own.backup("good")
        own.kill(1)

        def files() -> dict[pathlib.Path, int]:
            return {file: file.stat().st_mtime_ns for file in own.file("data").rglob("*")}

        before = files()
        yield own
        assert files() == before


def test_a_restore_has_everything_before_the_backup(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        assert "risk: the Region has no backup" in own.command("status")
        early, deleted = own.message(), own.message()["KeyId"]
        own.kms().update_key_description(KeyId=early["KeyId"], Description="confidential")
        file = own.backup("backup")
        late = own.message()
        for key in (early["KeyId"], deleted):
            own.kms().schedule_key_deletion(KeyId=key)
        own.kms().cancel_key_deletion(KeyId=early["KeyId"])
        own.kms().enable_key(KeyId=early["KeyId"])
        assert b"confidential" not in file.read_bytes()
        assert (
            own.status()["recovery"]["lastBackupAtMs"]
            == json.loads(meridian("backup", "inspect", file, "--json"))["atMs"]
        )
        own.command("backup", "create", file, fails="already exists")
        own.restore(file, "--replace-data", fails="in use")
        own.await_restorable(keys=3)
        own.kill(1)
        assert "may be missing" in own.restore(file, "--replace-data")
        own.start(1)
        assert key_state(own.kms(), deleted) == "Enabled"
        own.assert_decrypts(early)
        assert key_state(own.kms(), late["KeyId"]) == "Disabled"
        new = own.message()
        own.kill(1)
        own.start(1)
        own.assert_decrypts(new)
        trail = "".join(file.read_text() for file in own.file("data/audit").glob("*.jsonl"))
        assert '"CreateBackup"' in trail and '"RestoreRegion"' in trail
        meridian("audit", "verify", "--audit-trail", own.file("data/audit"))


def test_a_backup_of_format_1_with_its_root_key_is_enough_for_a_new_cluster(
    tmp_path: pathlib.Path,
) -> None:
    known = json.loads((GOLDEN / "backup-v1.json").read_text())
    with deployed(tmp_path, start=False) as own:
        (own.files / "ca/recovery.key").write_text(known["recoveryKey"])
        own.access_key = known["accessKey"]
        own.restore(GOLDEN / "backup-v1.backup", fails="another cluster")
        own.restore(GOLDEN / "backup-v1.backup", "--new-cluster")
        own.start(1)
        own.assert_decrypts({"CiphertextBlob": base64.b64decode(known["ciphertext"])})
        own.assert_decrypts(own.message())


def flipped(content: bytes, at: int) -> bytes:
    return content[:at] + bytes([content[at] ^ 1]) + content[at:][1:]


def with_checksum(content: bytes) -> bytes:
    return content[:-32] + hashlib.sha256(content[:-32]).digest()


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (lambda _: b"", "incomplete"),
        (lambda _: b"PK" * 100, "not a Meridian backup"),
        (lambda good: good[:-1], "incomplete"),
        (lambda good: good[:-200], "incomplete"),
        (lambda good: good + b"\n", "modified"),
        (lambda good: flipped(good, -1), "modified"),
        (lambda good: good[:9] + b"\xff" * 4 + good[13:], "modified"),
        (lambda good: with_checksum(flipped(good, -200)), "modified"),
        (lambda good: with_checksum(good.replace(b'"keys":1', b'"keys":2')), "modified"),
        (lambda good: with_checksum(flipped(good, -40)), "not written by a node"),
        (lambda good: good[:8] + b"\x02" + good[9:], "newer version"),
        (lambda good: re.sub(rb'"rowFormat":\d\d', b'"rowFormat":99', good), "newer version"),
        (lambda good: good.replace(b"us-east-1", b"us-east-2"), "a backup of us-east-2"),
    ],
)
def test_bad_files_are_refused(
    stopped: OwnDeployment, tmp_path: pathlib.Path, change: Callable[[bytes], bytes], error: str
) -> None:
    (tmp_path / "bad").write_bytes(change((stopped.folder / "good").read_bytes()))
    stopped.restore(tmp_path / "bad", "--replace-data", fails=error)


def test_only_the_right_keys_open_a_backup(stopped: OwnDeployment, tmp_path: pathlib.Path) -> None:
    verify = ["backup", "verify", stopped.folder / "good"]
    root_key = f"--root-key={stopped.file('root.key')}"
    other = OwnDeployment(tmp_path)
    meridian("backup", "create-recovery-key", tmp_path / "new.key")
    meridian(
        *verify, f"--recovery-key={tmp_path}/new.key", root_key, fails="needs the recovery key"
    )
    meridian(*verify, f"--recovery-key={tmp_path}/new.pub", root_key, fails="must begin with")
    meridian(*verify, stopped.recovery_key, fails="pass --root-key")
    meridian(
        *verify,
        stopped.recovery_key,
        f"--root-key={other.file('root.key')}",
        fails="needs the root key",
    )
    saved = (stopped.files / "ca/recovery.key").read_text().upper().replace("\n", "\r\n")
    (tmp_path / "saved").write_bytes(saved.encode("utf-16"))
    assert "can be decrypted (1 version)" in meridian(
        *verify, f"--recovery-key={tmp_path}/saved", root_key
    )


def test_a_root_key_in_a_backup_must_be_the_given_one(
    stopped: OwnDeployment, tmp_path: pathlib.Path
) -> None:
    with deployed(tmp_path) as other:
        verify = ["backup", "verify", other.backup("own", "--with-root-key"), other.recovery_key]
    meridian(*verify, f"--root-key={other.file('root.key')}")
    wrong = f"--root-key={stopped.file('root.key')}"
    meridian(*verify, wrong, fails="contains a different root key")
    assert "forged, pass --root-key" in meridian(*verify)
    restore = ["node", "restore", *verify[2:], stopped.config(), "--new-cluster", "--replace-data"]
    meridian(*restore, "--dry-run", fails="has no keys")
    meridian(*restore, "--dry-run", "--allow-fewer-keys")
    meridian(*restore, wrong, fails="contains a different root key")
    drill = ["backup", "drill", *verify[2:], stopped.config(), "--dry-run"]
    meridian(*drill, f"--root-key={other.file('root.key')}", fails="another cluster")


def test_a_restore_needs_consent_and_the_lock(stopped: OwnDeployment) -> None:
    good = stopped.folder / "good"
    stopped.restore(good, fails="this node has data")
    meridian(
        "node",
        "restore",
        good,
        stopped.config(),
        stopped.recovery_key,
        "--replace-data",
        fails="--yes",
    )
    with stopped.file("data/LOCK").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stopped.restore(good, "--replace-data", fails="in use")


def test_a_full_disk_leaves_no_part_of_a_backup_or_restore(tmp_path: pathlib.Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    if subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", disk], check=False
    ).returncode:
        pytest.skip("mounting a small disk needs root")
    try:
        with deployed(tmp_path) as own:
            (disk / "filler").write_bytes(bytes(1 << 20))
            own.command("backup", "create", disk / "backup", fails="No space")
            (disk / "filler").unlink()
            file = own.backup("backup")
            own.lose(1)
            own.file("data").symlink_to(disk)
            own.restore(file, fails="make room")
            assert sorted(os.listdir(disk)) == ["AUDIT_HEAD", "LOCK", "audit"]
    finally:
        subprocess.run(["umount", disk], check=True)


def check_schedule(own: OwnDeployment, keys: int) -> None:
    """Old backups go, and a drill finds the newest one."""

    def names() -> set[str]:
        return set(run("backup", "list", own.config()).stdout.split())

    for _ in range(2):
        earlier = wait_until(names, "a backup")
        wait_until(lambda earlier=earlier: not names() & earlier, "the removal of old backups", 60)
    own.kill(1)
    assert len(names()) in (1, 2)
    drill = ["backup", "drill", own.config(), own.recovery_key]
    assert f"Decrypted:     {keys} message" in meridian(*drill, "--max-age=0s", fails="older than")
    assert "Checksum" in meridian("backup", "fetch", own.folder / "fetched", own.config())


def test_scheduled_backups_in_a_folder(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with deployed(tmp_path, start=False) as own:
        own.configure('[backup]\ndirectory = "backups"\ninterval = "1s"\nkeep = 1')
        meridian("config", "check", own.config(), fails="does not exist")
        own.start_anyway()
        own.message()
        own.await_output("risk: scheduled backups are failing on node 1: reading the directory")
        assert run("status", own.socket(), "--fail-on-risk").returncode == 3
        own.file("backups").mkdir()
        own.file("backups/notes.backup").touch()
        wait_until(lambda: "backups" not in str(own.status()["risks"]), "the end of the risk")
        check_schedule(own, 1)
        assert "Duration" in meridian("backup", "drill", own.config(), own.recovery_key)
        assert own.file("backups/notes.backup").exists()
        assert not list(tmp_path.glob("meridian-*"))


@pytest.fixture
def bucket(tmp_path: pathlib.Path) -> Iterator[str]:
    """The URL of a MinIO server with the bucket `backups`."""
    if not shutil.which("minio"):
        pytest.skip("install MinIO, for example conda-forge's package minio-server")
    address = f"127.0.0.1:{free_ports(1)}"
    settings = {
        "MINIO_ROOT_USER": "meridian",
        "MINIO_ROOT_PASSWORD": "test-secret",
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
        "HOME": str(tmp_path),
    }
    log = tmp_path / "minio.log"
    command = ["minio", "server", "--address", address, tmp_path / "minio"]
    with running(log, *command, until=lambda: "API:" in log.read_text(), env=os.environ | settings):
        s3 = client(f"http://{address}", key=("meridian", "test-secret"), service="s3", attempts=5)
        s3.create_bucket(Bucket="backups")
        yield f"http://{address}"


@pytest.mark.slow
def test_scheduled_backups_of_several_parts_in_a_bucket(
    tmp_path: pathlib.Path, bucket: str
) -> None:
    with deployed(tmp_path, start=False) as own:
        own.configure(
            f'[backup]\ninterval = "1s"\nkeep = 1\n[backup.s3]\nendpoint = "{bucket}"\nregion = "us-east-1"\nbucket = "backups"\nprefix = "kms ä+/"\ncredentials_file = "s3"'
        )
        credentials = "[default]\naws_access_key_id = meridian\naws_secret_access_key = "
        own.file("s3").write_text(credentials + "wrong")
        own.start_anyway()
        kms = own.kms()
        for _ in range(230):
            kms.create_key(Description="€" * 8000)
        wait_until(lambda: "403 SignatureDoesNotMatch" in own.log(), "the error in the log")
        own.await_output("backups are failing on node 1: the bucket responded with 403")
        own.file("s3").write_text(credentials + "test-secret")
        check_schedule(own, 100)
        assert (tmp_path / "fetched").stat().st_size > 5 << 20
