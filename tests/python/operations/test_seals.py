"""Every kind of slot opens a root key, and slots change while a node runs."""

import json
import pathlib
import shutil

from own_deployment import REGION, OwnDeployment, deployed, meridian, seal
from paths import GOLDEN
from soft_hsms import MODULE, PASSWORD, SoftHsms, needs_softhsm


def seal_node(own: OwnDeployment) -> None:
    own.command("node", "seal")
    own.await_output("it is sealed")


def test_a_passphrase_is_added_changed_and_replaced_by_shares(tmp_path: pathlib.Path) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    old.write_text("the first passphrase")
    new.write_text("the second passphrase\r\n")
    shares = [f"--share-file={tmp_path}/shares/share-{number}" for number in (1, 2, 3)]
    with deployed(tmp_path) as own:
        message = own.message()
        seal(own, "remove", "file", fails="only slot")
        seal(own, "add", "passphrase", "--new-passphrase-file", old)
        seal(own, "--passphrase-file", new, "remove", "file", fails="passphrase is wrong")
        seal(own, "--passphrase-file", old, "remove", "file")
        seal(own, "--passphrase-file", old, "add", "passphrase", "--new-passphrase-file", new)
        own.assert_decrypts(message)
        assert not list(own.files.rglob("*.old"))
        assert b"PRIVATE KEY" not in own.file("region.key").read_bytes()
        seal_node(own)
        own.command("backup", "create", tmp_path / "backup", fails="sealed")
        own.command("node", "unseal", "--passphrase-file", old, fails="passphrase is wrong")
        own.command("node", "unseal", "--passphrase-file", new)
        own.assert_decrypts(message)

        add = ["--passphrase-file", new, "add", "shamir", "--shares=3"]
        seal(own, *add, "--threshold=4", f"--out={tmp_path}/shares", fails="threshold")
        for folder in ("former", "shares"):
            seal(own, *add, "--threshold=2", f"--out={tmp_path}/{folder}")
        seal(own, shares[0], "remove", "passphrase", fails="missing shares: 1")
        seal(own, *shares[:2], "remove", "passphrase")
        assert seal(own, "list") == "shamir: shamir, 2 of 3 shares\n"
        meridian("deployment", "renew-certificates", f"--directory={own.files}", *shares[1:])
        meridian(*own.init)
        own.kill(1)
        own.spawn(1)
        own.await_output("it is sealed")
        own.command("node", "unseal", f"--share-file={tmp_path}/former/share-1", fails="belong to any slot")
        for _ in range(2):
            assert "Missing shares: 1" in own.command("node", "unseal", shares[2])
        own.command("node", "unseal", shares[0])
        own.assert_decrypts(message)
        assert "meridian-share" not in own.log()


def test_a_node_unseals_when_the_kms_of_its_slot_returns(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path / "a") as own, deployed(tmp_path / "b") as other:
        message, arn = own.message(), other.message()["KeyId"]
        add = [
            "add",
            "kms",
            f"--endpoint={other.url()}",
            f"--credentials-file={other.files}/admin/credentials",
        ]
        seal(own, *add, f"--key-id={message['KeyId']}", fails="NotFoundException")
        seal(own, *add, f"--key-id={arn}")
        seal(own, "remove", "file")
        (tmp_path / "passphrase").write_text("a second way to open it")
        seal(own, "add", "passphrase", "--new-passphrase-file", tmp_path / "passphrase")
        other.kill(1)
        assert "Falling back to the passphrase" in seal(own, "add", "file", fails="--passphrase-file")
        own.kill(1)
        own.spawn(1)
        own.await_output("it is sealed")
        other.start(1)
        own.assert_decrypts(message)
        seal_node(own)
        own.command("node", "unseal", "--automatic")
        own.assert_decrypts(message)


