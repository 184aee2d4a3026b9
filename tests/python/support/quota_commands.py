"""Changes quotas as an operator does."""

from local_cluster import catch_up
from operated_regions import VirtualRegions
from own_deployment import REGION, meridian


def change_quota(
    dev: VirtualRegions, account: str, name: str, value: float, region: str = REGION
) -> None:
    """Sets one of an account's quotas, and waits until every node knows it."""
    meridian("quota", "set", name, value, "--account", account, *dev.place(region))
    catch_up(dev.client("test", region))
