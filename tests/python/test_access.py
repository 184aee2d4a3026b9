"""Who may use a key: key policies, identity policies, boundaries, conditions, aliases and other accounts, through IAM and KMS together."""

import contextlib
import itertools
import json

import botocore.exceptions
import pytest

from attestation_authority import Enclave
from conftest import refused, refused_soon
from local_cluster import catch_up
from processes import wait_until
import aws_clients

_NAMES = itertools.count(1)
_HOMES = []
ROOT = "arn:aws:iam::{}:root"


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def allow(actions, resource="*", **more):
    return {"Effect": "Allow", "Action": actions, "Resource": resource, **more}


def deny(actions, resource="*", **more):
    return {**allow(actions, resource, **more), "Effect": "Deny"}


class Account:
    """An account, its root user, and users that come with an access key and at most one policy."""

    def __init__(self, client_for, account):
        self.id = account
        self.client_for = client_for
        self.root = client_for(account)
        self.iam = client_for(account, service="iam")

    def user(self, *statements, boundary=None):
        """A new user with a policy of these statements: its name, its ARN and its clients."""
        user = User(self, f"user-{next(_NAMES)}", boundary)
        if statements:
            user.may(*statements)
        return user

    def delegating(self, *statements):
        """A key policy that lets the account use IAM policies, and more."""
        return policy({**allow("kms:*"), "Principal": {"AWS": ROOT.format(self.id)}}, *statements)

    def key(self, *statements, **members):
        """The metadata of a new key with that policy."""
        members.setdefault("Policy", self.delegating(*statements))
        return self.root.create_key(**members)["KeyMetadata"]


class User:
    def __init__(self, account, name, boundary):
        self.account, self.name = account, name
        members = {"PermissionsBoundary": boundary} if boundary else {}
        self.arn = account.iam.create_user(UserName=name, **members)["User"]["Arn"]
        self.access_key = account.iam.create_access_key(UserName=name)["AccessKey"]
        self.kms = self.client()

    def client(self, region="us-east-1", service="kms"):
        key = self.access_key
        return self.account.client_for(key["AccessKeyId"], region, service, secret=key["SecretAccessKey"])

    def may(self, *statements):
        """Replaces the policy of the user."""
        self.account.iam.put_user_policy(UserName=self.name, PolicyName="inline", PolicyDocument=policy(*statements))

    def named(self, effect, actions, **more):
        """A statement of a key policy about this user."""
        return {"Effect": effect, "Principal": {"AWS": self.arn}, "Action": actions, "Resource": "*", **more}


@pytest.fixture
def home(client_for, account):
    _HOMES.append(Account(client_for, account))
    yield _HOMES[-1]
    _HOMES.pop()


@pytest.fixture
def abroad(client_for, account):
    return Account(client_for, f"{int(account) + 200_000_000_000:012}")


@contextlib.contextmanager
def denied(action, why=None):
    """The call inside is denied, once every node knows what was changed before."""
    catch_up(_HOMES[-1].root)
    with refused("AccessDeniedException") as caught:
        yield
    message = caught.value.response["Error"]["Message"]
    assert f"is not authorized to perform: kms:{action} on resource: " in message, message
    assert why is None or message.endswith(why), message


def permitted(call):
    """Whether a call succeeds, and is not denied: policies of identities take a moment to the other Regions."""
    try:
        call()
    except botocore.exceptions.ClientError as caught:
        assert caught.response["Error"]["Code"] == "AccessDeniedException"
        return False
    return True


def no_policy(kind, action):
    return f"because no {kind} policy allows the kms:{action} action"


# What is said of a key of another account, whether it exists or not.
HIDDEN = (
    "because the resource does not exist in this Region, no resource-based policies allow access, or a resource-based policy "
    "explicitly denies access"
)


def encrypt(user, key, **members):
    return user.kms.encrypt(KeyId=key if isinstance(key, str) else key["Arn"], Plaintext=b"x", **members)


def test_a_user_may_nothing_until_a_policy_or_a_grant_says_so(home):
    key, alice = home.key(), home.user()
    with denied("Encrypt", no_policy("identity-based", "Encrypt")):
        encrypt(alice, key)
    alice.may(allow("kms:Encrypt", key["Arn"]))
    encrypt(alice, key)
    home.iam.delete_user_policy(UserName=alice.name, PolicyName="inline")
    home.root.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(alice.named("Allow", "kms:Decrypt")))
    blob = home.root.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    assert alice.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
    home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=alice.arn, Operations=["DescribeKey"])
    assert alice.kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"]["Arn"] == key["Arn"]
    with denied("DisableKey"):
        alice.kms.disable_key(KeyId=key["KeyId"])


def test_an_identity_policy_counts_only_where_the_key_policy_lets_the_account(home):
    alice = home.user(allow("kms:*"))
    owner = home.user(allow("kms:*"))
    key = home.key(Policy=policy(owner.named("Allow", "kms:*")), BypassPolicyLockoutSafetyCheck=True)
    for kms in (alice.kms, home.root):
        with denied("DescribeKey", no_policy("resource-based", "DescribeKey")):
            kms.describe_key(KeyId=key["KeyId"])
    owner.kms.describe_key(KeyId=key["KeyId"])


