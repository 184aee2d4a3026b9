"""Metrics and alarms, in the three protocols of CloudWatch."""

import datetime
import json

import pytest
from meridian_kms import Cluster

import scripted_proxy as script
from key_store_support import ACCOUNT, Region, connect, fails
from monitored_accounts import MINUTE, PROTOCOLS, REGION, Account, metric, paged, query
from own_deployment import meridian
from own_regions import error_of
from processes import wait_until
from tls_files import certificate
from webhooks import Webhook

OWN = metric("Tests", "m", Colour="red")
ALARM = OWN | {
    "Statistic": "Sum",
    "Period": 60,
    "EvaluationPeriods": 1,
    "Threshold": 5.0,
    "ComparisonOperator": "GreaterThanThreshold",
}
ON_QUERIES = {key: ALARM[key] for key in ("EvaluationPeriods", "Threshold", "ComparisonOperator")}
NO_DATA = "INSUFFICIENT_DATA"
every_protocol = pytest.mark.parametrize("user", PROTOCOLS, indirect=True)


def put_alarm(user, name, **changes):
    user.cloudwatch.put_metric_alarm(AlarmName=name, **ALARM | changes)


def set_state(user, name, state):
    user.cloudwatch.set_alarm_state(AlarmName=name, StateValue=state, StateReason="a drill")


def states(user, **request):
    alarms = user.cloudwatch.describe_alarms(**request)["MetricAlarms"]
    return {it["AlarmName"]: it["StateValue"] for it in alarms}


def history(user, **request):
    return user.cloudwatch.describe_alarm_history(**request)["AlarmHistoryItems"]


