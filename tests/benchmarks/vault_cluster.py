"""Three Vault servers with Raft storage, an audit file and the transit engine."""

import contextlib
import json
import pathlib
import subprocess
import uuid
from collections.abc import Iterator

from gateway_process import http
from local_cluster import free_ports
from processes import spawn, wait_until
from wrk_load import PLAINTEXT, Request

NODES = range(3)


class VaultCluster:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.port = free_ports(2 * len(NODES))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.unseal_key = ""
        self.headers: dict[str, str] = {}

    def url(self, node: int) -> str:
        return f"http://127.0.0.1:{self.port + 2 * node}"

    def call(self, path: str, body: object = None, node: int = 0) -> dict | None:
        """Returns None unless the request succeeds."""
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
        answer = http(f"{self.url(node)}/v1/{path}", method, data, self.headers)
        return json.loads(answer[1] or '{"done": true}') if answer and answer[0] < 300 else None

    def insist(self, path: str, body: object = None, node: int = 0) -> dict:
        return wait_until(lambda: self.call(path, body, node), f"{path} of Vault", 60)

    def spawn(self, node: int) -> None:
        data = self.folder / f"vault-{node}"
        data.mkdir(exist_ok=True)
        # HashiCorp recommends this multiplier for production. The default waits five times as long.
        raft = {"path": str(data), "node_id": str(node), "performance_multiplier": 1}
        settings = {
            "storage": {"raft": raft},
            "listener": [
                {"tcp": {"address": self.url(node).removeprefix("http://"), "tls_disable": True}}
            ],
            "api_addr": self.url(node),
            "cluster_addr": f"https://127.0.0.1:{self.port + 2 * node + 1}",
            "disable_mlock": True,
        }
        (data / "vault.json").write_text(json.dumps(settings))
        self.processes[node] = spawn(data / "vault.log", "vault", "server", f"-config={data}/vault.json")

    def start(self) -> None:
        for node in NODES:
            self.spawn(node)
        secrets = self.insist("sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.headers["X-Vault-Token"] = secrets["root_token"]
        self.unseal_key = secrets["keys"][0]
        self.unseal(0)
        self.insist("sys/health")
        for node in NODES[1:]:
            self.insist("sys/storage/raft/join", {"leader_api_addr": self.url(0)}, node)
            self.unseal(node)
        wait_until(lambda: self.voters() == len(NODES), "three voters of Vault", 90)
        audit = {"type": "file", "options": {"file_path": str(self.folder / "vault-audit.log")}}
        self.insist("sys/audit/file", audit)
        self.insist("sys/mounts/transit", {"type": "transit"})
        self.insist("transit/keys/key", {})

    def unseal(self, node: int) -> None:
        self.insist("sys/unseal", {"key": self.unseal_key}, node)

    def restart(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()
        self.spawn(node)
        self.unseal(node)
        self.insist("transit/keys/key", node=node)

    def creates_key_itself(self, node: int) -> bool:
        """A request that is forwarded to a frozen leader would hold the node up for 30 s."""
        headers = self.headers | {"X-Vault-No-Request-Forwarding": "true"}
        answer = http(f"{self.url(node)}/v1/transit/keys/{uuid.uuid4()}", "POST", b"{}", headers)
        return answer is not None and answer[0] < 300

    def voters(self) -> int:
        servers = self.insist("sys/storage/raft/configuration")["data"]["config"]["servers"]
        return sum(server["voter"] for server in servers)

    def leader(self) -> int:
        address = self.insist("sys/leader")["leader_address"]
        return next(node for node in NODES if self.url(node) == address)

    def requests(self) -> dict[str, Request]:
        """Returns requests to the leader, by the name of the same operation of KMS."""
        transit = f"{self.url(self.leader())}/v1/transit"
        plaintext = {"plaintext": PLAINTEXT}
        ciphertext = self.insist("transit/encrypt/key", plaintext)["data"]["ciphertext"]

        def post(path: str, body: object, has_new_path: bool = False) -> Request:
            url = f"{transit}/{path}"
            return Request(url, "POST", json.dumps(body), self.headers, has_new_path)

        return {
            "Encrypt": post("encrypt/key", plaintext),
            "Decrypt": post("decrypt/key", {"ciphertext": ciphertext}),
            "GenerateDataKey": post("datakey/plaintext/key", {}),
            "DescribeKey": Request(f"{transit}/keys/key", headers=self.headers),
            "CreateKey": post("keys/key-", {}, has_new_path=True),
        }


@contextlib.contextmanager
def vault_cluster(folder: pathlib.Path) -> Iterator[VaultCluster]:
    cluster = VaultCluster(folder)
    try:
        cluster.start()
        yield cluster
    finally:
        for process in cluster.processes.values():
            process.kill()
            process.wait()