def test_an_explicit_deny_beats_every_allow_and_every_grant(home):
    alice = home.user(allow("kms:*"))
    key = home.key(alice.named("Deny", "kms:Encrypt"), alice.named("Allow", "kms:*"))
    home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=alice.arn, Operations=["Encrypt"])
    with denied("Encrypt", "with an explicit deny in a resource-based policy"):
        encrypt(alice, key)
    alice.may(allow("kms:*"), deny(["kms:DisableKey", "kms:ScheduleKeyDeletion"]))
    with denied("DisableKey", "with an explicit deny in an identity-based policy"):
        alice.kms.disable_key(KeyId=key["KeyId"])


def test_a_boundary_limits_what_identity_policies_give_and_not_what_a_key_policy_gives_by_name(home):
    boundary = home.iam.create_policy(PolicyName="boundary", PolicyDocument=policy(allow("s3:*")))["Policy"]["Arn"]
    alice = home.user(allow("kms:*"), boundary=boundary)
    with denied("Encrypt", "because no permissions boundary allows the kms:Encrypt action"):
        encrypt(alice, home.key())
    encrypt(alice, home.key(alice.named("Allow", "kms:Encrypt")))


def test_patterns_of_resources(home):
    first, second = home.key(), home.key()
    region, account = "us-east-1", home.id
    for resource, is_allowed in [
        (first["Arn"], True),
        (second["Arn"], False),
        (f"arn:aws:kms:*:{account}:key/*", True),
        (f"arn:aws:kms:{region}:{account}:key/*", True),
        (f"arn:aws:kms:us-west-2:{account}:key/*", False),
        ("arn:aws:kms:*:444455556666:key/*", False),
        (f"arn:aws:kms:*:{account}:alias/*", False),
        ("*", True),
    ]:
        alice = home.user(allow(["kms:Encrypt"], resource))
        if is_allowed:
            encrypt(alice, first)
        else:
            with denied("Encrypt"):
                encrypt(alice, first)


def test_lists_need_an_identity_policy_for_everything(home):
    key = home.key({"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"})
    alice = home.user()
    for operation, call in {
        "ListKeys": alice.kms.list_keys,
        "ListAliases": alice.kms.list_aliases,
        "CreateKey": alice.kms.create_key,
        "GenerateRandom": lambda: alice.kms.generate_random(NumberOfBytes=8),
        "ListRetirableGrants": lambda: alice.kms.list_retirable_grants(RetiringPrincipal=alice.arn),
    }.items():
        alice.may(allow("kms:*", key["Arn"]))
        with denied(operation):
            call()
        alice.may(allow(f"kms:{operation}", f"arn:aws:kms:us-east-1:{home.id}:*"))
        call()


@pytest.mark.parametrize("may", ["everything", "what fits the key", "nothing"])
def test_another_account_learns_nothing_of_keys_and_aliases(home, abroad, may):
    """What exists and what does not are refused alike, whatever policies somebody gives himself."""
    key, mallory = home.key(), abroad.user()
    home.root.create_alias(AliasName="alias/payroll", TargetKeyId=key["KeyId"])
    if may != "nothing":
        fits = {"Condition": {"StringEquals": {"kms:KeySpec": "SYMMETRIC_DEFAULT"}}} if may == "what fits the key" else {}
        mallory.may(allow("kms:*", **fits))

    def told(call, name):
        arn = f"arn:aws:kms:us-east-1:{home.id}:{name}"
        with refused("AccessDeniedException") as caught:
            call(KeyId=arn)
        message = caught.value.response["Error"]["Message"]
        assert key["KeyId"] not in message.replace(arn, "")
        return message.replace(arn, "it")

    def with_members(operation, **members):
        return lambda KeyId: getattr(mallory.kms, operation)(KeyId=KeyId, **members)

    of_keys_and_aliases = [
        with_members("describe_key"),
        with_members("get_public_key"),
        with_members("encrypt", Plaintext=b"x"),
        with_members("decrypt", CiphertextBlob=home.root.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]),
    ]
    of_keys = [
        with_members("get_key_policy"),
        with_members("list_grants"),
        with_members("list_aliases"),
        with_members("schedule_key_deletion"),
        with_members("create_grant", GranteePrincipal=mallory.arn, Operations=["Decrypt"]),
        with_members("retire_grant", GrantId="0" * 64),
    ]
    for call in of_keys_and_aliases + of_keys:
        assert told(call, f"key/{key['KeyId']}") == told(call, "key/12345678-1234-1234-1234-123456789012")
    for call in of_keys_and_aliases:
        assert told(call, "alias/payroll") == told(call, "alias/nothing")


