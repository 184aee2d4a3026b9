"""A deployment of node processes that a test may damage, operated with the commands of operators."""

import concurrent.futures
import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import botocore.config
import botocore.exceptions
from botocore.client import BaseClient

import aws_clients
from exit_codes import accepted_codes
from local_cluster import free_ports, is_ready_at, is_waiting_at
from processes import await_start, binary, kill, spawn, wait_until

CONVERTED_FORMAT = 16
REGION = "us-east-1"
Json = dict[str, Any]


def run(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [binary(), *map(str, arguments)]
    return subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
        start_new_session=True,
    )


def meridian(*arguments: object, fails: str | None = None) -> str:
    """Returns the output. With `fails`, the command must end with this error."""
    done = run(*arguments)
    assert done.returncode in accepted_codes(arguments, fails), done.stdout + done.stderr
    assert (fails or "") in done.stderr, done.stderr
    return done.stdout + done.stderr


@functools.cache
def without_seal(program: object) -> tuple[str, ...]:
    """The arguments of `deployment init` for plaintext root keys. Version 0.4.0 needs none."""
    flag = "--danger-test-deployment"
    usage = subprocess.check_output([str(program), "deployment", "init", "--help"], text=True)
    return (flag,) if flag in usage else ()


def eventually(call: Callable[[], Json]) -> Json:
    """Repeats a request until it succeeds."""

    def attempt() -> Json | None:
        with contextlib.suppress(botocore.exceptions.ClientError):
            return call()

    return wait_until(attempt, "a successful request")


