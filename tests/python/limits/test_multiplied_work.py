"""Inputs whose limits multiply can neither exhaust a node nor hold up another account."""

import concurrent.futures
import contextlib
import select
import time
from collections.abc import Iterator, Sequence

import pytest

import worst_inputs as worst
from capped_nodes import Bystander, CappedNode, capped_node
from monitored_accounts import metric, query
from processes import wait_until
from signed_calls import CONSOLE, OK, THROTTLED, Call, Caller
from worst_inputs import QUOTA_REACHED, TOO_COMPLEX, TOO_MUCH_WORK

#: Nodes stop a query after ten seconds.
QUERY_CPU_SECONDS_MAX = 13
ENCRYPT_CPU_SECONDS_MAX = 1
#: Whether a query first runs out of memory or out of time depends on the machine.
STOPPED = (TOO_MUCH_WORK, *THROTTLED)


@pytest.fixture
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CappedNode]:
    with capped_node(tmp_path_factory.mktemp("work")) as node:
        yield node


@pytest.fixture
def neighbour(node: CappedNode) -> Caller:
    return node.new_account()


@pytest.fixture
def bystander(node: CappedNode) -> Bystander:
    return Bystander(node)


def send_beside(bystander: Bystander, calls: Sequence[Call], *outcomes: str) -> None:
    """Sends all calls at once, and keeps checking on the bystander until they are answered."""
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        answers = [pool.submit(call.expect, *outcomes) for call in calls]
        while concurrent.futures.wait(answers, timeout=0.2).not_done:
            bystander.assert_served()
        for answer in answers:
            answer.result()
    bystander.assert_served()


def await_idle(node: CappedNode) -> None:
    """Waits for a whole second in which the node uses less than a tenth of a core."""
    samples: list[tuple[float, float]] = []

    def is_idle() -> bool:
        now, used = time.monotonic(), node.cpu_seconds()
        samples.append((now, used))
        return any(now - then >= 1 and used - before < 0.1 for then, before in samples)

    wait_until(is_idle, "the node to become idle", 60)


def searches_with_long_labels(caller: Caller) -> Call:
    for _ in range(100):
        caller.call("kms", "Encrypt", KeyId=caller.new_key(), Plaintext=b"x")
    search = "FILL(SEARCH('{AWS/KMS,KeyArn,Operation}', 'Sum', 60), 1)"
    label = {"Label": "${PROP('Dim.KeyArn')}" * 80}
    queries = [worst.expression(f"e{it}", search, is_returned=True) | label for it in range(500)]
    return worst.metric_data(caller, queries)


def with_costly_policies(caller: Caller) -> Caller:
    """Creates a user in ten groups, each with ten policies that are full of patterns."""
    user = caller.new_user("user")
    deny = worst.ALLOW_ALL | {"Effect": "Deny", "Resource": ["arn:aws:kms:*:*:*??z*"] * 250}
    for group in worst.names(10, 6):
        caller.call("iam", "CreateGroup", GroupName=group)
        caller.call("iam", "AddUserToGroup", GroupName=group, UserName="user")
        for number in range(10):
            members = {"PolicyName": f"{group}-{number}", "PolicyDocument": worst.policy(deny)}
            arn = caller.call("iam", "CreatePolicy", **members)["Policy"]["Arn"]
            caller.call("iam", "AttachGroupPolicy", GroupName=group, PolicyArn=arn)
    return user


def policies_times_keys(caller: Caller) -> Call:
    for _ in range(300):
        caller.new_key()
    return with_costly_policies(caller).sign(
        CONSOLE, "SearchKeys", State="Enabled", WithCounts=True
    )


def policies_times_permissions(caller: Caller) -> Call:
    wanted = [{"Action": "kms:Encrypt", "Resource": caller.new_key()} for _ in range(100)]
    return with_costly_policies(caller).sign(CONSOLE, "CheckPermissions", Permissions=wanted)


def policies_times_resources(caller: Caller) -> Call:
    return with_costly_policies(caller).sign(
        "iam",
        "SimulatePrincipalPolicy",
        PolicySourceArn=caller.arn("iam", "user/user"),
        ActionNames=[f"kms:Action{number}" for number in range(200)],
        ResourceArns=[caller.arn("kms", f"alias/{it}") for it in worst.names(200, 250)],
    )