def test_two_accounts_must_both_agree(home, abroad):
    bob, carol = abroad.user(), abroad.user()
    actions = ["kms:Encrypt", "kms:Decrypt", "kms:DescribeKey", "kms:ScheduleKeyDeletion", "kms:TagResource"]
    key = home.key({**allow(actions), "Principal": {"AWS": ROOT.format(abroad.id)}})
    with denied("Encrypt", no_policy("identity-based", "Encrypt")):
        encrypt(bob, key)
    bob.may(allow("kms:*", key["Arn"]))
    blob = encrypt(bob, key)["CiphertextBlob"]
    assert bob.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
    with denied("GenerateDataKey", HIDDEN):
        bob.kms.generate_data_key(KeyId=key["Arn"], KeySpec="AES_256")
    with denied("ScheduleKeyDeletion"):  # works in no other account, whatever policies say
        bob.kms.schedule_key_deletion(KeyId=key["Arn"])
    with denied("TagResource"):
        bob.kms.tag_resource(KeyId=key["Arn"], Tags=[{"TagKey": "a", "TagValue": "b"}])
    with refused("NotFoundException"):  # a bare ID is one of the own account
        bob.kms.describe_key(KeyId=key["KeyId"])
    named = {**allow(actions), "Principal": {"AWS": carol.arn}}
    home.root.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(named))
    with denied("Encrypt"):
        encrypt(bob, key)
    with denied("Encrypt"):  # named, but its own account does not let it
        encrypt(carol, key)
    carol.may(allow("kms:Encrypt"))
    encrypt(carol, key)


