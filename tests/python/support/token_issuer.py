"""An OpenID Connect provider for tests: it signs tokens, and serves its keys on this machine."""

import base64
import http.server
import json
import pathlib
import threading
import time
import typing

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

Claims = dict[str, typing.Any]


def encoded(data: bytes) -> str:
    """The data in base64url without padding."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def number(value: int, length: int) -> str:
    """A number as in a JSON Web Key."""
    return encoded(value.to_bytes(length, "big"))


class RsaKey:
    """A key for RS256."""

    algorithm = "RS256"

    def __init__(self, key_id: str) -> None:
        self.key_id = key_id
        self.private = rsa.generate_private_key(65537, 2048)

    def public(self) -> dict[str, str]:
        numbers = self.private.public_key().public_numbers()
        return {"kty": "RSA", "kid": self.key_id, "e": "AQAB", "n": number(numbers.n, 256)}

    def sign(self, message: bytes) -> bytes:
        return self.private.sign(message, padding.PKCS1v15(), hashes.SHA256())


class EllipticKey:
    """A key for ES384."""

    algorithm = "ES384"

    def __init__(self, key_id: str) -> None:
        self.key_id = key_id
        self.private = ec.generate_private_key(ec.SECP384R1())

    def public(self) -> dict[str, str]:
        numbers = self.private.public_key().public_numbers()
        point = {"x": number(numbers.x, 48), "y": number(numbers.y, 48)}
        return {"kty": "EC", "crv": "P-384", "kid": self.key_id, **point}

    def sign(self, message: bytes) -> bytes:
        signature = self.private.sign(message, ec.ECDSA(hashes.SHA384()))
        return b"".join(part.to_bytes(48, "big") for part in decode_dss_signature(signature))


Key = RsaKey | EllipticKey


class TokenIssuer:
    """Signs tokens with its current key."""

    def __init__(self, url: str, key: Key) -> None:
        self.url = url
        self.key = key

    def document(self) -> bytes:
        """The public key as a JSON Web Key Set."""
        return json.dumps({"keys": [self.key.public()]}).encode()

    def write_keys(self, path: pathlib.Path) -> None:
        """Replaces the file with the keys."""
        path.write_bytes(self.document())

    def token(self, header: Claims | None = None, **claims: typing.Any) -> str:
        """A token that is valid for ten minutes, unless the claims say otherwise."""
        now = int(time.time())
        header = {"alg": self.key.algorithm, "kid": self.key.key_id, **(header or {})}
        claims = {
            "iss": self.url,
            "aud": "sts.amazonaws.com",
            "sub": "system:serviceaccount:default:app",
            "iat": now,
            "exp": now + 600,
            **claims,
        }
        message = ".".join(encoded(json.dumps(part).encode()) for part in (header, claims))
        return f"{message}.{encoded(self.key.sign(message.encode()))}"


class KeyServer:
    """Serves documents at `/<name>` on a loopback address; without a document, an error."""

    def __init__(self) -> None:
        self.documents: dict[str, bytes] = {}
        self.requests = 0
        owner = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                owner.requests += 1
                document = owner.documents.get(self.path.removeprefix("/"))
                # Like the API server of Kubernetes.
                is_acceptable = "application/jwk-set+json" in self.headers.get("Accept", "")
                self.send_response(503 if document is None else 200 if is_acceptable else 406)
                self.send_header("Content-Length", str(len(document or b"")))
                self.end_headers()
                self.wfile.write(document or b"")

            def log_message(self, *_: typing.Any) -> None:
                """Keeps the output of the tests clean."""

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def url(self, name: str) -> str:
        """The address of a document."""
        return f"http://127.0.0.1:{self.server.server_port}/{name}"

    def stop(self) -> None:
        """Closes the socket."""
        self.server.shutdown()
        self.server.server_close()
