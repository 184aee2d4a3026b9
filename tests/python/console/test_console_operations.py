"""The operations of the console give nobody more than the API of KMS does."""

import json

import pytest

from console_requests import call, new_key
from local_cluster import catch_up
from operated_regions import REGION, allow, policy
from processes import wait_until


class Tenant:
    def __init__(self, cluster, client_for, account):
        self.url, self.account = cluster.gateway, account
        self.kms, self.iam = client_for(account), client_for(account, service="iam")
        self.root = (account, "test")

    def user(self, *statements):
        self.iam.create_user(UserName="u")
        self.iam.put_user_policy(UserName="u", PolicyName="p", PolicyDocument=policy(*statements))
        key = self.iam.create_access_key(UserName="u")["AccessKey"]
        catch_up(self.kms)
        return key["AccessKeyId"], key["SecretAccessKey"]

    def call(self, key, operation, **parameters):
        return call(self.url, REGION, key, operation, **parameters)

    def found(self, key, **parameters):
        return [it["KeyId"] for it in self.call(key, "SearchKeys", **parameters)["Keys"]]

    def arn(self, key_id):
        return f"arn:aws:kms:{REGION}:{self.account}:key/{key_id}"


@pytest.fixture
def own(cluster, client_for, account):
    return Tenant(cluster, client_for, account)


