"""Custom key stores in the console, with a proxy that fails on demand."""

import json
import pathlib

import pytest
from botocore.client import BaseClient

from console_browser import MARKUP, Browser, Chromium, View, dev_console, every_view, run_shown
from key_store_support import Json, describe, fails, toml
from operated_regions import allow
from scripted_proxy import CREDENTIAL, NEXT_CREDENTIAL, Handler, ScriptedProxy
from soft_hsms import CLUSTER, PASSWORD, SoftHsms, needs_softhsm
from tls_files import certificate

pytestmark = pytest.mark.browser
SERVICE = "com.amazonaws.vpce.us-east-1.vpce-svc-0123"


def backends(folder: pathlib.Path, **key_stores: list[Json]) -> str:
    """The option of `meridian dev` for these `[key_stores]`."""
    (folder / "key-stores.toml").write_text(f"key_stores = {toml(key_stores)}")
    return "--key-stores=key-stores.toml"


def with_proxy(folder: pathlib.Path) -> tuple[ScriptedProxy, str]:
    proxy = ScriptedProxy(certificate(folder / "proxy.pem", "*.xks.test"))
    hosts = [{"host": "a.xks.test"}, {"host": "b.xks.test", "vpc_endpoint_service": SERVICE}]
    sections = [host | {"timeout_ms": 20_000} | proxy.section for host in hosts]
    return proxy, backends(folder, xks_proxies=sections)


def proxy_file(path: str, credential: Json, encoding: str) -> bytes:
    members = {"XksProxyUriPath": path, "XksProxyAuthenticationCredential": credential}
    return json.dumps(members, indent=2).replace("\n", "\r\n").encode(encoding)


def only_store(kms: BaseClient) -> Json:
    [store] = kms.describe_custom_key_stores()["CustomKeyStores"]
    return store


def act(page: Browser, action: str) -> None:
    page.press("Key store actions")
    page.follow(action)


def change_state(page: Browser, action: str, state: str) -> None:
    act(page, action)
    page.submit()
    page.until(lambda: page.text(".heading .badge") == state, state)


def refuse(handler: Handler, _: Json) -> None:
    handler.reply({"errorName": "AccessDeniedException"}, 403)


