"""The console creates keys of every type and origin."""

import json
import pathlib

import pytest
from selenium.webdriver.common.keys import Keys

from console_browser import (
    MARKUP,
    Browser,
    Chromium,
    DevConsole,
    View,
    dev_console,
    every_view,
    run_shown,
)
from key_store_support import connect, toml
from operated_regions import allow, allow_account, new_key, policy
from scripted_proxy import CREDENTIAL, ScriptedProxy
from tls_files import certificate

pytestmark = pytest.mark.browser


def pick(page: Browser, field: str, name: str) -> None:
    """Both lists have a box with each name."""
    page.control(name, f"[name={field}]").send_keys(Keys.SPACE)


@every_view
def test_defaults_and_mistakes(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    page.open("keys/new")
    page.fill("Alias", "payments")
    page.submit()
    assert kms.list_keys()["Keys"] == []
    page.submit()
    assert "The key was created." in page.notice()
    key = kms.describe_key(KeyId="alias/payments")["KeyMetadata"]
    assert (key["MultiRegion"], key["KeySpec"]) == (True, "SYMMETRIC_DEFAULT")

    page.open("keys/new")
    page.fill("Description", MARKUP)
    for alias, message in [
        (MARKUP, "letters"),
        ("aws/s3", "reserved"),
        ("payments", "already"),
    ]:
        page.fill("Alias", alias)
        page.submit()
        assert message in page.text(".mistake")
        assert (page.value("Alias"), page.value("Description")) == (alias, MARKUP)
    page.fill("Alias", "alias/second")
    page.fill("Tags", f"a={MARKUP}\nb")
    page.submit()
    assert "Line 2" in page.mistake()
    page.fill("Tags", "team=billing")
    page.submit()
    assert MARKUP in page.card("Choices")

    run_shown(page, "[data-command] pre")
    assert kms.describe_key(KeyId="alias/second")["KeyMetadata"]["Description"] == MARKUP
    page.submit()
    assert "already has the alias alias/second" in page.mistake()
    assert len(kms.list_keys()["Keys"]) == 2


@every_view
def test_principals_and_edited_policy(dev: DevConsole, page: Browser) -> None:
    kms, ann, bob = dev.client(), dev.user("ann"), dev.user("bob")
    page.open("keys/new")
    page.fill("Alias", "releases")
    page.check("Signing")
    page.choose("Key spec for signing", "ECC_NIST_P384")
    page.check("Single-Region")
    page.fill("Tags", "team=build\nenv=")
    page.check("Name administrators")
    pick(page, "administrators", "user/ann")
    pick(page, "users", "user/bob")
    page.check("Administrators may delete")
    page.fill("Other accounts", MARKUP)
    page.submit()
    assert "is not a 12-digit account ID" in page.mistake()
    page.fill("Other accounts", "4444-5555-6666")
    page.inspect("keys-new-named")
    page.submit()
    page.inspect("keys-new-review-named")
    choices = page.card("Choices")
    page.follow("Change")
    page.submit()
    assert page.card("Choices") == choices

    generated = page.value("Key policy")
    page.fill("Key policy", MARKUP)
    page.submit()
    assert "Line 1, column 1" in page.mistake()
    assert page.value("Key policy") == MARKUP
    page.fill("Key policy", policy(allow_account("444455556666")))
    page.submit()
    assert "will not allow you to update" in page.text(".mistake")
    page.check("Skip the lockout")
    page.submit()
    assert "locks you out" in page.text(".review")
    assert kms.list_keys()["Keys"] == []
    page.check("Skip the lockout")
    page.fill("Key policy", generated.replace("key-consolepolicy", "edited"))
    page.submit()

    key = kms.describe_key(KeyId="alias/releases")["KeyMetadata"]
    assert (key["KeySpec"], key["KeyUsage"]) == ("ECC_NIST_P384", "SIGN_VERIFY")
    assert not key["MultiRegion"]
    tags = kms.list_resource_tags(KeyId=key["KeyId"])["Tags"]
    assert {it["TagKey"]: it["TagValue"] for it in tags} == {"team": "build", "env": ""}
    saved = json.loads(kms.get_key_policy(KeyId=key["KeyId"])["Policy"])
    _, administrators, users, _ = saved["Statement"]
    assert saved["Id"] == "edited"
    assert administrators["Principal"] == {"AWS": ann}
    assert "kms:ScheduleKeyDeletion" not in administrators["Action"]
    assert set(users["Principal"]["AWS"]) == {bob, "arn:aws:iam::444455556666:root"}
    assert "kms:Sign" in users["Action"]
    page.open(f"keys/{key['KeyId']}/policy")
    assert "user/ann" in page.card("Key administrators")


@every_view
def test_origins(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    proxy = ScriptedProxy(certificate(tmp_path / "proxy.pem", "*.xks.test"))
    stores = {"xks_proxies": [{"host": "a.xks.test", "timeout_ms": 20_000} | proxy.section]}
    (tmp_path / "stores.toml").write_text(f"key_stores = {toml(stores)}")
    with (
        dev_console(tmp_path, "--key-stores=stores.toml") as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):
        kms = dev.client()
        store = kms.create_custom_key_store(
            CustomKeyStoreName=MARKUP,
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint="https://a.xks.test",
            XksProxyUriPath="/a/kms/xks/v1",
            XksProxyAuthenticationCredential=CREDENTIAL,
        )["CustomKeyStoreId"]
        page.open("keys/new?store=cks-unknown")
        page.submit()
        assert "wasn't found" in page.mistake()
        page.open(f"keys/new?store={store}")
        page.fill("Alias", "outside")
        page.fill("External key ID", "first")
        page.submit()
        assert "Connect this key store" in page.mistake()
        assert connect(kms, store) == "CONNECTED"
        page.submit()
        page.submit()
        key = kms.describe_key(KeyId="alias/outside")["KeyMetadata"]
        assert (key["CustomKeyStoreId"], key["XksKeyConfiguration"]) == (store, {"Id": "first"})

        page.open("keys/new")
        page.fill("Alias", "own")
        page.check("Message authentication")
        page.choose("Key material", "Imported")
        page.submit()
        page.submit()
        assert "Import its material" in page.notice()
        key = kms.describe_key(KeyId="alias/own")["KeyMetadata"]
        assert (key["KeyState"], key["KeySpec"]) == ("PendingImport", "HMAC_256")


@every_view
def test_missing_permissions(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    page.act_as(dev.user("eve"))
    page.open("keys/new")
    assert "You need kms:CreateKey." in page.mistake()

    # Ann cannot search keys, so she learns only afterwards that the alias is taken.
    kms.create_alias(AliasName="alias/taken", TargetKeyId=new_key(kms))
    ann = dev.user("ann", allow(["kms:Create*", "kms:ListAliases"]))
    page.act_as(ann)
    page.open("keys/new")
    page.fill("Alias", "taken")
    page.check("Name administrators")
    page.fill("Key administrators by ARN", ann)
    page.submit()
    page.submit()
    assert "was created, but its alias" in page.notice()
    assert page.value("Alias") == "alias/taken"
    page.fill("Alias", "free")
    page.submit()
    assert kms.describe_key(KeyId="alias/free")["KeyMetadata"]["MultiRegion"]
    assert len(kms.list_keys()["Keys"]) == 2


def test_the_button_stays_in_place_while_the_command_grows(dev: DevConsole, page: Browser) -> None:
    button = "[...document.querySelectorAll('.form button.main')].at(-1)"
    scroll = button + ".scrollIntoView({block: 'center'})"
    position = f"return Math.round({button}.getBoundingClientRect().top)"
    ann = dev.user("ann", allow(["kms:Create*"]))
    page.act_as(ann)
    page.open("keys/new")
    page.check("Name administrators")
    page.fill("Key administrators by ARN", ann)
    before = page.driver.execute_script(f"{scroll}; {position}")
    page.until(lambda: ann in page.text("[data-command]"), "the new command")
    assert page.driver.execute_script(position) == before


def test_the_button_stays_in_place_when_the_command_shrinks(page: Browser) -> None:
    button = "[...document.querySelectorAll('.form button.main')].at(-1)"
    position = f"return Math.round({button}.getBoundingClientRect().top)"
    page.open("keys/new")
    page.fill("Description", "long " * 400)
    page.await_text("long long", "[data-command]")
    page.fill("Description", "short")
    before = page.driver.execute_script(f"scrollTo(0, document.body.scrollHeight); {position}")
    page.await_text("short", "[data-command]")
    assert page.driver.execute_script(position) == before
