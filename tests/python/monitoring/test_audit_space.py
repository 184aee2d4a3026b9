"""The audit trail keeps to its share of the disk, and searches admit what they can't reach."""

import contextlib
import itertools
import json
import os
import pathlib
import random
import shutil
import signal

import botocore.exceptions
import pytest

import aws_clients
from kms_checks import refused
from own_deployment import deployed, eventually, join, meridian, run
from processes import wait_until
from raw_wire import Wire
from small_disks import small_disk

DAY = 24 * 60 * 60
FIRST_FILE = "audit-00000000000000000001.jsonl*"
DROPPING = "where its oldest records are dropped"
RECORD_BYTES = 8000


class Caller:
    """Sends Encrypt requests whose records are large, and shrink to about a fifth."""

    def __init__(self, own, key, node=1):
        self.wire = Wire(own.url(node))
        noise = random.Random(node)
        texts = [noise.randbytes(1200).hex().ljust(RECORD_BYTES, "-") for _ in range(8)]
        requests = [{"KeyId": key, "Plaintext": "eA==", "EncryptionContext": {"a": it}} for it in texts]
        self.bodies = itertools.cycle(json.dumps(it).encode() for it in requests)
        self.signing = dict(zip(("key", "secret"), own.access_key, strict=True))

    def encrypt(self):
        """Returns the error code, if any."""
        return self.wire.call("Encrypt", next(self.bodies), **self.signing)[1].get("__type")

    def write(self, size):
        for _ in range(size // RECORD_BYTES + 1):
            assert self.encrypt() is None


def new_key(own):
    return eventually(own.kms().create_key)["KeyMetadata"]["KeyId"]


def risks(own):
    return " ".join(own.status()["risks"])


def let_time_pass(trail: pathlib.Path, seconds: float) -> None:
    """A trail takes all ages from the times of its files."""
    for file in trail.iterdir():
        with contextlib.suppress(FileNotFoundError):
            earlier = file.stat().st_mtime_ns - int(seconds * 1e9)
            os.utime(file, ns=(earlier, earlier))


def has_room(trail: pathlib.Path, share: float = 0.65) -> bool:
    usage = shutil.disk_usage(trail)
    return len(list(trail.glob("*.jsonl"))) == 1 and usage.used < usage.total * share


def search(own, *options, node=1):
    return run("audit", "search", own.socket(node), *options)


@pytest.mark.parametrize(
    ("mounted", "mebibytes"), [("data/audit", 4), pytest.param("data", 32, marks=pytest.mark.long)]
)
def test_a_region_writes_ten_times_its_disks_without_a_failed_request(tmp_path, mounted, mebibytes):
    nodes, steps_per_day, days = (1, 2, 3), 3, 21
    with deployed(tmp_path, nodes=3, start=False) as own, contextlib.ExitStack() as disks:
        for node in nodes:
            disks.enter_context(small_disk(own.file(mounted, node), mebibytes))
        own.start(*nodes)
        key = new_key(own)
        callers = [Caller(own, key, node) for node in nodes]
        trails = [own.file("data/audit", node) for node in nodes]
        was_announced = False
        for _ in range(days * steps_per_day):
            for caller in callers:
                caller.write(10 * (mebibytes << 20) // (days * steps_per_day))
            wait_until(lambda: all(map(has_room, trails)), "room on the disks", 60)
            was_announced = was_announced or DROPPING in risks(own)
            assert was_announced or all(any(trail.glob(FIRST_FILE)) for trail in trails)
            for trail in trails:
                let_time_pass(trail, DAY / steps_per_day)
        own.kms().disable_key(KeyId=key)

        assert DROPPING in risks(own)
        found = search(own, "--operation", "CreateKey")
        assert found.returncode == 1 and "has lost audit records from before" in found.stderr
        own.kill(*nodes)
        for trail in trails:
            assert not any(trail.glob(FIRST_FILE))
            meridian("audit", "verify", "--audit-trail", trail)


def test_a_flood_is_throttled_and_displaces_neither_records_nor_other_callers(tmp_path):
    with deployed(tmp_path, start=False) as own, small_disk(own.file("data/audit"), 4):
        own.start(1)
        trail, key, iam = own.file("data/audit"), new_key(own), own.node_client("iam")
        iam.create_user(UserName="nobody")
        made = iam.create_access_key(UserName="nobody")["AccessKey"]
        credentials = [made["AccessKeyId"], made["SecretAccessKey"]]
        sts = aws_clients.client(own.url(), own.region, credentials, "sts")
        noise = random.Random(0)

        def add_noise(request, **_):
            request.headers["User-Agent"] = noise.randbytes(500).hex()

        # A user without any permission is stopped long before the disk is full.
        sts.meta.events.register("before-send", add_noise)
        with pytest.raises(botocore.exceptions.ClientError, match="audit trail has no room"):
            for count in range(10_000):
                sts.get_caller_identity()
                if count % 100 == 0:
                    wait_until(lambda: has_room(trail), "room on the disk")
        wait_until(lambda: "account 000000000000 is being throttled" in risks(own), "the risk")

        # Another caller can still fill a tenth of the trail. After its own flood, it can change keys.
        caller = Caller(own, key)
        caller.write(600_000)
        for count in range(1_000):
            if error := caller.encrypt():
                break
            if count % 30 == 0:
                wait_until(lambda: has_room(trail), "room on the disk")
        assert error.endswith("ThrottlingException")
        own.kms().disable_key(KeyId=key)
        own.kms().enable_key(KeyId=key)
        assert search(own, "--operation", "CreateKey").returncode == 0 and any(trail.glob(FIRST_FILE))

        let_time_pass(trail, DAY)
        wait_until(lambda: caller.encrypt() is None, "the end of the throttling")
        caller.write(200_000)


def test_a_trail_that_has_outgrown_its_share_gets_a_day_of_notice(tmp_path):
    with deployed(tmp_path, start=False) as own, small_disk(own.file("data/audit"), 4):
        trail = own.file("data/audit")
        own.settings = {"MERIDIAN_AUDIT__RETENTION_BYTES_MAX": "0", "MERIDIAN_AUDIT__FILE_BYTES_MAX": "200000"}
        own.start(1)
        caller = Caller(own, new_key(own))
        while sum(file.stat().st_size for file in trail.glob("*.gz")) < 2.1 * 2**20:
            caller.write(400_000)
            wait_until(lambda: has_room(trail, 0.7), "the compression")
        assert DROPPING not in risks(own)
        own.kill(1)
        let_time_pass(trail, 30 * DAY)

        own.settings = {}
        own.start(1)
        wait_until(lambda: DROPPING in risks(own), "the risk")
        assert any(trail.glob(FIRST_FILE))
        let_time_pass(trail, DAY)
        Caller(own, new_key(own)).write(150_000)
        wait_until(lambda: not any(trail.glob(FIRST_FILE)), "the deletion")
        wait_until(lambda: shutil.disk_usage(trail).used < 2.2 * 2**20, "half of the disk")


def test_the_risk_returns_as_soon_as_the_shipping_is_stuck(tmp_path):
    with deployed(tmp_path, start=False) as own, small_disk(own.file("data/audit"), 4):
        trail = own.file("data/audit")
        own.start(1)
        caller = Caller(own, new_key(own))

        def write_for(seconds, size):
            caller.write(size)
            wait_until(lambda: has_room(trail), "room on the disk")
            let_time_pass(trail, seconds)

        def mark_as_shipped():
            for file in trail.glob("*.jsonl.gz"):
                trail.joinpath(file.name.replace(".jsonl.gz", ".shipped")).touch()

        while any(trail.glob(FIRST_FILE)):
            write_for(DAY, 500_000)
        mark_as_shipped()
        wait_until(lambda: DROPPING not in risks(own), "the end of the risk")
        write_for(60 * 60, 150_000)
        wait_until(lambda: DROPPING in risks(own), "the risk")


def use_through(own, node):
    """Returns the options of a search for a request that only this node has recorded."""
    answer = own.kms(node).generate_random(NumberOfBytes=1)
    options = ("--request-id", answer["ResponseMetadata"]["RequestId"])
    assert "GenerateRandom" in meridian("audit", "search", own.socket(), *options)
    return options


def assert_gap(own, options, node):
    found = search(own, *options)
    assert found.returncode == 1 and f"node {node} has lost audit records" in found.stderr, found


def witnessed(own, node):
    heads = own.file(f"data/monitoring/audit-heads-1/us-east-1-{node}.jsonl")
    return heads.read_text() if heads.exists() else ""


def test_the_records_of_a_lost_disk_are_a_gap(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        wait_until(lambda: witnessed(own, 3), "a witness")
        options = use_through(own, 3)
        own.kill(3)
        own.start(3)
        assert search(own, *options).returncode == 0

        own.lose(3)
        own.start(3)
        assert_gap(own, options, 3)
        with refused("InvalidTimeRangeException"):
            for _ in own.node_client("cloudtrail").get_paginator("lookup_events").paginate():
                pass
        own.kill(3)
        own.start(3)
        assert_gap(own, options, 3)
        (gap,) = json.loads(search(own, *options, "--json").stdout)["gaps"]
        assert search(own, "--since", gap["before"]).returncode == 0


def test_the_records_of_a_rolled_back_disk_and_of_a_removed_node_are_gaps(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        own.processes[3].send_signal(signal.SIGSTOP)
        shutil.copytree(own.file("data/audit", 3), tmp_path / "old")
        shutil.copy(own.file("data/AUDIT_HEAD", 3), tmp_path)
        own.processes[3].send_signal(signal.SIGCONT)
        options = use_through(own, 3)
        head = json.loads(meridian("audit", "verify", "--json", "--audit-trail", own.file("data/audit", 3)))["head"]
        wait_until(lambda: head in witnessed(own, 3), "a witness")
        own.kill(3)
        shutil.rmtree(own.file("data/audit", 3))
        shutil.copytree(tmp_path / "old", own.file("data/audit", 3))
        shutil.copy(tmp_path / "AUDIT_HEAD", own.file("data", 3))
        own.start(3)
        assert_gap(own, options, 3)

        join(own, 4)
        own.command("member", "remove", 2, "--yes")
        assert_gap(own, options, 2)
        assert "node 4" not in search(own, *options).stderr


def test_the_other_nodes_records_are_a_gap_after_a_restore(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        backup = own.backup("backup")
        options = use_through(own, 3)
        own.kill(1)
        own.file("data/audit").rename(tmp_path / "kept")
        shutil.rmtree(own.file("data"))
        own.lose(2, 3)
        own.configure(f'[audit]\ndirectory = "{tmp_path}/kept"')
        own.restore(backup)
        own.start(1)
        assert_gap(own, options, 1)
