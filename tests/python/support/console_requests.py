"""Requests to the console without a browser, and to its operations."""

import dataclasses
import http.client
import json
import re
import ssl
import typing
import urllib.parse
from collections.abc import Sequence

import botocore.auth
import botocore.awsrequest
import botocore.credentials
from botocore.client import BaseClient

Json = dict[str, typing.Any]


@dataclasses.dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str


def exchange(
    url: str,
    method: str,
    body: bytes | None = None,
    headers: dict[str, str] | None = None,
    context: ssl.SSLContext | None = None,
) -> Response:
    parts = urllib.parse.urlsplit(url)
    connection = (
        http.client.HTTPSConnection(parts.netloc, timeout=60, context=context)
        if parts.scheme == "https"
        else http.client.HTTPConnection(parts.netloc, timeout=60)
    )
    try:
        connection.request(method, url.split(parts.netloc, 1)[1] or "/", body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read().decode())
    finally:
        connection.close()


class Visitor:
    """Keeps cookies and the token of forms, as a browser does. Paths are below /console/."""

    def __init__(self, url: str, context: ssl.SSLContext | None = None) -> None:
        self.url = url
        self.context = context
        self.cookies: dict[str, str] = {}
        self.token = ""

    def send(self, path: str, body: bytes | None = None, **headers: str) -> Response:
        """Sends a request. A header with an empty value is left out."""
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        of_form = {"Origin": self.url, "Content-Type": "application/x-www-form-urlencoded"}
        given = {"Cookie": cookies} | (of_form if body else {}) | headers
        sent = {name: value for name, value in given.items() if value}
        url = f"{self.url}/console/{path}"
        response = exchange(url, "POST" if body else "GET", body, sent, self.context)
        for cookie in response.headers.get_all("Set-Cookie", []):
            name, value = cookie.split(";")[0].split("=", 1)
            self.cookies = {it: own for it, own in (self.cookies | {name: value}).items() if own}
        if found := re.search(r'name="_token" value="(\w+)"', response.text):
            self.token = found[1]
        return response

    def post(self, path: str, fields: dict[str, str] | None = None, **headers: str) -> Response:
        form = urllib.parse.urlencode({"_token": self.token} | (fields or {}))
        return self.send(path, form.encode(), **headers)

    def sign_in(self, key: Sequence[str], path: str = "") -> Response:
        """Submits the form of a page; after a success, the visitor has the new token of forms."""
        self.send(path)
        fields = dict(zip(("access-key", "secret", "session-token"), key, strict=False))
        response = self.post(path, {"_sign-in": "1"} | fields)
        if response.status == http.HTTPStatus.SEE_OTHER:
            self.send(path)
        return response

    def is_signed_in(self, path: str = "") -> bool:
        return "Sign out" in self.send(path).text

    def session_cookies(self, region: str) -> list[str]:
        return [name for name in self.cookies if f"-{region}-" in name]


def call(url: str, region: str, key: Sequence[str], operation: str, **parameters: object) -> Json:
    """Calls an operation of the service `meridian`. An error has the member `__type`."""
    headers = {
        "X-Amz-Target": f"Meridian.{operation}",
        "Content-Type": "application/x-amz-json-1.1",
    }
    body = json.dumps(parameters).encode()
    request = botocore.awsrequest.AWSRequest("POST", f"{url}/", headers, body)
    credentials = botocore.credentials.Credentials(*key)
    botocore.auth.SigV4Auth(credentials, "meridian", region).add_auth(request)
    response: Json = json.loads(exchange(f"{url}/", "POST", body, dict(request.headers)).text)
    return response


def new_key(kms: BaseClient, **request: object) -> str:
    """Creates a key, and returns its ID."""
    key_id: str = kms.create_key(**request)["KeyMetadata"]["KeyId"]
    return key_id
