"""SimulatePrincipalPolicy and SimulateCustomPolicy of IAM."""

import contextlib
import json

import botocore.exceptions
import pytest
from botocore.client import BaseClient

from kms_checks import refused
from operated_regions import ClientFor, User, all_pages, allow, allow_account, new_key, policy
from own_deployment import Json
from processes import wait_until

ALLOWED, IMPLICIT, EXPLICIT = "allowed", "implicitDeny", "explicitDeny"
RESULTS, SPECIFIC = "EvaluationResults", "ResourceSpecificResults"


@pytest.fixture
def iam(client_for: ClientFor, account: str) -> BaseClient:
    return client_for(account, service="iam")


def deny(action: str, **members: object) -> Json:
    return allow(action, Effect="Deny", **members)


def entry(name: str, *values: str, kind: str = "string") -> Json:
    return {"ContextKeyName": name, "ContextKeyValues": values, "ContextKeyType": kind}


def of_principal(iam: BaseClient, arn: str, *actions: str, **request: object) -> list[Json]:
    answer = iam.simulate_principal_policy(PolicySourceArn=arn, ActionNames=actions, **request)
    return answer[RESULTS]


def of_statement(iam: BaseClient, statement: Json, *actions: str, **request: object) -> list[Json]:
    request |= {"PolicyInputList": [policy(statement)], "ActionNames": actions}
    return iam.simulate_custom_policy(**request)[RESULTS]


def decisions(results: list[Json]) -> list[str]:
    return [result["EvalDecision"] for result in results]


def by_resource(result: Json) -> list[str]:
    return [specific["EvalResourceDecision"] for specific in result[SPECIFIC]]


def sources(result: Json) -> list[str]:
    return [statement["SourcePolicyId"] for statement in result["MatchedStatements"]]


def real_decision(kms: BaseClient, key: str, **request: object) -> str:
    try:
        kms.encrypt(KeyId=key, Plaintext=b"text", **request)
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDeniedException"
        return EXPLICIT if "explicit deny" in str(error) else IMPLICIT
    return ALLOWED


def test_a_custom_simulation_names_the_deciding_policies(iam: BaseClient) -> None:
    answer = iam.simulate_custom_policy(
        PolicyInputList=[policy(allow("kms:*crypt")), policy(deny("kms:Decrypt"))],
        ActionNames=["kms:Encrypt", "kms:Decrypt", "iam:CreateUser"],
    )
    assert answer["IsTruncated"] is False and "Marker" not in answer
    assert [
        (it["EvalActionName"], it["EvalResourceName"], it["EvalDecision"], sources(it))
        for it in answer[RESULTS]
    ] == [
        ("kms:Encrypt", "*", ALLOWED, ["PolicyInputList.1"]),
        ("kms:Decrypt", "*", EXPLICIT, ["PolicyInputList.2"]),
        ("iam:CreateUser", "*", IMPLICIT, []),
    ]


def test_resources_of_any_service_are_compared(iam: BaseClient) -> None:
    statement = allow("s3:Get*", "arn:aws:s3:::open/*")
    objects = ["arn:aws:s3:::open/a", "arn:aws:s3:::closed/a"]
    [result] = of_statement(iam, statement, "s3:GetObject", ResourceArns=objects)
    assert (result["EvalDecision"], by_resource(result)) == (IMPLICIT, [ALLOWED, IMPLICIT])


def test_context_entries_decide_conditions(iam: BaseClient) -> None:
    for operator, name, wanted, kind, good, bad in [
        ("StringEquals", "kms:EncryptionContext:app", "a", "string", ["a"], ["b"]),
        ("IpAddress", "aws:SourceIp", "10.0.0.0/8", "ip", ["10.1.2.3"], ["192.0.2.1"]),
        ("Bool", "aws:MultiFactorAuthPresent", "true", "boolean", ["true"], ["false"]),
        ("NumericLessThan", "aws:MultiFactorAuthAge", "60", "numeric", ["59"], ["60"]),
        ("ForAnyValue:StringEquals", "aws:TagKeys", "b", "stringList", ["a", "b"], ["a", "c"]),
        (
            "DateGreaterThan",
            "aws:CurrentTime",
            "2020-01-01T00:00:00Z",
            "date",
            ["2020-01-02T00:00:00Z"],
            ["2019-12-31T00:00:00Z"],
        ),
    ]:
        statement = allow("kms:Encrypt", Condition={operator: {name: wanted}})
        for values, expected in [(good, ALLOWED), (bad, IMPLICIT)]:
            entries = [entry(name, *values, kind=kind)]
            [result] = of_statement(iam, statement, "kms:Encrypt", ContextEntries=entries)
            assert (result["EvalDecision"], result["MissingContextValues"]) == (expected, []), name