def test_keys_are_searched_sorted_and_paged(own, other):
    new_key(other, Description="Payments")
    first = new_key(own.kms, Description="Payments", Tags=[{"TagKey": "team", "TagValue": "a"}])
    second = new_key(own.kms, MultiRegion=True)
    third = new_key(own.kms, KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")
    own.kms.create_alias(AliasName="alias/b-pay", TargetKeyId=second)
    own.kms.create_alias(AliasName="alias/a", TargetKeyId=third)
    own.kms.disable_key(KeyId=third)
    own.kms.enable_key_rotation(KeyId=second)
    cases = [
        ({}, [third, second, first]),
        ({"IsDescending": True, "Offset": 1, "Limit": 1}, [second]),
        ({"Text": " PAY"}, [second, first]),
        ({"Text": own.arn(first)}, [first]),
        ({"TagKey": "team", "TagValue": "a"}, [first]),
        ({"State": "Disabled", "Spec": "HMAC_256"}, [third]),
        ({"Regionality": "Primary"}, [second]),
        ({"Finding": "RotationOff"}, [first]),
        ({"Finding": "PublicPolicy"}, []),
        ({"Offset": 2**63}, []),
    ]
    for parameters, expected in cases:
        assert own.found(own.root, **parameters) == expected, parameters
    own.kms.put_key_policy(KeyId=first, Policy=policy(allow("kms:*", Principal="*")))
    assert own.found(own.root, Finding="PublicPolicy") == [first]
    page = own.call(own.root, "SearchKeys", Limit=1, WithCounts=True)
    assert (page["HasMore"], page["Total"]) == (True, 3)
    assert page["Counts"]["ByState"] == {"Disabled": 1, "Enabled": 2}
    for wrong in [{"Order": "x"}, {"Offset": -1}, {"Unknown": 1}, {"Text": "x" * 3000}]:
        assert own.call(own.root, "SearchKeys", **wrong)["__type"] == "ValidationException"


def test_a_search_shows_and_finds_nothing_by_values_that_are_hidden(own):
    tags = [{"TagKey": "team", "TagValue": "a"}]
    shown, hidden = (new_key(own.kms, Description="secret", Tags=tags) for _ in range(2))
    key = own.user(
        allow(["kms:ListKeys", "kms:ListAliases"]), allow("kms:DescribeKey", own.arn(shown))
    )
    page = own.call(key, "SearchKeys", WithCounts=True)
    members = {it["KeyId"]: set(it) - {"KeyId", "Arn", "Aliases"} for it in page["Keys"]}
    assert members == {shown: {"Metadata"}, hidden: set()}
    assert page["Counts"]["ByState"] == {"Enabled": 1}
    for parameters in [{"Text": "secret"}, {"State": "Enabled"}, {"Order": "Created"}]:
        page = own.call(key, "SearchKeys", **parameters)
        assert ([it["KeyId"] for it in page["Keys"]], page["Total"]) == ([shown], 1)
    assert own.found(key, Order="LastUse") == own.found(key, Finding="RotationOff") == []
    assert "tag:GetResources" in own.call(key, "SearchKeys", TagKey="team")["message"]


@pytest.mark.parametrize(
    ("operation", "permission"),
    [
        ("SearchKeys", "kms:ListKeys"),
        ("SearchAudit", "cloudtrail:LookupEvents"),
        ("DescribeCluster", "meridian:DescribeCluster"),
        ("DescribeDeliveries", "sns:ListSubscriptions"),
        ("DescribeKeyStatus", "kms:DescribeKey"),
        ("ExplainAccess", "iam:SimulatePrincipalPolicy"),
    ],
)
def test_each_operation_needs_its_permission(own, operation, permission):
    key = own.user(allow("*"), {"Effect": "Deny", "Action": permission, "Resource": "*"})
    simulation = {"principal": f"arn:aws:iam::{own.account}:user/u", "action": "ListKeys"}
    parameters = {
        "DescribeKeyStatus": {"KeyId": new_key(own.kms)},
        "ExplainAccess": {"Simulation": simulation},
    }.get(operation, {})
    assert "__type" not in own.call(own.root, operation, **parameters)
    refusal = own.call(key, operation, **parameters)
    assert refusal["__type"] == "AccessDeniedException"
    assert permission in refusal["message"]


def test_permissions_are_decided_without_a_trial(own, other):
    key_id, foreign = new_key(own.kms), other.create_key()["KeyMetadata"]["Arn"]
    window = {"NumericGreaterThan": {"kms:ScheduleKeyDeletionPendingWindowInDays": "20"}}
    key = own.user(
        allow(["kms:DisableKey", "sns:*"]), allow("kms:ScheduleKeyDeletion", Condition=window)
    )
    cases = [
        ("kms:DisableKey", key_id, True),
        ("kms:EnableKey", key_id, False),
        ("kms:ScheduleKeyDeletion", key_id, True),
        ("kms:DisableKey", foreign, False),
        ("kms:CreateKey", "*", False),
        ("sns:CreateTopic", "*", True),
        ("events:PutRule", "*", False),
    ]
    asked = [{"Action": action, "Resource": resource} for action, resource, _ in cases]
    assert own.call(key, "CheckPermissions", Permissions=asked) == {
        "Allowed": [it[2] for it in cases]
    }
    found = own.call(own.root, "SearchAudit", Terms=[{"Principal": "u"}])["records"]
    assert [json.loads(record)["eventName"] for _, record in found] == ["CheckPermissions"]


def test_an_explanation_hides_policies_and_other_accounts(own, other):
    key_id, foreign = new_key(own.kms), other.create_key()["KeyMetadata"]
    key = own.user(allow(["iam:SimulatePrincipalPolicy", "kms:Encrypt"]))
    request = {
        "principal": f"arn:aws:iam::{own.account}:user/u",
        "action": "Encrypt",
        "key": key_id,
    }

    def policies(caller):
        explained = own.call(caller, "ExplainAccess", Simulation=request)
        assert explained["allowed"]
        return {it["policy"] for it in explained["decisions"][0]["statements"]}

    assert policies(own.root) - policies(key) == {"key policy"}
    for change in [
        {"key": foreign["Arn"]},
        {"principal": f"arn:aws:iam::{foreign['AWSAccountId']}:root"},
    ]:
        assert "decisions" not in own.call(own.root, "ExplainAccess", Simulation=request | change)


def test_an_account_finds_only_its_own_records_and_aliases(own, other):
    foreign = other.create_key()["KeyMetadata"]
    other.create_alias(AliasName="alias/theirs", TargetKeyId=foreign["KeyId"])
    assert own.call(own.root, "SearchAudit", Terms=[{"Key": foreign["Arn"]}])["records"] == []
    start = foreign["Arn"].split("key/")[0]
    answers = [
        own.call(own.root, "SearchAudit", Terms=[{"Key": f"{start}alias/{it}"}])
        for it in ("theirs", "none")
    ]
    assert answers[0] == answers[1]
    key_id = new_key(own.kms)
    wait_until(
        lambda: own.call(own.root, "SearchAudit", Terms=[{"Key": key_id}])["records"], "a record"
    )


def test_a_session_that_cannot_call_iam_gets_no_explanation(own, client_for):
    key = own.user(allow("*"))
    session = client_for(key[0], service="sts", secret=key[1]).get_session_token()["Credentials"]
    temporary = [session[it] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
    request = {"principal": f"arn:aws:iam::{own.account}:user/u", "action": "ListKeys"}
    assert own.call(key, "ExplainAccess", Simulation=request)["allowed"]
    assert (
        own.call(temporary, "ExplainAccess", Simulation=request)["__type"]
        == "AccessDeniedException"
    )


def test_questions_about_permissions_leave_short_records_and_ignore_others(own):
    on_resource = {"Bool": {"kms:GrantIsForAWSResource": "true"}}
    statements = [
        allow("kms:*", Principal={"AWS": own.account}),
        allow("kms:CreateGrant", Principal={"AWS": "111122223333"}, Condition=on_resource),
    ]
    key_id, key = new_key(own.kms, Policy=policy(*statements)), own.user(allow("sns:*"))
    asked = [{"Action": "kms:CreateGrant", "Resource": it} for it in (key_id, "x" * 60_000)]
    assert own.call(key, "CheckPermissions", Permissions=asked) == {"Allowed": [False, False]}
    [(_, record)] = own.call(own.root, "SearchAudit", Terms=[{"Principal": "u"}])["records"]
    assert json.loads(record)["requestParameters"] == {"permissions": 2}
