"""Alarms and rules that a real node doesn't run: suspended accounts, and foreign services."""

import json

import pytest

from edited_files import edit_configuration
from key_store_support import fails, toml
from monitored_accounts import ROTATION, Account, metric, query
from own_deployment import deployed, eventually, meridian, run
from processes import wait_until
from simple_alarms import ABOVE_ZERO, describe_alarm, put_alarm, trigger_alarm
from webhooks import Webhook

ACCOUNTS = [f"44445555000{number}" for number in range(6)]
SECRET = "the-test-secret-for-account-"
NO_DATA = "INSUFFICIENT_DATA"
CREATIONS = {"detail": {"eventName": ["CreateKey"]}}
ROTATIONS = {"detail-type": [ROTATION]}


@pytest.fixture(scope="module")
def hook():
    with Webhook() as hook:
        yield hook


@pytest.fixture(scope="module")
def own(tmp_path_factory, hook):
    with deployed(tmp_path_factory.mktemp("node"), start=False) as own:
        for account in ACCOUNTS:
            own.configure(
                f'[[credentials]]\naccount = "{account}"\n'
                f'access_key_id = "AKIATEST{account}"\nsecret_access_key = "{SECRET}{account}"'
            )
        own.configure(f"[notifications]\nallowed_urls = {toml([hook.url])}")
        own.start(1)
        eventually(root_of(own, ACCOUNTS[-1]).topic)
        yield own


@pytest.fixture(scope="module")
def unused_accounts():
    return iter(ACCOUNTS[:-1])


@pytest.fixture
def account(own, unused_accounts):
    yield next(unused_accounts)
    write_suspended(own)


@pytest.fixture
def user(own, account):
    return root_of(own, account)


@pytest.fixture(scope="module")
def neighbour(own):
    """This account is never suspended."""
    return root_of(own, ACCOUNTS[-1])


def root_of(own, account):
    return Account(own.url(), f"AKIATEST{account}", SECRET + account)


def write_suspended(own, *accounts):
    setting = f"suspended_accounts = {toml(list(accounts))}\n" if accounts else ""
    edit_configuration(own, r"(?m)^(\[notifications\]\n)(suspended_accounts.*\n)?", rf"\1{setting}")


def reload_with_suspended(own, *accounts):
    write_suspended(own, *accounts)
    meridian("node", "reload", own.socket())


def is_a_risk(own, account):
    [status] = json.loads(run("status", "--json", own.socket()).stdout)
    return any(account in risk for risk in status["risks"])


def evaluate_alarms(own, neighbour):
    """Restarts the node, because a new leader evaluates alarms without waiting for a minute."""
    neighbour.cloudwatch.delete_alarms(AlarmNames=["witness"])
    put_alarm(neighbour, "witness", TreatMissingData="breaching")
    own.kill(1)
    own.start(1)
    await_alarm(neighbour, "witness")


def await_alarm(user, name):
    wait_until(lambda: describe_alarm(user, name)["StateValue"] == "ALARM", "an evaluation", 90)


def test_a_node_refuses_rules_for_other_services(neighbour):
    for pattern in [
        {"source": ["aws.ec2"]},
        {"source": [{"prefix": "com.example."}]},
        {"detail-type": ["EC2 Instance State-change Notification"]},
        {"detail": {"eventName": ["RunInstances"]}},
    ]:
        with fails("InvalidEventPatternException", "would never"):
            neighbour.events.put_rule(Name="r", EventPattern=json.dumps(pattern))
    for service in ("kms", "iam", "sts", "sns", "events", "cloudwatch"):
        pattern = {"source": ["aws.ec2", f"aws.{service}"]}
        neighbour.events.put_rule(Name="r", EventPattern=json.dumps(pattern))


def test_an_alarm_cannot_mix_real_metrics_with_another_namespace(neighbour):
    queries = [
        query("errors", metric("Meridan", "Errors"), ReturnData=False),
        query("requests", metric("Meridian", "Requests"), ReturnData=False),
        {"Id": "percent", "Expression": "100 * errors / requests"},
    ]
    with fails("InvalidParameterValue", "would never have data"):
        neighbour.cloudwatch.put_metric_alarm(AlarmName="a", Metrics=queries, **ABOVE_ZERO)


