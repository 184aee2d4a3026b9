"""A user who never reads responses holds up neither the administrator nor another account."""

import contextlib
import http.client
import socket
import urllib.parse

import pytest

import worst_inputs as worst
from capped_nodes import capped_node
from console_requests import Visitor, exchange
from gateway_process import gateway
from monitored_accounts import Account, metric
from own_regions import US
from processes import wait_until
from signed_calls import OK, THROTTLED, Caller


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_CONSOLE__ENABLED", "true")
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", '["127.0.0.1"]')
    with capped_node(tmp_path) as node:
        yield node


@contextlib.contextmanager
def unread(method, url, body, headers):
    """Yields the status. Small segments keep the kernel from buffering the rest of the response."""
    address = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(address.netloc)) as connection:
        connection.sock = socket.socket()
        connection.sock.settimeout(60)
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 256)
        connection.sock.connect((address.hostname, address.port))
        connection.request(method, url.partition(address.netloc)[2], body, dict(headers))
        yield connection.getresponse().status


def count_until_refused(stack, refusal, *request):
    for count in range(100):
        status = stack.enter_context(unread(*request))
        if status == refusal:
            return count
        assert status == 200
    pytest.fail("100 unread responses were accepted")


def large_read(caller):
    """Returns a request whose response has about 2 MB."""
    labels = [{"Id": name, "Label": worst.name(2000)} for name in worst.names(400, 6)]
    queries = [worst.expression("", "[m,m]", is_returned=True) | label for label in labels]
    return worst.metric_data(caller, [worst.query("m", worst.REQUESTS), *queries])


def test_the_gateway_counts_unread_responses_against_their_caller(node, tmp_path):
    with gateway(tmp_path, {US: [node.url]}) as url:
        root, other_account = (Caller(url, node.new_account().account) for _ in range(2))
        user = root.new_user("user")
        call = large_read(user)
        size = len(call.expect(OK).body)
        with contextlib.ExitStack() as stack:
            request = call.request
            count = count_until_refused(
                stack, 503, "POST", request.url, request.data, request.headers
            )
            assert count == (32 << 20) // size + 1
            assert "unanswered_requests_total 0" in exchange(f"{url}/metrics", "GET").text
            large_read(root).expect(OK)
            large_read(other_account).expect(OK)
            user.call("kms", "Encrypt", KeyId=user.new_key(), Plaintext=b"x")
        wait_until(lambda: call.send().is_one_of(OK), "the gateway to release the memory")


def test_a_request_beyond_the_share_counts_as_throttled(node):
    root = node.new_account()
    user = root.new_user("user")
    request = large_read(user).request
    with contextlib.ExitStack() as stack:
        count_until_refused(stack, 400, "POST", request.url, request.data, request.headers)
        assert user.sign("kms", "ListKeys").send().is_one_of(*THROTTLED)
    throttles = metric("Meridian", "Throttles", Operation="ListKeys")
    assert Account(node.url, root.account).total(throttles) == 1


def test_the_console_counts_unread_pages_against_their_caller(node):
    root = node.new_account()
    key = root.new_key(**worst.largest_key(root)).rpartition("/")[2]
    page = f"keys/{key}/policy"
    user, administrator = Visitor(node.url), Visitor(node.url)
    user.sign_in(root.new_user("user").key)
    administrator.sign_in(root.new_user("administrator").key)
    cookies = {"Cookie": "; ".join(map("=".join, user.cookies.items()))}
    with contextlib.ExitStack() as stack:
        assert (
            count_until_refused(stack, 429, "GET", f"{node.url}/console/{page}", None, cookies) == 4
        )
        assert administrator.send(page).status == 200
    assert user.send(page).status == 200
