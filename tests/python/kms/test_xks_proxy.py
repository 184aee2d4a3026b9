"""`meridian xks-proxy`, with a key store as its client, and with requests that botocore signs."""

import base64
import functools
import http.client
import json
import ssl
from collections.abc import Iterator

import botocore.exceptions
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from key_store_support import INVALID_STATE, Json, Region, check_operations, client, fails
from local_cluster import free_ports
from own_regions import error_of
from processes import wait_until
from proxy_process import connected_store, hmac_key, key_in, running_proxy
from scripted_proxy import CREDENTIAL, NEXT_CREDENTIAL, b64, encrypted
from tls_files import certificate

CLIENT_NAME = "cks.kms.us-east-1.amazonaws.com"
ENCRYPT = {"plaintext": b64(b"hello"), "encryptionAlgorithm": "AES_GCM"}


@pytest.fixture
def port() -> int:
    return free_ports(1)


@pytest.fixture
def region(tmp_path_factory: pytest.TempPathFactory, port: int) -> Iterator[Region]:
    folder = tmp_path_factory.mktemp("proxy")
    common = {
        "addresses": [f"127.0.0.1:{port}"],
        "ca": certificate(folder / "proxy.pem", "*.xks.test"),
        "timeout_ms": 20_000,
    }
    clients = [
        certificate(folder / "kms.pem", CLIENT_NAME),
        certificate(folder / "stranger.pem", "stranger.test"),
    ]
    (folder / "clients.pem").write_text("".join(file.read_text() for file in clients))
    mutual = [
        {
            "host": f"{file.stem}.xks.test",
            "client_certificate": file.name,
            "client_key": f"{file.stem}.key",
        }
        for file in clients
    ]
    with Region(
        folder, xks_proxies=[common | more for more in [{"host": "a.xks.test"}, *mutual]]
    ) as region:
        yield region


@pytest.mark.parametrize("version", ["v1", "v2"])
def test_client_and_proxy(region: Region, port: int, account: str, version: str) -> None:
    kms, external = client(region.url, account), hmac_key(region.kms)
    with running_proxy(region, port):
        store = connected_store(
            kms, region.folder, "a.xks.test", XksProxyUriPath=f"/kms/xks/{version}"
        )
        key = key_in(kms, store, external)
        check_operations(kms, key)
        response = kms.encrypt(KeyId=key, Plaintext=b"hello")
        region.record("GenerateMac", response["ResponseMetadata"]["RequestId"])
        for unknown in ("name", hmac_key(kms)):
            with fails("XksKeyNotFoundException"):
                key_in(kms, store, unknown)
        with fails("XksKeyInvalidConfigurationException", "needs an HMAC_256 key"):
            key_in(kms, store, region.kms.create_key()["KeyMetadata"]["KeyId"])
    with fails(INVALID_STATE, "cannot communicate"):
        kms.decrypt(CiphertextBlob=response["CiphertextBlob"])
    with running_proxy(region, port):
        assert kms.decrypt(CiphertextBlob=response["CiphertextBlob"])["Plaintext"] == b"hello"
        region.kms.disable_key(KeyId=external)
        with fails(INVALID_STATE, "is not enabled in the external key manager"):
            kms.decrypt(CiphertextBlob=response["CiphertextBlob"])


def test_cached_keys_expire(region: Region, port: int) -> None:
    kms, external = region.kms, hmac_key(region.kms)
    with running_proxy(region, port, "--key-cache-ms=60000"):
        key = key_in(kms, connected_store(kms, region.folder, "a.xks.test"), external)
        check_operations(kms, key)
        kms.disable_key(KeyId=external)
        blob = kms.encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]
        kms.enable_key(KeyId=external)
    with running_proxy(region, port, "--key-cache-ms=200"):
        assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello"
        kms.disable_key(KeyId=external)
        decrypt = functools.partial(kms.decrypt, CiphertextBlob=blob)
        wait_until(lambda: error_of(decrypt) == INVALID_STATE, "the cached key to expire")


def test_mutual_tls(region: Region, port: int) -> None:
    with running_proxy(region, port, "--client-ca=clients.pem", f"--client-name={CLIENT_NAME}"):
        connected_store(region.kms, region.folder, "kms.xks.test")
        for host in ("a.xks.test", "stranger.xks.test"):
            with pytest.raises(
                botocore.exceptions.ClientError, match="TLS connection|cannot communicate"
            ):
                connected_store(region.kms, region.folder, host)