def test_a_cluster_cannot_be_sealed_only_by_itself(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        kms, message = own.kms(), own.message()
        kms.create_alias(AliasName="alias/seal", TargetKeyId=message["KeyId"])
        alias = message["KeyId"].split(":key/")[0] + ":alias/seal"
        add = [
            "add",
            "kms",
            f"--endpoint={own.url()}",
            f"--credentials-file={own.files}/admin/credentials",
            f"--key-id={alias}",
        ]
        seal(own, *add, "--name=file", fails="cannot replace the slot file")
        assert message["KeyId"] in seal(own, *add)
        seal(own, "remove", "file", fails="once all its nodes have stopped")

        # The slot that opens must be the independent one.
        shares = [f"--share-file={tmp_path}/share-{number}" for number in (1, 2)]
        seal(own, "add", "shamir", "--threshold=2", "--shares=2", f"--out={tmp_path}")
        seal(own, "remove", "file", fails="--share-file")
        seal(own, *shares, "remove", "file")

        # Version 0.2.0 stored the alias, and allowed this file.
        file = own.files / "ca" / REGION / "root.key"
        content = json.loads(file.read_text())
        content["slots"]["kms"]["key"]["key_arn"] = alias
        del content["slots"]["shamir"]
        for copy in (file, own.file("root.key")):
            copy.write_text(json.dumps(content))
        own.await_output("risk: every root key slot on node 1 may depend on this cluster")
        kms.update_alias(AliasName="alias/seal", TargetKeyId=own.message()["KeyId"])
        seal(own, "add", "file")


def test_text_that_looks_the_same_opens_a_slot(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path)
    saved, typed = tmp_path / "saved", tmp_path / "typed"
    add = ["add", "passphrase", "--new-passphrase-file", saved]
    saved.write_text("eleven char", encoding="utf-8-sig")
    seal(own, *add, fails="at least 12 characters")
    saved.write_text("twelve chars", encoding="utf-16-le")
    seal(own, *add, fails="save it as UTF-8")
    saved.write_text("zwo\u0308lf Zeichen \r\n", encoding="utf-16")
    typed.write_text("zw\u00f6lf Zeichen", encoding="utf-8")
    seal(own, *add)
    seal(own, "--passphrase-file", typed, "remove", "file")


@needs_softhsm
def test_a_token_unseals_a_node(tmp_path: pathlib.Path) -> None:
    hsms = SoftHsms(tmp_path / "hsm", "a")
    pin = tmp_path / "pin"
    add = [
        "add",
        "pkcs11",
        f"--module={MODULE}",
        "--token=a",
        f"--pin-file={pin}",
        f"--env=SOFTHSM2_CONF={hsms.environment['SOFTHSM2_CONF']}",
    ]
    with deployed(tmp_path) as own:
        message = own.message()
        pin.write_text("wrong")
        seal(own, *add, fails="refused the password")
        pin.write_text(PASSWORD + "\n")
        seal(own, *add)
        seal(own, "remove", "file")
        own.kill(1)
        own.start(1)
        own.assert_decrypts(message)
        seal_node(own)
        shutil.rmtree(hsms.tokens["a"])
        own.command("node", "unseal", "--automatic", fails="slot pkcs11")


def test_slots_and_shares_of_format_1_open(tmp_path: pathlib.Path) -> None:
    known = json.loads((GOLDEN / "slots-v1.json").read_text())
    own = OwnDeployment(tmp_path)
    for name, text in known["secrets"].items():
        (tmp_path / name).write_text(text)
    file = own.files / "ca" / REGION / "root.key"
    file.write_text(json.dumps(known["file"]))
    seal(own, "remove", "shamir", fails="is a different root key from")
    own.file("root.key").unlink()
    for means, removed in (
        ([], "shamir"),
        ([f"--passphrase-file={tmp_path}/passphrase"], "file"),
        ([f"--share-file={tmp_path}/share-{n}" for n in (1, 2)], "file"),
    ):
        file.write_text(json.dumps(known["file"]))
        seal(own, *means, "remove", removed)
    file.write_text(json.dumps(known["file"] | {"format": 2}))
    seal(own, "list", fails="newer version")
