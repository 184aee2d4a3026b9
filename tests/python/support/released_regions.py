"""Stores Regions in unusual states, and opens them again; golden/README.md describes them.

Usage: MERIDIAN_BIN=path/to/meridian python released_regions.py VERSION
"""

import base64
import concurrent.futures
import configparser
import contextlib
import json
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Sequence

from meridian_kms import Faults

import aws_clients
from gateway_process import gateway, http
from own_deployment import Json, eventually, run
from own_regions import EU, US, WEST, OwnRegion, initialized
from paths import GOLDEN
from processes import wait_until
from released_data import encoded, without_scratch_files
from stack_client import Stack, alias, allow, key, policy

TENANT = "444455556666"
ORGANIZATION = "o-a1b2c3d4e5"
STACK = {"Key": key(Description="from a stack"), "Alias": alias("alias/stack", "Key")}
UNCOMMITTED = "uncommitted-tail"


@contextlib.contextmanager
def killed_afterwards(regions: list[OwnRegion]) -> Iterator[list[OwnRegion]]:
    """Unlike `started`, leaves it to the caller which nodes run."""
    try:
        yield regions
    except BaseException:
        for region in regions:
            print(region.log()[-5000:], run("status", region.socket()).stdout)
        raise
    finally:
        for region in regions:
            region.kill(*region.processes)
    assert not any("panicked" in region.log() for region in regions)


def pack(regions: Sequence[OwnRegion], known: Json, folder: pathlib.Path) -> None:
    """Stores the data of stopped Regions, and what a test must know about it."""
    first = regions[0]
    kept = [first.files / "ca/recovery.key", first.files / "stacks"]
    for region in regions:
        kept += [region.file(name, node) for node in region.nodes for name in ("data", "root.key")]
    with tarfile.open(folder / "nodes.tar.xz", "w:xz") as archive:
        for path in filter(pathlib.Path.exists, kept):
            archive.add(path, path.relative_to(first.files), filter=without_scratch_files)
    deployment = {
        "accessKey": first.access_key,
        "clusterId": re.findall('cluster_id = "(.+)"', first.file("meridian.toml").read_text())[0],
    }
    (folder / "known.json").write_text(json.dumps(known | deployment, indent=2) + "\n")


def known_of(name: str) -> Json:
    return dict(json.loads((GOLDEN / name / "known.json").read_text()))


def unpacked(
    folder: pathlib.Path, name: str, names: Sequence[str], nodes: int = 1
) -> list[OwnRegion]:
    """Puts stored data into a new deployment, because certificates expire."""
    known, regions = known_of(name), initialized(folder, names, nodes, "")
    unpack = ["tar", "-xf", GOLDEN / name / "nodes.tar.xz", "-C", regions[0].files]
    if not (GOLDEN / name / "backup").exists():
        unpack.append("--exclude=ca/recovery.key")  # new backups need the new deployment's key
    subprocess.run(unpack, check=True)
    cluster_id = f'cluster_id = "{known["clusterId"]}"'
    for file in regions[0].files.glob("*/node-*/meridian.toml"):
        file.write_text(re.sub('cluster_id = ".+"', cluster_id, file.read_text()))
    for file in regions[0].files.glob("*/node-*/data/IDENTITY"):
        mark_as_original(file)
    for region in regions:
        region.access_key = known["accessKey"]
    return regions


def mark_as_original(identity: pathlib.Path) -> None:
    """An upgrade finds its files in place. A node would not vote if it saw that they are copies."""
    place = {"file": {"inode": identity.stat().st_ino, "born": None}}
    identity.write_text(json.dumps(json.loads(identity.read_text()) | place))


def await_newest_format(region: OwnRegion) -> None:
    """Waits until the Region uses the newest storage format that its nodes read."""

    def is_newest() -> bool:
        status = region.status(min(region.processes))
        formats = [node["report"]["format"] for node in status["nodes"] if node.get("report")]
        return bool(formats) and status.get("format") == max(formats)

    wait_until(is_newest, f"the newest storage format in {region.region}")


def has_record(region: OwnRegion) -> bool:
    return bool(region.status().get("identities", {}).get("record"))


def message(text: str) -> Json:
    """The argument of `assert_decrypts` for a stored ciphertext."""
    return {"CiphertextBlob": base64.b64decode(text)}


def new_user(home: OwnRegion, name: str) -> list[str]:
    iam = home.client("iam")
    eventually(lambda: iam.create_user(UserName=name))
    return aws_clients.session_key(iam.create_access_key(UserName=name)["AccessKey"])


def fill(home: OwnRegion) -> Json:
    """Creates two keys, and a user for each thing that can happen to an access key."""
    await_newest_format(home)
    kms = home.kms()
    key_id = eventually(lambda: kms.create_key(MultiRegion=True))["KeyMetadata"]["KeyId"]
    disabled = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.disable_key(KeyId=disabled)
    return {
        "keyId": key_id,
        "ciphertext": encoded(home.encrypt(key_id)["CiphertextBlob"]),
        "disabled": disabled,
        "users": {name: new_user(home, name) for name in ("kept", "deleted", "inactive", "spare")},
    }


def revoke(home: OwnRegion, known: Json) -> None:
    iam, users = home.client("iam"), known["users"]
    iam.delete_access_key(UserName="deleted", AccessKeyId=users["deleted"][0])
    iam.update_access_key(UserName="inactive", AccessKeyId=users["inactive"][0], Status="Inactive")