class Caller:
    """Sends requests of the proxy API."""

    def __init__(self, region: Region, port: int) -> None:
        tls = ssl.create_default_context(cafile=region.folder / "proxy.pem")
        tls.check_hostname = False
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=30)

    def send(
        self,
        path: str,
        members: Json,
        credential: Json = CREDENTIAL,
        service: str = "kms-xks-proxy",
        method: str = "POST",
    ) -> tuple[int, Json]:
        body = json.dumps(
            {"requestMetadata": {"kmsOperation": "New", "kmsRequestId": "any\ntext"}} | members
        )
        headers = {"Host": "a.xks.test", "Content-Type": "application/json"}
        request = AWSRequest(method, f"https://a.xks.test{path}", headers, body)
        SigV4Auth(Credentials(*credential.values()), service, "ap-south-1").add_auth(request)
        self.connection.request(method, path, body, dict(request.headers))
        response = self.connection.getresponse()
        return response.status, json.loads(response.read())


@pytest.fixture
def caller(region: Region, port: int) -> Iterator[Caller]:
    for name, prefix, credential in (
        ("proxy", "", CREDENTIAL),
        ("next", "", NEXT_CREDENTIAL),
        ("tenant", "/t", NEXT_CREDENTIAL),
    ):
        content = {
            "XksProxyUriPath": f"{prefix}/kms/xks/v1",
            "XksProxyAuthenticationCredential": credential,
        }
        (region.folder / f"{name}.json").write_text(
            json.dumps(content, indent=1), encoding="utf-8-sig", newline="\r\n"
        )
    with running_proxy(region, port, "--credential=next.json", "--credential=tenant.json"):
        caller = Caller(region, port)
        yield caller
        caller.connection.close()


def test_ciphertexts_have_the_documented_format(region: Region, caller: Caller) -> None:
    key, aad, plaintext = hmac_key(region.kms), b"a" * 8192, b"p" * 4300
    common = {"encryptionAlgorithm": "AES_GCM", "additionalAuthenticatedData": b64(aad)}
    request = common | {
        "plaintext": b64(plaintext),
        "ciphertextDataIntegrityValueAlgorithm": "SHA_256",
    }
    _, response = caller.send(f"/kms/xks/v1/keys/{key}/encrypt", request)
    names = ("ciphertextMetadata", "initializationVector", "ciphertext", "authenticationTag")
    metadata, iv, ciphertext, tag = (base64.b64decode(response[name]) for name in names)
    assert response == encrypted(aad, metadata, iv, ciphertext, tag)
    derived = region.kms.generate_mac(
        KeyId=key, MacAlgorithm="HMAC_SHA_256", Message=b"meridian xks proxy key v1" + metadata
    )
    assert (
        AESGCM(derived["Mac"]).decrypt(iv, ciphertext + tag, b"\x20\x00" + aad + b"\x11" + metadata)
        == plaintext
    )
    path = f"/kms/xks/v1/keys/{key}/decrypt"
    assert caller.send(path, common | response, NEXT_CREDENTIAL) == (
        200,
        {"plaintext": b64(plaintext)},
    )
    for name in (*names, "additionalAuthenticatedData"):
        part = base64.b64decode((common | response)[name])
        status, error = caller.send(
            path, common | response | {name: b64(part[:-1] + bytes([part[-1] ^ 1]))}
        )
        assert (status, error["errorName"]) == (400, "InvalidCiphertextException"), name


def test_invalid_requests(region: Region, caller: Caller) -> None:
    key = f"/kms/xks/v1/keys/{hmac_key(region.kms)}"
    path = f"{key}/encrypt"
    assert "ciphertextDataIntegrityValue" not in caller.send(path, ENCRYPT)[1]
    for (status, error), expected in [
        (
            caller.send(path, ENCRYPT, CREDENTIAL | {"RawSecretAccessKey": "x"}),
            (401, "AuthenticationFailedException"),
        ),
        (caller.send(path, ENCRYPT, service="kms"), (401, "AuthenticationFailedException")),
        (caller.send(f"/t{path}", ENCRYPT), (401, "AuthenticationFailedException")),
        (caller.send(path, ENCRYPT, method="GET"), (405, "ValidationException")),
        (caller.send(f"{key}/sign", ENCRYPT), (404, "InvalidUriPathException")),
        (caller.send("/kms/xks/v3/health", {}), (404, "InvalidUriPathException")),
        (caller.send(f"{key}/decrypt", ENCRYPT), (400, "ValidationException")),
    ]:
        assert (status, error["errorName"]) == expected
    for changes in (
        {"plaintext": "?"},
        {"plaintext": None},
        {"encryptionAlgorithm": "X"},
        {"requestMetadata": {}},
        {"ciphertextDataIntegrityValueAlgorithm": "MD5"},
    ):
        assert caller.send(path, ENCRYPT | changes)[1]["errorName"] == "ValidationException"
    log = (region.folder / "proxy.log").read_text()
    assert "\ntext" not in log and ENCRYPT["plaintext"] not in log
