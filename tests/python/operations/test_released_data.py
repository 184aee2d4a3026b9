"""Data that released versions have written opens completely; golden/README.md describes it.

The deployment around the data is new, so that no test depends on a certificate that expires.
"""

import base64
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kms_checks import key_state, refused
from own_deployment import eventually, meridian, run
from paths import GOLDEN
from processes import wait_until
from released_data import (
    CONTEXT,
    EU,
    MESSAGE,
    REGIONS,
    US,
    TwoRegions,
    await_rotations,
    ciphertext,
    two_regions,
)

# Version 0.1.0 had neither backups nor slots.
LATER_VERSIONS = ("0.2.0", "0.3.0", "0.4.0")


@pytest.fixture
def stored(version) -> Path:
    return GOLDEN / version


@pytest.fixture
def known(stored):
    return json.loads((stored / "known.json").read_text())


@pytest.fixture
def regions(stored, known) -> Iterator[TwoRegions]:
    """Stopped nodes with the stored data folders and root keys."""
    with two_regions() as regions:
        subprocess.run(["tar", "-xf", stored / "nodes.tar.xz", "-C", regions.folder], check=True)
        for region in REGIONS:
            regions.edit(region, 'cluster_id = ".+"', f'cluster_id = "{known["clusterId"]}"')
        for name, secret in known.get("secrets", {}).items():
            (regions.folder / name).write_text(secret)
        regions.access_key = known["accessKey"]
        yield regions


def assert_decrypts(kms, *ciphertexts):
    for text in ciphertexts:
        request = {"CiphertextBlob": base64.b64decode(text), "EncryptionContext": CONTEXT}
        assert eventually(lambda request=request: kms.decrypt(**request))["Plaintext"] == MESSAGE


def assert_regional_keys_work(kms, known):
    for signed in known["signatures"]:
        request = signed["request"] | {"Message": MESSAGE}
        for signature in (base64.b64decode(signed["signature"]), kms.sign(**request)["Signature"]):
            assert kms.verify(**request, Signature=signature)["SignatureValid"]
    mac, rsa = known["mac"], known["rsa"]
    assert kms.generate_mac(**mac["request"], Message=MESSAGE)["Mac"] == base64.b64decode(
        mac["mac"]
    )
    opened = kms.decrypt(**rsa["request"], CiphertextBlob=base64.b64decode(rsa["ciphertext"]))
    assert opened["Plaintext"] == MESSAGE
    assert key_state(kms, known["disabled"]) == "Disabled"


def assert_replica_and_permissions_work(regions, known):
    key_id = known["replicated"]["id"]
    kms, user = regions.client(EU), regions.client(EU, key=known["userAccessKey"])
    assert kms.describe_key(KeyId="alias/orders")["KeyMetadata"]["KeyId"] == key_id
    assert json.loads(kms.get_key_policy(KeyId=key_id)["Policy"]) == known["policy"]
    assert_decrypts(user, *known["replicated"]["ciphertexts"])
    assert key_state(user, key_id) == "Enabled"
    assert key_id in [key["KeyId"] for key in user.list_keys()["Keys"]]
    with refused("AccessDeniedException"):
        ciphertext(user, key_id)


@pytest.mark.parametrize("version", ["0.1.0", *LATER_VERSIONS])
@pytest.mark.parametrize("removed", [None, "state"], ids=["whole", "only snapshot and log"])
def test_the_data_folders_open(regions, known, removed):
    key_id = known["replicated"]["id"]
    trails = [f"--audit-trail={regions.data(region)}/audit" for region in REGIONS]
    for region, trail in zip(REGIONS, trails):
        meridian("audit", "verify", trail)
        if removed:
            shutil.rmtree(regions.data(region) / removed)
    regions.start(*REGIONS)
    us, eu = regions.client(US), regions.client(EU)
    assert_regional_keys_work(eu, known)
    assert_replica_and_permissions_work(regions, known)
    assert_decrypts(eu, known["afterBackup"])
    assert_decrypts(us, *known["replicated"]["ciphertexts"])
    tags = us.list_resource_tags(KeyId=key_id)["Tags"]
    assert tags == [{"TagKey": "team", "TagValue": "orders"}]

    # The Regions still exchange key material and identities, and continue their trails.
    eventually(lambda: us.rotate_key_on_demand(KeyId=key_id))
    await_rotations(us, key_id, 2)
    assert_decrypts(eu, ciphertext(us, key_id))
    iam = regions.client(US, "iam")
    eventually(lambda: iam.create_user(UserName="later"))
    eventually(lambda: regions.client(EU, "iam").get_user(UserName="later"))
    regions.kill(*REGIONS)
    for trail in trails:
        meridian("audit", "verify", trail)


@pytest.mark.parametrize("version", LATER_VERSIONS)
def test_the_backup_is_restored(regions, stored, known):
    (regions.folder / "recovery.key").write_text(known["recoveryKey"])
    shutil.rmtree(regions.data(EU))
    backup, key = stored / "backup", f"--recovery-key={regions.folder}/recovery.key"
    meridian("backup", "verify", backup, key, f"--root-key={regions.file(EU, 'root.key')}")
    meridian("node", "restore", backup, regions.config(EU), key, "--yes")
    regions.spawn(EU)
    first = wait_until(lambda: run("status", "--json", regions.socket(EU)).stdout, "the node")
    assert json.loads(first)[0]["format"] >= 15, "it starts with the rules of the backup"
    resume = ("region", "resume", "--yes", regions.socket(EU))
    wait_until(lambda: run(*resume).returncode == 0, "service without the other Region")
    regions.await_ready(EU)
    assert_regional_keys_work(regions.client(EU), known)
    assert_replica_and_permissions_work(regions, known)


@pytest.mark.parametrize("version", LATER_VERSIONS)
@pytest.mark.parametrize(
    ("slot", "secrets"), [("passphrase", ["passphrase"]), ("shamir", ["share-3", "share-1"])]
)
def test_each_slot_of_the_root_key_unseals_a_node(regions, known, slot, secrets):
    file = regions.file(EU, "root.key")
    content = json.loads(file.read_text())
    file.write_text(json.dumps(content | {"slots": {slot: content["slots"][slot]}}))
    regions.spawn(EU)
    wait_until(lambda: "sealed" in run("status", regions.socket(EU)).stdout, "the node")
    for name in secrets:
        flag = f"--{name.partition('-')[0]}-file={regions.folder / name}"
        meridian("node", "unseal", flag, regions.socket(EU))
    regions.await_ready(EU)
    assert_decrypts(regions.client(EU), known["afterBackup"])
