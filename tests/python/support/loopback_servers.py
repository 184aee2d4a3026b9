"""HTTP servers in threads of a test, and a proxy with tunnels to them."""

import base64
import contextlib
import http.server
import pathlib
import select
import socket
import ssl
import threading
import typing
from email.message import Message


class Request(typing.NamedTuple):
    method: str
    target: str
    headers: Message
    body: bytes


class Response(typing.NamedTuple):
    status: int
    body: str | bytes = b""
    headers: typing.Mapping[str, str] = {}


class Handler(http.server.BaseHTTPRequestHandler):
    server: "Server"

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            response = self.server.answer(Request(self.command, self.path, self.headers, body))
        content = response.body.encode() if isinstance(response.body, str) else response.body
        self.send_response(response.status)
        for name, value in {**response.headers, "Content-Length": str(len(content))}.items():
            self.send_header(name, value)
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, *_: typing.Any) -> None:
        """Keeps the output of the tests clean."""


class Server(http.server.ThreadingHTTPServer):
    """Serves during a `with` block. With a certificate of `tls_files`, it uses TLS."""

    handler: type[Handler] = Handler

    def __init__(self, certificate: pathlib.Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), self.handler)
        self.lock = threading.Lock()
        self.url = f"http://127.0.0.1:{self.server_port}"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            self.socket = context.wrap_socket(self.socket, server_side=True)
            self.url = f"https://localhost:{self.server_port}"

    def answer(self, request: Request) -> Response:
        return Response(405)

    def __enter__(self) -> typing.Self:
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class TunnelHandler(Handler):
    server: "Proxy"

    def do_CONNECT(self) -> None:
        expected = "Basic " + base64.b64encode(f"ann:{Proxy.PASSWORD}".encode()).decode()
        if self.headers["Proxy-Authorization"] != expected:
            self.send_error(407)
            return
        self.server.targets.append(self.path)
        with socket.create_connection(("127.0.0.1", int(self.path.split(":")[1]))) as target:
            self.send_response(200)
            self.end_headers()
            other = {self.connection: target, target: self.connection}
            with contextlib.suppress(ConnectionError):
                while True:
                    source = select.select(list(other), [], [])[0][0]
                    if not (data := source.recv(1 << 16)):
                        return
                    other[source].sendall(data)


class Proxy(Server):
    """Has only CONNECT (RFC 9110, section 9.3.6). Every name is this machine."""

    PASSWORD = "proxy-password"
    handler = TunnelHandler

    def __init__(self) -> None:
        super().__init__()
        self.targets: list[str] = []

    def url_with(self, password: str = PASSWORD) -> str:
        return self.url.replace("//", f"//ann:{password}@")
