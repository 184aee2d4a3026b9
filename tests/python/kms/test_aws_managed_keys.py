"""AWS managed keys: made when first needed, used only through their service, changed by nobody.

In a development cluster, `<access key>@<service>` makes the same calls through that service.
"""

import concurrent.futures
import datetime
import json

import pytest

import aws_clients
from kms_checks import refused
from own_deployment import deployed, eventually
from processes import wait_until

NODES = 3
PREDEFINED = [
    "dynamodb",
    "ebs",
    "elasticfilesystem",
    "es",
    "glue",
    "kinesisvideo",
    "rds",
    "redshift",
    "s3",
    "ssm",
    "xray",
]


@pytest.fixture(autouse=True)
def every_node_reads_the_keys(client_for, account):
    """The nodes of a new cluster tell each other within a second what they can read."""
    for region in ("us-east-1", "cn-north-1"):
        kms = client_for(account, region)
        wait_until(lambda kms=kms: kms.list_aliases()["Aliases"], f"the aliases of {region}")


@pytest.fixture
def through(client_for, account):
    """Makes a client of this test's account that calls through a service."""
    return lambda service, region="us-east-1": client_for(
        f"{account}@{service}.amazonaws.com", region
    )


def on_behalf_of(client_for, service, arn):
    """A client of a service that calls for this user or role."""
    client = client_for(f"{service}.amazonaws.com")

    def add_header(request, **_):
        request.headers["x-amz-meridian-on-behalf-of"] = arn

    client.meta.events.register("before-sign.kms", add_header)
    return client


def new_user(client_for, account, *actions):
    """The ARN and a client of a new user who may perform these actions on all keys."""
    iam = client_for(account, service="iam")
    arn = iam.create_user(UserName="alice")["User"]["Arn"]
    if actions:
        document = {
            "Version": "2012-10-17",
            "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}],
        }
        iam.put_user_policy(
            UserName="alice", PolicyName="keys", PolicyDocument=json.dumps(document)
        )
    made = iam.create_access_key(UserName="alice")["AccessKey"]
    for _ in range(NODES):  # requests go to the nodes in turn; after a read, a node knows the user
        client_for(account).list_keys(Limit=1)
    return arn, client_for(made["AccessKeyId"], secret=made["SecretAccessKey"])


def denied(caller, operation, resource, policy="resource"):
    """Expects the denial of an operation on a key."""
    return refused(
        "AccessDeniedException",
        f"User: {caller} is not authorized to perform: kms:{operation} on resource: {resource} "
        f"because no {policy}-based policy allows the kms:{operation} action",
    )


def aliases(kms):
    """The alias entries by the name of their service."""
    return {
        entry["AliasName"].removeprefix("alias/aws/"): entry
        for entry in kms.list_aliases()["Aliases"]
    }


def test_a_key_is_made_when_it_is_described(kms, account):
    before = aliases(kms)
    assert list(before) == PREDEFINED
    assert before["ebs"] == {
        "AliasName": "alias/aws/ebs",
        "AliasArn": f"arn:aws:kms:us-east-1:{account}:alias/aws/ebs",
    }
    assert kms.list_keys()["Keys"] == []

    key = kms.describe_key(KeyId="alias/aws/ebs")["KeyMetadata"]
    assert key["KeyManager"] == "AWS"
    assert (
        key["Description"]
        == "Default key that protects my EBS volumes when no other key is defined"
    )
    assert (key["KeySpec"], key["KeyState"], key["Origin"]) == (
        "SYMMETRIC_DEFAULT",
        "Enabled",
        "AWS_KMS",
    )
    assert key["MultiRegion"] is False
    for name in (key["KeyId"], key["Arn"], before["ebs"]["AliasArn"], "alias/aws/ebs"):
        assert kms.describe_key(KeyId=name)["KeyMetadata"] == key

    after = aliases(kms)
    assert list(after) == PREDEFINED
    assert after["ebs"]["TargetKeyId"] == key["KeyId"]
    assert after["ebs"]["CreationDate"] == after["ebs"]["LastUpdatedDate"] == key["CreationDate"]
    assert kms.list_keys()["Keys"] == [{"KeyId": key["KeyId"], "KeyArn": key["Arn"]}]
    assert [entry["AliasName"] for entry in kms.list_aliases(KeyId=key["KeyId"])["Aliases"]] == [
        "alias/aws/ebs"
    ]