def test_everybody_still_needs_the_own_account_abroad(home, abroad):
    key = home.key({"Effect": "Allow", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"})
    encrypt(home.user(), key)
    bob = abroad.user()
    with denied("Encrypt"):
        encrypt(bob, key)
    bob.may(allow("kms:Encrypt", key["Arn"]))
    encrypt(bob, key)
    caller = {"StringEquals": {"kms:CallerAccount": home.id}}
    only_home = {"Effect": "Allow", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*", "Condition": caller}
    home.root.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(only_home))
    with denied("Encrypt"):
        encrypt(bob, key)


def test_a_grant_lets_another_account_delegate(home, abroad):
    bob, key = abroad.user(), home.key()
    home.root.create_grant(KeyId=key["KeyId"], GranteePrincipal=ROOT.format(abroad.id), Operations=["Encrypt"])
    with denied("Encrypt"):
        encrypt(bob, key)
    bob.may(allow("kms:Encrypt", key["Arn"]))
    encrypt(bob, key)


def test_aliases_need_permission_on_the_alias_and_on_every_key(home):
    first, second = home.key(), home.key()
    prefix = f"arn:aws:kms:us-east-1:{home.id}:alias/"
    alice = home.user(allow("kms:*Alias", prefix + "test-*"))

    def create(name, key=first):
        return alice.kms.create_alias(AliasName=f"alias/{name}", TargetKeyId=key["KeyId"])

    with denied("CreateAlias"):
        create("test-a")
    alice.may(allow("kms:*Alias", [prefix + "test-*", first["Arn"]]))
    create("test-a")
    with denied("CreateAlias"):
        create("other")
    with denied("CreateAlias"):
        create("test-b", second)
    with denied("UpdateAlias"):
        alice.kms.update_alias(AliasName="alias/test-a", TargetKeyId=second["KeyId"])
    alice.may(allow("kms:*Alias", [prefix + "test-*", second["Arn"]]))
    with denied("UpdateAlias"):  # not on the key that it names now
        alice.kms.update_alias(AliasName="alias/test-a", TargetKeyId=second["KeyId"])
    with denied("DeleteAlias"):
        alice.kms.delete_alias(AliasName="alias/test-a")
    alice.may(allow("kms:*Alias", [prefix + "test-*", first["Arn"], second["Arn"]]))
    alice.kms.update_alias(AliasName="alias/test-a", TargetKeyId=second["KeyId"])
    alice.kms.delete_alias(AliasName="alias/test-a")
    alice.may(allow("kms:CreateAlias"), deny("kms:CreateAlias", prefix + "Restricted*"))
    with denied("CreateAlias"):
        create("RestrictedX")
    create("restrictedX")


def test_whom_a_key_policy_makes_its_administrator_needs_an_identity_policy_for_the_alias_only(home):
    alice = home.user()
    first, second = (home.key(alice.named("Allow", "kms:*Alias")) for _ in range(2))
    name = f"alias/{alice.name}"
    with denied("CreateAlias"):
        alice.kms.create_alias(AliasName=name, TargetKeyId=first["KeyId"])
    alice.may(allow("kms:*Alias", f"arn:aws:kms:us-east-1:{home.id}:alias/*"))
    alice.kms.create_alias(AliasName=name, TargetKeyId=first["KeyId"])
    alice.kms.update_alias(AliasName=name, TargetKeyId=second["KeyId"])
    alice.kms.delete_alias(AliasName=name)


def test_the_alias_in_the_request_and_the_aliases_of_the_key(home):
    key, alice = home.key(), home.user()
    name = f"alias/alpha-{alice.name}"
    home.root.create_alias(AliasName=name, TargetKeyId=key["KeyId"])
    arn = f"arn:aws:kms:us-east-1:{home.id}:{name}"
    condition = {"StringLike": {"kms:RequestAlias": "alias/alpha*"}}
    home.root.put_key_policy(
        KeyId=key["KeyId"], Policy=home.delegating(alice.named("Allow", "kms:Encrypt", Condition=condition))
    )
    for identifier in (name, arn):
        encrypt(alice, identifier)
    for identifier in (key["KeyId"], key["Arn"]):
        with denied("Encrypt"):
            encrypt(alice, identifier)
    bob = home.user(allow("kms:Encrypt", Condition={"ForAnyValue:StringLike": {"kms:ResourceAliases": "alias/alpha*"}}))
    encrypt(bob, key)
    home.root.delete_alias(AliasName=name)
    with denied("Encrypt"):
        encrypt(bob, key)


def test_tags_of_the_key_and_of_the_request(home):
    test = [{"TagKey": "Purpose", "TagValue": "Test"}]
    key, other = home.key(Tags=test), home.key()
    condition = {"StringEquals": {"aws:ResourceTag/Purpose": "Test"}}
    alice = home.user(allow("kms:Encrypt", Condition=condition))
    encrypt(alice, key)
    with denied("Encrypt"):
        encrypt(alice, other)
    home.root.untag_resource(KeyId=key["KeyId"], TagKeys=["Purpose"])
    tagger = home.user(allow("kms:TagResource"))
    with denied("Encrypt"):
        encrypt(tagger, other)
    tagger.kms.tag_resource(KeyId=other["KeyId"], Tags=test)
    encrypt(alice, other)  # whoever may tag keys opens them to others
    with denied("Encrypt"):
        encrypt(alice, key)
    in_key_policy = {**allow("kms:Encrypt", Condition=condition), "Principal": "*"}
    with refused("MalformedPolicyDocumentException"):  # tags of keys are for identity policies
        home.root.put_key_policy(KeyId=other["KeyId"], Policy=home.delegating(in_key_policy))
    restricted = {"ForAnyValue:StringEquals": {"aws:TagKeys": "Restricted"}}
    bob = home.user(allow("kms:*"), deny(["kms:TagResource", "kms:UntagResource"], Condition=restricted))
    bob.kms.tag_resource(KeyId=key["KeyId"], Tags=test)
    with denied("TagResource"):
        bob.kms.tag_resource(KeyId=key["KeyId"], Tags=[{"TagKey": "Restricted", "TagValue": "x"}])
    with denied("UntagResource"):
        bob.kms.untag_resource(KeyId=key["KeyId"], TagKeys=["Restricted"])
    removal = {"StringEquals": {"aws:RequestTag/Purpose": "Test"}}
    carol = home.user(allow("kms:UntagResource", Condition=removal))
    home.root.tag_resource(KeyId=key["KeyId"], Tags=[{"TagKey": "Other", "TagValue": "x"}])
    with denied("UntagResource"):
        carol.kms.untag_resource(KeyId=key["KeyId"], TagKeys=["Other"])
    carol.kms.untag_resource(KeyId=key["KeyId"], TagKeys=["Purpose"])


def test_creating_a_key_with_tags_needs_both_permissions(home):
    alice = home.user(allow("kms:CreateKey"))
    tags = [{"TagKey": "a", "TagValue": "b"}]
    before = len(home.root.list_keys()["Keys"])
    with denied("TagResource"):
        alice.kms.create_key(Tags=tags)
    assert len(home.root.list_keys()["Keys"]) == before
    alice.may(allow("kms:CreateKey"), allow("kms:TagResource", f"arn:aws:kms:*:{home.id}:key/*"))
    alice.kms.create_key(Tags=tags)


@pytest.mark.parametrize("condition, permitted, refused_members", [
    ({"StringEquals": {"kms:KeyOrigin": "AWS_KMS"}}, [{}, {"Origin": "AWS_KMS"}], [{"Origin": "EXTERNAL"}]),
    ({"StringLike": {"kms:KeySpec": "ECC_*"}}, [{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}], [{}]),
    ({"StringLike": {"kms:CustomerMasterKeySpec": "ECC_*"}},
     [{"CustomerMasterKeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}], [{}]),
    ({"StringEquals": {"kms:KeyUsage": "ENCRYPT_DECRYPT"}}, [{}],
     [{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}]),
    ({"Bool": {"kms:MultiRegion": "false"}}, [{}, {"MultiRegion": False}], [{"MultiRegion": True}]),
    ({"StringEquals": {"aws:RequestTag/a": "b"}}, [], [{}]),
])
def test_conditions_on_the_key_that_is_made(home, condition, permitted, refused_members):
    alice = home.user(allow("kms:CreateKey", Condition=condition))
    for members in permitted:
        alice.kms.create_key(**members)
    for members in refused_members:
        with denied("CreateKey"):
            alice.kms.create_key(**members)


APP, STAGE = {"AppName": "ExampleApp"}, {"Stage": "Restricted"}


@pytest.mark.parametrize("condition, permitted, refused_contexts", [
    ({"StringEquals": {"kms:EncryptionContext:AppName": "ExampleApp"}},
     [APP, {**APP, "x": "y"}, {"APPNAME": "ExampleApp"}], [{}, {"AppName": "exampleapp"}, {"x": "y"}]),
    ({"StringEquals": {"kms:EncryptionContext:AppName": "ExampleApp"},
      "ForAllValues:StringEquals": {"kms:EncryptionContextKeys": ["AppName"]}}, [APP], [{**APP, "x": "y"}, {}]),
    ({"ForAnyValue:StringEquals": {"kms:EncryptionContextKeys": "AppName"}},
     [APP, {"AppName": "y", "b": "c"}], [{}, {"appname": "x"}]),
    ({"Null": {"kms:EncryptionContextKeys": False}}, [APP], [{}]),
    ({"ForAllValues:StringEquals": {"kms:EncryptionContextKeys": ["AppName"]}}, [{}, APP], [{"Other": "x"}]),
    ({"StringEquals": {"kms:EncryptionContext:user": "${aws:username}"}}, [], [{"user": "${aws:username}"}, {}]),
])
def test_conditions_on_the_encryption_context(home, condition, permitted, refused_contexts):
    key = home.key()
    alice = home.user(allow("kms:Encrypt", Condition=condition))
    for context in permitted:
        encrypt(alice, key, EncryptionContext=context)
    for context in refused_contexts:
        with denied("Encrypt"):
            encrypt(alice, key, EncryptionContext=context)


def test_a_variable_stands_for_the_caller(home):
    key, condition = home.key(), {"StringEquals": {"kms:EncryptionContext:user": "${aws:username}"}}
    alice = home.user(allow("kms:Encrypt", Condition=condition))
    encrypt(alice, key, EncryptionContext={"user": alice.name})
    with denied("Encrypt"):
        encrypt(alice, key, EncryptionContext={"user": "somebody"})


@pytest.mark.parametrize("name, register", [("ImageSha384", 0), ("PCR1", 1)])
def test_conditions_on_what_a_recipient_runs(home, cluster, name, register):
    key, enclave = home.key(), Enclave(cluster.authority)
    blob = home.root.encrypt(KeyId=key["KeyId"], Plaintext=b"x")["CiphertextBlob"]

    def runs(measured):
        condition = {"StringEqualsIgnoreCase": {f"kms:RecipientAttestation:{name}": measured.hex()}}
        return home.user(allow(["kms:Decrypt", "kms:GenerateRandom"], Condition=condition)).kms

    measured, other = (runs(bytes([value]) * 48) for value in (register, register + 7))
    assert "CiphertextForRecipient" in measured.decrypt(CiphertextBlob=blob, Recipient=enclave.recipient())
    assert "CiphertextForRecipient" in measured.generate_random(NumberOfBytes=1, Recipient=enclave.recipient())
    with denied("Decrypt"):
        measured.decrypt(CiphertextBlob=blob)
    with denied("Decrypt"):
        other.decrypt(CiphertextBlob=blob, Recipient=enclave.recipient())
    with denied("GenerateRandom"):
        other.generate_random(NumberOfBytes=1, Recipient=enclave.recipient())


def test_a_denied_encryption_context(home):
    key = home.key()
    condition = {"StringEquals": {"kms:EncryptionContext:Stage": ["Restricted", "Production"]}}
    alice = home.user(allow("kms:Encrypt"), deny("kms:Encrypt", Condition=condition))
    for context in ({"Stage": "Test"}, {}):
        encrypt(alice, key, EncryptionContext=context)
    for stage in ("Restricted", "Production"):
        with denied("Encrypt"):
            encrypt(alice, key, EncryptionContext={"Stage": stage})


def test_an_encryption_context_condition_allows_nothing_that_has_none(home):
    condition = {"StringEquals": {"kms:EncryptionContext:Department": "IT"}}
    alice = home.user(allow(["kms:GenerateDataKey", "kms:DescribeKey"], Condition=condition))
    key = home.key()
    alice.kms.generate_data_key(KeyId=key["KeyId"], KeySpec="AES_256", EncryptionContext={"Department": "IT"})
    with denied("DescribeKey"):
        alice.kms.describe_key(KeyId=key["KeyId"])


def test_conditions_on_grants(home):
    key = home.key()
    role = pinned_role(home, f"grantee-{next(_NAMES)}")["Arn"]
    create = {"KeyId": key["KeyId"], "GranteePrincipal": role, "Operations": ["Encrypt"]}
    for condition, permitted, refused_members in [
        ({"StringEquals": {"kms:GrantConstraintType": "EncryptionContextEquals"}},
         {"Constraints": {"EncryptionContextEquals": APP}}, {"Constraints": {"EncryptionContextSubset": APP}}),
        ({"ForAllValues:StringEquals": {"kms:GrantOperations": ["Encrypt", "ReEncryptTo"]}},
         {"Operations": ["Encrypt", "ReEncryptTo"]}, {"Operations": ["Encrypt", "Decrypt"]}),
        ({"StringEquals": {"kms:RetiringPrincipal": role}}, {"RetiringPrincipal": role}, {}),
        ({"StringEquals": {"kms:GranteePrincipal": role}}, {}, {"GranteePrincipal": f"{role}2"}),
        ({"StringEquals": {"kms:EncryptionContext:AppName": "ExampleApp"}},
         {"Constraints": {"EncryptionContextSubset": APP}}, {}),
    ]:
        alice = home.user(allow("kms:CreateGrant", Condition=condition))
        alice.kms.create_grant(**{**create, **permitted})
        with denied("CreateGrant"):
            alice.kms.create_grant(**{**create, **refused_members})
    alice = home.user(allow("kms:CreateGrant", Condition={"Bool": {"kms:GrantIsForAWSResource": "true"}}))
    with denied("CreateGrant"):
        alice.kms.create_grant(**create)


def test_whoever_may_create_grants_by_a_policy_may_give_what_it_has_not(home):
    key, bob = home.key(), home.user()
    alice = home.user(allow("kms:CreateGrant"))
    alice.kms.create_grant(KeyId=key["KeyId"], GranteePrincipal=bob.arn, Operations=["Encrypt"])
    encrypt(bob, key)
    with denied("Encrypt"):
        encrypt(alice, key)


def test_conditions_on_re_encryption(home):
    first, second = home.key(), home.key()
    blob = home.root.encrypt(KeyId=first["KeyId"], Plaintext=b"x")["CiphertextBlob"]
    alice = home.user(allow("kms:ReEncrypt*", Condition={"Bool": {"kms:ReEncryptOnSameKey": True}}))
    alice.kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId=first["Arn"])
    with denied("ReEncryptFrom"):
        alice.kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId=second["KeyId"])
    bob = home.user(allow("kms:ReEncryptFrom", first["Arn"]))
    with denied("ReEncryptTo"):
        bob.kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId=second["KeyId"])
    bob.may(allow("kms:ReEncryptFrom", first["Arn"]), allow("kms:ReEncryptTo", second["Arn"]))
    bob.kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId=second["KeyId"])


def test_conditions_on_parameters(home):
    key = home.key()
    window = {"NumericLessThanEquals": {"kms:ScheduleKeyDeletionPendingWindowInDays": "21"}}
    alice = home.user(allow("kms:*"), deny("kms:ScheduleKeyDeletion", Condition=window))
    with denied("ScheduleKeyDeletion"):
        alice.kms.schedule_key_deletion(KeyId=key["KeyId"], PendingWindowInDays=21)
    alice.kms.schedule_key_deletion(KeyId=key["KeyId"])
    signing = home.key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    sign = {"KeyId": signing["KeyId"], "Message": b"x" * 32, "SigningAlgorithm": "ECDSA_SHA_256"}
    bob = home.user(allow("kms:Sign", Condition={"StringEquals": {"kms:MessageType": "RAW"}}))
    bob.kms.sign(**sign)
    with denied("Sign"):
        bob.kms.sign(**sign, MessageType="DIGEST")


def test_the_lockout_safety_check(home):
    key, alice = home.key(), home.user(allow("kms:*"))
    nobody = policy({**allow("kms:*"), "Principal": {"AWS": home.user().arn}})
    with refused("MalformedPolicyDocumentException",
                 "The new key policy will not allow you to update the key policy in the future."):
        alice.kms.put_key_policy(KeyId=key["KeyId"], Policy=nobody)
    with refused("MalformedPolicyDocumentException"):
        alice.kms.create_key(Policy=nobody)
    only_alice = policy(alice.named("Allow", "kms:*"))
    alice.kms.create_key(Policy=only_alice)
    alice.kms.create_key(Policy=nobody, BypassPolicyLockoutSafetyCheck=True)
    given_away = home.key()["KeyId"]
    alice.kms.put_key_policy(KeyId=given_away, Policy=nobody, BypassPolicyLockoutSafetyCheck=True)
    with denied("PutKeyPolicy"):
        alice.kms.put_key_policy(KeyId=given_away, Policy=home.delegating())
    bypass = {"Bool": {"kms:BypassPolicyLockoutSafetyCheck": "true"}}
    alice.may(allow("kms:*"), deny(["kms:CreateKey", "kms:PutKeyPolicy"], Condition=bypass))
    with denied("CreateKey"):
        alice.kms.create_key(BypassPolicyLockoutSafetyCheck=True)
    with denied("PutKeyPolicy"):
        alice.kms.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(), BypassPolicyLockoutSafetyCheck=True)
    alice.kms.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(), BypassPolicyLockoutSafetyCheck=False)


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


