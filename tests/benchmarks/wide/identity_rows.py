"""Rows for the common IAM and STS calls."""

from collections.abc import Iterator

from operated_regions import allow, policy
from own_deployment import Json
from wide.api_cases import ENCRYPT, Parameters, adding, after, api_case, no_parameters
from wide.meter import Load
from wide.rows import READ, WRITE, Row
from wide.servers import Meridian, new_name

#: All rows together must stay within the quotas of 1,000 roles and 5,000 users.
CHANGES = Load(30, 128, is_distinct=True)
DOCUMENT = policy(allow("kms:Decrypt"))
MANAGED_POLICY = "arn:aws:iam::aws:policy/AdministratorAccess"


def new_user(_: Meridian) -> Json:
    return {"UserName": new_name()}


def new_role(meridian: Meridian) -> Json:
    principal = {"AWS": meridian.principal}
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal})
    return {"RoleName": new_name(), "AssumeRolePolicyDocument": trust}


def new_policy(_: Meridian) -> Json:
    return {"PolicyName": new_name(), "PolicyDocument": DOCUMENT}


def existing_policy(meridian: Meridian) -> Json:
    return {"PolicyArn": meridian.call("iam:CreatePolicy", **new_policy(meridian))["Policy"]["Arn"]}


user = after("iam:CreateUser", new_user, "UserName")
role = after("iam:CreateRole", new_role, "RoleName")
inline_policy = adding(user, PolicyName="own", PolicyDocument=DOCUMENT)
attachment = adding(role, PolicyArn=MANAGED_POLICY)


def access_key(meridian: Meridian) -> Json:
    created = meridian.call("iam:CreateAccessKey", **user(meridian))["AccessKey"]
    return {"UserName": created["UserName"], "AccessKeyId": created["AccessKeyId"]}


def role_session(meridian: Meridian) -> Json:
    arn = meridian.call("iam:CreateRole", **new_role(meridian))["Role"]["Arn"]
    return {"RoleArn": arn, "RoleSessionName": "benchmark"}


def simulation(meridian: Meridian) -> Json:
    return {"PolicySourceArn": meridian.principal, "ActionNames": ["kms:Decrypt"]}


READS: dict[str, Parameters] = {
    "sts:GetCallerIdentity": no_parameters,
    "sts:AssumeRole": role_session,
    "sts:GetSessionToken": no_parameters,
    "iam:GetUser": user,
    "iam:GetRole": role,
    "iam:GetPolicy": existing_policy,
    "iam:GetPolicyVersion": adding(existing_policy, VersionId="v1"),
    "iam:GetUserPolicy": after("iam:PutUserPolicy", inline_policy, "UserName", "PolicyName"),
    "iam:ListAccessKeys": after("iam:CreateAccessKey", user, "UserName"),
    "iam:ListAttachedRolePolicies": after("iam:AttachRolePolicy", attachment, "RoleName"),
    "iam:SimulatePrincipalPolicy": simulation,
}
WRITES: dict[str, Parameters] = {
    "iam:CreateUser": new_user,
    "iam:DeleteUser": user,
    "iam:CreateRole": new_role,
    "iam:DeleteRole": role,
    "iam:CreatePolicy": new_policy,
    "iam:DeletePolicy": existing_policy,
    "iam:CreateAccessKey": user,
    "iam:DeleteAccessKey": access_key,
    "iam:PutUserPolicy": inline_policy,
    "iam:AttachRolePolicy": attachment,
    "iam:DetachRolePolicy": after("iam:AttachRolePolicy", attachment, "RoleName", "PolicyArn"),
}


def rows() -> Iterator[Row]:
    for name, parameters in READS.items():
        yield Row(api_case(name, parameters), READ, ENCRYPT)
    for name, parameters in WRITES.items():
        yield Row(api_case(name, parameters, CHANGES), WRITE, ENCRYPT)
