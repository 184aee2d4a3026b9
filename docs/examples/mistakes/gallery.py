"""Shared code for the applications in this directory: a failover client and a timed main loop.

Run any of them with `broken` or `fixed`. Those whose names begin with `correct` take no argument.

    meridian chaos run region-lost --failover -- python key_arn.py broken

With PORT set, they do their jobs whenever a probe asks for that:

    export PORT=8080
    meridian chaos run region-lost --probe http://127.0.0.1:8080 -- python key_arn.py broken
"""

import contextlib
import http.server
import json
import os
import pathlib
import signal
import sys
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

IS_CORRECT = pathlib.Path(sys.argv[0]).name.startswith("correct")
if not IS_CORRECT and sys.argv[1:] not in (["broken"], ["fixed"]):
    sys.exit(f"usage: {sys.argv[0]} broken|fixed")

IS_FIXED = sys.argv[1:] == ["fixed"]
REGIONS = os.environ["MERIDIAN_REGIONS"].split(",")
KEY_ID = os.environ["MERIDIAN_KEY_ID"]
IMPATIENT = Config(connect_timeout=1, read_timeout=1, retries={"total_max_attempts": 1})
AWS_ERRORS = (BotoCoreError, ClientError)
FAILURE_TIMES: list[float] = []


def note_failure(response_dict: dict[str, Any] | None, **_: object) -> None:
    """Records when any client's request fails, even if a retry in another Region succeeds."""
    if response_dict is None or response_dict["status_code"] >= 400:
        FAILURE_TIMES.append(time.monotonic())


boto3.DEFAULT_SESSION = boto3.Session()
boto3.DEFAULT_SESSION.events.register("response-received", note_failure)


def admin(service: str, region: str = REGIONS[0]) -> Any:
    """Returns a client for setup calls. The test doesn't count requests with this User-Agent."""
    return boto3.client(service, region, config=Config(user_agent_extra="meridian-probe"))


def is_outage(error: Exception) -> bool:
    """Returns whether it's worth trying another Region."""
    if not isinstance(error, ClientError):
        return True
    status: int = error.response["ResponseMetadata"]["HTTPStatusCode"]
    return status >= 500 or error.response["Error"]["Code"] in ("ThrottlingException", "Throttling")


class Failover:
    """A client that stays in one Region until that Region fails."""

    def __init__(
        self,
        service: str = "kms",
        regions: list[str] = REGIONS,
        *,
        config: Config = IMPATIENT,
        moves_on: Callable[[Exception], bool] = is_outage,
        **credentials: str,
    ) -> None:
        self.clients = [boto3.client(service, it, config=config, **credentials) for it in regions]
        self.moves_on = moves_on

    def attempt(self, request: Callable[[Any], Any]) -> Any:
        """Calls `request` with each Region's client in turn, until one succeeds."""
        for _ in self.clients[1:]:
            try:
                return request(self.clients[0])
            except AWS_ERRORS as error:
                if not self.moves_on(error):
                    raise
                self.clients.append(self.clients.pop(0))
        return request(self.clients[0])

    def call(self, operation: str, **parameters: Any) -> Any:
        return self.attempt(lambda client: getattr(client, operation)(**parameters))


class JobLog:
    """Times each job's longest wait for a success, which is an outage if a request failed in it."""

    def __init__(self, jobs: dict[str, Callable[[], object]]) -> None:
        self.jobs = jobs
        self.waiting_since: dict[str, float] = {}
        self.waits = dict.fromkeys(jobs, 0.0)
        self.outages = dict.fromkeys(jobs, 0.0)

    def run_all(self) -> bool:
        """Runs each job, survives its errors like a web server does, and says if all succeeded."""
        for name, job in self.jobs.items():
            self.waiting_since.setdefault(name, time.monotonic())
            with contextlib.suppress(Exception):
                job()
                self.note_wait(name)
                del self.waiting_since[name]
        return not self.waiting_since

    def note_wait(self, name: str) -> None:
        seconds = time.monotonic() - self.waiting_since[name]
        self.waits[name] = max(self.waits[name], seconds)
        if FAILURE_TIMES and FAILURE_TIMES[-1] >= self.waiting_since[name]:
            self.outages[name] = max(self.outages[name], seconds)

    def show(self) -> None:
        for name in self.waiting_since:
            self.note_wait(name)
        print(json.dumps({"waits": self.waits, "outages": self.outages}), flush=True)


def serve(exit_code: Callable[[], int] = lambda: 0, **jobs: Callable[[], object]) -> None:
    """Runs the jobs ten times a second, or for each request to PORT. Prints its log at SIGTERM."""
    log = JobLog(jobs)

    def stop(*_: object) -> None:
        log.show()
        os._exit(exit_code())  # doesn't wait for threads

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status = HTTPStatus.OK if log.run_all() else HTTPStatus.SERVICE_UNAVAILABLE
            self.send_response_only(status)
            self.end_headers()

    signal.signal(signal.SIGTERM, stop)
    if "PORT" in os.environ:
        http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
    while True:
        log.run_all()
        time.sleep(-time.monotonic() % 0.1)
