"""A TCP relay that holds back the response to one kind of request."""

import contextlib
import select
import socket
import socketserver
import threading
import urllib.parse


class HoldingRelay(socketserver.ThreadingTCPServer):
    """Passes on a request that begins with `start` at once, and its response after `release`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, url: str, start: bytes) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.target = urllib.parse.urlsplit(url)
        self.start = start
        self.release = threading.Event()
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.release.set()
        self.shutdown()
        self.server_close()


class _Connection(socketserver.BaseRequestHandler):
    server: HoldingRelay

    def handle(self) -> None:
        address = (self.server.target.hostname, self.server.target.port)
        with contextlib.suppress(OSError), socket.create_connection(address) as target:
            is_held = False
            while True:
                [source, *_], _, _ = select.select([self.request, target], [], [])
                data = source.recv(65536)
                if not data:
                    return
                if source is self.request:
                    is_held |= data.startswith(self.server.start)
                    target.sendall(data)
                    continue
                if is_held:
                    self.server.release.wait()
                self.request.sendall(data)