@every_view
def test_an_external_key_store(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    proxy, option = with_proxy(tmp_path)
    with dev_console(tmp_path, option) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms = dev.client()
        page.open("key-stores")
        assert "No key stores in us-east-1 yet." in page.text()
        page.follow("Create external key store")
        page.fill("Name", MARKUP)
        page.fill("Proxy endpoint", "https://a.xks.test")
        page.upload("Proxy configuration", proxy_file("/one/kms/xks/v1", CREDENTIAL, "utf-32"))
        page.submit()
        assert "The file is not valid JSON" in page.mistake() and page.value("Name") == MARKUP
        page.upload("Proxy configuration", proxy_file("/one/kms/xks/v1", CREDENTIAL, "utf-16"))
        page.submit()
        store = only_store(kms)["CustomKeyStoreId"]
        assert page.text("h1") == MARKUP and "/one/kms/xks/v1" in page.card("Details")

        proxy.tenants["one"].fault = refuse
        change_state(page, "Connect", "Failed")
        assert "Allow health checks" in page.text() and "XKS_PROXY_ACCESS_DENIED" in page.text()
        page.inspect("key-store-failed")
        page.open("key-stores")
        page.follow("Show remedy")
        proxy.tenants["one"].fault = None
        change_state(page, "Disconnect", "Disconnected")
        change_state(page, "Connect", "Connected")

        act(page, "Edit")
        page.submit()
        assert "haven't changed any settings" in page.mistake()
        page.fill("Name", "Vault")
        page.fill("Secret access key", "WrongSecret" * 4)
        page.submit()
        assert page.text("[aria-invalid][type=password] + div .mistake")
        assert "WrongSecret" not in page.driver.page_source
        page.upload("Proxy configuration", proxy_file("/two/kms/xks/v1", NEXT_CREDENTIAL, "utf-8"))
        page.submit()
        stored = only_store(kms)["XksProxyConfiguration"]
        assert (page.text("h1"), stored["UriPath"]) == ("Vault", "/two/kms/xks/v1")
        assert stored["AccessKeyId"] == NEXT_CREDENTIAL["AccessKeyId"]

        members = {"Origin": "EXTERNAL_KEY_STORE", "CustomKeyStoreId": store, "XksKeyId": "a"}
        key = kms.create_key(**members)["KeyMetadata"]["KeyId"]
        kms.encrypt(KeyId=key, Plaintext=b"hello")
        proxy.tenants["two"].fault = refuse
        with fails("KMSInvalidStateException"):
            kms.encrypt(KeyId=key, Plaintext=b"hello")

        def has_graphs() -> bool:
            page.open(f"key-stores/{store}?range=15m")
            return len(page.texts(".chart")) == 5 and "Encrypt" in page.card("Latency")

        page.until(has_graphs, "five graphs")
        page.inspect("key-store-graphs")
        assert "AccessDeniedException" in page.card("Top 5 exceptions")
        assert key in page.card("Keys")
        change_state(page, "Disconnect", "Disconnected")
        page.press("Key store actions")
        assert "It still has keys." in page.text(".heading .items")
        page.open(f"keys?store={store}")
        assert "Unavailable" in page.text("tbody")

        page.act_as(dev.user("ann", allow("kms:DescribeCustomKeyStores")))
        page.open("key-stores")
        assert "You need kms:CreateCustomKeyStore." in page.text(".heading")
        page.follow("Vault")
        assert "You need kms:ConnectCustomKeyStore." in page.text(".heading")
        assert "You need cloudwatch:ListMetrics" in page.card("Graphs")


def test_creation_by_the_command_a_new_connectivity_and_deletion(
    chromium: Chromium, tmp_path: pathlib.Path
) -> None:
    _, option = with_proxy(tmp_path)
    with dev_console(tmp_path, option) as dev, chromium.tab(dev.url, tmp_path) as page:
        page.open("key-stores?action=create-external")
        page.fill("Name", MARKUP)
        page.fill("Proxy endpoint", "https://a.xks.test")
        page.fill("Access key ID", CREDENTIAL["AccessKeyId"])
        page.fill("Secret access key", CREDENTIAL["RawSecretAccessKey"])
        page.fill("Proxy path", "/one/kms/xks/v1")
        page.await_text("/one/kms/xks/v1", "[data-command]")
        secrets = {
            "XKS_ACCESS_KEY_ID": CREDENTIAL["AccessKeyId"],
            "XKS_SECRET": CREDENTIAL["RawSecretAccessKey"],
        }
        run_shown(page, "[data-command] pre", **secrets)
        kms = dev.client()
        store = only_store(kms)["CustomKeyStoreId"]
        assert describe(kms, store)["CustomKeyStoreName"] == MARKUP

        page.open(f"key-stores/{store}?action=edit")
        page.check("VPC endpoint service")
        page.fill("Endpoint service name", SERVICE)
        page.fill("Proxy endpoint", MARKUP)
        page.submit()
        assert page.text("#about-XksProxyUriEndpoint .mistake")
        page.fill("Proxy endpoint", "https://b.xks.test")
        page.submit()
        assert describe(kms, store)["XksProxyConfiguration"]["VpcEndpointServiceName"] == SERVICE
        act(page, "Delete")
        page.fill("Type delete", "delete")
        page.submit()
        assert not kms.describe_custom_key_stores()["CustomKeyStores"]


@needs_softhsm
@every_view
def test_an_hsm_key_store(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    hsms = SoftHsms(tmp_path / "hsm")
    option = backends(tmp_path, hsm_clusters=[hsms.section(account="000000000000")])
    with dev_console(tmp_path, option) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms = dev.client()
        page.open("key-stores")
        page.follow("Create HSM key store")
        page.fill("Name", "Basement")
        page.fill("Cluster ID", CLUSTER)
        page.fill("Trust anchor", MARKUP)
        page.fill("Password", PASSWORD)
        page.submit()
        assert page.text("#about-TrustAnchorCertificate .mistake")
        assert page.value("Trust anchor") == MARKUP and PASSWORD not in page.driver.page_source
        page.fill("Trust anchor", hsms.anchor.read_text())
        page.fill("Password", PASSWORD)
        page.submit()
        assert only_store(kms)["CloudHsmClusterId"] == CLUSTER
        change_state(page, "Connect", "Connected")
        change_state(page, "Disconnect", "Disconnected")

        act(page, "Edit")
        page.fill("Name", "Cellar")
        page.fill("Password", "otherPassword7")
        page.submit()
        assert only_store(kms)["CustomKeyStoreName"] == "Cellar"
        act(page, "Delete")
        page.fill("Type delete", "delete")
        page.submit()
        assert not kms.describe_custom_key_stores()["CustomKeyStores"]
