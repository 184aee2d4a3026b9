"""Responses of IAM, compared with those that were recorded from AWS.

Each case is a list of steps in an account of its own: an action, its parameters, and the whole
response. `ANY` stands for a value that differs in each run, and `{account}` for the account.

The recordings are public: https://github.com/localstack/localstack, `tests/aws/services/iam`.
"""

import json
from collections.abc import Callable
from typing import Any

import botocore
import botocore.exceptions
import pytest

from recorded_iam import (
    ANY,
    ARN,
    NO_MORE,
    POLICY,
    TAGS,
    TRUST,
    Refusal,
    Step,
    create_policy,
    create_role,
    described,
    filled,
    missing,
    policy,
    role,
    simplified,
    violation,
)

NO_USER = missing("The user with name absent cannot be found.")
NO_ROLE = missing("The role with name absent cannot be found.")
NO_GROUP = missing("The group with name absent cannot be found.")
NO_PROFILE = missing("Instance Profile absent cannot be found.")
BOUNDARY = {
    "PermissionsBoundaryArn": f"{ARN}policy/p",
    "PermissionsBoundaryType": "Policy",
}
IN_GET_ROLE = {"MaxSessionDuration": 3600, "RoleLastUsed": {}}
TOO_LONG_KEY = (
    "Value at 'tagKeys' failed to satisfy constraint: Member must satisfy constraint: [Member must "
    "have length less than or equal to 128, Member must have length greater than or equal to 1, "
    r"Member must satisfy regular expression pattern: [\p{L}\p{Z}\p{N}_.:/=+\-@]+, "
    "Member must not be null]"
)
PROVIDER = "id.example.com/path"
PROVIDER_ARN = {"OpenIDConnectProviderArn": f"{ARN}oidc-provider/{PROVIDER}"}
SUMMARY = {
    "AccessKeysPerUserQuota": 2,
    "AccountAccessKeysPresent": 0,
    "AccountMFAEnabled": 0,
    "AccountPasswordPresent": 0,
    "AccountSigningCertificatesPresent": 0,
    "AssumeRolePolicySizeQuota": 2048,
    "AttachedPoliciesPerGroupQuota": 10,
    "AttachedPoliciesPerRoleQuota": 10,
    "AttachedPoliciesPerUserQuota": 10,
    "GlobalEndpointTokenVersion": 1,
    "GroupPolicySizeQuota": 5120,
    "Groups": 1,
    "GroupsPerUserQuota": 10,
    "GroupsQuota": 300,
    "InstanceProfiles": 1,
    "InstanceProfilesQuota": 1000,
    "MFADevices": 0,
    "MFADevicesInUse": 0,
    "Policies": 1,
    "PoliciesQuota": 1500,
    "PolicySizeQuota": 6144,
    "PolicyVersionsInUse": 1,
    "PolicyVersionsInUseQuota": 10000,
    "Providers": 1,
    "RolePolicySizeQuota": 10240,
    "Roles": 1,
    "RolesQuota": 1000,
    "ServerCertificates": 0,
    "ServerCertificatesQuota": 20,
    "SigningCertificatesPerUserQuota": 2,
    "UserPolicySizeQuota": 2048,
    "Users": 1,
    "UsersQuota": 5000,
    "VersionsPerPolicyQuota": 5,
}

