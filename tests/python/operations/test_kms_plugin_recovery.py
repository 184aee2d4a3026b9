"""The KMS provider for Kubernetes, with a first Region that is busy, empty or out of date."""

import contextlib
import http.client
import http.server
import json
import pathlib
import threading
from collections.abc import Iterator

import grpc
import pytest
from meridian_kms import Cluster
from test_kms_plugin import EU, KEY, PATIENT, SECRET, SEED, US

from plugin_process import Plugin, running_plugin
from processes import wait_until


class Address(http.server.ThreadingHTTPServer):
    """The address of a Region. It answers with `errors`, and then passes requests to `cluster`."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), Forwarding)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.cluster = cluster
        self.errors: list[tuple[int, str]] = []


class Forwarding(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Address

    def do_POST(self) -> None:
        status, body = self.result(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def result(self, request: bytes) -> tuple[int, bytes]:
        if self.server.errors:
            status, code = self.server.errors.pop()
            return status, json.dumps({"__type": code}).encode()
        host = self.server.cluster.endpoint_url.removeprefix("http://")
        with contextlib.closing(http.client.HTTPConnection(host)) as connection:
            connection.request("POST", "/", request, dict(self.headers))
            response = connection.getresponse()
            return response.status, response.read()


@pytest.fixture(scope="module")
def rotated() -> Iterator[Cluster]:
    with Cluster([US, EU], seed=SEED) as cluster:
        cluster.kms().rotate_key_on_demand(KeyId=KEY)
        replica = cluster.kms(EU)
        wait_until(lambda: replica.list_key_rotations(KeyId=KEY)["Rotations"], "the rotation")
        yield cluster


@pytest.fixture(scope="module")
def restored() -> Iterator[Cluster]:
    """The same key before its rotation."""
    with Cluster([US, EU], seed=SEED) as cluster:
        yield cluster


@pytest.fixture
def first(rotated: Cluster) -> Iterator[Address]:
    with Address(rotated) as address:
        threading.Thread(target=address.serve_forever, args=[0.02]).start()
        yield address
        address.shutdown()


def plugin_of(
    folder: pathlib.Path, first: Address, replica: Cluster | None = None
) -> contextlib.AbstractContextManager[Plugin]:
    options = [f"--key-id={KEY}", f"--endpoint={first.url}", PATIENT]
    if replica:
        options.append(f"--replica={EU}={replica.endpoint_url}")
    return running_plugin(folder, first.cluster.environment, *options)


def test_a_replica_replaces_an_empty_region(
    tmp_path: pathlib.Path, first: Address, rotated: Cluster
) -> None:
    with plugin_of(tmp_path, first, rotated) as plugin, Cluster(US) as empty:
        before = plugin.encrypt(SECRET)
        first.cluster = empty
        assert plugin.decrypt(before) == SECRET
        assert plugin.call("Status", {}) == {1: b"v2", 2: b"ok", 3: before[3]}
        assert "NotFoundException" in plugin.log.read_text()
        first.errors = [(400, "UnrecognizedClientException")]
        assert plugin.decrypt(before) == SECRET


def test_a_replica_replaces_a_region_from_an_old_backup(
    tmp_path: pathlib.Path, first: Address, rotated: Cluster, restored: Cluster
) -> None:
    with plugin_of(tmp_path, first, rotated) as plugin:
        before = plugin.encrypt(SECRET)
        first.cluster = restored
        assert plugin.decrypt(before) == SECRET
        assert plugin.key_id() == plugin.encrypt(SECRET)[3] == before[3]
    with plugin_of(tmp_path, first, rotated) as restarted:
        assert restarted.key_id() == before[3]
        assert restarted.decrypt(before) == SECRET


def test_a_former_version_gets_a_new_key_id_if_no_server_has_another(
    tmp_path: pathlib.Path, first: Address, rotated: Cluster, restored: Cluster
) -> None:
    first.cluster = restored
    with plugin_of(tmp_path, first) as plugin:
        oldest = plugin.encrypt(SECRET)
        first.cluster = rotated
        assert plugin.key_id() != oldest[3]
        first.cluster = restored
        assert plugin.call("Status", {}) == {1: b"v2", 2: b"ok", 3: oldest[3] + b"#2"}
        again = plugin.encrypt(b"again")
        assert again[3] == oldest[3] + b"#2"
        assert [plugin.decrypt(it) for it in (oldest, again)] == [SECRET, b"again"]


def test_the_later_version_returns_with_its_server(
    tmp_path: pathlib.Path, first: Address, restored: Cluster
) -> None:
    with plugin_of(tmp_path, first, restored) as plugin:
        later = plugin.key_id()
        first.errors = [(500, "KMSInternalException")] * 100
        assert not plugin.key_id().startswith(later)
        first.errors = []
        wait_until(lambda: plugin.key_id() == later + b"#2", "the later version")


def test_transient_errors_of_the_only_server_are_retried(
    tmp_path: pathlib.Path, first: Address
) -> None:
    throttled = (400, "ThrottlingException")
    with plugin_of(tmp_path, first) as plugin:
        stored = plugin.encrypt(SECRET)
        for error in [throttled, (429, ""), (500, "KMSInternalException")]:
            first.errors = [error]
            assert plugin.decrypt(stored) == SECRET
            first.errors = [error]
            assert plugin.health() == "ok"
        first.errors = [throttled] * 6
        with pytest.raises(grpc.RpcError, match="UNAVAILABLE(?s:.*)ThrottlingException"):
            plugin.decrypt(stored)
        assert len(first.errors) == 1
