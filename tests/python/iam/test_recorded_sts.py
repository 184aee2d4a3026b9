"""STS answers as AWS does. The expected answers were recorded from AWS.

Source: tests/aws/services/sts/test_sts.snapshot.json of localstack/localstack.
"""

import datetime
import json
import typing
import urllib.error
import urllib.parse
import urllib.request

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import pytest
from test_identities import policy, succeeds, user_with_key

import aws_clients
from kms_checks import refused
from local_cluster import REGIONS, LocalCluster
from processes import wait_until

Parameters = dict[str, typing.Any]

TAG_AND_ASSUME = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": {"AWS": "*"},
            "Action": ["sts:AssumeRole", "sts:TagSession"],
        }
    ],
}


class Session(typing.NamedTuple):
    """A user who may assume a role, and the role."""

    sts: typing.Any
    access_key_id: str
    role: dict[str, typing.Any]
    account: str


@pytest.fixture
def session(client_for: typing.Any, account: str) -> Session:
    iam = client_for(account, service="iam")
    key = user_with_key(iam, "alice")
    iam.put_user_policy(UserName="alice", PolicyName="sts", PolicyDocument=policy("sts:*"))
    document = json.dumps(TAG_AND_ASSUME)
    role = iam.create_role(RoleName="role", AssumeRolePolicyDocument=document)["Role"]
    iam.put_role_policy(RoleName="role", PolicyName="sts", PolicyDocument=policy("sts:*"))
    sts = client_for(key["AccessKeyId"], service="sts", secret=key["SecretAccessKey"])
    wait_until(lambda: succeeds(sts.get_caller_identity), "the access key to work")
    return Session(sts, key["AccessKeyId"], role, account)


PATTERN = "failed to satisfy constraint: Member must satisfy regular expression pattern: "
TOO_LONG = "failed to satisfy constraint: Member must have length less than or equal to 64"
DUPLICATE = "Duplicate tag keys found. Please note that Tag keys are case insensitive."
NOT_REQUESTED = "The specified transitive tag key must be included in the requested tags."

REFUSED = [
    *(
        ({"RoleArn": arn}, "ValidationError", f"{arn} is invalid")
        for arn in (
            "nothing-valid-in-here",
            "arn::b:::something/test-role",
            "arn:a::::something/test-role",
            "arn:a:::something/test-role",
            "arn:a:a::aaaaaaaaaa:",
        )
    ),
    (
        {"RoleSessionName": "Session1:2"},
        "ValidationError",
        "1 validation error detected: Value 'Session1:2' at 'roleSessionName' "
        + PATTERN
        + r"[\w+=,.@-]*",
    ),
    (
        {"RoleSessionName": "s" * 65},
        "ValidationError",
        f"1 validation error detected: Value '{'s' * 65}' at 'roleSessionName' " + TOO_LONG,
    ),
    (
        {"Tags": [{"Key": "A", "Value": "1"}], "TransitiveTagKeys": ["InvalidKey"]},
        "InvalidParameterValue",
        NOT_REQUESTED,
    ),
    (
        {"Tags": [{"Key": "Tag1", "Value": "1"}, {"Key": "tag1", "Value": "2"}]},
        "InvalidParameterValue",
        DUPLICATE,
    ),
]


@pytest.mark.parametrize(("changes", "code", "message"), REFUSED)
def test_refused_sessions(session: Session, changes: Parameters, code: str, message: str) -> None:
    request = {"RoleArn": session.role["Arn"], "RoleSessionName": "me", **changes}
    with refused(code, message) as caught:
        session.sts.assume_role(**request)
    response = caught.value.response
    assert response["Error"]["Type"] == "Sender"
    assert response["ResponseMetadata"]["HTTPStatusCode"] == 400


def test_transitive_tags_cannot_be_replaced(session: Session, client_with: typing.Any) -> None:
    arn = session.role["Arn"]
    tags = [{"Key": "SessionTag1", "Value": "1"}]
    first = session.sts.assume_role(
        RoleArn=arn, RoleSessionName="me", Tags=tags, TransitiveTagKeys=["sessiontag1"]
    )
    chained = client_with(first["Credentials"])
    message = (
        "One of the specified transitive tag keys can't be set because it conflicts with a "
        "transitive tag key from the calling session."
    )
    for key in ("SessionTag1", "sessiontag1"):
        with refused("InvalidParameterValue", message):
            chained.assume_role(
                RoleArn=arn, RoleSessionName="me", Tags=[{"Key": key, "Value": "2"}]
            )


@pytest.fixture
def client_with(cluster: LocalCluster) -> typing.Callable[[dict[str, str]], typing.Any]:
    """Makes STS clients of temporary credentials."""

    def make(credentials: dict[str, str]) -> typing.Any:
        return aws_clients.client(cluster.gateway, key=aws_clients.session_key(credentials), service="sts", attempts=5)

    return make