def test_other_services_have_an_alias_as_soon_as_they_have_a_key(kms):
    kms.describe_key(KeyId="alias/aws/lambda")
    assert list(aliases(kms)) == sorted([*PREDEFINED, "lambda"])


def test_services_without_a_key(kms, account):
    for name in ("alias/aws/logs", "alias/aws/"):
        with refused(
            "NotFoundException", f"Alias arn:aws:kms:us-east-1:{account}:{name} is not found."
        ):
            kms.describe_key(KeyId=name)
    assert kms.list_keys()["Keys"] == []


def test_requests_at_the_same_time_make_one_key(client_for, account):
    clients = [client_for(account) for _ in range(12)]
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        described = pool.map(
            lambda kms: kms.describe_key(KeyId="alias/aws/s3")["KeyMetadata"]["KeyId"], clients
        )
        assert len(set(described)) == 1
    assert len(clients[0].list_keys()["Keys"]) == 1


def test_a_parameter_of_ssm(kms, key, through, account):
    """The calls of Parameter Store for a SecureString, without a key and with one."""
    ssm = through("ssm")
    context = {"PARAMETER_ARN": f"arn:aws:ssm:us-east-1:{account}:parameter/secret"}
    sealed = ssm.encrypt(KeyId="alias/aws/ssm", Plaintext=b"value", EncryptionContext=context)
    managed = kms.describe_key(KeyId="alias/aws/ssm")["KeyMetadata"]
    assert managed["KeyManager"] == "AWS"
    assert sealed["KeyId"] == managed["Arn"]
    opened = ssm.decrypt(CiphertextBlob=sealed["CiphertextBlob"], EncryptionContext=context)
    assert (opened["Plaintext"], opened["KeyId"]) == (b"value", managed["Arn"])
    with refused("InvalidCiphertextException"):
        ssm.decrypt(CiphertextBlob=sealed["CiphertextBlob"])

    sealed = ssm.encrypt(KeyId=key["KeyId"], Plaintext=b"value", EncryptionContext=context)
    assert sealed["KeyId"] == key["Arn"]


def test_use_only_through_the_service(kms, through, account):
    """What the key policy of WorkMail allows to whom."""
    workmail = through("workmail")
    root = f"arn:aws:iam::{account}:root"
    sealed = workmail.encrypt(KeyId="alias/aws/workmail", Plaintext=b"mailbox key")
    arn = sealed["KeyId"]
    assert workmail.decrypt(CiphertextBlob=sealed["CiphertextBlob"])["Plaintext"] == b"mailbox key"
    grant = workmail.create_grant(KeyId=arn, GranteePrincipal=root, Operations=["Decrypt"])[
        "GrantId"
    ]

    assert kms.describe_key(KeyId=arn)["KeyMetadata"]["KeyManager"] == "AWS"
    assert [listed["GrantId"] for listed in kms.list_grants(KeyId=arn)["Grants"]] == [grant]
    policy = json.loads(kms.get_key_policy(KeyId=arn)["Policy"])
    assert policy["Id"] == "auto-workmail-1"
    assert policy["Statement"][0]["Condition"] == {
        "StringEquals": {
            "kms:CallerAccount": account,
            "kms:ViaService": "workmail.us-east-1.amazonaws.com",
        }
    }
    kms.revoke_grant(KeyId=arn, GrantId=grant)

    with denied(root, "Encrypt", arn):
        kms.encrypt(KeyId=arn, Plaintext=b"x")
    with denied(root, "CreateGrant", arn):
        kms.create_grant(KeyId=arn, GranteePrincipal=root, Operations=["Decrypt"])
    with denied(root, "Encrypt", arn):
        through("ec2").encrypt(KeyId=arn, Plaintext=b"x")


