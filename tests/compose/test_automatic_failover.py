"""The containers with their default, which is automatic failover."""

import json

from deployment import NODES, START_SECONDS, Deployment

from own_deployment import eventually
from processes import wait_until

OWNER, STANDBY = "us-east-1", "us-west-2"


def is_protected(own, region):
    [status] = json.loads(own.operate(region, "status", "--json"))
    return status["failover"]["isProtected"]


def test_a_killed_region_is_taken_over():
    own = Deployment(default_failover=True)
    try:
        own.start()
        key_id = own.kms(OWNER).create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
        own.kms(OWNER).replicate_key(KeyId=key_id, ReplicaRegion=STANDBY)
        wait_until(lambda: is_protected(own, OWNER), "the pairing", START_SECONDS)
        own.client("iam", OWNER).create_user(UserName="ann")
        own.docker("kill", *(own.node(OWNER, node) for node in NODES))
        eventually(lambda: own.kms(STANDBY).enable_key_rotation(KeyId=key_id))
        own.client("iam", STANDBY).delete_user(UserName="ann")
    finally:
        print(own.logs())
        own.stop()
