"""Values that the limits on metrics have dropped never read as zero."""

import pytest
from meridian_kms import Cluster

from console_requests import Visitor
from kms_checks import refused
from monitored_accounts import MINUTE, Account, metric, now, query
from own_deployment import meridian
from processes import wait_until
from simple_alarms import describe_alarm, put_alarm


@pytest.fixture(scope="module")
def local():
    with Cluster() as cluster:
        yield cluster


def use_up_series(user):
    """Long names count several times, so these fill the account's 10,000 series."""
    padding = [{"Name": f"padding{number}", "Value": "x" * 1_000} for number in range(25)]
    for batch in range(11):
        data = [{"MetricName": f"{batch}-{it}", "Dimensions": padding, "Value": 1} for it in range(10)]
        user.cloudwatch.put_metric_data(Namespace="Tests", MetricData=data)


def test_a_key_whose_metric_was_dropped_does_not_look_unused(local):
    large, small = (Account(local.endpoint_url, it) for it in ("test", "777788889999"))
    keys = {user: user.key() for user in (large, small)}
    use_up_series(large)
    for user, key in keys.items():
        user.kms.encrypt(KeyId=key, Plaintext=b"x")
    uses = {
        user: metric("AWS/KMS", "SuccessfulRequest", KeyArn=key, Operation="Encrypt")
        for user, key in keys.items()
    }

    wait_until(lambda: small.total(uses[small]) == 1, "the other account's value")
    with refused("InvalidParameterValue") as refusal:
        large.points(uses[large])
    assert "may be missing" in str(refusal.value)
    queries = [query("uses", uses[large]), query("all", metric("Meridian", "Requests"))]
    found = large.cloudwatch.get_metric_data(
        MetricDataQueries=queries, StartTime=now() - 10 * MINUTE, EndTime=now() + MINUTE
    )
    assert [it["StatusCode"] for it in found["MetricDataResults"]] == ["PartialData", "Complete"]
    assert [it["Code"] for it in found["Messages"]] == ["DroppedValues"]

    visitor = Visitor(local.endpoint_url)
    assert "may be missing" in visitor.send(f"keys/{keys[large].split('/')[1]}/activity").text


def test_an_alarm_gets_its_values_in_an_account_that_has_too_many():
    with Cluster() as cluster:
        user = Account(cluster.endpoint_url, "444455556666")
        key = user.key()
        use_up_series(user)
        put_alarm(user, "used", metric("AWS/KMS", "SuccessfulRequest", KeyArn=key, Operation="Encrypt"))

        def has_fired():
            user.kms.encrypt(KeyId=key, Plaintext=b"x")
            meridian("clock", "advance", "30s", f"--data-dir={cluster.data_dir}")
            return describe_alarm(user, "used")["StateValue"] == "ALARM"

        wait_until(has_fired, "the alarm")
        assert user.metrics(Namespace="Tests", RecentlyActive="PT3H"), "the limit has stopped applying"
