"""The summary and the activity of a key, in a browser."""

import os
import subprocess

import pytest
from cryptography.hazmat.primitives import serialization

from console_browser import EU, MARKUP, US, WEST, dev_console, every_view, run_commands
from console_keys import REGIONS, card_rows, key_set, rows
from key_store_support import connect, disconnect, toml
from operated_regions import allow, allow_account, policy
from scripted_proxy import CREDENTIAL, ScriptedProxy
from tls_files import certificate

pytestmark = pytest.mark.browser


def run_test(page):
    page.follow("Test key")
    page.submit()
    results = rows(page, ".review")
    page.follow("Close", may_be_silent=True)
    return results


def shown_commands(page):
    return page.text('[data-card="Command line"] pre')


@every_view
def test_a_multi_region_key(dev, page, tmp_path):
    kms = dev.client()
    tags = [{"TagKey": "team", "TagValue": MARKUP}]
    key = key_set(dev, WEST, EU, Description=MARKUP, Tags=tags)
    for region in (WEST, EU):
        dev.client(region=region).tag_resource(KeyId=key, Tags=tags)
    for region in (US, WEST, EU):
        dev.client(region=region).create_alias(AliasName="alias/payments", TargetKeyId=key)
    kms.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    for region in (US, US, EU):
        dev.client(region=region).encrypt(KeyId=key, Plaintext=b"x")

    page.open(f"keys/{key}")
    for text in (MARKUP, "Every 90 days", f"team={MARKUP}", "alias/payments"):
        assert text in page.card("Details")
    assert page.card("Regions").count("Has the key material") == 3
    assert EU in page.card("Requests per second")
    (tmp_path / "data.txt").write_text("a secret")
    assert f"decrypt --region {EU}" in shown_commands(page)
    assert run_commands(page, shown_commands(page)) == "a secret"

    page.follow("Edit")
    assert page.value("Description") == MARKUP
    page.fill("Description", "x" * 8193)
    page.await_text("x" * 8193, "[data-command]")
    page.submit()
    assert page.mistake()
    assert page.value("Description") == "x" * 8193
    page.fill("Description", f"Cards {MARKUP}")
    page.await_text("Cards", "[data-command]")
    page.submit()
    assert kms.describe_key(KeyId=key)["KeyMetadata"]["Description"] == f"Cards {MARKUP}"

    assert sorted(run_test(page)) == [
        f"{it} Passed It can decrypt the result." for it in (EU, US, WEST)
    ]
    assert "Test passed" in page.card("Regions")
    page.inspect("key-tested")
    dev.client(region=EU).disable_key(KeyId=key)
    [failed] = [it for it in run_test(page) if "Failed" in it]
    assert failed.startswith(EU)
    assert "disabled" in failed
    assert f"It did not pass in {EU}." in page.card("Regions")

    dev.client(region=EU).enable_key(KeyId=key)
    page.act_as(dev.user("encrypter", allow(["kms:Describe*", "kms:List*", "kms:Encrypt"])))
    page.open(f"keys/{key}")
    assert [it.split(" ", 1)[1] for it in run_test(page)] == [
        "Not checked You need kms:Decrypt on this key. You need kms:GetKeyPolicy on this key."
    ] * 3
    assert "Test incomplete" in page.card("Regions")


