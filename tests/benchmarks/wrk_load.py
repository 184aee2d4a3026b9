"""Load from `wrk`, which repeats one request on each of its connections."""

import base64
import dataclasses
import json
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence

import botocore.auth
import botocore.awsrequest
import botocore.credentials

from aws_clients import client
from own_deployment import eventually

CONNECTIONS = 64
PLAINTEXT = base64.b64encode(bytes(32)).decode()

REPORT = """
done = function(summary, latency)
  local errors = summary.errors
  io.write(string.format("\\n[%f, %d, %d, %d]\\n", summary.requests * 1e6 / summary.duration,
    latency:percentile(50), latency:percentile(99),
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end
"""
# `wrk` pauses for whole milliseconds. Rounding at random gives any mean.
PAUSE = "delay = function() return math.floor(%f + math.random()) end\n"
# The path ends with a new name each time.
NEW_PATH = """
local count = 0
request = function()
  count = count + 1
  return wrk.format(nil, wrk.path .. os.time() .. "-" .. count)
end
"""


@dataclasses.dataclass(frozen=True)
class Request:
    url: str
    method: str = "GET"
    body: str = ""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    has_new_path: bool = False


@dataclasses.dataclass(frozen=True)
class Measured:
    per_second: float
    median_ms: float
    p99_ms: float


def signed(
    url: str, region: str, key: Sequence[str], operation: str, members: Mapping[str, object]
) -> Request:
    """Returns a request to KMS that is valid for five minutes."""
    body = json.dumps(members)
    headers = {
        "X-Amz-Target": f"TrentService.{operation}",
        "Content-Type": "application/x-amz-json-1.1",
    }
    request = botocore.awsrequest.AWSRequest("POST", url, headers, body)
    botocore.auth.SigV4Auth(botocore.credentials.Credentials(*key), "kms", region).add_auth(request)
    return Request(url, "POST", body, dict(request.headers))


def send(request: Request, script: str, seconds: int, connections: int) -> str:
    """Runs `wrk` with these further lines of Lua, and returns its output."""
    script += f"wrk.method = '{request.method}'\n"
    script += f"wrk.body = [==[{request.body}]==]\n" if request.body else ""
    script += NEW_PATH if request.has_new_path else ""
    headers = [f"--header={name}: {value}" for name, value in request.headers.items()]
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "request.lua")
        file.write_text(script)
        options = ["-t1", f"-c{connections}", f"-d{seconds}s", "--timeout=10s", f"--script={file}"]
        return subprocess.check_output(["wrk", *options, *headers, request.url], text=True)


def measure(
    request: Request, seconds: int, connections: int = CONNECTIONS, pause_ms: float = 0
) -> Measured:
    """Fails unless every response is a success."""
    output = send(request, REPORT + (PAUSE % pause_ms if pause_ms else ""), seconds, connections)
    per_second, median_us, p99_us, errors = json.loads(output.splitlines()[-1])
    if errors:
        raise RuntimeError(f"{errors} requests to {request.url} have failed:\n{output}")
    return Measured(per_second, median_us / 1000, p99_us / 1000)


def median(rounds: Sequence[Measured]) -> Measured:
    """Returns the median of each figure."""
    return Measured(*map(statistics.median, zip(*map(dataclasses.astuple, rounds), strict=True)))


def kms_requests(url: str, region: str, key: Sequence[str]) -> dict[str, Request]:
    """Creates a KMS key, and returns requests by the name of their operation."""
    kms = client(url, region, key)
    key_id = eventually(kms.create_key)["KeyMetadata"]["KeyId"]
    ciphertext = kms.encrypt(KeyId=key_id, Plaintext=bytes(32))["CiphertextBlob"]
    operations = {
        "Encrypt": {"KeyId": key_id, "Plaintext": PLAINTEXT},
        "Decrypt": {"CiphertextBlob": base64.b64encode(ciphertext).decode()},
        "GenerateDataKey": {"KeyId": key_id, "KeySpec": "AES_256"},
        "DescribeKey": {"KeyId": key_id},
        "UpdateKeyDescription": {"KeyId": key_id, "Description": "changed"},
        "CreateKey": {},
    }
    return {name: signed(url, region, key, name, members) for name, members in operations.items()}


def run(benchmark: Callable[[], int | None]) -> None:
    """Runs a benchmark, which also stops its servers after Ctrl-C, SIGTERM and SIGHUP."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    sys.exit(benchmark())