def test_a_replica_needs_a_permission_in_its_own_region(home):
    key = home.key(MultiRegion=True)
    alice = home.user(allow("kms:ReplicateKey"))
    replicate = {"KeyId": key["KeyId"], "ReplicaRegion": "eu-west-1"}
    with denied("CreateKey"):
        alice.kms.replicate_key(**replicate)
    alice.may(allow("kms:ReplicateKey"), allow("kms:CreateKey", f"arn:aws:kms:us-west-2:{home.id}:*"))
    with denied("CreateKey"):
        alice.kms.replicate_key(**replicate)
    here = {"StringEquals": {"kms:ReplicaRegion": "us-west-2"}}
    alice.may(allow("kms:ReplicateKey", Condition=here), allow("kms:CreateKey"))
    with denied("ReplicateKey"):
        alice.kms.replicate_key(**replicate)
    alice.may(allow("kms:CreateKey"))  # and the key policy does for the rest
    there = {"StringEquals": {"kms:ReplicaRegion": "eu-west-1"}}
    statement = alice.named("Allow", "kms:ReplicateKey", Condition=there)
    home.root.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(statement))
    wait_until(lambda: permitted(lambda: alice.kms.replicate_key(**replicate)), "the policy in the other Region")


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


def pinned_role(home, name):
    """A role that anybody of the account may assume, and what its sessions get."""
    trust = policy({"Effect": "Allow", "Principal": {"AWS": ROOT.format(home.id)}, "Action": "sts:AssumeRole"})
    return home.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]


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


