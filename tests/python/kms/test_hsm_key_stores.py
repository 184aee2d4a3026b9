"""CloudHSM key stores on SoftHSM, also through a module that fails on demand."""

import json
import os
import pathlib
import shutil
import signal
import subprocess

import pytest

from key_store_support import (
    INVALID_STATE,
    INVALID_STORE_STATE,
    Region,
    check_operations,
    client,
    connect,
    describe,
    disconnect,
    eventually,
    fails,
    toml,
)
from own_deployment import OwnDeployment, deployed, meridian, run
from processes import wait_until
from soft_hsms import CLUSTER, MODULE, PASSWORD, SoftHsms, compiled_module, hsm_key, needs_softhsm
from tls_files import certificate

pytestmark = needs_softhsm
TOO_FEW = "CloudHsmClusterInvalidConfigurationException"
UNREACHABLE = "cannot communicate with your CloudHSM cluster"
ONE_TOKEN = [{"token": "a", "zones": ["a", "b"]}]


@pytest.fixture
def hsms(tmp_path_factory: pytest.TempPathFactory) -> SoftHsms:
    return SoftHsms(tmp_path_factory.mktemp("hsm"))


@pytest.fixture(scope="module")
def faulty(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    return compiled_module("faulty_module.c", tmp_path_factory.mktemp("module"))


def region_with(hsms: SoftHsms, /, **changes: object) -> Region:
    return Region(hsms.folder, hsm_clusters=[hsms.section(**changes)])


def prepared(region: Region, hsms: SoftHsms) -> tuple[str, str, bytes]:
    """A connected key store, a key in it, and a ciphertext."""
    store = hsms.create_store(region.kms)
    assert connect(region.kms, store) == "CONNECTED"
    key = hsm_key(region.kms, store)
    return store, key, region.kms.encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]


def agents(region: Region) -> list[int]:
    listed = subprocess.run(
        ["pgrep", "--parent", str(region.process.pid)], capture_output=True, check=False
    )
    return [int(pid) for pid in listed.stdout.split()]


def test_keys_from_creation_to_deletion(hsms: SoftHsms) -> None:
    with region_with(hsms) as region:
        kms, (store, key, blob) = region.kms, prepared(region, hsms)
        entry, metadata = describe(kms, store), kms.describe_key(KeyId=key)["KeyMetadata"]
        assert (entry["CustomKeyStoreType"], entry["TrustAnchorCertificate"]) == (
            "AWS_CLOUDHSM",
            hsms.anchor.read_text(),
        )
        assert entry["CloudHsmClusterId"] == metadata["CloudHsmClusterId"] == CLUSTER
        assert region.record("ConnectCustomKeyStore", store)["additionalEventData"] == {
            "customKeyStoreName": "hsm",
            "clusterId": CLUSTER,
        }
        check_operations(kms, key)
        assert (
            len(set(kms.generate_random(NumberOfBytes=1024, CustomKeyStoreId=store)["Plaintext"]))
            > 200
        )
        with fails("InvalidCiphertextException"):
            kms.decrypt(CiphertextBlob=blob, EncryptionContext={"other": "context"})
        with fails(INVALID_STORE_STATE):
            kms.update_custom_key_store(CustomKeyStoreId=store, KeyStorePassword=PASSWORD)

        def delete(arn: str) -> str:
            backing_key = json.loads(
                region.record("CreateKey", arn)["additionalEventData"]["backingKey"]
            )
            kms.schedule_key_deletion(KeyId=arn, PendingWindowInDays=7)
            assert json.loads(
                region.record("ScheduleKeyDeletion", arn)["additionalEventData"]["backingKeys"]
            ) == [backing_key]
            region.advance("8d")
            [status] = json.loads(
                region.record("DeleteKey", arn)["additionalEventData"]["backingKeysDeletionStatus"]
            )
            return status["deletionStatus"]

        assert delete(hsm_key(kms, store)) == "SUCCESS"
        assert region.metric("hsm_agent_failures_total", store) == 0
        disconnect(kms, store)
        with fails(INVALID_STORE_STATE):
            kms.generate_random(NumberOfBytes=1, CustomKeyStoreId=store)
        assert delete(key) == "FAILURE"
        kms.delete_custom_key_store(CustomKeyStoreId=store)
        wait_until(lambda: not agents(region), "the end of all agents")
        assert not region.has_written(PASSWORD)
    assert all(map(hsms.has_first_password, "ab"))
    for listed in map(hsms.objects, "ab"):
        assert listed.count("Object;") == 1 and "Secret Key Object; AES" in listed and key in listed
        access = listed.partition("Access:")[2].splitlines()[0].strip().split(", ")
        assert "sensitive" in access and "extractable" not in access


