"""Roles for users of other identity providers: boto3 with a token file, and refused tokens."""

import base64
import collections.abc
import hashlib
import hmac
import json
import pathlib
import time
import typing

import boto3
import botocore
import botocore.config
import botocore.exceptions
import pytest

from kms_checks import refused
from local_cluster import REGIONS, LocalCluster
from processes import wait_until
from token_issuer import EllipticKey, KeyServer, RsaKey, TokenIssuer, encoded

ACCOUNT = "111122223333"
SUBJECT = "system:serviceaccount:default:app"
DENIED = "Not authorized to perform sts:AssumeRoleWithWebIdentity"
NO_KEY = (
    "Couldn't retrieve verification key from your identity provider,  please reference "
    "AssumeRoleWithWebIdentity documentation for requirements"
)


class World(typing.NamedTuple):
    """A cluster that knows three providers: one by a file, one by a URL, and one that is down."""

    cluster: LocalCluster
    server: KeyServer
    keys_file: pathlib.Path
    by_file: TokenIssuer
    by_url: TokenIssuer
    down: TokenIssuer

    def client(self, service: str, **settings: typing.Any) -> typing.Any:
        return boto3.client(
            service, region_name=REGIONS[0], endpoint_url=self.cluster.gateway, **settings
        )

    def root(self, service: str) -> typing.Any:
        """A client of the root user."""
        keys = {"aws_access_key_id": ACCOUNT, "aws_secret_access_key": "test"}
        return self.client(service, **keys)

    def assume(self, token: str, role: str = "app", **request: typing.Any) -> dict[str, typing.Any]:
        """Assumes a role with a token, and without a signature."""
        sts = self.client("sts", config=botocore.config.Config(signature_version=botocore.UNSIGNED))
        return sts.assume_role_with_web_identity(
            RoleArn=role_arn(role), RoleSessionName="me", WebIdentityToken=token, **request
        )


def role_arn(name: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:role/{name}"


def provider_arn(issuer: TokenIssuer) -> str:
    return f"arn:aws:iam::{ACCOUNT}:oidc-provider/{issuer.url.removeprefix('https://')}"


def trust(issuers: list[TokenIssuer], conditions: dict[str, typing.Any], *actions: str) -> str:
    """A trust policy for users of these providers."""
    statement = {
        "Effect": "Allow",
        "Principal": {"Federated": [provider_arn(issuer) for issuer in issuers]},
        "Action": ["sts:AssumeRoleWithWebIdentity", *actions],
        "Condition": conditions,
    }
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def create_provider(iam: typing.Any, url: str) -> None:
    """Creates a provider, once the nodes of the new cluster know the versions of each other."""

    def is_created() -> bool:
        try:
            iam.create_open_id_connect_provider(Url=url, ClientIDList=["sts.amazonaws.com"])
        except botocore.exceptions.ClientError as error:
            if error.response["Error"]["Code"] != "ServiceUnavailable":
                raise
            return False
        return True

    wait_until(is_created, "the provider")


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> collections.abc.Iterator[World]:
    folder = tmp_path_factory.mktemp("web-identity")
    server = KeyServer()
    by_file = TokenIssuer("https://file.example/cluster/1", RsaKey("file-1"))
    by_url = TokenIssuer("https://url.example", EllipticKey("url-1"))
    down = TokenIssuer("https://down.example", EllipticKey("down-1"))
    keys_file = folder / "keys.json"
    by_file.write_keys(keys_file)
    server.documents["keys"] = by_url.document()
    cluster = LocalCluster(
        folder,
        f"--openid-issuer={by_file.url}={keys_file}",
        f"--openid-issuer={by_url.url}={server.url('keys')}",
        f"--openid-issuer={down.url}={server.url('down')}",
        regions=REGIONS[:1],
    )
    cluster.start()
    world = World(cluster, server, keys_file, by_file, by_url, down)
    issuers = [by_file, by_url, down]
    iam = world.root("iam")
    for issuer in issuers:
        create_provider(iam, issuer.url)
    iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust(issuers, {}))
    yield world
    cluster.stop()
    server.stop()