@contextlib.contextmanager
def stack_of(region: OwnRegion) -> Iterator[Stack]:
    """Starts the Region behind a gateway that serves CloudFormation."""
    region.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
    region.settings["MERIDIAN_API__DANGER_ALLOW_TEST_CREDENTIALS"] = "true"
    region.start(1)
    options = ["--danger-allow-faults", f"--stacks-dir={region.files}/stacks"]
    with gateway(region.folder, {region.region: [region.url()]}, *options) as url:
        wait_until(lambda: http(f"{url}/readyz")[0] == 200, "the gateway")
        yield Stack(aws_clients.client(url, region.region, region.access_key, "cloudformation"))


def count_in_log(region: OwnRegion, node: int, text: str) -> int:
    files = filter(pathlib.Path.is_file, region.file("data/raft", node).rglob("*"))
    return sum(file.read_bytes().count(text.encode()) for file in files)


def with_uncommitted_tail(regions: list[OwnRegion], folder: pathlib.Path) -> Json:
    """Only node 1 gets the last two changes, because its followers are frozen."""
    [us] = regions
    us.start(*us.nodes)
    known = fill(us)
    revoke(us, known)
    shutil.copy(us.backup("backup"), folder)
    assert not has_record(us)
    us.command("member", "transfer-leader", "--to=1")
    kms, iam = us.kms(), us.client("iam")
    eventually(lambda: kms.create_alias(AliasName="alias/committed", TargetKeyId=known["keyId"]))
    for node in (2, 3):
        wait_until(lambda node=node: count_in_log(us, node, "committed"), "the last entry")
        assert us.kms(node).describe_key(KeyId="alias/committed")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for node in (2, 3):
            us.processes[node].send_signal(signal.SIGSTOP)
        calls = [
            pool.submit(iam.create_user, UserName=f"{UNCOMMITTED}-user"),
            pool.submit(
                kms.create_alias, AliasName=f"alias/{UNCOMMITTED}-key", TargetKeyId=known["keyId"]
            ),
        ]
        for entry in (f"{UNCOMMITTED}-user", f"{UNCOMMITTED}-key"):
            wait_until(lambda entry=entry: count_in_log(us, 1, entry), "the uncommitted entry")
        us.kill(*us.nodes)
    assert all(call.exception() for call in calls)
    assert [count_in_log(us, node, UNCOMMITTED) for node in (2, 3)] == [0, 0]
    return known


def with_accounts(regions: list[OwnRegion], folder: pathlib.Path) -> Json:
    [us] = regions
    with stack_of(us) as stack:
        known = fill(us)
        revoke(us, known)
        profiles = configparser.ConfigParser()
        profiles.read_string(us.command("account", "create", TENANT))
        tenant = [profiles[TENANT][name] for name in aws_clients.KEY_NAMES[:2]]
        file = us.folder / "policy.json"
        file.write_text(json.dumps(policy(allow("kms:CreateKey", Effect="Deny"))))
        us.command("account", "attach-policy", TENANT, "frozen", file)
        us.command("account", "join-organization", TENANT, ORGANIZATION)
        outputs = {"Outputs": {"Key": {"Value": {"Ref": "Key"}}}}
        assert stack.create(STACK, sections=outputs) == "CREATE_COMPLETE"
        shutil.copy(us.backup("backup"), folder)
        assert has_record(us)
        return known | {"tenant": tenant, "stackKey": stack["Key"]}


def never_met(regions: list[OwnRegion], _: pathlib.Path) -> Json:
    """Two Regions run one after the other, and the third one never does."""
    us, eu, _ = regions
    eu.spawn()
    await_newest_format(eu)
    eu.kill(1)
    us.start(1)
    known = fill(us)
    revoke(us, known)
    assert not has_record(us)
    return known


def with_queued_messages(regions: list[OwnRegion], _: pathlib.Path) -> Json:
    """The third Region never runs, so the other two have no ownership records."""
    us, eu, _ = regions
    for region in (us, eu):
        region.settings["MERIDIAN_API__DANGER_ALLOW_FAULTS"] = "true"
        region.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
        region.start(1)
    await_newest_format(eu)
    known = fill(us)
    wait_until(lambda: eu.accepts(known["users"]["spare"]), "the last access key")
    replica = {"KeyId": known["keyId"], "ReplicaRegion": EU, "Description": "queued"}
    urls = {region.region: [region.url()] for region in (us, eu)}
    with (
        gateway(us.folder, urls, "--danger-allow-faults") as url,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        wait_until(lambda: http(f"{url}/readyz")[0] == 200, "the gateway")
        # The delay leaves time to kill the other Region after it has authorized the replica.
        Faults(url).add("delay", between=[US, EU], time="800ms")
        call = pool.submit(
            us.kms().replicate_key, **replica, Tags=[{"TagKey": "team", "TagValue": "orders"}]
        )
        wait_until(lambda: us.status()["reservedReplicas"]["count"], "the reservation")
        eu.kill(1)
        revoke(us, known)
        assert not has_record(us)
        us.kill(1)
    assert call.exception()
    assert count_in_log(eu, 1, "queued") == 0
    return known


def store(version: str) -> None:
    for name, prepare, names, nodes in (
        ("three-nodes", with_uncommitted_tail, [US], 3),
        ("accounts", with_accounts, [US], 1),
        ("never-met", never_met, [US, EU, WEST], 1),
        ("queued", with_queued_messages, [US, EU, WEST], 1),
    ):
        folder = GOLDEN / f"{version}-{name}"
        if (folder / "known.json").exists():
            continue
        folder.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory() as scratch:
            regions = initialized(pathlib.Path(scratch), names, nodes, "")
            with killed_afterwards(regions):
                known = prepare(regions, folder)
            pack(regions, known, folder)


if __name__ == "__main__":
    store(sys.argv[1])
