"""The largest requests to IAM and STS, on identities with as many policies as they can have."""

from aws_clients import session_key
from largest_requests import Cases
from signed_calls import OK, Caller
from token_issuer import EllipticKey, TokenIssuer
from worst_inputs import QUOTA_REACHED, full_policy, name, names, policy

ISSUER = TokenIssuer("https://issuer.test", EllipticKey("first"))
PATH = f"/{name(510)}/"
INLINE_POLICY_SIZES = {"User": 2048, "Group": 5120, "Role": 10_240}
MANAGED_POLICY = full_policy(6144)


def trust(**principal: str) -> dict[str, object]:
    return {"Effect": "Allow", "Action": "sts:*", "Principal": principal}


def use_longest_names(cases: Cases) -> None:
    cases.defaults |= {
        "Path": PATH,
        "UserName": name(64),
        "RoleName": name(64),
        "GroupName": name(128),
        "PolicyName": name(128),
        "InstanceProfileName": name(128),
        "PolicyDocument": MANAGED_POLICY,
        "AssumeRolePolicyDocument": full_policy(2048, trust(AWS=cases.caller.arn("iam", "root"))),
    }


def retag(cases: Cases, kind: str) -> None:
    cases.run_each(f"Untag{kind}", f"Tag{kind}", f"List{kind}Tags")


def managed_policies(cases: Cases) -> None:
    use_longest_names(cases)
    for number in cases.page(1000):
        created = cases.run("CreatePolicy", PolicyName=name(128, number))
    cases.defaults["PolicyArn"] = created["Policy"]["Arn"]
    versions = [cases.run("CreatePolicyVersion")["PolicyVersion"]["VersionId"] for _ in range(4)]
    cases.run("CreatePolicyVersion", QUOTA_REACHED)
    retag(cases, "Policy")
    cases.run_each("GetPolicy", "ListPolicies", "ListPolicyVersions")
    cases.run_each("GetPolicyVersion", "SetDefaultPolicyVersion", VersionId=versions.pop())
    cases.run("GetAccountAuthorizationDetails")
    for version in ["v1", *versions]:
        cases.run("DeletePolicyVersion", VersionId=version)
    cases.run("DeletePolicy")


def identities_with_policies(cases: Cases) -> None:
    use_longest_names(cases)
    *arns, spare = [
        cases.run("CreatePolicy", PolicyName=it)["Policy"]["Arn"] for it in names(11, 128)
    ]
    for kind, size in INLINE_POLICY_SIZES.items():
        for number in cases.page(300 if kind == "Group" else 1000):
            cases.defaults[f"{kind}Name"] = name(128 if kind == "Group" else 64, number)
            cases.run(f"Create{kind}")
            cases.run(f"Put{kind}Policy", PolicyDocument=full_policy(size))
            cases.run(f"Attach{kind}Policy", PolicyArn=arns[0])
        for arn in arns[1:]:
            cases.run(f"Attach{kind}Policy", PolicyArn=arn)
        cases.run(f"Attach{kind}Policy", QUOTA_REACHED, PolicyArn=spare)
        cases.run_each(f"Get{kind}", f"Get{kind}Policy", f"List{kind}s")
        cases.run_each(f"List{kind}Policies", f"ListAttached{kind}Policies")
    for kind in ("User", "Role"):
        retag(cases, kind)
        cases.run(f"Put{kind}PermissionsBoundary", PermissionsBoundary=spare)
    cases.run("ListEntitiesForPolicy", PolicyArn=arns[0])
    cases.run_each("GetAccountAuthorizationDetails", "GetAccountSummary")
    cases.run_each("GenerateCredentialReport", "GetCredentialReport")
    cases.run_each("UpdateUser", "UpdateGroup", NewPath=f"/{name(510, 1)}/")
    cases.run_each("UpdateRole", "UpdateRoleDescription")
    cases.run("UpdateAssumeRolePolicy", PolicyDocument=cases.defaults["AssumeRolePolicyDocument"])
    cases.run_each("DeleteUserPermissionsBoundary", "DeleteRolePermissionsBoundary")
    for kind in INLINE_POLICY_SIZES:
        for arn in arns:
            cases.run(f"Detach{kind}Policy", PolicyArn=arn)
        cases.run_each(f"Delete{kind}Policy", f"Delete{kind}")


def memberships(cases: Cases) -> None:
    use_longest_names(cases)
    cases.run("CreateUser")
    for group in names(10, 128):
        cases.run_each("CreateGroup", "AddUserToGroup", GroupName=group)
    cases.run_each("ListGroupsForUser", "GetGroup", "RemoveUserFromGroup")


def simulations(cases: Cases) -> None:
    """One list at a time is at its limit. `test_multiplied_work.py` combines them."""
    use_longest_names(cases)
    cases.defaults |= {
        "PolicySourceArn": cases.run("CreateUser")["User"]["Arn"],
        "PolicyInputList": [full_policy(100)],
        "ActionNames": ["kms:Encrypt"],
    }
    for members in (
        {"PolicyInputList": [MANAGED_POLICY] * 20},
        {"ActionNames": [f"kms:{it}" for it in names(200, 124)]},
        {"ResourceArns": [f"arn:aws:s3:::{it}" for it in names(200, 2035)]},
    ):
        cases.run_each("SimulateCustomPolicy", "SimulatePrincipalPolicy", **members)


