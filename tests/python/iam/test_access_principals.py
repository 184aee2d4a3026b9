"""Whom a policy or grant means: groups, sessions, and users that are renamed or made again."""

import json

import pytest

import aws_clients
from access_accounts import NUMBERS, allow, denied, encrypt, pinned_role, policy
from kms_checks import refused


def test_groups_and_managed_policies(home):
    key, alice = home.key(), home.user()
    group = f"group-{alice.name}"
    home.iam.create_group(GroupName=group)
    home.iam.put_group_policy(GroupName=group, PolicyName="p", PolicyDocument=policy(allow("kms:Encrypt")))
    home.iam.add_user_to_group(GroupName=group, UserName=alice.name)
    encrypt(alice, key)
    home.iam.remove_user_from_group(GroupName=group, UserName=alice.name)
    with denied("Encrypt"):
        encrypt(alice, key)
    power = "arn:aws:iam::aws:policy/AWSKeyManagementServicePowerUser"
    home.iam.attach_user_policy(UserName=alice.name, PolicyArn=power)
    alice.kms.create_alias(AliasName=f"alias/{alice.name}", TargetKeyId=key["KeyId"])
    alice.kms.list_grants(KeyId=key["KeyId"])
    for action, call in {
        "Encrypt": lambda: encrypt(alice, key),
        "DisableKey": lambda: alice.kms.disable_key(KeyId=key["KeyId"]),
        "UpdateAlias": lambda: alice.kms.update_alias(AliasName=f"alias/{alice.name}", TargetKeyId=key["KeyId"]),
    }.items():
        with denied(action):
            call()
    home.iam.detach_user_policy(UserName=alice.name, PolicyArn=power)
    with denied("ListGrants"):
        alice.kms.list_grants(KeyId=key["KeyId"])


def assuming(home, cluster, bob, role):
    """A new role that `bob` may assume; gives a function that does, and makes a client of the session."""
    trust = policy({"Effect": "Allow", "Principal": {"AWS": bob.arn}, "Action": "sts:AssumeRole"})
    made = home.iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)["Role"]
    sts = bob.client(service="sts")

    def assumed(session="session", **members):
        given = sts.assume_role(RoleArn=made["Arn"], RoleSessionName=session, **members)["Credentials"]
        return aws_clients.client(cluster.gateway, key=aws_clients.session_key(given), attempts=5)

    return assumed


def test_a_role_that_was_assumed(home, cluster):
    key, bob = home.key(), home.user()
    role = f"Engineering-{bob.name}"
    assumed = assuming(home, cluster, bob, role)
    home.iam.put_role_policy(RoleName=role, PolicyName="p", PolicyDocument=policy(allow(["kms:Encrypt", "kms:Decrypt"])))
    blob = assumed().encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    assert assumed().decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
    with denied("Encrypt"):
        encrypt(bob, key)
    session = assumed(Policy=policy(allow("kms:Decrypt")))
    assert session.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
    with denied("Encrypt", "because no session policy allows the kms:Encrypt action"):
        session.encrypt(KeyId=key["KeyId"], Plaintext=b"x")


def test_a_grant_to_one_session_of_a_role(home, cluster):
    key, bob = home.key(), home.user()
    role, volume = f"Volumes-{bob.name}", {"volume": "vol-1"}
    assumed = assuming(home, cluster, bob, role)
    blob = home.root.encrypt(KeyId=key["KeyId"], Plaintext=b"x", EncryptionContext=volume)["CiphertextBlob"]
    session = f"arn:aws:sts::{home.id}:assumed-role/{role}/attached"
    granted = {"Operations": ["Decrypt"], "Constraints": {"EncryptionContextSubset": volume}}
    home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=session, **granted)
    assert assumed("attached").decrypt(CiphertextBlob=blob, EncryptionContext=volume)["Plaintext"] == b"x"
    with denied("Decrypt"):
        assumed("attached").decrypt(CiphertextBlob=blob, EncryptionContext={"volume": "vol-2"})
    with denied("Decrypt"):
        assumed("another").decrypt(CiphertextBlob=blob, EncryptionContext=volume)
    of_aws = f"arn:aws:sts::{home.id}:assumed-role/aws:ec2-infrastructure/i-0123456789abcdef0"
    home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=of_aws, **granted)  # no role of this account, and there all the same
    with refused("InvalidArnException"):
        home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=session.replace(role, "nobodys"), **granted)


