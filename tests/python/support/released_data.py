"""Stores data of the binary in MERIDIAN_BIN as golden/VERSION; golden/README.md describes it.

Usage: python released_data.py VERSION
"""

import base64
import contextlib
import json
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator

from botocore.client import BaseClient

import aws_clients
from local_cluster import free_ports, is_ready
from own_deployment import Json, eventually, meridian
from paths import GOLDEN
from processes import binary, kill, spawn, wait_until

US, EU = REGIONS = ("us-east-1", "eu-west-1")
MESSAGE = b"kept since the release"
CONTEXT = {"purpose": "stored data"}
SIGNING = {
    "RSA_2048": "RSASSA_PSS_SHA_256",
    "ECC_NIST_P256": "ECDSA_SHA_256",
    "ECC_SECG_P256K1": "ECDSA_SHA_256",
    "ECC_NIST_EDWARDS25519": "ED25519_SHA_512",
    "ML_DSA_44": "ML_DSA_SHAKE_256",
}


class TwoRegions:
    """A new deployment with one node in each Region."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        first = free_ports(4)
        self.ports = {US: first, EU: first + 2}
        shape = [f"--regions={US},{EU}", "--nodes-per-region=1", "--address={region}:7700"]
        options = ["--plain-http", "--danger-test-deployment"]
        meridian("deployment", "init", f"--directory={folder}", *shape, *options)
        self.access_key = [
            (folder / "ca" / name).read_text().strip() for name in ("admin.id", "admin.secret")
        ]
        for region, port in self.ports.items():
            self.edit(region, "0.0.0.0:7700", f"127.0.0.1:{port + 1}")
            self.edit(region, r"[\d.]+:7600", f"127.0.0.1:{port}")
            self.edit(region, "/var/lib/meridian", str(self.data(region)))
            for configured in REGIONS:
                self.edit(configured, f"{region}:7700", f"127.0.0.1:{port + 1}")

    def file(self, region: str, name: str) -> pathlib.Path:
        return self.folder / region / "node-1" / name

    def config(self, region: str) -> str:
        return f"--config={self.file(region, 'meridian.toml')}"

    def data(self, region: str) -> pathlib.Path:
        return self.folder / "data" / region

    def socket(self, region: str) -> str:
        return f"--socket={self.data(region)}/admin.sock"

    def edit(self, region: str, pattern: str, replacement: str) -> None:
        file = self.file(region, "meridian.toml")
        text, count = re.subn(pattern, replacement, file.read_text())
        assert count, f"{file} has no {pattern}"
        file.write_text(text)

    def spawn(self, region: str) -> None:
        self.processes[region] = spawn(self.folder / f"{region}.log", binary(), "node", self.config(region))

    def start(self, *regions: str) -> None:
        for region in regions:
            self.spawn(region)
        for region in regions:
            self.await_ready(region)

    def await_ready(self, region: str) -> None:
        wait_until(lambda: is_ready(self.ports[region]), region, 60)
        eventually(self.client(region).list_keys)

    def kill(self, *regions: str) -> None:
        kill(*[self.processes.pop(region) for region in regions])

    def client(self, region: str, service: str = "kms", key: list[str] | None = None) -> BaseClient:
        url = f"http://127.0.0.1:{self.ports[region]}"
        return aws_clients.client(url, region, key or self.access_key, service, attempts=5)


@contextlib.contextmanager
def two_regions() -> Iterator[TwoRegions]:
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as folder:
        regions = TwoRegions(pathlib.Path(folder))
        try:
            yield regions
        finally:
            regions.kill(*regions.processes)
            for log in regions.folder.glob("*.log"):
                print(log.read_text()[-4000:])


def encoded(content: bytes) -> str:
    return base64.b64encode(content).decode()


def new_key(kms: BaseClient, **options: object) -> str:
    return str(kms.create_key(**options)["KeyMetadata"]["KeyId"])


def ciphertext(kms: BaseClient, key: str) -> str:
    answer = kms.encrypt(KeyId=key, Plaintext=MESSAGE, EncryptionContext=CONTEXT)
    return encoded(answer["CiphertextBlob"])


def await_rotations(kms: BaseClient, key: str, count: int) -> None:
    def is_done() -> bool:
        return len(kms.list_key_rotations(KeyId=key)["Rotations"]) == count

    wait_until(is_done, "the rotation")


def replicated_key(regions: TwoRegions) -> Json:
    """Returns a ciphertext for each of two versions of a multi-Region key."""
    kms = regions.client(US)
    key = new_key(kms, MultiRegion=True, Tags=[{"TagKey": "team", "TagValue": "orders"}])
    eventually(lambda: kms.replicate_key(KeyId=key, ReplicaRegion=EU))
    eventually(lambda: regions.client(EU).create_alias(AliasName="alias/orders", TargetKeyId=key))
    first = ciphertext(kms, key)
    eventually(lambda: kms.rotate_key_on_demand(KeyId=key))
    await_rotations(kms, key, 1)
    return {"id": key, "ciphertexts": [first, ciphertext(kms, key)]}


def other_keys(kms: BaseClient) -> Json:
    signatures = []
    for spec, algorithm in SIGNING.items():
        key = new_key(kms, KeySpec=spec, KeyUsage="SIGN_VERIFY")
        request = {"KeyId": key, "SigningAlgorithm": algorithm}
        signature = kms.sign(**request, Message=MESSAGE)["Signature"]
        signatures.append({"request": request, "signature": encoded(signature)})
    key = new_key(kms, KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")
    mac = {"KeyId": key, "MacAlgorithm": "HMAC_SHA_256"}
    key = new_key(kms, KeySpec="RSA_2048", KeyUsage="ENCRYPT_DECRYPT")
    rsa = {"KeyId": key, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
    disabled = new_key(kms)
    kms.disable_key(KeyId=disabled)
    return {
        "signatures": signatures,
        "mac": {"request": mac, "mac": encoded(kms.generate_mac(**mac, Message=MESSAGE)["Mac"])},
        "rsa": {
            "request": rsa,
            "ciphertext": encoded(kms.encrypt(**rsa, Plaintext=MESSAGE)["CiphertextBlob"]),
        },
        "disabled": disabled,
    }


def user_with_permissions(regions: TwoRegions, key: str) -> Json:
    """A grant allows the user Decrypt, the key policy DescribeKey, and its own policy ListKeys."""
    kms, iam = regions.client(EU), regions.client(US, "iam")
    user = iam.create_user(UserName="reader")["User"]["Arn"]
    listing = {"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [listing]})
    iam.put_user_policy(UserName="reader", PolicyName="list", PolicyDocument=document)
    policy = json.loads(kms.get_key_policy(KeyId=key)["Policy"])
    describing = listing | {"Action": "kms:DescribeKey", "Principal": {"AWS": user}}
    policy["Statement"].append(describing)
    eventually(lambda: kms.put_key_policy(KeyId=key, Policy=json.dumps(policy)))
    kms.create_grant(KeyId=key, GranteePrincipal=user, Operations=["Decrypt"])
    access = iam.create_access_key(UserName="reader")["AccessKey"]
    access_key = [access["AccessKeyId"], access["SecretAccessKey"]]
    eventually(regions.client(EU, key=access_key).list_keys)
    return {"policy": policy, "userAccessKey": access_key}


def add_slots(regions: TwoRegions) -> Json:
    """Returns the secrets that open the slots."""
    folder = regions.folder / "secrets"
    folder.mkdir()
    (folder / "passphrase").write_text("a passphrase for tests")
    add = ["deployment", "slot", f"--directory={regions.folder}", f"--region={EU}", "add"]
    meridian(*add, "passphrase", f"--new-passphrase-file={folder}/passphrase")
    meridian(*add, "shamir", "--threshold=2", "--shares=3", f"--out={folder}/shares")
    return {file.name: file.read_text() for file in folder.rglob("*") if file.is_file()}


def back_up_and_restore(regions: TwoRegions, backup: pathlib.Path) -> None:
    """A restore writes a snapshot, which otherwise takes thousands of changes."""
    meridian("backup", "create", backup, regions.socket(EU))
    regions.kill(EU)
    key = f"--recovery-key={regions.folder}/ca/recovery.key"
    meridian("node", "restore", backup, regions.config(EU), key, "--replace-data", "--yes")
    regions.start(EU)
    status = ["status", regions.socket(EU)]
    ticket = re.findall(r", ticket (\S+)", meridian(*status))[0]
    meridian("region", "admit", EU, f"--ticket={ticket}", regions.socket(US))
    wait_until(lambda: "outdated" not in meridian(*status), "the state of the other Region")


def without_scratch_files(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    name = pathlib.Path(entry.name).name
    return None if name == "RESERVE" or name.startswith("reset-") else entry


def pack(regions: TwoRegions, file: pathlib.Path) -> None:
    with tarfile.open(file, "w:xz") as archive:
        archive.add(regions.folder / "data", "data", filter=without_scratch_files)
        for region in REGIONS:
            archive.add(regions.file(region, "root.key"), f"{region}/node-1/root.key")


def store(regions: TwoRegions, folder: pathlib.Path) -> None:
    folder.mkdir()
    regions.start(*REGIONS)
    kms = regions.client(EU)
    known = {"accessKey": regions.access_key, "replicated": replicated_key(regions)}
    known |= other_keys(kms) | user_with_permissions(regions, known["replicated"]["id"])
    back_up_and_restore(regions, folder / "backup")
    known["afterBackup"] = ciphertext(kms, eventually(kms.create_key)["KeyMetadata"]["KeyId"])
    regions.kill(*REGIONS)
    configuration = regions.file(US, "meridian.toml").read_text()
    known["clusterId"] = re.findall('cluster_id = "(.+)"', configuration)[0]
    known["recoveryKey"] = (regions.folder / "ca/recovery.key").read_text()
    known["secrets"] = add_slots(regions)
    pack(regions, folder / "nodes.tar.xz")
    (folder / "known.json").write_text(json.dumps(known, indent=2) + "\n")


if __name__ == "__main__":
    with two_regions() as deployment:
        store(deployment, GOLDEN / sys.argv[1])
