"""The audit trail in the console."""

import json
import os
import subprocess

import pytest
from botocore.exceptions import ClientError

from console_browser import MARKUP, US, dev_console, every_view, run_commands, run_shown
from operated_regions import allow

pytestmark = pytest.mark.browser

OPERATIONS = "tbody td:nth-child(2)"


def search(page, **fields):
    page.open("audit")
    for label, text in fields.items():
        page.fill(label, text)
    page.follow("Filter")


@every_view
def test_searching_reading_and_saving_records(dev, page):
    page.open("audit")
    assert f"No changes in {US} yet." in page.card("Records")
    kms = dev.client()
    key = kms.create_key(Description=MARKUP)["KeyMetadata"]["KeyId"]
    kms.create_alias(AliasName="alias/orders", TargetKeyId=key)
    uses = [kms.encrypt(KeyId=key, Plaintext=b"x") for _ in range(55)]
    kms.disable_key(KeyId=key)
    with pytest.raises(ClientError):
        kms.encrypt(KeyId=key, Plaintext=b"x")

    page.open("audit")
    assert page.texts(OPERATIONS) == ["DisableKey", "CreateAlias", "CreateKey"]
    page.inspect("audit-changes")
    assert len(json.loads(run_shown(page))["Events"]) == 3
    page.follow("CreateKey")
    record = json.loads(page.text("pre.command"))
    assert record["requestParameters"]["description"] == MARKUP
    assert record["eventID"] in run_shown(page)
    page.follow("Its records")
    assert page.texts(OPERATIONS)[:3] == ["Encrypt", "DisableKey", "Encrypt"]
    page.follow("Errors")
    assert page.texts("tbody td:last-child") == ["DisabledException"]
    assert "Disabled" in run_shown(page)
    page.follow("Encrypt")
    assert "is disabled" in page.text(".notice")

    search(page, Key="orders", Operation="encrypt", Since="1h")
    assert page.texts(OPERATIONS) == ["Encrypt"] * 50
    page.follow("Older")
    assert page.texts(OPERATIONS) == ["Encrypt"] * 6
    page.follow("Download records")
    saved = [json.loads(line) for line in page.download("Save file").splitlines()]
    requests = [use["ResponseMetadata"]["RequestId"] for use in reversed(uses)]
    assert [it["requestID"] for it in saved[1:]] == requests

    search(page, Request=requests[0], Principal=record["userIdentity"]["arn"])
    assert page.texts(OPERATIONS) == ["Encrypt"]
    search(page, Until="2020-01-01 12:00")
    assert "Nothing matches" in page.card("Records")


@every_view
def test_wrong_searches_and_missing_permissions(dev, page):
    search(page, Principal=MARKUP, Operation=MARKUP, Error=MARKUP, Request=MARKUP)
    assert f"Principal: {MARKUP}" in page.card("Records")
    assert "No records match" in run_shown(page)
    page.follow("Clear filters")
    assert page.value("Principal") == ""
    search(page, Since=MARKUP)
    assert '"Since" is not a time' in page.card("Records")
    assert page.value("Since") == MARKUP
    search(page, Key=MARKUP)
    assert "is not a key ID, key ARN or alias" in page.card("Records")
    page.open("audit/unknown")
    assert "no such record" in page.card("Cause")

    page.act_as(dev.user("ann", allow("kms:ListKeys")))
    page.open("audit")
    assert "You need cloudtrail:LookupEvents" in page.card("Records")
    assert not page.control("Download records").is_enabled()


def test_a_stopped_node_is_named_on_every_page(chromium, tmp_path):
    with dev_console(tmp_path, nodes=3) as dev, chromium.tab(dev.url, tmp_path) as page:
        kms = dev.client()
        for _ in range(200):
            kms.list_keys()
        stop = ["fault", "add", "stop", f"--target={US}/3", f"--endpoint={dev.url}"]
        subprocess.run([os.environ["MERIDIAN_BIN"], *stop], check=True, capture_output=True)
        page.open("audit?show=all")
        assert "Records from node 3 are missing" in page.card("Records")
        page.follow("Older")
        assert "Records from node 3 are missing" in page.card("Records")


def test_the_command_of_a_download_writes_the_same_file(dev, page, tmp_path):
    for _ in range(3):
        dev.client().create_key(Description=MARKUP)
    search(page, Operation="CreateKey")
    page.follow("Download records")
    saved = page.download("Save file")
    command = page.text("dialog .commands pre")
    for limit, lines in [(10_000, 3), (2, 2)]:
        run_commands(page, command.replace("--max-items 10000", f"--max-items {limit}"))
        [file] = tmp_path.glob("audit-*.jsonl")
        assert file.read_bytes().splitlines() == saved.splitlines()[:lines]