def test_an_access_key_that_was_deleted_or_switched_off(home):
    key = home.key()
    alice = home.user(allow("kms:*"))
    encrypt(alice, key)
    access_key = alice.access_key["AccessKeyId"]
    home.iam.update_access_key(UserName=alice.name, AccessKeyId=access_key, Status="Inactive")
    for _ in range(5):
        with refused("UnrecognizedClientException"):
            alice.kms.list_keys()
    home.iam.update_access_key(UserName=alice.name, AccessKeyId=access_key, Status="Active")
    alice.kms.list_keys()
    home.iam.delete_access_key(UserName=alice.name, AccessKeyId=access_key)
    for call in (alice.kms.list_keys, lambda: alice.kms.disable_key(KeyId=key["KeyId"])):
        with refused("UnrecognizedClientException"):
            call()


def test_a_key_policy_means_the_very_users_and_roles_that_it_named(home, cluster):
    """AWS IAM User Guide, "AWS JSON policy elements: Principal": unique principal IDs."""
    alice = home.user()
    assuming = home.user(allow("sts:AssumeRole"))
    role = pinned_role(home, f"app-{alice.name}")
    users = {"Effect": "Allow", "Principal": {"AWS": [alice.arn, role["Arn"]]}, "Action": "kms:Encrypt", "Resource": "*"}
    text = "\n" + json.dumps(json.loads(home.delegating(users)), indent=3) + " "
    key = home.key(Policy=text)

    def session():
        given = assuming.client(service="sts").assume_role(RoleArn=role["Arn"], RoleSessionName="session")["Credentials"]
        return aws_clients.client(cluster.gateway, key=aws_clients.session_key(given), attempts=5)

    def shown():
        return home.root.get_key_policy(KeyId=key["KeyId"])["Policy"]

    assert json.loads(shown()) == json.loads(text), "ARNs are shown while their owners exist, and nothing else changes"
    encrypt(alice, key)
    session().encrypt(KeyId=key["KeyId"], Plaintext=b"x")
    former_id = home.iam.get_user(UserName=alice.name)["User"]["UserId"]
    home.iam.delete_access_key(UserName=alice.name, AccessKeyId=alice.access_key["AccessKeyId"])
    home.iam.delete_user(UserName=alice.name)
    home.iam.delete_role(RoleName=role["RoleName"])
    assert json.loads(shown()) == json.loads(text.replace(alice.arn, former_id).replace(role["Arn"], role["RoleId"]))
    with refused("MalformedPolicyDocumentException", "Policy contains a statement with one or more invalid principals."):
        home.root.put_key_policy(KeyId=key["KeyId"], Policy=shown())

    home.iam.create_user(UserName=alice.name)
    alice.access_key = home.iam.create_access_key(UserName=alice.name)["AccessKey"]
    alice.kms = alice.client()
    pinned_role(home, role["RoleName"])
    assert former_id in shown() and role["RoleId"] in shown()
    with denied("Encrypt"):  # the same names, other principals
        encrypt(alice, key)
    with denied("Encrypt"):
        session().encrypt(KeyId=key["KeyId"], Plaintext=b"x")
    home.root.put_key_policy(KeyId=key["KeyId"], Policy=text)
    encrypt(alice, key)
    session().encrypt(KeyId=key["KeyId"], Plaintext=b"x")


def test_a_user_who_is_renamed_keeps_what_a_key_policy_gave(home):
    alice = home.user()
    key = home.key(alice.named("Allow", "kms:Encrypt"), alice.named("Deny", "kms:DescribeKey"))
    home.iam.update_user(UserName=alice.name, NewUserName=f"{alice.name}-x")
    encrypt(alice, key)
    with denied("DescribeKey", "with an explicit deny in a resource-based policy"):
        alice.kms.describe_key(KeyId=key["KeyId"])
    assert f"{alice.arn}-x" in home.root.get_key_policy(KeyId=key["KeyId"])["Policy"]