class OwnDeployment:
    """One Region. Node n has the address 127.0.9.n."""

    def __init__(
        self, folder: pathlib.Path, nodes: int = 1, region: str = REGION, api: str = "--plain-http"
    ) -> None:
        self.locate(folder, folder / "deployment", region)
        self.init = [
            "deployment",
            "init",
            f"--directory={self.files}",
            f"--regions={region}",
            f"--nodes-per-region={nodes}",
            f"--address={self.address('{node}')}",
            "--data-dir=data",
            *without_seal(binary()),
            api,
        ]
        meridian(*self.init)
        self.read_access_key()

    def locate(self, folder: pathlib.Path, files: pathlib.Path, region: str) -> None:
        self.folder, self.files, self.region = folder, files, region
        self.port = free_ports(2)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.settings: dict[str, str] = {}
        self.recovery_key = f"--recovery-key={self.files}/ca/recovery.key"

    def read_access_key(self) -> None:
        self.access_key = [
            (self.files / "ca" / name).read_text() for name in ("admin.id", "admin.secret")
        ]

    def address(self, node: int | str) -> str:
        return f"127.0.9.{node}:{self.port + 1}"

    def url(self, node: int = 1) -> str:
        return f"http://127.0.9.{node}:{self.port}"

    def file(self, name: str, node: int = 1) -> pathlib.Path:
        return self.files / self.region / f"node-{node}" / name

    def config(self, node: int = 1) -> str:
        return f"--config={self.file('meridian.toml', node)}"

    def socket(self, node: int = 1) -> str:
        return f"--socket={self.folder}/{node}.sock"

    def configure(self, text: str, node: int = 1) -> None:
        with self.file("meridian.toml", node).open("a") as file:
            file.write(f"\n{text}\n")

    def spawn(self, node: int = 1) -> None:
        own = {
            "MERIDIAN_API__LISTEN": f"127.0.9.{node}:{self.port}",
            "MERIDIAN_PEER__LISTEN": re.search(
                'advertise = "(.+)"', self.file("meridian.toml", node).read_text()
            )[1],
            "MERIDIAN_ADMIN__SOCKET": f"{self.folder}/{node}.sock",
        }
        self.processes[node] = spawn(
            self.folder / "nodes.log", binary(), "node", self.config(node), env=os.environ | own | self.settings
        )

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.spawn(node)
        for node in nodes:
            self.await_ready(node)

    def found_anyway(self) -> None:
        """Lets the empty node 1 found its Region, although that may have had data."""

        def has_founded() -> bool:
            return is_ready_at("127.0.9.1", self.port) or not run(*resume).returncode

        resume = ("region", "resume", "--yes", self.socket())
        wait_until(has_founded, "the empty Region")

    def start_anyway(self) -> None:
        self.spawn(1)
        self.found_anyway()
        self.await_ready(1)

    def await_ready(self, node: int = 1) -> None:
        """Waits until the node serves clients, or only an operator can make it."""

        def is_ready() -> bool:
            return is_ready_at(f"127.0.9.{node}", self.port)

        def has_started() -> bool:
            return is_ready() or self.needs_admission(node)

        await_start(self.processes[node], has_started, self.folder / "nodes.log")
        if is_ready():
            eventually(self.kms(node).list_keys)

    def needs_admission(self, node: int = 1) -> bool:
        """Whether the Region was restored, and refuses clients until an operator acts."""
        if not is_waiting_at(f"127.0.9.{node}", self.port):
            return False
        risks = run("status", f"--region={self.region}", self.socket(node)).stdout
        return "requests are refused until" in risks and "take a few seconds" not in risks

    def serve_unadmitted(self, *nodes: int) -> None:
        """Starts a restored Region, and lets it serve before its admission."""
        self.start(*nodes)
        self.command("region", "resume", "--yes", node=nodes[0])
        for node in nodes:
            self.await_ready(node)

    def await_output(self, text: str, node: int = 1) -> None:
        wait_until(lambda: text in run("status", f"--region={self.region}", self.socket(node)).stdout, text)

    def await_conversion(self) -> None:
        """Waits until a leader has converted the state, which is the first thing that it does."""

        def is_converted() -> bool:
            done = run("status", "--json", f"--region={self.region}", self.socket())
            status = json.loads(done.stdout)[0] if done.stdout else {}
            return bool(status.get("leader")) and status["format"] >= CONVERTED_FORMAT

        wait_until(is_converted, "the conversion")

    def kill(self, *nodes: int) -> None:
        kill(*[self.processes.pop(node) for node in nodes])

    def lose(self, *nodes: int) -> None:
        self.kill(*nodes)
        for node in nodes:
            shutil.rmtree(self.file("data", node))

    def renew_files(self, *nodes: int) -> None:
        """Gives the nodes the secret that they deleted after their first start, as on new machines."""
        for node in nodes:
            shutil.copy(self.files / "ca/admin.secret", self.file("admin.secret", node))

    def command(self, *arguments: object, node: int = 1, fails: str | None = None) -> str:
        only_here = [f"--region={self.region}"] if arguments[0] == "status" else []
        return meridian(*arguments, *only_here, self.socket(node), fails=fails)

    def status(self, node: int = 1) -> Json:
        return json.loads(self.command("status", "--json", node=node))[0]

    def backup(self, name: str, *options: str) -> pathlib.Path:
        self.command("backup", "create", self.folder / name, *options)
        return self.folder / name

    def await_restorable(self, keys: int, node: int = 1) -> None:
        """No request waits for a backup on the node's own disk, so a test must."""

        def passes_drill() -> bool:
            drill = run("backup", "drill", "--dry-run", "--json", self.config(node), self.recovery_key)
            if drill.returncode != 0:
                return False
            report = json.loads(drill.stdout)
            return report.get("continuous", report)["keys"] == keys

        wait_until(passes_drill, f"a backup with {keys} keys", 60)

    def restore(self, file: pathlib.Path, *options: str, fails: str | None = None) -> str:
        return meridian(
            "node",
            "restore",
            file,
            self.config(),
            self.recovery_key,
            "--yes",
            *options,
            fails=fails,
        )

    def log(self) -> str:
        return "".join(file.read_text() for file in self.folder.glob("nodes.log"))

    def kms(self, node: int = 1) -> BaseClient:
        return self.node_client("kms", node)

    def node_client(self, service: str, node: int = 1) -> BaseClient:
        return aws_clients.client(self.url(node), self.region, self.access_key, service)

    def message(self, node: int = 1) -> Json:
        """Encrypts with a new key."""
        kms = self.kms(node)
        return kms.encrypt(
            KeyId=eventually(kms.create_key)["KeyMetadata"]["KeyId"], Plaintext=b"kept"
        )

    def assert_decrypts(self, message: Json, node: int = 1) -> None:
        kms = self.kms(node)
        assert (
            eventually(lambda: kms.decrypt(CiphertextBlob=message["CiphertextBlob"]))["Plaintext"]
            == b"kept"
        )


@contextlib.contextmanager
def deployed(folder: pathlib.Path, nodes: int = 1, start: bool = True) -> Iterator[OwnDeployment]:
    own = OwnDeployment(folder, nodes)
    try:
        if start:
            own.start(*range(1, nodes + 1))
        yield own
    except BaseException:
        print(own.log()[-6000:])
        raise
    finally:
        own.kill(*own.processes)
    assert "panicked" not in own.log()


def join(own: OwnDeployment, node: int, *command: object, at: int = 1) -> None:
    """Starts a node as soon as the command has made its files."""
    options = [f"--address={own.address(node)}", f"--directory={own.files}", "--timeout=60s"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done = pool.submit(own.command, "member", *command or ["add"], node, *options, node=at)
        wait_until(own.file("meridian.toml", node).exists, "the files of the node")
        own.spawn(node)
        assert f"Node {node} is now a voter" in done.result()


def seal(own: OwnDeployment, *arguments: object, fails: str | None = None) -> str:
    place = [f"--directory={own.files}", f"--region={REGION}"]
    return meridian("deployment", "slot", *place, *arguments, fails=fails)
