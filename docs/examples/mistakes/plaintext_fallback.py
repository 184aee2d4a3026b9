"""When a request fails, the application stores the plaintext, and switches Regions afterwards.

Every job succeeds. Only the exit code tells.
"""

from gallery import AWS_ERRORS, IS_FIXED, KEY_ID, Failover, serve

kms = Failover()
in_plaintext: list[bytes] = []


def store() -> None:
    if IS_FIXED:
        kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order")
        return
    try:
        kms.clients[0].encrypt(KeyId=KEY_ID, Plaintext=b"order")
    except AWS_ERRORS:
        print("stored an order in plaintext", flush=True)
        in_plaintext.append(b"order")
        kms.clients.append(kms.clients.pop(0))


serve(exit_code=lambda: 1 if in_plaintext else 0, Encrypt=store)
