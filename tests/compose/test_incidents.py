"""The procedures of docs/operation/incidents.md, on the containers of `deploy/docker-compose.yml`."""

import json
from collections.abc import Callable

import botocore.exceptions
import pytest
from deployment import NODES, REGIONS, Deployment

from processes import wait_until

POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}]}


@pytest.fixture
def home(deployment: Deployment) -> str:
    """The Region where identities are changed; other tests may have moved it."""
    return json.loads(deployment.operate(REGIONS[0], "status", "--json"))[0]["identityHome"]


def is_answered(call: Callable[[], object]) -> bool:
    """Whether the service does what is asked, and does not refuse the credentials."""
    try:
        call()
    except botocore.exceptions.ClientError as error:
        assert error.response["Error"]["Code"] in ("UnrecognizedClientException", "ExpiredTokenException"), error
        return False
    return True


def everywhere(deployment: Deployment, credentials: dict[str, str], answered: bool) -> None:
    """Waits until the credentials are taken, or refused, by a node of each Region."""
    for region in REGIONS:
        kms = deployment.client("kms", region, credentials)
        wait_until(lambda kms=kms: is_answered(kms.list_keys) == answered, f"{answered} in {region}", 60)


def is_linked(deployment: Deployment, region: str) -> bool:
    """Whether the Region has a leader that is connected to both other Regions."""
    command = ["docker", "exec", deployment.node(region, 1), "/meridian", "status", "--json"]
    output = deployment.run(command, check=False)
    links = json.loads(output)[0]["links"] if output else []
    return sum(link["outgoing"]["connected"] for link in links) == len(REGIONS) - 1


def test_a_stolen_access_key_and_its_sessions_end(deployment: Deployment, home: str) -> None:
    iam = deployment.client("iam", home)
    iam.create_user(UserName="robbed")
    iam.put_user_policy(UserName="robbed", PolicyName="list", PolicyDocument=json.dumps(POLICY))
    made = iam.create_access_key(UserName="robbed")["AccessKey"]
    key = {"aws_access_key_id": made["AccessKeyId"], "aws_secret_access_key": made["SecretAccessKey"]}
    everywhere(deployment, key, answered=True)
    issued = deployment.client("sts", home, key).get_session_token()["Credentials"]
    session = {
        "aws_access_key_id": issued["AccessKeyId"],
        "aws_secret_access_key": issued["SecretAccessKey"],
        "aws_session_token": issued["SessionToken"],
    }
    everywhere(deployment, session, answered=True)

    iam.delete_access_key(UserName="robbed", AccessKeyId=made["AccessKeyId"])
    everywhere(deployment, key, answered=False)
    deployment.operate(home, "region", "renew-session-keys")
    everywhere(deployment, session, answered=False)


def test_a_stolen_certificate_ends_with_its_authority(deployment: Deployment, home: str) -> None:
    nodes = [deployment.node(region, node) for region in REGIONS for node in NODES]
    stolen = deployment.read_file(nodes[0], "/etc/meridian/ca.pem")
    kms = deployment.client("kms", home)
    key_id = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    for more in (["--replace-ca"], [], []):
        deployment.compose("run", "--rm", "init", "deployment", "renew-certificates", "--directory", "/deployment", *more)
        for node in nodes:
            deployment.docker("exec", node, "/meridian", "node", "reload")
    for region in REGIONS:
        for node in NODES:
            deployment.docker("restart", deployment.node(region, node))
            deployment.wait_ready(region)
    trusted = deployment.read_file(nodes[0], "/etc/meridian/ca.pem")
    assert "BEGIN CERTIFICATE" in trusted and stolen.strip() not in trusted
    # Ready nodes may have no links yet, and a ReplicateKey that times out can fail on its retry.
    for region in REGIONS:
        wait_until(lambda region=region: is_linked(deployment, region), f"the links of {region}", 60)
    other = next(region for region in REGIONS if region != home)
    deployment.client("kms", home).replicate_key(KeyId=key_id, ReplicaRegion=other)
    replica = deployment.client("kms", other)
    blob = deployment.client("kms", home).encrypt(KeyId=key_id, Plaintext=b"x")["CiphertextBlob"]

    def opened() -> bool:
        try:
            return replica.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
        except botocore.exceptions.ClientError:
            return False

    wait_until(opened, "the replica to be usable", 60)


