"""Regions of `meridian node` processes on this machine, made by `meridian cluster init`; any of them is killed and started again.

Each node has a loopback address of its own, and all of them the same two ports.
"""

import os
import pathlib
import subprocess

import boto3
import botocore.config

from local_cluster import free_ports, is_ready_at, wait_until

REGIONS = ("us-east-1", "us-west-2", "eu-west-1")
START_SECONDS = 120


class NodeCluster:
    """Three Regions of `nodes` nodes each, every node a process."""

    def __init__(self, folder: pathlib.Path, nodes=3):
        self.folder = folder
        self.nodes = range(1, nodes + 1)
        self.files = folder / "deployment"
        self.processes = {}
        self.api_port = free_ports(2)
        self.peer_port = self.api_port + 1

    def address(self, region, node):
        """The loopback address of a node."""
        return f"127.0.{REGIONS.index(region) + 1}.{node}"

    def init(self):
        """Makes certificates, root keys and configurations, as an operator does; then gives each node its address."""
        subprocess.run(
            [
                os.environ["MERIDIAN_BIN"], "cluster", "init", "--plain-http", f"--directory={self.files}", f"--regions={','.join(REGIONS)}",
                f"--nodes-per-region={len(self.nodes)}", "--address={region}-node-{node}:7700",
            ],
            stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=60,
        )
        every = [(region, node) for region in REGIONS for node in self.nodes]
        for region, node in every:
            path = self.files / region / f"node-{node}" / "meridian.toml"
            text = path.read_text()
            for other in every:
                text = text.replace(f'"{other[0]}-node-{other[1]}:7700"', f'"{self.address(*other)}:{self.peer_port}"')
            path.write_text(text)

    def start(self, regions=REGIONS):
        """Starts whatever of these Regions does not run, and waits until each node is ready."""
        for region in regions:
            for node in self.nodes:
                if (region, node) not in self.processes:
                    self.start_node(region, node)
        for region in regions:
            for node in self.nodes:
                self.wait_ready(region, node)

    def start_node(self, region, node):
        """Starts a node; does not wait for it."""
        address = self.address(region, node)
        environment = {
            **os.environ,
            "MERIDIAN_API__LISTEN": f"{address}:{self.api_port}",
            "MERIDIAN_PEER__LISTEN": f"{address}:{self.peer_port}",
            "MERIDIAN_NODE__DATA_DIR": str(self.folder / "data" / region / str(node)),
        }
        configuration = self.files / region / f"node-{node}" / "meridian.toml"
        with self.log(region, node).open("ab") as log:
            self.processes[region, node] = subprocess.Popen(
                [os.environ["MERIDIAN_BIN"], "node", f"--config={configuration}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, env=environment,
            )

    def wait_ready(self, region, node):
        """Waits until a node answers /readyz."""
        process = self.processes[region, node]

        def is_up():
            assert process.poll() is None, f"node {node} of {region} ended\n{self.log_tail(region, node)}"
            return is_ready_at(self.address(region, node), self.api_port)

        wait_until(is_up, f"node {node} of {region}", START_SECONDS)

    def kill(self, region, nodes=None):
        """Kills nodes of a Region, by default all of them, as `kill -9` does; they write nothing any more."""
        killed = [self.processes.pop((region, node)) for node in nodes or self.nodes if (region, node) in self.processes]
        for process in killed:
            process.kill()
        for process in killed:
            process.wait()

    def promote(self, region, lost):
        """Makes the replicas of a Region primaries in place of those of a lost one, as an operator does at one of its nodes."""
        socket = self.folder / "data" / region / "1" / "admin.sock"
        command = ["cluster", "promote", f"--region={region}", f"--from={lost}", "--yes", f"--socket={socket}"]
        done = subprocess.run(
            [os.environ["MERIDIAN_BIN"], *command], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    def stop(self):
        """Ends everything."""
        for region in REGIONS:
            self.kill(region)

    def log(self, region, node):
        """Where a node's output goes."""
        return self.folder / f"{region}-{node}.log"

    def log_tail(self, region, node, lines=40):
        """The end of the log of a node, for a failure report."""
        return "\n".join(self.log(region, node).read_text(errors="replace").splitlines()[-lines:])

    def panics(self):
        """Lines that no node ever writes, whatever happens to the others."""
        logs = [self.log(region, node) for region in REGIONS for node in self.nodes]
        lines = [line for log in logs if log.exists() for line in log.read_text(errors="replace").splitlines()]
        return [line for line in lines if "panicked at" in line]

    def kms(self, region, node=1):
        """A boto3 client of one node, as the administrator. It tries each request once: retrying is the test's business."""
        read = [(self.files / "ca" / name).read_text().strip() for name in ("admin.id", "admin.secret")]
        return boto3.client(
            "kms",
            region_name=region,
            endpoint_url=f"http://{self.address(region, node)}:{self.api_port}",
            aws_access_key_id=read[0],
            aws_secret_access_key=read[1],
            config=botocore.config.Config(
                connect_timeout=5, read_timeout=30, retries={"mode": "standard", "total_max_attempts": 1}
            ),
        )
