"""`meridian dev` for users who come from LocalStack or Local KMS."""

import base64
import hmac
import pathlib
import uuid

import botocore.exceptions
import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from meridian_kms import Cluster, MeridianError

from kms_checks import refused
from own_deployment import deployed, eventually

ID = str(uuid.UUID(int=1))
MATERIAL = "12" * 32
ALIASES = [{"AliasName": "alias/a", "TargetKeyId": ID}]


def keys(name, secret):
    return {"aws_access_key_id": name, "aws_secret_access_key": secret}


def tags(key_id=None, material=None):
    values = {"_custom_id_": key_id}
    values["_custom_key_material_"] = material and base64.b64encode(material).decode()
    return [{"TagKey": name, "TagValue": value} for name, value in values.items() if value]


@pytest.fixture(scope="module")
def local():
    with Cluster() as cluster:
        yield cluster


def test_the_error_about_made_up_credentials_has_advice(local):
    for call in (
        local.kms(**keys("foo", "bar")).list_keys,
        local.client("sts", **keys("foo", "bar")).get_caller_identity,
    ):
        with pytest.raises(botocore.exceptions.ClientError, match="`test`.*--any-credentials"):
            call()


def test_any_credentials_and_another_account():
    options = ["--any-credentials", "--account=111122223333"]
    with Cluster(nodes_per_region=3, options=options) as cluster:
        for name, account in [
            ("foo", "111122223333"),
            ("test", "111122223333"),
            ("AKIAIOSFODNN7EXAMPLE", "111122223333"),
            ("444455556666", "444455556666"),
        ]:
            kms = cluster.kms(**keys(name, "bar"), aws_session_token="baz")
            for _ in range(3):
                assert kms.create_key()["KeyMetadata"]["AWSAccountId"] == account
        iam = cluster.client("iam")
        iam.create_user(UserName="alice")
        issued = iam.create_access_key(UserName="alice")["AccessKey"]["AccessKeyId"]
        with refused("InvalidSignatureException"):
            cluster.kms(**keys(issued, "bar")).list_keys()
        iam.delete_access_key(UserName="alice", AccessKeyId=issued)
        with pytest.raises(botocore.exceptions.ClientError, match="Unrecognized|InvalidSignature"):
            cluster.kms(**keys(issued, "bar")).list_keys()


def test_tags_fix_id_and_material(local):
    secret = b"any length works"
    kms = local.kms()
    assert kms.create_key(Tags=tags(ID, secret))["KeyMetadata"]["KeyId"] == ID
    assert kms.list_resource_tags(KeyId=ID)["Tags"] == tags(ID)
    with refused("AlreadyExistsException"):
        kms.create_key(Tags=tags(ID))
    blob = kms.encrypt(KeyId=ID, Plaintext=b"kept")["CiphertextBlob"]
    with Cluster() as other:
        other.kms().create_key(Tags=tags(ID, secret))
        assert other.kms().decrypt(CiphertextBlob=blob)["Plaintext"] == b"kept"
    with refused("ValidationException"):  # as long as a key of P-521
        kms.create_key(Tags=tags(material=secret * 14))
    kms.create_key()  # its record is written after the earlier ones
    files = [it.read_bytes() for it in pathlib.Path(local.data_dir).rglob("*") if it.is_file()]
    assert any(b"_custom_key_material_" in it for it in files), "the audit trail has the request"
    assert not any(secret in it or base64.b64encode(secret[:15]) in it for it in files)


def test_tags_with_other_kinds_of_keys(local):
    kms = local.kms()
    mac = {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}
    key = kms.create_key(Tags=tags(material=b"short"), **mac)["KeyMetadata"]["KeyId"]
    answer = kms.generate_mac(KeyId=key, Message=b"m", MacAlgorithm="HMAC_SHA_256")
    assert answer["Mac"] == hmac.digest(b"short", b"m", "sha256")
    private = ec.generate_private_key(ec.SECP256K1())
    public = private.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    signing = {"KeySpec": "ECC_SECG_P256K1", "KeyUsage": "SIGN_VERIFY"}
    for form in (PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL):
        der = private.private_bytes(Encoding.DER, form, NoEncryption())
        key = kms.create_key(Tags=tags(material=der), **signing)["KeyMetadata"]["KeyId"]
        assert kms.get_public_key(KeyId=key)["PublicKey"] == public
    for request in [
        {"Tags": tags("my-key")},
        {"Tags": tags(str(uuid.uuid4())), "MultiRegion": True},
        {"Tags": tags(material=der), **signing, "KeySpec": "ECC_NIST_P256"},
        {"Tags": tags(material=bytes(32)), "Origin": "EXTERNAL"},
    ]:
        with refused("ValidationException"):
            kms.create_key(**request)


def test_a_deployment_does_not_obey_the_tags(tmp_path):
    with deployed(tmp_path) as own:
        created = eventually(lambda: own.kms().create_key(Tags=tags(ID)))
        assert created["KeyMetadata"]["KeyId"] != ID


FIRST = {"Keys": [{"Metadata": {"KeyId": ID}, "BackingKeys": [MATERIAL]}], "Aliases": ALIASES}
SECOND = {
    "Version": 2,
    "Keys": [
        {
            "KeyId": ID,
            "Metadata": {"KeySpec": "SYMMETRIC_DEFAULT"},
            "Material": {"BackingKeys": [MATERIAL]},
        }
    ],
    "Aliases": [{"AliasName": "a", "TargetKeyId": f"arn:aws:kms:eu-west-2:111122223333:key/{ID}"}],
}


def test_seed_files_with_a_list_of_keys(tmp_path):
    seed = tmp_path / "seed.yaml"
    arn = f"arn:aws:kms:us-east-1:111122223333:key/{ID}"
    blob = None
    for content in (FIRST, SECOND):
        # People write these digits without quotes.
        seed.write_text(yaml.dump(content).replace(f"'{MATERIAL}'", MATERIAL))
        with Cluster(seed=seed, options=["--account=111122223333"]) as cluster:
            kms = cluster.kms()
            blob = blob or kms.encrypt(KeyId=arn, Plaintext=b"x")["CiphertextBlob"]
            assert kms.decrypt(KeyId="alias/a", CiphertextBlob=blob)["KeyId"] == arn


@pytest.mark.parametrize(
    ("content", "right", "wrong", "message"),
    [
        (FIRST, "BackingKeys", "BackingKey", "unknown setting `BackingKey`"),
        (FIRST, "alias/a", "a", "its alias a must begin with alias/"),
        (FIRST, "    KeyId", "    KeyID", "key number 1 has no KeyId"),
        (SECOND, "BackingKeys", "BackingKey", "unknown field `BackingKey`"),
        (SECOND, "Version: 2", "Version: 3", "Version must be at most 2"),
    ],
)
def test_the_error_about_a_seed_file_names_the_cause(tmp_path, content, right, wrong, message):
    seed = tmp_path / "seed.yaml"
    seed.write_text(yaml.dump(content).replace(right, wrong))
    with pytest.raises(MeridianError, match=message), Cluster(seed=seed):
        pass
