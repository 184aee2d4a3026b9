"""Replicas and the change of the primary, in a browser."""

import json

import pytest

from console_browser import EU, MARKUP, US, WEST, every_view, run_commands
from console_keys import card_rows, key_set, state_of
from operated_regions import allow
from processes import wait_until

pytestmark = pytest.mark.browser


@every_view
def test_replicas_their_policies_and_the_primary(dev, page):
    kms = dev.client()
    tags = [{"TagKey": "a=b", "TagValue": "c"}]
    key = key_set(dev, Description=MARKUP, Tags=tags)
    page.open(f"keys/{key}/regions")
    assert "There is no replica yet." in page.text(".heading")
    page.follow("Create replicas")
    document = page.value("Key policy")
    assert document == kms.get_key_policy(KeyId=key)["Policy"]
    page.submit()
    assert page.mistake() == "This is required."
    page.check(EU)
    page.check(WEST)
    page.fill("Key policy", MARKUP)
    page.submit()
    assert page.text("#about-Policy .mistake")
    assert page.value("Key policy") == MARKUP
    page.fill("Key policy", document)
    page.fill("Tags", f"aws:{MARKUP}")
    page.submit()
    assert page.text("#about-Tags .mistake")
    page.fill("Tags", f"a=b=c\nenv={MARKUP}")
    page.submit()
    assert page.notice() == f"The key was replicated to {EU}, {WEST}."
    for region in (EU, WEST):
        wait_until(lambda it=region: state_of(dev, key, it) == "Enabled", "the replica")
        there = dev.client(region=region)
        assert there.describe_key(KeyId=key)["KeyMetadata"]["Description"] == MARKUP
        expected = [*tags, {"TagKey": "env", "TagValue": MARKUP}]
        assert there.list_resource_tags(KeyId=key)["Tags"] == expected

    changed = json.loads(document)
    changed["Statement"][0]["Sid"] = MARKUP
    dev.client(region=EU).put_key_policy(KeyId=key, Policy=json.dumps(changed))
    page.open(f"keys/{key}/regions")
    page.inspect("key-regions-compared")
    assert page.card("Policies").count("Same policy") == 1
    [added] = page.texts(".difference ins")
    assert "<img src=x" in added
    assert "Every Region has this key." in page.text(".heading")

    page.follow("Change primary")
    page.choose("New primary", WEST)
    page.submit()
    page.until(lambda: card_rows(page, "Regions")[0].startswith(f"{WEST} Primary"), "the move")
    described = kms.describe_key(KeyId=key)["KeyMetadata"]["MultiRegionConfiguration"]
    assert described["PrimaryKey"]["Region"] == WEST
    page.open(f"keys/{key}/regions")
    assert not page.control("Change primary").is_enabled()
    assert f"Use the primary key in {WEST}." in page.text(".heading")
    page.inspect("key-regions-replica")
    page.follow("Open the primary")
    assert f"{WEST} · this Region" in page.card("Regions")

    page.open(f"keys/{kms.create_key()['KeyMetadata']['KeyId']}/regions?region={US}")
    page.inspect("key-regions-single")
    assert "can't be replicated" in page.card("Regions")


@every_view
def test_a_failure_says_which_replicas_exist(dev, page, tmp_path):
    key = key_set(dev)
    only_eu = {"StringEquals": {"kms:ReplicaRegion": EU}}
    others = ["kms:Describe*", "kms:Get*", "kms:List*", "kms:CreateKey", "kms:PutKeyPolicy"]
    page.act_as(dev.user("ann", allow(others), allow("kms:ReplicateKey", Condition=only_eu)))
    page.open(f"keys/{key}/regions")
    assert "You need kms:UpdatePrimaryRegion on this key." in page.text(".heading")
    page.follow("Create replicas")
    page.check(EU)
    page.check(WEST)
    page.submit()
    assert f"The key was replicated to {EU}. Replication failed for {WEST}" in page.mistake()
    assert "You need kms:ReplicateKey" in page.mistake()
    wait_until(lambda: state_of(dev, key, EU) == "Enabled", "the replica")
    assert state_of(dev, key, WEST) is None

    page.submit()
    [command] = page.text("dialog .commands pre").splitlines()
    run_commands(page, command)
    wait_until(lambda: state_of(dev, key, WEST) == "Enabled", "the other replica")


def test_a_denial_in_another_region_names_it(dev, page):
    key = key_set(dev, EU)
    page.act_as(dev.user("ann", allow("kms:*", f"arn:aws:kms:{US}:*:key/*")))
    page.open(f"keys/{key}/regions?action=change-primary")
    page.submit()
    assert f"You need kms:UpdatePrimaryRegion on the key in {EU}." in page.mistake()