def test_several_grants_allow_whichever_was_used_last_and_whichever_has_ended(home):
    alice, key = home.user(), home.key()

    def grant(department):
        members = {"GranteePrincipal": alice.arn, "Constraints": {"EncryptionContextEquals": {"Department": department}}}
        return home.root.create_grant(KeyId=key["KeyId"], Operations=["Encrypt"], **members)["GrantId"]

    def use(department):
        encrypt(alice, key, EncryptionContext={"Department": department})

    grants = {department: grant(department) for department in ("IT", "HR")}
    for department in ("IT", "IT", "HR", "HR", "IT"):
        use(department)
    home.root.revoke_grant(KeyId=key["KeyId"], GrantId=grants["IT"])
    refused_soon("AccessDeniedException", None, lambda: use("IT"))
    use("HR")
    grant("IT")
    use("IT")


def test_a_user_may_be_named_by_its_unique_id(home):
    alice = home.user()
    unique_id = home.iam.get_user(UserName=alice.name)["User"]["UserId"]
    named = {"Effect": "Allow", "Principal": {"AWS": unique_id}, "Action": "kms:Encrypt", "Resource": "*"}
    key = home.key(named)
    encrypt(alice, key)
    assert json.loads(home.root.get_key_policy(KeyId=key["KeyId"])["Policy"])["Statement"][1]["Principal"] == {"AWS": alice.arn}


