"""The gateway in front of mock nodes that drop requests or send large responses."""

import contextlib
import http.server
import json
import threading

import pytest

from gateway_process import gateway
from gateway_process import http as fetch


class MockNode(http.server.BaseHTTPRequestHandler):
    """Takes its next response from a script that all nodes share. `None` drops the connection."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/readyz":
            response = 200, self.server.readiness
        else:
            self.server.asked.append(self.server.server_port)
            response = self.server.script.pop(0)
        if response is None:
            self.close_connection = True
            return
        self.send_response(response[0])
        self.send_header("Content-Length", str(len(response[1])))
        self.end_headers()
        self.wfile.write(response[1])

    def log_message(self, *_):
        pass


def readiness(number):
    node = {"node": f"us-east-1/{number}", "leader": number == 1, "homeMoves": 0}
    node |= dict.fromkeys(["ready", "leaderKnown", "fresh", "recording", "greeted"], True)
    node |= {"sealed": False, "superseded": False}
    region = {"region": "us-east-1", "ready": True, "nodes": [node]}
    return json.dumps({"ready": True, "regions": [region]}).encode()


@pytest.fixture(scope="module")
def play(tmp_path_factory):
    """Sends one request. Returns its status and body, and the nodes that received it."""
    script, asked, urls = [], [], []
    with contextlib.ExitStack() as stack:
        for number in (1, 2, 3):
            node = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), MockNode))
            node.script, node.asked, node.readiness = script, asked, readiness(number)
            threading.Thread(target=node.serve_forever, args=(0.02,), daemon=True).start()
            stack.callback(node.shutdown)
            urls.append(f"http://127.0.0.1:{node.server_port}")
        url = stack.enter_context(gateway(tmp_path_factory.mktemp("limits"), {"us-east-1": urls}))

        def send(*responses):
            script[:], asked[:] = responses, []
            return *fetch(f"{url}/console/"), asked

        yield send


def test_a_request_that_crashes_nodes_spares_the_third(play):
    status, _, asked = play(None, None, None)
    assert (status, len(asked)) == (503, 2)


def test_a_request_outlasts_the_election_after_its_node_was_lost(play):
    status, _, [lost, *others] = play(None, *[(503, b"")] * 5, (200, b""))
    assert status == 200
    assert lost not in others


def test_a_large_download_is_relayed(play):
    status, body, asked = play(*[(200, b"x" * (17 << 20))] * 3)
    assert (status, len(body), len(asked)) == (200, 17 << 20, 1)
