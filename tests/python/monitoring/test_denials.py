"""A Deny protects the alarms, rules, topics and subscriptions that it names."""

import pytest

from key_store_support import fails
from monitored_accounts import Account, paged
from operated_regions import allow
from simple_alarms import put_alarm

URL = "http://127.0.0.1:9/hook"


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


def all_but(user, **members):
    return user.user("ann", allow("*"), {"Effect": "Deny", "Action": "*"} | members)


@pytest.mark.parametrize(
    "resource", ["{subscription}", "{topic}:*", "{topic}", "arn:aws:sns:*:{name}:{id:.2}*"]
)
def test_a_deny_protects_a_subscription(user, resource):
    topic = user.topic()
    subscription, other = user.subscribe(topic, URL), user.subscribe(user.topic("other"), URL)
    name, its_id = subscription.split(":")[-2:]
    pattern = resource.format(topic=topic, subscription=subscription, name=name, id=its_id)
    ann = all_but(user, Resource=pattern)
    raw = {"AttributeName": "RawMessageDelivery", "AttributeValue": "true"}
    for call in [
        lambda: ann.attributes(subscription),
        lambda: ann.subscribe(topic, URL),
        lambda: ann.sns.set_subscription_attributes(SubscriptionArn=subscription, **raw),
        lambda: ann.sns.unsubscribe(SubscriptionArn=subscription),
        lambda: ann.sns.delete_topic(TopicArn=topic),
    ]:
        with fails("AuthorizationError", "explicit deny"):
            call()
    assert user.attributes(subscription)["RawMessageDelivery"] == "false"
    ann.sns.unsubscribe(SubscriptionArn=other)


def test_a_deny_for_all_other_resources_spares_the_subscriptions_of_a_topic(user):
    topic = user.topic()
    ann = all_but(user, NotResource=topic)
    subscription = ann.subscribe(topic, URL)
    assert len(ann.sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]) == 1
    ann.sns.unsubscribe(SubscriptionArn=subscription)
    assert user.sns.list_subscriptions()["Subscriptions"] == []


@pytest.mark.parametrize(
    "covered",
    [
        {"Resource": [f"arn:aws:{it}:*:*:*hidden" for it in ["cloudwatch", "events", "sns"]]},
        {"Resource": "*", "Condition": {"StringEquals": {"aws:ResourceTag/name": "hidden"}}},
    ],
    ids=["by name", "by tag"],
)
def test_lists_leave_out_what_a_deny_covers(user, covered):
    for name in ["hidden", "shown"]:
        tags = [{"Key": "name", "Value": name}]
        put_alarm(user, name, Tags=tags)
        user.events.put_rule(Name=name, EventPattern='{"source": ["aws.kms"]}', Tags=tags)
        topic = user.sns.create_topic(Name=name, Tags=tags)["TopicArn"]
        user.subscribe(topic, URL)
    ann = all_but(user, **covered)

    [alarm] = ann.cloudwatch.describe_alarms()["MetricAlarms"]
    metric = {field: alarm[field] for field in ["Namespace", "MetricName", "Dimensions"]}
    assert alarm["AlarmName"] == "shown"
    assert ann.cloudwatch.describe_alarms_for_metric(**metric)["MetricAlarms"] == [alarm]
    [[rule]] = paged(ann.events, "list_rules", "Rules", Limit=1)
    assert rule["Name"] == "shown"
    assert ann.sns.list_topics()["Topics"] == [{"TopicArn": topic}]
    assert [it["TopicArn"] for it in ann.sns.list_subscriptions()["Subscriptions"]] == [topic]


def test_lists_leave_out_a_denied_subscription(user):
    topic = user.topic()
    hidden, shown = user.subscribe(topic, URL), user.subscribe(topic, f"{URL}/other")
    sns = all_but(user, Resource=hidden).sns
    for listed in [sns.list_subscriptions(), sns.list_subscriptions_by_topic(TopicArn=topic)]:
        assert [it["SubscriptionArn"] for it in listed["Subscriptions"]] == [shown]