def test_a_trust_policy_means_the_very_users_that_it_named(home):
    bob, name = home.user(), f"trusting-{next(_NAMES)}"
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
    role = f"role-{next(_NAMES)}"
    with refused("MalformedPolicyDocument", f'Invalid principal in policy: "AWS":"{name}"'):
        home.iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)
    pinned_role(home, role)
    with refused("MalformedPolicyDocument", f'Invalid principal in policy: "AWS":"{name}"'):
        home.iam.update_assume_role_policy(RoleName=role, PolicyDocument=trust)
    named = {"Effect": "Allow", "Principal": {"AWS": name}, "Action": "kms:Encrypt", "Resource": "*"}
    with refused("MalformedPolicyDocumentException", "Policy contains a statement with one or more invalid principals."):
        home.key(named)


def test_an_alias_that_moves_takes_what_it_gives_along(home):
    first, second = home.key(), home.key()
    name = f"alias/moving-{next(_NAMES)}"
    home.root.create_alias(AliasName=name, TargetKeyId=first["KeyId"])
    condition = {"ForAnyValue:StringEquals": {"kms:ResourceAliases": name}}
    keys = f"arn:aws:kms:*:{home.id}:key/*"
    alice = home.user(allow(["kms:List*", "kms:Describe*", "kms:Encrypt", "kms:Decrypt"], keys, Condition=condition))
    blob = encrypt(alice, first)["CiphertextBlob"]
    for identifier in (first["KeyId"], first["Arn"], name):
        assert alice.kms.describe_key(KeyId=identifier)["KeyMetadata"]["Arn"] == first["Arn"]
    alice.kms.list_grants(KeyId=first["KeyId"])
    alice.kms.list_resource_tags(KeyId=first["KeyId"])
    with denied("ListKeys"):  # is about no key
        alice.kms.list_keys()
    with denied("Encrypt"):
        encrypt(alice, second)
    home.root.update_alias(AliasName=name, TargetKeyId=second["KeyId"])
    encrypt(alice, second)
    with denied("Encrypt"):
        encrypt(alice, first)
    with denied("Decrypt"):
        alice.kms.decrypt(CiphertextBlob=blob)
    with refused("IncorrectKeyException"):
        alice.kms.decrypt(CiphertextBlob=blob, KeyId=name)


def test_a_tag_that_is_denied(home):
    key, restricted = home.key(), [{"TagKey": "Restricted", "TagValue": "yes"}]
    condition = {"StringEquals": {"aws:ResourceTag/Restricted": "yes"}}
    alice = home.user(allow("kms:*"), deny("kms:Encrypt", Condition=condition))
    encrypt(alice, key)
    home.root.tag_resource(KeyId=key["KeyId"], Tags=restricted)
    with denied("Encrypt", "with an explicit deny in an identity-based policy"):
        encrypt(alice, key)
    home.root.untag_resource(KeyId=key["KeyId"], TagKeys=["Restricted"])
    encrypt(alice, key)


