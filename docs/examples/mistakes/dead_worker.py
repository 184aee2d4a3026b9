"""One of five workers doesn't survive its first error, and nothing restarts it.

The other four fail over, so requests keep succeeding.
"""

import itertools

from gallery import IS_FIXED, KEY_ID, Failover, serve


class Worker:
    def __init__(self, *, is_fragile: bool) -> None:
        self.kms = Failover(moves_on=lambda _: not is_fragile)
        self.is_alive = True

    def work(self) -> None:
        if not self.is_alive:
            raise ChildProcessError
        self.is_alive = False
        self.kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order")
        self.is_alive = True


workers = itertools.cycle([Worker(is_fragile=number == 4 and not IS_FIXED) for number in range(5)])
serve(Encrypt=lambda: next(workers).work())
