"""A pytest plugin that puts each test into exactly one group. `--group NAME` runs one of them.

The group `shared` is part of `cargo verify`, so its tests must be quick and need nothing but
Python. A test of that group fails if it starts a server or another program.
"""

import contextlib
import os
import sys
from collections.abc import Generator, Iterator
from typing import Any

import pytest

# Each group has a step in crates/testing/xtask/src/verify/steps.rs.
GROUPS = ["shared", "recovery", "deployments", "browser", "slow", "timed", "released"]
# These markers are also the names of groups. The first one that a test has decides.
MARKERS = ["released", "timed", "browser", "slow"]
# Every run of CI has these files, because they guard against the loss of keys.
RECOVERY_FILES = [
    "operations/test_backups.py",
    "operations/test_newest_*.py",
    "operations/test_recovery_mistakes.py",
    "operations/test_released_*.py",
    "operations/test_two_histories.py",
]
SERVER_COMMANDS = {"chaos", "console", "dev", "gateway", "node", "witness"}

_is_guarded = False


def group_of(item: pytest.Item) -> str:
    if "cluster" in item.fixturenames:
        # A test that can be skipped needs something that only CI installs.
        needs_more = any(map(item.get_closest_marker, [*MARKERS, "programs", "skipif"]))
        # The twelve nodes must log no warning, which they can't promise beside other clusters.
        return "timed" if needs_more else "shared"
    for marker in MARKERS:
        if item.get_closest_marker(marker):
            return marker
    if any(map(item.path.match, RECOVERY_FILES)):
        return "recovery"
    return "deployments"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--group", choices=GROUPS, help="run only the tests of this group")


def pytest_configure(config: pytest.Config) -> None:
    missing = [name for name in RECOVERY_FILES if not any(config.rootpath.glob(name))]
    if missing:
        raise pytest.UsageError(f"RECOVERY_FILES in {__file__} is outdated: {missing}")
    sys.addaudithook(_refuse_programs)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if group := config.getoption("group"):
        items[:] = [item for item in items if group_of(item) == group]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with guard(is_on=group_of(item) == "shared"):
        return (yield)


@contextlib.contextmanager
def guard(*, is_on: bool) -> Iterator[None]:
    """Turns the check of started programs on or off for a `with` block."""
    global _is_guarded
    was_on, _is_guarded = _is_guarded, is_on
    try:
        yield
    finally:
        _is_guarded = was_on


def _refuse_programs(event: str, details: tuple[Any, ...]) -> None:
    if event != "subprocess.Popen" or not _is_guarded:
        return
    program, *arguments = map(os.fspath, details[1])
    is_meridian = program == os.environ.get("MERIDIAN_BIN")
    if program == sys.executable or (is_meridian and SERVER_COMMANDS.isdisjoint(arguments[:1])):
        return
    command = " ".join([os.path.basename(program), *arguments[:1]])
    pytest.fail(f"this test starts `{command}`, so it needs @pytest.mark.programs")
