"""Asks two Regions at once, and takes the first answer."""

import concurrent.futures
import os

from gallery import KEY_ID, Failover, serve

clients = Failover().clients[:2]
threads = concurrent.futures.ThreadPoolExecutor(32)


def encrypt() -> None:
    order = os.urandom(16)
    calls = [threads.submit(client.encrypt, KeyId=KEY_ID, Plaintext=order) for client in clients]
    if all(call.exception() for call in concurrent.futures.as_completed(calls)):
        raise ConnectionError


serve(Encrypt=encrypt)
