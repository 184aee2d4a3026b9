"""Uses each data key for three seconds, so it seldom calls KMS."""

import functools
import time

from gallery import KEY_ID, Failover, serve

kms = Failover()
START = time.monotonic()


@functools.lru_cache(maxsize=1)
def data_key(_period: float) -> object:
    return kms.call("generate_data_key", KeyId=KEY_ID, KeySpec="AES_256")


serve(GenerateDataKey=lambda: data_key((time.monotonic() - START) // 3))
