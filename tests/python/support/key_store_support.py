"""What the tests of custom key stores share: a Region with backends, and steps of its clients."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any, Self

import botocore.config
import botocore.exceptions
import pytest
from botocore.client import BaseClient

import aws_clients
from local_cluster import free_ports, is_ready
from processes import await_start, binary, spawn, stop, wait_until

ACCOUNT = "111122223333"
INVALID_STATE = "KMSInvalidStateException"
INVALID_STORE_STATE = "CustomKeyStoreInvalidStateException"
Json = dict[str, Any]


def toml(value: Any) -> str:
    """A value in the inline notation of TOML."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name} = {toml(item)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value, default=str)


def client(
    url: str, account: str = ACCOUNT, secret: str = "test", service: str = "kms"
) -> BaseClient:
    """A client that tries each request once."""
    return aws_clients.client(url, key=(account, secret), service=service, max_pool_connections=64)


class Region:
    """`meridian dev` with one node, a virtual clock and these `[key_stores]`."""

    def __init__(self, folder: pathlib.Path, **key_stores: list[Json]) -> None:
        self.folder = folder
        self.log = folder / "meridian.log"
        self.port = free_ports(2)
        self.url = f"http://127.0.0.1:{self.port}"
        self.kms = client(self.url)
        (folder / "key-stores.toml").write_text(f"key_stores = {toml(key_stores)}")

    def __enter__(self) -> Self:
        command = [
            binary(),
            "dev",
            "--regions=us-east-1",
            "--nodes-per-region=1",
            f"--listen=127.0.0.1:{self.port}",
            "--clock=virtual",
            "--key-stores=key-stores.toml",
        ]
        self.process = spawn(self.log, *command, cwd=self.folder)
        await_start(self.process, lambda: is_ready(self.port), self.log)
        return self

    def __exit__(self, *_: object) -> None:
        stop(self.process, self.log)
        assert "panicked" not in self.log.read_text()

    def advance(self, step: str) -> None:
        command = [binary(), "clock", "advance", step]
        subprocess.run(command, cwd=self.folder, check=True, capture_output=True)

    def metric(self, name: str, store: str, **labels: str) -> float | None:
        """The sum of the samples with these labels; None if there are none."""
        with urllib.request.urlopen(f"{self.url}/metrics", timeout=30) as response:
            samples = re.findall(
                rf"^meridian_{name}{{(.*)}} (\S+)$", response.read().decode(), re.MULTILINE
            )
        wanted = [
            f'{label}="{text}"' for label, text in {"custom_key_store_id": store, **labels}.items()
        ]
        values = [float(value) for found, value in samples if all(pair in found for pair in wanted)]
        return sum(values) if values else None

    def record(self, event: str, containing: str) -> Json:
        """The last audit record of this event that contains the text."""

        def find() -> list[Json]:
            files = sorted((self.folder / "data").glob("*/*/audit/*.jsonl"))
            lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
            return [
                json.loads(line)
                for line in lines
                if f'"eventName":"{event}"' in line and containing in line
            ]

        found = wait_until(find, f"a record of {event}")[-1]
        return found.get("record", found)

    def has_written(self, secret: str) -> bool:
        files = [self.log, *(self.folder / "data").rglob("*")]
        return any(secret.encode() in file.read_bytes() for file in files if file.is_file())


@contextlib.contextmanager
def fails(code: str, fragment: str = "") -> Iterator[None]:
    """The call inside fails with this code, and a message that contains the fragment."""
    with pytest.raises(botocore.exceptions.ClientError) as caught:
        yield
    error = caught.value.response["Error"]
    assert error["Code"] == code and fragment in error.get("Message", ""), error


def eventually(call: Callable[[], Json]) -> Json:
    """Repeats a call until the backend has recovered."""

    def attempt() -> Json | None:
        with contextlib.suppress(botocore.exceptions.ClientError):
            return call()
        return None

    return wait_until(attempt, "a successful request")


def describe(kms: BaseClient, store: str) -> Json:
    return kms.describe_custom_key_stores(CustomKeyStoreId=store)["CustomKeyStores"][0]


def connect(kms: BaseClient, store: str) -> str:
    """Returns CONNECTED, or the error code; then the key store is disconnected again."""
    kms.connect_custom_key_store(CustomKeyStoreId=store)
    wait_until(lambda: describe(kms, store)["ConnectionState"] != "CONNECTING", "the connection")
    entry = describe(kms, store)
    if entry["ConnectionState"] == "FAILED":
        disconnect(kms, store)
    return entry.get("ConnectionErrorCode", entry["ConnectionState"])


def disconnect(kms: BaseClient, store: str) -> None:
    kms.disconnect_custom_key_store(CustomKeyStoreId=store)
    assert describe(kms, store)["ConnectionState"] == "DISCONNECTED"


def check_operations(kms: BaseClient, key: str) -> None:
    """All five operations work with a key in a key store, and the unsupported ones are refused."""
    longest, context = os.urandom(4096), {"c": "x" * 8149}
    blob = kms.encrypt(KeyId=key, Plaintext=longest, EncryptionContext=context)["CiphertextBlob"]
    for destination in (key, kms.create_key()["KeyMetadata"]["Arn"], key):
        blob = kms.re_encrypt(
            CiphertextBlob=blob, SourceEncryptionContext=context, DestinationKeyId=destination
        )["CiphertextBlob"]
        opened, context = kms.decrypt(CiphertextBlob=blob), {}
        assert (opened["Plaintext"], opened["KeyId"]) == (longest, destination)
    assert "KeyMaterialId" not in opened
    data_key = kms.generate_data_key(KeyId=key, KeySpec="AES_256")
    assert (
        kms.decrypt(CiphertextBlob=data_key["CiphertextBlob"], KeyId=key)["Plaintext"]
        == data_key["Plaintext"]
    )
    hidden = kms.generate_data_key_without_plaintext(KeyId=key, NumberOfBytes=7)
    assert len(kms.decrypt(CiphertextBlob=hidden["CiphertextBlob"])["Plaintext"]) == 7
    with fails("DryRunOperationException"):
        kms.decrypt(CiphertextBlob=blob, DryRun=True)
    assert kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"] is False
    for call, members in [
        (kms.generate_data_key_pair, {"KeyPairSpec": "ECC_NIST_P256"}),
        (kms.generate_data_key_pair_without_plaintext, {"KeyPairSpec": "ECC_NIST_P256"}),
        (kms.enable_key_rotation, {}),
        (kms.disable_key_rotation, {}),
        (kms.rotate_key_on_demand, {}),
        (kms.list_key_rotations, {}),
        (kms.delete_imported_key_material, {}),
        (
            kms.get_parameters_for_import,
            {"WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"},
        ),
        (kms.replicate_key, {"ReplicaRegion": "eu-west-1"}),
    ]:
        with fails("UnsupportedOperationException"):
            call(KeyId=key, **members)
