"""The deployment of `deploy/docker-compose.yml`, started under a name of its own and always taken down again.

Ports are picked by the engine, and change when a container starts again; so they are asked for whenever needed.
"""

import configparser
import io
import os
import pathlib
import shlex
import subprocess
import tarfile

import boto3
import botocore.config
import botocore.exceptions
import yaml
from botocore.client import BaseClient

from local_cluster import is_ready
from processes import wait_until

FILE = pathlib.Path(__file__).parents[2] / "deploy" / "docker-compose.yml"
REGIONS = ("us-east-1", "us-west-2", "eu-west-1")
NODES = (1, 2, 3)
START_SECONDS = 180


class Deployment:
    """Three Regions of three nodes in containers. Failover is manual, unless a test asks for the default."""

    def __init__(self, *, default_failover=False):
        self.default_failover = default_failover
        self.project = f"meridian-test-{os.getpid()}"
        # The file runs with its defaults, except for the name of the image and the ports.
        self.environment = {
            name: value for name, value in os.environ.items() if name == "MERIDIAN_IMAGE" or not name.startswith("MERIDIAN_")
        }
        for region in REGIONS:
            for node in NODES:
                self.environment[f"MERIDIAN_PORT_{region.upper().replace('-', '_')}_{node}"] = "0"
        self.environment["MERIDIAN_PORT"] = "0"
        self.credentials = None
        self.containers = {}

    def compose(self, *arguments, check=True):
        """Runs docker-compose, or whatever MERIDIAN_COMPOSE names, and returns its output."""
        program = shlex.split(os.environ.get("MERIDIAN_COMPOSE", "docker compose"))
        command = [*program, "--project-name", self.project, "--file", str(FILE), *arguments]
        return self.run(command, check)

    def docker(self, *arguments):
        """Runs docker and returns its output."""
        return self.run(["docker", *arguments])

    def run(self, command, check=True):
        """Runs a program and returns its output."""
        done = subprocess.run(
            command, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False
        )
        assert not check or done.returncode == 0, f"{shlex.join(command)}\n{done.stdout}\n{done.stderr}"
        return done.stdout.strip()

    def start(self):
        """Starts everything that does not run and waits until every node is ready."""
        if self.credentials is None:
            self.choose_failover()
        self.compose("up", "--detach", "--no-build")
        self.containers.clear()
        for region in REGIONS:
            self.wait_ready(region)
        self.credentials = self.read_credentials()
        for region in REGIONS:
            wait_until(lambda region=region: self.knows_administrator(region), f"the administrator in {region}", START_SECONDS)

    def choose_failover(self):
        """Creates the files for manual failover. The service `init` then finds and keeps them."""
        if not self.default_failover:
            arguments = yaml.safe_load(FILE.read_text())["services"]["init"]["command"]
            self.compose("run", "--rm", "-T", "init", *arguments, "--failover=false")

    def stop(self):
        """Removes containers, networks and volumes."""
        self.compose("down", "--volumes", "--remove-orphans", "--timeout", "10", check=False)

    def logs(self):
        """The end of every container's log."""
        return self.compose("logs", "--no-color", "--tail", "40", check=False)

    def container(self, service):
        """The id of a service's container, running or not."""
        if not self.containers:
            # Compose labels what it makes; asking it for each container by itself takes a second a time.
            form = '{{.Label "com.docker.compose.service"}} {{.ID}}'
            project = f"label=com.docker.compose.project={self.project}"
            listed = self.docker("ps", "--all", "--filter", project, "--format", form)
            self.containers = dict(line.split() for line in listed.splitlines())
        return self.containers[service]

    def node(self, region, node):
        """The id of a node's container."""
        return self.container(f"{region}-node-{node}")

    def operate(self, region, *arguments, node=1):
        """What `meridian ...` prints in a node's container."""
        command = ["docker", "exec", self.node(region, node), "/meridian", *arguments]
        if arguments[0] == "status":
            command.append(f"--region={region}")
        # These exit with 3 while something is down, and the tests read their output.
        return self.run(command, check={"status", "lost-changes"}.isdisjoint(arguments))

    def port(self, region, node):
        """The published port of a node, or None while it has none."""
        published = self.run(["docker", "port", self.node(region, node), "7600/tcp"], check=False)
        return int(published.splitlines()[0].rpartition(":")[2]) if published else None

    def gateway(self):
        """The URL of the gateway, once every Region is ready there."""
        address = self.docker("port", self.container("gateway"), "7600/tcp").splitlines()[0]
        wait_until(lambda: is_ready(int(address.rpartition(":")[2])), "the gateway", START_SECONDS)
        return f"http://{address}"

    def is_ready(self, region, node):
        port = self.port(region, node)
        return port is not None and is_ready(port)

    def wait_ready(self, region, nodes=NODES):
        """Waits until these nodes answer /readyz."""
        for node in nodes:
            wait_until(lambda node=node: self.is_ready(region, node), f"node {node} of {region}", START_SECONDS)

    def read_credentials(self):
        """The administrator's access key that `init` has made."""
        parser = configparser.ConfigParser()
        parser.read_string(self.read_file(self.container("init"), "/deployment/admin/credentials"))
        return dict(parser["default"])

    def read_file(self, container: str, path: str) -> str:
        """A file of a container or of its volumes; there is no shell in it that could show one."""
        archive = subprocess.run(
            ["docker", "cp", f"{container}:{path}", "-"], stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=True
        ).stdout
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            return files.extractfile(files.getmembers()[0]).read().decode()

    def write_file(self, container: str, path: str, text: str) -> None:
        """Replaces a file of a container's volumes, for the user that nodes run as."""
        folder, _, name = path.rpartition("/")
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as files:
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode, entry.uid, entry.gid = len(text.encode()), 0o600, 65532, 65532
            files.addfile(entry, io.BytesIO(text.encode()))
        # The containers of the deployment are read-only, and the engine writes into none of those.
        image = self.docker("inspect", "--format", "{{.Image}}", container)
        writer = self.docker("create", "--volumes-from", container, image)
        command = ["docker", "cp", "-", f"{writer}:{folder}"]
        subprocess.run(command, input=archive.getvalue(), capture_output=True, timeout=60, check=True)
        self.docker("rm", writer)

    def knows_administrator(self, region):
        """Whether the administrator, whom the home Region makes, has arrived in a Region."""
        try:
            self.kms(region).list_keys(Limit=1)
        except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError):
            return False
        return True

    def kms(self, region, node=1):
        """A boto3 client of one node, as the administrator."""
        return self.client("kms", region, node=node)

    def client(self, service: str, region: str, credentials: dict[str, str] | None = None, node: int = 1) -> BaseClient:
        """A boto3 client of one node; without credentials, as the administrator."""
        return boto3.client(
            service,
            region_name=region,
            endpoint_url=f"http://127.0.0.1:{self.port(region, node)}",
            config=botocore.config.Config(
                connect_timeout=5, read_timeout=20, retries={"mode": "standard", "total_max_attempts": 5}
            ),
            **(credentials or self.credentials),
        )
