"""Key stores and seals with modules that `imitated_module.c` imitates from their documentation."""

import json
import pathlib
import tarfile

import pytest
from test_hsm_key_stores import ONE_TOKEN, prepared, region_with

from key_store_support import INVALID_STORE_STATE, Json, check_operations, connect, fails
from own_deployment import REGION, OwnDeployment, seal
from paths import GOLDEN
from soft_hsms import MODULE, PASSWORD, SoftHsms, compiled_module, hsm_key, needs_softhsm

pytestmark = needs_softhsm


@pytest.fixture(scope="module")
def module(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    return compiled_module("imitated_module.c", tmp_path_factory.mktemp("module"))


def imitating(name: str, folder: pathlib.Path, labels: str = "a") -> SoftHsms:
    hsms = SoftHsms(folder / "hsm", labels)
    hsms.environment |= {"IMITATE": name, "SHARED_PIN": PASSWORD}
    return hsms


def add_slot(
    own: OwnDeployment, hsms: SoftHsms, module: pathlib.Path, fails: str | None = None
) -> None:
    (own.folder / "pin").write_text(PASSWORD)
    token = [f"--module={module}", "--token=a", f"--pin-file={own.folder}/pin"]
    variables = [f"--env={name}={value}" for name, value in hsms.environment.items()]
    seal(own, "add", "pkcs11", *token, *variables, fails=fails)


def seal_file(own: OwnDeployment) -> pathlib.Path:
    return own.files / "ca" / REGION / "root.key"


@pytest.mark.parametrize("name", ["cloudhsm", "luna", "luna-quiet", "logged-in"])
def test_a_key_store(name: str, module: pathlib.Path, tmp_path: pathlib.Path) -> None:
    hsms = imitating(name, tmp_path)
    with region_with(hsms, module=module, hsms=ONE_TOKEN) as region:
        _, key, blob = prepared(region, hsms)
        check_operations(region.kms, key)
        with fails("InvalidCiphertextException"):
            region.kms.decrypt(CiphertextBlob=blob, EncryptionContext={"other": "context"})
    # SoftHSM itself decrypts only if the stored IV is the one that was used.
    with region_with(hsms, hsms=ONE_TOKEN) as region:
        assert region.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def test_keys_reach_all_tokens_without_c_copyobject(
    module: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    hsms = imitating("cloudhsm", tmp_path, "ab")
    with region_with(hsms, module=module) as region:
        _, key, blob = prepared(region, hsms)
        for listed in map(hsms.objects, "ab"):
            assert listed.count("Object;") == 1 and key in listed
            access = listed.partition("Access:")[2].splitlines()[0].strip().split(", ")
            assert "sensitive" in access and "extractable" not in access
        hsms.remove("b")
        assert region.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def test_a_token_without_c_setpin_keeps_its_pin(
    module: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    hsms = imitating("cloudhsm", tmp_path)
    with region_with(hsms, module=module, hsms=ONE_TOKEN, rotate_password=True) as region:
        store = hsms.create_store(region.kms)
        assert connect(region.kms, store) == "INTERNAL_ERROR"
        assert "does not support C_SetPIN" in region.log.read_text()
    with region_with(hsms, module=module, hsms=ONE_TOKEN) as region:
        assert connect(region.kms, store) == "CONNECTED"
        hsm_key(region.kms, store)
    assert hsms.has_first_password("a")


def test_a_shared_login_does_not_prove_which_pin_a_token_has(
    module: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    hsms = imitating("logged-in", tmp_path)
    with region_with(hsms, module=module, hsms=ONE_TOKEN, rotate_password=True) as region:
        assert connect(region.kms, hsms.create_store(region.kms)) == "USER_LOGGED_IN"


def test_a_key_store_needs_aes_gcm(module: pathlib.Path, tmp_path: pathlib.Path) -> None:
    hsms = imitating("yubihsm", tmp_path)
    with region_with(hsms, module=module, hsms=ONE_TOKEN) as region:
        store = hsms.create_store(region.kms)
        assert connect(region.kms, store) == "CONNECTED"
        with fails(INVALID_STORE_STATE, "does not support CKM_AES_GCM"):
            hsm_key(region.kms, store)
    assert "Object;" not in hsms.objects("a")


@pytest.mark.parametrize(
    ("name", "length"), [("cloudhsm", 68), ("luna", 72), ("yubihsm", 56), ("logged-in", 68)]
)
def test_a_seal(name: str, length: int, module: pathlib.Path, tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path)
    add_slot(own, imitating(name, tmp_path), module)
    seal(own, "remove", "file")
    content = json.loads(seal_file(own).read_text())
    slot = content["slots"]["pkcs11"]
    wrapped = bytearray.fromhex(slot["wrapped"])
    assert len(wrapped) == length

    wrapped[8] ^= 1
    slot["wrapped"] = wrapped.hex()
    seal_file(own).write_text(json.dumps(content))
    seal(own, "add", "file", fails="slot pkcs11")


def test_an_iv_of_zeros_is_refused(module: pathlib.Path, tmp_path: pathlib.Path) -> None:
    hsms = imitating("zero-iv", tmp_path)
    add_slot(OwnDeployment(tmp_path), hsms, module, fails="returned invalid data")
    assert "Object;" not in hsms.objects("a")


def test_a_stored_slot_with_an_iv_of_12_bytes_opens(tmp_path: pathlib.Path) -> None:
    hsms = SoftHsms(tmp_path / "hsm", "")
    with tarfile.open(GOLDEN / "pkcs11-v1.tar.xz") as archive:
        archive.extractall(hsms.folder)
    content: Json = json.loads((hsms.folder / "root.key").read_text())
    content["slots"]["pkcs11"]["token"] |= {
        "module": MODULE,
        "pin_file": str(hsms.folder / "pin"),
        "environment": hsms.environment,
    }
    own = OwnDeployment(tmp_path)
    own.file("root.key").unlink()
    seal_file(own).write_text(json.dumps(content))
    seal(own, "remove", "file")
