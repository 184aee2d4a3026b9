"""Key policies: the default one, replacing it, and what is refused as a policy."""

import json

import pytest

from kms_checks import refused


def default_policy(account):
    return {
        "Version": "2012-10-17",
        "Id": "key-default-1",
        "Statement": [
            {
                "Sid": "Enable IAM User Permissions",
                "Effect": "Allow",
                "Principal": {"AWS": f"arn:aws:iam::{account}:root"},
                "Action": "kms:*",
                "Resource": "*",
            }
        ],
    }


def test_default(kms, key, account):
    for request in ({"PolicyName": "default"}, {}):
        answer = kms.get_key_policy(KeyId=key["KeyId"], **request)
        assert json.loads(answer["Policy"]) == default_policy(account)
        assert answer["PolicyName"] == "default"


def test_there_is_one_policy(kms, key):
    answer = kms.list_key_policies(KeyId=key["Arn"])
    assert answer["PolicyNames"] == ["default"]
    assert answer["Truncated"] is False
    with refused("NotFoundException"):
        kms.get_key_policy(KeyId=key["KeyId"], PolicyName="another")


def test_no_key_is_shared_through_resource_access_manager(kms, key):
    policy = kms.get_key_policy(KeyId=key["KeyId"])["Policy"]
    with refused("ValidationException", "The AWS_RAM policy can only be managed by the RAM service."):
        kms.put_key_policy(KeyId=key["KeyId"], PolicyName="AWS_RAM", Policy=policy)
    with refused("NotFoundException"):
        kms.get_key_policy(KeyId=key["KeyId"], PolicyName="AWS_RAM")
    own = [{"KeyId": key["KeyId"], "KeyArn": key["Arn"]}]
    for owners, keys in (
        (["SELF"], own), (["OTHER_ACCOUNTS_VIA_RAM"], []), (["OTHER_ACCOUNTS_VIA_RAM", "SELF"], own),
    ):
        answer = kms.list_keys(ResourceOwners=owners)
        assert (answer["Keys"], answer["Truncated"]) == (keys, False), owners


def test_a_policy_is_shown_in_the_form_of_the_default_policy(kms, key, account):
    shown = kms.get_key_policy(KeyId=key["KeyId"])["Policy"].replace("key-default-1", "Schlüssel")
    sent = {**default_policy(account), "Id": "Schlüssel"}
    sent["Statement"][0] |= {"Principal": {"AWS": [account]}, "Action": ["kms:*"]}
    text = "\t" + json.dumps(sent, indent=3, sort_keys=True, ensure_ascii=False) + "\r\n"
    key_id = kms.create_key(Policy=text, MultiRegion=True)["KeyMetadata"]["KeyId"]
    assert kms.get_key_policy(KeyId=key_id, PolicyName="default")["Policy"] == shown
    replica = kms.replicate_key(KeyId=key_id, ReplicaRegion="eu-west-1", Policy=text)
    assert replica["ReplicaPolicy"] == shown
    again = text.replace("Schlüssel", "Ersatz")
    assert set(kms.put_key_policy(KeyId=key_id, PolicyName="default", Policy=again)) == {"ResponseMetadata"}
    assert kms.get_key_policy(KeyId=key_id)["Policy"] == shown.replace("Schlüssel", "Ersatz")


def test_a_policy_moves_to_another_key(kms, key):
    second = kms.create_key()["KeyMetadata"]
    policy = kms.get_key_policy(KeyId=key["KeyId"])["Policy"]
    kms.put_key_policy(KeyId=second["KeyId"], Policy=policy)
    assert kms.get_key_policy(KeyId=second["KeyId"])["Policy"] == policy


@pytest.mark.parametrize(
    "text",
    ["not JSON", "[]", "{", '{"Version":"2012-10-17"}', '{"Version":"2012-10-17","Statement":"x"}',
     '{"Version":"2012-10-17","Statement":[{"Effect":"Perhaps","Principal":"*","Action":"kms:*","Resource":"*"}]}',
     '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":{}}]}'],
)
def test_what_is_no_policy(kms, key, text):
    before = kms.get_key_policy(KeyId=key["KeyId"])["Policy"]
    with refused("MalformedPolicyDocumentException"):
        kms.put_key_policy(KeyId=key["KeyId"], Policy=text)
    assert kms.get_key_policy(KeyId=key["KeyId"])["Policy"] == before
    with refused("MalformedPolicyDocumentException"):
        kms.create_key(Policy=text)
    assert len(kms.list_keys()["Keys"]) == 1