def test_clusters_that_cannot_be_used(hsms: SoftHsms) -> None:
    clusters = {
        CLUSTER: {},
        "cluster-notyetactive": {"active": False},
        "cluster-inasinglezone": {"hsms": [{"token": label, "zones": ["a"]} for label in "ab"]},
        "cluster-nomoduleatall": {"module": hsms.anchor},
        "cluster-fromthebackup": {"original_cluster_id": CLUSTER},
    }
    with Region(
        hsms.folder, hsm_clusters=[hsms.section(id=name, **more) for name, more in clusters.items()]
    ) as region:
        with fails("CloudHsmClusterNotFoundException"):
            hsms.create_store(client(region.url, "444455556666"))
        for anchor in ("text", certificate(hsms.folder / "other.pem", "hsm.test").read_text()):
            with fails("IncorrectTrustAnchorException"):
                hsms.create_store(region.kms, TrustAnchorCertificate=anchor)
        store = hsms.create_store(
            region.kms,
            TrustAnchorCertificate="\ufeff" + hsms.anchor.read_text().replace("\n", "\r\n"),
        )
        assert hsms.create_store(region.kms) == store
        with fails("CustomKeyStoreNameInUseException"):
            hsms.create_store(region.kms, KeyStorePassword="otherPassword")
        in_use = "CloudHsmClusterInUseException"
        for name, code in zip(
            clusters,
            [in_use, "CloudHsmClusterNotActiveException", TOO_FEW, TOO_FEW, in_use],
            strict=True,
        ):
            with fails(code):
                hsms.create_store(region.kms, CustomKeyStoreName="second", CloudHsmClusterId=name)
        with fails("CloudHsmClusterNotRelatedException"):
            region.kms.update_custom_key_store(
                CustomKeyStoreId=store, CloudHsmClusterId="cluster-inasinglezone"
            )
        assert "cannot load" in region.log.read_text()


def test_wrong_passwords_lock_the_user_out(hsms: SoftHsms) -> None:
    with region_with(hsms) as region:
        store = hsms.create_store(region.kms, KeyStorePassword="wrongPassword")
        assert [connect(region.kms, store) for _ in range(6)] == ["INVALID_CREDENTIALS"] * 5 + [
            "USER_LOCKED_OUT"
        ]
        region.kms.update_custom_key_store(CustomKeyStoreId=store, KeyStorePassword=PASSWORD)
        assert connect(region.kms, store) == "CONNECTED"


def test_tokens_disappear_and_return(hsms: SoftHsms) -> None:
    with region_with(hsms, rotate_password=True) as region:
        kms, (store, key, blob) = region.kms, prepared(region, hsms)
        hsms.remove("a")
        assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"
        with fails(TOO_FEW):
            hsm_key(kms, store)
        hsms.remove("b")
        with fails(INVALID_STATE, UNREACHABLE):
            kms.decrypt(CiphertextBlob=blob)
        assert describe(kms, store)["ConnectionState"] == "CONNECTED"
        disconnect(kms, store)
        assert connect(kms, store) == "INSUFFICIENT_CLOUDHSM_HSMS"
        hsms.put_back("a")
        assert connect(kms, store) == "CONNECTED", "b misses this rotation"
        hsms.put_back("b")
        wait_until(lambda: region.metric("hsm_active", store) == 2, "both tokens")
        assert hsm_key(kms, store) != key
    hsms.remove("a")
    with region:  # after a restart
        assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def test_a_crash_during_the_rotation_loses_no_password(
    hsms: SoftHsms, faulty: pathlib.Path
) -> None:
    with region_with(hsms, module=faulty, rotate_password=True) as region:
        store = hsms.create_store(region.kms)
        for fault, code in {
            "locked": "USER_LOCKED_OUT",
            "logged in": "USER_LOGGED_IN",
            "invalid PIN": "INVALID_CREDENTIALS",
            "no user": "USER_NOT_FOUND",
            "crash": "NETWORK_ERRORS",
        }.items():
            hsms.fail(fault)
            assert connect(region.kms, store) == code
        assert [hsms.has_first_password(label) for label in "ab"] == [False, True]
        hsms.fail("")
        assert connect(region.kms, store) == "CONNECTED"
        wait_until(lambda: region.metric("hsm_active", store) == 2, "both tokens")


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("crash", UNREACHABLE),
        ("hang", UNREACHABLE),
        ("huge", UNREACHABLE),
        ("noise", UNREACHABLE),
        ("garbage", "invalid data"),
        ("short", "invalid data"),
    ],
)
def test_modules_that_fail(hsms: SoftHsms, faulty: pathlib.Path, fault: str, message: str) -> None:
    with region_with(hsms, module=faulty, hsms=ONE_TOKEN, timeout_ms=1500) as region:
        kms, (_, key, blob) = region.kms, prepared(region, hsms)
        hsms.fail(fault)
        with fails(INVALID_STATE, message):
            kms.encrypt(KeyId=key, Plaintext=b"hello")
        with fails(INVALID_STATE, message):
            kms.decrypt(CiphertextBlob=blob)
        kms.encrypt(KeyId=kms.create_key()["KeyMetadata"]["Arn"], Plaintext=b"not affected")
        hsms.fail("")
        assert eventually(lambda: kms.decrypt(CiphertextBlob=blob))["Plaintext"] == b"hello"