@every_view
def test_a_stopped_region_stays_visible(chromium, tmp_path, view):
    with dev_console(tmp_path, REGIONS) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        key = key_set(dev, WEST, EU)
        page.open(f"keys/{key}")
        for kind in ("stop", "freeze"):
            fault = [os.environ["MERIDIAN_BIN"], "fault"]
            endpoint = f"--endpoint={dev.url}"
            subprocess.run([*fault, "clear", endpoint], check=True)
            subprocess.run(
                [*fault, "add", kind, f"--target={EU}", "--for=5m", endpoint], check=True
            )
            if kind == "stop":
                dev.client().rotate_key_on_demand(KeyId=key)
            page.open(f"keys/{key}", may_be_silent=True)
            timing = "return performance.getEntriesByType('navigation')[0].responseEnd"
            assert page.driver.execute_script(timing) < 4000
            page.await_text(f"A rotation is waiting for {EU}.")
            page.await_text("No response since", '[data-card="Regions"]')
            assert f"No response from {EU}." in page.text("main")
            assert "Version 2 not confirmed" in page.card("Regions")
            assert "Waiting for 1 Region" in page.card("Key material")
            page.inspect("key-with-a-lost-region")
        page.open(f"keys/{key}?action=test", may_be_silent=True)
        page.submit(may_be_silent=True)
        results = {it.split()[0]: it.split()[1] for it in rows(page, ".review")}
        assert results == {US: "Passed", WEST: "Passed", EU: "Failed"}
        subprocess.run([*fault, "clear", endpoint], check=True)
        page.open(f"keys/{key}")
        page.until(lambda: page.card("Regions").count("Has both versions") == 3, "the rotation")


@every_view
def test_other_kinds_of_keys(dev, page, tmp_path):
    kms = dev.client()
    (tmp_path / "data.txt").write_text("a secret")
    for spec, usage, output in [
        ("HMAC_256", "GENERATE_VERIFY_MAC", '"MacValid": true'),
        ("ECC_NIST_EDWARDS25519", "SIGN_VERIFY", '"SignatureValid": true'),
        ("RSA_2048", "ENCRYPT_DECRYPT", "a secret"),
    ]:
        key = key_set(dev, EU, KeySpec=spec, KeyUsage=usage)
        page.open(f"keys/{key}")
        page.inspect(f"key-{spec}")
        assert [it.split()[1] for it in run_test(page)] == ["Passed", "Passed"]
        assert output in run_commands(page, shown_commands(page))

    page.follow("Download as PEM")
    pem = page.download("Download")
    public = serialization.load_der_public_key(kms.get_public_key(KeyId=key)["PublicKey"])
    assert serialization.load_pem_public_key(pem) == public
    run_commands(page, page.text("dialog .commands pre"))
    assert (tmp_path / f"{key}.pem").read_bytes() == pem

    for spec, usage, result in [
        ("ECC_NIST_P256", "KEY_AGREEMENT", "secret.bin"),
        ("ML_KEM_768", "ENCAPSULATE_DECAPSULATE", "public.der"),
    ]:
        key = kms.create_key(KeySpec=spec, KeyUsage=usage)["KeyMetadata"]["KeyId"]
        (tmp_path / "peer.der").write_bytes(kms.get_public_key(KeyId=key)["PublicKey"])
        page.open(f"keys/{key}")
        assert "shared secret" in page.text(".heading .reason")
        run_commands(page, shown_commands(page))
        assert len((tmp_path / result).read_bytes()) >= 32

    page.open(f"keys/{kms.describe_key(KeyId='alias/aws/s3')['KeyMetadata']['KeyId']}")
    page.inspect("key-managed")
    assert "Only the service that manages this key can use it." in page.text(".heading")
    assert "Anyone in this account" in page.card("Who has access")


@every_view
def test_a_key_in_an_external_key_store(chromium, tmp_path, view):
    proxy = ScriptedProxy(certificate(tmp_path / "proxy.pem", "*.xks.test"))
    stores = {"xks_proxies": [{"host": "a.xks.test", "timeout_ms": 20_000} | proxy.section]}
    (tmp_path / "stores.toml").write_text(f"key_stores = {toml(stores)}")
    options = [f"--regions={US}", "--key-stores=stores.toml"]
    with dev_console(tmp_path, *options) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms = dev.client()
        store = kms.create_custom_key_store(
            CustomKeyStoreName=MARKUP,
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint="https://a.xks.test",
            XksProxyUriPath="/tenant/kms/xks/v1",
            XksProxyAuthenticationCredential=CREDENTIAL,
        )["CustomKeyStoreId"]
        assert connect(kms, store) == "CONNECTED"
        key = kms.create_key(Origin="EXTERNAL_KEY_STORE", CustomKeyStoreId=store, XksKeyId="first")
        page.open(f"keys/{key['KeyMetadata']['KeyId']}")
        for text in (MARKUP, "Connected", "first"):
            assert text in page.card("Details")
        assert run_test(page) == [f"{US} Passed It can decrypt the result."]
        disconnect(kms, store)
        page.follow("Summary")
        page.inspect("key-of-a-disconnected-store")
        assert "The key store is not connected." in page.text("main")