def test_largest_policy(kms, key, account):
    text = json.dumps(default_policy(account))
    largest = text + " " * (32_768 - len(text))
    kms.put_key_policy(KeyId=key["KeyId"], Policy=largest)
    with refused("LimitExceededException"):
        kms.put_key_policy(KeyId=key["KeyId"], Policy=largest + " ")
    assert json.loads(kms.get_key_policy(KeyId=key["KeyId"])["Policy"]) == json.loads(largest)


def test_another_name_is_refused(kms, key, account):
    with pytest.raises(kms.exceptions.ClientError) as caught:
        kms.put_key_policy(KeyId=key["KeyId"], PolicyName="another", Policy=json.dumps(default_policy(account)))
    assert caught.value.response["Error"]["Code"] in ("NotFoundException", "ValidationException")


def statement(**members):
    everything = {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "kms:*", "Resource": "*", **members}
    return {name: value for name, value in everything.items() if value is not None}


OTHER = "444455556666"


def assert_shown(kms, key, text):
    """The policy of the key is `text`, apart from lists of one and the spelling of accounts."""

    def normal(value):
        if isinstance(value, dict):
            return {name: normal(member) for name, member in value.items()}
        if isinstance(value, list):
            return normal(value[0]) if len(value) == 1 else [normal(item) for item in value]
        return f"arn:aws:iam::{OTHER}:root" if value == OTHER else value

    shown = kms.get_key_policy(KeyId=key["KeyId"])["Policy"]
    assert normal(json.loads(shown)) == normal(json.loads(text))
    kms.put_key_policy(KeyId=key["KeyId"], Policy=shown)


@pytest.mark.parametrize("document", [
    {"Version": "2008-10-17", "Statement": statement()},
    {"Statement": [statement(Principal="*")]},
    {"Version": "2012-10-17", "Id": "key policy / one", "Statement": [statement(Sid="with spaces")]},
    {"Statement": [statement(), statement(Principal={"AWS": [OTHER, f"arn:aws:iam::{OTHER}:root"]})]},
    {"Statement": [statement(), statement(Principal={"AWS": f"arn:aws:sts::{OTHER}:assumed-role/r/session"})]},
    {"Statement": [statement(), statement(Principal={"AWS": f"arn:aws:sts::{OTHER}:federated-user/bob"})]},
    {"Statement": [statement(), statement(Principal={"Service": ["s3.amazonaws.com", "ec2.amazonaws.com"]})]},
    {"Statement": [statement(), statement(Principal={"Federated": "cognito-identity.amazonaws.com"})]},
    {"Statement": [statement(), statement(Principal={"CanonicalUser": "79a59df900b949e5" * 4})]},
    {"Statement": [statement(), statement(Principal=None, NotPrincipal={"AWS": OTHER}, Effect="Deny", Action="kms:Sign")]},
    {"Statement": [statement(Action=["kms:*"], Resource=["*"])]},
    {"Statement": [statement(), statement(Action=None, NotAction=["kms:Put*"])]},
    {"Statement": [statement(), statement(Resource=None, NotResource="*")]},
    {"Statement": [statement(), statement(Resource=None)]},
    {"Statement": [statement(), statement(Action=None)]},
    {"Statement": [statement(Sid="same"), statement(Sid="same")]},
    {"Statement": [statement(), statement(Condition={"Bool": {"kms:MultiRegion": [True, "false"]}})]},
    {"Statement": [statement(), statement(Condition={
        "StringEqualsIfExists": {"kms:ViaService": "a"}, "ForAllValues:StringLike": {"kms:GrantOperations": ["De*"]},
        "NumericLessThan": {"kms:ScheduleKeyDeletionPendingWindowInDays": 30}, "Null": {"aws:SourceVpce": "true"}})]},
])
def test_every_form_of_a_policy(kms, key, document):
    text = json.dumps(document)
    kms.put_key_policy(KeyId=key["KeyId"], Policy=text)
    assert_shown(kms, key, text)


@pytest.mark.parametrize("character, is_accepted", [("\u00e9", True), ("\t", True), ("\n", True), ("\u2013", False),
                                                    ("\u0100", False), ("\u00ff", True)])
def test_characters_of_a_policy(kms, key, character, is_accepted):
    space = " " if character in "\t\n" else character
    text = json.dumps({"Id": f"a{space}b", "Statement": statement()}, ensure_ascii=False) + (character if space == " " else "")
    if is_accepted:
        kms.put_key_policy(KeyId=key["KeyId"], Policy=text)
        assert_shown(kms, key, text)
    else:
        with refused("ValidationException"):
            kms.put_key_policy(KeyId=key["KeyId"], Policy=text)


def test_no_policy_is_no_policy(kms, key):
    with refused("ValidationException"):
        kms.put_key_policy(KeyId=key["KeyId"])
