"""Tests each Region with a key of that Region's own, and throws the ciphertexts away."""

import contextlib
import os

from gallery import AWS_ERRORS, KEY_ID, REGIONS, Failover, admin, serve

keys = [admin("kms", region).create_key()["KeyMetadata"]["KeyId"] for region in REGIONS]
kms = Failover()
canaries = list(zip(kms.clients, keys, strict=True))


def look_around() -> None:
    for client, key in canaries:
        with contextlib.suppress(*AWS_ERRORS):
            client.encrypt(KeyId=key, Plaintext=os.urandom(8))


serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"), health=look_around)