def test_missing_context_is_named(iam: BaseClient, client_for: ClientFor, account: str) -> None:
    name = "kms:EncryptionContext:app"
    statement = allow("kms:Encrypt", Condition={"StringEquals": {name: "a"}})
    user = User(client_for, account, "ann", statement)
    for [result] in (
        of_statement(iam, statement, "kms:Encrypt"),
        of_principal(iam, user.arn, "kms:Encrypt"),
    ):
        assert (result["EvalDecision"], result["MissingContextValues"]) == (IMPLICIT, [name])


def test_attached_inline_and_given_policies_count(
    iam: BaseClient, client_for: ClientFor, account: str
) -> None:
    user = User(client_for, account, "ann", allow("kms:ListKeys"))
    managed = iam.create_policy(PolicyName="managed", PolicyDocument=policy(allow("kms:Create*")))
    iam.attach_user_policy(UserName="ann", PolicyArn=managed["Policy"]["Arn"])
    actions = ["kms:ListKeys", "kms:CreateKey", "kms:ListAliases"]
    results = of_principal(iam, user.arn, *actions)
    assert decisions(results) == [ALLOWED, ALLOWED, IMPLICIT]
    assert "own" in sources(results[0])[0] and "managed" in sources(results[1])[0]
    given = [policy(allow("kms:ListAliases"), deny("kms:ListKeys"))]
    results = of_principal(iam, user.arn, *actions, PolicyInputList=given)
    assert decisions(results) == [EXPLICIT, ALLOWED, ALLOWED]


