"""A promotion that leaves identity changes behind in the old home."""

import contextlib
import json
from collections.abc import Callable, Iterator

from local_cluster import is_ready_at
from own_deployment import Json
from own_regions import OwnRegion
from processes import wait_until


def set_aside(region: OwnRegion) -> list[Json]:
    return json.loads(region.command("region", "set-aside", "--json"))["changes"]


@contextlib.contextmanager
def cut_off(
    home: OwnRegion, other: OwnRegion, after_promotion: Callable[[], object] = lambda: None
) -> Iterator[None]:
    """The block changes the home alone. Then `other` is promoted, and the two reconnect."""
    home.await_links()
    other.kill(1)
    yield
    home.kill(1)
    other.start(1)
    other.command("region", "promote", f"--region={other.region}", "--identities", "--yes")
    after_promotion()
    home.spawn(1)  # `start` would sign in, perhaps with an access key that the block has deleted
    wait_until(lambda: is_ready_at("127.0.9.1", home.port), "the old home")
    wait_until(lambda: home.status()["identityHome"] == other.region, "the new home")
    home.await_links()
