"""The audit record of a monitoring call shows the request that was executed."""

import json

import pytest

from key_store_support import fails
from monitored_accounts import PROTOCOLS, Account
from processes import wait_until
from simple_alarms import alarm_arn, put_alarm


@pytest.fixture
def user(cluster, account):
    user = Account(cluster.gateway, account)
    user.speak("json")
    return user


def send_unchanged(user, method, body):
    """Sends CloudWatch a body with parameters that the SDK doesn't know."""

    def replace(params, **_):
        params["body"] = json.dumps(body).encode()

    user.cloudwatch.meta.events.register("before-call", replace)
    try:
        getattr(user.cloudwatch, method)()
    finally:
        user.cloudwatch.meta.events.unregister("before-call", replace)


def recorded(user, operation):
    """Returns the recorded parameters of the account's only call of an operation."""
    trail = user.client("cloudtrail")
    named = [{"AttributeKey": "EventName", "AttributeValue": operation}]
    [event] = wait_until(lambda: trail.lookup_events(LookupAttributes=named)["Events"], "a record")
    return json.loads(event["CloudTrailEvent"])["requestParameters"]


@pytest.mark.parametrize(
    "extra",
    [{"alarmNames": []}, {"Unknown": ""}, {"x" * 100_000: None}],
    ids=["other letter case", "unknown name", "padding"],
)
def test_ignored_parameters_are_not_recorded(user, extra):
    put_alarm(user, "a")
    send_unchanged(user, "delete_alarms", {"AlarmNames": ["a"]} | extra)
    assert user.cloudwatch.describe_alarms()["MetricAlarms"] == []
    assert recorded(user, "DeleteAlarms") == {"alarmNames": ["a"]}


def test_ignored_fields_in_a_structure_are_not_recorded(user):
    put_alarm(user, "a")
    arn, tag = alarm_arn(user.id, "a"), {"Key": "stage", "Value": "test", "key": "", "value": ""}
    send_unchanged(user, "tag_resource", {"ResourceARN": arn, "Tags": [tag]})
    expected = {"resourceARN": arn, "tags": [{"key": "stage", "value": "test"}]}
    assert recorded(user, "TagResource") == expected


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_flags_and_numbers_are_recorded_as_they_were_understood(user, protocol):
    user.speak(protocol)
    put_alarm(user, "60", ActionsEnabled=False, Threshold=0.5)
    expected = {"alarmName": "60", "actionsEnabled": False, "threshold": 0.5, "period": 60}
    assert recorded(user, "PutMetricAlarm").items() >= expected.items()


def test_a_denied_call_cannot_hide_its_target(user):
    ann = user.user("ann")
    ann.speak("json")
    with fails("AccessDenied"):
        send_unchanged(ann, "delete_alarms", {"AlarmNames": ["a"], "alarmNames": ["b"]})
    assert recorded(user, "DeleteAlarms") == {"alarmNames": ["a"]}


def put_padded_target(user, kilobytes):
    """Targets with the same ID replace each other, so only the last one is stored."""
    target = {"Id": "t", "Arn": user.topic()}
    padding = [target | {"Input": json.dumps("x" * 8000)}] * (kilobytes // 8)
    user.events.put_rule(Name="r", EventPattern='{"source": ["aws.kms"]}', State="DISABLED")
    user.events.put_targets(Rule="r", Targets=[*padding, target])


def test_a_large_change_is_recorded(user):
    put_padded_target(user, kilobytes=480)
    parameters = recorded(user, "PutTargets")
    assert set(parameters) == {"rule", "targets"}
    assert parameters["targets"][-1] == {"id": "t", "arn": user.topic()}


def test_a_change_that_is_too_large_to_record_is_refused(user):
    with fails("ValidationException"):
        put_padded_target(user, kilobytes=560)
    assert user.events.list_targets_by_rule(Rule="r")["Targets"] == []
