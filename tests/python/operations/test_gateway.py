"""`meridian gateway`, HAProxy, nginx and Caddy in front of node processes."""

import contextlib
import http.client as http_client
import http.server as http_server
import json
import os
import re
import shutil
import signal
import ssl
import threading

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import botocore.exceptions
import pytest

from aws_clients import client
from console_requests import Visitor
from gateway_process import Load, gateway, http
from local_cluster import free_ports
from own_deployment import OwnDeployment, eventually, meridian
from own_regions import EU, US, error_of, linked
from paths import ROOT
from processes import running, wait_until

CLIENT = "127.0.0.77"


@pytest.fixture(autouse=True)
def trust(monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", "[localhost]")


def urls(*regions):
    return {it.region: [it.url(node) for node in it.nodes] for it in regions}


def encrypt_from(source, url, key, key_id, context=None, headers=None):
    """Returns the status of an Encrypt from the address `source`."""
    body = json.dumps({"KeyId": key_id, "Plaintext": "aGk="})
    target = {"X-Amz-Target": "TrentService.Encrypt"}
    request = botocore.awsrequest.AWSRequest("POST", url, target, body)
    botocore.auth.SigV4Auth(botocore.credentials.Credentials(*key), "kms", US).add_auth(request)
    place = {"host": url.split("//")[1], "source_address": (source, 0)}
    connection = (
        http_client.HTTPSConnection(**place, context=context)
        if context
        else http_client.HTTPConnection(**place)
    )
    with contextlib.closing(connection):
        connection.request("POST", "/", body, dict(request.headers) | (headers or {}))
        return connection.getresponse().status


def key_for_secure_client(kms):
    """Returns a key with which only CLIENT may encrypt, and only over TLS."""
    denial = {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"}
    statements = [
        {"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"},
        denial | {"Condition": {"NotIpAddress": {"aws:SourceIp": CLIENT}}},
        denial | {"Condition": {"Bool": {"aws:SecureTransport": "false"}}},
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    return eventually(lambda: kms.create_key(Policy=policy))["KeyMetadata"]["KeyId"]


def test_requests_reach_their_region_and_the_current_home(tmp_path):
    with linked(tmp_path) as (us, eu), gateway(tmp_path, urls(eu, us)) as url:
        kms = {it: client(url, it, us.access_key) for it in (US, EU, "sa-east-1")}
        iam = client(url, EU, us.access_key, "iam")
        for region in (US, EU):
            assert f":{region}:" in eventually(kms[region].create_key)["KeyMetadata"]["Arn"]
        assert error_of(kms["sa-east-1"].list_keys) == "InvalidSignatureException"
        assert [http(f"{it.url()}/readyz/home")[0] for it in (us, eu)] == [200, 503]
        iam.create_user(UserName="first")
        revoked = iam.create_access_key(UserName="first")["AccessKey"]["AccessKeyId"]
        us.await_links()

        us.kill(1)
        wait_until(lambda: http(f"{url}/readyz")[0] == 503, "the loss of the Region")
        assert http(f"{url}/readyz/any")[0] == 200
        checks = [f"{url}/readyz", f"{url}/readyz/any", f"{eu.url()}/readyz"]
        assert [http(check, "OPTIONS")[0] for check in checks] == [503, 200, 200]
        assert error_of(kms[US].list_keys) == "ServiceUnavailableException"
        assert error_of(lambda: iam.create_user(UserName="second")) == "ServiceUnavailable"
        iam.get_user(UserName="first")
        iam.delete_access_key(UserName="first", AccessKeyId=revoked)
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        eventually(lambda: iam.create_user(UserName="second"))
        assert http(f"{eu.url()}/readyz/home")[0] == 200
        metrics = http(f"{url}/metrics")[1]
        assert f'meridian_gateway_node_ready{{node="{us.url()}"}} 0' in metrics
        assert "meridian_gateway_unanswered_requests_total 0" not in metrics


@pytest.mark.slow
def test_the_loss_of_any_node_fails_no_encrypt(tmp_path):
    with linked(tmp_path, [US], 3) as [us], gateway(tmp_path, urls(us)) as url:
        kms = client(url, US, us.access_key)
        key_id = eventually(kms.create_key)["KeyMetadata"]["KeyId"]
        with Load(kms, key_id) as load:
            for node in us.nodes:
                load.await_more()
                us.kill(node)
                eventually(kms.create_key)
                load.await_more()
                us.start(node)
            leader = us.processes[us.status()["leader"]]
            leader.send_signal(signal.SIGSTOP)
            load.await_more(300)


class Vanishing(http_server.BaseHTTPRequestHandler):
    """A ready node that closes the connection after it has read a request."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        flags = ["ready", "leaderKnown", "fresh", "recording", "greeted"]
        node = dict.fromkeys(["sealed", "superseded", "leader"], False) | dict.fromkeys(flags, True)
        node |= {"node": f"{US}/{self.server.server_port}", "homeMoves": 0}
        regions = [{"region": US, "ready": True, "nodes": [node]}]
        body = json.dumps({"ready": True, "regions": regions}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.received.append(self.headers["X-Amz-Target"].split(".")[1])
        self.close_connection = True

    def log_message(self, *_):
        pass


def test_only_requests_that_change_nothing_are_sent_twice(tmp_path):
    received = []
    with contextlib.ExitStack() as stack:
        nodes = []
        for _ in range(2):
            server = http_server.ThreadingHTTPServer(("127.0.0.1", 0), Vanishing)
            server.received = received
            threading.Thread(target=server.serve_forever, daemon=True).start()
            stack.callback(server.shutdown)
            nodes.append(f"http://127.0.0.1:{server.server_port}")
        kms = client(stack.enter_context(gateway(tmp_path, {US: nodes})), US)
        for call in (kms.create_key, kms.list_keys):
            assert error_of(call) == "ServiceUnavailableException"
    assert received == ["CreateKey", "ListKeys", "ListKeys"]


@pytest.fixture
def secure(tmp_path):
    """A node that serves HTTPS, with the files for a gateway."""
    us = OwnDeployment(tmp_path, api="--gateway-name=kms.example.com")
    us.https = us.url().replace("http:", "https:")
    us.ca = us.files / "gateway/api-ca.pem"
    us.context = ssl.create_default_context(cafile=us.ca)
    us.spawn()
    try:
        wait_until(lambda: http(f"{us.https}/readyz", context=us.context), "the node")
        us.key_id = key_for_secure_client(client(us.https, US, us.access_key, verify=str(us.ca)))
        yield us
    finally:
        us.kill(*us.processes)


def assert_policies_see_the_client(us, url):
    def status(source, place, headers=None):
        return encrypt_from(source, place, us.access_key, us.key_id, us.context, headers)

    forged = {"X-Meridian-Client": f"{CLIENT} https"}
    assert status(CLIENT, url) == 200
    assert status("127.0.0.78", url) == 400
    assert status("127.0.0.78", url, forged) == 400
    assert status("127.0.0.78", us.https, forged) == 503
    trail = "".join(file.read_text() for file in us.file("data/audit").glob("*.jsonl"))
    assert f'"sourceIPAddress":"{CLIENT}"' in trail


def test_policies_see_the_client_with_tls_on_both_sides(secure, tmp_path):
    files, nodes = secure.files / "gateway", {US: [secure.https]}
    before = (files / "api.pem").read_text()
    meridian("deployment", "renew-certificates", f"--directory={secure.files}")
    assert (files / "api.pem").read_text() != before
    tls = [f"--tls-certificate={files}/api.pem", f"--tls-key={files}/api.key"]
    with gateway(tmp_path, nodes, f"--ca={secure.ca}", *tls, context=secure.context) as url:
        assert_policies_see_the_client(secure, url)
    with gateway(tmp_path, nodes, f"--ca={secure.ca}") as url:
        assert encrypt_from(CLIENT, url, secure.access_key, secure.key_id) == 400
        too_long = http(url, "POST", b"x" * (2 << 20), {"X-Amz-Target": "TrentService.Encrypt"})
        assert too_long[0] == 413


@pytest.mark.slow
def test_haproxy_with_the_documented_settings(secure, tmp_path):
    if not shutil.which("haproxy"):
        pytest.skip("install haproxy")
    port, files = free_ports(1), secure.files / "gateway"
    (files / "gateway.pem").write_text(
        "".join((files / it).read_text() for it in ("api.pem", "api.key"))
    )
    text = (ROOT / "deploy/haproxy.cfg").read_text().replace("0.0.0.0:7600", f"127.0.0.1:{port}")
    for region in (US, EU):
        for node in (1, 2, 3):  # only the first one runs
            number = node if region == US else 3 + node
            text = text.replace(f"node-{node}.{region}:7600", f"127.0.9.{number}:{secure.port}")
    (files / "haproxy.cfg").write_text(re.sub(r"node-\d\.[\w-]+", "localhost", text))
    url = f"https://127.0.0.1:{port}"
    with running(files / "haproxy.log", "haproxy", "-f", "haproxy.cfg", cwd=files):
        wait_until(lambda: http(f"{url}/readyz", context=secure.context), "HAProxy")
        assert_policies_see_the_client(secure, url)
        settings = {"key": secure.access_key, "verify": str(secure.ca)}
        iam = client(url, US, service="iam", **settings)
        eventually(lambda: iam.create_user(UserName="first"))  # after the first checks
        assert error_of(client(url, EU, **settings).list_keys) == "503"
        presigned = client(url, US, service="sts", **settings).generate_presigned_url(
            "get_caller_identity", HttpMethod="GET"
        )
        assert http(presigned, context=secure.context)[0] == 200
        # Only the US has a node, which has no certificate yet and asks for a sign-in.
        for path, status in [("sns-certificates/{}.pem", 404), ("console/?region={}", 401)]:
            places = [f"{url}/{path.format(region)}" for region in (US, EU)]
            assert [http(place, context=secure.context)[0] for place in places] == [status, 503]


@contextlib.contextmanager
def reverse_proxy(program, us, upstream, edit=str):
    """Runs nginx or Caddy with the file from `deploy`, changed by `edit`. Yields the URL."""
    if not shutil.which(program):
        pytest.skip(f"install {program}")
    port, files = free_ports(2), us.files / "gateway"
    text = (ROOT / "deploy" / {"nginx": "nginx.conf", "caddy": "Caddyfile"}[program]).read_text()
    for old, new in {
        "node-1.us-east-1:7600": f"127.0.0.1:{port + 1}",  # this node is down
        "node-2.us-east-1:7600": upstream.removeprefix("https://"),
        "node-3.us-east-1:7600": upstream.removeprefix("https://"),
        "0.0.0.0:7600": f"127.0.0.1:{port}",
        "kms.example.com:7600 {": f":{port} {{\nbind 127.0.0.1",
        "kms.example.com": "localhost",
    }.items():
        text = text.replace(old, new)
    if program == "nginx":
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        paths = "".join(f"{kind}_temp_path temp;" for kind in kinds)
        main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
        before = f"{main} http {{ {paths}\n"
        text, command = f"{before}{text}}}", ["-p", files, "-e", "stderr", "-c", "proxy.conf"]
    else:
        # HTTP/3 would need the UDP port, with which `free_ports` reserves the TCP port.
        text = text.replace("admin off\n", "admin off\nservers {\nprotocols h1 h2\n}\n")
        command = ["run", "--adapter=caddyfile", "--config=proxy.conf"]
    (files / "proxy.conf").write_text(edit(text))
    url = f"https://127.0.0.1:{port}"

    def answers():
        """Three requests, so that the proxy notices the node that is down."""
        return all(http(f"{url}/healthz", context=us.context) == (200, "ok\n") for _ in range(3))

    settings = {"cwd": files, "env": {"PATH": os.environ["PATH"], "HOME": str(files)}}
    with running(files / f"{program}.log", program, *command, until=answers, **settings):
        yield url


@pytest.mark.slow
@pytest.mark.parametrize("program", ["nginx", "caddy"])
def test_reverse_proxies_with_the_documented_settings(secure, tmp_path, program):
    def assert_api_and_console_work(url):
        client(url, US, secure.access_key, verify=str(secure.ca)).create_key()
        visitor = Visitor(url, secure.context)
        visitor.sign_in(secure.access_key)
        assert visitor.is_signed_in()

    with reverse_proxy(program, secure, secure.https) as url:
        assert_policies_see_the_client(secure, url)
        assert_api_and_console_work(url)
    files = secure.files / "gateway"
    tls = [f"--tls-certificate={files}/api.pem", f"--tls-key={files}/api.key", f"--ca={secure.ca}"]
    with (
        gateway(tmp_path, {US: [secure.https]}, *tls, context=secure.context) as behind,
        reverse_proxy(program, secure, behind) as url,
    ):
        assert_api_and_console_work(url)


@pytest.mark.slow
@pytest.mark.parametrize("program", ["nginx", "caddy"])
def test_reverse_proxies_keep_session_tokens_out_of_their_logs(secure, tmp_path, program):
    files = secure.files / "gateway"
    tls = [f"--tls-certificate={files}/api.pem", f"--tls-key={files}/api.key", f"--ca={secure.ca}"]
    with contextlib.ExitStack() as upstream:
        behind = upstream.enter_context(
            gateway(tmp_path, {US: [secure.https]}, *tls, context=secure.context)
        )
        with reverse_proxy(program, secure, behind) as url:
            upstream.close()
            presigned = f"{url}/?X-Amz-Security-Token=secret-token"
            assert http(presigned, context=secure.context)[0] in (502, 503)
    assert "secret-token" not in (files / f"{program}.log").read_text()


@pytest.mark.slow
def test_errors_name_the_host_that_a_proxy_has_changed(secure):
    def with_default_host(text):
        return text.replace("proxy_set_header Host $http_host;", "")

    with reverse_proxy("nginx", secure, secure.https, with_default_host) as url:
        for service, call, code in [
            ("kms", "list_keys", "InvalidSignatureException"),
            ("sts", "get_caller_identity", "SignatureDoesNotMatch"),
        ]:
            through = client(url, US, secure.access_key, service, verify=str(secure.ca))
            with pytest.raises(botocore.exceptions.ClientError) as refusal:
                getattr(through, call)()
            error = refusal.value.response["Error"]
            assert error["Code"] == code
            assert error["Message"].startswith("The request signature we calculated does not match")
            assert "the Host header 'meridian' and the path '/'" in error["Message"]
        page = Visitor(url, secure.context).sign_in(secure.access_key)
        text = re.sub("<[^>]*>", "", page.text)
        assert page.status == 403
        assert f"The form came from {url}" in text
        assert "over HTTPS with the Host header meridian and the path /console/" in text


def test_servers_that_must_not_be_used_get_no_requests(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", "[192.0.2.0/24]")
    with linked(tmp_path, [US]) as [us], gateway(tmp_path, urls(us)) as url:
        assert error_of(client(url, US, us.access_key).list_keys) == "ServiceUnavailableException"
        assert "127.0.0.1 is not in api.trusted_gateways" in (tmp_path / "gateway.log").read_text()


def test_production_nodes_and_gateways_refuse_faults(tmp_path):
    stop = ["fault", "add", "stop", f"--target={US}"]
    with linked(tmp_path, [US]) as [us]:
        meridian(*stop, f"--endpoint={us.url()}", fails="set api.danger_allow_faults")
        assert http(f"{us.url()}/faults", "PUT", b"[]")[0] == 403
        assert http(f"{us.url()}/faults/recovery", "POST", b"{}")[0] == 403
        assert error_of(client(us.url(), US).list_keys) == "UnrecognizedClientException"
        with gateway(tmp_path, urls(us)) as url:
            meridian(*stop, f"--endpoint={url}", fails="start it with --danger-allow-faults")
        with gateway(tmp_path, urls(us), "--danger-allow-faults") as url:
            for fault in (stop, ["fault", "add", "error"]):
                meridian(*fault, f"--endpoint={url}", fails="set api.danger_allow_faults")
            assert (
                meridian("fault", "list", "--all", f"--endpoint={url}") == "No faults are active.\n"
            )
            client(url, US, us.access_key).list_keys()
        with gateway(tmp_path, {EU: [us.url()]}) as url:
            assert http(f"{url}/readyz")[0] == 503
            assert f"not a node of {EU}" in (tmp_path / "gateway.log").read_text()


@pytest.mark.slow
def test_the_faults_of_nodes_end_without_their_gateway(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__DANGER_ALLOW_FAULTS", "true")
    with linked(tmp_path, [US]) as [us]:
        with gateway(tmp_path, urls(us), "--danger-allow-faults") as url:
            meridian("fault", "add", "stop", f"--target={US}/1", "--for=1h", f"--endpoint={url}")
            assert http(f"{us.url()}/healthz") is None
        wait_until(lambda: http(f"{us.url()}/healthz"), "the end of the fault")


@pytest.mark.parametrize(
    ("nodes", "message"),
    [
        ([f"{US}=node-1:7600"], "not an endpoint"),
        ([f"{US}=http://127.0.0.1:1,http://127.0.0.1:1"], "twice"),
        ([f"{US}=http://127.0.0.1:1", f"{US}=http://127.0.0.1:2"], "twice"),
    ],
)
def test_wrong_nodes_are_refused(nodes, message):
    meridian("gateway", *(f"--nodes={it}" for it in nodes), fails=message)
