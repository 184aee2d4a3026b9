"""Requests that Terraform, Vault and similar programs send. `tests/clients` runs the programs."""

import json
import urllib.parse

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import botocore.exceptions
import pytest

from kms_checks import refused
from local_cluster import catch_up

SERVICE = "dynamodb.us-east-1.amazonaws.com"


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def test_the_administrator_is_a_valid_principal(client_for):
    arn = client_for("test", service="sts").get_caller_identity()["Arn"]
    iam, kms = client_for("test", service="iam"), client_for("test")
    trust = policy(Action="sts:AssumeRole", Principal={"AWS": arn})
    for name in ("first", "second"):
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
    document = policy(Action="kms:*", Resource="*", Principal={"AWS": arn})
    key = kms.create_key(Policy=document, MultiRegion=True)["KeyMetadata"]["KeyId"]
    kms.replicate_key(KeyId=key, ReplicaRegion="eu-west-1", Policy=document)
    kms.create_grant(KeyId=key, GranteePrincipal=arn, Operations=["Decrypt"])
    path = "role/aws-service-role/autoscaling.amazonaws.com/AWSServiceRoleForAutoScaling"
    linked = f"{arn.rpartition(':')[0]}:{path}"
    kms.create_key(Policy=policy(Action="kms:*", Resource="*", Principal={"AWS": [arn, linked]}))
    with refused("InvalidArnException"):
        kms.create_grant(KeyId=key, GranteePrincipal=f"{arn}2", Operations=["Decrypt"])
    for name in ("first", "second"):
        iam.delete_role(RoleName=name)


def test_a_grant_for_a_service(client_for, kms, key):
    parties = {"GranteePrincipal": SERVICE, "RetiringPrincipal": SERVICE}
    kms.create_grant(KeyId=key["Arn"], Operations=["Encrypt"], **parties)
    [grant] = kms.list_grants(KeyId=key["Arn"], GranteePrincipal=SERVICE)["Grants"]
    assert grant.items() >= parties.items()
    assert kms.list_retirable_grants(RetiringPrincipal=SERVICE)["Grants"] == [grant]
    client_for(SERVICE).encrypt(KeyId=key["Arn"], Plaintext=b"x")
    with refused("AccessDeniedException"):
        client_for("s3.amazonaws.com").encrypt(KeyId=key["Arn"], Plaintext=b"x")


@pytest.mark.parametrize("role", ["Grantee", "Retiring"])
def test_a_deny_for_services_applies_to_both_members(kms, account, role):
    root = f"arn:aws:iam::{account}:root"
    allow = {"Effect": "Allow", "Action": "kms:*", "Resource": "*", "Principal": {"AWS": root}}
    deny = allow | {"Effect": "Deny", "Condition": {"Null": {f"kms:{role}ServicePrincipal": False}}}
    key = kms.create_key(Policy=json.dumps({"Statement": [allow, deny]}))["KeyMetadata"]["Arn"]
    grant = {"KeyId": key, "Operations": ["Decrypt"], "GranteePrincipal": root}
    kms.create_grant(**grant)
    with refused("AccessDeniedException"):
        kms.create_grant(**grant | {f"{role}Principal": SERVICE})


def test_a_user_has_an_access_key_and_no_password(client_for, account):
    iam = client_for(account, service="iam")
    iam.create_user(UserName="alice")
    with refused("NoSuchEntity", "Login Profile for User alice cannot be found."):
        iam.delete_login_profile(UserName="alice")
    key = iam.create_access_key(UserName="alice")["AccessKey"]["AccessKeyId"]
    last_use = iam.get_access_key_last_used(AccessKeyId=key)
    assert last_use["UserName"] == "alice"
    assert last_use["AccessKeyLastUsed"] == {"ServiceName": "N/A", "Region": "N/A"}
    with refused("NoSuchEntity"):
        client_for("test", service="iam").get_access_key_last_used(AccessKeyId=key)