def test_any_user_of_the_account_through_ec2(client_for, account, other):
    """A user without any policy may use the key through EC2, and nobody of another account."""
    arn, alice = new_user(client_for, account)
    ec2 = on_behalf_of(client_for, "ec2", arn)
    name = f"arn:aws:kms:us-east-1:{account}:alias/aws/ebs"
    made = ec2.generate_data_key_without_plaintext(KeyId=name, KeySpec="AES_256")
    key = made["KeyId"]
    again = ec2.re_encrypt(CiphertextBlob=made["CiphertextBlob"], DestinationKeyId="alias/aws/ebs")
    assert len(ec2.decrypt(CiphertextBlob=again["CiphertextBlob"])["Plaintext"]) == 32
    assert ec2.describe_key(KeyId="alias/aws/ebs")["KeyMetadata"]["Arn"] == key
    ec2.create_grant(KeyId=key, GranteePrincipal=arn, Operations=["Decrypt"])

    with denied(arn, "Encrypt", key):
        alice.encrypt(KeyId="alias/aws/ebs", Plaintext=b"x")
    stranger = other.describe_key(KeyId="alias/aws/ebs")["KeyMetadata"]["AWSAccountId"]
    for caller in (other, client_for(f"{stranger}@ec2.amazonaws.com")):
        for identifier in (key, name):
            with refused("AccessDeniedException"):
                caller.encrypt(KeyId=identifier, Plaintext=b"x")


def test_a_refused_request_makes_no_key(kms, client_for, through, other, account):
    arn, alice = new_user(client_for, account, "kms:Encrypt")
    name = f"arn:aws:kms:us-east-1:{account}:alias/aws/s3"
    with denied(arn, "DescribeKey", name, policy="identity"):
        alice.describe_key(KeyId="alias/aws/s3")
    with denied(arn, "Encrypt", name):
        alice.encrypt(KeyId="alias/aws/s3", Plaintext=b"x")
    with refused("AccessDeniedException"):
        other.describe_key(KeyId=name)
    s3 = through("s3")
    with refused("DryRunOperationException"):
        s3.encrypt(KeyId="alias/aws/s3", Plaintext=b"x", DryRun=True)
    with refused("ValidationException"):
        s3.generate_data_key(KeyId="alias/aws/s3")
    with refused("AccessDeniedException"):
        s3.sign(KeyId="alias/aws/s3", Message=b"x", SigningAlgorithm="ECDSA_SHA_256")
    assert kms.list_keys()["Keys"] == []
    assert "TargetKeyId" not in aliases(kms)["s3"]


def test_nobody_can_change_the_key(kms, account, through):
    key = kms.describe_key(KeyId="alias/aws/s3")["KeyMetadata"]
    identifier = {"KeyId": key["KeyId"]}
    target = {"AliasName": "alias/mine", "TargetKeyId": key["KeyId"]}
    policy = {
        "Version": "2012-10-17",
        "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}],
    }
    importing = {
        "ImportToken": b"x",
        "EncryptedKeyMaterial": b"x",
        "ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE",
    }
    for operation, members in {
        "CancelKeyDeletion": identifier,
        "CreateAlias": target,
        "DeleteImportedKeyMaterial": identifier,
        "DisableKey": identifier,
        "DisableKeyRotation": identifier,
        "EnableKey": identifier,
        "EnableKeyRotation": {**identifier, "RotationPeriodInDays": 90},
        "ImportKeyMaterial": {**identifier, **importing},
        "PutKeyPolicy": {
            **identifier,
            "Policy": json.dumps(policy),
            "BypassPolicyLockoutSafetyCheck": True,
        },
        "ReplicateKey": {**identifier, "ReplicaRegion": "eu-west-1"},
        "RotateKeyOnDemand": identifier,
        "ScheduleKeyDeletion": identifier,
        "TagResource": {**identifier, "Tags": [{"TagKey": "a", "TagValue": "b"}]},
        "UntagResource": {**identifier, "TagKeys": ["a"]},
        "UpdateKeyDescription": {**identifier, "Description": "mine"},
        "UpdatePrimaryRegion": {**identifier, "PrimaryRegion": "eu-west-1"},
    }.items():
        with denied(f"arn:aws:iam::{account}:root", operation, key["Arn"]):
            kms._make_api_call(operation, members)
        with refused("AccessDeniedException"):
            through("s3")._make_api_call(operation, members)
    with refused(
        "UnsupportedOperationException",
        f"{key['Arn']} origin is AWS_KMS which is not valid for this operation.",
    ):
        kms.get_parameters_for_import(
            **identifier, WrappingAlgorithm="RSAES_OAEP_SHA_256", WrappingKeySpec="RSA_2048"
        )
    own = kms.create_key()["KeyMetadata"]["KeyId"]
    with refused("NotAuthorizedException"):
        kms.update_alias(AliasName="alias/aws/s3", TargetKeyId=own)
    with refused("NotAuthorizedException"):
        kms.delete_alias(AliasName="alias/aws/s3")
    assert kms.describe_key(**identifier)["KeyMetadata"] == key
    assert kms.list_resource_tags(**identifier)["Tags"] == []


