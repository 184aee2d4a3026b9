"""New deployments serve HTTPS, with certificates that the commands of operators maintain."""

import concurrent.futures
import pathlib
import socket
import ssl
from collections.abc import Iterator

import pytest

from own_deployment import OwnDeployment, meridian
from processes import wait_until

NAME = "kms.us-east-1.example"


@pytest.fixture
def own(tmp_path: pathlib.Path) -> Iterator[OwnDeployment]:
    own = OwnDeployment(tmp_path, api="--api-name=kms.{region}.example")
    yield own
    own.kill(*own.processes)


def start(own: OwnDeployment) -> None:
    own.spawn()
    own.await_conversion()


def serial(
    own: OwnDeployment, host: str = NAME, node: int = 1, trusted: str = "admin/api-ca.pem"
) -> str:
    context = ssl.create_default_context(cafile=own.files / trusted)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with (
        socket.create_connection((f"127.0.9.{node}", own.port), 30) as plain,
        context.wrap_socket(plain, server_hostname=host) as secure,
    ):
        return secure.getpeercert()["serialNumber"]


def renew(own: OwnDeployment, *options: str) -> None:
    meridian("deployment", "renew-certificates", f"--directory={own.files}", *options)
    own.command("node", "reload")


def test_clients_keep_their_authority_until_it_is_removed(own: OwnDeployment) -> None:
    assert f'AWS_CA_BUNDLE="{own.files}/admin/api-ca.pem"' in meridian(*own.init)
    (own.files / "first.pem").write_text((own.files / "admin/api-ca.pem").read_text())
    start(own)
    (first,) = {serial(own, host) for host in (NAME, "127.0.9.1", "localhost")}
    with pytest.raises(ssl.SSLCertVerificationError):
        serial(own, trusted="admin/ca.pem")
    renew(own)
    assert serial(own, trusted="first.pem") != first
    (own.files / "ca/api-ca.pem").unlink()
    renew(own, "--api-name=new.example")
    serial(own, "new.example")
    with pytest.raises(ssl.SSLCertVerificationError):
        serial(own, "new.example", trusted="first.pem")


def test_an_added_node_gets_a_certificate(own: OwnDeployment) -> None:
    start(own)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        added = pool.submit(
            own.command, "member", "add", 2, f"--address={own.address(2)}", f"--directory={own.files}"
        )
        wait_until(own.file("meridian.toml", 2).exists, "the files of the node")
        own.spawn(2)
        added.result()
    assert serial(own, node=2) == serial(own, "127.0.9.2", 2) != serial(own)


def test_existing_deployments_and_foreign_certificates_are_not_changed(
    tmp_path: pathlib.Path,
) -> None:
    own = OwnDeployment(tmp_path)
    own.file("api.pem").write_text(own.file("node.pem").read_text())
    before = {name: own.file(name).read_text() for name in ("api.pem", "meridian.toml")}
    assert "HTTPS" not in meridian(*[it for it in own.init if it != "--plain-http"])
    meridian("deployment", "renew-certificates", f"--directory={own.files}")
    assert {name: own.file(name).read_text() for name in before} == before


def test_an_invalid_name_creates_nothing(tmp_path: pathlib.Path) -> None:
    meridian(
        "deployment",
        "init",
        f"--directory={tmp_path}",
        "--regions=us-east-1",
        "--api-name=https://kms",
        fails="must be a host name",
    )
    assert not any(tmp_path.iterdir())
