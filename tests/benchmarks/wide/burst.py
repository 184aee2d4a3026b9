"""Sends a short burst of prepared requests with `wrk`, so that Python's speed doesn't matter."""

import dataclasses
import pathlib
import subprocess
import tempfile
import urllib.parse
from collections.abc import Sequence

from wrk_load import Request

SCRIPT = pathlib.Path(__file__).with_name("burst.lua")
TIMEOUT_SECONDS = 120


@dataclasses.dataclass(frozen=True)
class Burst:
    responses: int
    seconds: float
    #: Meaningful only with one client.
    median_seconds: float


def encode(request: Request) -> bytes:
    host = urllib.parse.urlsplit(request.url).netloc
    path = request.url.split(host, 1)[1]
    body = request.body.encode()
    headers = {"Host": host, "Content-Length": len(body), **request.headers}
    lines = [f"{request.method} {path} HTTP/1.1"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "", ""]).encode() + body


def send(
    requests: Sequence[Request], count: int, clients: int, seconds: float = TIMEOUT_SECONDS
) -> Burst:
    """Sends the requests in turn, `count` in all or for `seconds`. Fails unless all succeed."""
    options = ["-t1", f"-c{min(clients, count)}", f"-d{TIMEOUT_SECONDS}s", f"--script={SCRIPT}"]
    with tempfile.NamedTemporaryFile() as file:
        file.write(b"\0".join(map(encode, requests)))
        file.flush()
        command = ["wrk", *options, requests[0].url, "--", file.name, str(count), str(seconds)]
        done = subprocess.run(command, capture_output=True, errors="replace", check=False)
    _, has_summary, rest = done.stdout.partition("\nsummary ")
    if not has_summary:
        raise RuntimeError(f"some requests got no response: {done.stderr} {done.stdout}")
    summary, _, first_failure = rest.partition("\n")
    responses, failed, elapsed, median = summary.split()
    if int(failed):
        raise RuntimeError(
            f"{failed} of {responses} requests failed, the first with {first_failure}"
        )
    return Burst(int(responses), float(elapsed), float(median))
