"""Starts each group of servers when a case first needs it."""

import contextlib
import pathlib
import tempfile
import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

from own_deployment import Json
from own_regions import EU, US, OwnRegion, initialized, started
from processes import wait_until
from signed_calls import OK, Caller, Response
from wide.meter import Meter
from wrk_load import Request

NODES = 3
Server = TypeVar("Server")
#: Runs servers in an empty directory.
Starter = Callable[[pathlib.Path], contextlib.AbstractContextManager[Server]]


class Servers(contextlib.ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self.started: dict[Starter[Any], Any] = {}

    def get(self, start: Starter[Server]) -> Server:
        if start not in self.started:
            self.started[start] = None  # Don't retry a failed start for every case.
            directory = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
            self.started[start] = self.enter_context(start(directory))
        if self.started[start] is None:
            raise RuntimeError(f"{start.__name__} didn't start")
        return self.started[start]

    def meridian(self, start: Starter["Meridian"]) -> "Meridian":
        """The load of an earlier case can cause an election, so this finds the leader again."""
        meridian = self.get(start)
        meridian.find_leader()
        return meridian


def new_name() -> str:
    return uuid.uuid4().hex


def split_action(action: str) -> tuple[str, str]:
    """Returns the service and the operation of an action such as `iam:GetUser` or `Encrypt`."""
    service, _, operation = action.rpartition(":")
    return service or "kms", operation


class Meridian:
    """A deployment. Requests go to the first Region's leader, signed by the administrator."""

    def __init__(self, regions: Sequence[OwnRegion]) -> None:
        self.regions, self.region = regions, regions[0]
        self.caller = Caller("", "", self.region.access_key, self.region.region)
        self.find_leader()
        identity = self.call("sts:GetCallerIdentity")
        self.caller.account, self.principal = identity["Account"], identity["Arn"]
        self.keys: dict[tuple[str, str], str] = {}
        self.meter = Meter(node.pid for region in regions for node in region.processes.values())

    def find_leader(self) -> None:
        self.leader = wait_until(lambda: self.region.status().get("leader"), "a leader")
        self.url = self.caller.url = self.region.url(self.leader)

    def call(self, action: str, **members: object) -> Response:
        return self.caller.call(*split_action(action), **members)

    def sign(self, action: str, members: Json) -> Request:
        """Returns a request that is valid for five minutes."""
        signed = self.caller.sign(*split_action(action), **members).request
        return Request(signed.url, "POST", signed.data.decode(), dict(signed.headers))

    def new_key(self, **members: object) -> str:
        return self.call("CreateKey", **members)["KeyMetadata"]["KeyId"]

    def key(self, spec: str = "SYMMETRIC_DEFAULT", usage: str = "ENCRYPT_DECRYPT") -> str:
        """Returns a key that is shared by all cases that don't change it."""

        def create() -> str | None:
            call = self.caller.sign("kms", "CreateKey", KeySpec=spec, KeyUsage=usage)
            response = call.send()
            if response.is_one_of(OK):
                return response["KeyMetadata"]["KeyId"]
            assert b"DependencyTimeoutException" in response.body, response
            return None

        if (spec, usage) not in self.keys:
            self.keys[spec, usage] = wait_until(create, f"a key of spec {spec}")
        return self.keys[spec, usage]


@contextlib.contextmanager
def deployment(
    directory: pathlib.Path, names: Sequence[str], partition: str = "aws"
) -> Iterator[Meridian]:
    regions = initialized(directory, names, NODES, admin="")
    for region in regions:
        region.settings["MERIDIAN_NODE__PARTITION"] = partition
        # Refilling the pool of RSA keys would add its CPU time to whichever cases run next.
        region.settings["MERIDIAN_LIMITS__RSA_KEYS_AHEAD"] = "0"
    with started(regions):
        yield Meridian(regions)


def one_region(directory: pathlib.Path) -> contextlib.AbstractContextManager[Meridian]:
    return deployment(directory, [US])


def two_regions(directory: pathlib.Path) -> contextlib.AbstractContextManager[Meridian]:
    return deployment(directory, [US, EU])


def china_region(directory: pathlib.Path) -> contextlib.AbstractContextManager[Meridian]:
    """Only the `aws-cn` partition has SM2 and SM4."""
    return deployment(directory, ["cn-north-1"], "aws-cn")
