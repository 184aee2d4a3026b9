"""Passwords in URLs, and control characters in other people's text, stay out of the output."""

import pytest

from aws_clients import client
from gateway_process import gateway, http
from local_cluster import free_ports
from own_deployment import REGION, run
from processes import binary, running

PASSWORD = "hunter2"


@pytest.fixture
def url():
    """A URL with a password, at which nothing listens."""
    return f"http://ann:{PASSWORD}@127.0.0.1:{free_ports(1)}"


@pytest.mark.parametrize(
    "command",
    [
        "dev --ephemeral --upstream={url}/path",
        "dev --ephemeral --upstream={url}/a@b",
        "dev --openid-issuer={url}=keys.json",
        "dev --allow-webhook={url}",
        "dev {url}",
        f"gateway --nodes={REGION}={{url}},{{url}}",
        "gateway --nodes={url}",
        "fault list --endpoint={url}",
        "health --url={url}x",
        f"conformance --region={REGION} --endpoint={{url}}/path",
        "bench throughput --endpoint={url}/path",
        "chaos run region-lost --endpoint={url}/path",
        f"kms-plugin --key-id=k --listen=unix://{{folder}}/s --region={REGION} --endpoint={{url}}/path",
    ],
)
def test_errors_quote_no_password(command, url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    done = run(*command.format(url=url, folder=tmp_path).split())
    assert done.returncode != 0
    assert url.partition("@")[2] in done.stderr or "@b" in command, "the error is about something else"
    assert PASSWORD not in done.stdout + done.stderr


def test_help_shows_no_environment_values(url, monkeypatch):
    monkeypatch.setenv("MERIDIAN_DEV_UPSTREAM", url)
    page = run("dev", "--help").stdout
    assert "MERIDIAN_DEV_UPSTREAM" in page
    assert PASSWORD not in page


def test_a_gateway_shows_no_password(tmp_path, url):
    with gateway(tmp_path, {REGION: [url]}, "--danger-allow-faults", f"--upstream={url}") as address:
        sqs = client(address, REGION, ("test", "test"), "sqs")
        with pytest.raises(sqs.exceptions.ClientError, match="not reachable") as refusal:
            sqs.list_queues()
        metrics = http(f"{address}/metrics")[1]
    assert PASSWORD not in str(refusal.value) + metrics + (tmp_path / "gateway.log").read_text()


def test_a_local_cluster_shows_no_password(tmp_path, url):
    log = tmp_path / "dev.log"
    options = ["--listen=127.0.0.1:0", f"--regions={REGION}", "--nodes-per-region=1", f"--upstream={url}"]
    with running(log, binary(), "dev", *options, cwd=tmp_path, until=lambda: "other AWS services" in log.read_text()):
        assert PASSWORD not in log.read_text()


def test_control_characters_are_escaped(tmp_path):
    error = run("config", "check", f"--config={tmp_path}/\x1b[2J").stderr
    assert "\\u001b[2J" in error
    assert "\x1b" not in error