@every_view
@pytest.mark.parametrize("region", [US, EU])
def test_who_has_access(dev, page, region):
    key = key_set(dev, EU)
    kms = dev.client(region=region)
    account = kms.describe_key(KeyId=key)["KeyMetadata"]["AWSAccountId"]
    named = dev.user("named", {"Effect": "Deny", "Action": "kms:Decrypt", "Resource": "*"})
    grantee = dev.user("grantee")
    dev.user("idle")
    reader = dev.user("reader", allow(["kms:DescribeKey", "kms:Decrypt"]))
    document = policy(
        allow_account(account),
        allow_account("444455556666", "kms:Decrypt"),
        allow(["kms:Encrypt", "kms:Decrypt"], Principal={"AWS": named}),
    )
    # A link delivers in order, so a later replica shows that the users have arrived.
    key_set(dev, EU)
    kms.put_key_policy(KeyId=key, PolicyName="default", Policy=document)
    constraints = {"EncryptionContextSubset": {"app": "a"}}
    kms.create_grant(
        KeyId=key, GranteePrincipal=grantee, Operations=["Decrypt"], Constraints=constraints
    )

    page.open(f"keys/{key}?region={region}")
    assert card_rows(page, "Who has access") == [
        "4444-5555-6666 Other account Decrypt key policy",
        "This account Everything key policy",
        "user/grantee Decrypt · with conditions grant",
        "user/named Encrypt key policy",
        "user/reader Decrypt IAM policy",
    ]

    page.act_as(reader)
    page.open(f"keys/{key}?region={US}")
    page.inspect("key-without-permissions")
    assert "You need iam:SimulatePrincipalPolicy." in page.card("Who has access")
    assert "You need kms:Encrypt on this key." in page.text(".heading")
    assert "You need kms:UpdateKeyDescription on this key." in page.card("Details")
    assert "You need kms:ListKeyRotations on this key." in page.card("Key material")
    assert "lag" not in page.card("Regions")
    page.follow("Activity")
    assert "You need cloudtrail:LookupEvents." in page.card("Audit records")


@every_view
def test_activity(dev, page):
    kms = dev.client()
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    page.open(f"keys/{key}/activity")
    assert "No successful requests in the last 24 h." in page.card("Requests per second")
    for _ in range(60):
        sealed = kms.encrypt(KeyId=key, Plaintext=b"x")["CiphertextBlob"]
    kms.decrypt(CiphertextBlob=sealed)
    kms.disable_key(KeyId=key)
    with pytest.raises(kms.exceptions.DisabledException):
        kms.encrypt(KeyId=key, Plaintext=b"x")

    page.follow("15 min")
    assert card_rows(page, "Successful requests")[:2] == ["Encrypt 60", "Decrypt 1"]
    assert len(card_rows(page, "Audit records")) == 50
    page.follow("Older")
    assert "CreateKey" in card_rows(page, "Audit records")[-1]

    def shows(*operations):
        shown = lambda: tuple(it.split()[2] for it in card_rows(page, "Audit records"))
        page.until(lambda: shown() == operations, f"the records of {operations}")

    page.choose("Records", "Changes")
    shows("DisableKey", "CreateKey")
    page.choose("Records", "Failures")
    shows("Encrypt")
    for label in ("Operation", "Caller"):
        page.fill(label, MARKUP)
        page.await_text(f"{label}: {MARKUP}")
    page.inspect("key-activity-no-match")
