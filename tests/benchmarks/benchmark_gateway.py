"""Measures Encrypt at three nodes: directly, through the gateway, and through HAProxy.

cargo benchmark gateway
"""

import argparse
import contextlib
import os
import pathlib
import re
import statistics
import tempfile

import wrk_load
from gateway_process import gateway, http
from local_cluster import free_ports
from own_deployment import eventually
from own_regions import US, linked
from paths import ROOT
from processes import running

ROUNDS = 7
SECONDS = 4


@contextlib.contextmanager
def haproxy(folder: pathlib.Path, nodes: list[str]):
    """deploy/haproxy.cfg for one Region, without TLS."""
    port = free_ports(1)
    text = (ROOT / "deploy/haproxy.cfg").read_text()
    text = text.replace("0.0.0.0:7600 ssl crt gateway.pem", f"127.0.0.1:{port}")
    text = re.sub(r".*(ssl verify|server .*eu-west-1:7600).*\n| sni str\(.*\)", "", text)
    for number, url in enumerate(nodes, 1):
        text = text.replace(f"node-{number}.{US}:7600", url.removeprefix("http://"))
    (folder / "haproxy.cfg").write_text(text)
    url, command = f"http://127.0.0.1:{port}", ["haproxy", "-q", "-f", folder / "haproxy.cfg"]
    with running(folder / "haproxy.log", *command, until=lambda: http(f"{url}/healthz")):
        yield url


def rate(url: str, key: list[str], key_id: str) -> float:
    members = {"KeyId": key_id, "Plaintext": "aGVsbG8="}
    return wrk_load.measure(wrk_load.signed(url, US, key, "Encrypt", members), SECONDS).per_second


def main() -> None:
    argparse.ArgumentParser(prog="cargo benchmark gateway --", description=__doc__).parse_args()
    os.environ["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
    os.environ["MERIDIAN_API__DANGER_ALLOW_FAULTS"] = "true"
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        [us] = stack.enter_context(linked(folder, [US], 3))
        nodes = [us.url(node) for node in us.nodes]
        key_id = eventually(us.kms().create_key)["KeyMetadata"]["KeyId"]
        ways = {
            "one node directly": nodes[0],
            "HAProxy": stack.enter_context(haproxy(folder, nodes)),
            "gateway": stack.enter_context(gateway(folder, {US: nodes})),
            "gateway that accepts faults": stack.enter_context(
                gateway(folder, {US: nodes}, "--danger-allow-faults")
            ),
        }
        rates = {name: [] for name in ways}
        for _ in range(ROUNDS):
            for name, url in ways.items():
                rates[name].append(rate(url, us.access_key, key_id))
    for name, measured in rates.items():
        median = statistics.median(measured)
        print(f"{name:28} {median:8.0f} per second ({min(measured):.0f} to {max(measured):.0f})")


if __name__ == "__main__":
    wrk_load.run(main)
