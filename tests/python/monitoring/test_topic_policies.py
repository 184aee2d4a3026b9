"""Topic policies that require TLS, such as the one that CDK writes for `enforceSSL`."""

import json

import pytest

from key_store_support import fails
from local_cluster import NODES
from monitored_accounts import Account
from operated_regions import allow, policy
from simple_alarms import put_alarm, trigger_alarm
from webhooks import Webhook

WITHOUT_TLS = {"Bool": {"aws:SecureTransport": "false"}}


@pytest.fixture
def user(cluster, account):
    """Uses plain HTTP."""
    return Account(cluster.gateway, account)


@pytest.fixture
def over_tls(cluster, client_for, account):
    return client_for(account, service="sns", endpoint=cluster.tls_gateway, verify=cluster.ca_file)


def enforce_ssl(topic, **changes):
    return {
        "Sid": "AllowPublishThroughSSLOnly",
        "Effect": "Deny",
        "Principal": "*",
        "Action": "sns:Publish",
        "Resource": topic,
        "Condition": WITHOUT_TLS,
    } | changes


def set_policy(sns, topic, *statements):
    text = policy(*statements)
    sns.set_topic_attributes(TopicArn=topic, AttributeName="Policy", AttributeValue=text)


@pytest.mark.parametrize(
    "spelling",
    [
        {},
        {"Principal": {"AWS": "*"}},
        {"Action": ["SNS:Publish"], "Condition": {"Bool": {"aws:SecureTransport": False}}},
        {"Action": ["SNS:Publish", "SNS:Receive", "SNS:AddPermission"]},
    ],
    ids=["star", "any AWS principal", "list and Boolean", "actions that only AWS has"],
)
def test_publish_needs_tls_on_every_node(user, over_tls, spelling):
    topic = user.topic()
    statement = enforce_ssl(topic, **spelling)
    set_policy(user.sns, topic, statement)
    stored = user.sns.get_topic_attributes(TopicArn=topic)["Attributes"]["Policy"]
    assert json.loads(stored)["Statement"] == [statement]
    for _ in range(NODES):
        over_tls.publish(TopicArn=topic, Message="text")
    for _ in range(NODES):
        with fails("AuthorizationError"):
            user.sns.publish(TopicArn=topic, Message="text")
    user.sns.publish(TopicArn=user.topic("other"), Message="text")


def test_alarms_and_rules_still_publish(user):
    with Webhook() as hook:
        subscription = user.route(hook.url, {"detail-type": ["CloudWatch Alarm State Change"]})
        topic = user.attributes(subscription)["TopicArn"]
        for_rules = allow("sns:Publish", topic, Principal={"Service": "events.amazonaws.com"})
        set_policy(user.sns, topic, enforce_ssl(topic), for_rules)
        put_alarm(user, "a", AlarmActions=[topic], TreatMissingData="ignore")
        trigger_alarm(user, "a")
        assert {"AlarmName" in it.event for it in hook.wait(2)} == {True, False}
        user.drain(subscription)
        user.sns.delete_topic(TopicArn=topic)


def test_other_deny_statements_are_refused(user, over_tls):
    topic = user.topic()
    for change in [
        {"Action": "sns:Publsh"},
        {"Action": ["sns:Subscribe", "sqs:*"]},
        {"Condition": {}},
        {"Condition": {"Bool": {"aws:SecureTransport": "true"}}},
        {"Condition": WITHOUT_TLS | {"StringEquals": {"aws:username": "ann"}}},
        {"Principal": {"Service": "events.amazonaws.com"}},
    ]:
        with fails("InvalidParameter"):
            other = enforce_ssl(topic, Sid="Other", **change)
            set_policy(over_tls, topic, enforce_ssl(topic), other)
    user.sns.publish(TopicArn=topic, Message="text")


def test_callers_cannot_lock_themselves_out(user, over_tls):
    everything = enforce_ssl("*", Action="sns:*")
    request = {"Name": "locked", "Attributes": {"Policy": policy(everything)}}
    with fails("InvalidParameter"):
        set_policy(user.sns, user.topic(), everything)
    with fails("InvalidParameter"):
        user.sns.create_topic(**request)
    topic = over_tls.create_topic(**request)["TopicArn"]
    for call in [
        lambda: user.sns.get_topic_attributes(TopicArn=topic),
        lambda: set_policy(user.sns, topic, enforce_ssl(topic)),
        lambda: user.sns.delete_topic(TopicArn=topic),
    ]:
        with fails("AuthorizationError"):
            call()
    set_policy(over_tls, topic, enforce_ssl(topic))
    user.sns.delete_topic(TopicArn=topic)
