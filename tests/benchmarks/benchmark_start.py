"""Measures how soon a local cluster answers. docs/reference/benchmarks.md has the command."""

import json
import statistics
import subprocess
import time
from collections.abc import Callable

from meridian_kms import Cluster, program

import aws_clients
from local_cluster import free_ports

RUNS = 30


def first_key(storage: str) -> float:
    address = f"127.0.0.1:{free_ports(2)}"
    kms = aws_clients.client(f"http://{address}", attempts=5)
    command = [
        program.find(),
        "dev",
        "--regions=us-east-1",
        "--nodes-per-region=1",
        storage,
        f"--listen={address}",
        "--json",
        "--stop-with-stdin",
    ]
    began = time.perf_counter()
    with subprocess.Popen(
        command, env={"RUST_LOG": "off"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        json.loads(process.stdout.readline())
        kms.create_key()
        return time.perf_counter() - began


def fixture() -> float:
    began = time.perf_counter()
    with Cluster() as cluster:
        cluster.kms().create_key()
    return time.perf_counter() - began


def report(name: str, measure: Callable[[], float]) -> None:
    times = [measure() * 1000 for _ in range(RUNS)]
    print(f"{name}: median {statistics.median(times):.0f} ms, maximum {max(times):.0f} ms")


if __name__ == "__main__":
    report("--ephemeral", lambda: first_key("--ephemeral"))
    report("--in-memory", lambda: first_key("--in-memory"))
    report("fixture: start, client, CreateKey, stop", fixture)