@pytest.mark.parametrize(
    ("name", "allowed"),
    [
        ("ReadOnlyAccess", "list_keys describe_key list_users"),
        ("SecurityAudit", "list_keys describe_key list_users"),
        ("PowerUserAccess", "list_keys describe_key enable_key"),
        ("job-function/ViewOnlyAccess", "list_keys list_users"),
        ("service-role/AWSLambdaBasicExecutionRole", ""),
    ],
)
def test_managed_policies(client_for, account, kms, key, name, allowed):
    iam = client_for(account, service="iam")
    arn = f"arn:aws:iam::aws:policy/{name}"
    iam.create_user(UserName="alice")
    iam.attach_user_policy(UserName="alice", PolicyArn=arn)
    assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
    with refused("NoSuchEntity"):
        iam.attach_user_policy(UserName="alice", PolicyArn=arn.replace("policy/", "policy/x/"))
    access = iam.create_access_key(UserName="alice")["AccessKey"]
    catch_up(kms)
    on_key = {"KeyId": key["Arn"]}
    for service, call, request in [
        ("kms", "list_keys", {}),
        ("kms", "describe_key", on_key),
        ("kms", "enable_key", on_key),
        ("iam", "list_users", {}),
    ]:
        alice = client_for(access["AccessKeyId"], service=service, secret=access["SecretAccessKey"])
        if call in allowed.split():
            getattr(alice, call)(**request)
        else:
            with pytest.raises(botocore.exceptions.ClientError, match="AccessDenied"):
                getattr(alice, call)(**request)


def test_a_service_linked_role_has_tags(client_for, account):
    iam = client_for(account, service="iam")
    name = iam.create_service_linked_role(AWSServiceName="eks.amazonaws.com")["Role"]["RoleName"]
    tags = [{"Key": key, "Value": "1"} for key in ("Kept", "Removed")]
    iam.tag_role(RoleName=name, Tags=tags)
    iam.untag_role(RoleName=name, TagKeys=["Removed"])
    assert iam.list_role_tags(RoleName=name)["Tags"] == tags[:1]


def test_a_role_for_github_names_a_repository(client_for, account):
    iam = client_for(account, service="iam")
    url = "token.actions.githubusercontent.com"
    members = {
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": f"arn:aws:iam::{account}:oidc-provider/{url}"},
    }
    with refused("MalformedPolicyDocument"):
        iam.create_role(RoleName="ci", AssumeRolePolicyDocument=policy(**members))
    limited = policy(**members, Condition={"StringLike": {f"{url}:sub": "repo:a/b:*"}})
    iam.create_role(RoleName="ci", AssumeRolePolicyDocument=limited)
    with refused("MalformedPolicyDocument"):
        iam.update_assume_role_policy(
            RoleName="ci", PolicyDocument=limited.replace("repo:a/b:", "")
        )


def test_the_login_request_of_vault(wire):
    body = urllib.parse.urlencode({"Action": "GetCallerIdentity", "Version": "2011-06-15"}).encode()
    form = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
    request = botocore.awsrequest.AWSRequest("POST", f"http://{wire.address}/", form, body)
    credentials = botocore.credentials.Credentials("test", "test")
    botocore.auth.SigV4Auth(credentials, "sts", "us-east-1").add_auth(request)
    status, _, answer = wire.send(dict(request.headers.items()), body, path="//")
    assert status == 200
    assert b"user/administrator</Arn>" in answer


@pytest.mark.parametrize(
    ("service", "call", "name"),
    [
        ("secretsmanager", "list_secrets", "secretsmanager"),
        ("autoscaling", "describe_auto_scaling_groups", "autoscaling"),
        ("ec2", "describe_regions", "ec2"),
        ("s3", "list_buckets", "s3"),
        ("route53", "list_hosted_zones", "route53"),
        ("lambda", "list_functions", "lambda"),
        ("stepfunctions", "list_state_machines", "states"),
        ("arc-region-switch", "list_plans", "arc-region-switch"),
    ],
)
def test_the_error_about_another_service_names_it(client_for, service, call, name):
    served = "kms, iam, sts, cloudtrail, tagging, monitoring, sns, events, logs, servicequotas"
    message = f"The service {name} is not available here. Meridian provides {served}, meridian."
    message += " To forward other services to an emulator, use --upstream."
    with refused("UnknownOperationException", message):
        getattr(client_for("test", service=service), call)()