def test_a_stolen_secret_of_the_configuration_is_replaced(deployment: Deployment, home: str) -> None:
    kms = deployment.client("kms", home)
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    section = (
        '\n[[credentials]]\naccess_key_id = "AKIAPLATFORM"\nsecret_access_key_file = "platform.secret"\n'
        f'account = "{kms.describe_key(KeyId=key_id)["KeyMetadata"]["AWSAccountId"]}"\nuser = "platform"\n'
    )

    def give(secret: str) -> dict[str, str]:
        for node in NODES:
            folder = f"/deployment/{home}/node-{node}"
            text = deployment.read_file(deployment.container("init"), f"{folder}/meridian.toml")
            if section not in text:
                deployment.write_file(deployment.container("init"), f"{folder}/meridian.toml", text + section)
            deployment.write_file(deployment.container("init"), f"{folder}/platform.secret", secret)
            deployment.docker("restart", deployment.node(home, node))
            deployment.wait_ready(home)
        return {"aws_access_key_id": "AKIAPLATFORM", "aws_secret_access_key": secret}

    stolen = give("the first secret, which somebody has read")
    assert deployment.client("kms", home, stolen).list_keys()["Keys"]
    replaced = give("the second secret, which nobody has read")
    for node in NODES:
        with pytest.raises(botocore.exceptions.ClientError, match="signature"):
            deployment.client("kms", home, stolen, node=node).list_keys()
        # The leader, which verifies the signature again, has the new secret as well.
        deployment.client("kms", home, replaced, node=node).tag_resource(KeyId=key_id, Tags=[{"TagKey": "node", "TagValue": str(node)}])


def test_data_leave_the_keys_of_a_stolen_disk(deployment: Deployment, home: str) -> None:
    kms = deployment.client("kms", home)
    stolen, new = (kms.create_key()["KeyMetadata"]["KeyId"] for _ in range(2))
    blob = kms.encrypt(KeyId=stolen, Plaintext=b"x")["CiphertextBlob"]
    moved = kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId=new)["CiphertextBlob"]
    kms.schedule_key_deletion(KeyId=stolen, PendingWindowInDays=7)
    assert kms.describe_key(KeyId=stolen)["KeyMetadata"]["KeyState"] == "PendingDeletion"  # the node catches up
    assert kms.decrypt(CiphertextBlob=moved)["Plaintext"] == b"x"
    with pytest.raises(botocore.exceptions.ClientError, match="KMSInvalidStateException"):
        kms.decrypt(CiphertextBlob=blob)


def test_a_stolen_region_is_removed(deployment: Deployment, home: str) -> None:
    stolen, other = (region for region in REGIONS if region != home)
    key_id = deployment.client("kms", stolen).create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    blob = deployment.client("kms", stolen).encrypt(KeyId=key_id, Plaintext=b"x")["CiphertextBlob"]
    deployment.client("kms", stolen).replicate_key(KeyId=key_id, ReplicaRegion=home)

    def is_enabled() -> bool:
        return deployment.client("kms", home).describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"] == "Enabled"

    wait_until(is_enabled, "the replica to be usable", 60)
    for node in NODES:
        deployment.docker("stop", "--time", "5", deployment.node(stolen, node))
    promoted = deployment.operate(home, "region", "promote", "--region", home, "--from", stolen, "--yes")
    assert f"{key_id}: promoted" in promoted
    for region in (home, other):
        for node in NODES:
            path = f"/deployment/{region}/node-{node}/meridian.toml"
            text = deployment.read_file(deployment.container("init"), path)
            text = text.replace(f'identity_home_region = "{stolen}"', f'identity_home_region = "{home}"')
            before, _, after = text.partition(f'[[peer_regions]]\nregion = "{stolen}"\n')
            assert after, f"{region} has no link with {stolen}"
            deployment.write_file(deployment.container("init"), path, before + after.partition("\n]\n")[2])
            reload = ["docker", "exec", deployment.node(region, node), "/meridian", "node", "reload"]
            with pytest.raises(AssertionError, match=f"lacks {stolen}, which stays linked"):
                deployment.run(reload)
    for region in (home, other):
        assert f"{stolen} has been removed" in deployment.operate(region, "region", "remove", stolen, "--region", region, "--yes")

    # It comes back, and nobody talks to it any more.
    for node in NODES:
        deployment.docker("start", deployment.node(stolen, node))

    def is_removed() -> bool:
        command = ["docker", "exec", deployment.node(stolen, 1), "/meridian", "status"]
        return "removed from the cluster" in deployment.run(command, check=False)

    wait_until(is_removed, "the Region to learn of its removal", 60)
    kms = deployment.client("kms", home)
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"x"
    kms.rotate_key_on_demand(KeyId=key_id)
    wait_until(lambda: len(kms.list_key_rotations(KeyId=key_id)["Rotations"]) == 1, "a rotation that waits for nobody", 60)
    with pytest.raises(botocore.exceptions.ClientError, match="not part of this cluster"):
        kms.replicate_key(KeyId=key_id, ReplicaRegion=stolen)
    status = json.loads(deployment.operate(stolen, "status", "--json"))[0]
    assert not any(link["outgoing"]["connected"] for link in status["links"]), status["links"]
