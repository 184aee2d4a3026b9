"""Inputs that stay within the documented limits, but cause as much work as they can."""

import json
import time

from monitored_accounts import API_CALL, metric, query
from own_deployment import Json
from signed_calls import OK, Call, Caller

#: The refusal of a request that needs too much memory or computation.
TOO_MUCH_WORK = (
    r"^(?=.*(Validation|InvalidInput|InvalidParameter))"
    r".*(memory|MiB|too (complex|large|much|many)|compute)"
)
TOO_COMPLEX = r"^(?=.*AccessDenied).*too complex"
QUOTA_REACHED = "LimitExceeded"
ALLOW_ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}
REQUESTS = metric("Meridian", "Requests")
ALARM_CHANGES = {"source": ["aws.cloudwatch"], "detail-type": ["CloudWatch Alarm State Change"]}
API_CALLS = {"source": ["aws.kms"], "detail-type": [API_CALL]}
DAY = 86_400


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def name(length: int, number: int = 0) -> str:
    """Names differ only at their end, so comparing two of them reads both in full."""
    return f"{number:05}".rjust(length, "a")


def names(count: int, length: int) -> list[str]:
    return [name(length, number) for number in range(count)]


def tags(service: str, number: int = 0) -> list[Json]:
    key, value = ("TagKey", "TagValue") if service == "kms" else ("Key", "Value")
    return [{key: it, value: name(256, number)} for it in names(50, 128)]


def policy(*statements: Json) -> str:
    return compact({"Version": "2012-10-17", "Statement": statements})


