"""HTTPS, the names of headers, requests from web pages, and errors about Regions."""

import json
import socket
import ssl

import pytest
from botocore.exceptions import SSLError

from console_requests import exchange
from kms_checks import refused
from local_cluster import REGIONS

BROWSER_ASKS = {
    "Access-Control-Request-Method": "POST",
    "Access-Control-Request-Headers": "authorization,x-amz-date,x-amz-target",
}


@pytest.fixture
def trusted(cluster, monkeypatch) -> str:
    """The URL of the cluster over HTTPS; clients trust the authority that the cluster names."""
    monkeypatch.setenv("AWS_CA_BUNDLE", cluster.ca_file)
    return cluster.tls_gateway


def test_all_services_over_https(client_for, account, trusted):
    for region in REGIONS:
        kms = client_for(account, region, endpoint=trusted)
        key = kms.create_key()["KeyMetadata"]["Arn"]
        assert key.split(":")[3] == region
        ciphertext = kms.encrypt(KeyId=key, Plaintext=b"hello")["CiphertextBlob"]
        assert kms.decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"hello"
    assert (
        client_for(account, service="sts", endpoint=trusted).get_caller_identity()["Account"]
        == account
    )
    assert client_for(account, service="iam", endpoint=trusted).list_users()["Users"] == []


def test_https_needs_the_authority(client_for, account, cluster):
    with pytest.raises(SSLError, match="certificate verify failed"):
        client_for(account, endpoint=cluster.tls_gateway).list_keys()


def test_hosts_in_the_certificate(cluster):
    context = ssl.create_default_context(cafile=cluster.ca_file)

    def connect(host: str):
        with socket.create_connection(("127.0.0.1", cluster.tls_port), timeout=10) as connection:
            context.wrap_socket(connection, server_hostname=host).close()

    for host in ("localhost", "127.0.0.1", "::1", "kms.us-east-1.amazonaws.com"):
        connect(host)
    with pytest.raises(ssl.SSLCertVerificationError):
        connect("sts.us-east-1.amazonaws.com")


def test_a_key_only_for_https(client_for, kms, account, trusted):
    statements = [
        {
            "Effect": "Allow",
            "Principal": {"AWS": f"arn:aws:iam::{account}:root"},
            "Action": "kms:*",
            "Resource": "*",
        },
        {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "kms:Encrypt",
            "Resource": "*",
            "Condition": {"Bool": {"aws:SecureTransport": "false"}},
        },
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    key = kms.create_key(Policy=policy)["KeyMetadata"]["KeyId"]
    client_for(account, endpoint=trusted).encrypt(KeyId=key, Plaintext=b"hello")
    with refused("AccessDeniedException"):
        kms.encrypt(KeyId=key, Plaintext=b"hello")


def test_names_of_headers(wire):
    _, headers, _ = wire.send(wire.signed("ListKeys"))
    assert {"Content-Length", "Content-Type", "Date", "x-amzn-RequestId"} <= set(headers.keys())


def test_web_pages_of_this_machine(wire):
    """The access keys are public, so pages of other machines may not use the cluster."""
    here, elsewhere = {"Origin": "http://localhost:3000"}, {"Origin": "https://example.com"}
    status, headers, body = wire.send({**here, **BROWSER_ASKS}, b"", "OPTIONS")
    assert (status, body) == (200, b"")
    assert headers["Access-Control-Allow-Origin"] == "*"
    assert headers["Access-Control-Allow-Headers"] == BROWSER_ASKS["Access-Control-Request-Headers"]
    for request in (wire.signed("ListKeys"), wire.signed("ListKeys", secret="wrong"), {}):
        assert wire.send({**request, **here})[1]["Access-Control-Allow-Origin"] == "*"
        status, headers, _ = wire.send({**request, **elsewhere})
        assert (status, headers["Access-Control-Allow-Origin"]) == (403, None)
    assert wire.send({**elsewhere, **BROWSER_ASKS}, b"", "OPTIONS")[0] == 403


def test_a_region_that_the_cluster_lacks(client_for, account, cluster):
    valid = f"Valid regions here: {', '.join(REGIONS)}. To add Regions, use `meridian dev --regions`."
    with refused(
        "InvalidSignatureException",
        f"Credential should be scoped to a valid region, not 'sa-east-1'. {valid}",
    ):
        client_for(account, "sa-east-1").list_keys()
    with refused("InvalidSignatureException") as caught:
        port = cluster.ports["us-west-2"]
        client_for(account, "us-east-1", endpoint=f"http://127.0.0.1:{port}").list_keys()
    message = caught.value.response["Error"]["Message"]
    assert message.endswith(
        f"Valid regions here: us-west-2. Use {cluster.gateway} to reach every Region in this cluster."
    )


def test_a_browser_is_pointed_to_the_console(cluster):
    browser = {"Accept": "text/html,application/xhtml+xml"}
    redirected = exchange(f"{cluster.gateway}/", "GET", headers=browser)
    assert (redirected.status, redirected.headers["Location"]) == (303, "/console/")

    # The port of a single Region has no console.
    url = f"http://127.0.0.1:{cluster.ports['us-west-2']}/"
    page, other = exchange(url, "GET", headers=browser), exchange(url, "GET")
    assert page.headers["Content-Type"].startswith("text/html")
    assert "meridian console" in page.text
    assert "meridian console" not in other.text
    assert page.status == other.status == 405
