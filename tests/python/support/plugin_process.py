"""`meridian kms-plugin` as a child process, and a gRPC client of it."""

import contextlib
import pathlib
from collections.abc import Iterator

import grpc

from processes import binary, running

Fields = dict[int, bytes]


def encode(fields: Fields) -> bytes:
    """Protocol Buffers, for strings of less than 16 KiB. Each length takes two bytes."""
    return b"".join(
        bytes([number << 3 | 2, len(value) & 127 | 128, len(value) >> 7]) + value
        for number, value in fields.items()
    )


def decode(message: bytes) -> Fields:
    if not message:
        return {}
    start = 2 + (message[1] >> 7)
    end = start + (message[1] & 127) + (message[2] << 7 if start == 3 else 0)
    return {message[0] >> 3: message[start:end]} | decode(message[end:])


class Plugin:
    def __init__(self, folder: pathlib.Path) -> None:
        self.socket = folder / "kms.sock"
        self.log = folder / "plugin.log"
        # As kube-apiserver 1.31 sends it.
        self.authority = str(self.socket)

    def call(self, name: str, fields: Fields) -> Fields:
        options = [("grpc.default_authority", self.authority)]
        with grpc.insecure_channel(f"unix://{self.socket}", options) as channel:
            return channel.unary_unary(f"/v2.KeyManagementService/{name}", encode, decode)(
                fields, timeout=90
            )

    def health(self) -> str:
        return self.call("Status", {})[2].decode()

    def key_id(self) -> bytes:
        return self.call("Status", {})[3]

    def encrypt(self, plaintext: bytes) -> Fields:
        """Returns the request that decrypts it."""
        response = self.call("Encrypt", {1: plaintext})
        return {1: response[1], 3: response[2]}

    def decrypt(self, request: Fields) -> bytes:
        return self.call("Decrypt", request)[1]


@contextlib.contextmanager
def running_plugin(
    folder: pathlib.Path, environment: dict[str, str], *options: str
) -> Iterator[Plugin]:
    plugin = Plugin(folder)
    command = [binary(), "kms-plugin", f"--listen=unix://{plugin.socket}", *options]
    log = plugin.log
    log.write_text("")  # an earlier plugin was serving too
    with running(log, *command, until=lambda: "serving" in log.read_text(), stops_cleanly=True, env=environment):
        yield plugin
