"""The containers of `deploy/docker-compose.yml`: nodes and a whole Region are lost, and nothing that was promised is."""

import json
import re
import urllib.request

import botocore.exceptions
import pytest
from deployment import FILE, NODES, REGIONS, START_SECONDS, Deployment
from meridian_kms import Faults

from aws_clients import client
from gateway_process import Load
from processes import wait_until
from stack_client import Stack, keys_with_aliases

HOME, AWAY = "us-east-1", "eu-west-1"


@pytest.fixture(scope="module")
def keys(deployment):
    """A multi-Region key with a replica in the other Region, and a ciphertext made at home."""
    kms = deployment.kms(HOME)
    key_id = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    kms.replicate_key(KeyId=key_id, ReplicaRegion=AWAY)
    wait_until(lambda: is_enabled(deployment.kms(AWAY), key_id), "the replica to be enabled", 60)
    return {"id": key_id, "blob": kms.encrypt(KeyId=key_id, Plaintext=b"kept")["CiphertextBlob"]}


def is_enabled(kms, key_id):
    try:
        return kms.describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"] == "Enabled"
    except kms.exceptions.NotFoundException:
        return False


def succeeds(call):
    """What the call returns, or None while the service cannot serve it."""
    try:
        return call()
    except (botocore.exceptions.ClientError, botocore.exceptions.HTTPClientError, botocore.exceptions.ConnectionError):
        return None


def await_health(deployment, container):
    def health():
        return json.loads(deployment.docker("inspect", "--format", "{{json .State.Health}}", container))

    try:
        wait_until(lambda: health()["Status"] == "healthy", f"{container} to be healthy", START_SECONDS)
    finally:
        print(health())


def test_every_node_is_healthy_and_unprivileged(deployment):
    for region in REGIONS:
        for node in NODES:
            container = deployment.node(region, node)
            await_health(deployment, container)
            inspected = json.loads(deployment.docker("inspect", container))[0]
            assert inspected["Config"]["User"] == "65532:65532"
            assert inspected["HostConfig"]["ReadonlyRootfs"] is True
            bindings = inspected["NetworkSettings"]["Ports"]["7600/tcp"]
            assert {binding["HostIp"] for binding in bindings} == {"127.0.0.1"}
            assert not inspected["NetworkSettings"]["Ports"].get("7700/tcp")


def test_no_container_asks_the_engine_to_raise_a_limit(deployment):
    """An engine with the right to do so would start such a container, and a rootless one would not."""
    nodes = [deployment.node(region, node) for region in REGIONS for node in NODES]
    for container in json.loads(deployment.docker("inspect", deployment.container("init"), *nodes)):
        assert container["HostConfig"]["Ulimits"] in (None, [], [{"Name": "core", "Soft": 0, "Hard": 0}])


def test_the_limit_for_locked_memory_can_be_set():
    own = Deployment()
    own.environment["MERIDIAN_MEMLOCK"] = "65536"
    merged = own.compose("--file", str(FILE.with_name("docker-compose.memlock.yml")), "config")
    assert re.findall(r"memlock: (.+)", merged.split("\nx-node:")[0]) == ["65536"] * len(REGIONS) * len(NODES)


def test_every_node_serves(deployment, keys):
    for node in NODES:
        assert deployment.kms(HOME, node).decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"
        made = deployment.kms(HOME, node).create_key()["KeyMetadata"]["KeyId"]
        for other in NODES:
            assert wait_until(
                lambda made=made, other=other: is_enabled(deployment.kms(HOME, other), made), "the key on every node"
            )


def test_init_again_changes_nothing(deployment, keys):
    before = deployment.credentials
    deployment.start()
    assert deployment.credentials == before
    assert deployment.kms(HOME).decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"


@pytest.mark.parametrize("victim", NODES)
def test_any_node_may_be_killed(deployment, keys, victim):
    # One after the other, so that a leader is among them whoever that is.
    survivors = [node for node in NODES if node != victim]
    with Load(client(deployment.gateway(), HOME), keys["id"]) as load:
        load.await_more(20)
        deployment.docker("kill", deployment.node(HOME, victim))
        load.await_more(200)
    for survivor in survivors:
        kms = deployment.kms(HOME, survivor)
        made = wait_until(lambda kms=kms: succeeds(kms.create_key), f"a write at node {survivor}", 60)
        made = made["KeyMetadata"]["KeyId"]
        opened = wait_until(
            lambda kms=kms: succeeds(lambda: kms.decrypt(CiphertextBlob=keys["blob"])), "a decryption", 30
        )
        assert opened["Plaintext"] == b"kept"
    deployment.docker("start", deployment.node(HOME, victim))
    deployment.wait_ready(HOME)
    # What was written meanwhile, the victim has to learn.
    wait_until(lambda: is_enabled(deployment.kms(HOME, victim), made), "the victim to catch up", 60)


