"""Two accounts for the tests of access."""

import pytest

from access_accounts import HOMES, Account


@pytest.fixture
def home(client_for, account):
    HOMES.append(Account(client_for, account))
    yield HOMES[-1]
    HOMES.pop()


@pytest.fixture
def abroad(client_for, account):
    return Account(client_for, f"{int(account) + 200_000_000_000:012}")
