"""A cheap client for large requests: it signs each one once, and parses responses on demand."""

import contextlib
import dataclasses
import functools
import http.client
import json
import re
import urllib.parse
from collections.abc import Sequence
from typing import Any

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import botocore.model
import botocore.parsers
import botocore.serialize

import service_model
from own_deployment import REGION, Json
from processes import wait_until

OK = "OK"
THROTTLED = ("Throttl", "TooManyRequests")
#: The console's service, which has no model in botocore.
CONSOLE = "meridian"
WALL_SECONDS_MAX = 90


@functools.cache
def model(service: str) -> botocore.model.ServiceModel:
    return botocore.model.ServiceModel(service_model.load(service), service)


def protocol(service: str) -> str:
    return "query" if service in {"iam", "sts", "sns"} else "json"


@dataclasses.dataclass(repr=False)
class Response:
    call: "Call"
    status: int
    body: bytes

    @functools.cached_property
    def members(self) -> Json:
        if self.call.service == CONSOLE:
            return json.loads(self.body)
        shape = model(self.call.service).operation_model(self.call.operation).output_shape
        parser = botocore.parsers.create_parser(protocol(self.call.service))
        return parser.parse({"status_code": self.status, "headers": {}, "body": self.body}, shape)

    def __getitem__(self, name: str) -> Any:
        return self.members[name]

    def is_one_of(self, *outcomes: str) -> bool:
        """An outcome is `OK`, or a regular expression for the body of a 4xx response."""
        if self.status == 200:
            return OK in outcomes
        refusals = (outcome.encode() for outcome in outcomes if outcome != OK)
        return self.status < 500 and any(re.search(it, self.body, re.DOTALL) for it in refusals)

    def __repr__(self) -> str:
        text = re.sub(r"(.)\1{20,}", r"\1...", self.body[:20_000].decode(errors="replace"))
        text = " ".join(text.split())[:700]
        return f"{self.call.service} {self.call.operation}: {self.status} {text}"


@dataclasses.dataclass(repr=False)
class Call:
    """A signed request, which can be sent any number of times within five minutes."""

    service: str
    operation: str
    request: botocore.awsrequest.AWSRequest
    signer: botocore.auth.SigV4Auth

    def __post_init__(self) -> None:
        self.sign()

    def sign(self) -> None:
        self.signer.add_auth(self.request)

    def begin(self) -> http.client.HTTPConnection:
        """Sends the request without waiting for the response."""
        address = urllib.parse.urlsplit(self.request.url).netloc
        connection = http.client.HTTPConnection(address, timeout=WALL_SECONDS_MAX)
        connection.request("POST", "/", self.request.data, dict(self.request.headers))
        return connection

    def send(self) -> Response:
        with contextlib.closing(self.begin()) as connection:
            response = connection.getresponse()
            return Response(self, response.status, response.read())

    def expect(self, *outcomes: str) -> Response:
        """Requires one of these outcomes. Retries after throttling, unless that is among them."""

        def attempt() -> Response | None:
            response = self.send()
            if response.is_one_of(*outcomes):
                return response
            assert response.is_one_of(*THROTTLED), f"expected {outcomes}, but got {response}"
            return None

        return wait_until(attempt, f"{self.operation} to be admitted", WALL_SECONDS_MAX)


def serialize(service: str, operation: str, members: Json) -> tuple[Json, bytes]:
    if service == CONSOLE:
        headers = {
            "X-Amz-Target": f"Meridian.{operation}",
            "Content-Type": "application/x-amz-json-1.1",
        }
        return headers, json.dumps(members).encode()
    serializer = botocore.serialize.create_serializer(protocol(service), include_validation=False)
    request = serializer.serialize_to_request(members, model(service).operation_model(operation))
    body = request["body"]
    if isinstance(body, dict):
        # Leaving punctuation unescaped fits three times as much policy into a request.
        body = urllib.parse.urlencode(body, safe='*?"{}[]:,/$').encode()
    return request["headers"], body


class Caller:
    """A principal at a node that accepts test credentials; by default, the account's root user."""

    def __init__(
        self, url: str, account: str, key: Sequence[str] = (), region: str = REGION
    ) -> None:
        self.url, self.account, self.key = url, account, key or (account, "test")
        self.region = region

    def sign(self, service: str, operation: str, **members: object) -> Call:
        headers, body = serialize(service, operation, members)
        request = botocore.awsrequest.AWSRequest("POST", f"{self.url}/", headers, body)
        name = service if service == CONSOLE else model(service).signing_name
        credentials = botocore.credentials.Credentials(*self.key)
        signer = botocore.auth.SigV4Auth(credentials, name, self.region)
        return Call(service, operation, request, signer)

    def call(self, service: str, operation: str, **members: object) -> Response:
        return self.sign(service, operation, **members).expect(OK)

    def arn(self, service: str, resource: str) -> str:
        return f"arn:aws:{service}:{'' if service == 'iam' else self.region}:{self.account}:{resource}"

    def new_key(self, **members: object) -> str:
        return self.call("kms", "CreateKey", **members)["KeyMetadata"]["Arn"]

    def new_user(self, name: str) -> "Caller":
        """Creates a user who may do everything."""
        policy = "arn:aws:iam::aws:policy/AdministratorAccess"
        self.call("iam", "CreateUser", UserName=name)
        self.call("iam", "AttachUserPolicy", UserName=name, PolicyArn=policy)
        key = self.call("iam", "CreateAccessKey", UserName=name)["AccessKey"]
        credentials = (key["AccessKeyId"], key["SecretAccessKey"])
        return Caller(self.url, self.account, credentials, self.region)
