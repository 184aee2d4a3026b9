"""The application spreads its requests over the Regions, and doesn't retry.

It is never down for long, but a part of its work fails for as long as the outage lasts.
"""

import os

from gallery import IS_FIXED, KEY_ID, Failover, is_outage, serve

kms = Failover(moves_on=lambda error: IS_FIXED and is_outage(error))


def encrypt() -> None:
    kms.clients.append(kms.clients.pop(0))
    kms.call("encrypt", KeyId=KEY_ID, Plaintext=os.urandom(16))


serve(Encrypt=encrypt)
