"""Clients in all Regions that change shared state without pause, and the check of their history."""

import contextlib
import dataclasses
import functools
import itertools
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Self

from botocore.client import BaseClient

from aws_clients import client
from gateway_process import ERRORS
from own_deployment import eventually
from own_regions import OwnRegion
from planned_regions import Planned
from processes import wait_until

IDENTITIES = "identities"
PAUSE_SECONDS = 0.4
TIMEOUT_SECONDS = 30
PERIODS = range(90, 2561)


@dataclasses.dataclass(frozen=True)
class Attempt:
    """One request. Its role is a key ID, or `IDENTITIES`."""

    region: str
    role: str
    value: object
    start: float
    end: float
    is_acknowledged: bool


def moves(attempts: Sequence[Attempt]) -> int:
    """The least number of moves of one role that explains its acknowledgements.

    It is the longest chain of requests that follow each other, each in another Region.
    """
    acknowledged = sorted((it for it in attempts if it.is_acknowledged), key=lambda it: it.end)
    chains: list[tuple[Attempt, int]] = []
    for attempt in acknowledged:
        earlier = (
            length + (other.region != attempt.region)
            for other, length in chains
            if other.end < attempt.start
        )
        chains.append((attempt, max(earlier, default=0)))
    return max((length for _, length in chains), default=0)


def possible_values(attempts: Sequence[Attempt]) -> set[object]:
    """The values that a setting may have after these requests."""
    last = max((it.start for it in attempts if it.is_acknowledged), default=0)
    return {it.value for it in attempts if it.end >= last or not it.is_acknowledged}


class Workload:
    """All Regions create users and change one key. Each also changes a key that no other one does.

    So the changes of a new primary cannot hide a lost one.
    """

    def __init__(self, regions: Sequence[OwnRegion]) -> None:
        self.regions = regions
        self.common = regions[0].share_key(*regions[1:])
        self.own = {it.region: regions[0].share_key(*regions[1:]) for it in regions}
        self.kms = {it.region: connect(it, "kms") for it in regions}
        self.iam = {it.region: connect(it, "iam") for it in regions}
        self.periods = itertools.cycle(PERIODS)
        self.attempts: list[Attempt] = []
        self.planned_moves = 0
        self.is_over = threading.Event()
        self.threads: list[threading.Thread] = []

    def __enter__(self) -> Self:
        self.attempts = []
        self.planned_moves = 0
        self.is_over.clear()
        self.threads = [
            threading.Thread(target=self.work, args=(region, role))
            for region, own in self.own.items()
            for role in (IDENTITIES, self.common, own)
        ]
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def next_change(self, region: str, role: str) -> tuple[object, Callable[[], object]]:
        if role == IDENTITIES:
            name = uuid.uuid4().hex
            create = self.iam[region].create_user
            return name, functools.partial(create, UserName=name, Path="/history/")
        period = next(self.periods)
        change = self.kms[region].enable_key_rotation
        return period, functools.partial(change, KeyId=role, RotationPeriodInDays=period)

    def work(self, region: str, role: str) -> None:
        while not self.is_over.wait(PAUSE_SECONDS):
            value, change = self.next_change(region, role)
            start = time.monotonic()
            try:
                change()
            except ERRORS as error:
                if "UnsupportedOperation" in str(error) or "nothing was changed" in str(error):
                    continue
                is_acknowledged = False
            else:
                is_acknowledged = True
            attempt = Attempt(region, role, value, start, time.monotonic(), is_acknowledged)
            self.attempts.append(attempt)

    def acknowledgers(self, role: str, since: float) -> set[str]:
        """The Regions that have acknowledged a request that began after `since`."""
        chosen = (it for it in self.attempts[:] if it.role == role and it.start > since)
        return {it.region for it in chosen if it.is_acknowledged}

    def await_changes(self, region: str | None = None) -> None:
        """Waits until new changes of both kinds are acknowledged, by `region` if it is given."""
        since = time.monotonic()

        def is_served(role: str) -> bool:
            regions = self.acknowledgers(role, since)
            return region in regions if region else bool(regions)

        wait_until(lambda: all(map(is_served, (IDENTITIES, self.common))), "changes", 90)

    def check(self, takeovers: int) -> None:
        """Checks the history in a cluster at rest, and deletes its users."""
        allowed_moves = takeovers + self.planned_moves
        for role in (IDENTITIES, self.common):
            attempts = [it for it in self.attempts if it.role == role]
            assert moves(attempts) <= allowed_moves, f"two Regions had the role {role}: {attempts}"
        for region in self.own:
            self.check_keys(region)
            self.check_users(region)
        home = self.iam[self.regions[0].status()["identityHome"]]
        for name in users(home):
            home.delete_user(UserName=name)

    def check_keys(self, region: str) -> None:
        for key_id in (self.common, *self.own.values()):
            attempts = [it for it in self.attempts if it.role == key_id]
            if any(it.is_acknowledged for it in attempts):
                read = functools.partial(self.kms[region].get_key_rotation_status, KeyId=key_id)
                period = eventually(read).get("RotationPeriodInDays")
                assert period in possible_values(attempts), f"{region} has {period}: {attempts}"

    def check_users(self, region: str) -> None:
        existing = users(self.iam[region])
        created = (it for it in self.attempts if it.role == IDENTITIES and it.is_acknowledged)
        assert [it for it in created if it.value not in existing] == [], f"lost in {region}"


@contextlib.contextmanager
def checked(
    cluster: Planned, workload: Workload, *, protected: Sequence[OwnRegion] = ()
) -> Iterator[None]:
    """Runs the workload during the block, and until the cluster has recovered."""
    before = cluster.takeovers()
    with workload:
        workload.await_changes()
        yield
        cluster.faults.clear()
        cluster.await_protection(*protected)
        workload.await_changes()
    cluster.await_rest(*protected)
    workload.check(cluster.takeovers() - before)


def connect(region: OwnRegion, service: str) -> BaseClient:
    return client(region.url(), region.region, region.access_key, service, TIMEOUT_SECONDS)


def users(iam: BaseClient) -> set[str]:
    listed = eventually(lambda: iam.list_users(PathPrefix="/history/", MaxItems=1000))
    assert not listed["IsTruncated"]
    return {user["UserName"] for user in listed["Users"]}