@pytest.mark.parametrize(
    ("fault", "code", "message"),
    [
        ("no sessions", "KMSInternalException", "PKCS #11 sessions"),
        ("locked", INVALID_STATE, "kmsuser is locked out"),
    ],
)
def test_a_new_agent_cannot_log_in(
    hsms: SoftHsms, faulty: pathlib.Path, fault: str, code: str, message: str
) -> None:
    with region_with(hsms, module=faulty, hsms=ONE_TOKEN) as region:
        store, _, blob = prepared(region, hsms)
        hsms.fail(fault)
        wait_until(lambda: len(agents(region)) == 1, "the end of the agents that connected")
        os.kill(agents(region)[0], signal.SIGKILL)
        wait_until(lambda: region.metric("hsm_agent_failures_total", store) >= 3, "failed restarts")
        with fails(code, message):
            region.kms.decrypt(CiphertextBlob=blob)
        hsms.fail("")
        eventually(lambda: region.kms.decrypt(CiphertextBlob=blob))


def test_key_material_is_restored_from_a_backup(hsms: SoftHsms) -> None:
    restored = SoftHsms(hsms.folder / "restored", "")
    with region_with(hsms, hsms=ONE_TOKEN) as region:
        store, key, blob = prepared(region, hsms)
        disconnect(region.kms, store)
        hsms.reset_password()
        shutil.copytree(hsms.folder / "tokens", restored.folder / "tokens", dirs_exist_ok=True)
        hsms.tool("a", f"--pin={PASSWORD}", "--delete-object", "--type=secrkey", f"--label={key}")
        region.kms.update_custom_key_store(CustomKeyStoreId=store, KeyStorePassword=PASSWORD)
        assert connect(region.kms, store) == "CONNECTED"
        with fails(INVALID_STATE, "cannot find the key material"):
            region.kms.decrypt(CiphertextBlob=blob)
    name = "cluster-fromthebackup"
    with region_with(
        hsms, id=name, original_cluster_id=CLUSTER, hsms=ONE_TOKEN, environment=restored.environment
    ) as region:
        disconnect(region.kms, store)
        assert connect(region.kms, store) == "CLUSTER_NOT_FOUND"
        region.kms.update_custom_key_store(
            CustomKeyStoreId=store, CloudHsmClusterId=name, KeyStorePassword=PASSWORD
        )
        assert connect(region.kms, store) == "CONNECTED"
        assert region.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"


def with_cluster(own: OwnDeployment, hsms: SoftHsms, /, **changes: object) -> str:
    """Starts the node, and returns a new key store."""
    section = hsms.section(account="000000000000", hsms=ONE_TOKEN) | changes
    own.configure(f"[key_stores]\nhsm_clusters = [{toml(section)}]")
    own.start(1)
    return hsms.create_store(own.kms())


