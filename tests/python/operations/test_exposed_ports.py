"""Ports that would expose something: plain HTTP on a network, and test clusters that a website can reach."""

import contextlib

import pytest

from console_requests import exchange
from gateway_process import gateway
from local_cluster import free_ports
from own_deployment import REGION, deployed, meridian
from processes import announced, binary, running
from raw_wire import Wire

# What a browser adds to a same-origin GET over plain HTTP, if the page disguises it as far as it can.
DISGUISED_BROWSER = {"User-Agent": "Boto3", "Accept-Language": "*"}
PUBLIC_NAMES = ["rebound.example:7600", "kms.us-east-1.amazonaws.com", "meridian.team:7600"]
PRIVATE_NAMES = ["meridian:7600", "host.docker.internal:7600", "meridian.team.svc", "kms.us-east-1.localhost"]


def test_a_gateway_needs_a_flag_for_plain_http_on_a_network(tmp_path):
    command = ["gateway", f"--listen=0.0.0.0:{free_ports(1)}", f"--nodes={REGION}=http://127.0.0.1:{free_ports(1)}"]
    meridian(*command, fails="--danger-allow-plain-http")
    for flag in ("--danger-allow-plain-http", "--danger-allow-faults"):
        log = tmp_path / f"{flag}.log"
        with running(log, binary(), *command, flag, until=lambda log=log: "serving address" in log.read_text()):
            pass


@pytest.mark.parametrize("section", ["api", "vpc_endpoints"])
def test_a_node_needs_a_setting_for_plain_http_on_a_network(tmp_path, monkeypatch, section):
    with deployed(tmp_path, start=False) as own:
        everywhere = f"0.0.0.0:{own.port if section == 'api' else free_ports(1)}"
        own.settings["MERIDIAN_API__LISTEN"] = everywhere if section == "api" else f"127.0.9.1:{own.port}"
        if section == "vpc_endpoints":
            own.configure(f"[[vpc_endpoints]]\nvpc_endpoint_id = 'vpce-1'\nlisten = '{everywhere}'")
        own.spawn(1)
        assert own.processes[1].wait(60) == 1
        assert "api.danger_allow_plain_http" in own.log()
        monkeypatch.setenv("MERIDIAN_API__LISTEN", own.settings["MERIDIAN_API__LISTEN"])
        meridian("config", "check", own.config(), fails="")
        own.settings["MERIDIAN_API__DANGER_ALLOW_PLAIN_HTTP"] = "true"
        own.start(1)


@pytest.fixture(scope="module", params=["dev", "container", "node", "gateway", "test gateway"])
def url(request, tmp_path_factory):
    """Each kind of port that accepts the public access keys."""
    folder = tmp_path_factory.mktemp("public")
    if request.param in ("dev", "container"):
        options = ["--ephemeral", "--listen=127.0.0.1:0", f"--regions={REGION}", "--nodes-per-region=1"]
        options += ["--danger-allow-remote"] * (request.param == "container")
        with announced(folder, "dev", *options) as ready:
            yield ready["endpointUrl"]
        return
    with deployed(folder, start=False) as own:
        own.settings["MERIDIAN_API__DANGER_ALLOW_TEST_CREDENTIALS"] = "true"
        own.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[localhost]"
        own.start(1)
        if request.param == "node":
            yield own.url()
            return
        options = ["--danger-allow-faults", "--dev-console"] * (request.param == "test gateway")
        with gateway(folder, {REGION: [own.url()]}, *options) as address:
            yield address


def list_keys(url, host, **headers):
    with contextlib.closing(Wire(url)) as wire:
        return wire.send(wire.signed("ListKeys", Host=host) | headers)[0]


def get(url, path, **headers):
    return exchange(url + path, "GET", headers=headers).status


def test_a_rebound_page_gets_nothing(url, request):
    is_production_gateway = request.node.callspec.params["url"] == "gateway"
    for host in PUBLIC_NAMES:
        assert list_keys(url, host, Origin=f"http://{host}") == 403
        assert list_keys(url, host, Origin="null") == 403
        for path in ("/cluster-id", "/faults", "/console/"):
            assert get(url, path, Host=host, **DISGUISED_BROWSER) == 403
        # A production gateway answers this path by itself, and passes nothing on.
        health = exchange(f"{url}/healthz", "GET").text
        calls = [("", {name: "any"}) for name in ("Authorization", "X-Meridian-Question", "X-Amz-Target")]
        for query, headers in [("?Action=ListStacks", {}), *calls]:
            answer = exchange(f"{url}/healthz{query}", "GET", headers=DISGUISED_BROWSER | headers | {"Host": host})
            assert answer.status == 403 or (is_production_gateway and answer.text == health)


def test_a_website_cannot_call_through_the_real_address(url):
    host = url.removeprefix("http://")
    assert list_keys(url, host, Origin="https://example.com") == 403
    for call in ("/?Action=CreateUser", "/111122223333/queue?Action=PurgeQueue"):
        image = exchange(url + call, "GET", headers=DISGUISED_BROWSER | {"Sec-Fetch-Site": "cross-site"})
        assert (image.status, "test cluster" in image.text) == (403, True)


def test_programs_use_any_name_and_browsers_private_ones(url):
    node_js = {"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}
    for host in PUBLIC_NAMES + PRIVATE_NAMES:
        assert list_keys(url, host) == 200
        assert get(url, "/cluster-id", Host=host) == get(url, "/cluster-id", Host=host, **node_js) == 200
    for host in PRIVATE_NAMES:
        assert list_keys(url, host, Origin="http://localhost:3000") == 200
        assert get(url, "/cluster-id", Host=host, **DISGUISED_BROWSER) == 200
