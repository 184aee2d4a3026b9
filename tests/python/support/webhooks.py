"""A receiver of notifications on loopback. It records requests, and can misbehave."""

import contextlib
import json
import pathlib
import threading
import typing
from collections.abc import Callable
from email.message import Message

from loopback_servers import Handler, Server
from processes import wait_until

Json = dict[str, typing.Any]
#: No response, until the receiver is closed.
HANG = "hang"
#: The status 200, with a body that never ends.
ENDLESS = "endless"
#: The status 200, with headers that never end.
ENDLESS_HEADERS = "endless headers"


class Redirect(typing.NamedTuple):
    location: str
    status: int = 307


#: A number is a status.
Behaviour = int | str | Redirect


class Received(typing.NamedTuple):
    method: str
    target: str
    headers: Message
    body: bytes
    behaviour: Behaviour

    @property
    def id(self) -> str:
        return self.headers["x-amz-sns-message-id"]

    @property
    def envelope(self) -> Json:
        return json.loads(self.body)

    @property
    def message(self) -> str:
        is_raw = self.headers["x-amz-sns-rawdelivery"] == "true"
        return self.body.decode() if is_raw else self.envelope["Message"]

    @property
    def event(self) -> Json:
        return json.loads(self.message)


class WebhookHandler(Handler):
    server: "Webhook"

    def serve(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            return
        with self.server.lock:
            behaviour = self.server.behaviour
            self.server.requests.append(
                Received(self.command, self.path, self.headers, body, behaviour)
            )
        with contextlib.suppress(OSError):
            self.behave(behaviour)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def behave(self, behaviour: Behaviour) -> None:
        if behaviour == HANG:
            self.server.closed.wait()
        elif isinstance(behaviour, str):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n" + (b"\r\n" if behaviour == ENDLESS else b"X: "))
            while not self.server.closed.wait(0.02):
                self.wfile.write(b"x" * 64)
        else:
            self.send_response(behaviour if isinstance(behaviour, int) else behaviour.status)
            if isinstance(behaviour, Redirect):
                self.send_header("Location", behaviour.location)
            self.send_header("Content-Length", "0")
            self.end_headers()


class Webhook(Server):
    """Serves during a `with` block. `behaviour` may be changed at any time."""

    handler = WebhookHandler
    request_queue_size = 128

    def __init__(self, behaviour: Behaviour = 200, certificate: pathlib.Path | None = None) -> None:
        super().__init__(certificate)
        self.behaviour = behaviour
        self.requests: list[Received] = []
        self.closed = threading.Event()

    def __exit__(self, *error: object) -> None:
        self.closed.set()
        super().__exit__(*error)

    def accepted(self) -> list[Received]:
        """Returns the first request of each message that got the status 200."""
        first: dict[str, Received] = {}
        for request in self.requests.copy():
            if request.behaviour == 200:
                first.setdefault(request.id, request)
        return list(first.values())

    def wait(
        self, count: int = 1, where: Callable[[Received], bool] = bool, seconds: float = 30
    ) -> list[Received]:
        """Returns the accepted messages that fit `where`, when there are `count` or more."""

        def arrived() -> list[Received]:
            found = list(filter(where, self.accepted()))
            return found if len(found) >= count else []

        return wait_until(arrived, f"{count} messages at {self.url}", seconds)

    def wait_for_attempts(self, count: int = 1, seconds: float = 30) -> list[Received]:
        """Returns all requests, whatever their response, when there are `count` or more."""
        wait_until(lambda: len(self.requests) >= count, f"{count} requests at {self.url}", seconds)
        return self.requests.copy()
