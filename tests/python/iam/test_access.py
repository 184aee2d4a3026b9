"""Who may use a key: key policies, identity policies, boundaries, grants and other accounts."""

import pytest

from access_accounts import HIDDEN, ROOT, allow, denied, deny, encrypt, no_policy, permitted, policy
from kms_checks import refused
from processes import wait_until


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


def test_whoever_may_create_grants_by_a_policy_may_give_what_it_has_not(home):
    key, bob = home.key(), home.user()
    alice = home.user(allow("kms:CreateGrant"))
    alice.kms.create_grant(KeyId=key["KeyId"], GranteePrincipal=bob.arn, Operations=["Encrypt"])
    encrypt(bob, key)
    with denied("Encrypt"):
        encrypt(alice, key)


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
    with refused("AccessDeniedException"):
        use("IT")
    use("HR")
    grant("IT")
    use("IT")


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