def test_a_role_is_simulated_with_its_tags(iam: BaseClient, account: str) -> None:
    trust = allow_account(account, "sts:AssumeRole")
    del trust["Resource"]
    role = iam.create_role(RoleName="app", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    statement = allow("kms:CreateKey", Condition={"StringEquals": {"aws:PrincipalTag/team": "red"}})
    iam.put_role_policy(RoleName="app", PolicyName="own", PolicyDocument=policy(statement))
    assert decisions(of_principal(iam, role, "kms:CreateKey")) == [IMPLICIT]
    iam.tag_role(RoleName="app", Tags=[{"Key": "team", "Value": "red"}])
    assert decisions(of_principal(iam, role, "kms:CreateKey")) == [ALLOWED]


def test_a_boundary_limits_and_a_given_one_replaces_it(
    iam: BaseClient, kms: BaseClient, client_for: ClientFor, account: str
) -> None:
    user, key = User(client_for, account, "ann", allow("kms:*")), new_key(kms)
    boundary = iam.create_policy(PolicyName="b", PolicyDocument=policy(allow("kms:Decrypt")))
    iam.put_user_permissions_boundary(UserName="ann", PermissionsBoundary=boundary["Policy"]["Arn"])
    actions = ["kms:Encrypt", "kms:Decrypt", "iam:GetUser"]
    for resource in ("*", key):
        results = of_principal(iam, user.arn, *actions, ResourceArns=[resource])
        assert decisions(results) == [IMPLICIT, ALLOWED, IMPLICIT]
    assert real_decision(user.client(), key) == IMPLICIT
    given = {"PermissionsBoundaryPolicyInputList": [policy(allow(["kms:Encrypt", "iam:*"]))]}
    for results in (
        of_principal(iam, user.arn, *actions, **given),
        of_statement(iam, allow("kms:*"), *actions, **given),
    ):
        assert decisions(results) == [ALLOWED, IMPLICIT, IMPLICIT]


def test_a_result_says_whether_the_boundary_allows(iam: BaseClient) -> None:
    given = {"PermissionsBoundaryPolicyInputList": [policy(allow(["kms:Encrypt", "iam:*"]))]}
    actions = ["kms:Encrypt", "kms:Decrypt", "iam:GetUser"]
    results = of_statement(iam, allow("kms:*"), *actions, **given)
    details = [it.get("PermissionsBoundaryDecisionDetail", {}) for it in results]
    assert [it.get("AllowedByPermissionsBoundary") for it in details] == [True, False, True]


def test_decisions_about_stored_keys_are_those_of_real_requests(
    iam: BaseClient, kms: BaseClient, client_for: ClientFor, account: str
) -> None:
    ann = User(client_for, account, "ann", allow("kms:Encrypt"))
    root, red = allow_account(account), {"StringEquals": {"aws:ResourceTag/team": "red"}}
    bob = User(client_for, account, "bob", allow("kms:Encrypt", Condition=red))
    of_bob = allow("kms:Encrypt", Principal={"AWS": bob.arn})
    keys = [
        new_key(kms),
        new_key(kms, Policy=policy(allow_account(account, "kms:PutKeyPolicy"), of_bob)),
        new_key(kms, Policy=policy(root, deny("kms:Encrypt", Principal={"AWS": ann.arn}))),
        new_key(kms, Tags=[{"TagKey": "team", "TagValue": "red"}]),
        new_key(kms),
    ]
    kms.create_grant(KeyId=keys[-1], GranteePrincipal=bob.arn, Operations=["Encrypt"])
    for user, expected in [
        (ann, [ALLOWED, IMPLICIT, EXPLICIT, ALLOWED, ALLOWED]),
        (bob, [IMPLICIT, ALLOWED, IMPLICIT, ALLOWED, ALLOWED]),
    ]:
        client = user.client()
        assert [real_decision(client, key) for key in keys] == expected
        [result] = of_principal(iam, user.arn, "kms:Encrypt", ResourceArns=keys)
        assert by_resource(result) == expected


def test_the_context_for_a_stored_key_is_that_of_real_requests(
    iam: BaseClient, kms: BaseClient, client_for: ClientFor, account: str
) -> None:
    name = "kms:EncryptionContext:app"
    statement = allow("kms:Encrypt", Condition={"StringEquals": {name: "a"}})
    user, key = User(client_for, account, "ann", statement), new_key(kms)
    for value, expected in [("a", ALLOWED), ("b", IMPLICIT)]:
        assert real_decision(user.client(), key, EncryptionContext={"app": value}) == expected
        request = {"ResourceArns": [key], "ContextEntries": [entry(name, value)]}
        assert decisions(of_principal(iam, user.arn, "kms:Encrypt", **request)) == [expected]
    [result] = of_principal(iam, user.arn, "kms:Encrypt", ResourceArns=[key])
    assert (result["EvalDecision"], result["MissingContextValues"]) == (IMPLICIT, [name])


def test_a_given_resource_policy_replaces_that_of_the_key(
    iam: BaseClient, kms: BaseClient, client_for: ClientFor, account: str
) -> None:
    user = User(client_for, account, "ann", allow("kms:Decrypt"))
    request = {
        "ResourceArns": [new_key(kms)],
        "ResourcePolicy": policy(allow("kms:Encrypt", Principal={"AWS": user.arn})),
    }
    actions = ["kms:Encrypt", "kms:Decrypt"]
    for results in (
        of_principal(iam, user.arn, *actions, **request),
        of_statement(iam, allow("kms:Decrypt"), *actions, CallerArn=user.arn, **request),
    ):
        assert decisions(results) == [ALLOWED, IMPLICIT]
        assert results[0]["MatchedStatements"][0]["SourcePolicyType"] == "Resource Policy"


def test_pages_have_each_pair_of_action_and_resource_once(iam: BaseClient) -> None:
    actions = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
    objects = ["arn:aws:s3:::bucket/a", "arn:aws:s3:::bucket/b"]
    request = {"PolicyInputList": [policy(allow("s3:*"))], "ActionNames": actions}
    found = all_pages(
        iam.simulate_custom_policy, RESULTS, "Marker", ResourceArns=objects, MaxItems=2, **request
    )
    assert [len(page) for page in found] == [2, 1]
    pairs = [
        (result["EvalActionName"], it["EvalResourceName"])
        for page in found
        for result in page
        for it in result[SPECIFIC]
    ]
    assert pairs == [(action, name) for action in actions for name in objects]


def test_nothing_about_other_accounts_is_revealed(
    iam: BaseClient, client_for: ClientFor, account: str
) -> None:
    other = "9" + account[1:]
    foreign = User(client_for, other, "ann", allow("kms:*"))
    user = User(client_for, account, "ann", allow("kms:*"))
    for arn in (foreign.arn, foreign.arn + "x", user.arn + "x"):
        with refused("NoSuchEntity"):
            of_principal(iam, arn, "kms:Encrypt")
        with refused("NoSuchEntity"):
            of_statement(iam, allow("kms:*"), "kms:Encrypt", CallerArn=arn)
    kms = client_for(other)
    shared = new_key(kms, Policy=policy(allow_account(other), allow_account(account)))
    absent = shared[:-12] + "0" * 12
    [result] = of_principal(
        iam, user.arn, "kms:Encrypt", ResourceArns=[shared, new_key(kms), absent]
    )
    first, *others = [it | {"EvalResourceName": ""} for it in result[SPECIFIC]]
    assert others == [first, first]


def test_a_simulation_needs_permission_for_its_principal(
    client_for: ClientFor, account: str
) -> None:
    bob = User(client_for, account, "bob")
    ann = User(client_for, account, "ann", allow("iam:SimulatePrincipalPolicy", bob.arn))
    iam = ann.client("iam")
    assert decisions(of_principal(iam, bob.arn, "kms:Encrypt")) == [IMPLICIT]
    with refused("AccessDenied"):
        of_principal(iam, ann.arn, "kms:Encrypt")
    with refused("AccessDenied"):
        of_statement(iam, allow("kms:*"), "kms:Encrypt")


def test_wrong_and_unsupported_requests_are_refused(iam: BaseClient, account: str) -> None:
    valid = {"PolicyInputList": [policy(allow("kms:*"))], "ActionNames": ["kms:Encrypt"]}
    organization = [{"ServiceControlPolicyInputList": valid["PolicyInputList"]}]
    for code, change in [
        ("InvalidInput", {"PolicyInputList": ["{"]}),
        ("InvalidInput", {"ResourceArns": ["alias/orders"]}),
        ("InvalidInput", {"PermissionsBoundaryPolicyInputList": ["{}"]}),
        ("InvalidInput", {"ResourceHandlingOption": "EC2-VPC-EBS"}),
        ("InvalidInput", {"OrderedOrganizationPolicyInputList": organization}),
        ("InvalidInput", {"ResourcePolicy": policy(allow_account(account))}),
        ("ValidationError", {"MaxItems": 1001}),
    ]:
        with refused(code):
            iam.simulate_custom_policy(**valid | change)
    for name, value in valid.items():
        with refused("ValidationError"):
            iam.simulate_custom_policy(**{name: value})
    source = iam.create_user(UserName="excluding")["User"]["Arn"]
    with refused("InvalidInput", "The parameter PolicyExclusionList is not supported by Meridian."):
        iam.simulate_principal_policy(
            PolicySourceArn=source, PolicyExclusionList=[{"PolicyType": "inline"}], **valid
        )


def test_the_gateway_asks_the_region_of_the_key(client_for, account):
    statement = {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}
    iam = client_for(account, service="iam")
    user = iam.create_user(UserName="elsewhere")["User"]["Arn"]
    kms = client_for(account, "eu-west-1")
    policy = json.dumps({"Statement": [statement | {"Principal": "*"}]})
    key = kms.create_key(Policy=policy)["KeyMetadata"]["Arn"]

    def is_allowed():
        request = {"PolicySourceArn": user, "ActionNames": ["kms:Decrypt"], "ResourceArns": [key]}
        with contextlib.suppress(iam.exceptions.NoSuchEntityException):
            results = iam.simulate_principal_policy(**request)["EvaluationResults"]
            return results[0]["EvalDecision"] == "allowed"

    wait_until(is_allowed, "the decision of the key policy")
