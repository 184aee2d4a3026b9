"""The fixture `meridian`. pytest loads this module when the package is installed."""

import sys
from collections.abc import Iterator

import pytest

from meridian_kms.cluster import Cluster

_OTHER_CREDENTIALS = (
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_SESSION_TOKEN",
    "AWS_SECURITY_TOKEN",
)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "meridian(...): arguments of meridian_kms.Cluster")


@pytest.fixture
def meridian(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A new cluster. AWS clients that are created during the test use it."""
    marker = request.node.get_closest_marker("meridian", pytest.mark.meridian.mark)
    with Cluster(*marker.args, **marker.kwargs) as cluster:
        for name, value in cluster.environment.items():
            monkeypatch.setenv(name, value)
        for name in _OTHER_CREDENTIALS:
            monkeypatch.delenv(name, raising=False)
        if "boto3" in sys.modules:
            # The default session keeps the credentials that it has found first.
            monkeypatch.setattr("boto3.DEFAULT_SESSION", None)
        yield cluster
