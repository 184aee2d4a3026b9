"""The KMS provider for Kubernetes. tests/packages has the test with a real API server."""

import base64
import json
import pathlib
import socket
from collections.abc import Iterator

import grpc
import pytest
from meridian_kms import Cluster

from own_deployment import run
from paths import ROOT
from plugin_process import Plugin, running_plugin
from processes import wait_until

US = "us-east-1"
EU = "eu-west-1"
KEY = "mrk-0123456789abcdef0123456789abcdef"
SEED = ROOT / "config/seed.toml"
SECRET = b"the seed of the API server's keys"
# A busy machine must not look like a lost Region.
PATIENT = "--timeout=60000ms"


@pytest.fixture
def local() -> Iterator[Cluster]:
    with Cluster([US, EU], seed=SEED) as local:
        yield local


@pytest.fixture
def plugin(local: Cluster, tmp_path: pathlib.Path) -> Iterator[Plugin]:
    options = [
        f"--key-id=arn:aws:kms:{US}:000000000000:key/{KEY}",
        f"--replica={EU}={local.endpoint_url}",
        PATIENT,
    ]
    with running_plugin(tmp_path, local.environment, *options) as plugin:
        yield plugin
    assert not any(form in plugin.log.read_bytes() for form in (SECRET, base64.b64encode(SECRET)))


def test_the_stored_format(local: Cluster, plugin: Plugin) -> None:
    stored = plugin.encrypt(SECRET)
    decrypted = local.kms().decrypt(
        CiphertextBlob=stored[1], EncryptionContext={"meridian": "kubernetes"}
    )
    assert (
        stored[3].decode() == f"arn:aws:kms:*:000000000000:key/{KEY}#{decrypted['KeyMaterialId']}"
    )
    assert plugin.call("Status", {}) == {1: b"v2", 2: b"ok", 3: stored[3]}
    assert plugin.socket.stat().st_mode & 0o777 == 0o600


def test_the_authority_of_requests_is_ignored(plugin: Plugin) -> None:
    for plugin.authority in ("/run/meridian/kms.sock", "run%2Fmeridian%2Fkms.sock", "localhost"):
        assert plugin.health() == "ok"
    with socket.socket(socket.AF_UNIX) as stranger:
        stranger.connect(str(plugin.socket))
        stranger.sendall(b"GET / HTTP/1.1\r\n\r\n")
        wait_until(lambda: "does not use HTTP/2" in plugin.log.read_text(), "the warning")


def test_a_rotation_changes_the_key_id(local: Cluster, plugin: Plugin) -> None:
    before = plugin.encrypt(SECRET)
    local.kms().rotate_key_on_demand(KeyId=KEY)
    wait_until(lambda: plugin.key_id() != before[3], "another key ID")
    assert plugin.encrypt(SECRET)[3] == plugin.key_id()
    assert plugin.decrypt(before) == SECRET


def test_a_replica_replaces_a_lost_region(local: Cluster, plugin: Plugin) -> None:
    before = plugin.encrypt(SECRET)
    local.stop_region(US)
    assert plugin.key_id() == before[3]
    assert plugin.decrypt(before) == SECRET
    meanwhile = plugin.encrypt(b"meanwhile")
    local.stop_region(EU)
    assert all(region in plugin.health() for region in (US, EU))
    with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
        plugin.decrypt(before)
    local.start_region(US)
    assert plugin.decrypt(meanwhile) == b"meanwhile"
    assert "switched to another server" in plugin.log.read_text()


def test_a_replica_does_not_replace_a_disabled_key(local: Cluster, plugin: Plugin) -> None:
    before = plugin.encrypt(SECRET)
    local.kms().disable_key(KeyId=KEY)
    assert "DisabledException" in plugin.health()
    with pytest.raises(grpc.RpcError, match="DisabledException"):
        plugin.decrypt(before)
    local.kms().enable_key(KeyId=KEY)
    statement = {"Principal": "*", "Resource": "*"}
    statements = [
        statement | {"Effect": "Allow", "Action": "kms:*"},
        statement | {"Effect": "Deny", "Action": "kms:Decrypt"},
    ]
    local.kms().put_key_policy(KeyId=KEY, Policy=json.dumps({"Statement": statements}))
    with pytest.raises(grpc.RpcError, match="AccessDeniedException"):
        plugin.decrypt(before)
    local.kms().schedule_key_deletion(KeyId=KEY)
    assert "pending replica deletion" in plugin.health()


def test_servers_that_never_respond(local: Cluster, tmp_path: pathlib.Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        options = [
            f"--key-id={KEY}",
            *[f"--endpoint=http://127.0.0.1:{silent.getsockname()[1]}"] * 3,
        ]
        with running_plugin(tmp_path, local.environment, *options, "--timeout=100ms") as plugin:
            assert "timed out" in plugin.health()
        replica = f"--replica={EU}={local.endpoint_url}"
        with running_plugin(
            tmp_path, local.environment, *options, replica, "--timeout=8000ms"
        ) as plugin:
            assert plugin.health() == "ok"


def test_a_moved_alias_and_new_credentials_need_no_restart(
    local: Cluster, tmp_path: pathlib.Path
) -> None:
    file = tmp_path / "credentials"
    text = "[default]\naws_access_key_id = test\naws_secret_access_key = "
    file.write_text(text + "wrong")
    with running_plugin(
        tmp_path, local.environment, "--key-id=alias/orders", f"--credentials-file={file}", PATIENT
    ) as plugin:
        assert "InvalidSignature" in plugin.health()
        file.write_text(text + "test")
        before = plugin.encrypt(SECRET)
        other = local.kms().create_key()["KeyMetadata"]["KeyId"]
        local.kms().update_alias(AliasName="alias/orders", TargetKeyId=other)
        assert other.encode() in plugin.key_id()
        assert plugin.decrypt(before) == SECRET
        local.kms().update_alias(AliasName="alias/orders", TargetKeyId=KEY)
        assert plugin.key_id() == before[3] + b"#2"


def test_other_data_is_not_decrypted(local: Cluster, plugin: Plugin) -> None:
    own = plugin.encrypt(SECRET)
    foreign = local.kms().encrypt(KeyId=KEY, Plaintext=SECRET)["CiphertextBlob"]
    for change in (
        {1: foreign},
        {1: own[1][:-1]},
        {1: b""},
        {3: b"other"},
        {3: own[3].replace(b"mrk-0", b"mrk-1")},
    ):
        with pytest.raises(grpc.RpcError, match="FAILED_PRECONDITION"):
            plugin.decrypt(own | change)


def test_mistakes_in_the_arguments(
    local: Cluster, plugin: Plugin, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in local.environment.items():
        monkeypatch.setenv(name, value)
    listen = f"--listen=unix://{plugin.socket}"
    for message, *options in [
        ("stop the other plugin", listen),
        ("not a socket", f"--listen=unix://{plugin.log}"),
        ("abstract socket", "--listen=unix:///@kms"),
        ("must be unix://", "--listen=127.0.0.1:1"),
        ("multi-Region key", listen, f"--replica={EU}={local.endpoint_url}"),
        ("requires HTTPS", listen, "--endpoint=http://0.0.0.0:1"),
    ]:
        done = run("kms-plugin", "--key-id=alias/orders", *options)
        assert done.returncode != 0 and message in done.stderr, done.stderr
    assert plugin.health() == "ok"
