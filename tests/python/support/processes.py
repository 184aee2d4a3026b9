"""Starts the programs that tests need in the background. Their output goes into a log file."""

import contextlib
import json
import os
import pathlib
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

START_SECONDS = 120
STOP_SECONDS = 30

Process = subprocess.Popen[bytes]


def binary() -> str:
    """The `meridian` under test."""
    return os.environ["MERIDIAN_BIN"]


def wait_until(condition, what, seconds=30.0):
    """Asks until `condition` is true and returns what it returned; fails, naming `what`, after `seconds`."""
    started = time.monotonic()
    pause = threading.Event()
    while True:
        asked = time.monotonic()
        answer = condition()
        if answer:
            return answer
        now = time.monotonic()
        assert now < started + seconds, f"waited {seconds} s in vain for {what}"
        pause.wait(polling_pause(cost=now - asked, waited=now - started))


def polling_pause(cost: float, waited: float) -> float:
    """Notices a quick change quickly. A long wait polls less often, to leave CPU time for the servers."""
    return max(0.005, min(waited / 5, max(0.05, 10 * cost), 0.5))


def spawn(log: pathlib.Path, *command: object, **options: Any) -> Process:
    """Starts a program that appends to `log`. The options are those of `Popen`."""
    with open(log, "ab") as file:
        streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        return subprocess.Popen(list(map(str, command)), **streams | options)


def await_start(process: Process, is_ready: Callable[[], object], log: pathlib.Path) -> None:
    """Waits until a program is ready, and fails at once if it ends."""
    wait_until(lambda: process.poll() is not None or is_ready(), str(log), START_SECONDS)
    assert process.poll() is None, f"ended at its start\n{tail(log)}"


def kill(*processes: Process) -> None:
    """Ends programs at the same moment, as a crash would."""
    for process in processes:
        process.kill()
    for process in processes:
        process.wait()


def stop(process: Process, log: pathlib.Path) -> None:
    """Ends a program as an operator would. It must report success in time."""
    process.terminate()
    try:
        assert process.wait(STOP_SECONDS) == 0, tail(log)
    finally:
        kill(process)


def tail(log: pathlib.Path) -> str:
    return pathlib.Path(log).read_text(errors="replace")[-4000:]


@contextlib.contextmanager
def running(
    log: pathlib.Path,
    *command: object,
    until: Callable[[], object] = lambda: True,
    stops_cleanly: bool = False,
    **options: Any,
) -> Iterator[Process]:
    """Runs a program during a `with` block, which begins when `until` returns true."""
    process = spawn(log, *command, **options)
    try:
        await_start(process, until, log)
        yield process
        if stops_cleanly:
            stop(process, log)
    except BaseException:
        print(tail(log))
        raise
    finally:
        kill(process)


@contextlib.contextmanager
def announced(folder: pathlib.Path, *arguments: str) -> Iterator[dict[str, Any]]:
    """Runs a command of `meridian` that serves, and gives the line that it prints when ready."""
    log = folder / f"{arguments[0]}.log"
    with spawn(log, binary(), *arguments, "--json", stdout=subprocess.PIPE, cwd=folder) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()  # so that it removes its temporary files