@pytest.mark.parametrize(
    ("build", "outcomes"),
    [
        (worst.lists_of_lists, [TOO_MUCH_WORK]),
        (worst.matching_statements, STOPPED),
        *[
            pytest.param(build, (OK, *STOPPED), marks=pytest.mark.long)
            for build in (
                worst.filled_series,
                worst.variables_times_context,
                worst.matchers_times_values,
                searches_with_long_labels,
                policies_times_keys,
                policies_times_permissions,
                policies_times_resources,
            )
        ],
    ],
)
def test_a_query_is_bounded_when_it_has_the_node_to_itself(node, neighbour, build, outcomes):
    call = build(neighbour)
    with node.cpu_cap(QUERY_CPU_SECONDS_MAX, call.operation):
        call.expect(*outcomes)
    Bystander(node).assert_served()


@pytest.mark.parametrize(
    ("build", "users"),
    [
        (worst.wildcard_resources, 2),
        pytest.param(worst.matching_statements, 32, marks=pytest.mark.long),
        pytest.param(worst.lists_of_lists, 32, marks=pytest.mark.long),
    ],
)
def test_parallel_queries_do_not_hold_up_another_account(node, neighbour, bystander, build, users):
    calls = [build(neighbour.new_user(name)) for name in worst.names(users, 6)]
    with node.cpu_cap(QUERY_CPU_SECONDS_MAX, "parallel queries"):
        send_beside(bystander, calls, *STOPPED)


def test_a_query_stops_when_its_client_disconnects(node, neighbour):
    # Each decision is small enough to be made, but together they take minutes.
    document = worst.policy(worst.ALLOW_ALL | {"Resource": ["arn:aws:s3:::*a?b*"] * 450})
    call = worst.simulation(neighbour, document, resource_length=40)
    before = node.cpu_seconds()
    with contextlib.closing(call.begin()) as connection:
        wait_until(lambda: node.cpu_seconds() > before + 0.7, "the simulation to run")
        assert not select.select([connection.sock], [], [], 0)[0], "it has already finished"
    with node.cpu_cap(1.5, "an abandoned simulation"):
        await_idle(node)
    Bystander(node).assert_served()


@pytest.mark.parametrize(
    "build", [worst.wildcard_conditions, worst.set_conditions, worst.policy_variables]
)
def test_encrypt_is_denied_if_its_policy_is_too_complex(node, neighbour, bystander, build):
    calls = [build(neighbour)] * 2
    with node.cpu_cap(ENCRYPT_CPU_SECONDS_MAX * len(calls), "Encrypt"):
        send_beside(bystander, calls, TOO_COMPLEX)


def dropped_notifications(caller: Caller) -> float:
    dropped = query("m", metric("Meridian", "DroppedNotifications"))
    return sum(worst.metric_data(caller, [dropped]).expect(OK)["MetricDataResults"][0]["Values"])


def test_one_event_causes_a_bounded_number_of_messages(node, neighbour, bystander):
    worst.amplify_alarm_changes(neighbour, node.broken_webhook.url, rules=50)
    neighbour.call("cloudwatch", "PutMetricAlarm", **worst.alarm("alarm"))
    change = {"AlarmName": "alarm", "StateValue": "OK", "StateReason": "test"}
    with node.cpu_cap(5, "SetAlarmState"):
        send_beside(bystander, [neighbour.sign("cloudwatch", "SetAlarmState", **change)], OK)
    node.broken_webhook.wait_for_attempts()
    wait_until(lambda: dropped_notifications(neighbour), "the surplus to be counted as dropped")


@pytest.mark.long
def test_templates_that_repeat_a_large_event_are_bounded(node, neighbour, bystander):
    topic = worst.subscribed_topic(neighbour, "changes", node.webhook.url, 1)
    template = {"InputPathsMap": {"d": "$.detail"}, "InputTemplate": f'"{"<d>" * 2700}"'}
    targets = [{"Id": it, "Arn": topic, "InputTransformer": template} for it in "abcde"]
    for name in worst.names(300, 6):
        worst.put_rule(neighbour, name, worst.ALARM_CHANGES, targets)
    neighbour.call("cloudwatch", "PutMetricAlarm", **worst.alarm("alarm"))
    change = {"AlarmName": "alarm", "StateValue": "OK", "StateReason": worst.name(1023)}
    with node.cpu_cap(QUERY_CPU_SECONDS_MAX, "SetAlarmState"):
        send_beside(bystander, [neighbour.sign("cloudwatch", "SetAlarmState", **change)], OK)


