"""A rule that names a resource also gets the calls whose audit records don't list it."""

import pytest

from key_store_support import fails
from local_cluster import REGIONS, catch_up
from monitored_accounts import REGION, Account
from operated_regions import policy
from processes import wait_until
from webhooks import Webhook


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


def first_event(user, pattern, cause):
    with Webhook() as hook:
        subscription = user.route(hook.url, pattern)
        catch_up(user.kms)
        cause()
        event = hook.wait(1, seconds=10)[0].event
        user.sns.unsubscribe(SubscriptionArn=subscription)
    return event


def test_a_denied_attempt_to_assume_a_role(user):
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user.id}})
    role = user.client("iam").create_role(RoleName="r", AssumeRolePolicyDocument=trust)["Role"]
    sts = user.user("ann").client("sts")

    def attempt():
        with fails("AccessDenied"):
            sts.assume_role(RoleArn=role["Arn"], RoleSessionName="session")

    event = first_event(user, {"resources": [role["Arn"]]}, attempt)
    assert event["detail"]["errorCode"] == "AccessDenied"


def test_a_replica_becomes_the_primary(user, client_for):
    other = client_for(user.id, REGIONS[1])
    primary = other.create_key(MultiRegion=True)["KeyMetadata"]["Arn"]
    replica = other.replicate_key(KeyId=primary, ReplicaRegion=REGION)["ReplicaKeyMetadata"]["Arn"]
    wait_until(
        lambda: user.kms.describe_key(KeyId=replica)["KeyMetadata"]["Enabled"], "the replica"
    )
    pattern = {"resources": [replica], "detail": {"eventName": ["UpdatePrimaryRegion"]}}
    event = first_event(
        user, pattern, lambda: other.update_primary_region(KeyId=primary, PrimaryRegion=REGION)
    )
    assert event["resources"] == [replica]
