"""Rules, topics and webhooks in the console."""

import json

import pytest

from console_browser import MARKUP, US, dev_console, every_view, run_shown
from operated_regions import allow
from webhooks import Webhook

pytestmark = pytest.mark.browser


def use_menu(page, menu, item):
    page.press(menu)
    page.follow(item)


@every_view
def test_life_of_a_topic(chromium, tmp_path, view):
    with (
        Webhook(503) as hook,
        dev_console(tmp_path) as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):
        sns = dev.client("sns")
        page.open("events/topics")
        assert f"No topics in {US} yet." in page.card("Topics")
        page.follow("Create topic")
        page.fill("Name", MARKUP)
        page.submit()
        assert "Topic Name" in page.mistake()
        assert page.value("Name") == MARKUP
        page.fill("Name", "ops")
        page.submit()

        url = hook.url.replace("://", "://s3cret:s3cret@").rstrip("/") + "/s3cret?token=s3cret"
        page.follow("Add webhook")
        page.fill("URL", f"s3cret{MARKUP}")
        page.submit()
        assert "Endpoint" in page.mistake()
        assert "s3cret" not in page.driver.page_source
        run_shown(page, "[data-command] pre", WEBHOOK_URL=url)
        (by_command,) = sns.list_subscriptions()["Subscriptions"]
        sns.unsubscribe(SubscriptionArn=by_command["SubscriptionArn"])
        page.fill("URL", url)
        page.submit()
        assert sns.list_subscriptions()["Subscriptions"] == [by_command]

        use_menu(page, "Topic actions", "Publish a test message")
        page.fill("Subject", MARKUP)
        page.fill("Message", MARKUP)
        page.submit()
        assert hook.wait_for_attempts()[0].envelope["MessageId"] in page.notice()
        for path in ["topics/ops", "topics", "subscriptions", "deliveries"]:
            page.open(f"events/{path}")
            assert "s3cret" not in page.driver.page_source
        assert "1 message" in page.card("Waiting deliveries")
        page.follow("http://127.0.0.1")
        assert "s3cret" not in page.driver.page_source
        hook.behaviour = 200
        assert hook.wait()[0].message == MARKUP

        page.follow("Change format")
        page.check("Raw message")
        page.submit()
        described = sns.get_subscription_attributes(SubscriptionArn=by_command["SubscriptionArn"])
        assert described["Attributes"]["RawMessageDelivery"] == "true"
        page.follow("Unsubscribe")
        page.submit()
        assert not sns.list_subscriptions()["Subscriptions"]
        use_menu(page, "Topic actions", "Delete")
        page.fill("Type", "ops")
        page.submit()
        assert not sns.list_topics()["Topics"]
        page.follow("Waiting deliveries")
        assert "No messages are waiting." in page.text()


@every_view
def test_life_of_a_rule(dev, page):
    with Webhook() as hook:
        kms, sns, events = map(dev.client, ["kms", "sns", "events"])
        topic = sns.create_topic(Name="ops")["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=hook.url)
        page.open("events")
        assert f"No rules in {US} yet." in page.card("Rules")
        run_shown(page)
        page.follow("Create rule")
        page.fill("Name", "rotations")
        page.fill("Description", MARKUP)
        page.check("ops")
        page.submit()
        assert "in use" in page.mistake()
        page.fill("Name", "deletions")
        page.submit()
        assert MARKUP in page.card("Pattern")
        kms.schedule_key_deletion(KeyId=kms.create_key()["KeyMetadata"]["KeyId"])
        assert hook.wait()[0].event["detail"]["eventName"] == "ScheduleKeyDeletion"

        page.follow("Add target")
        page.check("A template")
        page.fill("Values", "key=$.detail.key-id")
        page.fill("Template", '"The key <key>"')
        page.submit()
        page.follow("Remove topic-1")
        page.submit()
        (target,) = events.list_targets_by_rule(Rule="deletions")["Targets"]
        assert target["InputTransformer"]["InputPathsMap"] == {"key": "$.detail.key-id"}

        page.follow("Edit rule")
        page.fill("Pattern", MARKUP)
        page.submit()
        assert page.texts(".mistake")
        assert page.value("Pattern") == MARKUP
        pattern = {"source": ["aws.kms", MARKUP]}
        page.fill("Pattern", json.dumps(pattern))
        page.submit()
        assert json.loads(events.describe_rule(Name="deletions")["EventPattern"]) == pattern
        for item, state in [("Disable", "DISABLED"), ("Enable", "ENABLED")]:
            use_menu(page, "Rule actions", item)
            page.submit()
            assert events.describe_rule(Name="deletions")["State"] == state

        page.follow("Test the pattern")
        page.submit()
        assert "The pattern matches" in page.text(".review")
        page.check("Example of an alarm")
        page.submit()
        assert "does not match" in page.text(".review")
        page.check("Your own event")
        page.fill("Event as JSON", MARKUP)
        page.submit()
        assert "not valid JSON" in page.mistake()

        page.follow("Rules")
        page.choose("State", "Disabled")
        page.follow("Filter")
        assert "Nothing matches" in page.card("Rules")
        page.follow("Clear filters")
        page.follow("deletions")
        use_menu(page, "Rule actions", "Delete")
        page.submit()
        assert [rule["Name"] for rule in events.list_rules()["Rules"]] == ["rotations"]

        page.act_as(dev.user("ann", allow("events:DescribeRule")))
        page.open("events/rules/rotations")
        assert "You need events:PutRule" in page.text(".heading")
        assert "You need events:ListTargetsByRule" in page.card("Targets")
        page.open("events/topics/ops")
        assert "You need sns:Subscribe" in page.text(".heading")
