"""Irreversible actions need the signatures of several operators."""

import base64
import hashlib
import json
import pathlib
import re
from collections.abc import Iterator

import pytest

from kms_checks import refused
from operated_regions import allow, policy
from own_deployment import REGION, OwnDeployment, deployed, meridian

OPERATORS = ("ann", "bob")


def approve(own: OwnDeployment, action: str, *names: str) -> None:
    for name in names:
        own.command("approval", "sign", action, f"--operator={own.folder / name}")


def approval_files(own: OwnDeployment, refusal: str, folder: pathlib.Path) -> list[str]:
    action = re.search(r"approval sign (\S+)", refusal)[1]
    for name in OPERATORS:
        meridian(
            "approval",
            "sign",
            action,
            f"--region={REGION}",
            f"--operator={own.folder / name}",
            f"--out={folder / name}",
        )
    return [f"--approval={folder / name}" for name in OPERATORS]


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnDeployment]:
    with deployed(tmp_path_factory.mktemp("quorum")) as own:
        for name in OPERATORS:
            meridian(
                "deployment",
                "add-operator",
                name,
                f"--directory={own.files}",
                f"--out={own.folder / name}",
            )
        own.command("approval", "set-quorum", 2, fails="0 of 2 approvals")
        approve(own, "set-quorum:2", *OPERATORS)
        own.command("approval", "set-quorum", 2)
        yield own


def test_a_protected_key_is_deleted_only_with_approvals(
    own: OwnDeployment, tmp_path: pathlib.Path
) -> None:
    kms = own.kms()
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    action = f"delete-key:{key_id}"
    own.command("approval", "protect-key", key_id)
    own.command("approval", "unprotect-key", key_id, fails="0 of 2")
    approve(own, action, "ann", "ann")
    own.command(
        "approval", "sign",
        action,
        f"--operator={OwnDeployment(tmp_path).files}/admin",
        fails="not signed by an operator",
    )
    assert f"{action} by ann\n" in own.command("status")
    with refused("AccessDeniedException"):
        kms.schedule_key_deletion(KeyId=key_id)
    approve(own, action, "bob")
    kms.schedule_key_deletion(KeyId=key_id)
    kms.cancel_key_deletion(KeyId=key_id)
    with refused("AccessDeniedException"):
        kms.schedule_key_deletion(KeyId=key_id)


def test_accounts_are_changed_only_with_approvals(own: OwnDeployment, tmp_path: pathlib.Path) -> None:
    account, file = "444455556666", tmp_path / "policy.json"
    file.write_text(policy({"Effect": "Deny", "Action": "kms:*", "Resource": "*"}))
    for change in [
        ["create", account],
        ["join-organization", account, "o-a1b2c3d4e5"],
        ["leave-organization", account],
        ["attach-policy", account, "frozen", file],
        ["detach-policy", account, "frozen"],
    ]:
        before = meridian("account", "list", own.socket())
        refusal = meridian("account", *change, own.socket(), fails="0 of 2")
        assert "secret" not in refusal
        assert meridian("account", "list", own.socket()) == before
        approve(own, re.search(rf"\b[a-z-]+:{account}[\w:/-]*", refusal)[0], *OPERATORS)
        meridian("account", *change, own.socket())
        assert meridian("account", "list", own.socket()) != before


def test_an_approval_covers_only_the_policy_that_the_operators_have_read(
    own: OwnDeployment, tmp_path: pathlib.Path
) -> None:
    read, other = tmp_path / "read.json", tmp_path / "other.json"
    read.write_text(policy(allow("kms:Decrypt")))
    other.write_text(policy(allow("*")))
    digest = hashlib.sha256(read.read_bytes()).hexdigest()
    approve(own, "create-account:777788889999", *OPERATORS)
    own.command("account", "create", "777788889999")
    approve(own, f"attach-policy:777788889999:limits:{digest}", *OPERATORS)
    attach = ["account", "attach-policy", "777788889999", "limits"]
    meridian(*attach, other, own.socket(), fails="0 of 2")
    meridian(*attach, read, own.socket())


