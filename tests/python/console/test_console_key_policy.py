"""The console shows and changes key policies."""

import json

import botocore.exceptions
import pytest

from console_browser import MARKUP, Browser, DevConsole, every_view
from operated_regions import allow, allow_account, policy

pytestmark = pytest.mark.browser

OTHER = "arn:aws:iam::444455556666:root"


def save(page: Browser) -> str:
    """Returns the changed lines of the review."""
    page.submit()
    changes = page.text(".review :is(ins, del)")
    page.submit()
    assert "The policy was saved." in page.notice()
    return changes


@every_view
def test_lists_of_principals(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    ann, bob, _ = (dev.user(name) for name in ("ann", "bob", "gone"))
    key = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]

    def statements() -> list[dict]:
        return json.loads(kms.get_key_policy(KeyId=key)["Policy"])["Statement"]

    page.open(f"keys/{key}/policy")
    page.follow("Add administrators")
    page.submit()
    assert "at least one" in page.mistake()
    page.check("user/ann")
    assert ann in save(page)
    page.follow("Change")
    page.check("Administrators may delete")
    assert "kms:ScheduleKeyDeletion" in save(page)
    assert "may not delete" in page.card("Key administrators")
    assert statements()[1]["Principal"] == {"AWS": ann}
    assert "kms:ScheduleKeyDeletion" not in statements()[1]["Action"]

    page.follow("Add users")
    page.check("user/bob")
    page.check("user/gone")
    save(page)
    dev.client("iam").delete_user(UserName="gone")
    page.open(f"keys/{key}/policy")
    assert "Deleted" in page.card("Key users")
    page.follow("Add accounts")
    page.fill("Other accounts", MARKUP)
    page.submit()
    assert MARKUP in page.mistake()
    page.fill("Other accounts", "444455556666")
    save(page)
    assert set(statements()[2]["Principal"]["AWS"]) == {bob, OTHER}
    assert "4444-5555-6666" in page.card("Other accounts")
    page.inspect("keys-id-policy-full")

    for principal in (ann, bob, OTHER):
        page.follow(f"Remove {principal}")
        assert principal in save(page)
    assert len(statements()) == 1


@every_view
def test_json(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    metadata = kms.create_key()["KeyMetadata"]
    key, own = metadata["KeyId"], allow_account(metadata["AWSAccountId"])
    page.open(f"keys/{key}/policy")
    page.follow("Edit policy")
    original = page.value("Key policy")
    nobody = dev.user("ann").replace("ann", "nobody")
    mistakes = {
        f"{{\n{MARKUP}": "Line 2, column 1",
        original.replace("Allow", "Permit"): "Statement 1, from line 5",
    }
    for text, message in mistakes.items():
        page.fill("Key policy", text)
        page.submit()
        assert message in page.text(".mistake")
        assert page.value("Key policy") == text
    page.fill("Key policy", policy(own, allow("kms:Decrypt", Principal={"AWS": nobody})))
    page.submit()
    page.submit()
    assert "invalid principals" in page.text(".mistake")

    public = allow("kms:DescribeKey", Principal="*", Sid=MARKUP)
    page.fill("Key policy", policy(own, public))
    page.submit()
    assert "This policy is public." in page.text(".review")
    # The box is consent to replace one version, and not a later one.
    for name in ("Theirs", "Later"):
        kms.put_key_policy(KeyId=key, Policy=policy(own | {"Sid": name}))
        page.submit()
        assert "Nothing was saved" in page.mistake()
        assert name in page.text("dialog del")
        assert name in kms.get_key_policy(KeyId=key)["Policy"]
        page.inspect("keys-id-policy-conflict")
        page.check("Overwrite the other change")
    save(page)
    assert json.loads(kms.get_key_policy(KeyId=key)["Policy"])["Statement"] == [own, public]
    assert "has custom statements" in page.card("Key policy")
    page.inspect("keys-id-policy-own")

    page.follow("Edit policy")
    page.fill("Key policy", policy(own | {"Action": ["kms:Describe*", "kms:Get*"]}))
    page.submit()
    assert "This policy locks you out." in page.text(".review")
    page.inspect("keys-id-policy-lockout")
    page.submit()
    assert "will not allow you to update" in page.text(".mistake")
    page.check("Skip the lockout")
    save(page)
    assert "You need kms:PutKeyPolicy on this key." in page.text(".heading")
    with pytest.raises(botocore.exceptions.ClientError, match="AccessDenied"):
        kms.put_key_policy(KeyId=key, Policy=policy(own))
