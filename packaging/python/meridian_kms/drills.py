"""`meridian chaos run` against a running cluster, with Python functions as probe and check."""

import asyncio
import contextlib
import http.server
import inspect
import json
import os
import pathlib
import select
import shlex
import shutil
import subprocess
import tempfile
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from typing import Any

from meridian_kms import program
from meridian_kms.program import MeridianError

Word = str | os.PathLike[str]
Job = str | Sequence[Word] | Callable[[], object]


class DrillError(MeridianError):
    """A drill has failed or was inconclusive. `report` is the content of its report.json."""

    def __init__(self, summary: str, report: dict[str, Any]) -> None:
        super().__init__(summary)
        self.report: dict[str, Any] = report


def run(
    arguments: Sequence[str],
    application: str | Sequence[Word],
    jobs: dict[str, Job | None],
    out: Word | None,
) -> dict[str, Any]:
    """Returns the report of a drill that has passed. Any other report stays on disk."""
    directory = pathlib.Path(out or tempfile.mkdtemp(prefix="chaos-report-"))
    words = shlex.split(application) if isinstance(application, str) else application
    errors: list[BaseException] = []
    with contextlib.ExitStack() as servers:
        options = [
            f"--{name}={servers.enter_context(_as_text(job, errors))}"
            for name, job in jobs.items()
            if job is not None
        ]
        options.append(f"--out={directory}")
        done = subprocess.run(
            [program.find(), "chaos", "run", *arguments, *options, "--", *words],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=program.environment(),
            check=False,
        )
    # A drill that couldn't begin names no report, and one in the directory is an earlier one.
    if not done.stdout.endswith("report.html\n"):
        if out is None:
            shutil.rmtree(directory)
        raise MeridianError(done.stderr.strip())
    report: dict[str, Any] = json.loads((directory / "report.json").read_bytes())
    if done.returncode != 0:
        raise DrillError(done.stdout, report) from (errors[-1] if errors else None)
    if out is None:
        shutil.rmtree(directory)
    return report


@contextlib.contextmanager
def _as_text(job: Job, errors: list[BaseException]) -> Iterator[str]:
    """Yields the command line of a job, or the URL at which this process runs its function.

    The function's latest exception goes into `errors`.
    """
    if not callable(job):
        yield job if isinstance(job, str) else shlex.join(os.fspath(word) for word in job)
        return

    function = job
    turn = threading.Lock()  # the function need not be thread-safe

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with turn:
                is_abandoned, _, _ = select.select([self.connection], [], [], 0)
                if not is_abandoned:
                    self.do_job()

        def do_job(self) -> None:
            status, problem = HTTPStatus.OK, ""
            try:
                _call(function)
            except BaseException as error:  # noqa: BLE001 - pytest.fail() raises no Exception
                errors[:] = [error]
                status, problem = HTTPStatus.INTERNAL_SERVER_ERROR, _describe(error)
            with contextlib.suppress(ConnectionError):  # the drill has ended meanwhile
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(problem.encode(errors="replace"))

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


def _call(function: Callable[[], object]) -> None:
    result = function()
    if inspect.iscoroutine(result):
        result = asyncio.run(result)
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the function has returned before it has done its work")
    if isinstance(result, subprocess.CompletedProcess):
        result.check_returncode()
    # A number may be an exit code, as from os.system().
    if result is False or (type(result) is int and result != 0):
        raise AssertionError("the function has returned False, or a number other than 0")


def _describe(error: BaseException) -> str:
    """Leaves the message out of the report, because that of an assertion often has plaintext."""
    frames = traceback.extract_tb(error.__traceback__)
    plumbing = (__file__, *asyncio.__path__)
    own = next((frame for frame in frames if not frame.filename.startswith(plumbing)), None)
    place = f" in {pathlib.Path(own.filename).name}, line {own.lineno}" if own else f": {error}"
    return f"{type(error).__name__}{place}"
