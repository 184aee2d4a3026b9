"""Measures what the continuous backup costs, and a restore from it. Needs MERIDIAN_BIN."""

import concurrent.futures
import pathlib
import statistics
import tempfile
import time

from benchmark_recovery import bench

from own_deployment import Json, meridian, run
from own_regions import EU, US, OwnRegion, initialized, started

ROUNDS = 5
CASES = [("Encrypt", 64), ("CreateKey", 256), ("CreateKey", 64), ("CreateKey", 1)]
KEYS = 100_000
# One change each second.
CHANGES = 86_400
WRITERS = 8


def regions(folder: pathlib.Path, has_backups: bool) -> list[OwnRegion]:
    """A Region without a recovery key makes no continuous backup."""
    folder.mkdir()
    created = initialized(folder, (US, EU), 3, "")
    if not has_backups:
        for file in folder.rglob("node-*/recovery.pub"):
            file.unlink()
    return created


def measure(region: OwnRegion, operation: str, clients: int) -> Json:
    limits = ["--duration=2s", "--max-keys=8000"]  # all rounds together must stay within the quota
    return bench(region, f"--operations={operation}", f"--concurrency={clients}", *limits)


def compare(without: OwnRegion, backed_up: OwnRegion) -> None:
    for operation, clients in CASES:
        rounds = [[measure(region, operation, clients) for region in (without, backed_up)] for _ in range(ROUNDS)]
        for name, cases in zip(("without backups", "with backups"), zip(*rounds, strict=True), strict=True):
            rates = sorted(round(case["rate_per_second"]) for case in cases)
            latency = statistics.median(case["latency"]["p50_us"] for case in cases)
            print(f"{operation}, {clients} clients, {name}: {rates} per second, median {latency} us")


def fill(region: OwnRegion, key: str) -> None:
    credentials = [f"--access-key={region.access_key[0]}", f"--secret-key={region.access_key[1]}"]
    load = ["--operations=CreateKey", "--concurrency=64", "--duration=2s", "--floor-duration=10ms"]
    while region.status()["keys"] < KEYS:
        run("bench", "throughput", f"--endpoint={region.url()}", *credentials, *load)  # ends at the quota

    def change(writer: int) -> None:
        for number in range(writer, CHANGES, WRITERS):
            clients[writer].update_key_description(KeyId=key, Description=f"change {number}")

    clients = [region.kms() for _ in range(WRITERS)]
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(change, range(WRITERS)))


def measure_restore(region: OwnRegion, message: Json) -> None:
    region.lose(*region.nodes)
    began = time.monotonic()
    meridian("node", "restore", region.config(), region.recovery_key, "--yes")
    restored = time.monotonic()
    region.start(1)
    region.assert_decrypts(message)
    print(
        f"restore of {region.status()['keys']} keys: {restored - began:.1f} s for the command, "
        f"{time.monotonic() - began:.1f} s until the first Decrypt"
    )


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        with started(regions(folder / "with", True)) as (backed_up, _):
            message = backed_up.message()
            with started(regions(folder / "without", False)) as (without, _):
                compare(without, backed_up)
            fill(backed_up, message["KeyId"])
            backed_up.status()  # waits for the last changes
            measure_restore(backed_up, message)


if __name__ == "__main__":
    main()
