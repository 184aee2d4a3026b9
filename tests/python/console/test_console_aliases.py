"""The console's list of aliases."""


import pytest
from botocore.client import BaseClient

from console_browser import MARKUP, Browser, DevConsole, every_view
from operated_regions import allow

pytestmark = pytest.mark.browser


def targets(kms: BaseClient) -> dict[str, str]:
    listed = kms.list_aliases()["Aliases"]
    return {it["AliasName"]: it["TargetKeyId"] for it in listed if "TargetKeyId" in it}


@every_view
def test_aliases_from_creation_to_deletion(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    old, new, signing = (
        kms.create_key(**request)["KeyMetadata"]["KeyId"]
        for request in (
            {"Description": MARKUP},
            {"Description": "Next year"},
            {"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"},
        )
    )
    page.open("aliases")
    assert "No aliases in us-east-1 yet." in page.text()
    page.follow("Create alias")
    page.fill("Name", MARKUP)
    page.choose("Key", MARKUP[:20])
    page.submit()
    assert page.text("#about-AliasName .mistake")
    assert (page.value("Name"), page.value("Key")) == (MARKUP, old)
    page.fill("Name", "payments")
    page.submit()
    assert "Created alias/payments." in page.notice()
    assert targets(kms) == {"alias/payments": old}

    kms.create_alias(AliasName="alias/cards", TargetKeyId=old)
    page.open("aliases")
    assert page.texts("tbody td:first-child code") == ["alias/cards", "alias/payments"]
    page.follow("Change target alias/payments")
    page.choose("New key", signing)
    page.submit()
    assert page.mistake() and targets(kms)["alias/payments"] == old
    page.choose("New key", "Next year")
    page.submit()
    assert targets(kms) == {"alias/cards": old, "alias/payments": new}

    page.fill("Alias, key ID", "CARD")
    page.follow("Filter")
    assert page.texts("tbody td:first-child code") == ["alias/cards"]
    page.follow("Delete alias/cards")
    page.submit()
    assert targets(kms) == {"alias/payments": new}
    assert "Nothing matches these filters." in page.text()

    for _ in range(50):
        last = kms.create_key()["KeyMetadata"]
    page.follow("Create alias")
    page.fill("Name", "alias/typed")
    page.fill("Key", last["Arn"])
    page.submit()
    assert targets(kms)["alias/typed"] == last["KeyId"]

    kms.describe_key(KeyId="alias/aws/s3")
    page.follow("AWS managed")
    assert "alias/aws/s3" in page.text("tbody") and "Delete" not in page.text("tbody")

    lists = allow(["kms:ListKeys", "kms:ListAliases"])
    page.act_as(dev.user("ann", lists, allow("kms:*Alias", "arn:aws:kms:*:*:alias/team-*")))
    page.open("aliases")
    assert page.control("Create alias").tag_name == "a"
    page.follow("Delete alias/payments")
    assert "You need kms:DeleteAlias." in page.mistake()
    assert not page.control("Delete alias").is_enabled()

    page.act_as(dev.user("bob", lists))
    page.open("aliases")
    assert not page.control("Create alias").is_enabled()
    assert "You need kms:CreateAlias." in page.text(".heading")
    assert "You need kms:UpdateAlias. You need kms:DeleteAlias." in page.text(".remark")
    page.inspect("aliases-denied")


def test_an_open_dialog_leaves_an_alias_that_has_moved(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    old, new = (kms.create_key()["KeyMetadata"]["KeyId"] for _ in range(2))
    kms.create_alias(AliasName="alias/cards", TargetKeyId=old)
    for path in ["aliases", f"keys/{old}/aliases"]:
        kms.update_alias(AliasName="alias/cards", TargetKeyId=old)
        page.open(path)
        page.follow("Delete alias/cards")
        kms.update_alias(AliasName="alias/cards", TargetKeyId=new)
        page.submit()
        assert "alias no longer points to" in page.mistake()
        assert targets(kms) == {"alias/cards": new}
