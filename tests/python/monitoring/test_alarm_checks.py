"""Which alarms CloudWatch accepts, and who may read their history."""

import pytest

from key_store_support import fails
from monitored_accounts import MINUTE, REGION, Account, metric, now, paged, query
from operated_regions import allow
from simple_alarms import ABOVE_ZERO, alarm_arn, put_alarm

KEY_ID = "1234abcd-12ab-34cd-56ef-1234567890ab"
USAGE = {"Service": "KMS", "Type": "API", "Class": "None", "Resource": "CreateKey"}
STORE = {"CustomKeyStoreId": "cks-1234567890abcdef0"}
PROXY_CALL = {"KmsOperation": "Encrypt", "XksOperation": "Encrypt", "KeySpec": "SYMMETRIC_DEFAULT"}
EXPIRATION = metric("AWS/KMS", "SecondsUntilKeyMaterialExpiration", KeyId=KEY_ID)
FAILURES = metric("AWS/SNS", "NumberOfNotificationsFailed", TopicName="topic")
P99 = {"ExtendedStatistic": "p99"}
NEVER = ("InvalidParameterValue", "would never have data")
HISTORY = "cloudwatch:DescribeAlarmHistory"
MISTAKES = {
    "metric": [
        (metric("AWS/KMS", "KeyUsage", KeyId=KEY_ID), {}),
        (metric("AWS/SNS", "SMSSuccessRate", TopicName="topic"), {}),
        (metric("AWS/Events", "DeadLetterInvocations", RuleName="rule"), {}),
        (metric("AWS/Usage", "Calls", **USAGE), {}),
        (metric("Meridian", "requests"), {}),
    ],
    "dimensions": [
        (EXPIRATION, {"Dimensions": []}),
        (FAILURES, {"Dimensions": []}),
        (metric("AWS/KMS", "SuccessfulRequest", Operation="Encrypt"), {}),
        (metric("AWS/Usage", "CallCount", Service="KMS", Resource="CreateKey"), {}),
        # Each of these dimensions exists, but no series has both.
        (metric("Meridian", "Throttles", Operation="CreateKey", Resource="CreateKey"), {}),
    ],
    "value": [(metric("Meridian", "Throttles", Resource="Encrypt"), {})],
    "unit": [
        (EXPIRATION, {"Unit": "Count"}),
        (FAILURES, {"Unit": "Percent"}),
        (metric("Meridian", "Latency"), {"Unit": "Seconds"}),
    ],
    "percentile": [(EXPIRATION, P99), (FAILURES, P99), (metric("Meridian", "Requests"), P99)],
}


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


@pytest.mark.parametrize("mistake", MISTAKES)
def test_an_alarm_that_would_never_have_data_is_refused(user, mistake):
    for of, settings in MISTAKES[mistake]:
        with fails(*NEVER):
            put_alarm(user, "a", of, **settings)
    assert user.cloudwatch.describe_alarms()["MetricAlarms"] == []


def test_an_alarm_cannot_watch_a_key_in_another_region(user):
    def uses(key):
        return metric("AWS/KMS", "SuccessfulRequest", KeyArn=key, Operation="Encrypt")

    key = user.key()
    put_alarm(user, "a", uses(key))
    with fails(*NEVER):
        put_alarm(user, "a", uses(key.replace(REGION, "eu-west-1")))


def test_only_the_sum_of_a_counter_can_exceed_one(user):
    for statistic in ("Average", "Minimum", "Maximum"):
        with fails("InvalidParameterValue", "Use Sum"):
            put_alarm(user, "a", FAILURES, Statistic=statistic, Threshold=1)
        put_alarm(user, "a", FAILURES, Statistic=statistic, Threshold=0)
        put_alarm(user, "a", EXPIRATION, Statistic=statistic, Threshold=1)
    put_alarm(user, "a", FAILURES, Threshold=1)


def test_an_action_must_be_able_to_name_a_topic(user):
    with fails("ValidationError", "not an SNS topic"):
        put_alarm(user, "a", AlarmActions=[f"{user.topic()}:1234"])


def test_the_inputs_of_an_expression_are_checked_too(user):
    for change in [{"Stat": "p99"}, {"Unit": "Bytes"}, {"Metric": FAILURES | {"Dimensions": []}}]:
        hidden = query("m", FAILURES, ReturnData=False)
        hidden["MetricStat"] |= change
        queries = [hidden, {"Id": "e", "Expression": "FILL(m, 0)"}]
        with fails(*NEVER):
            user.cloudwatch.put_metric_alarm(AlarmName="a", **ABOVE_ZERO, Metrics=queries)


def test_an_alarm_can_be_created_before_its_metric_has_data(user):
    for of, settings in [
        (EXPIRATION, {"Unit": "Seconds"}),
        (FAILURES, {"Unit": "Count"}),
        (metric("Meridian", "Latency"), P99),
        (metric("Meridian", "DroppedNotifications", TopicName="topic"), {}),
        (metric("AWS/KMS", "XksProxyLatency", **STORE, **PROXY_CALL), P99),
        (metric("AWS/KMS", "XksProxyErrors", **STORE, ErrorType="Retryable"), {}),
        (metric("AWS/KMS", "XksProxyCertificateDaysToExpire", **STORE, CertificateName="a"), {}),
    ]:
        put_alarm(user, "a", of, **settings)


