"""Remembers nothing, and tries the lost Region first for every job."""

import os

from gallery import KEY_ID, Failover, serve

kms = Failover()
preferred = list(kms.clients)


def encrypt() -> None:
    kms.clients = list(preferred)
    kms.call("encrypt", KeyId=KEY_ID, Plaintext=os.urandom(16))


serve(Encrypt=encrypt)
