"""The console lists and changes the grants, aliases and tags of a key."""


import pytest

from console_browser import MARKUP, Browser, DevConsole, every_view
from operated_regions import allow, allow_account, policy

pytestmark = pytest.mark.browser


@every_view
def test_grants(dev: DevConsole, page: Browser) -> None:
    kms, ann, bob = dev.client(), dev.user("ann"), dev.user("bob")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    page.open(f"keys/{key}/grants")
    assert "no grants" in page.card("Grants")
    page.follow("Create grant")
    page.check("Decrypt")
    for label in ("Grantee", "Name", "Retiring principal", "Source ARN"):
        page.fill(label, MARKUP)
    page.fill("Encryption context", f"app={MARKUP}")
    page.submit()
    assert "not an ARN" in page.mistake()
    assert page.value("Name") == MARKUP
    page.fill("Grantee", ann)
    page.fill("Name", "reports")
    page.fill("Retiring principal", bob)
    page.fill("Source ARN", "")
    page.submit()
    (first,) = kms.list_grants(KeyId=key)["Grants"]
    assert (first["GranteePrincipal"], first["RetiringPrincipal"]) == (ann, bob)
    assert first["Constraints"] == {"EncryptionContextSubset": {"app": MARKUP}}
    assert MARKUP in page.card("Grants")

    page.follow("Replace")
    page.submit()
    assert "the same" in page.mistake()
    page.check("Encrypt")
    page.submit()
    (second,) = kms.list_grants(KeyId=key)["Grants"]
    assert set(second["Operations"]) == {"Decrypt", "Encrypt"}
    for kept in ("Name", "GranteePrincipal", "RetiringPrincipal", "Constraints"):
        assert second[kept] == first[kept]

    for _ in range(52):
        kms.create_grant(KeyId=key, GranteePrincipal=bob, Operations=["Encrypt"])
    page.open(f"keys/{key}/grants")
    assert len(page.texts("tbody tr")) == 50
    page.follow("Next")
    assert len(page.texts("tbody tr")) == 3
    page.fill("Grantee", ann + "x")
    page.await_text("Nothing matches")
    page.follow("Clear filters")
    page.fill("Grantee", ann)
    page.until(lambda: len(page.texts("tbody tr")) == 1, "the grant of ann")
    page.follow("Revoke")
    page.submit()
    assert kms.list_grants(KeyId=key, GranteePrincipal=ann)["Grants"] == []
    page.open(f"keys/{key}/grants?grant=%3Cimg%3E")
    assert page.value("Grant ID") == "<img>"


@every_view
def test_aliases(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    first, second = (kms.create_key()["KeyMetadata"] for _ in range(2))
    key, own = first["KeyId"], allow_account(first["AWSAccountId"])
    by_alias = own | {"Condition": {"StringLike": {"kms:RequestAlias": "alias/pay*"}}}
    kms.put_key_policy(KeyId=key, Policy=policy(own, by_alias))
    page.open(f"keys/{key}/aliases")
    assert "no aliases" in page.card("Aliases")
    page.follow("Add alias")
    page.fill("Alias", MARKUP)
    page.submit()
    assert "letters" in page.mistake()
    page.fill("Alias", "payments")
    page.submit()
    page.follow("Add alias")
    page.fill("Alias", "payments")
    page.submit()
    assert "already exists" in page.text(".mistake")
    page.fill("Alias", "alias/cards")
    page.submit()
    assert page.card("Aliases").count("In the key policy") == 1

    page.follow("Change key alias/cards")
    assert "doesn't mention this alias" in page.text("dialog")
    page.fill("Other key", MARKUP)
    page.submit()
    assert page.mistake()
    page.fill("Other key", second["KeyId"])
    page.submit()
    assert kms.describe_key(KeyId="alias/cards")["KeyMetadata"] == second

    page.follow("Delete alias/payments")
    assert "The key policy depends on this alias" in page.text("dialog")
    assert "IAM policies may" in page.text("dialog")
    kms.update_alias(AliasName="alias/payments", TargetKeyId=second["KeyId"])
    page.submit()
    assert "alias no longer points to this key" in page.mistake()
    kms.update_alias(AliasName="alias/payments", TargetKeyId=key)
    page.submit()
    assert kms.list_aliases(KeyId=key)["Aliases"] == []


@every_view
def test_tags_and_permissions(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    metadata = kms.create_key()["KeyMetadata"]
    key, own = metadata["KeyId"], allow_account(metadata["AWSAccountId"])
    by_tag = own | {"Condition": {"StringEquals": {"aws:RequestTag/team": "billing"}}}
    kms.put_key_policy(KeyId=key, Policy=policy(own, by_tag))

    def tags() -> dict[str, str]:
        return {
            it["TagKey"]: it["TagValue"] for it in kms.list_resource_tags(KeyId=key)["Tags"]
        }

    page.open(f"keys/{key}/tags")
    assert "no tags" in page.card("Tags")
    for tag in ("team", MARKUP, "team"):
        page.follow("Add tag")
        page.fill("Tag key", tag)
        page.fill("Value", MARKUP)
        page.submit()
    assert "has this tag" in page.mistake()
    assert tags() == {"team": MARKUP, MARKUP: MARKUP}
    page.follow("Cancel")
    page.follow("Change team")
    assert "The key policy depends on this tag" in page.text("dialog")
    assert page.value("Value") == MARKUP
    page.fill("Value", "billing")
    page.submit()
    page.follow("Remove <img")
    page.submit()
    assert tags() == {"team": "billing"}

    kms.put_key_policy(KeyId=key, Policy=policy(own))
    page.act_as(dev.user("eve", allow(["kms:DescribeKey", "kms:ListResourceTags"])))
    needs = {
        "tags": ["TagResource", "UntagResource"],
        "aliases": ["ListAliases", "CreateAlias"],
        "grants": ["ListGrants", "CreateGrant"],
        "policy": ["GetKeyPolicy", "PutKeyPolicy"],
        "delete": ["ScheduleKeyDeletion", "GetKeyLastUsage", "DisableKey"],
    }
    for tab, actions in needs.items():
        page.open(f"keys/{key}/{tab}")
        page.inspect(f"keys-id-{tab}-denied")
        for action in actions:
            assert f"You need kms:{action}" in page.text("main")
