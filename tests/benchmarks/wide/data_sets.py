"""Two Regions with the same kinds of resources, one with little data and one with a lot."""

import contextlib
import dataclasses
import pathlib
import sys
from collections.abc import Iterator

from own_deployment import Json
from wide import burst
from wide.api_cases import encryption
from wide.identity_rows import new_user
from wide.management_rows import grant_on
from wide.servers import Meridian, one_region

ALIAS = "alias/key-0"
FILL_CLIENTS = 16


@dataclasses.dataclass(frozen=True)
class Size:
    keys: int
    aliases: int
    #: All grants are on the shared key.
    grants: int
    users: int
    encryptions: int


#: Just enough to fill one page of each list.
SMALL = Size(keys=100, aliases=100, grants=100, users=100, encryptions=100)
LARGE = Size(keys=20_000, aliases=5000, grants=5000, users=2000, encryptions=200_000)


def key_ids(meridian: Meridian, count: int) -> list[str]:
    found: list[str] = []
    marker: Json = {}
    while True:
        page = meridian.call("ListKeys", Limit=1000, **marker)
        found += [key["KeyId"] for key in page["Keys"]]
        if len(found) >= count:
            return found[:count]
        marker = {"Marker": page["NextMarker"]}


def fill(meridian: Meridian, size: Size) -> None:
    def call_many(action: str, parameters: list[Json], count: int) -> None:
        burst.send([meridian.sign(action, members) for members in parameters], count, FILL_CLIENTS)

    print(f"  creating {size}", file=sys.stderr)
    shared = meridian.key()
    tags = [{"TagKey": "team", "TagValue": "payments"}]
    call_many("CreateKey", [{"Description": "Card tokens", "Tags": tags}], size.keys - 1)
    targets = [shared, *key_ids(meridian, size.aliases - 1)]
    aliases = [
        {"AliasName": f"alias/key-{number}", "TargetKeyId": key_id}
        for number, key_id in enumerate(targets)
    ]
    call_many("CreateAlias", aliases, size.aliases)
    call_many("CreateGrant", [grant_on(meridian, shared) for _ in range(size.grants)], size.grants)
    call_many("iam:CreateUser", [new_user(meridian) for _ in range(size.users)], size.users)
    call_many("Encrypt", [encryption(meridian)], size.encryptions)
    meridian.meter.calibrate()


@contextlib.contextmanager
def small_region(directory: pathlib.Path) -> Iterator[Meridian]:
    with one_region(directory) as meridian:
        fill(meridian, SMALL)
        yield meridian


@contextlib.contextmanager
def large_region(directory: pathlib.Path) -> Iterator[Meridian]:
    with one_region(directory) as meridian:
        fill(meridian, LARGE)
        yield meridian
