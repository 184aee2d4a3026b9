"""A pytest plugin: the report of a failure shows the end of each log that grew during the test.

Tests let their processes write into files `*.log` below pytest's temporary folder.
"""

import contextlib
import os
import pathlib
import time
from collections.abc import Generator

import pytest

FOLDER = pytest.StashKey[pathlib.Path]()
STARTED = pytest.StashKey[float]()
LINES = 40
FILES_MAX = 12
# The times of files come from a coarser clock than `time.time`.
CLOCK_SLACK_SECONDS = 0.1


@pytest.fixture(scope="session", autouse=True)
def _folder_of_logs(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> None:
    pytestconfig.stash[FOLDER] = tmp_path_factory.getbasetemp()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[STARTED] = time.time() - CLOCK_SLACK_SECONDS


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and FOLDER in item.config.stash:
        for log in logs_since(item.config.stash[FOLDER], item.stash[STARTED]):
            with contextlib.suppress(FileNotFoundError):
                lines = log.read_text(errors="replace").splitlines()
                report.sections.append((f"end of {log}", "\n".join(lines[-LINES:])))
    return report


def logs_since(folder: pathlib.Path, moment: float) -> list[pathlib.Path]:
    """The newest logs, the newest one last. Running servers may remove files at any time."""
    changed = []
    for directory, _, names in os.walk(folder):
        for log in (pathlib.Path(directory, name) for name in names if name.endswith(".log")):
            with contextlib.suppress(FileNotFoundError):
                changed.append((log.stat().st_mtime, log))
    return [log for written, log in sorted(changed) if written >= moment][-FILES_MAX:]