def test_every_listed_metric_accepts_an_alarm_with_its_unit(user):
    user.kms.encrypt(KeyId=user.key(), Plaintext=b"x")
    with fails("NotFoundException"):
        user.kms.describe_key(KeyId=KEY_ID)
    listed = user.metrics()
    assert {it["Namespace"] for it in listed} >= {"Meridian", "AWS/KMS", "AWS/Usage"}
    for of in listed:
        put_alarm(user, "a", of, Unit=user.points(of)[0]["Unit"])


def test_a_metric_that_only_aws_counts_does_not_look_like_zero(user):
    def messages(of):
        period = {"StartTime": now() - 5 * MINUTE, "EndTime": now()}
        data = user.cloudwatch.get_metric_data(MetricDataQueries=[query("m", of)], **period)
        return [message["Code"] for message in data["Messages"]]

    invocations = metric("AWS/Events", "Invocations", RuleName="rule")
    for of in [invocations, FAILURES | {"MetricName": "PublishSize"}]:
        with fails("InvalidParameterValue", "its value is unknown"):
            user.points(of)
        assert messages(of) == ["UnsupportedMetric"]
    assert user.points(FAILURES) == messages(FAILURES) == []
    uses = metric("AWS/KMS", "SuccessfulRequest", KeyId=KEY_ID)
    with fails("InvalidParameterValue", "its dimensions are"):
        user.points(uses)
    assert messages(uses) == ["UnsupportedMetric"]


def test_a_search_says_when_it_cannot_find_a_metric(user):
    for terms, warnings in [
        ('{"AWS/Events","RuleName"} MetricName="FailedInvocations"', 1),
        ("Namespace=AWS/Events", 1),
        ('{AWS/SNS,TopicName} MetricName="PublishSize"', 1),
        ('{AWS/SNS,TopicName} MetricName="NumberOfNotificationsFailed"', 0),
        ("{Meridian} NOT AWS/Events", 0),
    ]:
        queries = [{"Id": "e", "Expression": f"REMOVE_EMPTY(SEARCH('{terms}', 'Sum', 300))"}]
        period = {"StartTime": now() - 5 * MINUTE, "EndTime": now()}
        data = user.cloudwatch.get_metric_data(MetricDataQueries=queries, **period)
        assert [it["Code"] for it in data["Messages"]] == ["UnsupportedMetric"] * warnings, terms


def alarms_in_history(user, **request):
    request["PaginationConfig"] = {"PageSize": 2}
    pages = paged(user.cloudwatch, "describe_alarm_history", "AlarmHistoryItems", **request)
    return {item["AlarmName"] for page in pages for item in page}


def test_the_tags_of_an_alarm_named_star_open_no_other_history(user):
    put_alarm(user, "*", Tags=[{"Key": "team", "Value": "red"}])
    put_alarm(user, "secret")
    red = {"StringEquals": {"aws:ResourceTag/team": "red"}}
    ann = user.user("ann", allow(HISTORY, Condition=red))
    assert alarms_in_history(ann, AlarmName="*") == {"*"}
    with fails("AccessDenied"):
        alarms_in_history(ann)


def test_the_whole_history_leaves_out_denied_alarms(user):
    for name in ("first", "named", "tagged", "last"):
        put_alarm(user, name, Tags=[{"Key": "name", "Value": name}])
    deny = {"Effect": "Deny", "Action": HISTORY, "Resource": "*"}
    ann = user.user(
        "ann",
        allow(HISTORY),
        deny | {"Resource": alarm_arn(user.id, "named")},
        deny | {"Condition": {"StringEquals": {"aws:ResourceTag/name": "tagged"}}},
    )
    for name in ("named", "tagged"):
        with fails("AccessDenied"):
            alarms_in_history(ann, AlarmName=name)
    assert alarms_in_history(ann) == {"first", "last"}


def test_lists_of_alarms_leave_out_denied_ones(user):
    for name in ("a-named", "a-open", "a-tagged"):
        put_alarm(user, name, Tags=[{"Key": "name", "Value": name}])
    deny = {"Effect": "Deny", "Action": "cloudwatch:*", "Resource": "*"}
    ann = user.user(
        "ann",
        allow("cloudwatch:*"),
        deny | {"Resource": alarm_arn(user.id, "a-named")},
        deny | {"Condition": {"StringEquals": {"aws:ResourceTag/name": "a-tagged"}}},
    )
    for request in [{}, {"AlarmNamePrefix": "a-"}]:
        alarms = ann.cloudwatch.describe_alarms(**request)["MetricAlarms"]
        assert [alarm["AlarmName"] for alarm in alarms] == ["a-open"]