def test_an_approved_command_replaces_a_random_pin(hsms: SoftHsms) -> None:
    with deployed(hsms.folder, start=False) as own:
        store, kms = with_cluster(own, hsms, rotate_password=True), own.kms()
        assert connect(kms, store) == "CONNECTED"
        message = kms.encrypt(KeyId=hsm_key(kms, store), Plaintext=b"kept")
        assert not hsms.has_first_password("a")
        pin = hsms.folder / "pin"
        pin.write_text("a known password\r\n")
        command = ["key-store", "set-pin", store, f"--pin-file={pin}", own.socket()]
        meridian(*command, fails="First remove rotate_password")
        file = own.file("meridian.toml")
        file.write_text(file.read_text().replace("password = true", "password = false"))
        own.command("node", "reload")
        meridian(*command, fails="0 of 1")
        own.command("approval", "sign", f"set-pin:{store}", f"--operator={own.files}/admin")
        meridian(*command)
        assert "Secret Key Object" in hsms.tool("a", "--pin=a known password", "--list-objects")
        own.assert_decrypts(message)
        assert "a known password" not in own.log()
        written = [file.read_bytes() for file in own.file("data").rglob("*") if file.is_file()]
        assert any(b"SetKeyStorePin" in content for content in written)
        assert not any(b"a known password" in content for content in written)


@pytest.mark.parametrize(
    ("fault", "error"), [("b refuses the PIN", "are keeping"), ("fails after the change", None)]
)
def test_a_token_that_fails_to_change_its_pin_stays_usable(
    hsms: SoftHsms, faulty: pathlib.Path, fault: str, error: str | None
) -> None:
    with deployed(hsms.folder, start=False) as own:
        store = with_cluster(own, hsms, module=faulty, hsms=hsms.section()["hsms"])
        assert connect(own.kms(), store) == "CONNECTED"
        message = own.kms().encrypt(KeyId=hsm_key(own.kms(), store), Plaintext=b"kept")
        pin = hsms.folder / "pin"
        pin.write_text("a known password")
        hsms.fail(fault)
        own.command("approval", "sign", f"set-pin:{store}", f"--operator={own.files}/admin")
        meridian("key-store", "set-pin", store, f"--pin-file={pin}", own.socket(), fails=error)
        assert [hsms.has_first_password(label) for label in "ab"] == [bool(error)] * 2
        own.kill(1)
        own.start(1)
        own.assert_decrypts(message)


def test_the_token_of_a_seal_is_not_used_for_a_key_store(hsms: SoftHsms) -> None:
    with deployed(hsms.folder, start=False) as own:
        (hsms.folder / "pin").write_text(PASSWORD)
        token = [f"--module={MODULE}", "--token=a", f"--pin-file={hsms.folder}/pin"]
        token.append(f"--env=SOFTHSM2_CONF={hsms.environment['SOFTHSM2_CONF']}")
        place = [f"--directory={own.files}", f"--region={own.region}"]
        meridian("deployment", "slot", *place, "add", "pkcs11", *token)
        with fails(TOO_FEW, "seals this Region's root key"):
            connect(own.kms(), with_cluster(own, hsms, rotate_password=True))
        assert hsms.has_first_password("a")


def test_a_node_reloads_its_backends(hsms: SoftHsms, request: pytest.FixtureRequest) -> None:
    own = OwnDeployment(hsms.folder)
    request.addfinalizer(lambda: own.kill(*own.processes))
    own.start(1)
    kms, file = own.kms(), own.file("meridian.toml")
    original = file.read_text()

    def reload(**changes: object) -> str:
        section = hsms.section(account="000000000000", hsms=ONE_TOKEN) | changes
        file.write_text(f"key_stores.hsm_clusters = [{toml(section)}]\n{original}")
        return run("node", "reload", own.socket()).stderr

    assert reload() == ""
    store = hsms.create_store(kms)
    assert connect(kms, store) == "CONNECTED"
    for changes, message in [
        ({"id": "cluster-1"}, "11 to 16 letters"),
        ({"module": "none.so"}, "module: there is no file"),
        ({"trust_anchor": file}, "no PEM certificate"),
        ({"hsms": ONE_TOKEN * 2}, "occurs twice"),
        ({"sessions": 0}, "sessions"),
        ({"pin": "1"}, "unknown field"),
    ]:
        assert message in reload(**changes)
    key = hsm_key(kms, store)
    assert reload(account="444455556666") == ""
    with fails(INVALID_STATE, UNREACHABLE):
        kms.encrypt(KeyId=key, Plaintext=b"hello")


def test_the_agent_lists_tokens(hsms: SoftHsms) -> None:
    assert sorted(hsms.run(os.environ["MERIDIAN_BIN"], "hsm-agent", "tokens", MODULE).split()) == [
        "a",
        "b",
    ]
