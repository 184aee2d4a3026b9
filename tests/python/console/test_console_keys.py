"""The console's list of keys, its changes of several keys, and the search of the top bar."""

import urllib.parse

import pytest
from botocore.client import BaseClient
from selenium.webdriver.common.keys import Keys

from console_browser import EU, MARKUP, Browser, DevConsole, every_view
from operated_regions import allow
from processes import wait_until

pytestmark = pytest.mark.browser
LISTING = allow(["kms:ListKeys", "kms:ListAliases"])


def named_key(kms: BaseClient, name: str, **request: object) -> dict[str, str]:
    key = kms.create_key(**request)["KeyMetadata"]
    kms.create_alias(AliasName=f"alias/{name}", TargetKeyId=key["KeyId"])
    return key


def use(page: Browser, kms: BaseClient, key: str) -> None:
    """Uses a key, and opens the list when that shows the use."""
    kms.encrypt(KeyId=key, Plaintext=b"hello")

    def is_shown() -> bool:
        page.open("keys")
        return " ago" in page.text(f"[data-key='{key}']")

    page.until(is_shown, "the last use")


def names(page: Browser) -> list[str]:
    """The aliases in the rows of the list."""
    return [cell.split()[0] for cell in page.texts("tr[data-key] > .box + td")]


def states(kms: BaseClient, *aliases: str) -> list[str]:
    return [kms.describe_key(KeyId=f"alias/{it}")["KeyMetadata"]["KeyState"] for it in aliases]


def search(page: Browser, text: str) -> str:
    """Searches, and returns the address at which the browser arrives."""
    page.open(f"search?{urllib.parse.urlencode({'q': text})}")
    return page.driver.current_url.split("/console/")[1]


