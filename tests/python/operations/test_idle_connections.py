"""Servers with the usual limit of 1,024 open files, and more idle connections than that."""

import contextlib
import pathlib
import re
import resource
import shlex
import socket
import ssl

import pytest

from aws_clients import client
from gateway_process import gateway, http
from local_cluster import free_ports
from own_deployment import REGION, deployed, eventually, meridian
from processes import announced, binary, wait_until

IDLE = 1_100


@pytest.fixture
def ulimit(tmp_path, monkeypatch):
    """Returns a function that sets the limit of every `meridian` that starts afterwards."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    if before[1] < 6 * IDLE:
        pytest.skip("the test itself needs more open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(before[0], 6 * IDLE), before[1]))

    def limit(options):
        script = tmp_path / "limited"
        script.write_text(f'#!/bin/sh\nulimit {options}\nexec {shlex.quote(binary())} "$@"\n')
        script.chmod(0o700)
        monkeypatch.setenv("MERIDIAN_BIN", str(script))

    yield limit
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@contextlib.contextmanager
def idle_connections(*addresses, sources=1):
    """Opens IDLE connections to each HOST:PORT, from this many loopback addresses."""
    with contextlib.ExitStack() as held:
        for address in addresses:
            host, port = address.removeprefix("http://").split(":")
            for number in range(IDLE):
                source = (f"127.0.8.{1 + number % sources}", 0)
                held.enter_context(socket.create_connection((host, int(port)), 20, source))
        yield


def assert_encrypts(url, key=("test", "test")):
    kms = client(url, REGION, key, timeout=20)
    key_id = eventually(kms.create_key)["KeyMetadata"]["KeyId"]
    eventually(lambda: kms.encrypt(KeyId=key_id, Plaintext=b"served"))


def test_the_soft_limit_is_raised(tmp_path, ulimit):
    ulimit("-S -n 1024")
    with deployed(tmp_path) as own:
        limits = pathlib.Path(f"/proc/{own.processes[1].pid}/limits").read_text()
    assert int(re.search(r"Max open files +(\d+)", limits)[1]) >= 6 * IDLE


def test_a_node_keeps_its_files_and_serves_every_port(tmp_path, ulimit):
    ulimit("-n 1024")
    first = free_ports(3)
    private, monitoring, admin = (f"127.0.9.1:{first + offset}" for offset in range(3))
    with deployed(tmp_path, start=False) as own:
        own.configure(f"[[vpc_endpoints]]\nvpc_endpoint_id = 'vpce-1'\nlisten = '{private}'")
        own.settings |= {"MERIDIAN_MONITORING__LISTEN": monitoring, "MERIDIAN_ADMIN__LISTEN": admin}
        own.start(1)
        with idle_connections(own.url(), sources=4), idle_connections(private, monitoring, admin, own.address(1)):
            assert_encrypts(own.url(), own.access_key)
            assert_encrypts(f"http://{private}", own.access_key)
            wait_until(lambda: http(f"http://{monitoring}/readyz"), "the monitoring port")
            own.backup("with-idle-connections.backup")
            meridian("status", f"--connect={admin}", f"--operator={own.files}/admin", f"--region={REGION}")
            assert_handshake_begins(own.address(1))
        assert "Too many open files" not in own.log()


def assert_handshake_begins(address):
    """The node shows its certificate, which no public CA has issued."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), 4) as connection, pytest.raises(ssl.SSLError):
        ssl.create_default_context().wrap_socket(connection, server_hostname=host)


def test_a_gateway_keeps_reaching_its_nodes(tmp_path, ulimit):
    ulimit("-n 1024")
    with deployed(tmp_path, start=False) as own:
        own.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[localhost]"
        own.start(1)
        with gateway(tmp_path, {REGION: [own.url()]}) as url, idle_connections(url):
            assert_encrypts(url, own.access_key)
    assert "Too many open files" not in (tmp_path / "gateway.log").read_text()


@pytest.mark.timed
def test_a_local_cluster_serves_past_idle_connections(tmp_path, ulimit):
    ulimit("-n 1024")
    with announced(tmp_path, "dev", "--ephemeral", "--listen=127.0.0.1:0") as ready:
        url = ready["endpointUrl"]
        with idle_connections(url):
            assert_encrypts(url)
    assert "Too many open files" not in (tmp_path / "dev.log").read_text()
