"""One Chromium and one cluster for the browser tests of each process of pytest.

`dev` and `page` work in an account that no other test uses. A test that causes faults, needs other
settings or looks at the whole cluster starts its own `dev_console`, and opens `chromium.tab`.
"""

import dataclasses

import pytest

from console_browser import VIEWS, Chromium, dev_console
from console_keys import REGIONS


@pytest.fixture(scope="session")
def chromium(tmp_path_factory):
    chromium = Chromium(tmp_path_factory.mktemp("chromium"))
    yield chromium
    chromium.stop()


@pytest.fixture(scope="session")
def shared_console(tmp_path_factory):
    with dev_console(tmp_path_factory.mktemp("console"), REGIONS) as console:
        yield console


@pytest.fixture
def dev(shared_console, account):
    return dataclasses.replace(shared_console, account=account)


@pytest.fixture
def view():
    """`every_view` replaces this."""
    return VIEWS[0]


@pytest.fixture
def page(chromium, dev, tmp_path, view):
    with chromium.tab(dev.url, tmp_path, view) as page:
        page.enter_account(dev.account)
        yield page