@pytest.mark.parametrize("name", ["by_file", "by_url"])
def test_boto3_uses_a_token_file(
    world: World, name: str, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in a pod of Kubernetes: two variables, and no access key."""
    issuer: TokenIssuer = getattr(world, name)
    file = tmp_path / "token"
    file.write_text(issuer.token())
    for variable in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(file))
    monkeypatch.setenv("AWS_ROLE_ARN", role_arn("app"))
    monkeypatch.setenv("AWS_ROLE_SESSION_NAME", "pod")
    monkeypatch.setenv("AWS_ENDPOINT_URL", world.cluster.gateway)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    session = boto3.Session(region_name=REGIONS[0])
    arn = session.client("sts").get_caller_identity()["Arn"]
    assert arn == f"arn:aws:sts::{ACCOUNT}:assumed-role/app/pod"


def test_the_response_describes_the_token(world: World) -> None:
    answer = world.assume(world.by_file.token(), DurationSeconds=900)
    assert answer["SubjectFromWebIdentityToken"] == SUBJECT
    assert answer["Audience"] == "sts.amazonaws.com"
    assert answer["Provider"] == provider_arn(world.by_file)
    assert answer["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/app/me"
    assert answer["Credentials"]["AccessKeyId"].startswith("ASIA")
    assert "PackedPolicySize" not in answer and "SourceIdentity" not in answer


def signed_by_hmac(issuer: TokenIssuer) -> str:
    """A token whose HMAC key is the public key, which some libraries accept."""
    message = issuer.token({"alg": "HS256"}).rpartition(".")[0]
    signature = hmac.digest(issuer.document(), message.encode(), hashlib.sha256)
    return f"{message}.{encoded(signature)}"


def with_other_subject(token: str) -> str:
    """The token with changed claims and its old signature."""
    header, claims, signature = token.split(".")
    changed = json.loads(base64.urlsafe_b64decode(claims + "=="))
    changed["sub"] = "system:serviceaccount:kube-system:admin"
    return ".".join((header, encoded(json.dumps(changed).encode()), signature))


INVALID = "InvalidIdentityToken"
NOT_A_TOKEN = (
    "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access Token)"
)
REFUSED: dict[str, tuple[typing.Callable[[TokenIssuer], str], str, str | None]] = {
    "expired": (
        lambda issuer: issuer.token(exp=int(time.time()) - 301),
        "ExpiredTokenException",
        None,
    ),
    "old": (
        lambda issuer: issuer.token(iat=int(time.time()) - 90_000),
        "ExpiredTokenException",
        None,
    ),
    "other audience": (
        lambda issuer: issuer.token(aud="other"),
        INVALID,
        "Incorrect token audience",
    ),
    "other issuer": (
        lambda issuer: issuer.token(iss="https://other.example"),
        INVALID,
        "No OpenIDConnect provider found in your account for https://other.example",
    ),
    "other key with the same ID": (
        lambda issuer: TokenIssuer(issuer.url, RsaKey(issuer.key.key_id)).token(),
        INVALID,
        None,
    ),
    "unknown key": (lambda issuer: issuer.token({"kid": "x"}), INVALID, NO_KEY),
    "algorithm of another key": (lambda issuer: issuer.token({"alg": "ES256"}), INVALID, NO_KEY),
    "hmac": (signed_by_hmac, INVALID, NOT_A_TOKEN),
    "not signed": (
        lambda issuer: issuer.token({"alg": "none"}).rpartition(".")[0] + ".",
        INVALID,
        NOT_A_TOKEN,
    ),
    "changed claims": (lambda issuer: with_other_subject(issuer.token()), INVALID, None),
    "no subject": (
        lambda issuer: issuer.token(sub=None),
        INVALID,
        "Missing a required claim: sub",
    ),
    "access token": (lambda _: "an access token", INVALID, NOT_A_TOKEN),
}


@pytest.mark.parametrize("case", REFUSED)
def test_refused_tokens(world: World, case: str) -> None:
    make, code, message = REFUSED[case]
    token = make(world.by_file)
    with refused(code, message) as caught:
        world.assume(token)
    assert token not in str(caught.value)


def test_who_may_assume_a_role(world: World) -> None:
    """The trust policy names the provider, and can limit claims, tags and the source identity."""
    iam, issuer = world.root("iam"), world.by_file
    provider = issuer.url.removeprefix("https://")
    condition = {
        "StringEquals": {f"{provider}:aud": "sts.amazonaws.com", f"{provider}:project_id": "7"},
        "StringLike": {f"{provider}:sub": "system:serviceaccount:default:*"},
    }
    iam.create_role(RoleName="limited", AssumeRolePolicyDocument=trust([issuer], condition))
    token = issuer.token(project_id=7)
    assert world.assume(token, "limited")
    for other, role in (
        (issuer.token(), "limited"),
        (issuer.token(project_id=7, sub="system:serviceaccount:other:app"), "limited"),
        (world.by_url.token(project_id=7), "limited"),
        (token, "absent"),
    ):
        with refused("AccessDenied", DENIED):
            world.assume(other, role)
    anyone = json.loads(trust([issuer], {}))
    anyone["Statement"][0]["Principal"] = {"AWS": "*"}
    iam.create_role(RoleName="anyone", AssumeRolePolicyDocument=json.dumps(anyone))
    with refused("AccessDenied", DENIED):
        world.assume(token, "anyone")
    message = "The target role ARN is not present in the roles claim of the identity token"
    pinned = issuer.token(**{"https://aws.amazon.com/roles": role_arn("other")})
    with refused("InvalidIdentityToken", message):
        world.assume(pinned)
    tagged = {
        "https://aws.amazon.com/tags": {"principal_tags": {"Project": ["Alpha"]}},
        "https://aws.amazon.com/source_identity": "alice",
    }
    with refused("AccessDenied", "Not authorized to perform sts:TagSession"):
        world.assume(issuer.token(**tagged))
    actions = ("sts:TagSession", "sts:SetSourceIdentity")
    condition = {"StringEquals": {"aws:RequestTag/Project": "Alpha", "sts:SourceIdentity": "alice"}}
    document = trust([issuer], condition, *actions)
    iam.create_role(RoleName="tagged", AssumeRolePolicyDocument=document)
    answer = world.assume(issuer.token(**tagged), "tagged")
    assert answer["SourceIdentity"] == "alice" and answer["PackedPolicySize"] > 0


def test_new_keys_are_read_once_a_minute(world: World) -> None:
    """A token with a new key works at once; further unknown keys do not cause more requests."""
    old = world.by_url.token()
    assert world.assume(old)
    rotated = TokenIssuer(world.by_url.url, EllipticKey("url-2"))
    world.server.documents["keys"] = rotated.document()
    assert world.assume(rotated.token())
    with refused("InvalidIdentityToken", NO_KEY):
        world.assume(old)
    count = world.server.requests
    for number in range(5):
        with refused("InvalidIdentityToken", NO_KEY):
            world.assume(rotated.token({"kid": f"unknown-{number}"}))
    assert world.server.requests == count
    del world.server.documents["keys"]
    assert world.assume(rotated.token()), "the last keys stay"


def test_a_provider_that_is_down(world: World) -> None:
    with refused("IDPCommunicationError"):
        world.assume(world.down.token())


def test_the_token_is_nowhere(world: World) -> None:
    """The audit trail names the user. Neither it nor the log contains the token."""
    token = world.by_file.token(sub="recorded")
    credentials = world.assume(token)["Credentials"]
    with refused("AccessDenied"):
        world.assume(token, "absent")
    signature = token.rpartition(".")[2].encode()
    lines = []
    for file in world.cluster.folder.rglob("*"):
        content = file.read_bytes() if file.is_file() else b""
        assert signature not in content, file
        assert credentials["SecretAccessKey"].encode() not in content, file
        if file.suffix == ".jsonl":
            lines += [json.loads(line) for line in content.splitlines() if b"recorded" in line]
    provider = provider_arn(world.by_file)
    identity = {
        "type": "WebIdentityUser",
        "principalId": f"{provider}:sts.amazonaws.com:recorded",
        "userName": "recorded",
        "identityProvider": provider,
    }
    events = [line["record"] for line in lines]
    assert {event.get("errorCode") for event in events} == {None, "AccessDenied"}
    for event in events:
        assert event["eventName"] == "AssumeRoleWithWebIdentity"
        assert event["userIdentity"] == identity
        assert event["recipientAccountId"] == ACCOUNT
        assert "webIdentityToken" not in event["requestParameters"]


def test_a_session_keeps_the_claims_of_its_token(world: World) -> None:
    provider = world.by_file.url.removeprefix("https://")
    claims = {"sub": SUBJECT, "aud": "sts.amazonaws.com", "amr": "pwd"}
    condition = {"StringEquals": {f"{provider}:{name}": it for name, it in claims.items()}}
    actions = ["kms:CreateKey", "kms:ListKeys", "iam:ListUsers"]
    allow = {"Effect": "Allow", "Action": actions, "Resource": "*"}
    policy = {"Statement": [allow, allow | {"Effect": "Deny", "Condition": condition}]}
    iam = world.root("iam")
    iam.create_role(RoleName="claims", AssumeRolePolicyDocument=trust([world.by_file], {}))
    iam.put_role_policy(RoleName="claims", PolicyName="p", PolicyDocument=json.dumps(policy))

    def calls(subject: str) -> list[typing.Any]:
        # Five minutes are allowed for the difference of clocks.
        token = world.by_file.token(sub=subject, amr=["pwd", "mfa"], exp=int(time.time()) - 2)
        given = world.assume(token, "claims")["Credentials"]
        keys = {
            "aws_access_key_id": given["AccessKeyId"],
            "aws_secret_access_key": given["SecretAccessKey"],
            "aws_session_token": given["SessionToken"],
        }
        kms = world.client("kms", **keys)
        return [world.client("iam", **keys).list_users, kms.list_keys, *[kms.create_key] * 3]

    for call in calls("other"):
        call()
    for call in calls(SUBJECT):
        with pytest.raises(botocore.exceptions.ClientError, match="explicit deny"):
            call()
