"""One deployment for the tests of each file, so that no two run at the same time."""

from collections.abc import Iterator

import pytest

from deployment import Deployment


@pytest.fixture(scope="module")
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
