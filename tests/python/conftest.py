"""What the tests share: one cluster in each process of pytest, and clients of it.

Every test works in an account of its own, because any twelve digits are a root access key of that account in a local
cluster; so no test sees what another one left behind, and quotas are never met by accident.
"""

import itertools
import os

import pytest

import groups
from answered_codes import surprising_codes
from aws_clients import client
from local_cluster import REGIONS, LocalCluster
from raw_wire import Wire

_ACCOUNTS = itertools.count(200_000_000_001)
# Unoptimized builds divide the pauses between rounds of background work by this factor.
SPEED = 5


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """One process runs all tests of a file, in their order. Only slow ones are spread.

    Files with processes of their own are first, so that no idle cluster takes processor time from them.
    """
    shared = {item.path for item in items if "cluster" in item.fixturenames}
    items.sort(key=lambda item: item.path in shared)
    for item in items:
        if groups.group_of(item) != "slow":
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Sets the speed of the servers that the test and its fixtures start."""
    is_real = item.get_closest_marker("real_timers") or item.get_closest_marker("timed")
    os.environ["MERIDIAN_TEST_SPEED"] = str(1 if is_real else SPEED)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """The cluster; at the end of the run it must have stopped cleanly and logged nothing alarming."""
    cluster = LocalCluster(tmp_path_factory.mktemp("cluster"), "--ephemeral")
    try:
        with groups.guard(is_on=False):
            cluster.start()
    except (AssertionError, KeyError) as error:  # KeyError: MERIDIAN_BIN, which `cargo verify` gives, is not set
        pytest.exit(f"the cluster does not start: {error}", returncode=1)
    yield cluster
    assert cluster.process.poll() is None, f"the cluster died during the tests\n{cluster.log_tail()}"
    alarming = cluster.alarming_lines()
    surprising = surprising_codes(cluster.gateway)
    cluster.stop()
    assert alarming == []
    assert surprising == []


@pytest.fixture
def account():
    """An account that no other test uses."""
    return f"{next(_ACCOUNTS):012}"


@pytest.fixture(scope="session")
def client_for(cluster):
    """Makes boto3 clients: `client_for(account, region, service="kms", endpoint=gateway)`."""

    def make(account, region=REGIONS[0], service="kms", endpoint=None, secret="test", **settings):
        # Retries stay on: a client of the real service has them too. Parameters are checked by the server alone.
        settings |= {"attempts": 3, "connect_timeout": 5, "parameter_validation": False}
        return client(endpoint or cluster.gateway, region, (account, secret), service, 30, **settings)

    return make


@pytest.fixture(scope="module")
def wire(cluster):
    """A connection below the SDKs."""
    wire = Wire(cluster.gateway)
    yield wire
    wire.close()


@pytest.fixture
def kms(client_for, account):
    """A client of this test's account in the first Region."""
    return client_for(account)


@pytest.fixture
def other(client_for):
    """A client of another account in the first Region."""
    return client_for(f"{next(_ACCOUNTS):012}")


@pytest.fixture
def key(kms):
    """The metadata of a new symmetric key."""
    return kms.create_key()["KeyMetadata"]
