"""A `meridian dev` cluster as a child process: started, waited for, stopped, its log kept for the failure report."""

import contextlib
import http.client
import json
import pathlib
import random
import re
import socket
import time

from attestation_authority import Authority
from processes import await_start, binary, kill, spawn, stop, wait_until

REGIONS = ("us-east-1", "us-west-2", "eu-west-1", "cn-north-1")
NODES = 3

# Blocks of ports below those that Linux gives to outgoing connections. The Rust tests use the same ones.
PORT_BLOCKS = range(10_240, 32_768, 16)
_CLAIMS = []

# Warnings and errors of ours fail the run: a healthy cluster has nothing to warn of. Openraft's own warnings are about
# timers that a busy machine misses.
ALARMING = re.compile(r"\bpanicked at\b|\b(WARN|ERROR)\s+meridian")
EXPECTED = re.compile(
    r"file seal|seal .*file|root key|plain HTTP|without TLS|dev(elopment)? credentials|nearly full",
    re.IGNORECASE,
)
ANSI = re.compile(r"\x1b\[[0-9;]*m")


def wait_for_every_node(condition, what, seconds=30.0):
    """Waits until `condition`, which sends one request to a local cluster, is true on every node of the Region.

    Requests go to the nodes in turn, and a rotation or another Region's change reaches them one by one.
    """
    wait_until(lambda: all(condition() for _ in range(NODES)), what, seconds)


def catch_up(kms):
    """Makes every node apply the changes that don't wait for it, such as a new event rule or quota."""
    for _ in range(NODES):
        kms.list_keys(Limit=1)


def is_ready(port):
    """Whether /readyz answers 200 on this port."""
    return is_ready_at("127.0.0.1", port)


def is_ready_at(host, port):
    """Whether /readyz answers 200 there."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=5)) as connection:
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError:
            return False


def is_waiting_at(host: str, port: int) -> bool:
    """Whether the node there has its Region's data, but is waiting for the other Regions."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=5)) as connection:
        try:
            connection.request("GET", "/readyz")
            [node] = json.load(connection.getresponse())["regions"][0]["nodes"]
        except (OSError, ValueError):
            return False
    return bool(node["fresh"] and not node["greeted"])


def await_later_second() -> None:
    """Backup names and audit records have whole seconds, so only this puts them in order."""
    later = time.time() + 1.5
    wait_until(lambda: time.time() > later, "a later second")


def free_ports(count):
    """The first of `count` free TCP ports in a row, which no other test gets until this process ends.

    A process claims a block of ports by holding the UDP port with the first number of the block.
    """
    assert count <= PORT_BLOCKS.step
    for first in random.SystemRandom().sample(PORT_BLOCKS, len(PORT_BLOCKS)):
        with contextlib.suppress(OSError), contextlib.ExitStack() as held:
            claim = held.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            claim.bind(("127.0.0.1", first))
            for port in range(first, first + count):
                with socket.socket() as probe:
                    probe.bind(("", port))
            _CLAIMS.append(held.pop_all())
            return first
    raise AssertionError(f"found no {count} free ports in a row")


class LocalCluster:
    """Four Regions of three nodes, one of them in another partition; `gateway` serves all of them, `ports[region]` one.

    `tls_gateway` serves all of them over HTTPS, with a certificate by the authority in `ca_file`.

    Twelve nodes in one process starve beside the clusters of other tests. Pass fewer `regions`, or mark the test `timed`.
    """

    def __init__(self, folder: pathlib.Path, *options, regions=REGIONS):
        self.regions = regions
        self.log_path = folder / "meridian.log"
        self.folder = folder
        self.options = options
        self.process = None
        self.first_port = None
        self.authority = Authority()

    @property
    def gateway(self):
        return f"http://127.0.0.1:{self.first_port}"

    @property
    def tls_port(self) -> int:
        return self.first_port + 1 + len(self.regions)

    @property
    def tls_gateway(self) -> str:
        return f"https://127.0.0.1:{self.tls_port}"

    @property
    def ca_file(self) -> str:
        """What the cluster tells its clients to trust."""
        return re.search(r'AWS_CA_BUNDLE="(.+?)"', self.log_path.read_text())[1]

    @property
    def ports(self):
        return {region: self.first_port + 1 + index for index, region in enumerate(self.regions)}

    def start(self):
        """Starts and waits until every Region is ready."""
        self.first_port = free_ports(2 * (1 + len(self.regions)))
        self._spawn()
        try:
            await_start(self.process, self._is_up, self.log_path)
        except AssertionError:
            kill(self.process)
            raise

    def _spawn(self):
        command = [
            binary(), "dev", *self.options, "--nodes-per-region", str(NODES),
            "--listen", f"127.0.0.1:{self.first_port}", "--regions", ",".join(self.regions),
            "--tls", "--tls-port", str(self.tls_port), "--tls-name", "kms.us-east-1.amazonaws.com",
            "--attestation-root", "attestation-root.pem",
        ]
        (self.folder / "attestation-root.pem").write_bytes(self.authority.root_pem)
        self.process = spawn(self.log_path, *command, cwd=self.folder)

    def _is_up(self):
        return all(is_ready(port) for port in (self.first_port, *self.ports.values()))

    def stop(self):
        """Asks the cluster to stop as an operator would; it must do so in time and report success."""
        stop(self.process, self.log_path)

    def log_tail(self, lines=60):
        """The end of the log, for a failure report."""
        if not self.log_path.exists():
            return "(no log)"
        return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-lines:])

    def alarming_lines(self):
        """Lines of the log that a healthy cluster does not write."""
        lines = ANSI.sub("", self.log_path.read_text(errors="replace")).splitlines()
        return [line for line in lines if ALARMING.search(line) and not EXPECTED.search(line)]
