"""The containers with `docker-compose.failover.yml`."""

import json

from deployment import FILE, NODES, START_SECONDS, Deployment

from own_deployment import eventually
from processes import wait_until

OWNER, STANDBY = "us-east-1", "us-west-2"


class WithPlans(Deployment):
    def compose(self, *arguments, check=True):
        override = FILE.with_name("docker-compose.failover.yml")
        return super().compose("--file", str(override), *arguments, check=check)

    def is_protected(self, region):
        [status] = json.loads(self.operate(region, "status", "--json"))
        return status["failover"]["isProtected"]


def test_a_killed_region_is_taken_over():
    own = WithPlans()
    try:
        own.start()
        key_id = own.kms(OWNER).create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
        own.kms(OWNER).replicate_key(KeyId=key_id, ReplicaRegion=STANDBY)
        wait_until(lambda: own.is_protected(OWNER), "the pairing", START_SECONDS)
        own.client("iam", OWNER).create_user(UserName="ann")
        own.docker("kill", *(own.node(OWNER, node) for node in NODES))
        eventually(lambda: own.kms(STANDBY).enable_key_rotation(KeyId=key_id))
        own.client("iam", STANDBY).delete_user(UserName="ann")
    finally:
        print(own.logs())
        own.stop()
