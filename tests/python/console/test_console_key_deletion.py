"""The console disables and deletes keys, and shows what depends on them."""

import os
import pathlib
import subprocess

import pytest

from console_browser import (
    EU,
    MARKUP,
    US,
    Browser,
    Chromium,
    DevConsole,
    View,
    dev_console,
    every_view,
)
from processes import wait_until

pytestmark = pytest.mark.browser


@every_view
def test_disable_delete_and_cancel(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.create_alias(AliasName="alias/old", TargetKeyId=key)
    kms.create_grant(KeyId=key, GranteePrincipal=dev.user("ann"), Operations=["Decrypt"])
    kms.encrypt(KeyId=key, Plaintext=b"x")

    def described() -> dict:
        return kms.describe_key(KeyId=key)["KeyMetadata"]

    def has_caller() -> bool:
        page.open(f"keys/{key}/delete")
        return "Encrypt" in page.card("Recent callers")

    wait_until(has_caller, "the record")
    for fact in ("1 grant", "1 alias", "Not needed", "Encrypt"):
        assert fact in page.card("What depends on the key")
    alarm = str(page.control("Create alarm").get_attribute("href"))
    assert f"action=create&preset=pending-deletion&key={key}" in alarm
    page.follow("Disable instead")
    page.submit()
    assert described()["KeyState"] == "Disabled"

    page.choose("Waiting period", "7 days")
    page.fill("Type old", MARKUP)
    page.submit()
    assert "doesn't match" in page.mistake()
    assert described()["KeyState"] == "Disabled"
    page.fill("Type old", "old")
    page.submit()
    assert (described()["DeletionDate"] - described()["CreationDate"]).days == 7
    page.open(f"keys/{key}/delete")
    assert "already scheduled" in page.mistake()

    page.follow("Cancel deletion")
    page.submit()
    assert described()["KeyState"] == "Disabled"
    for action, state in [("Enable", "Enabled"), ("Disable", "Disabled")]:
        page.press("Key actions")
        page.follow(action)
        page.submit()
        assert described()["KeyState"] == state


@every_view
def test_primary_and_its_replica(dev: DevConsole, page: Browser) -> None:
    kms, far = dev.client(), dev.client(region=EU)
    key = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    kms.replicate_key(KeyId=key, ReplicaRegion=EU)
    wait_until(lambda: far.describe_key(KeyId=key)["KeyMetadata"]["Enabled"], "the replica")
    far.generate_data_key(KeyId=key, KeySpec="AES_256")

    page.open(f"keys/{key}/delete")
    for fact in ("1 replica", "GenerateDataKey"):
        assert fact in page.card("What depends on the key")
    page.fill("Type", key)
    page.submit()
    assert kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "PendingReplicaDeletion"

    page.open(f"keys/{key}/delete?region={EU}")
    assert "Only this replica is deleted." in page.text("main")
    page.fill("Type", key)
    page.submit()
    assert far.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "PendingDeletion"


@every_view
def test_protected_key(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms = dev.client()
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        protect = ["approval", "protect-key", key, f"--region={US}", dev.socket]
        subprocess.run([os.environ["MERIDIAN_BIN"], *protect], check=True)
        page.open(f"keys/{key}/delete")
        page.fill("Type", key)
        page.submit()
        page.inspect("keys-id-delete-protected")
        assert f"delete-key:{key}" in page.mistake()
        assert kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "Enabled"
        assert "Needs 1 operator" in page.card("What depends on the key")
        assert f"meridian approval sign delete-key:{key}" in page.card("Approval")
