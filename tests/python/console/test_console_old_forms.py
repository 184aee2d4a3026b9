"""Forms whose resource changes while they are open, and commands that fail halfway."""

import json

import pytest

from console_browser import run_commands

pytestmark = pytest.mark.browser

CHANGED = "Someone else changed this"
PATTERN = json.dumps({"source": ["aws.kms"]})


def test_an_old_form_of_a_rule_asks_again(dev, page):
    events = dev.client("events")
    events.put_rule(Name="all", EventPattern=PATTERN)
    page.open("events/rules/all?action=edit")
    events.disable_rule(Name="all")
    page.fill("Description", "typed")
    page.submit()
    assert CHANGED in page.mistake()
    assert events.describe_rule(Name="all")["State"] == "DISABLED"
    page.submit()
    assert events.describe_rule(Name="all")["Description"] == "typed"

    page.open("events/rules/all?action=delete")
    topic = dev.client("sns").create_topic(Name="ops")["TopicArn"]
    events.put_targets(Rule="all", Targets=[{"Id": "new", "Arn": topic}])
    page.submit()
    assert CHANGED in page.mistake()
    assert "with 1 target" in page.text("dialog")
    assert events.list_targets_by_rule(Rule="all")["Targets"]


def test_an_old_form_does_not_bring_back_a_tag(dev, page):
    kms = dev.client()
    key = kms.create_key(Tags=[{"TagKey": "team", "TagValue": ""}])["KeyMetadata"]["KeyId"]
    page.open(f"keys/{key}/tags")
    page.follow("Change team")
    kms.untag_resource(KeyId=key, TagKeys=["team"])
    page.submit()
    assert CHANGED in page.mistake()
    assert kms.list_resource_tags(KeyId=key)["Tags"] == []


def test_the_commands_keep_a_grant_whose_replacement_is_refused(dev, page):
    kms, ann = dev.client(), dev.user("ann")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.create_grant(KeyId=key, GranteePrincipal=ann, Operations=["Decrypt"])
    page.open(f"keys/{key}/grants")
    page.follow("Replace")
    page.fill("Grantee", f"{ann}-typo")
    page.await_text("ann-typo", "[data-command]")
    with pytest.raises(AssertionError, match="InvalidArnException"):
        run_commands(page, "set +e\n" + page.text("[data-command] pre"))
    assert len(kms.list_grants(KeyId=key)["Grants"]) == 1


def test_an_empty_state_does_not_enable_a_rule(dev, page):
    events = dev.client("events")
    events.put_rule(Name="off", EventPattern=PATTERN, State="DISABLED")
    page.open("events/rules/off?action=edit")
    empty = "for (const field of document.querySelectorAll('[name=State], [name=State] option'))"
    page.driver.execute_script(f"{empty} if (!field.options) field.value = ''")
    page.submit()
    assert page.mistake()
    assert events.describe_rule(Name="off")["State"] == "DISABLED"
