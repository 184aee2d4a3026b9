"""Measures `meridian dev`: rates and latencies with three nodes, and the idle default cluster.

cargo benchmark requests
"""

import argparse
import collections
import contextlib
import json
import os
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Iterator

import wrk_load
from own_regions import US
from wrk_load import CONNECTIONS, Measured, Request

SECONDS = 2
IDLE_SECONDS = 10
FLOOR = "GET /healthz"
RATES = [FLOOR, "Encrypt", "Decrypt", "DescribeKey", "CreateKey"]


@contextlib.contextmanager
def dev(*options: str) -> Iterator[tuple[str, int]]:
    """Yields the URL and the process ID of a cluster on disk."""
    with tempfile.TemporaryDirectory() as folder:
        command = [os.environ["MERIDIAN_BIN"], "dev", "--json", "--stop-with-stdin", *options]
        places = ["--listen=127.0.0.1:0", f"--data-dir={folder}/data"]
        quiet = os.environ | {"RUST_LOG": "error"}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([*command, *places], env=quiet, **pipes) as process:
            try:
                yield json.loads(process.stdout.readline())["endpointUrl"], process.pid
            finally:
                process.kill()


def at_share(request: Request, greatest: float, share: float) -> Measured:
    """Lets all connections pause for so long that the rate is this share of the greatest one."""
    cycle_ms = 1000 * CONNECTIONS / (share * greatest)
    pause_ms = cycle_ms / 2
    for _ in range(3):
        rate = wrk_load.measure(request, 1, pause_ms=pause_ms).per_second
        pause_ms = max(0.01, pause_ms + cycle_ms - 1000 * CONNECTIONS / rate)
    return wrk_load.measure(request, SECONDS, pause_ms=pause_ms)


def one_round() -> dict[str, Measured]:
    with dev(f"--regions={US}") as (url, _):
        requests = {FLOOR: Request(f"{url}/healthz")}
        requests |= wrk_load.kms_requests(url, US, ("test", "test"))
        measured = {name: wrk_load.measure(requests[name], SECONDS) for name in RATES}
        greatest = measured["Encrypt"].per_second
        measured["Encrypt at 80 %"] = at_share(requests["Encrypt"], greatest, 0.8)
        for name in RATES:
            measured[f"{name}, one client"] = wrk_load.measure(requests[name], 1, connections=1)
        return measured


def processor_seconds(pid: int) -> float:
    user, system = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def idle() -> str:
    with dev() as (_, pid):
        time.sleep(IDLE_SECONDS)  # the work of the start
        before = processor_seconds(pid)
        time.sleep(IDLE_SECONDS)
        share = (processor_seconds(pid) - before) / IDLE_SECONDS
        pages = int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1])
    megabytes = pages * os.sysconf("SC_PAGE_SIZE") / 1e6
    return f"idle with 12 nodes: {megabytes:.0f} MB resident, {share:.1%} of a core"


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo benchmark requests --", description=__doc__)
    parser.add_argument("--rounds", type=int, choices=range(1, 100), default=5, metavar="N")
    rounds = collections.defaultdict(list)
    for number in range(parser.parse_args().rounds):
        print(f"round {number + 1}")
        for name, measured in one_round().items():
            rounds[name].append(measured)
    medians = {name: wrk_load.median(measured) for name, measured in rounds.items()}
    print(f"{'request':26} per second  of /healthz  of Encrypt  median ms   p99 ms")
    for name, it in medians.items():
        of_floor = it.per_second / medians[FLOOR].per_second
        of_encrypt = it.per_second / medians["Encrypt"].per_second
        rates = f"{it.per_second:10.0f} {of_floor:12.2f} {of_encrypt:11.2f}"
        print(f"{name:26} {rates} {it.median_ms:10.2f} {it.p99_ms:8.2f}")
    print(idle())


if __name__ == "__main__":
    wrk_load.run(main)
