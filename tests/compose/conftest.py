"""One deployment for all tests of this folder."""

from collections.abc import Iterator

import pytest

from deployment import Deployment


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """One process runs all tests of the shared deployment, in their order. Other files run beside them."""
    for item in items:
        group = "shared" if "deployment" in item.fixturenames else item.path.stem
        item.add_marker(pytest.mark.xdist_group(group))


@pytest.fixture(scope="session")
def deployment(request: pytest.FixtureRequest) -> Iterator[Deployment]:
    """The running deployment, taken down whatever happens."""
    deployment = Deployment()
    try:
        deployment.start()
        yield deployment
        if request.session.testsfailed:
            print(deployment.logs())
    except BaseException:
        print(deployment.logs())
        raise
    finally:
        deployment.stop()