CASES: dict[str, list[Step]] = {
    "users": [
        Step(
            "CreateUser", {"UserName": "u", "Path": "/a/"}, {"User": described("user", "u", "/a/")}
        ),
        Step("GetUser", {"UserName": "u"}, {"User": described("user", "u", "/a/")}),
        Step(
            "ListUsers", {"PathPrefix": "/a"}, {"Users": [described("user", "u", "/a/")], **NO_MORE}
        ),
        Step(
            "CreateUser",
            {"UserName": "u"},
            Refusal("EntityAlreadyExists", "User with name u already exists."),
        ),
        Step("UpdateUser", {"UserName": "absent", "NewUserName": "x"}, NO_USER),
        Step("UpdateUser", {"UserName": "u", "NewUserName": "v", "NewPath": "/"}, {}),
        Step("GetUser", {"UserName": "u"}, missing("The user with name u cannot be found.")),
        Step("DeleteUser", {"UserName": "v"}, {}),
        Step("DeleteUser", {"UserName": "absent"}, NO_USER),
        Step("ListUserTags", {"UserName": "absent"}, NO_USER),
        Step("CreateAccessKey", {"UserName": "absent"}, NO_USER),
    ],
    "tags of users": [
        Step(
            "CreateUser",
            {"UserName": "u", "Tags": TAGS},
            {"User": described("user", "u", Tags=TAGS)},
        ),
        Step("GetUser", {"UserName": "u"}, {"User": described("user", "u", Tags=TAGS)}),
        Step("UntagUser", {"UserName": "u", "TagKeys": ["somekey"]}, {}),
        Step("ListUserTags", {"UserName": "u"}, {"Tags": TAGS[1:], **NO_MORE}),
    ],
    "groups": [
        Step("CreateGroup", {"GroupName": "g"}, {"Group": described("group", "g")}),
        Step("CreateUser", {"UserName": "u"}),
        Step("AddUserToGroup", {"GroupName": "g", "UserName": "u"}, {}),
        Step(
            "GetGroup",
            {"GroupName": "g"},
            {"Group": described("group", "g"), "Users": [described("user", "u")], **NO_MORE},
        ),
        Step("AddUserToGroup", {"GroupName": "g", "UserName": "absent"}, NO_USER),
        Step("AddUserToGroup", {"GroupName": "absent", "UserName": "u"}, NO_GROUP),
        Step("RemoveUserFromGroup", {"GroupName": "absent", "UserName": "absent"}, NO_USER),
        Step("RemoveUserFromGroup", {"GroupName": "absent", "UserName": "u"}, NO_GROUP),
        Step("RemoveUserFromGroup", {"GroupName": "g", "UserName": "u"}, {}),
        Step("RemoveUserFromGroup", {"GroupName": "g", "UserName": "u"}, {}),
    ],
    "roles": [
        create_role("r", Description="d")._replace(response={"Role": role("r")}),
        Step("GetRole", {"RoleName": "r"}, {"Role": role("r", Description="d", **IN_GET_ROLE)}),
        Step(
            "ListRoles",
            {},
            {"Roles": [role("r", Description="d", MaxSessionDuration=3600)], **NO_MORE},
        ),
        Step("UpdateRole", {"RoleName": "r", "MaxSessionDuration": 7200}, {}),
        Step(
            "UpdateRoleDescription",
            {"RoleName": "r", "Description": "e"},
            {"Role": role("r", Description="e")},
        ),
        Step("UpdateRole", {"RoleName": "absent", "Description": "d"}, NO_ROLE),
        create_role("r")._replace(
            response=Refusal("EntityAlreadyExists", "Role with name r already exists.")
        ),
        create_role("t", Tags=TAGS)._replace(response={"Role": role("t", Tags=TAGS)}),
        Step("GetRole", {"RoleName": "t"}, {"Role": role("t", Tags=TAGS, **IN_GET_ROLE)}),
    ],
    "trust policies": [
        create_role("r"),
        *[
            Step(
                "UpdateAssumeRolePolicy",
                {"RoleName": "r", "PolicyDocument": document},
                Refusal("MalformedPolicyDocument", message),
            )
            for document, message in [
                ("not valid json", "This policy contains invalid Json"),
                (
                    {**TRUST, "Statement": [{**TRUST["Statement"][0], "Action": "sts:Invalid"}]},
                    "AssumeRole policy may only specify STS AssumeRole actions.",
                ),
                (
                    {**TRUST, "Statement": [{**TRUST["Statement"][0], "Resource": "*"}]},
                    "Has prohibited field Resource",
                ),
            ]
        ],
    ],
    "permissions boundaries": [
        create_policy("p"),
        create_role("r", PermissionsBoundary=f"{ARN}policy/p")._replace(
            response={"Role": role("r", PermissionsBoundary=BOUNDARY)}
        ),
        Step(
            "GetRole",
            {"RoleName": "r"},
            {"Role": role("r", PermissionsBoundary=BOUNDARY, **IN_GET_ROLE)},
        ),
        *[
            Step(
                "PutRolePermissionsBoundary",
                {"RoleName": name, "PermissionsBoundary": ARN + arn},
                refusal,
            )
            for name, arn, refusal in [
                ("r", "other/x", Refusal("InvalidInput", f"ARN {ARN}other/x is not valid.")),
                (
                    "r",
                    "policy/absent",
                    missing(f"Scope ARN: {ARN}policy/absent does not exist or is not attachable."),
                ),
                ("absent", "policy/p", NO_ROLE),
            ]
        ],
    ],
    "errors of tags": [
        create_role("r"),
        *[
            Step("TagRole", {"RoleName": "r", "Tags": tags}, refusal)
            for tags, refusal in [
                (
                    [{"Key": "a", "Value": ""}, {"Key": "A", "Value": ""}],
                    Refusal(
                        "InvalidInput",
                        "Duplicate tag keys found. Please note that Tag keys are case insensitive.",
                    ),
                ),
                (
                    [{"Key": f"k{number}", "Value": ""} for number in range(51)],
                    violation(
                        "Value at 'tags' failed to satisfy constraint: Member must have length "
                        "less than or equal to 50"
                    ),
                ),
                (
                    [{"Key": "a" * 129, "Value": ""}],
                    violation(
                        "Value at 'tags.1.member.key' failed to satisfy constraint: Member must "
                        "have length less than or equal to 128"
                    ),
                ),
                (
                    [{"Key": "a*", "Value": ""}],
                    violation(
                        "Value at 'tags.1.member.key' failed to satisfy constraint: Member must "
                        r"satisfy regular expression pattern: [\p{L}\p{Z}\p{N}_.:/=+\-@]+"
                    ),
                ),
            ]
        ],
        Step("UntagRole", {"RoleName": "r", "TagKeys": ["a" * 129]}, violation(TOO_LONG_KEY)),
        Step("TagRole", {"RoleName": "absent", "Tags": TAGS}, NO_ROLE),
    ],
    "managed policies": [
        create_policy("p", Description="d")._replace(response={"Policy": policy("p")}),
        Step(
            "GetPolicy",
            {"PolicyArn": f"{ARN}policy/p"},
            {"Policy": policy("p", Description="d", Tags=[])},
        ),
        Step("ListPolicies", {"Scope": "Local"}, {"Policies": [policy("p")], **NO_MORE}),
        create_policy("q", Tags=[{"Key": "A", "Value": ""}, {"Key": "a", "Value": ""}]),
        create_policy("s", Tags=[{"Key": "a", "Value": ""}, {"Key": "a", "Value": ""}])._replace(
            response=Refusal("InvalidInput", "Duplicate tag keys found.")
        ),
        Step("UntagPolicy", {"PolicyArn": f"{ARN}policy/q", "TagKeys": ["a"]}, {}),
        Step(
            "ListPolicyTags",
            {"PolicyArn": f"{ARN}policy/q"},
            {"Tags": [{"Key": "A", "Value": ""}], **NO_MORE},
        ),
        *[
            Step(
                action,
                {"PolicyArn": ARN + arn, "VersionId": version},
                missing(
                    f"Policy {ARN}{arn} version {version} does not exist or is not attachable."
                ),
            )
            for action in ("GetPolicyVersion", "SetDefaultPolicyVersion", "DeletePolicyVersion")
            for arn, version in [("policy/absent", "v1"), ("policy/p", "v9")]
        ],
        Step(
            "SetDefaultPolicyVersion",
            {"PolicyArn": f"{ARN}policy/p", "VersionId": "1"},
            violation(
                "Value at 'versionId' failed to satisfy constraint: Member must satisfy regular "
                r"expression pattern: v[1-9][0-9]*(\.[A-Za-z0-9-]*)?"
            ),
        ),
    ],
    "attached policies": [
        create_role("r"),
        *[
            Step(action, {"RoleName": "r", "PolicyArn": arn}, refusal)
            for action, arn, refusal in [
                (
                    "AttachRolePolicy",
                    "longpolicynamebutnoarn",
                    Refusal("ValidationError", "ARN longpolicynamebutnoarn is not valid."),
                ),
                (
                    "AttachRolePolicy",
                    f"{ARN}policy/absent",
                    missing(f"Policy {ARN}policy/absent does not exist or is not attachable."),
                ),
                (
                    "DetachRolePolicy",
                    f"{ARN}policy/absent",
                    missing(f"Policy {ARN}policy/absent was not found."),
                ),
            ]
        ],
    ],
    "instance profiles": [
        Step(
            "CreateInstanceProfile",
            {"InstanceProfileName": "i", "Path": "/a/"},
            {"InstanceProfile": described("instance-profile", "i", "/a/", Roles=[])},
        ),
        create_role("r"),
        create_role("s"),
        Step("AddRoleToInstanceProfile", {"InstanceProfileName": "i", "RoleName": "r"}, {}),
        Step(
            "AddRoleToInstanceProfile",
            {"InstanceProfileName": "i", "RoleName": "s"},
            Refusal(
                "LimitExceeded", "Cannot exceed quota for InstanceSessionsPerInstanceProfile: 1"
            ),
        ),
        Step(
            "GetInstanceProfile",
            {"InstanceProfileName": "i"},
            {
                "InstanceProfile": described(
                    "instance-profile", "i", "/a/", Roles=[role("r")], Tags=[]
                )
            },
        ),
        *[
            Step(
                action,
                parameters,
                {
                    "InstanceProfiles": [
                        described("instance-profile", "i", "/a/", Roles=[role("r")])
                    ],
                    **NO_MORE,
                },
            )
            for action, parameters in [
                ("ListInstanceProfiles", {"PathPrefix": "/a/"}),
                ("ListInstanceProfilesForRole", {"RoleName": "r"}),
            ]
        ],
        Step("ListInstanceProfilesForRole", {"RoleName": "s"}, {"InstanceProfiles": [], **NO_MORE}),
        *[
            Step(
                action,
                parameters,
                Refusal(
                    "DeleteConflict",
                    "Cannot delete entity, must remove roles from instance profile first.",
                ),
            )
            for action, parameters in [
                ("DeleteInstanceProfile", {"InstanceProfileName": "i"}),
                ("DeleteRole", {"RoleName": "r"}),
            ]
        ],
        Step(
            "RemoveRoleFromInstanceProfile",
            {"InstanceProfileName": "i", "RoleName": "s"},
            missing("Role s in Instance Profile i cannot be found."),
        ),
        Step("RemoveRoleFromInstanceProfile", {"InstanceProfileName": "i", "RoleName": "r"}, {}),
        Step(
            "CreateInstanceProfile",
            {"InstanceProfileName": "i"},
            Refusal("EntityAlreadyExists", "Instance Profile i already exists."),
        ),
        Step("DeleteInstanceProfile", {"InstanceProfileName": "i"}, {}),
        Step("ListInstanceProfilesForRole", {"RoleName": "absent"}, NO_ROLE),
        *[
            Step(action, {"InstanceProfileName": "absent", **others}, NO_PROFILE)
            for action, others in [
                ("GetInstanceProfile", {}),
                ("DeleteInstanceProfile", {}),
                ("AddRoleToInstanceProfile", {"RoleName": "r"}),
                ("RemoveRoleFromInstanceProfile", {"RoleName": "r"}),
                ("TagInstanceProfile", {"Tags": TAGS}),
                ("UntagInstanceProfile", {"TagKeys": ["a"]}),
                ("ListInstanceProfileTags", {}),
            ]
        ],
    ],
    "OpenID Connect providers": [
        Step(
            "CreateOpenIDConnectProvider",
            {
                "Url": f"https://{PROVIDER}",
                "ThumbprintList": ["b" * 40],
                "ClientIDList": ["client-id-1"],
            },
            PROVIDER_ARN,
        ),
        Step(
            "GetOpenIDConnectProvider",
            PROVIDER_ARN,
            {
                "ClientIDList": ["client-id-1"],
                "CreateDate": ANY,
                "Tags": [],
                "ThumbprintList": ["b" * 40],
                "Url": PROVIDER,
            },
        ),
        Step(
            "CreateOpenIDConnectProvider",
            {"Url": f"https://{PROVIDER}"},
            Refusal("EntityAlreadyExists", f"Provider with url https://{PROVIDER} already exists."),
        ),
        Step(
            "CreateOpenIDConnectProvider",
            {"Url": "example.org"},
            Refusal("ValidationError", "Invalid Open ID Connect Provider URL"),
        ),
        Step(
            "CreateOpenIDConnectProvider",
            {"Url": "https://a.example.com", "ThumbprintList": ["a" * 40] * 6},
            Refusal("InvalidInput", "Thumbprint list must contain fewer than 5 entries."),
        ),
        Step(
            "CreateOpenIDConnectProvider",
            {
                "Url": "https://a.example.com",
                "ClientIDList": [str(number) for number in range(101)],
            },
            Refusal(
                "LimitExceeded", "Cannot exceed quota for ClientIdsPerOpenIdConnectProvider: 100"
            ),
        ),
        Step(
            "CreateOpenIDConnectProvider",
            {"Url": "b" * 256, "ThumbprintList": ["b" * 41], "ClientIDList": ["b" * 256]},
            Refusal(
                "ValidationError",
                "3 validation errors detected: Value at 'clientIDList' failed to satisfy "
                "constraint: Member must satisfy constraint: [Member must have length less than or "
                "equal to 255, Member must have length greater than or equal to 1]; Value at "
                "'thumbprintList' failed to satisfy constraint: Member must satisfy constraint: "
                "[Member must have length less than or equal to 40, Member must have length "
                "greater than or equal to 40]; Value at 'url' failed to satisfy constraint: Member "
                "must have length less than or equal to 255",
            ),
        ),
        Step(
            "ListOpenIDConnectProviders",
            {},
            {"OpenIDConnectProviderList": [{"Arn": f"{ARN}oidc-provider/{PROVIDER}"}]},
        ),
        Step("DeleteOpenIDConnectProvider", PROVIDER_ARN, {}),
        Step(
            "GetOpenIDConnectProvider",
            PROVIDER_ARN,
            missing(f"OpenIDConnect Provider not found for arn {ARN}oidc-provider/{PROVIDER}"),
        ),
        Step(
            "DeleteOpenIDConnectProvider",
            PROVIDER_ARN,
            missing(f"OpenId connect Provider {ARN}oidc-provider/{PROVIDER} cannot be found."),
        ),
    ],
    "what does not exist here": [
        Step("CreateUser", {"UserName": "u"}),
        *[
            Step(action, {"UserName": "u"}, {member: [], **NO_MORE})
            for action, member in [
                ("ListMFADevices", "MFADevices"),
                ("ListSigningCertificates", "Certificates"),
                ("ListSSHPublicKeys", "SSHPublicKeys"),
                ("ListServiceSpecificCredentials", "ServiceSpecificCredentials"),
            ]
        ],
        Step("ListSigningCertificates", {"UserName": "absent"}, NO_USER),
        Step("ListVirtualMFADevices", {}, {"VirtualMFADevices": [], **NO_MORE}),
        Step(
            "ListVirtualMFADevices",
            {"Marker": "invalid"},
            Refusal("ValidationError", "Invalid Marker."),
        ),
        Step("ListServerCertificates", {}, {"ServerCertificateMetadataList": [], **NO_MORE}),
        Step("ListSAMLProviders", {}, {"SAMLProviderList": []}),
        Step(
            "GetLoginProfile",
            {"UserName": "u"},
            missing("Login Profile for User u cannot be found."),
        ),
        Step(
            "GetAccountPasswordPolicy",
            {},
            missing("The Password Policy with domain name {account} cannot be found."),
        ),
    ],
    "the account": [
        Step("ListAccountAliases", {}, {"AccountAliases": [], **NO_MORE}),
        Step("CreateAccountAlias", {"AccountAlias": "alias-{account}"}, {}),
        Step("ListAccountAliases", {}, {"AccountAliases": ["alias-{account}"], **NO_MORE}),
        Step("DeleteAccountAlias", {"AccountAlias": "alias-{account}"}, {}),
        Step("CreateUser", {"UserName": "u"}),
        Step("CreateGroup", {"GroupName": "g"}),
        Step("CreateInstanceProfile", {"InstanceProfileName": "i"}),
        Step("CreateOpenIDConnectProvider", {"Url": "https://id.example.com"}),
        create_role("r"),
        create_policy("p"),
        Step("GetAccountSummary", {}, {"SummaryMap": SUMMARY}),
    ],
    "authorization details": [
        Step("CreateUser", {"UserName": "u", "Tags": TAGS}),
        Step("CreateGroup", {"GroupName": "g"}),
        Step("AddUserToGroup", {"UserName": "u", "GroupName": "g"}),
        create_policy("p"),
        create_role("r"),
        Step("AttachRolePolicy", {"RoleName": "r", "PolicyArn": f"{ARN}policy/p"}),
        Step("PutRolePolicy", {"RoleName": "r", "PolicyName": "q", "PolicyDocument": POLICY}),
        Step("CreateInstanceProfile", {"InstanceProfileName": "i"}),
        Step("AddRoleToInstanceProfile", {"InstanceProfileName": "i", "RoleName": "r"}),
        Step(
            "GetAccountAuthorizationDetails",
            {},
            {
                "UserDetailList": [
                    described("user", "u", AttachedManagedPolicies=[], GroupList=["g"], Tags=TAGS)
                ],
                "GroupDetailList": [
                    described("group", "g", AttachedManagedPolicies=[], GroupPolicyList=[])
                ],
                "RoleDetailList": [
                    role(
                        "r",
                        AttachedManagedPolicies=[
                            {"PolicyArn": f"{ARN}policy/p", "PolicyName": "p"}
                        ],
                        InstanceProfileList=[described("instance-profile", "i", Roles=[role("r")])],
                        RoleLastUsed={},
                        RolePolicyList=[{"PolicyDocument": POLICY, "PolicyName": "q"}],
                        Tags=[],
                    )
                ],
                "Policies": [
                    policy(
                        "p",
                        AttachmentCount=1,
                        PolicyVersionList=[
                            {
                                "CreateDate": ANY,
                                "Document": POLICY,
                                "IsDefaultVersion": True,
                                "VersionId": "v1",
                            }
                        ],
                    )
                ],
                **NO_MORE,
            },
        ),
    ],
}


@pytest.mark.parametrize("name", CASES)
def test_recorded_responses(name: str, client_for: Callable[..., Any], account: str) -> None:
    iam = client_for(account, service="iam")
    for step in CASES[name]:
        parameters = {
            parameter: json.dumps(value) if isinstance(value, dict) else value
            for parameter, value in filled(step.parameters, account).items()
        }
        try:
            found = getattr(iam, botocore.xform_name(step.action))(**parameters)
            found.pop("ResponseMetadata")
        except botocore.exceptions.ClientError as refused:
            error = refused.response["Error"]
            found = Refusal(error["Code"], error["Message"])
        if isinstance(step.response, Refusal):
            code, message = step.response
            assert found == Refusal(code, filled(message, account)), step.action
        elif step.response is None:
            assert not isinstance(found, Refusal), (step.action, found)
        else:
            expected = filled(step.response, account)
            assert simplified(expected, found) == expected, step.action
