"""An XKS proxy that shares no code with the product, records its requests, and fails on demand."""

import base64
import collections
import contextlib
import dataclasses
import hashlib
import http.server
import json
import os
import pathlib
import ssl
import threading
from collections.abc import Callable

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from key_store_support import Json

CREDENTIAL = {"AccessKeyId": "ABCDEFGHIJKLMNOPQRST", "RawSecretAccessKey": "FirstSecret" * 4}
NEXT_CREDENTIAL = {"AccessKeyId": "BCDEFGHIJKLMNOPQRSTU", "RawSecretAccessKey": "OtherSecret" * 4}
# A fault gets the handler and the correct response, and responds.
Fault = Callable[["Handler", Json], None]


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@dataclasses.dataclass
class Seen:
    path: str
    body: Json
    authorization: str
    client_port: int


@dataclasses.dataclass
class Tenant:
    """One path prefix. Background health checks are neither recorded nor disturbed."""

    requests: list[Seen] = dataclasses.field(default_factory=list)
    fault: Fault | None = None


class ScriptedProxy(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(
        self, certificate: pathlib.Path, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3
    ) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.maximum_version = version
        tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.tenants: dict[str, Tenant] = collections.defaultdict(Tenant)
        self.section = {"addresses": [f"127.0.0.1:{self.server_port}"], "ca": certificate}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # the client leaves after many of the faults
            super().handle()

    def log_message(self, *_: object) -> None:
        """Logs nothing."""

    def do_POST(self) -> None:
        raw = self.rfile.read(int(self.headers["Content-Length"]))
        body = json.loads(raw)
        is_background = body["requestMetadata"]["kmsOperation"] == "KmsHealthCheck"
        tenant = Tenant() if is_background else self.server.tenants[self.path.split("/")[1]]
        tenant.requests.append(
            Seen(self.path, body, self.headers["Authorization"], self.client_address[1])
        )
        assert self.headers["Content-Type"] == "application/json"
        if not any(self.is_signed(raw, known) for known in (CREDENTIAL, NEXT_CREDENTIAL)):
            self.reply({"errorName": "AuthenticationFailedException"}, 401)
            return
        try:
            (tenant.fault or Handler.reply)(self, execute(self.path, body))
        except InvalidTag:
            self.reply({"errorName": "InvalidCiphertextException"}, 400)

    def is_signed(self, raw: bytes, credential: Json) -> bool:
        date = self.headers["X-Amz-Date"]
        request = AWSRequest(
            "POST", f"https://{self.headers['Host']}{self.path}", {"X-Amz-Date": date}, raw
        )
        request.context["timestamp"] = date
        signer = SigV4Auth(Credentials(*credential.values()), "kms-xks-proxy", "us-east-1")
        signature = signer.signature(
            signer.string_to_sign(request, signer.canonical_request(request)), request
        )
        expected = f"Credential={signer.scope(request)}, SignedHeaders=host;x-amz-date, Signature={signature}"
        return self.headers["Authorization"] == f"AWS4-HMAC-SHA256 {expected}"

    def reply(self, body: Json, status: int = 200) -> None:
        text = json.dumps(body)
        self.wfile.write(
            f"HTTP/1.1 {status} X\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
        )


def fleet(*states: str) -> list[Json]:
    return [{"id": state, "model": "test", "healthStatus": state} for state in states]


def encrypted(aad: bytes, metadata: bytes, iv: bytes, ciphertext: bytes, tag: bytes) -> Json:
    """The response of Encrypt, with the integrity value of these parts."""
    return {
        "ciphertextMetadata": b64(metadata),
        "initializationVector": b64(iv),
        "ciphertext": b64(ciphertext),
        "authenticationTag": b64(tag),
        "ciphertextDataIntegrityValue": b64(
            hashlib.sha256(aad + metadata + iv + ciphertext + tag).digest()
        ),
    }


def execute(path: str, body: Json) -> Json:
    """All key IDs name the same key."""
    operation = path.rsplit("/", 1)[1]
    if operation == "health":
        names = dict.fromkeys(("xksProxyVendor", "xksProxyModel", "ekmVendor"), "test")
        return {
            "xksProxyFleetSize": 1,
            **names,
            "ekmFleetDetails": fleet("DEGRADED", "UNAVAILABLE"),
        }
    if operation == "metadata":
        return {
            "keySpec": "AES_256",
            "keyUsage": ["WRAP", "DECRYPT", "ENCRYPT"],
            "keyStatus": "ENABLED",
        }

    def member(name: str) -> bytes:
        return base64.b64decode(body[name])

    cipher, aad = AESGCM(bytes(range(32))), member("additionalAuthenticatedData")
    assert body["encryptionAlgorithm"] == "AES_GCM" and len(aad) <= 8192
    if operation == "decrypt":
        sealed = member("ciphertext") + member("authenticationTag")
        return {
            "plaintext": b64(
                cipher.decrypt(
                    member("initializationVector"), sealed, aad + member("ciphertextMetadata")
                )
            )
        }
    assert len(member("plaintext")) <= 4300
    iv, metadata = os.urandom(16), os.urandom(20)
    sealed = cipher.encrypt(iv, member("plaintext"), aad + metadata)
    return encrypted(aad, metadata, iv, sealed[:-16], sealed[-16:])


def error(name: str, status: int) -> Fault:
    return lambda handler, _: handler.reply(
        {"errorName": name, "errorMessage": "for the log"}, status
    )


def changed(**members: object) -> Fault:
    return lambda handler, correct: handler.reply(correct | members)


def raw(text: str) -> Fault:
    def respond(handler: Handler, _: Json) -> None:
        handler.wfile.write(text.encode())
        handler.close_connection = True

    return respond


def never(handler: Handler, _: Json) -> None:
    handler.rfile.read()


def half(handler: Handler, _: Json) -> None:
    handler.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{")
    handler.rfile.read()


def endless(handler: Handler, _: Json) -> None:
    handler.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
    while True:
        handler.wfile.write(b" " * 8192)
