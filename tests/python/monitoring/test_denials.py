"""A Deny protects the alarms, rules, topics and subscriptions that it names."""

import pytest

from key_store_support import fails
from monitored_accounts import Account
from operated_regions import allow

URL = "http://127.0.0.1:9/hook"


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


def all_but(user, **members):
    return user.user("ann", allow("*"), {"Effect": "Deny", "Action": "*"} | members)


@pytest.mark.parametrize("resource", ["{subscription}", "{topic}:*", "{topic}"])
def test_a_deny_protects_a_subscription(user, resource):
    topic = user.topic()
    subscription, other = user.subscribe(topic, URL), user.subscribe(user.topic("other"), URL)
    ann = all_but(user, Resource=resource.format(topic=topic, subscription=subscription))
    raw = {"AttributeName": "RawMessageDelivery", "AttributeValue": "true"}
    for call in [
        lambda: ann.attributes(subscription),
        lambda: ann.subscribe(topic, URL),
        lambda: ann.sns.set_subscription_attributes(SubscriptionArn=subscription, **raw),
        lambda: ann.sns.unsubscribe(SubscriptionArn=subscription),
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
