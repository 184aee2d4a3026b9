"""Conditions in policies: on aliases, tags, the encryption context and parameters."""


import pytest

from access_accounts import NUMBERS, allow, denied, deny, encrypt, permitted, pinned_role
from attestation_authority import Enclave
from kms_checks import refused
from processes import wait_until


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
    role = pinned_role(home, f"grantee-{next(NUMBERS)}")["Arn"]
    create = {"KeyId": key["KeyId"], "GranteePrincipal": role, "Operations": ["Encrypt"]}
    for condition, permitted_members, refused_members in [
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
        alice.kms.create_grant(**{**create, **permitted_members})
        with denied("CreateGrant"):
            alice.kms.create_grant(**{**create, **refused_members})
    alice = home.user(allow("kms:CreateGrant", Condition={"Bool": {"kms:GrantIsForAWSResource": "true"}}))
    with denied("CreateGrant"):
        alice.kms.create_grant(**create)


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


def test_an_alias_that_moves_takes_what_it_gives_along(home):
    first, second = home.key(), home.key()
    name = f"alias/moving-{next(NUMBERS)}"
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