class Clock:
    """Stands in the middle of the minute that begins at `minute`."""

    def __init__(self, cluster):
        self.folder = f"--data-dir={cluster.data_dir}"
        # Alarms are evaluated in the order of their accounts.
        self.last = Account(cluster.endpoint_url, "999999999999")
        self.advance(90 - self.step(1).second)
        put_alarm(self.last, "witness", TreatMissingData="breaching")
        self.tick()

    def step(self, seconds):
        shown = json.loads(meridian("clock", "advance", f"{seconds}s", "--json", self.folder))
        return datetime.datetime.fromtimestamp(shown["nowMs"] // 1000, datetime.UTC)

    def advance(self, seconds):
        self.minute = self.step(seconds).replace(second=0)

    def tick(self, minutes=1):
        """Moves on, and waits for the evaluation of all alarms."""
        set_state(self.last, "witness", "OK")
        self.advance(60 * minutes)
        wait_until(lambda: states(self.last) == {"witness": "ALARM"}, "the evaluation")

    def last_minutes(self, count):
        """Returns a range that ends with the present minute."""
        return {"StartTime": self.minute - (count - 1) * MINUTE, "EndTime": self.minute + MINUTE}

    def put(self, user, values, of=OWN):
        """Puts one value into each of the last minutes. `None` leaves one out."""
        names = {"MetricName": of["MetricName"], "Dimensions": of["Dimensions"]}
        data = [
            names | {"Timestamp": self.minute - age * MINUTE, "Value": value}
            for age, value in enumerate(reversed(values))
            if value is not None
        ]
        user.cloudwatch.put_metric_data(Namespace=of["Namespace"], MetricData=data)


@pytest.fixture(scope="module")
def local():
    with Cluster(nodes_per_region=3) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def clock(local):
    return Clock(local)


@pytest.fixture
def user(request, local, account):
    user = Account(local.endpoint_url, account)
    user.speak(getattr(request, "param", "json"))
    return user


@pytest.fixture
def stranger(local, account):
    return Account(local.endpoint_url, f"9{account[1:]}")


def results(user, *queries, **request):
    found = user.cloudwatch.get_metric_data(MetricDataQueries=queries, **request)
    return {it["Id"]: it for it in found["MetricDataResults"]}


def test_requests_are_counted_on_all_nodes(user, clock):
    key, doomed = user.key(), user.doomed_key()
    for _ in range(7):
        user.kms.encrypt(KeyId=key, Plaintext=b"x")
    for _ in range(3):
        user.kms.describe_key(KeyId=doomed)
    for _ in range(2):
        with fails("KMSInvalidStateException"):
            user.kms.encrypt(KeyId=doomed, Plaintext=b"x")
    usage = {"Service": "KMS", "Type": "API", "Class": "None"}
    for of, count in [
        (metric("AWS/KMS", "SuccessfulRequest", KeyArn=key, Operation="Encrypt"), 7),
        (metric("AWS/KMS", "SuccessfulRequest", KeyArn=doomed, Operation="Encrypt"), 0),
        (metric("AWS/KMS", "SuccessfulRequest", KeyArn=key, Operation="Decrypt"), 0),
        (metric("AWS/Usage", "CallCount", **usage, Resource="CryptographicOperationsSymmetric"), 9),
        (metric("AWS/Usage", "CallCount", **usage, Resource="CreateKey"), 2),
        (metric("Meridian", "Requests"), 15),
        (metric("Meridian", "Requests", Operation="Encrypt"), 9),
        (metric("Meridian", "Errors", ErrorCode="KMSInvalidStateException"), 2),
        (metric("Meridian", "PendingDeletionAttempts", KeyId=doomed.split("/")[1]), 2),
    ]:
        assert [user.total(of, clock.minute) for _ in range(3)] == [count] * 3, of
    [latency] = user.cloudwatch.get_metric_statistics(
        **metric("Meridian", "Latency", Operation="Encrypt"),
        **clock.last_minutes(1),
        Period=60,
        Statistics=["SampleCount", "Minimum", "Maximum"],
        ExtendedStatistics=["p90"],
    )["Datapoints"]
    assert (latency["SampleCount"], latency["Unit"]) == (9, "Milliseconds")
    assert 0 < latency["Minimum"] <= latency["ExtendedStatistics"]["p90"] <= latency["Maximum"]


def test_an_alarm_warns_before_imported_material_expires(user, clock):
    key = user.expiring_key(clock.minute + 30 * MINUTE)
    left = metric("AWS/KMS", "SecondsUntilKeyMaterialExpiration", KeyId=key.split("/")[1])
    assert user.metrics(MetricName=left["MetricName"]) == [left]
    [point] = user.points(left, clock.minute)
    assert point["Unit"] == "Seconds" and point["Minimum"] == pytest.approx(1770, abs=1)
    below = {"Statistic": "Minimum", "ComparisonOperator": "LessThanOrEqualToThreshold"}
    put_alarm(user, "soon", **left, **below, Threshold=600)
    clock.tick()
    assert states(user) == {"soon": "OK"}
    clock.tick(20)
    assert states(user) == {"soon": "ALARM"}
    clock.tick(10)
    assert user.metrics(MetricName=left["MetricName"]) == []


@pytest.mark.slow
def test_an_external_key_store_has_metrics(tmp_path):
    proxy = script.ScriptedProxy(certificate(tmp_path / "proxy.pem", "*.xks.test"))
    section = {"host": "a.xks.test", "timeout_ms": 20_000, "requests_per_second": 5}
    with Region(tmp_path, xks_proxies=[section | proxy.section]) as region:
        user = Account(region.url, ACCOUNT)
        store = user.kms.create_custom_key_store(
            CustomKeyStoreName="store",
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint="https://a.xks.test",
            XksProxyUriPath="/tenant/kms/xks/v1",
            XksProxyAuthenticationCredential=script.CREDENTIAL,
        )["CustomKeyStoreId"]
        assert connect(user.kms, store) == "CONNECTED"
        key = user.key(Origin="EXTERNAL_KEY_STORE", CustomKeyStoreId=store, XksKeyId="k")
        user.kms.encrypt(KeyId=key, Plaintext=b"x")
        proxy.tenants["tenant"].fault = script.error("InvalidStateException", 400)
        with fails("KMSInvalidStateException"):
            user.kms.encrypt(KeyId=key, Plaintext=b"x")

        def of_store(name, **dimensions):
            return metric("AWS/KMS", name, CustomKeyStoreId=store, **dimensions)

        call = {"KmsOperation": "Encrypt", "XksOperation": "Encrypt"}
        latency = of_store("XksProxyLatency", **call, KeySpec="SYMMETRIC_DEFAULT")
        assert user.total(latency, statistic="SampleCount") == 2
        assert user.total(of_store("XksProxyErrors", ErrorType="Non-retryable")) == 1
        for of, value in [
            (of_store("XksProxyCredentialAge"), 0),
            (of_store("XksProxyCertificateDaysToExpire", CertificateName="*.xks.test"), 9),
            (of_store("XksExternalKeyManagerStates", XksExternalKeyManagerState="Degraded"), 1),
        ]:
            points = wait_until(lambda of=of: user.points(of), f"a sample of {of}")
            assert points[0]["Maximum"] == pytest.approx(value, abs=0.1)

        def is_throttled():
            return error_of(lambda: user.kms.encrypt(KeyId=key, Plaintext=b"x")) is not None

        proxy.tenants["tenant"].fault = None
        wait_until(lambda: any(is_throttled() for _ in range(20)), "a throttled request")
        of_kms = {"KmsOperation": "Encrypt", "KeySpec": "SYMMETRIC_DEFAULT"}
        assert user.total(of_store("ExternalKeyStoreThrottle", **of_kms)) == 1


@every_protocol
def test_list_metrics_filters_and_pages(user, clock):
    many = [metric("Many", "m", Number=str(number)) for number in range(501)]
    data = [{"MetricName": "m", "Dimensions": it["Dimensions"], "Value": 1} for it in many]
    user.cloudwatch.put_metric_data(Namespace="Many", MetricData=data)
    old = metric("Tests", "old", Colour="<blue & é>")
    clock.put(user, [1])
    clock.put(user, [1] + [None] * 200, old)
    first, second = paged(user.cloudwatch, "list_metrics", "Metrics", Namespace="Many")
    assert len(first) == 500 and sorted(first + second, key=str) == sorted(many, key=str)
    assert user.metrics(MetricName="old") == [old]
    assert user.metrics(Namespace="Tests", RecentlyActive="PT3H") == [OWN]
    assert user.metrics(Dimensions=OWN["Dimensions"]) == [OWN]
    assert len(user.metrics(Dimensions=[{"Name": "Colour"}])) == 2
    assert user.metrics(Namespace="AWS/EC2") == []
    token = user.cloudwatch.list_metrics(Namespace="Many")["NextToken"]
    with fails("InvalidNextToken"):
        user.cloudwatch.list_metrics(Namespace="Tests", NextToken=token)


@every_protocol
def test_statistics_of_periods(user, clock):
    clock.put(user, [1, 2.5, None, None, -4, None])
    clock.put(user, [10, None])
    request = OWN | clock.last_minutes(6) | {"Period": 120}
    names = ["SampleCount", "Sum", "Average", "Minimum", "Maximum"]
    found = user.cloudwatch.get_metric_statistics(**request, Statistics=names)
    assert found["Label"] == "m"
    assert found["Datapoints"] == [
        {"Timestamp": clock.minute - age * MINUTE, "Unit": "None"}
        | dict(zip(names, values, strict=True))
        for age, values in [(5, [2, 3.5, 1.75, 1, 2.5]), (1, [2, 6, 3, -4, 10])]
    ]
    more = [*OWN["Dimensions"], {"Name": "Size", "Value": "1"}]
    for change in [{"Dimensions": []}, {"Dimensions": more}, {"Unit": "Bytes"}]:
        other = user.cloudwatch.get_metric_statistics(**request | change, Statistics=names)
        assert other["Datapoints"] == []


@every_protocol
@pytest.mark.parametrize("order", ["TimestampAscending", "TimestampDescending"])
def test_metric_data_is_ordered_and_paged(user, clock, order):
    clock.put(user, [1, 2, None, 4, 5])
    label = "${PROP('Dim.Colour')} <é> & |"
    queries = [query("a", OWN, Label=label), {"Id": "b", "Expression": "a * 10"}]
    request = clock.last_minutes(5) | {"ScanBy": order}
    step = 1 if order == "TimestampAscending" else -1
    whole = results(user, *queries, **request)
    assert whole["a"] == {
        "Id": "a",
        "Label": "red <é> & |",
        "Timestamps": [clock.minute - age * MINUTE for age in (4, 3, 1, 0)][::step],
        "Values": [1, 2, 4, 5][::step],
        "StatusCode": "Complete",
    }
    request |= {"MetricDataQueries": queries, "PaginationConfig": {"PageSize": 3}}
    pages = paged(user.cloudwatch, "get_metric_data", "MetricDataResults", **request)
    assert [sum(len(it["Values"]) for it in page) for page in pages] == [3, 3, 2]
    assert [page[-1]["StatusCode"] for page in pages] == ["PartialData", "PartialData", "Complete"]
    for name in whole:
        values = [v for page in pages for it in page if it["Id"] == name for v in it["Values"]]
        assert values == whole[name]["Values"]


def test_a_series_has_only_one_unit(user, clock):
    def put(name, *units):
        data = [{"MetricName": name, "Value": 1, "Unit": unit} for unit in units]
        user.cloudwatch.put_metric_data(Namespace="Tests", MetricData=data)

    put("old", "Bytes")
    with fails("InvalidParameterValue"):
        put("old", "Seconds")
    with fails("InvalidParameterValue"):
        put("new", "Bytes", "Seconds")
    put("old", "Bytes")
    assert [user.total(metric("Tests", name), clock.minute) for name in ("old", "new")] == [2, 0]


def test_expressions(user, clock):
    other = metric("Tests", "other")
    clock.put(user, [2, None, 6])
    clock.put(user, [1, 1, 0], other)
    user.key()
    usage = {"Service": "KMS", "Type": "API", "Class": "None", "Resource": "CreateKey"}
    inputs = {"a": OWN, "b": other, "calls": metric("AWS/Usage", "CallCount", **usage)}
    hidden = [query(name, of, ReturnData=False) for name, of in inputs.items()]

    def compute(expression):
        request = clock.last_minutes(3) | {"ScanBy": "TimestampAscending"}
        [only] = results(user, *hidden, {"Id": "e", "Expression": expression}, **request).values()
        return only["Values"]

    for expression, values in {
        "1 + a * 2": [5, 13],
        "-(a - 1) / 2": [-0.5, -2.5],
        "a + b": [3, 1, 6],
        "a / b": [2, 0],
        "SUM([a, b])": [3, 1, 6],
        "a / SUM(a)": [0.25, 0.75],
        "FILL(a, 9)": [2, 9, 6],
        "FILL(a, REPEAT)": [2, 2, 6],
        "a * PERIOD(a)": [120, 360],
        # The quota is five calls per second, for each period. A missing operand counts as zero.
        "SERVICE_QUOTA(calls)": [300, 300, 300],
        "calls * 600 / SERVICE_QUOTA(calls)": [0, 0, 2],
    }.items():
        assert compute(expression) == values, expression
    for wrong in ["a +", "unknown", "e + 1", "UNKNOWN(a)", "(" * 500 + "a" + ")" * 500]:
        with fails("ValidationError"):
            compute(wrong)


@pytest.mark.slow
def test_a_page_has_at_most_100800_points(user, clock):
    clock.put(user, [1] * 202)
    queries = [query(f"q{number}", OWN) for number in range(500)]
    request = clock.last_minutes(202) | {"MetricDataQueries": queries}
    pages = paged(user.cloudwatch, "get_metric_data", "MetricDataResults", **request)
    assert [sum(len(it["Values"]) for it in page) for page in pages] == [100_800, 200]


@every_protocol
def test_errors_have_the_same_codes_in_each_protocol(user, clock):
    watch, hour = user.cloudwatch, clock.last_minutes(60)
    value, combination = "InvalidParameterValue", "InvalidParameterCombination"
    statistics = OWN | hour | {"Period": 60, "Statistics": ["Sum"]}
    watch.get_metric_statistics(**statistics | clock.last_minutes(1440))
    queries = [query(f"q{number}", OWN) for number in range(501)]
    assert len(results(user, *queries[:500], **hour)) == 500
    alarm = ALARM | {"AlarmName": "a"}
    drill = {"AlarmName": "a", "StateValue": "OK", "StateReason": "none"}
    arn = f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:a"
    for code, call, request in [
        (combination, watch.get_metric_statistics, statistics | clock.last_minutes(1442)),
        (combination, watch.get_metric_statistics, OWN | hour | {"Period": 60}),
        (value, watch.get_metric_statistics, statistics | {"Period": 90}),
        (value, watch.get_metric_statistics, statistics | {"EndTime": hour["StartTime"]}),
        ("ValidationError", watch.get_metric_data, hour | {"MetricDataQueries": queries}),
        (value, watch.get_metric_data, hour | {"MetricDataQueries": queries[:1] * 2}),
        ("InvalidNextToken", watch.describe_alarms, {"NextToken": "made-up"}),
        (value, watch.put_metric_data, {"Namespace": "AWS/KMS"}),
        (value, watch.put_metric_alarm, alarm | {"TreatMissingData": "other"}),
        (value, watch.put_metric_alarm, alarm | {"ThresholdMetricId": "band"}),
        (combination, watch.put_metric_alarm, alarm | {"Metrics": queries[:1]}),
        ("ValidationError", watch.put_metric_alarm, alarm | {"DatapointsToAlarm": 2}),
        ("ValidationError", watch.put_metric_alarm, alarm | {"AlarmActions": [arn]}),
        ("ResourceNotFound", watch.set_alarm_state, drill),
        ("ResourceNotFoundException", watch.list_tags_for_resource, {"ResourceARN": arn}),
        ("InvalidAction", watch.list_dashboards, {}),
    ]:
        with fails(code):
            call(**request)
    with pytest.raises(watch.exceptions.InvalidParameterValueException):
        watch.get_metric_statistics(**statistics | {"Period": 90})
    assert states(user) == {}


@every_protocol
def test_an_alarm_is_described_as_it_was_given(user, clock):
    topics = [user.topic("b"), user.topic("a")]
    actions = {"OKActions": topics, "AlarmActions": topics[:1], "InsufficientDataActions": []}
    full = ALARM | {
        "Dimensions": metric("", "", Z="1", A="2")["Dimensions"],
        "AlarmDescription": ' <é> & "text"\n',
        "ActionsEnabled": False,
        "Unit": "Count",
        "EvaluationPeriods": 3,
        "DatapointsToAlarm": 2,
        "Threshold": 0.1,
        "TreatMissingData": "notBreaching",
    }
    percentile = {key: value for key, value in ALARM.items() if key != "Statistic"}
    percentile |= {"ExtendedStatistic": "p99.9", "EvaluateLowSampleCountPercentile": "evaluate"}
    expression = {"Id": "e", "Expression": "a * 2", "Label": "twice", "ReturnData": True}
    computed = ON_QUERIES | {"Metrics": [expression, query("a", OWN, ReturnData=False)]}
    defaults = {"ActionsEnabled": True, "Dimensions": [], **{name: [] for name in actions}}
    # Each replaces the one before it.
    for given in (full | actions, ALARM, percentile, computed):
        user.cloudwatch.put_metric_alarm(AlarmName="an alarm/é", **given)
        [found] = user.cloudwatch.describe_alarms()["MetricAlarms"]
        assert found.pop("AlarmArn") == f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:an alarm/é"
        assert found.pop("AlarmConfigurationUpdatedTimestamp") - clock.minute < MINUTE
        assert found["StateValue"] == NO_DATA
        settings = {name: value for name, value in found.items() if not name.startswith("State")}
        assert settings == defaults | given | {"AlarmName": "an alarm/é"}


@every_protocol
def test_alarms_are_found_tagged_and_deleted(user):
    watch, topic = user.cloudwatch, user.topic()
    put_alarm(user, "a1", Tags=[{"Key": "old", "Value": "1"}], AlarmActions=[topic])
    put_alarm(user, "a2", Period=300)
    put_alarm(user, "b", MetricName="other")
    set_state(user, "b", "OK")
    assert list(states(user, AlarmNamePrefix="a")) == ["a1", "a2"]
    assert list(states(user, AlarmNames=["b", "missing"])) == ["b"]
    assert list(states(user, StateValue="OK")) == ["b"]
    assert list(states(user, ActionPrefix=topic[:-1])) == ["a1"]
    assert states(user, AlarmTypes=["CompositeAlarm"]) == {}
    pages = paged(watch, "describe_alarms", "MetricAlarms", PaginationConfig={"PageSize": 2})
    assert [len(page) for page in pages] == [2, 1]
    assert watch.describe_alarms_for_metric(**OWN)["MetricAlarms"] == pages[0]
    assert watch.describe_alarms_for_metric(**OWN, Period=300)["MetricAlarms"] == pages[0][1:]

    resource, new = {"ResourceARN": pages[0][0]["AlarmArn"]}, [{"Key": "new", "Value": ""}]
    watch.tag_resource(**resource, Tags=new)
    put_alarm(user, "a1")
    assert len(watch.list_tags_for_resource(**resource)["Tags"]) == 2
    watch.untag_resource(**resource, TagKeys=["old"])
    assert watch.list_tags_for_resource(**resource)["Tags"] == new
    watch.delete_alarms(AlarmNames=["a1", "b"])
    assert list(states(user)) == ["a2"]
    items = history(user, AlarmName="b", ScanBy="TimestampAscending")
    kinds = ["ConfigurationUpdate", "StateUpdate", "ConfigurationUpdate"]
    assert [it["HistoryItemType"] for it in items] == kinds
    request = {"AlarmName": "b", "PaginationConfig": {"PageSize": 2}}
    pages = paged(watch, "describe_alarm_history", "AlarmHistoryItems", **request)
    assert pages == [items[:0:-1], items[:1]]


def test_thresholds_m_of_n_and_missing_data(user, clock):
    two_of_three = {"EvaluationPeriods": 3, "DatapointsToAlarm": 2}
    cases = {
        "equal is not above": ([5], {}, "OK"),
        "above": ([5.5], {}, "ALARM"),
        "at least": ([5], {"ComparisonOperator": "GreaterThanOrEqualToThreshold"}, "ALARM"),
        "equal is not below": ([5], {"ComparisonOperator": "LessThanThreshold"}, "OK"),
        "at most": ([5], {"ComparisonOperator": "LessThanOrEqualToThreshold"}, "ALARM"),
        "longer period": ([3, 3], {"Period": 120}, "ALARM"),
        "two of three": ([9, 1, 9], two_of_three, "ALARM"),
        "one of three": ([9, 9, 1, 1], two_of_three, "OK"),
        "not all three": ([9, 1, 9], {"EvaluationPeriods": 3}, "OK"),
        "earlier values fill gaps": ([9, 1, None, None, 9], two_of_three, "ALARM"),
        "gaps breach": ([1, None], two_of_three | {"TreatMissingData": "breaching"}, "ALARM"),
        "missing": ([], {"TreatMissingData": "missing"}, NO_DATA),
        "breaching": ([], {"TreatMissingData": "breaching"}, "ALARM"),
        "notBreaching": ([], {"TreatMissingData": "notBreaching"}, "OK"),
        "ignore": ([], {"TreatMissingData": "ignore"}, "ALARM"),
    }
    for name, (values, changes, _) in cases.items():
        if values:
            clock.put(user, values, metric("Tests", name))
        put_alarm(user, name, **metric("Tests", name), **changes)
    for name in ("missing", "ignore"):
        set_state(user, name, "ALARM")
    clock.put(user, [3])
    queries = [query("a", OWN, ReturnData=False), {"Id": "e", "Expression": "a * 2"}]
    user.cloudwatch.put_metric_alarm(AlarmName="computed", **ON_QUERIES, Metrics=queries)
    clock.tick()
    assert states(user) == {"computed": "ALARM"} | {name: it[2] for name, it in cases.items()}


def test_each_transition_has_one_action_and_one_item_of_history(user, clock):
    with Webhook() as hook:
        topic = user.topic()
        subscription = user.subscribe(topic, hook.url)
        put_alarm(user, "a", AlarmActions=[topic], OKActions=[topic])
        for value in (9, 9, 1):
            clock.put(user, [value])
            clock.tick()
            user.drain(subscription)
        user.cloudwatch.disable_alarm_actions(AlarmNames=["a"])
        set_state(user, "a", "ALARM")
        user.drain(subscription)
        user.cloudwatch.enable_alarm_actions(AlarmNames=["a"])
        set_state(user, "a", "OK")
        user.drain(subscription)
    changes = [(it.event["OldStateValue"], it.event["NewStateValue"]) for it in hook.accepted()]
    assert changes == [(NO_DATA, "ALARM"), ("ALARM", "OK"), ("ALARM", "OK")]
    assert hook.requests[0].envelope["Subject"].startswith('ALARM: "a"')
    updates = history(user, HistoryItemType="StateUpdate")
    new = [json.loads(it["HistoryData"])["newState"]["stateValue"] for it in updates]
    assert new == ["OK", "ALARM", "OK", "ALARM"]
    assert len(history(user, HistoryItemType="Action")) == 3
    assert history(user, HistoryItemType="StateUpdate", EndDate=clock.minute) == updates[-1:]


@pytest.mark.parametrize("sender", ["Publish", "rule"])
def test_failed_deliveries_are_counted_and_raise_an_alarm(user, clock, sender):
    published, delivered, failed = (
        metric("AWS/SNS", f"NumberOf{name}", TopicName="topic")
        for name in ("MessagesPublished", "NotificationsDelivered", "NotificationsFailed")
    )
    put_alarm(user, "a", **failed, Threshold=0, TreatMissingData="notBreaching")
    with Webhook(500) as failing, Webhook() as working:
        user.subscribe(user.topic(), working.url)
        user.route(failing.url, {"detail": {"eventName": ["CreateKey"]}}, "topic")
        if sender == "rule":
            user.key()
        else:
            user.sns.publish(TopicArn=user.topic(), Message="text")
        wait_until(lambda: user.total(failed, clock.minute), "a counted failure", 10)
        clock.tick()
        assert states(user) == {"a": "ALARM"}
        wait_until(lambda: user.total(failed, clock.minute) >= 2, "a counted retry")
        failing.behaviour = 200
        wait_until(lambda: clock.tick() or failing.accepted(), "a successful retry")
        wait_until(lambda: user.total(delivered, clock.minute) == 2, "both counted deliveries")
    assert user.total(failed, clock.minute) == [it.behaviour for it in failing.requests].count(500)
    assert user.total(published, clock.minute) == 1


def test_an_alarm_action_without_its_topic_counts_as_dropped(user, clock):
    topic = user.topic("gone")
    put_alarm(user, "a", AlarmActions=[topic])
    user.sns.delete_topic(TopicArn=topic)
    set_state(user, "a", "ALARM")
    dropped = metric("Meridian", "DroppedNotifications", TopicName="gone")
    assert wait_until(lambda: user.total(dropped, clock.minute), "a dropped message", 10) == 1


def test_requests_that_cannot_be_decoded_count_as_errors(user, clock):
    for _ in range(3):
        with fails("ValidationException"):
            user.kms.generate_data_key(KeyId="alias/a", KeySpec="UNKNOWN")
    errors = metric("Meridian", "Errors", Operation="GenerateDataKey")
    wait_until(lambda: user.total(errors, clock.minute) == 3, "three counted errors", 10)


def test_a_dropped_message_counts_as_a_failure(user, clock):
    topic = user.topic("gone")
    user.events.put_rule(Name="r", EventPattern='{"detail-type": ["KMS CMK Rotation"]}')
    user.events.put_targets(Rule="r", Targets=[{"Id": "t", "Arn": topic}])
    user.sns.delete_topic(TopicArn=topic)
    user.kms.rotate_key_on_demand(KeyId=user.key())
    for name in [("Meridian", "DroppedNotifications"), ("AWS/SNS", "NumberOfNotificationsFailed")]:
        of = metric(*name, TopicName="gone")
        assert wait_until(lambda of=of: user.total(of, clock.minute), name, 10) == 1


def test_accounts_share_no_metric_or_alarm(user, stranger, clock):
    key = user.expiring_key(clock.minute + 60 * MINUTE)
    user.kms.encrypt(KeyId=key, Plaintext=b"x")
    clock.put(user, [9])
    for each in (user, stranger):
        put_alarm(each, "same name")
    put_alarm(user, "own")
    for of in [OWN, *user.metrics(Namespace="AWS/KMS")]:
        assert user.points(of, clock.minute) and not stranger.points(of, clock.minute)
    assert stranger.metrics(Namespace="AWS/KMS") == stranger.metrics(Namespace="Tests") == []
    with fails("InvalidParameterValue"):
        results(stranger, query("a", OWN, AccountId=user.id), **clock.last_minutes(1))
    with fails("ResourceNotFound"):
        set_state(stranger, "own", "OK")
    stranger.cloudwatch.delete_alarms(AlarmNames=["own"])
    assert history(stranger, AlarmName="own") == []
    clock.tick()
    assert states(user) == {"own": "ALARM", "same name": "ALARM"}
    assert states(stranger) == {"same name": NO_DATA}


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_identity_policies_decide(user, clock, protocol):
    own = f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:ann-*"
    ann = user.user(
        "ann",
        {"Effect": "Allow", "Action": "cloudwatch:ListMetrics", "Resource": "*"},
        {"Effect": "Allow", "Action": "cloudwatch:*Alarm*", "Resource": own},
    )
    ann.speak(protocol)
    put_alarm(user, "other")
    put_alarm(ann, "ann-1")
    assert ann.metrics(Namespace="Tests") == []
    for call in [
        lambda: ann.points(OWN),
        lambda: results(ann, query("a", OWN), **clock.last_minutes(1)),
        lambda: clock.put(ann, [1]),
        lambda: put_alarm(ann, "other"),
        lambda: put_alarm(ann, "ann-2", Tags=[{"Key": "a", "Value": "b"}]),
        lambda: states(ann),
        lambda: history(ann),
        lambda: ann.cloudwatch.delete_alarms(AlarmNames=["ann-1", "other"]),
    ]:
        with fails("AccessDenied"):
            call()
    assert list(states(user)) == ["ann-1", "other"]


@pytest.mark.slow
def test_metrics_are_kept_for_15_days_and_history_for_30(user, clock):
    start, day = clock.minute, 24 * 60
    clock.put(user, [1])
    put_alarm(user, "a", MetricName="other")
    clock.tick(14 * day)
    assert user.total(OWN, start) == 1
    clock.tick(15 * day)
    wait_until(lambda: user.points(OWN, start) == [], "the end of the values")
    assert user.metrics(Namespace="Tests") == [] and len(history(user)) == 1
    clock.tick(2 * day)
    assert history(user) == []
