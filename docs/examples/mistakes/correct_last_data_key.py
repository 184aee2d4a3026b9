"""Knows only one Region, and keeps using its last data key while it can't get a new one."""

import contextlib

from gallery import AWS_ERRORS, KEY_ID, Failover, serve

kms = Failover().clients[0]
data_key = kms.generate_data_key(KeyId=KEY_ID, KeySpec="AES_256")


def renew() -> None:
    with contextlib.suppress(*AWS_ERRORS):
        data_key.update(kms.generate_data_key(KeyId=KEY_ID, KeySpec="AES_256"))


serve(GenerateDataKey=renew)
