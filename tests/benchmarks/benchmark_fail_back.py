"""Measures a fail-back and an admission with many multi-Region keys. Needs MERIDIAN_BIN."""

import concurrent.futures
import contextlib
import http.client
import json
import pathlib
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Iterator

import botocore.auth
import botocore.awsrequest
import botocore.credentials

from own_deployment import Json, meridian
from own_regions import EU, US, OwnRegion, linked
from processes import wait_until

KEYS = 100_000
WRITERS = 40
WAIT_SECONDS = 300


def call(region: OwnRegion, connection: http.client.HTTPConnection, operation: str, body: Json) -> Json:
    """Calls KMS without boto3, which would need most of the CPU."""
    headers = {"X-Amz-Target": f"TrentService.{operation}", "Content-Type": "application/x-amz-json-1.1"}
    request = botocore.awsrequest.AWSRequest("POST", region.url(), headers, json.dumps(body).encode())
    credentials = botocore.credentials.Credentials(*region.access_key)
    botocore.auth.SigV4Auth(credentials, "kms", region.region).add_auth(request)
    connection.request("POST", "/", request.data, dict(request.headers))
    response = connection.getresponse()
    answer: Json = json.load(response)
    assert response.status == http.client.OK, answer
    return answer


def fill(primary: OwnRegion, other: OwnRegion, keys: int) -> None:
    def write(writer: int) -> None:
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(primary.url()).netloc)
        for _ in range(writer, keys, WRITERS):
            key_id = call(primary, connection, "CreateKey", {"MultiRegion": True})["KeyMetadata"]["KeyId"]
            call(primary, connection, "ReplicateKey", {"KeyId": key_id, "ReplicaRegion": other.region})

    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))


@contextlib.contextmanager
def timed(name: str, *regions: OwnRegion) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"{name}: {time.monotonic() - began:.1f} s", flush=True)
    for region in regions:
        region.await_links()


def measure_fail_back(us: OwnRegion, eu: OwnRegion) -> None:
    us.kill(1)
    eu.command("region", "promote", f"--region={EU}", f"--from={US}", "--identities", "--yes")
    us.start(1)
    eu.await_links()
    us.await_links()
    with timed("fail-back", us, eu):
        eu.command("region", "fail-back", f"--to={US}")


def measure_admission(us: OwnRegion, eu: OwnRegion, keys: int) -> None:
    us.await_restorable(keys)
    us.lose(1)
    meridian("node", "restore", us.config(), us.recovery_key, "--yes")
    us.spawn(1)
    us.status()
    with timed("admission, from the restored node's first status", us, eu):
        wait_until(lambda: not us.status()["recovery"]["awaited"], "the admission", WAIT_SECONDS)


def main() -> None:
    keys = int(sys.argv[1]) if len(sys.argv) > 1 else KEYS
    with tempfile.TemporaryDirectory() as name, linked(pathlib.Path(name)) as (us, eu):
        with timed(f"creating and replicating {keys} keys", us, eu):
            fill(us, eu, keys)
        measure_fail_back(us, eu)
        measure_admission(us, eu, keys)


if __name__ == "__main__":
    main()
