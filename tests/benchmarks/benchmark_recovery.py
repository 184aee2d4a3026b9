"""Measures a replaced node, a backup under load, a restore and a restart. Needs MERIDIAN_BIN."""

import concurrent.futures
import json
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time

from own_deployment import Json, OwnDeployment, deployed, join, meridian

ROUNDS = 5


def bench(own: OwnDeployment, *options: str) -> Json:
    report = own.folder / "report.json"
    meridian(
        "bench",
        "throughput",
        f"--endpoint={own.url()}",
        f"--access-key={own.access_key[0]}",
        f"--secret-key={own.access_key[1]}",
        "--warmup=1ms",
        "--floor-duration=10ms",
        f"--out={report}",
        *options,
    )
    _floor_before, case, _floor_after = json.loads(report.read_text())["results"]["cases"]
    assert not case["errors"], case["errors"]
    return case


def measure_restore(own: OwnDeployment, keys: int, message: Json) -> None:
    program = pathlib.Path(os.environ["MERIDIAN_BIN"]).with_name("examples") / "add_keys"
    file = own.folder / f"{keys}.backup"
    subprocess.run(
        [program, own.folder / "first", own.files / "ca/recovery.key", str(keys), file], check=True
    )
    own.lose(*own.processes)
    started = time.monotonic()
    own.restore(file)
    own.start(1)
    own.assert_decrypts(message)
    print(f"restore: {time.monotonic() - started:.1f} s for {own.status()['keys']} keys")


def await_idle(own: OwnDeployment) -> None:
    """A restored node first writes its state image."""

    def ticks() -> int:
        fields = pathlib.Path(f"/proc/{own.processes[1].pid}/stat").read_text().split()
        return int(fields[13]) + int(fields[14])

    before = -100
    while ticks() - before > 30:
        before = ticks()
        time.sleep(1)


def memory_mib(own: OwnDeployment, field: str) -> int:
    status = pathlib.Path(f"/proc/{own.processes[1].pid}/status").read_text()
    return int(re.search(rf"{field}:\s+(\d+)", status)[1]) >> 10


def measure_replacement(own: OwnDeployment) -> None:
    for node in (2, 3):
        join(own, node)
    own.lose(3)
    started = time.monotonic()
    join(own, 4, "replace", 3)
    print(f"replace-node with {own.status()['keys']} keys: {time.monotonic() - started:.1f} s")


def measure_backups(own: OwnDeployment, key: str) -> None:
    def latency() -> Json:
        options = ["--operations=Encrypt", f"--key-id={key}", "--concurrency=8", "--duration=2s"]
        return bench(own, *options)["latency"]

    pathlib.Path(f"/proc/{own.processes[1].pid}/clear_refs").write_text("5")  # resets the peak
    before, normal, during = memory_mib(own, "VmRSS"), [], []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for _ in range(ROUNDS):
            (own.folder / "backup").unlink(missing_ok=True)
            normal.append(latency())
            started, backup = time.monotonic(), pool.submit(own.backup, "backup")
            while not backup.done():
                during.append(latency())
            print(
                f"backup: {backup.result().stat().st_size >> 20} MiB within {time.monotonic() - started:.0f} s"
            )
    for part in ("p50_us", "p99_us"):
        print(part, *(statistics.median(run[part] for run in runs) for runs in (normal, during)))
    print(f"memory: {before} MiB before, at most {memory_mib(own, 'VmHWM')} MiB")


def measure_restart(own: OwnDeployment, message: Json) -> None:
    own.processes[1].terminate()
    own.processes[1].wait()
    started = time.monotonic()
    own.start(1)
    own.assert_decrypts(message)
    print(f"restart: {time.monotonic() - started:.1f} s")


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, deployed(pathlib.Path(folder)) as own:
        message = own.message()
        own.backup("first", "--with-root-key")
        measure_restore(own, 100_000, message)
        measure_replacement(own)
        measure_restore(own, 1_000_000, message)
        await_idle(own)
        measure_backups(own, message["KeyId"])
        measure_restart(own, message)


if __name__ == "__main__":
    main()