def full_policy(size: int, statement: Json = ALLOW_ALL) -> str:
    """Repeats a statement as often as fits into `size` characters."""
    return policy(*[statement] * ((size - len(policy())) // (len(compact(statement)) + 1)))


def allow_account(caller: Caller) -> Json:
    return ALLOW_ALL | {"Action": "kms:*", "Principal": {"AWS": caller.arn("iam", "root")}}


def largest_key(caller: Caller, number: int = 0) -> Json:
    # The ID keeps nodes from sharing one parsed policy among all keys.
    document = json.loads(full_policy(32_750, allow_account(caller))) | {"Id": str(number)}
    return {"Policy": compact(document), "Description": name(8192), "Tags": tags("kms", number)}


def last_days(days: int) -> Json:
    end = int(time.time()) // 60 * 60 + 60
    return {"StartTime": end - days * DAY, "EndTime": end}


def expression(identifier: str, text: str, is_returned: bool = False) -> Json:
    return {"Id": identifier, "Expression": text, "ReturnData": is_returned}


def nested_lists(width: int, label_length: int, result: str) -> list[Json]:
    """Metric math with `width` squared copies of one series."""
    return [
        query("m", metric("Meridian", "Throttles"), ReturnData=False),
        expression("l0", f"[{','.join(['m'] * width)}]"),
        expression("l1", f"[{','.join(['l0'] * width)}]"),
        expression("result", result, is_returned=True) | {"Label": name(label_length)},
    ]


def metric_data(caller: Caller, queries: list[Json]) -> Call:
    return caller.sign("cloudwatch", "GetMetricData", MetricDataQueries=queries, **last_days(15))


def lists_of_lists(caller: Caller) -> Call:
    return metric_data(caller, nested_lists(600, 4096, "l1"))


def filled_series(caller: Caller) -> Call:
    filled = [expression(f"e{it}", "FILL(m,1)" + "+m" * 1000, True) for it in range(400)]
    return metric_data(caller, [query("m", REQUESTS), *filled])


def simulation(caller: Caller, document: str, resource_length: int) -> Call:
    return caller.sign(
        "iam",
        "SimulateCustomPolicy",
        PolicyInputList=[document] * 20,
        ActionNames=[f"kms:Action{number}" for number in range(5)],
        ResourceArns=[f"arn:aws:s3:::{it}" for it in names(200, resource_length)],
    )


def matching_statements(caller: Caller) -> Call:
    """Each of 1,000 decisions lists 4,200 matching statements."""
    return simulation(caller, policy(*[ALLOW_ALL] * 210), 10)


def wildcard_resources(caller: Caller) -> Call:
    """Each of 1,000 decisions tries 9,000 patterns at 2,000 positions."""
    return simulation(caller, policy(ALLOW_ALL | {"Resource": ["arn:aws:s3:::*a?b*"] * 450}), 2000)


def variables_times_context(caller: Caller) -> Call:
    """In each of 200 decisions, replacing the variables makes 20 patterns of 10 MB."""
    resource = "arn:aws:s3:::" + "${aws:b}" * 1250
    entry = {"ContextKeyName": "aws:b", "ContextKeyValues": [name(8192)]}
    return caller.sign(
        "iam",
        "SimulateCustomPolicy",
        PolicyInputList=[policy(ALLOW_ALL | {"Resource": resource})] * 20,
        ActionNames=["s3:GetObject"],
        ResourceArns=[f"arn:aws:s3:::{it}" for it in names(200, 6)],
        ContextEntries=[entry | {"ContextKeyType": "string"}],
    )


def encrypt_unless(caller: Caller, condition: Json, context: Json) -> Call:
    """Encrypt with a key whose policy has a Deny that must be evaluated in full."""
    allow = allow_account(caller)
    deny = allow | {"Effect": "Deny", "Action": "kms:Encrypt", "Condition": condition}
    key = caller.new_key(Policy=policy(allow, deny))
    return caller.sign("kms", "Encrypt", KeyId=key, Plaintext=b"x", EncryptionContext=context)


def wildcard_conditions(caller: Caller, patterns: int = 2500) -> Call:
    like = {"kms:EncryptionContext:c": [f"*a?b{number}*" for number in range(patterns)]}
    return encrypt_unless(caller, {"StringLike": like}, {"c": "a" * 2300})


def set_conditions(caller: Caller) -> Call:
    like = {"kms:EncryptionContextKeys": [f"*?b{number}*" for number in range(2500)]}
    context = dict.fromkeys(names(600, 8), "v")
    return encrypt_unless(caller, {"ForAnyValue:StringLike": like}, context)


def policy_variables(caller: Caller) -> Call:
    """The pattern grows to 9 MB when its variables are replaced."""
    like = {"kms:EncryptionContext:c": "*?" + "${kms:EncryptionContext:c}" * 1200 + "*"}
    return encrypt_unless(caller, {"StringLike": like}, {"c": "a" * 8000})


def pattern_test(caller: Caller, matchers: list[Json], values: list[str]) -> Json:
    event = {
        "id": "1",
        "account": caller.account,
        "source": "aws.kms",
        "time": "2026-01-01T00:00:00Z",
        "region": "us-east-1",
        "resources": [],
        "detail-type": API_CALL,
        "detail": {"v": values},
    }
    return {"EventPattern": compact({"detail": {"v": matchers}}), "Event": compact(event)}


def matchers_times_values(caller: Caller) -> Call:
    matchers = [{"equals-ignore-case": f"b{number}"} for number in range(130)]
    members = pattern_test(caller, matchers, names(32_000, 5))
    return caller.sign("events", "TestEventPattern", **members)


def alarm(alarm_name: str, queries: list[Json] | None = None, **more: object) -> Json:
    """An alarm that fires at its first evaluation."""
    simple = metric("Meridian", "Throttles") | {"Statistic": "Sum", "Period": 60}
    return {
        "AlarmName": alarm_name,
        "EvaluationPeriods": 1,
        "Threshold": 1e15,
        "ComparisonOperator": "LessThanThreshold",
        "TreatMissingData": "breaching",
        **({"Metrics": queries} if queries else simple),
        **more,
    }


def costliest_alarm_math(caller: Caller) -> Json:
    """Finds the settings with the most series that PutMetricAlarm accepts.

    Filling an empty series with another one visits every period, but produces no points.
    """
    for width in (140, 100, 50, 25, 12, 8, 4, 2):
        math = {"queries": nested_lists(width, 100, "SUM(FILL(l1,m))"), "EvaluationPeriods": 1440}
        call = caller.sign("cloudwatch", "PutMetricAlarm", **alarm("math-0", **math))
        if call.expect(OK, TOO_MUCH_WORK).is_one_of(OK):
            return math
    raise AssertionError("even an alarm with four series is refused")


def largest_targets(topic: str) -> list[Json]:
    return [{"Id": it, "Arn": topic, "Input": compact(name(8190))} for it in names(5, 64)]


def subscribed_topic(caller: Caller, topic_name: str, url: str, subscriptions: int) -> str:
    topic = caller.call("sns", "CreateTopic", Name=topic_name)["TopicArn"]
    for number in range(subscriptions):
        caller.call("sns", "Subscribe", TopicArn=topic, Protocol="http", Endpoint=f"{url}/{number}")
    return topic


def put_rule(caller: Caller, rule: str, pattern: Json, targets: list[Json]) -> None:
    caller.call("events", "PutRule", Name=rule, EventPattern=compact(pattern))
    caller.call("events", "PutTargets", Rule=rule, Targets=targets)


def amplify_alarm_changes(caller: Caller, url: str, rules: int) -> None:
    """Each rule turns every change of an alarm's state into five messages of 8 KB."""
    targets = largest_targets(subscribed_topic(caller, "changes", url, 1))
    for number in range(rules):
        put_rule(caller, f"changes-{number}", ALARM_CHANGES, targets)


def subscribe_to_calls(caller: Caller, url: str, topics: int, subscriptions: int = 100) -> None:
    """Sends the account's DisableKey calls to every subscription of several topics."""
    pattern = API_CALLS | {"detail": {"eventName": ["DisableKey"]}}
    for number in range(topics):
        topic = subscribed_topic(caller, f"calls-{number}", url, subscriptions)
        put_rule(caller, f"calls-{number}", pattern, [{"Id": "topic", "Arn": topic}])