@pytest.mark.parametrize(
    ("spec", "usage", "algorithm"),
    [
        ("HMAC_256", "GENERATE_VERIFY_MAC", "RSAES_OAEP_SHA_256"),
        ("ECC_NIST_P256", "SIGN_VERIFY", "RSA_AES_KEY_WRAP_SHA_256"),
    ],
)
def test_an_exported_key_can_be_imported(
    own: OwnDeployment, tmp_path: pathlib.Path, spec: str, usage: str, algorithm: str
) -> None:
    kms = own.kms()
    original, copy = (
        kms.create_key(KeySpec=spec, KeyUsage=usage, Origin=origin)["KeyMetadata"]["KeyId"]
        for origin in ("AWS_KMS", "EXTERNAL")
    )
    given, other = (
        kms.get_parameters_for_import(
            KeyId=copy, WrappingAlgorithm=algorithm, WrappingKeySpec="RSA_2048"
        )
        for _ in range(2)
    )
    public, out, trail = tmp_path / "public", tmp_path / "out", tmp_path / "trail"
    export = [
        "backup",
        "export-key",
        own.backup(spec),
        own.config(),
        own.recovery_key,
        f"--key-id={original}",
        f"--public-key={public}",
        f"--out={out}",
        f"--audit-trail={trail}",
    ]
    public.write_bytes(given["PublicKey"])
    approvals = approval_files(own, meridian(*export, fails="0 of 2"), tmp_path)
    public.write_bytes(other["PublicKey"])
    meridian(*export, *approvals, fails="it approves")
    assert not out.exists()
    text = base64.encodebytes(given["PublicKey"]).decode()
    pem = f"-----BEGIN PUBLIC KEY-----\n{text}-----END PUBLIC KEY-----\n"
    public.write_text(text if spec == "HMAC_256" else pem, encoding="utf-16", newline="\r\n")
    meridian(*export, *approvals)

    [version] = json.loads(out.read_text())["Versions"]
    assert version["WrappingAlgorithm"] == algorithm
    kms.import_key_material(
        KeyId=copy,
        ImportToken=given["ImportToken"],
        EncryptedKeyMaterial=base64.b64decode(version["EncryptedKeyMaterial"]),
        ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
    )

    def proof(key_id: str) -> bytes:
        if spec == "HMAC_256":
            return kms.generate_mac(KeyId=key_id, Message=b"x", MacAlgorithm="HMAC_SHA_256")["Mac"]
        return kms.get_public_key(KeyId=key_id)["PublicKey"]

    assert proof(copy) == proof(original)
    assert '"approvedBy":["ann","bob"]' in "".join(
        file.read_text() for file in trail.glob("*.jsonl")
    )


def test_a_restore_needs_valid_approvals_of_two_operators(
    own: OwnDeployment, tmp_path: pathlib.Path
) -> None:
    backup = own.backup("backup")
    own.lose(1)
    ann, bob = approval_files(own, own.restore(backup, fails="0 of 2"), tmp_path)
    own.restore(backup, ann, ann, fails="1 of 2")
    signed = json.loads((tmp_path / "bob").read_text())
    for change, error in (
        ({"untilMs": 1}, "expired"),
        ({"untilMs": 1 << 60}, "24 hours"),
        ({"untilMs": signed["untilMs"] + 1}, "not signed"),
        ({"region": "eu-west-1"}, "is for eu-west-1"),
    ):
        (tmp_path / "changed").write_text(json.dumps(signed | change))
        own.restore(backup, ann, f"--approval={tmp_path}/changed", fails=error)
    own.restore(backup, ann, bob)
    own.start(1)
    own.command("region", "remove", "eu-west-1", "--yes", fails="0 of 2")