def test_a_grant_means_the_very_users_and_roles_that_it_named(home):
    home.user()  # stays, so that the account is one that has users here
    alice = home.user(allow("kms:ListRetirableGrants"))
    key = home.key()
    role = pinned_role(home, f"retiring-{alice.name}")
    made = {"GranteePrincipal": alice.arn, "RetiringPrincipal": role["Arn"], "Operations": ["Encrypt"], "Name": "n"}
    grant_id = home.root.create_grant(KeyId=key["KeyId"], **made)["GrantId"]

    def listed(**members):
        return home.root.list_grants(KeyId=key["KeyId"], **members)["Grants"]

    def named():
        return [(entry["GranteePrincipal"], entry["RetiringPrincipal"]) for entry in listed()]

    encrypt(alice, key)
    assert named() == [(alice.arn, role["Arn"])]
    assert [entry["GrantId"] for entry in listed(GranteePrincipal=alice.arn)] == [grant_id]
    assert len(home.root.list_retirable_grants(RetiringPrincipal=role["Arn"])["Grants"]) == 1
    former_id = home.iam.get_user(UserName=alice.name)["User"]["UserId"]
    home.iam.delete_access_key(UserName=alice.name, AccessKeyId=alice.access_key["AccessKeyId"])
    home.iam.delete_user_policy(UserName=alice.name, PolicyName="inline")
    home.iam.delete_user(UserName=alice.name)
    home.iam.delete_role(RoleName=role["RoleName"])
    assert named() == [(former_id, role["RoleId"])], "whoever is gone has only a unique id"
    with refused("InvalidArnException", "ARN does not refer to a valid principal"):
        home.root.create_grant(KeyId=key["KeyId"], **made)

    home.iam.create_user(UserName=alice.name)
    alice.access_key = home.iam.create_access_key(UserName=alice.name)["AccessKey"]
    alice.kms = alice.client()
    pinned_role(home, role["RoleName"])
    with denied("Encrypt"):  # the same name, another user
        encrypt(alice, key)
    assert listed(GranteePrincipal=alice.arn) == []
    assert home.root.list_retirable_grants(RetiringPrincipal=role["Arn"])["Grants"] == []
    assert home.root.create_grant(KeyId=key["KeyId"], **made)["GrantId"] != grant_id, "the name is the same, the grant is not"
    encrypt(alice, key)


def test_a_user_may_be_named_by_its_unique_id(home):
    alice = home.user()
    unique_id = home.iam.get_user(UserName=alice.name)["User"]["UserId"]
    named = {"Effect": "Allow", "Principal": {"AWS": unique_id}, "Action": "kms:Encrypt", "Resource": "*"}
    key = home.key(named)
    encrypt(alice, key)
    assert json.loads(home.root.get_key_policy(KeyId=key["KeyId"])["Policy"])["Statement"][1]["Principal"] == {"AWS": alice.arn}


def test_a_trust_policy_means_the_very_users_that_it_named(home):
    bob, name = home.user(), f"trusting-{next(NUMBERS)}"
    trust = policy({"Effect": "Allow", "Principal": {"AWS": bob.arn}, "Action": "sts:AssumeRole"})
    role = home.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]

    def assume():
        return bob.client(service="sts").assume_role(RoleArn=role["Arn"], RoleSessionName="session")["Credentials"]

    def trusted():
        return home.iam.get_role(RoleName=name)["Role"]["AssumeRolePolicyDocument"]["Statement"][0]["Principal"]["AWS"]

    assert role["AssumeRolePolicyDocument"]["Statement"][0]["Principal"]["AWS"] == bob.arn == trusted()
    assert assume()
    former_id = home.iam.get_user(UserName=bob.name)["User"]["UserId"]
    home.iam.delete_access_key(UserName=bob.name, AccessKeyId=bob.access_key["AccessKeyId"])
    home.iam.delete_user(UserName=bob.name)
    assert trusted() == former_id
    [listed] = [each for each in home.iam.list_roles()["Roles"] if each["RoleName"] == name]
    assert listed["AssumeRolePolicyDocument"]["Statement"][0]["Principal"]["AWS"] == former_id
    home.iam.create_user(UserName=bob.name)
    bob.access_key = home.iam.create_access_key(UserName=bob.name)["AccessKey"]
    with refused("AccessDenied"):
        assume()
    home.iam.update_assume_role_policy(RoleName=name, PolicyDocument=trust)
    assert assume()


@pytest.mark.parametrize("principal", [
    "arn:aws:iam::{}:user/nobody", "arn:aws:iam::{}:role/nothing", "arn:aws:iam::{}:user/elsewhere/{user}",
    "AROAABCDEFGHIJKLMNOP", "arn:aws:sts::{}:assumed-role/nothing/session",
])
def test_nobody_can_be_named_who_is_not_there(home, principal):
    alice = home.user()
    name = principal.replace("{user}", alice.name).replace("{}", home.id)
    trust = policy({"Effect": "Allow", "Principal": {"AWS": [alice.arn, name]}, "Action": "sts:AssumeRole"})
    role = f"role-{next(NUMBERS)}"
    with refused("MalformedPolicyDocument", f'Invalid principal in policy: "AWS":"{name}"'):
        home.iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)
    pinned_role(home, role)
    with refused("MalformedPolicyDocument", f'Invalid principal in policy: "AWS":"{name}"'):
        home.iam.update_assume_role_policy(RoleName=role, PolicyDocument=trust)
    named = {"Effect": "Allow", "Principal": {"AWS": name}, "Action": "kms:Encrypt", "Resource": "*"}
    with refused("MalformedPolicyDocumentException", "Policy contains a statement with one or more invalid principals."):
        home.key(named)
