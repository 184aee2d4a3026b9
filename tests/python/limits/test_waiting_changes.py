"""Shared changes can't pile up without limit while another Region is down."""

import itertools
import time

import pytest

import worst_inputs as worst
from local_cluster import is_ready_at
from own_deployment import meridian
from own_regions import error_of, linked
from processes import wait_until
from signed_calls import OK, THROTTLED, Caller

#: Its parsed form takes about 700 KiB.
POLICY = worst.policy(worst.ALLOW_ALL | {"Resource": "arn:aws:s3:::${aws:userid}" + "*?" * 2400})
#: A node logs this if another Region doesn't answer in time, as can happen on a very busy machine.
GAVE_UP = "before catching up"


@pytest.fixture
def regions(tmp_path):
    with linked(tmp_path) as regions:
        yield regions


def throttled_change(us, eu):
    """Stops `eu`, and repeats a user's change until it is throttled."""
    account = us.client("sts").get_caller_identity()["Account"]
    administrator = Caller(us.url(), account, us.access_key)
    user = administrator.new_user("user")
    administrator.call("iam", "CreateGroup", GroupName="group")
    spare = administrator.call("iam", "CreateAccessKey", UserName="user")["AccessKey"]
    eu.kill(1)
    for number in range(100):
        document = POLICY.replace("s3:::", f"s3:::{number}")
        members = {"GroupName": "group", "PolicyName": "policy", "PolicyDocument": document}
        call = user.sign("iam", "PutGroupPolicy", **members)
        if not call.expect(OK, *THROTTLED).is_one_of(OK):
            assert number > 30
            administrator.call("iam", "CreateUser", UserName="during-the-outage")
            user.call("kms", "DisableKey", KeyId=user.new_key())
            assert_can_only_take_access_away(user, spare["AccessKeyId"])
            return call
    pytest.fail("the user was never throttled")


def assert_can_only_take_access_away(user, key_id):
    for operation, members, outcomes in [
        ("UpdateAccessKey", {"Status": "Active"}, THROTTLED),
        ("UpdateAccessKey", {"Status": "Inactive"}, [OK]),
        ("UpdateAccessKey", {"Status": "Inactive"}, THROTTLED),
        ("DeleteAccessKey", {}, [OK]),
    ]:
        response = user.sign("iam", operation, AccessKeyId=key_id, **members).send()
        assert response.is_one_of(*outcomes), response


def assert_caught_up(us, eu):
    def identities(region):
        details = region.client("iam").get_account_authorization_details()
        return details["UserDetailList"], details["GroupDetailList"]

    wait_until(lambda: identities(eu) == identities(us), "the same identities", 60)


def test_a_user_is_throttled_until_the_other_region_returns(regions):
    us, eu = regions
    call = throttled_change(us, eu)
    eu.start(1)
    assert_caught_up(us, eu)
    call.expect(OK)


@pytest.mark.slow
def test_a_long_outage_neither_keeps_a_user_throttled_nor_delays_a_deactivation(regions):
    us, eu = regions
    iam = us.client("iam")
    created = iam.create_access_key(UserName="admin")["AccessKey"]
    key = created["AccessKeyId"], created["SecretAccessKey"]
    wait_until(lambda: eu.accepts(key), "the new access key")
    call = throttled_change(us, eu)
    iam.update_access_key(UserName="admin", AccessKeyId=key[0], Status="Inactive")
    call.expect(OK)  # as soon as the outbox has been trimmed

    log = eu.folder / "nodes.log"
    warnings = log.read_text().count(GAVE_UP)
    assert refuses_from_the_start(eu, key) or log.read_text().count(GAVE_UP) > warnings
    assert_caught_up(us, eu)


@pytest.mark.parametrize("reason", ["down", "not admitted"])
def test_a_node_warns_if_it_starts_without_the_changes_of_another_region(regions, reason):
    us, eu = regions
    log = eu.folder / "nodes.log"
    earlier = len(log.read_text())
    eu.kill(1)
    if reason == "down":
        us.kill(1)
        eu.start(1)
    else:
        meridian("node", "recover", eu.config(), "--yes")
        eu.serve_unadmitted(1)
    [warning] = [line for line in log.read_text()[earlier:].splitlines() if GAVE_UP in line]
    assert us.region in warning.partition(GAVE_UP)[2]


@pytest.mark.slow
def test_only_a_region_that_has_stopped_warns_that_it_may_be_outdated(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        log = us.folder / "nodes.log"
        eu.kill(1, 2, 3)
        us.set_aside("lost", 3)
        us.start(3)
        us.kill(2)
        us.start(2)
        assert GAVE_UP not in log.read_text()
        us.kill(1, 2, 3)
        us.start(1, 2, 3)
        assert GAVE_UP in log.read_text()


@pytest.mark.slow
def test_a_node_waits_for_another_region_to_elect_a_leader(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        us.kill(1, 2, 3)
        us.spawn(1)
        us.status()  # it answers, but has no quorum
        eu.kill(1, 2, 3)
        began = time.monotonic()
        eu.start(1, 2, 3)
        assert time.monotonic() - began >= 3


def refuses_from_the_start(region, key):
    """Starts the Region, and uses an access key the moment that it's ready."""
    sts = region.client("sts", key)
    region.spawn(1)
    deadline = time.monotonic() + 60
    while not is_ready_at("127.0.9.1", region.port):
        assert time.monotonic() < deadline
    return error_of(sts.get_caller_identity) == "InvalidClientTokenId"


@pytest.mark.slow
def test_changes_to_a_multi_region_key_cannot_pile_up(regions):
    us, eu = regions
    key_id = us.share_key(eu)
    account = us.client("sts").get_caller_identity()["Account"]
    user = Caller(us.url(), account, us.access_key).new_user("user")
    for _ in range(20):
        us.rotate(key_id)
    us.await_links()
    eu.kill(1)
    periods = [{"KeyId": key_id, "RotationPeriodInDays": days} for days in (90, 91)]
    calls = [user.sign("kms", "EnableKeyRotation", **members) for members in periods]
    # Each message takes about 7 KiB, so this many exceed the user's 32 MiB.
    outcomes = (call.expect(OK, *THROTTLED).is_one_of(OK) for call in calls * 2500)
    assert 1000 < len(list(itertools.takewhile(bool, outcomes))) < 5000
