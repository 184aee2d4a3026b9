"""Keeps testing the first Region with real requests, and returns to it as soon as it works."""

import contextlib

from gallery import AWS_ERRORS, KEY_ID, Failover, serve

kms = Failover()
preferred = list(kms.clients)


def look_back() -> None:
    with contextlib.suppress(*AWS_ERRORS):
        preferred[0].encrypt(KeyId=KEY_ID, Plaintext=b"are you there?")
        kms.clients = list(preferred)


serve(
    GenerateDataKey=lambda: kms.call("generate_data_key", KeyId=KEY_ID, KeySpec="AES_256"),
    health=look_back,
)
