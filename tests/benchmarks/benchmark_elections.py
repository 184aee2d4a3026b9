"""Counts elections under full load, with 5 ms between the nodes and disks that stall for 200 ms.

Fails if there is one.

cargo benchmark elections
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import tempfile

import wrk_load
from gateway_process import gateway
from own_deployment import meridian
from own_regions import US, linked

LOAD = ["Encrypt", "DescribeKey", "UpdateKeyDescription"]
SYNCS = "fsync,fdatasync"


def with_stalling_disk(folder: pathlib.Path, every: int) -> str:
    """Returns a program like `meridian`, in whose nodes each thread has syncs that stall."""
    program = folder / "meridian"
    stall = f"--inject={SYNCS}:delay_enter=200ms:when={every}+{every}"
    # strace stops a thread at every call until one of the list, so this names the first of each.
    calls = f"--trace={SYNCS},set_robust_list"
    strace = f"strace -Dfqq --seccomp-bpf --output=/dev/null {calls} {stall}"
    run = '"$REAL_MERIDIAN" "$@"'
    program.write_text(f'#!/bin/sh\n[ "$1" = node ] && exec {strace} {run}\nexec {run}\n')
    program.chmod(0o700)
    os.environ["REAL_MERIDIAN"] = os.environ["MERIDIAN_BIN"]
    return str(program)


def load_for_a_minute(url: str, key: list[str]) -> str:
    requests = wrk_load.kms_requests(url, US, key)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        results = threads.map(lambda name: wrk_load.measure(requests[name], 60), LOAD)
        parts = [
            f"{name} {it.per_second:.0f}/s, p99 {it.p99_ms:.0f} ms"
            for name, it in zip(LOAD, results, strict=True)
        ]
    return "; ".join(parts)


def main() -> int:
    parser = argparse.ArgumentParser(prog="cargo benchmark elections --", description=__doc__)
    for name, default, text in [("minutes", 10, "duration"), ("every", 10, "each Nth sync stalls")]:
        choices = range(1, 1_000)
        parser.add_argument(
            f"--{name}", type=int, choices=choices, default=default, metavar="N", help=text
        )
    arguments = parser.parse_args()
    os.environ["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
    os.environ["MERIDIAN_API__DANGER_ALLOW_FAULTS"] = "true"
    os.environ["MERIDIAN_AUDIT__RETENTION_BYTES_MAX"] = str(1 << 30)
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        os.environ["MERIDIAN_BIN"] = with_stalling_disk(folder, arguments.every)
        [us] = stack.enter_context(linked(folder, [US], 3))
        nodes = {US: [us.url(node) for node in us.nodes]}
        url = stack.enter_context(gateway(folder, nodes, "--danger-allow-faults"))
        delay = ["delay", "--between", US, US, "--time=5ms", "--for=24h"]
        meridian("fault", "add", *delay, f"--endpoint={url}")
        first_term = us.status()["term"]
        for minute in range(1, arguments.minutes + 1):
            rates = load_for_a_minute(url, us.access_key)
            elections = us.status()["term"] - first_term
            print(f"minute {minute}: {elections} elections; {rates}")
    return 1 if elections else 0


if __name__ == "__main__":
    wrk_load.run(main)
