"""Multi-Region keys for tests of the console, and the rows of its tables."""

from console_browser import EU, US, WEST, Browser, DevConsole
from processes import wait_until

REGIONS = f"--regions={US},{WEST},{EU}"


def state_of(dev: DevConsole, key: str, region: str) -> str | None:
    kms = dev.client(region=region)
    try:
        return str(kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"])
    except kms.exceptions.NotFoundException:
        return None


def key_set(dev: DevConsole, *replicas: str, **request: object) -> str:
    """Creates a multi-Region key, and returns its ID when the replicas exist."""
    key: str = dev.client().create_key(MultiRegion=True, **request)["KeyMetadata"]["KeyId"]
    for region in replicas:
        dev.client().replicate_key(KeyId=key, ReplicaRegion=region)
    ready = {"Enabled", "PendingImport"}
    wait_until(lambda: {state_of(dev, key, it) for it in replicas} <= ready, "the replicas")
    return key


def rows(page: Browser, scope: str) -> list[str]:
    return [" ".join(it.split()) for it in page.texts(f"{scope} tbody tr")]


def card_rows(page: Browser, title: str) -> list[str]:
    return rows(page, f'[data-card="{title}"]')