def test_an_alarm_on_another_namespace_never_looks_healthy(own, user, neighbour):
    treatments = ("notBreaching", "breaching", "ignore", "missing")
    for name in treatments:
        put_alarm(user, name, metric("CloudTrailMetrics", "KeyDeletions"), TreatMissingData=name)
    evaluate_alarms(own, neighbour)
    for name in treatments:
        alarm = describe_alarm(user, name)
        assert alarm["StateValue"] == NO_DATA and "would never have data" in alarm["StateReason"]


def test_a_reload_suspends_and_resumes_an_account(own, account, user, neighbour, hook):
    for each in (user, neighbour):
        each.route(hook.url, ROTATIONS)
        put_alarm(each, "a", TreatMissingData="ignore")
        trigger_alarm(each, "a")

    def states(of):
        [rule] = of.events.list_rules(NamePrefix="rule")["Rules"]
        assert of.events.describe_rule(Name="rule")["State"] == rule["State"]
        return describe_alarm(of, "a")["StateValue"], rule["State"]

    reload_with_suspended(own, account)
    assert states(user) == (NO_DATA, "DISABLED")
    assert "suspended" in describe_alarm(user, "a")["StateReason"]
    assert user.cloudwatch.describe_alarms(StateValue="ALARM")["MetricAlarms"] == []
    assert states(neighbour) == ("ALARM", "ENABLED")
    wait_until(lambda: is_a_risk(own, account), "the risk")
    reload_with_suspended(own)
    assert states(user) == ("ALARM", "ENABLED")
    wait_until(lambda: not is_a_risk(own, account), "the risk to disappear")


def test_a_suspended_account_can_clean_up_and_use_its_keys(own, account, user, hook):
    subscription, topic = user.route(hook.url, ROTATIONS), user.topic("rule")
    events, target = user.events, {"Id": "second", "Arn": topic}
    put_alarm(user, "a")
    reload_with_suspended(own, account)
    for call in [
        lambda: put_alarm(user, "b"),
        lambda: trigger_alarm(user, "a"),
        lambda: events.put_rule(Name="new", EventPattern=json.dumps(ROTATIONS)),
        lambda: events.enable_rule(Name="rule"),
        lambda: events.put_targets(Rule="rule", Targets=[target]),
        lambda: user.sns.publish(TopicArn=topic, Message="text"),
    ]:
        with pytest.raises(events.exceptions.ClientError, match="suspended") as refusal:
            call()
        assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] < 500
    user.kms.encrypt(KeyId=user.key(), Plaintext=b"x")
    user.cloudwatch.delete_alarms(AlarmNames=["a"])
    events.remove_targets(Rule="rule", Ids=["target"])
    events.delete_rule(Name="rule")
    user.sns.unsubscribe(SubscriptionArn=subscription)
    user.sns.delete_topic(TopicArn=topic)
    assert user.cloudwatch.describe_alarms()["MetricAlarms"] == []
    assert events.list_rules()["Rules"] == user.sns.list_topics()["Topics"] == []


def test_suspended_alarms_are_not_evaluated(own, account, user, neighbour):
    def history():
        return user.cloudwatch.describe_alarm_history()["AlarmHistoryItems"]

    put_alarm(user, "a", TreatMissingData="notBreaching")
    trigger_alarm(user, "a")
    reload_with_suspended(own, account)
    before = history()
    evaluate_alarms(own, neighbour)
    assert history() == before


def test_a_suspension_holds_deliveries_from_startup(own, account, user, neighbour, hook):
    user.route(f"{hook.url}/calls", CREATIONS, "calls")
    rotations = user.route(f"{hook.url}/rotations", ROTATIONS, "rotations")
    neighbour.route(f"{hook.url}/neighbour", CREATIONS, "calls")
    waiting = user.subscribe(user.topic(), f"{hook.url}/waiting")
    hook.behaviour = 503
    user.sns.publish(TopicArn=user.topic(), Message="text")
    hook.wait_for_attempts()
    own.kill(1)
    write_suspended(own, account)
    hook.behaviour = 200
    own.start(1)

    user.kms.rotate_key_on_demand(KeyId=user.key())
    wait_until(lambda: user.total(metric("Meridian", "DroppedNotifications")) == 1, "the drop")
    neighbour.key()
    assert [it.target for it in hook.wait()] == ["/neighbour"]
    assert (user.waiting(waiting), user.waiting(rotations)) == (1, 0)
    reload_with_suspended(own)
    assert sorted(it.target for it in hook.wait(3)) == ["/calls", "/neighbour", "/waiting"]