def members(response: Parameters) -> Parameters:
    """The members of a response, without the credentials that differ each time."""
    credentials = response.pop("Credentials", None)
    if credentials is not None:
        assert set(credentials) == {"AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"}
        assert response.pop("SessionTokenSize") == len(credentials["SessionToken"])
        assert 0 < response.pop("SessionTokenUtilization") <= 100
    del response["ResponseMetadata"]
    return response


def test_successful_responses(session: Session, client_with: typing.Any) -> None:
    role, account = session.role, session.account
    arn = f"arn:aws:sts::{account}:assumed-role/role/me"
    assumed = {"AssumedRoleId": f"{role['RoleId']}:me", "Arn": arn}
    request = {"RoleArn": role["Arn"], "RoleSessionName": "me"}
    answer = session.sts.assume_role(**request)
    identity = {"Account": account, "Arn": arn, "UserId": assumed["AssumedRoleId"]}
    assert members(client_with(answer["Credentials"]).get_caller_identity()) == identity
    assert members(answer) == {"AssumedRoleUser": assumed}
    answer = members(session.sts.assume_role(**request, Policy=policy("s3:GetObject")))
    assert 0 < answer.pop("PackedPolicySize") < 100
    assert answer == {"AssumedRoleUser": assumed}
    federated = f"arn:aws:sts::{account}:federated-user/visitor"
    assert members(session.sts.get_federation_token(Name="visitor", DurationSeconds=900)) == {
        "FederatedUser": {"Arn": federated, "FederatedUserId": f"{account}:visitor"},
        "PackedPolicySize": 0,
    }


def test_the_account_of_an_access_key(session: Session, client_for: typing.Any) -> None:
    other = client_for("111122223333", service="sts")
    for sts in (session.sts, other):
        assert (
            sts.get_access_key_info(AccessKeyId=session.access_key_id)["Account"] == session.account
        )
    with refused("ValidationError"):
        other.get_access_key_info(AccessKeyId="AKIAIOSFODNN7EXAMPLE")


def ask(cluster: LocalCluster, body: str, secret: str = "test") -> tuple[int, Parameters]:
    """Sends a signed form to STS as a client that accepts JSON."""
    request = botocore.awsrequest.AWSRequest(
        "POST",
        f"{cluster.gateway}/",
        data=body,
        headers={
            "Accept": "application/json",
            "Content-Type": "application/x-www-form-urlencoded",
        },
    )
    credentials = botocore.credentials.Credentials("111122223333", secret)
    botocore.auth.SigV4Auth(credentials, "sts", REGIONS[0]).add_auth(request)
    sent = urllib.request.Request(request.url, body.encode(), dict(request.headers.items()))
    try:
        response = urllib.request.urlopen(sent)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        assert response.headers["Content-Type"] == "application/json"
        return response.status, json.load(response)


def test_clients_that_accept_json_get_it(cluster: LocalCluster) -> None:
    status, answer = ask(cluster, "Action=GetCallerIdentity&Version=2011-06-15")
    request_id = answer["GetCallerIdentityResponse"].pop("ResponseMetadata")["RequestId"]
    root = {
        "Account": "111122223333",
        "Arn": "arn:aws:iam::111122223333:root",
        "UserId": "111122223333",
    }
    assert (status, answer) == (
        200,
        {"GetCallerIdentityResponse": {"GetCallerIdentityResult": root}},
    )
    assert request_id
    _, answer = ask(cluster, "Action=GetSessionToken&Version=2011-06-15&DurationSeconds=900")
    credentials = answer["GetSessionTokenResponse"]["GetSessionTokenResult"]["Credentials"]
    now = datetime.datetime.now(datetime.UTC).timestamp()
    assert now < credentials["Expiration"] < now + 1000, "in seconds"
    for body, secret, code in (
        ("Action=GetCallerIdentity&Version=2011-06-15", "wrong", "SignatureDoesNotMatch"),
        ("Action=Nothing&Version=2011-06-15", "test", "InvalidAction"),
    ):
        status, answer = ask(cluster, body, secret)
        assert status in (400, 403)
        assert answer["Error"]["Code"] == code and answer["Error"]["Type"] == "Sender"
        assert answer["Error"]["Message"] and answer["RequestId"]


@pytest.mark.parametrize(("minutes", "is_accepted"), [(0, True), (14, True), (16, False)])
def test_presigned_requests_are_valid_for_15_minutes(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, minutes: int, is_accepted: bool
) -> None:
    signed_at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=minutes)
    monkeypatch.setattr(botocore.auth, "get_current_datetime", lambda: signed_at)
    form = urllib.parse.urlencode({"Action": "GetCallerIdentity", "Version": "2011-06-15"})
    request = botocore.awsrequest.AWSRequest("GET", f"{cluster.gateway}/?{form}")
    credentials = botocore.credentials.Credentials("111122223333", "test")
    botocore.auth.SigV4QueryAuth(credentials, "sts", REGIONS[0], expires=60).add_auth(request)
    assert "X-Amz-Expires=60" in request.url
    if is_accepted:
        with urllib.request.urlopen(request.url) as response:
            assert b"arn:aws:iam::111122223333:root" in response.read()
    else:
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(request.url)
        assert b"Signature expired" in caught.value.read()
