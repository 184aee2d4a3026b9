"""Several Regions of one deployment, each with the operations of `OwnDeployment`."""

import contextlib
import json
import pathlib
import shutil
from collections.abc import Iterator, Sequence

import botocore.config
import botocore.exceptions
import pytest
from botocore.client import BaseClient

import aws_clients
from local_cluster import is_ready_at
from own_deployment import Json, OwnDeployment, eventually, meridian, run, without_seal
from processes import binary, wait_until

US, EU, WEST = "us-east-1", "eu-west-1", "us-west-2"


class OwnRegion(OwnDeployment):
    """A Region in a deployment that exists."""

    def __init__(self, files: pathlib.Path, region: str, nodes: int) -> None:
        self.locate(files.parent / region, files, region)
        self.folder.mkdir()
        self.read_access_key()
        self.nodes = range(1, nodes + 1)

    def status(self, node: int = 1) -> Json:
        def ask() -> Json | None:
            done = run("status", "--json", f"--region={self.region}", self.socket(node))
            return json.loads(done.stdout)[0] if done.stdout else None

        return wait_until(ask, f"the status of {self.region}")

    def await_links(self) -> None:
        def is_idle(link: Json) -> bool:
            return link["outgoing"]["connected"] and link["outbox"] == 0 and "peerNodes" in link

        wait_until(
            lambda: all(map(is_idle, self.status()["links"])), f"the links of {self.region}", 60
        )

    def await_identity_record(self) -> None:
        wait_until(lambda: self.status().get("identities", {}).get("record"), "the first record")

    def await_voters(self, *nodes: int) -> None:
        def voters() -> list[int]:
            return [it["node"] for it in self.status(nodes[0])["nodes"] if it["isVoter"]]

        wait_until(lambda: voters() == list(nodes), f"the voters {nodes}", 60)

    def assert_stopped(self, cause: str, node: int = 1) -> None:
        self.await_output(f"aren't serving requests, because {cause}", node)
        assert not is_ready_at(f"127.0.9.{node}", self.port)
        with pytest.raises(botocore.exceptions.ClientError) as refusal:
            self.kms(node).list_keys()
        assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] in {500, 503}

    def client(self, service: str, key: Sequence[str] | None = None) -> BaseClient:
        return aws_clients.client(self.url(), self.region, key or self.access_key, service)

    def accepts(self, key: Sequence[str]) -> bool:
        code = error_of(self.client("sts", key).get_caller_identity)
        assert code in {None, "InvalidClientTokenId", "ExpiredToken"}, code
        return code is None

    def primary(self, key_id: str) -> str:
        described = eventually(lambda: self.kms().describe_key(KeyId=key_id))["KeyMetadata"]
        return described["MultiRegionConfiguration"]["PrimaryKey"]["Region"]

    def share_key(self, *others: "OwnRegion") -> str:
        key_id = eventually(lambda: self.kms().create_key(MultiRegion=True))["KeyMetadata"]["KeyId"]
        for other in others:
            self.kms().replicate_key(KeyId=key_id, ReplicaRegion=other.region)
            other.encrypt(key_id)
        self.await_links()
        return key_id

    def encrypt(self, key_id: str) -> Json:
        return eventually(lambda: self.kms().encrypt(KeyId=key_id, Plaintext=b"kept"))

    def rotate(self, key_id: str) -> Json:
        """Returns a message that only the new material decrypts."""

        def count() -> int:
            return len(self.kms().list_key_rotations(KeyId=key_id)["Rotations"])

        before = count()
        eventually(lambda: self.kms().rotate_key_on_demand(KeyId=key_id))
        wait_until(lambda: count() > before, "the rotation")
        return self.encrypt(key_id)

    def set_aside(self, name: str, *nodes: int) -> None:
        """Stops nodes, and takes their disks out."""
        self.kill(*nodes)
        for node in nodes:
            self.file("data", node).rename(self.file(name, node))

    def put_back(self, name: str, *nodes: int) -> None:
        for node in nodes:
            shutil.rmtree(self.file("data", node), ignore_errors=True)
            self.file(name, node).rename(self.file("data", node))


def error_of(call) -> str | None:
    try:
        call()
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]
    return None


def initialized(
    folder: pathlib.Path,
    names: Sequence[str],
    nodes: int,
    admin: str,
    *options: str,
    default_failover: bool = False,
) -> list[OwnRegion]:
    """Creates the files. `admin` are lines for the section of that name.

    Failover is manual, unless `options` has `--failover` or the test asks for the default.
    """
    # Version 0.4.0, which needs no flag for the seal, has manual failover anyway.
    if without_seal(binary()) and not default_failover and "--failover" not in options:
        options += ("--failover=false",)
    files = folder / "deployment"
    shape = [f"--regions={','.join(names)}", f"--nodes-per-region={nodes}", "--data-dir=data"]
    places = ["--address={region}-{node}:7700", f"--directory={files}", "--plain-http"]
    meridian("deployment", "init", *without_seal(binary()), *shape, *places, *options)
    regions = [OwnRegion(files, name, nodes) for name in names]
    for file in files.glob("*/node-*/meridian.toml"):
        text = file.read_text()
        for region in regions:
            for node in region.nodes:
                text = text.replace(f"{region.region}-{node}:7700", region.address(node))
        file.write_text(text + (f"\n[admin]\n{admin}\n" if admin else ""))
    return regions


def linked(
    folder: pathlib.Path, names: Sequence[str] = (US, EU), nodes: int = 1, admin: str = ""
) -> contextlib.AbstractContextManager[list[OwnRegion]]:
    """Creates the Regions, and starts them."""
    return started(initialized(folder, names, nodes, admin))


@contextlib.contextmanager
def started(regions: list[OwnRegion]) -> Iterator[list[OwnRegion]]:
    try:
        for region in regions:
            for node in region.nodes:
                region.spawn(node)
        for region in regions:
            for node in region.nodes:
                region.await_ready(node)
        for region in regions:
            region.await_links()
        if len(regions) > 1:
            for region in regions:
                region.await_identity_record()
        yield regions
    except BaseException:
        for region in regions:
            print(region.log()[-5000:], run("status", region.socket()).stdout)
        raise
    finally:
        for region in regions:
            region.kill(*region.processes)
    assert not any("panicked" in region.log() for region in regions)
