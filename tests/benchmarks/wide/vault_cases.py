"""Times the operations of Vault's transit engine that match KMS operations."""

import contextlib
import json
import pathlib
from collections.abc import Callable, Iterator, Sequence

from own_deployment import Json
from vault_cluster import VaultCluster, vault_cluster
from wide import burst, key_specs
from wide.meter import DISTINCT, REPEATED, Load, Meter, key_generation_load
from wide.rows import Case, Timing
from wide.servers import Servers, new_name
from wrk_load import CONNECTIONS, PLAINTEXT, Request

#: The parameters for creating a key, by KMS key spec.
KEY_TYPES: dict[str, Json] = {
    key_specs.SYMMETRIC: {"type": "aes256-gcm96"},
    key_specs.ED25519: {"type": "ed25519"},
    **{f"ECC_NIST_P{bits}": {"type": f"ecdsa-p{bits}"} for bits in (256, 384, 521)},
    **{spec: {"type": spec.lower().replace("_", "-")} for spec in key_specs.RSA},
    **{spec: {"type": "hmac", "key_size": 64} for spec in key_specs.HMAC},
}
#: The parameters for signing, by KMS signing algorithm.
SIGNING: dict[str, Json] = {
    "RSASSA_PSS_SHA_256": {"signature_algorithm": "pss", "salt_length": "hash"},
    "RSASSA_PKCS1_V1_5_SHA_256": {"signature_algorithm": "pkcs1v15"},
    **{f"ECDSA_SHA_{bits}": {"hash_algorithm": f"sha2-{bits}"} for bits in (256, 384, 512)},
    "ED25519_SHA_512": {},
}


class Vault:
    """Requests go to the leader. Paths start with the engine's mount point."""

    def __init__(self, cluster: VaultCluster) -> None:
        self.cluster = cluster
        self.url = f"{cluster.url(cluster.leader())}/v1"
        self.meter = Meter(process.pid for process in cluster.processes.values())

    def get(self, path: str) -> Request:
        return Request(f"{self.url}/{path}", headers=self.cluster.headers)

    def post(self, path: str, body: Json) -> Request:
        return Request(f"{self.url}/{path}", "POST", json.dumps(body), self.cluster.headers)

    def call(self, path: str, body: Json) -> Json:
        return self.cluster.insist(path, body)["data"]

    def key(self, spec: str = key_specs.SYMMETRIC) -> str:
        """Returns the name of a shared key. Creating a key that already exists has no effect."""
        self.cluster.insist(f"transit/keys/{spec}", KEY_TYPES[spec])
        return spec

    def new_keys(self, count: int, mount: str = "transit") -> list[str]:
        """Returns the paths of the keys."""
        paths = [f"{mount}/keys/{new_name()}" for _ in range(count)]
        burst.send([self.post(path, {}) for path in paths], count, CONNECTIONS)
        return paths


@contextlib.contextmanager
def three_vault_nodes(directory: pathlib.Path) -> Iterator[Vault]:
    with vault_cluster(directory) as cluster:
        yield Vault(cluster)


def batch_case(name: str, prepare: Callable[[Vault, int], Sequence[Request]], load: Load) -> Case:
    def measure(servers: Servers) -> Timing:
        vault = servers.get(three_vault_nodes)
        return vault.meter.measure(lambda count: prepare(vault, count), load)

    return Case(f"Vault {name}", measure)


def repeated_case(name: str, prepare: Callable[[Vault], Request]) -> Case:
    return batch_case(name, lambda vault, _: [prepare(vault)], REPEATED)


def key_case(endpoint: str, spec: str, body: Json, variant: str = "") -> Case:
    return repeated_case(
        f"{endpoint} {spec} {variant}".strip(),
        lambda vault: vault.post(f"transit/{endpoint}/{vault.key(spec)}", body),
    )


def encrypt(spec: str) -> Case:
    return key_case("encrypt", spec, {"plaintext": PLAINTEXT})


def with_ciphertext(endpoint: str, spec: str) -> Case:
    def prepare(vault: Vault) -> Request:
        key = vault.key(spec)
        ciphertext = vault.call(f"transit/encrypt/{key}", {"plaintext": PLAINTEXT})["ciphertext"]
        return vault.post(f"transit/{endpoint}/{key}", {"ciphertext": ciphertext})

    return repeated_case(f"{endpoint} {spec}", prepare)


def verify_output(endpoint: str, field: str, spec: str, body: Json, variant: str = "") -> Case:
    """Verifies the signature or HMAC that the endpoint returns in this field."""

    def prepare(vault: Vault) -> Request:
        key = vault.key(spec)
        request = body | {field: vault.call(f"transit/{endpoint}/{key}", body)[field]}
        assert vault.call(f"transit/verify/{key}", request)["valid"]
        return vault.post(f"transit/verify/{key}", request)

    return repeated_case(f"verify {spec} {variant}".strip(), prepare)


def sign_and_verify(spec: str, algorithm: str) -> tuple[Case, Case]:
    body = {"input": PLAINTEXT} | SIGNING[algorithm]
    sign = key_case("sign", spec, body, algorithm)
    return sign, verify_output("sign", "signature", spec, body, algorithm)


def hmac_and_verify(spec: str) -> tuple[Case, Case]:
    body = {"input": PLAINTEXT, "algorithm": spec.replace("HMAC_", "sha2-")}
    return key_case("hmac", spec, body), verify_output("hmac", "hmac", spec, body)


def data_key(kind: str) -> Case:
    return key_case(f"datakey/{kind}", key_specs.SYMMETRIC, {})


def random() -> Case:
    return repeated_case("random", lambda vault: vault.post("transit/random/32", {}))


def read_key(spec: str) -> Case:
    return repeated_case(f"read {spec}", lambda vault: vault.get(f"transit/keys/{vault.key(spec)}"))


def list_keys(count: int) -> Case:
    def prepare(vault: Vault) -> Request:
        mount = new_name()
        vault.cluster.insist(f"sys/mounts/{mount}", {"type": "transit"})
        vault.new_keys(count, mount)
        return vault.get(f"{mount}/keys?list=true")

    return repeated_case(f"list {count} keys", prepare)


def create_key(spec: str) -> Case:
    def prepare(vault: Vault, count: int) -> list[Request]:
        return [vault.post(f"transit/keys/{new_name()}", KEY_TYPES[spec]) for _ in range(count)]

    name = f"create {KEY_TYPES[spec]['type']}"
    return batch_case(name, prepare, key_generation_load(spec, DISTINCT))


def change_key(endpoint: str, body: Json) -> Case:
    def prepare(vault: Vault, count: int) -> list[Request]:
        return [vault.post(f"{path}/{endpoint}", body) for path in vault.new_keys(count)]

    return batch_case(endpoint, prepare, DISTINCT)
