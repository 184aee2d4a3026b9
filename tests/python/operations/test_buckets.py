"""Backups in the stores of other vendors. test_backups.py has the test with MinIO."""

import collections
import contextlib
import json
import pathlib
import re
import shutil
import urllib.request
from collections.abc import Iterator

import botocore.config
import botocore.exceptions
import pytest

import aws_clients
from imitated_stores import (
    KEY,
    PART_BYTES_MIN,
    R2,
    S3,
    GoogleCloudStorage,
    LockedS3,
    Query,
    Refusal,
)
from local_cluster import free_ports
from loopback_servers import Request, Response
from own_deployment import OwnDeployment, deployed, meridian
from processes import running, wait_until

PREFIX = "kms ä+%20/"


def start_with_bucket(
    own: OwnDeployment,
    url: str,
    region: str = S3.region,
    bucket: str = "backups",
    prefix: str = PREFIX,
) -> None:
    own.configure(
        f'[backup]\ninterval = "1s"\nkeep = 1\n[backup.s3]\nendpoint = "{url}"\n'
        f'region = "{region}"\nbucket = "{bucket}"\nprefix = "{prefix}"\ncredentials_file = "s3"'
    )
    own.file("s3").write_text(
        f"[default]\naws_access_key_id = {KEY.access_key}\naws_secret_access_key = {KEY.secret_key}"
    )
    own.start_anyway()  # some tests begin with backups in the bucket


def await_backups(own: OwnDeployment, count: int) -> None:
    def has_ended() -> bool:
        return own.log().count("a backup was written") >= count or "backup failed" in own.log()

    wait_until(has_ended, "backups", 90)
    own.kill(1)
    assert "backup failed" not in own.log()


def fill_three_parts(own: OwnDeployment) -> None:
    """Leaves the node stopped."""
    own.start(1)
    own.message()
    kms = own.kms()
    for _ in range(340):
        kms.create_key(Description="\U0001f511" * 8000)
    own.kill(1)


def fetched_bytes(own: OwnDeployment) -> int:
    """The size of the newest backup. The command verifies its checksum."""
    meridian("backup", "fetch", own.folder / "fetched", own.config())
    return (own.folder / "fetched").stat().st_size


def test_parts_have_checksums_for_object_lock(tmp_path: pathlib.Path) -> None:
    with LockedS3() as store, deployed(tmp_path, start=False) as own:
        start_with_bucket(own, store.url)
        await_backups(own, 1)
        assert fetched_bytes(own) == len(store.objects[max(store.objects)])


@pytest.mark.timed  # large backups need spare CPU time, because they have a low priority
def test_parts_have_one_size_for_r2(tmp_path: pathlib.Path) -> None:
    with R2() as store, deployed(tmp_path, start=False) as own:
        fill_three_parts(own)
        start_with_bucket(own, store.url, store.region)
        await_backups(own, 1)
        assert fetched_bytes(own) > 2 * PART_BYTES_MIN


def test_google_cloud_storage_lists_and_removes_backups(tmp_path: pathlib.Path) -> None:
    class WithFasterNode(GoogleCloudStorage):
        def delete(self, name: str) -> Response:
            del self.objects[name]
            return super().delete(name)

    former = [f"us-east-1_2020010{day}T000000Z_00000000_1.backup" for day in range(1, 6)]
    with WithFasterNode() as store, deployed(tmp_path, start=False) as own:
        store.objects = {PREFIX + name: b"" for name in former}
        start_with_bucket(own, store.url, store.region)
        # The third one follows the first removal.
        await_backups(own, 3)
        names = meridian("backup", "list", own.config()).split()
        assert names[:5] == former and len(names) in (6, 7)


def test_a_busy_store_is_asked_again(tmp_path: pathlib.Path) -> None:
    # Counted for each request, because the continuous backup uses the store at the same time.
    attempts = collections.Counter()

    class Busy(S3):
        def execute(self, request: Request, name: str, query: Query) -> Response:
            attempts[request.method, request.target] += 1
            if attempts[request.method, request.target] % 2 == 1:
                raise Refusal(503, "SlowDown")
            return super().execute(request, name, query)

    with Busy() as store, deployed(tmp_path, start=False) as own:
        start_with_bucket(own, store.url)
        await_backups(own, 1)


def test_an_error_with_status_200_is_no_backup(tmp_path: pathlib.Path) -> None:
    class Failing(S3):
        aborts = 0

        def complete(self, name: str, upload: str, body: bytes) -> Response:
            return Response(200, " \n<Error><Code>InternalError</Code></Error>")

        def execute(self, request: Request, name: str, query: Query) -> Response:
            self.aborts += request.method == "DELETE" and "uploadId" in query
            return super().execute(request, name, query)

    with Failing() as store, deployed(tmp_path, start=False) as own:
        start_with_bucket(own, store.url)
        wait_until(lambda: "responded with 200 InternalError" in own.log(), "the error")
        assert store.aborts and own.status()["recovery"]["lastBackupAtMs"] is None


def test_a_completion_is_repeated_and_may_lose_its_response(tmp_path: pathlib.Path) -> None:
    class Unsteady(S3):
        attempts = 0

        def complete(self, name: str, upload: str, body: bytes) -> Response:
            if upload not in self.uploads:
                raise Refusal(404, "NoSuchUpload")
            self.attempts += 1
            if self.attempts % 2:
                return Response(200, "<Error><Code>InternalError</Code></Error>")
            super().complete(name, upload, body)
            raise Refusal(503, "ServiceUnavailable")

    with Unsteady() as store, deployed(tmp_path, start=False) as own:
        start_with_bucket(own, store.url)
        await_backups(own, 1)


