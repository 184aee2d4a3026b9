"""`meridian xks-proxy` as a child process."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator

from botocore.client import BaseClient

from key_store_support import ACCOUNT, Region, connect
from processes import binary, running


@contextlib.contextmanager
def running_proxy(region: Region, port: int, *options: str) -> Iterator[subprocess.Popen]:
    """A proxy for the keys of `region`, with `proxy.pem` and `proxy.json` in its folder."""
    command = [
        binary(),
        "xks-proxy",
        f"--listen=127.0.0.1:{port}",
        f"--endpoint={region.url}",
        "--region=us-east-1",
        "--tls-certificate=proxy.pem",
        "--tls-key=proxy.key",
        "--credential=proxy.json",
        *options,
    ]
    log = region.folder / "proxy.log"
    environment = {"AWS_ACCESS_KEY_ID": ACCOUNT, "AWS_SECRET_ACCESS_KEY": "test"}
    log.write_text("")  # an earlier proxy was serving too
    settings = {"stops_cleanly": True, "cwd": region.folder, "env": environment}
    with running(log, *command, until=lambda: "is serving" in log.read_text(), **settings) as process:
        yield process


def hmac_key(kms: BaseClient) -> str:
    return kms.create_key(KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")["KeyMetadata"][
        "KeyId"
    ]


def connected_store(kms: BaseClient, folder: pathlib.Path, host: str, **changes: str) -> str:
    """A key store with the credential that the proxy has written into `folder`."""
    store = kms.create_custom_key_store(
        CustomKeyStoreName=host,
        CustomKeyStoreType="EXTERNAL_KEY_STORE",
        XksProxyConnectivity="PUBLIC_ENDPOINT",
        XksProxyUriEndpoint=f"https://{host}",
        **json.loads((folder / "proxy.json").read_text()) | changes,
    )["CustomKeyStoreId"]
    assert connect(kms, store) == "CONNECTED"
    return store


def key_in(kms: BaseClient, store: str, external_key: str) -> str:
    return kms.create_key(
        Origin="EXTERNAL_KEY_STORE", CustomKeyStoreId=store, XksKeyId=external_key
    )["KeyMetadata"]["Arn"]
