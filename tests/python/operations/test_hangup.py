"""SIGHUP to the gateway, the XKS proxy and the KMS plugin."""

import signal
import ssl

from cryptography import x509

from aws_clients import client
from gateway_process import gateway_process, http
from local_cluster import free_ports
from own_deployment import OwnDeployment, deployed, eventually, meridian
from own_regions import US, error_of
from processes import binary, running, wait_until
from tls_files import certificate

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}


def hang_up(process, log, expected):
    before = log.read_text().count(expected)
    process.send_signal(signal.SIGHUP)
    wait_until(
        lambda: process.poll() is not None or log.read_text().count(expected) > before, expected
    )
    assert process.poll() is None


def test_a_gateway_follows_the_replacement_of_the_api_ca(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", "[127.0.0.1]")
    us = OwnDeployment(tmp_path, api="--gateway-name=kms.example.com")
    files, ca, log = us.files / "gateway", us.files / "admin/api-ca.pem", tmp_path / "gateway.log"
    nodes = {US: [us.url().replace("http:", "https:")]}
    options = [f"--tls-certificate={files}/api.pem", f"--tls-key={files}/api.key"]
    options.append(f"--ca={files}/api-ca.pem")
    former = ssl.create_default_context(cafile=ca)
    us.spawn()
    try:
        with gateway_process(tmp_path, nodes, *options, context=former) as (url, process):
            eventually(client(url, US, us.access_key, verify=str(ca)).list_keys)

            (files / "api.key").write_text("damaged")
            hang_up(process, log, "the previous ones stay in use")
            assert http(f"{url}/healthz", context=former)

            valid = (files / "api.pem").read_bytes()
            certificate(files / "api.pem", "localhost", days=-1)
            hang_up(process, log, "the certificate has expired")
            expiry = x509.load_pem_x509_certificate(valid).not_valid_after_utc.timestamp()
            metrics = http(f"{url}/metrics", context=former)[1]
            assert f"certificate_expiry_timestamp_seconds {expiry:.0f}" in metrics
            (files / "api.pem").write_bytes(valid)

            (us.files / "ca/api-ca.pem").unlink()
            output = meridian("deployment", "renew-certificates", f"--directory={us.files}")
            assert f"api.pem, api.key and api-ca.pem to each gateway from {files}" in output
            hang_up(process, log, "the certificates were reloaded")
            assert http(f"{url}/healthz", context=former) is None
            kms = client(url, US, us.access_key, verify=str(ca))
            kms.list_keys()  # the node still has its former certificate

            us.kill(1)
            us.spawn()
            eventually(kms.list_keys)

            certificate(files / "api-ca.pem", "another-ca")
            hang_up(process, log, "the certificates were reloaded")
            assert error_of(kms.list_keys) == "ServiceUnavailableException"
    finally:
        us.kill(*us.processes)


def test_a_gateway_is_not_ready_while_its_certificate_has_expired(tmp_path):
    unverified = ssl.create_default_context()  # like a Kubernetes probe
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE
    pem = tmp_path / "gateway.pem"
    certificate(pem, "localhost", days=-1)
    options = [f"--tls-certificate={pem}", f"--tls-key={pem.with_suffix('.key')}"]
    with deployed(tmp_path, start=False) as us:
        us.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.1]"
        us.start(1)
        nodes = {US: [us.url()]}
        with gateway_process(tmp_path, nodes, *options, context=unverified) as (url, process):
            for path in ("/readyz", "/readyz/any", "/readyz/home"):
                code, body = http(url + path, context=unverified)[:2]
                assert code == 503 and '"certificateExpired":true' in body
            certificate(pem, "localhost")
            hang_up(process, tmp_path / "gateway.log", "the certificates were reloaded")
            wait_until(lambda: http(f"{url}/readyz", context=unverified)[0] == 200, "readiness")


def test_the_xks_proxy_reloads_its_certificate(tmp_path):
    port, log = free_ports(2), tmp_path / "proxy.log"
    certificate(tmp_path / "proxy.pem", "localhost")
    command = [binary(), "xks-proxy", f"--listen=127.0.0.1:{port}", f"--region={US}"]
    command += [f"--endpoint=http://127.0.0.1:{port + 1}", "--credential=proxy.json"]
    command += ["--tls-certificate=proxy.pem", "--tls-key=proxy.key"]
    settings = {"stops_cleanly": True, "cwd": tmp_path, "env": CREDENTIALS}
    with running(log, *command, until=lambda: "serving" in log.read_text(), **settings) as process:
        renewed = certificate(tmp_path / "proxy.pem", "localhost").read_text()
        hang_up(process, log, "the certificates were reloaded")
        assert ssl.get_server_certificate(("127.0.0.1", port)) == renewed


def test_the_kms_plugin_says_that_it_does_not_reload(tmp_path):
    log = tmp_path / "plugin.log"
    command = [binary(), "kms-plugin", f"--listen=unix://{tmp_path}/kms.sock", f"--region={US}"]
    command += [f"--endpoint=http://127.0.0.1:{free_ports(1)}", "--key-id=alias/a"]
    settings = {"stops_cleanly": True, "env": CREDENTIALS}
    with running(log, *command, until=lambda: "serving" in log.read_text(), **settings) as process:
        hang_up(process, log, "the plugin ignores SIGHUP")