def test_failing_backups_have_a_metric(tmp_path: pathlib.Path) -> None:
    class Full(S3):
        is_full = False

        def check_part(self, request: Request) -> None:
            if self.is_full:
                raise Refusal(403, "QuotaExceeded")

    def failing() -> list[str]:
        with urllib.request.urlopen(f"{own.url()}/metrics", timeout=30) as response:
            return re.findall(r"\nmeridian_backup_failing{.*} (.+)", response.read().decode())

    with Full() as store, deployed(tmp_path, start=False) as own:
        start_with_bucket(own, store.url)
        assert failing() == ["0"]
        store.is_full = True
        wait_until(lambda: failing() == ["1"], "the failure")
        store.is_full = False
        wait_until(lambda: failing() == ["0"], "the next backup")


class WithoutLeadingSlashes(S3):
    """Like MinIO, which drops such a slash from object names, but not from the prefix of a list."""

    def execute(self, request: Request, name: str, query: Query) -> Response:
        return super().execute(request, name.removeprefix("/"), query)


@pytest.mark.parametrize(
    ("kind", "bucket", "prefix", "stored"),
    [
        (S3, "backups", "/kms/", "/kms/"),
        (WithoutLeadingSlashes, "backups", "/kms/", "kms/"),
        (S3, "backups/team", "kms/", "team/kms/"),
    ],
)
def test_slashes_hide_no_backup(
    tmp_path: pathlib.Path, kind: type[S3], bucket: str, prefix: str, stored: str
) -> None:
    former = "us-east-1_20200101T000000Z_00000000_1.backup"
    with kind() as store, deployed(tmp_path, start=False) as own:
        store.objects[stored + former] = b""
        start_with_bucket(own, store.url, bucket=bucket, prefix=prefix)
        await_backups(own, 1)
        assert meridian("backup", "list", own.config()).split()[0] == former
        assert fetched_bytes(own) > 0
        places = (f"{stored}us-east-1_", f"{stored}continuous/us-east-1/")
        assert [name for name in store.objects if not name.startswith(places)] == []


@pytest.mark.parametrize("section", ["backup", "audit"])
def test_a_node_refuses_a_bucket_that_cannot_work(tmp_path: pathlib.Path, section: str) -> None:
    own = OwnDeployment(tmp_path)
    valid = own.file("meridian.toml").read_text()
    for endpoint, bucket, mistake in (
        ("http://127.0.0.1:1/backups", "kms", "`endpoint` must not have a path"),
        ("127.0.0.1:1", "backups", "`endpoint` is not valid"),
        ("http://127.0.0.1:1", "s3://backups", "`bucket` must be just the bucket name"),
        ("http://127.0.0.1:1", "/backups", "`bucket` must be just the bucket name"),
    ):
        own.file("meridian.toml").write_text(valid)
        own.configure(f'[{section}.s3]\nendpoint = "{endpoint}"\nbucket = "{bucket}"\nregion = "a"')
        # The check comes first, so that a node without the rule is never started.
        for command in (["config", "check", "--settings-only"], ["node"]):
            meridian(*command, own.config(), fails=f"{section}.s3: {mistake}")


def seaweedfs_command(folder: pathlib.Path, port: int) -> list[str]:
    """The S3 API is on `port`, the other services on the next seven."""
    credentials = [{"accessKey": KEY.access_key, "secretKey": KEY.secret_key}]
    identity = {"name": "meridian", "credentials": credentials, "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    services = ("s3", "master", "volume", "filer")
    ports = [f"{service}.port{kind}" for service in services for kind in ("", ".grpc")]
    return [
        *("weed", "server", "-s3", f"-dir={folder}", f"-s3.config={folder}/s3.json"),
        *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3.port.iceberg=0"),
        *(f"-{name}={port + index}" for index, name in enumerate(ports)),
        *("-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"),
        *("-master.volumeSizeLimitMB=100", "-volume.max=20", "-volume.minFreeSpace=0"),
    ]


@pytest.fixture
def seaweedfs(tmp_path: pathlib.Path) -> Iterator[str]:
    """The URL of a SeaweedFS server with the bucket `backups`."""
    if not shutil.which("weed"):
        pytest.skip("install SeaweedFS, for example conda-forge's package seaweedfs")
    folder = tmp_path / "seaweedfs"
    folder.mkdir()
    port = free_ports(8)
    url = f"http://127.0.0.1:{port}"
    s3 = aws_clients.client(url, S3.region, (KEY.access_key, KEY.secret_key), "s3")

    def is_created() -> bool:
        with contextlib.suppress(botocore.exceptions.EndpointConnectionError):
            return bool(s3.create_bucket(Bucket="backups"))
        return False

    command = seaweedfs_command(folder, port)
    try:
        with running(tmp_path / "seaweedfs.log", *command, until=is_created, cwd=folder):
            yield url
    finally:
        # These have no setting.
        for number in range(port, port + 8):
            for file in pathlib.Path("/tmp").glob(f"seaweedfs-*-grpc-{number}.sock"):
                file.unlink()


@pytest.mark.timed  # large backups need spare CPU time, because they have a low priority
def test_seaweedfs_stores_backups_of_several_parts(tmp_path: pathlib.Path, seaweedfs: str) -> None:
    with deployed(tmp_path, start=False) as own:
        fill_three_parts(own)
        start_with_bucket(own, seaweedfs)
        await_backups(own, 3)
        assert len(meridian("backup", "list", own.config()).split()) in (1, 2)
        assert fetched_bytes(own) > 2 * PART_BYTES_MIN
        assert "Decrypted:" in meridian("backup", "drill", own.config(), own.recovery_key)
