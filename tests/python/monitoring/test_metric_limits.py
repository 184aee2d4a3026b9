"""Values that the limits on metrics have dropped never read as zero."""

import pytest
from meridian_kms import Cluster

from kms_checks import refused
from monitored_accounts import MINUTE, Account, metric, now, query
from processes import wait_until


@pytest.fixture(scope="module")
def local():
    with Cluster() as cluster:
        yield cluster


def test_a_key_whose_metric_was_dropped_does_not_look_unused(local):
    large, small = (Account(local.endpoint_url, it) for it in ("444455556666", "777788889999"))
    keys = {user: user.key() for user in (large, small)}
    # Long names count several times, so these fill the account's 10,000 series.
    padding = [{"Name": f"padding{number}", "Value": "x" * 1_000} for number in range(25)]
    for batch in range(11):
        data = [{"MetricName": f"{batch}-{it}", "Dimensions": padding, "Value": 1} for it in range(10)]
        large.cloudwatch.put_metric_data(Namespace="Tests", MetricData=data)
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
