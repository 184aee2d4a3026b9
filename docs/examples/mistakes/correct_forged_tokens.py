"""Checks tokens from the internet, so half of its requests are refused even on a good day."""

import contextlib

from botocore.exceptions import ClientError
from gallery import KEY_ID, Failover, serve

kms = Failover()
token = kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"session")["CiphertextBlob"]
forged = token[:-1] + bytes([token[-1] ^ 1])


def reject() -> None:
    with contextlib.suppress(ClientError):
        kms.call("decrypt", CiphertextBlob=forged)
        raise PermissionError


serve(Decrypt=lambda: kms.call("decrypt", CiphertextBlob=token), forged=reject)
