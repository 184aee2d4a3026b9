"""Two accounts for the tests of access."""

import pytest

from access_accounts import Account


@pytest.fixture
def home(client_for, account):
    return Account(client_for, account)


@pytest.fixture
def abroad(client_for, account):
    return Account(client_for, f"{int(account) + 200_000_000_000:012}")
