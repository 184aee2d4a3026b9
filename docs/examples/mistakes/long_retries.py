"""The application retries in the lost Region for seconds before it tries the next one.

The SDKs' own retries add up in the same way: by default, each call makes several attempts.
"""

import contextlib
import time
from typing import Any

from botocore.exceptions import ClientError
from gallery import IS_FIXED, KEY_ID, Failover, serve

ATTEMPTS = 2 if IS_FIXED else 16


def encrypt(client: Any) -> Any:
    for _ in range(ATTEMPTS - 1):
        with contextlib.suppress(ClientError):
            return client.encrypt(KeyId=KEY_ID, Plaintext=b"order")
        time.sleep(0.25)
    return client.encrypt(KeyId=KEY_ID, Plaintext=b"order")


kms = Failover()
serve(Encrypt=lambda: kms.attempt(encrypt))
