"""Services that issue sessions on AWS. Each enforces the rules of the page that it names."""

import datetime
import json
import pathlib
import secrets
import urllib.parse
from collections.abc import Callable

from botocore.credentials import Credentials

from loopback_servers import Request, Response, Server


class Issuer(Server):
    """Issues the keys that `new_key` returns, for `seconds`."""

    def __init__(self, new_key: Callable[[], Credentials], folder: pathlib.Path) -> None:
        super().__init__()
        self.new_key = new_key
        self.seconds = 3600
        self.requests = 0
        self.token_file = folder / "token"
        self.replace_token()

    def replace_token(self) -> None:
        self.token = f"hidden+{secrets.token_hex(8)}="
        self.token_file.write_text(self.token)

    def environment(self) -> dict[str, str]:
        """The variables that lead a client here."""
        raise NotImplementedError

    def execute(self, request: Request) -> Response:
        raise NotImplementedError

    def answer(self, request: Request) -> Response:
        self.requests += 1
        return self.execute(request)

    def session(self, token_name: str = "Token") -> dict[str, str]:
        key = self.new_key()
        end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=self.seconds)
        return {
            "AccessKeyId": key.access_key,
            "SecretAccessKey": key.secret_key,
            token_name: key.token,
            "Expiration": end.strftime("%Y-%m-%dT%H:%M:%SZ"),
        }


class InstanceMetadata(Issuer):
    """An instance that requires IMDSv2.

    https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/instance-metadata-security-credentials.html
    """

    ROLES = "/latest/meta-data/iam/security-credentials/"
    has_role = True

    def environment(self) -> dict[str, str]:
        return {"AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url + "/"}

    def execute(self, request: Request) -> Response:
        if (request.method, request.target) == ("PUT", "/latest/api/token"):
            seconds = int(request.headers.get("X-aws-ec2-metadata-token-ttl-seconds", 0))
            return Response(200, self.token) if 1 <= seconds <= 21600 else Response(400)
        if request.headers["X-aws-ec2-metadata-token"] != self.token:
            return Response(401)
        if self.has_role and request.target == self.ROLES:
            return Response(200, "backups")
        if self.has_role and request.target == self.ROLES + "backups":
            return Response(200, json.dumps({"Code": "Success", **self.session()}))
        return Response(404)


class ContainerMetadata(Issuer):
    """The agent of EKS Pod Identity.

    https://docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html
    """

    def environment(self) -> dict[str, str]:
        return {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.url}/v1/credentials",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.token_file),
            "AWS_CONTAINER_AUTHORIZATION_TOKEN": "the file takes precedence",
        }

    def execute(self, request: Request) -> Response:
        if (request.method, request.target) != ("GET", "/v1/credentials"):
            return Response(404)
        if request.headers["Authorization"] != self.token:
            return Response(400, f"invalid token {request.headers['Authorization']}")
        return Response(200, json.dumps(self.session()))


class Sts(Issuer):
    """AWS STS API Reference, AssumeRoleWithWebIdentity."""

    ROLE = "arn:aws:iam::111122223333:role/backups"

    def environment(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL_STS": self.url,
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(self.token_file),
            "AWS_ROLE_ARN": self.ROLE,
        }

    def execute(self, request: Request) -> Response:
        if dict(urllib.parse.parse_qsl(request.body.decode())) != {
            "Action": "AssumeRoleWithWebIdentity",
            "Version": "2011-06-15",
            "RoleArn": self.ROLE,
            "RoleSessionName": "meridian",
            "WebIdentityToken": self.token,
        }:
            error = f"<Code>InvalidIdentityToken</Code><Message>{request.body.decode()}</Message>"
            return Response(400, f"<ErrorResponse><Error>{error}</Error></ErrorResponse>")
        members = self.session("SessionToken").items()
        text = "".join(f"<{name}>{value}</{name}>" for name, value in members)
        action = "AssumeRoleWithWebIdentity"
        for element in ("Credentials", f"{action}Result", f"{action}Response"):
            text = f"<{element}>{text}</{element}>"
        return Response(200, text)
