"""Tags and encryption contexts whose keys differ only in letter case never give more access."""

import json

import botocore.exceptions
import pytest


EVERYTHING = {"Effect": "Allow", "Action": "*", "Resource": "*"}
#: Ways to allow `test` and refuse `prod`.
GUARDS = [
    ("Deny", "StringEquals", "prod"),
    ("Deny", "StringNotEquals", "test"),
    ("Allow", "StringEquals", "test"),
    ("Allow", "StringNotEquals", "prod"),
]
#: Tags, and whether the guards allow them.
CASES = [
    ({"Stage": "prod", "stage": "test"}, False),
    ({"Stage": "test", "stage": "prod"}, False),
    ({"STAGE": "test", "stage": "test"}, True),
]


@pytest.fixture
def guarded(client_for, account, kms):
    """Creates a user with one conditional statement, and returns a factory for its clients."""

    def create(effect, condition):
        statements = [EVERYTHING | {"Effect": effect, "Condition": condition}]
        statements += [EVERYTHING] if effect == "Deny" else []
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        iam = client_for(account, service="iam")
        iam.create_user(UserName="ann", Tags=[{"Key": "Stage", "Value": "prod"}])
        iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=document)
        key = iam.create_access_key(UserName="ann")["AccessKey"]
        secret = key["SecretAccessKey"]
        return lambda service: client_for(key["AccessKeyId"], service=service, secret=secret)

    return create


def is_allowed(call, **request):
    try:
        call(**request)
    except botocore.exceptions.ClientError as error:
        if "not authorized" not in str(error):
            raise
        return False
    return True


@pytest.mark.parametrize("name", ["aws:ResourceTag/Stage", "aws:RequestTag/Stage"])
@pytest.mark.parametrize("guard", GUARDS, ids="-".join)
def test_every_spelling_must_pass(client_for, account, kms, guarded, name, guard):
    effect, operator, operand = guard
    client = guarded(effect, {operator: {name: operand}})
    sns, own_kms, own_sns = client_for(account, service="sns"), client("kms"), client("sns")
    for number, (tags, expected) in enumerate(CASES):
        key_tags = [{"TagKey": key, "TagValue": value} for key, value in tags.items()]
        key = kms.create_key(Tags=key_tags)["KeyMetadata"]["Arn"]
        topic_tags = [{"Key": key, "Value": value} for key, value in tags.items()]
        topic = sns.create_topic(Name=f"topic-{number}", Tags=topic_tags)["TopicArn"]
        assert [
            is_allowed(own_sns.tag_resource, ResourceArn=topic, Tags=topic_tags),
            is_allowed(own_kms.tag_resource, KeyId=key, Tags=key_tags),
            is_allowed(own_kms.untag_resource, KeyId=key, TagKeys=list(tags)),
        ] == [expected] * 3, tags


@pytest.mark.parametrize("guard", GUARDS, ids="-".join)
def test_every_spelling_in_an_encryption_context_must_pass(kms, guarded, guard):
    effect, operator, operand = guard
    key = kms.create_key()["KeyMetadata"]["Arn"]
    own = guarded(effect, {operator: {"kms:EncryptionContext:Stage": operand}})("kms")
    for context, expected in CASES:
        request = {"KeyId": key, "EncryptionContext": context}
        ciphertext = kms.encrypt(Plaintext=b"x", **request)["CiphertextBlob"]
        assert [
            is_allowed(own.encrypt, Plaintext=b"x", **request),
            is_allowed(own.decrypt, CiphertextBlob=ciphertext, **request),
        ] == [expected] * 2, context


def test_another_spelling_does_not_replace_a_protected_user_tag(guarded):
    iam = guarded("Deny", {"ForAnyValue:StringEquals": {"aws:TagKeys": "Stage"}})("iam")
    assert not is_allowed(iam.tag_user, UserName="ann", Tags=[{"Key": "stage", "Value": "test"}])
    assert not is_allowed(iam.untag_user, UserName="ann", TagKeys=["stage"])
    assert is_allowed(iam.untag_user, UserName="ann", TagKeys=["other"])