def test_the_key_rotates_every_year(kms):
    key = kms.describe_key(KeyId="alias/aws/rds")["KeyMetadata"]
    status = kms.get_key_rotation_status(KeyId=key["KeyId"])
    assert (status["KeyRotationEnabled"], status["RotationPeriodInDays"]) == (True, 365)
    assert status["NextRotationDate"] == key["CreationDate"] + datetime.timedelta(days=365)


def test_a_region_of_china(client_for, through, account):
    kms = client_for(account, "cn-north-1")
    arn = through("s3", "cn-north-1").encrypt(KeyId="alias/aws/s3", Plaintext=b"x")["KeyId"]
    assert arn.startswith(f"arn:aws-cn:kms:cn-north-1:{account}:key/")
    through_service, direct = json.loads(kms.get_key_policy(KeyId=arn)["Policy"])["Statement"]
    assert (
        through_service["Condition"]["StringEquals"]["kms:ViaService"]
        == "s3.cn-north-1.amazonaws.com"
    )
    assert direct["Principal"] == {"AWS": f"arn:aws-cn:iam::{account}:root"}
    assert client_for(account).list_keys()["Keys"] == []  # another Region


@pytest.mark.programs
def test_a_service_makes_keys_only_in_accounts_that_it_acts_for(tmp_path):
    access_key, secret = "AKIASERVICEOFATEST01", "s" * 40
    with deployed(tmp_path, 1, start=False) as own:
        own.configure(
            f"[[credentials]]\naccess_key_id = '{access_key}'\nsecret_access_key = '{secret}'\n"
            "account = '444455556666'\nservice = 'dynamodb.amazonaws.com'\n"
            "acts_for_accounts = ['111122223333']",
            1,
        )
        own.start(1)
        service = aws_clients.client(own.url(1), own.region, (access_key, secret), "kms")
        alias = f"arn:aws:kms:{own.region}:{{}}:alias/aws/dynamodb"
        eventually(lambda: service.describe_key(KeyId=alias.format("111122223333")))
        with refused("AccessDeniedException"):
            service.describe_key(KeyId=alias.format("777788889999"))


@pytest.mark.programs
def test_a_service_acts_only_for_its_own_account_by_default(tmp_path):
    access_key, secret = "AKIASERVICEOFATEST01", "s" * 40
    with deployed(tmp_path, 1, start=False) as own:
        own.configure(
            f"[[credentials]]\naccess_key_id = '{access_key}'\nsecret_access_key = '{secret}'\n"
            "account = '444455556666'\nservice = 'dynamodb.amazonaws.com'"
        )
        own.start(1)
        user = eventually(lambda: own.node_client("iam").create_user(UserName="other"))["User"]["Arn"]
        service = aws_clients.client(own.url(1), own.region, (access_key, secret), "kms")
        alias = f"arn:aws:kms:{own.region}:{{}}:alias/aws/dynamodb"
        eventually(lambda: service.describe_key(KeyId=alias.format("444455556666")))
        with refused("AccessDeniedException"):
            service.describe_key(KeyId=alias.format("111122223333"))
        service.meta.events.register(
            "before-sign", lambda request, **_: request.headers.add_header("x-amz-meridian-on-behalf-of", user)
        )
        with refused("AccessDeniedException") as caught:
            service.describe_key(KeyId="alias/aws/dynamodb")
        assert "may not call on behalf" in str(caught.value)
