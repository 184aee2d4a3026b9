"""Regions for tests that use both the APIs and the commands of operators."""

import contextlib
import json
import pathlib
from collections.abc import Callable, Iterator
from typing import Any

from botocore.client import BaseClient

import aws_clients
from local_cluster import catch_up, free_ports, is_ready
from own_deployment import REGION, Json, OwnDeployment, meridian
from processes import binary, running

ClientFor = Callable[..., BaseClient]


def client_at(url: str, service: str, key: str, secret: str, region: str = REGION) -> BaseClient:
    """The client tries each request once, and leaves the checks of parameters to the server."""
    return aws_clients.client(url, region, (key, secret), service, parameter_validation=False)


def node_client(own: OwnDeployment, service: str, node: int = 1) -> BaseClient:
    """A client of the administrator at one node."""
    return client_at(own.url(node), service, *own.access_key)


def policy(*statements: Json) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allow(action: str | list[str], resource: str = "*", **members: object) -> Json:
    return {"Effect": "Allow", "Action": action, "Resource": resource} | members


def allow_account(account: str, action: str = "kms:*") -> Json:
    return allow(action, Principal={"AWS": f"arn:aws:iam::{account}:root"})


def new_key(kms: BaseClient, **request: object) -> str:
    """Returns the ARN."""
    return kms.create_key(**request)["KeyMetadata"]["Arn"]


def all_pages(call: Callable[..., Json], member: str, token: str, **request: object) -> list[Any]:
    found = []
    while True:
        answer = call(**request)
        found.append(answer[member])
        if not answer.get(token):
            return found
        request[token] = answer[token]


class User:
    """A new user with these statements in the inline policy `own`."""

    def __init__(self, client_for: ClientFor, account: str, name: str, *statements: Json) -> None:
        iam = client_for(account, service="iam")
        self.arn = iam.create_user(UserName=name)["User"]["Arn"]
        if statements:
            iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
        made = iam.create_access_key(UserName=name)["AccessKey"]
        self.access_key, self.secret = made["AccessKeyId"], made["SecretAccessKey"]
        self.client_for = client_for

    def client(self, service: str = "kms") -> BaseClient:
        return self.client_for(self.access_key, service=service, secret=self.secret)


class VirtualRegions:
    """`meridian dev` with a virtual clock. Requests go to the three nodes of a Region in turn."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.port = free_ports(3)
        self.data = folder / "data"

    def client(
        self, account: str, region: str = REGION, service: str = "kms", secret: str = "test"
    ) -> BaseClient:
        return client_at(f"http://127.0.0.1:{self.port}", service, account, secret, region)

    def advance(self, step: str) -> None:
        """Moves the clock, and makes each node of the first Region know it."""
        meridian("clock", "advance", step, "--data-dir", self.data)
        catch_up(self.client("test"))

    def place(self, region: str = REGION) -> list[str]:
        """The flags of a command for one Region."""
        return [f"--socket={self.data}/admin.sock", f"--region={region}"]


@contextlib.contextmanager
def virtual_regions(
    folder: pathlib.Path, *options: str, regions: str = REGION
) -> Iterator[VirtualRegions]:
    dev, log = VirtualRegions(folder), folder / "meridian.log"
    command = [binary(), "dev", "--clock=virtual", f"--regions={regions}"]
    command += [f"--listen=127.0.0.1:{dev.port}", *options]
    with running(log, *command, until=lambda: is_ready(dev.port), cwd=folder):
        yield dev
    assert "panicked" not in log.read_text()