@pytest.mark.long
@pytest.mark.parametrize(
    "patterns", [["*?" * 16_000], ["${a}x" * 6_400], ["a"] * 6_000], ids=lambda own: own[0][:5]
)
def test_parsed_policies_do_not_fill_the_memory(node, neighbour, patterns):
    """A policy is parsed at its first use, and is then many times larger than its text."""
    for number in range(1500):
        like = {"StringLike": {"kms:EncryptionContext:c": [*patterns, str(number)]}}
        allowed = {"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}
        policy = worst.policy(allowed, allowed | {"Condition": like})
        created = neighbour.sign("kms", "CreateKey", Policy=policy).expect(OK, QUOTA_REACHED)
        if not created.is_one_of(OK):
            break
    for key in neighbour.call("kms", "ListKeys", Limit=1000)["Keys"]:
        neighbour.call("kms", "DescribeKey", KeyId=key["KeyId"])
    Bystander(node).assert_served()


def test_a_dead_topic_does_not_hold_up_the_others_of_its_account(node, neighbour):
    dead = worst.subscribed_topic(neighbour, "dead", node.broken_webhook.url, 100)
    healthy = worst.subscribed_topic(neighbour, "healthy", node.webhook.url, 1)
    pattern = {"detail": {"eventName": ["DeleteAlarms"]}}
    for rule in "ab":
        worst.put_rule(neighbour, rule, pattern, [{"Id": name, "Arn": dead} for name in "abcde"])
    worst.put_rule(neighbour, "c", pattern, [{"Id": "a", "Arn": healthy}])
    names = ["\N{EURO SIGN}" * 250 + str(number) for number in range(99)]
    for count in (1, 2):
        neighbour.call("cloudwatch", "DeleteAlarms", AlarmNames=names)
        node.webhook.wait(count)


@pytest.mark.slow
def test_the_leader_survives_many_alarms_times_many_rules(node, neighbour, bystander):
    worst.amplify_alarm_changes(neighbour, node.broken_webhook.url, rules=150)
    for name in worst.names(250, 6):
        neighbour.call("cloudwatch", "PutMetricAlarm", **worst.alarm(name))
    with node.cpu_cap(60, "the evaluation"):
        assert bystander.alarm_lateness() < 30
        node.broken_webhook.wait_for_attempts()
        bystander.assert_served()
        neighbour.call("events", "RemoveTargets", Rule="changes-0", Ids=worst.names(5, 64))
        neighbour.call("events", "DeleteRule", Name="changes-0")


@pytest.mark.timed
def test_expensive_alarms_do_not_delay_those_of_another_account(neighbour, bystander):
    math = worst.costliest_alarm_math(neighbour)
    for number in range(1, 5):
        neighbour.call("cloudwatch", "PutMetricAlarm", **worst.alarm(f"math-{number}", **math))
    assert bystander.alarm_lateness() < 5


def test_subscriptions_do_not_raise_the_cost_of_other_requests(node, neighbour, bystander):
    def encrypt_cost() -> float:
        before = node.cpu_seconds()
        bystander.encrypt(times=500)
        await_idle(node)
        return node.cpu_seconds() - before

    alone = encrypt_cost()
    worst.subscribe_to_calls(neighbour, node.webhook.url, topics=3)
    neighbour.call("kms", "DisableKey", KeyId=neighbour.new_key())
    wait_until(lambda: len(node.webhook.requests) >= 300, "a message for each subscription", 90)
    with node.cpu_cap(round(2 * alone + 0.5, 1), "500 Encrypt requests"):
        encrypt_cost()


def test_the_stored_data_of_an_account_is_bounded(node, neighbour, bystander):
    node.region.command("quota", "set", "StoredMebibytes", 1, f"--account={neighbour.account}")
    key = neighbour.new_key()
    call = neighbour.sign("kms", "CreateKey", **worst.largest_key(neighbour))
    assert any(call.expect(OK, QUOTA_REACHED).is_one_of(QUOTA_REACHED) for _ in range(40))
    neighbour.call("kms", "DisableKey", KeyId=key)
    bystander.new_key()