@every_view
def test_filters_columns_and_pages(dev: DevConsole, page: Browser) -> None:
    page.open("keys")
    assert "No keys in us-east-1 yet." in page.text()
    assert "aws kms create-key" in page.text(".empty")
    kms, tags = dev.client(), [{"TagKey": "team", "TagValue": "billing"}]
    payments = named_key(kms, "payments", Description=MARKUP, Tags=tags, MultiRegion=True)
    kms.create_alias(AliasName="alias/shop/cards", TargetKeyId=payments["KeyId"])
    named_key(kms, "releases", KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    named_key(kms, "imported", Origin="EXTERNAL")
    kms.disable_key(KeyId=named_key(kms, "archive")["KeyId"])
    kms.describe_key(KeyId="alias/aws/s3")
    use(page, kms, payments["KeyId"])
    assert names(page) == ["archive", "imported", "payments", "releases"]
    assert "+1 more" in page.text("tbody")
    page.follow("Created")
    assert names(page) == ["payments", "releases", "imported", "archive"]

    page.press("Columns")
    page.inspect("keys-columns")
    for column in ("Description", "Tags", "Type"):
        page.check(column)
    page.follow("Show columns")
    assert MARKUP in page.text("tbody") and "team=billing" in page.text("tbody")
    assert "Type" not in page.text("thead") and names(page)[0] == "payments"
    page.inspect("keys-more-columns")

    for label, choice, expected in [
        ("State", "Disabled", "archive"),
        ("Type", "Sign and verify", "releases"),
        ("Origin", "Imported", "imported"),
        ("Regionality", "Primary", "payments"),
    ]:
        page.open("keys")
        page.choose(label, choice)
        page.follow("Filter")
        assert names(page) == [expected]
    for query in ("tag=team&value=billing", "q=ONERROR", "finding=RotationOff"):
        page.open(f"keys?{query}")
        assert names(page) == ["payments"]
    page.fill("Tag key", MARKUP)
    page.await_text("Nothing matches these filters.")
    page.inspect("keys-no-match")
    page.follow("Clear filters")
    page.follow("AWS managed")
    assert page.texts("tbody td:first-child") == ["aws/s3"]

    for _ in range(47):
        kms.create_key()
    page.open("keys")
    assert len(names(page)) == 50 and "Keys 1–50 of 51" in page.text("footer")
    page.follow("Next")
    assert len(names(page)) == 1
    page.open("keys?offset=100")
    assert "This page is past the end of the list." in page.text()


@every_view
def test_changes_of_several_keys(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    keys = {name: named_key(kms, name)["KeyId"] for name in ("first", "second", "third")}
    use(page, kms, keys["first"])
    page.follow("Disable")
    assert "Select at least one key" in page.mistake()
    page.follow("Cancel")
    page.follow("Select all")
    page.check("Select third")
    page.follow("Disable")
    assert page.text("[data-command]").count("aws kms disable-key") == 2
    page.submit()
    assert "Disabled 2 keys." in page.notice()
    assert states(kms, *keys) == ["Disabled", "Disabled", "Enabled"]

    page.check("Select first")
    page.follow("Enable")
    page.submit()
    assert states(kms, *keys) == ["Enabled", "Disabled", "Enabled"]

    page.check("Select first")
    page.check("Select second")
    page.follow("Schedule deletion")
    assert "1 key was used in the last 30 days." in page.text("dialog")
    page.fill("Waiting period", "3")
    page.fill("Type delete 2 keys", MARKUP)
    page.submit()
    assert "text doesn't match" in page.mistake() and page.value("Type delete") == MARKUP
    page.fill("Type delete 2 keys", "delete 2 keys")
    page.submit()
    assert "from 7 to 30" in page.mistake() and states(kms, "first") == ["Enabled"]
    page.fill("Waiting period", "7")
    page.submit()
    assert states(kms, *keys) == ["PendingDeletion", "PendingDeletion", "Enabled"]

    page.follow("Select all")
    page.follow("Disable")
    assert page.text("dialog").count("Left out. The key's state is Pending") == 2
    page.submit()
    assert "Disabled 1 of 3 keys." in page.text(".review")
    assert states(kms, "third") == ["Disabled"]


@every_view
def test_values_that_a_user_may_not_read(dev: DevConsole, page: Browser) -> None:
    kms, tags = dev.client(), [{"TagKey": "project", "TagValue": "takeover"}]
    own = named_key(kms, "own", Description="merger notes")
    secret = named_key(kms, "other", Description="merger plans", Tags=tags, Origin="EXTERNAL")
    used = named_key(kms, "used")
    use(page, kms, used["KeyId"])
    on_own = allow(["kms:DescribeKey", "kms:DisableKey", "kms:ScheduleKeyDeletion"], own["Arn"])
    page.act_as(dev.user("ann", LISTING, on_own))
    columns = "state description type spec usage origin store regionality tags created end used"
    page.open("keys?" + "&".join(f"column={it}" for it in columns.split()))
    for key in (secret, used):
        assert page.texts(f"[data-key='{key['KeyId']}'] td")[3:] == ["Hidden"] * 12
    assert "merger notes" in page.text("tbody")
    assert not any(it in page.driver.page_source for it in ("plans", "takeover"))
    assert "You need kms:CreateKey." in page.text(".heading")

    for query, expected in [
        ("q=merger", ["own"]),
        ("q=plans", []),
        ("state=PendingImport", []),
        ("origin=EXTERNAL", []),
        ("type=SYMMETRIC_DEFAULT", ["own"]),
        ("regionality=single", ["own"]),
        ("finding=RotationOff", []),
        ("sort=created", ["own"]),
        ("sort=-used", []),
    ]:
        page.open(f"keys?{query}")
        assert names(page) == expected, query
    assert "No keys in us-east-1 yet" not in page.text()
    page.open("keys?tag=project")
    assert "You need tag:GetResources" in page.text() and not names(page)
    search(page, "plans")
    assert "No key in us-east-1 has this text" in page.text()

    page.open("keys")
    page.inspect("keys-hidden")
    page.follow("Select all")
    page.follow("Schedule deletion")
    assert "There is no last-use information for 1 key." in page.text("dialog")
    page.follow("Cancel")
    page.follow("Select all")
    page.follow("Disable")
    page.submit()
    assert page.text(".review").count("You need kms:DisableKey on this key.") == 2
    assert states(kms, "own", "used") == ["Disabled", "Enabled"]

    page.act_as(dev.user("bob", allow("kms:DescribeKey")))
    page.open("keys")
    assert "You need kms:ListKeys" in page.card("Customer managed keys")
    assert search(page, "own").startswith(f"keys/{own['KeyId']}?")


@every_view
def test_search(dev: DevConsole, page: Browser) -> None:
    kms = dev.client()
    key = named_key(kms, "payments", Description=MARKUP)
    named_key(kms, "payments-old")
    alias_arn = key["Arn"].split(":key/")[0] + ":alias/payments"
    for text in (f" {key['KeyId']} ", key["Arn"], "payments", "alias/payments", alias_arn):
        assert search(page, text) == f"keys/{key['KeyId']}?region=us-east-1"
    far = named_key(dev.client(region=EU), "far")
    assert search(page, far["Arn"]) == f"keys/{far['KeyId']}?region={EU}"
    search(page, key["Arn"].replace("us-east-1", "sa-east-1"))
    assert "no console is configured for that Region" in page.text()
    search(page, key["Arn"].replace(key["AWSAccountId"], "444455556666"))
    assert "belongs to the account 4444-5555-6666" in page.text()

    page.open("keys")
    page.control("Search", "input").send_keys("pay" + Keys.ENTER)
    page.await_text("Results for pay")
    page.inspect()
    assert page.texts("tbody td:first-child") == ["payments", "payments-old"]
    search(page, MARKUP)
    assert page.texts("tbody td:first-child") == ["payments"]
    search(page, "00000000-0000-4000-8000-000000000000")
    assert "No audit record with this ID" in page.text()

    request = kms.disable_key(KeyId=key["KeyId"])["ResponseMetadata"]["RequestId"]
    by_name = [{"AttributeKey": "EventName", "AttributeValue": "DisableKey"}]
    trail = dev.client("cloudtrail")
    [event] = wait_until(
        lambda: trail.lookup_events(LookupAttributes=by_name)["Events"], "the record"
    )
    assert search(page, request) == f"audit?region=us-east-1&request={request}"
    assert search(page, event["EventId"]).startswith(f"audit/{event['EventId']}?")
