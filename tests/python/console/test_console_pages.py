"""Every page in every view, with the examples, and with a Region that is stopped."""

import itertools

import pytest
from selenium.webdriver import ActionChains, Keys

from console_browser import EU, MARKUP, US, VIEWS, dev_console, every_view
from own_deployment import meridian

pytestmark = pytest.mark.browser

LISTS = {
    "": "Overview",
    "keys": "Keys",
    "keys/new": "Create key",
    "aliases": "Aliases",
    "key-stores": "Key stores",
    "access": "Access check",
    "identities": "Identities",
    "audit": "Audit trail",
    "metrics": "Metrics",
    "alarms": "Alarms",
    "events": "Events",
    "quotas": "Quotas",
    "regions": "Regions",
    "replication": "Replication",
    "recovery": "Recovery",
    "faults": "Faults",
}
TABS = [
    "",
    "/policy",
    "/grants",
    "/aliases",
    "/tags",
    "/material",
    "/regions",
    "/activity",
    "/delete",
]
# Marks each control that gets the focus while it is on the screen and has an outline.
WATCH_FOCUS = """
document.addEventListener("keyup", () => {
  const it = document.activeElement, box = it.getBoundingClientRect();
  const isMarked = [it, it.parentElement, ...it.children].some(
    (part) => getComputedStyle(part).outlineStyle !== "none"
  );
  it.wasSeen ||= isMarked && box.bottom > 0 && box.top < innerHeight
    && box.right > 0 && box.left < innerWidth;
});
window.controls = [...(document.querySelector("dialog") ?? document).querySelectorAll(
  "a[href], button, input, select, textarea, summary, [tabindex='0']"
)].filter((it) => it.checkVisibility() && !it.disabled && (it.type !== "radio" || it.checked));
return controls.length;
"""


def shared_key(dev):
    kms = dev.client()
    tags = [{"TagKey": "team", "TagValue": "billing"}]
    key_id = kms.create_key(MultiRegion=True, Description=MARKUP, Tags=tags)["KeyMetadata"]["KeyId"]
    kms.create_alias(AliasName="alias/cards", TargetKeyId=key_id)
    kms.create_grant(KeyId=key_id, GranteePrincipal=dev.user("reader"), Operations=["Decrypt"])
    kms.replicate_key(KeyId=key_id, ReplicaRegion=EU)
    kms.encrypt(KeyId=key_id, Plaintext=b"x")
    return key_id


@every_view
def test_every_page_is_complete(chromium, tmp_path, view):
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        key_id = shared_key(dev)
        for path, title in (LISTS | {f"keys/{key_id}{tab}": "cards" for tab in TABS}).items():
            page.open(path)
            assert page.text("h1") == title
            assert len(page.texts("main .button.main")) <= 1, path


@pytest.mark.parametrize("view", [it for it in VIEWS if it.by_keyboard], ids=str)
def test_tab_reaches_and_shows_every_control(chromium, tmp_path, view):
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        key = f"keys/{shared_key(dev)}"
        dialogs = ["aliases?action=create", f"{key}/regions?action=replicate"]
        missed = {}
        for path in [*LISTS, *(key + tab for tab in TABS), *dialogs]:
            page.driver.get(f"{dev.url}/console/{path}")
            # A refresh replaces controls whose values have changed.
            page.driver.execute_script("document.querySelector('[data-pause]')?.click()")
            count = page.driver.execute_script(WATCH_FOCUS)
            ActionChains(page.driver).send_keys(Keys.TAB * (count + 5)).perform()
            unseen = "return controls.filter((it) => !it.wasSeen).map((it) => it.outerHTML)"
            missed[path] = page.driver.execute_script(unseen)
        assert not {path: controls for path, controls in missed.items() if controls}


@pytest.mark.parametrize("count", [6, 8])
def test_the_map_of_many_regions(chromium, tmp_path, count):
    names = [US, EU, *(f"ap-southeast-{number}" for number in range(1, count - 1))]
    with (
        dev_console(tmp_path, f"--regions={','.join(names)}") as dev,
        chromium.tab(dev.url, tmp_path) as page,
    ):
        page.open()
        page.await_text(f"All {count} Regions are serving requests.")
        page.inspect(f"overview-{count}-regions")
        script = "return arguments[0].getBoundingClientRect().toJSON()"
        boxes = [page.driver.execute_script(script, page.control(f"Region {it}:")) for it in names]
        for one, other in itertools.combinations(boxes, 2):
            is_beside = one["right"] <= other["left"] or other["right"] <= one["left"]
            assert is_beside or one["bottom"] <= other["top"] or other["bottom"] <= one["top"]


def test_every_page_says_that_its_region_is_stopped(chromium, tmp_path):
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path) as page:
        key_id = shared_key(dev)
        meridian("fault", "add", "stop", f"--target={US}", "--for=10m", f"--endpoint={dev.url}")
        for path in [*LISTS, f"keys/{key_id}"]:
            page.open(path, may_be_silent=True)
            assert f"{US} isn't serving requests." in page.text("[data-obstacle]"), path


def test_a_key_is_created_without_the_script(dev, page):
    page.open("keys/new")
    page.driver.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", {"value": True})
    page.driver.refresh()
    page.driver.find_element("css selector", "[name=description i]").send_keys("by hand")
    for _ in range(2):
        page.leave_by(page.driver.find_element("css selector", ".form button.main"))
    [key] = dev.client().list_keys()["Keys"]
    described = dev.client().describe_key(KeyId=key["KeyId"])
    assert described["KeyMetadata"]["Description"] == "by hand"
