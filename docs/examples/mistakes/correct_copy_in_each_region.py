"""Uses no multi-Region key, but wraps each data key in every Region that it can reach."""

import contextlib
import os

from gallery import AWS_ERRORS, REGIONS, Failover, admin, serve

keys = [admin("kms", region).create_key()["KeyMetadata"]["KeyId"] for region in REGIONS]
clients = Failover().clients


def wrap() -> None:
    data_key, copies = os.urandom(32), []
    for client, key in zip(clients, keys, strict=True):
        with contextlib.suppress(*AWS_ERRORS):
            copies.append(client.encrypt(KeyId=key, Plaintext=data_key))
    if not copies:
        raise ConnectionError


serve(Encrypt=wrap)