def test_faults_reach_the_containers(deployment, keys):
    url = deployment.gateway()
    with Faults(url).during("stop", target=AWAY):
        assert not deployment.is_ready(AWAY, 1)
        assert succeeds(client(url, AWAY).list_keys) is None
        assert client(url, HOME).decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"
    deployment.wait_ready(AWAY)


def test_stacks_outlast_the_gateway(deployment):
    def stack():
        return Stack(client(deployment.gateway(), AWAY, service="cloudformation", attempts=5))

    assert stack().create(keys_with_aliases(1)) == "CREATE_COMPLETE"
    deployment.docker("restart", deployment.container("gateway"))
    found = deployment.kms(AWAY).describe_key(KeyId="alias/k-K0")["KeyMetadata"]
    assert stack()["K0"] == found["KeyId"]


def test_the_gateway_serves_the_console(deployment, keys):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def is_complete():
        with opener.open(f"{deployment.gateway()}/console/faults", timeout=30) as response:
            page = response.read().decode()
        return "Regions and links" in page and AWAY in page and "data-silent" not in page

    wait_until(is_complete, "the map of the cluster")


def test_operators_are_answered_by_every_node(deployment, keys):
    for node in NODES:
        region = json.loads(deployment.operate(AWAY, "status", "--json", node=node))[0]
        assert region["region"] == AWAY
        assert region["answeredBy"] == region["leader"]
        assert {link["peer"] for link in region["links"]} == set(REGIONS) - {AWAY}
    known = json.loads(deployment.operate(AWAY, "status", "--json", "--key-id", keys["id"]))[0]
    assert (known["role"], known["primary"], known["generation"]) == ("REPLICA", HOME, 0)


def test_a_lost_primary_is_replaced_and_fenced_when_it_is_back(deployment, keys):
    home = [deployment.node(HOME, node) for node in NODES]
    others = [deployment.node(region, node) for region in REGIONS if region != HOME for node in NODES]
    # A shared change that nobody else hears of, before the Region is lost.
    deployment.docker("kill", *others)
    deployment.kms(HOME).enable_key_rotation(KeyId=keys["id"], RotationPeriodInDays=100)
    deployment.docker("kill", *home)
    deployment.docker("start", *others)
    for region in REGIONS:
        if region != HOME:
            deployment.wait_ready(region)
    away = deployment.kms(AWAY)
    assert away.decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"
    with pytest.raises(away.exceptions.UnsupportedOperationException):
        away.rotate_key_on_demand(KeyId=keys["id"])

    place = ("region", "promote", "--region", AWAY, "--from", HOME)
    assert f"{keys['id']}: would be promoted" in deployment.operate(AWAY, *place, "--dry-run", node=2)
    promoted = deployment.operate(AWAY, *place, "--identities", "--yes", node=2)
    assert f"The identity home is now {AWAY}." in promoted
    assert f"{keys['id']}: promoted in epoch " in promoted
    assert f"0 promoted in {AWAY}" in deployment.operate(AWAY, *place, "--yes", node=3)
    away.rotate_key_on_demand(KeyId=keys["id"])
    made = away.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    away.replicate_key(KeyId=made, ReplicaRegion="us-west-2")

    deployment.docker("start", *home)
    deployment.wait_ready(HOME)

    def known():
        return json.loads(deployment.operate(HOME, "status", "--json", "--key-id", keys["id"]))[0]

    wait_until(lambda: (known()["role"], known()["primary"]) == ("REPLICA", AWAY), "the former primary to be fenced", 60)
    wait_until(
        lambda: keys["id"] in deployment.operate(HOME, "region", "lost-changes", "--region", HOME), "the lost change to be told", 60
    )
    assert "automatic rotation every 100 days" in deployment.operate(HOME, "region", "lost-changes", "--region", HOME)
    kms = deployment.kms(HOME)
    with pytest.raises(kms.exceptions.UnsupportedOperationException):
        kms.enable_key_rotation(KeyId=keys["id"])
    wait_until(
        lambda: any(entry["RotationType"] == "ON_DEMAND" for entry in kms.list_key_rotations(KeyId=keys["id"])["Rotations"]),
        "the rotation to be completed everywhere", 60,
    )
    blob = away.encrypt(KeyId=keys["id"], Plaintext=b"after")["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"after"
    assert kms.decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"


def test_everything_stopped_and_started(deployment, keys):
    deployment.compose("stop", "--timeout", "20")
    deployment.start()
    for region in (HOME, AWAY):
        assert deployment.kms(region).decrypt(CiphertextBlob=keys["blob"])["Plaintext"] == b"kept"
