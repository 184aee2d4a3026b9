"""Measures Meridian beside the transit engine of Vault: three processes each, with audit files.

cargo benchmark vault
"""

import argparse
import collections
import contextlib
import pathlib
import signal
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable

import wrk_load
from aws_clients import client
from gateway_process import ERRORS
from own_regions import US, OwnRegion, linked
from vault_cluster import NODES, VaultCluster, vault_cluster

SECONDS = 3
OPERATIONS = ["Encrypt", "Decrypt", "GenerateDataKey", "DescribeKey", "CreateKey"]
COLOURS = {"Meridian": "#1f6feb", "Vault": "#8c959f"}
FAULTS = {"leader killed": signal.SIGKILL, "leader frozen": signal.SIGSTOP}
PAUSE_SECONDS_MAX = 60

# Figures by measurement and server.
Figures = dict[str, dict[str, float]]


def seconds_until(succeeds: Callable[[], object]) -> float:
    """Starts attempts side by side, so that one that hangs delays no other."""
    succeeded = threading.Event()
    began = time.monotonic()
    while not succeeded.wait(max(0.02, (time.monotonic() - began) / 20)):
        if time.monotonic() - began > PAUSE_SECONDS_MAX:
            raise RuntimeError("no leader was elected")
        threading.Thread(target=lambda: succeeds() and succeeded.set(), daemon=True).start()
    return time.monotonic() - began


def pause_of_meridian(region: OwnRegion, fault: signal.Signals) -> float:
    leader = region.status()["leader"]
    kms = client(region.url(leader % len(region.nodes) + 1), US, region.access_key)
    kms.create_key()

    def create_key() -> object:
        with contextlib.suppress(*ERRORS):
            return kms.create_key()

    region.processes[leader].send_signal(fault)
    pause = seconds_until(create_key)
    region.kill(leader)
    region.start(leader)
    return pause


def pause_of_vault(vault: VaultCluster, fault: signal.Signals) -> float:
    leader = vault.leader()
    others = [node for node in NODES if node != leader]
    vault.processes[leader].send_signal(fault)
    pause = seconds_until(lambda: any(vault.creates_key_itself(node) for node in others))
    vault.restart(leader)
    return pause


def measure_pauses(region: OwnRegion, vault: VaultCluster, rounds: int) -> Figures:
    pauses = {}
    for name, fault in FAULTS.items():
        print(name)
        pauses[name] = {
            "Meridian": statistics.median(pause_of_meridian(region, fault) for _ in range(rounds)),
            "Vault": statistics.median(pause_of_vault(vault, fault) for _ in range(rounds)),
        }
    return pauses


def measure_rates(region: OwnRegion, vault: VaultCluster, rounds: int) -> Figures:
    rates = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(rounds):
        print(f"round {number + 1} of {rounds}")
        leader = region.url(region.status()["leader"])
        servers = {
            "Meridian": wrk_load.kms_requests(leader, US, region.access_key),
            "Vault": vault.requests(),
        }
        for operation in OPERATIONS:
            for server, requests in servers.items():
                rates[operation][server].append(
                    wrk_load.measure(requests[operation], SECONDS).per_second
                )
    return {
        operation: {server: statistics.median(measured) for server, measured in servers.items()}
        for operation, servers in rates.items()
    }


def plot(rates: Figures) -> str:
    """Returns a bar chart in SVG."""
    scale = 440 / max(rate for servers in rates.values() for rate in servers.values())
    parts = ['<text x="12" y="26" font-weight="bold">Requests per second on three nodes</text>']
    for row, (operation, servers) in enumerate(rates.items()):
        top = 44 + 54 * row
        parts.append(f'<text x="132" y="{top + 24}" text-anchor="end">{operation}</text>')
        for bar, (server, rate) in enumerate(servers.items()):
            y, width = top + 21 * bar, rate * scale
            size = f'width="{width:.0f}" height="18"'
            parts.append(f'<rect x="142" y="{y}" {size} fill="{COLOURS[server]}"/>')
            parts.append(f'<text x="{148 + width:.0f}" y="{y + 14}">{server} {rate:,.0f}</text>')
    height = 44 + 54 * len(rates)
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="720" height="{height}"'
    head += ' font-family="sans-serif" font-size="13" fill="#1f2328">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo benchmark vault --", description=__doc__)
    parser.add_argument("--rounds", type=int, choices=range(1, 6), default=3)
    parser.add_argument("--plot", type=pathlib.Path, metavar="FILE", help="write a chart as SVG")
    arguments = parser.parse_args()
    if arguments.plot and (arguments.plot.is_dir() or not arguments.plot.parent.is_dir()):
        parser.error(f"--plot: {arguments.plot} is not a file in an existing folder")
    print(subprocess.check_output(["vault", "version"], text=True), end="")
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        [region] = stack.enter_context(linked(folder, [US], 3))
        vault = stack.enter_context(vault_cluster(folder))
        pauses = measure_pauses(region, vault, arguments.rounds)
        rates = measure_rates(region, vault, arguments.rounds)
    print(f"{'requests per second':28} Meridian    Vault   ratio")
    for operation, servers in rates.items():
        meridian, other = servers["Meridian"], servers["Vault"]
        print(f"{operation:28} {meridian:8.0f} {other:8.0f} {meridian / other:7.1f}")
    print("seconds until a key is created again")
    for fault, servers in pauses.items():
        meridian, other = servers["Meridian"], servers["Vault"]
        print(f"{fault:28} {meridian:8.2f} {other:8.2f} {other / meridian:7.1f}")
    if arguments.plot:
        arguments.plot.write_text(plot(rates))


if __name__ == "__main__":
    wrk_load.run(main)