def credentials(cases: Cases) -> None:
    use_longest_names(cases)
    cases.run_each("CreateUser", "CreateAccessKey")
    cases.defaults["AccessKeyId"] = cases.run("CreateAccessKey")["AccessKey"]["AccessKeyId"]
    cases.run("CreateAccessKey", QUOTA_REACHED)
    cases.run("UpdateAccessKey", Status="Inactive")
    cases.run_each("ListAccessKeys", "GetAccessKeyLastUsed", "DeleteAccessKey")
    # Meridian has none of the following kinds of credentials, so there is nothing to find.
    cases.run_each("ListMFADevices", "ListVirtualMFADevices", "ListSAMLProviders")
    cases.run_each("ListSSHPublicKeys", "ListServerCertificates", "ListSigningCertificates")
    cases.run("ListServiceSpecificCredentials")
    cases.run("GetLoginProfile", "(?i)NoSuchEntity.*login profile")
    cases.run("DeleteLoginProfile", "(?i)NoSuchEntity.*login profile")
    cases.run("GetAccountPasswordPolicy", "(?i)NoSuchEntity.*password policy")


def account_aliases(cases: Cases) -> None:
    cases.defaults["AccountAlias"] = name(63)
    cases.run_each("CreateAccountAlias", "ListAccountAliases", "DeleteAccountAlias")


def instance_profiles(cases: Cases) -> None:
    use_longest_names(cases)
    cases.run("CreateRole")
    for number in cases.page(1000):
        cases.defaults["InstanceProfileName"] = name(128, number)
        cases.run_each("CreateInstanceProfile", "AddRoleToInstanceProfile")
    retag(cases, "InstanceProfile")
    cases.run_each("GetInstanceProfile", "ListInstanceProfiles", "ListInstanceProfilesForRole")
    cases.run("GetAccountAuthorizationDetails")
    cases.run_each("RemoveRoleFromInstanceProfile", "DeleteInstanceProfile")


def service_linked_roles(cases: Cases) -> None:
    role = cases.run("CreateServiceLinkedRole", AWSServiceName="autoscaling.amazonaws.com")["Role"]
    task = cases.run("DeleteServiceLinkedRole", RoleName=role["RoleName"])["DeletionTaskId"]
    cases.run("GetServiceLinkedRoleDeletionStatus", DeletionTaskId=task)


def identity_providers(cases: Cases) -> None:
    kind = "OpenIDConnectProvider"
    cases.defaults |= {"ClientIDList": names(100, 255), "ThumbprintList": names(5, 40)}
    for number in cases.page(100):
        created = cases.run(f"Create{kind}", Url=f"{ISSUER.url}/{name(235, number)}")
    cases.defaults[f"{kind}Arn"] = created[f"{kind}Arn"]
    cases.run(f"AddClientIDTo{kind}", QUOTA_REACHED, ClientID="one-more")
    cases.run_each(f"RemoveClientIDFrom{kind}", f"AddClientIDTo{kind}", ClientID=name(255))
    retag(cases, kind)
    cases.run_each(f"Update{kind}Thumbprint", f"Get{kind}", f"List{kind}s", f"Delete{kind}")


def sessions(cases: Cases) -> None:
    root = cases.caller
    provider = root.call(
        "iam", "CreateOpenIDConnectProvider", Url=ISSUER.url, ClientIDList=names(100, 255)
    )["OpenIDConnectProviderArn"]
    document = policy(trust(AWS=root.arn("iam", "root")), trust(Federated=provider))
    role = root.call("iam", "CreateRole", RoleName=name(64), AssumeRolePolicyDocument=document)
    for it in names(10, 5):
        root.call("iam", "CreatePolicy", PolicyName=it, PolicyDocument=MANAGED_POLICY)
    cases.caller = root.new_user(name(64))
    cases.defaults |= {
        "RoleArn": role["Role"]["Arn"],
        "Name": name(32),
        "Policy": full_policy(1600),  # together with the ARNs, 2,048 characters
        "PolicyArns": [{"arn": root.arn("iam", f"policy/{it}")} for it in names(10, 5)],
    }
    cases.run("GetAccessKeyInfo", AccessKeyId=cases.caller.key[0])
    cases.run("GetSessionToken", DurationSeconds=129_600)
    for long_claim, outcome in [("amr", "PackedPolicyTooLarge"), ("groups", OK)]:
        token = ISSUER.token(aud=name(255, 99), sub=name(255), **{long_claim: names(1500, 5)})
        cases.run("AssumeRoleWithWebIdentity", outcome, WebIdentityToken=token)
    for operation in ("GetFederationToken", "AssumeRole"):
        cases.run(operation, "PackedPolicyTooLarge")
        session = cases.run(operation, Tags=[{"Key": it, "Value": ""} for it in names(50, 5)])
    cases.caller = Caller(root.url, root.account, session_key(session["Credentials"]))
    cases.run("GetCallerIdentity")


IAM = [
    managed_policies,
    identities_with_policies,
    memberships,
    simulations,
    credentials,
    account_aliases,
    instance_profiles,
    service_linked_roles,
    identity_providers,
]