def test_a_key_of_another_account_by_the_arn_of_its_alias(home, abroad):
    everything = {"Effect": "Allow", "Principal": {"AWS": ROOT.format(abroad.id)}, "Action": "kms:*", "Resource": "*"}
    signing = home.key(everything, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    key = home.key(everything)
    for name, target in (("alias/shared", key), ("alias/signing", signing)):
        home.root.create_alias(AliasName=name, TargetKeyId=target["KeyId"])
    prefix = f"arn:aws:kms:us-east-1:{home.id}:"
    for identifier in (key["Arn"], prefix + "alias/shared"):
        abroad.root.encrypt(KeyId=identifier, Plaintext=b"x")
    assert abroad.root.get_public_key(KeyId=prefix + "alias/signing")["KeyId"] == signing["Arn"]
    for identifier in (key["KeyId"], "alias/shared"):  # names of the caller's own account
        with refused("NotFoundException"):
            abroad.root.encrypt(KeyId=identifier, Plaintext=b"x")
    grant = {"GranteePrincipal": ROOT.format(abroad.id), "Operations": ["Encrypt"]}
    granted = abroad.root.create_grant(KeyId=key["Arn"], **grant)["GrantId"]
    abroad.root.list_grants(KeyId=key["Arn"])
    abroad.root.get_key_rotation_status(KeyId=key["Arn"])
    abroad.root.revoke_grant(KeyId=key["Arn"], GrantId=granted)
    for call in (
        lambda: abroad.root.create_grant(KeyId=prefix + "alias/shared", **grant),
        lambda: abroad.root.list_grants(KeyId=prefix + "alias/shared"),
        lambda: abroad.root.revoke_grant(KeyId=prefix + "alias/shared", GrantId=granted),
        lambda: abroad.root.get_key_rotation_status(KeyId=prefix + "alias/shared"),
    ):
        with pytest.raises(abroad.root.exceptions.ClientError) as caught:
            call()
        assert caught.value.response["Error"]["Code"] in ("InvalidArnException", "NotFoundException", "ValidationException")


def test_the_kind_of_a_multi_region_key_and_who_may_change_it(home):
    key = home.key(MultiRegion=True)
    home.root.replicate_key(KeyId=key["KeyId"], ReplicaRegion="us-west-2")
    root_west = home.client_for(home.id, "us-west-2")
    wait_until(lambda: root_west.describe_key(KeyId=key["KeyId"])["KeyMetadata"]["KeyState"] == "Enabled", "the replica")
    in_west = key["Arn"].replace("us-east-1", "us-west-2")
    condition = {"StringEquals": {"kms:MultiRegionKeyType": "REPLICA"}}
    watcher = home.user(allow("kms:DescribeKey", Condition=condition))
    west = watcher.client("us-west-2")

    def describes(kms):
        try:
            return bool(kms.describe_key(KeyId=key["KeyId"]))
        except kms.exceptions.ClientError as caught:
            assert caught.response["Error"]["Code"] in ("AccessDeniedException", "UnrecognizedClientException")
            return False

    wait_until(lambda: describes(west), "the user and its policy in the other Region")
    assert not describes(watcher.kms)

    alice = home.user(allow("kms:UpdatePrimaryRegion", key["Arn"]))

    def move():
        alice.kms.update_primary_region(KeyId=key["KeyId"], PrimaryRegion="us-west-2")

    with denied("UpdatePrimaryRegion"):  # not on what becomes the primary
        move()
    alice.may(allow("kms:UpdatePrimaryRegion", in_west))
    with denied("UpdatePrimaryRegion"):  # not on what is the primary
        move()
    elsewhere = {"StringEquals": {"kms:PrimaryRegion": "eu-west-1"}}
    alice.may(allow("kms:UpdatePrimaryRegion", Condition=elsewhere))
    with denied("UpdatePrimaryRegion"):
        move()
    there = {"StringEquals": {"kms:PrimaryRegion": "us-west-2"}}
    alice.may(allow("kms:UpdatePrimaryRegion", [key["Arn"], in_west], Condition=there))
    wait_until(lambda: permitted(move), "the policy in the other Region")
    wait_until(lambda: describes(watcher.kms), "the former primary to be a replica")
    wait_until(lambda: not describes(west), "the former replica to be the primary")

    home.iam.delete_user_policy(UserName=alice.name, PolicyName="inline")  # the policies of both keys do as well
    for kms in (home.root, root_west):
        kms.put_key_policy(KeyId=key["KeyId"], Policy=home.delegating(alice.named("Allow", "kms:UpdatePrimaryRegion")))
    from_west = alice.client("us-west-2")
    back = {"KeyId": key["KeyId"], "PrimaryRegion": "us-east-1"}
    wait_until(lambda: permitted(lambda: from_west.update_primary_region(**back)), "both key policies")
