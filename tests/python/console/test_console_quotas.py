"""Quotas in the console."""

import os
import subprocess

import pytest
from botocore.exceptions import ClientError

from console_browser import MARKUP, US, dev_console, every_view, run_commands, run_shown
from operated_regions import allow
from own_regions import linked
from processes import wait_until

pytestmark = pytest.mark.browser

KEYS, LIST_KEYS = "L-C2F1777E", "L-8A08DAEA"


def set_quota(dev, code, value):
    account = dev.client("sts").get_caller_identity()["Account"]
    words = ["quota", "set", code, value, f"--account={account}", f"--region={US}", dev.socket]
    subprocess.run([os.environ["MERIDIAN_BIN"], *words], check=True, capture_output=True)


def cells(page, code):
    return [text.strip() for text in page.texts(f"[data-key={code}] td")]


@every_view
def test_use_throttles_and_increases(chromium, tmp_path, view):
    with dev_console(tmp_path) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms, quotas = dev.client(), dev.client("service-quotas")
        for _ in range(4):
            kms.create_key()
        set_quota(dev, KEYS, "5")
        set_quota(dev, LIST_KEYS, "0")
        with pytest.raises(ClientError):
            kms.list_keys()

        def has_counted_keys():
            page.open("quotas")
            return cells(page, KEYS)[1:4] == ["4", "5", "80%"]

        wait_until(has_counted_keys, "the count of the keys")
        page.inspect("quotas-used")
        assert int(cells(page, LIST_KEYS)[4]) > 0
        assert "No increase has been requested" in page.card("Requested increases")
        assert "UpdateAlias" not in page.card("Requests per second")
        page.fill("Operation or code", "updatealias")
        page.await_text("UpdateAlias")
        page.fill("Operation or code", MARKUP)
        page.await_text("Nothing matches")
        page.follow("Clear filters")

        page.follow(f"Increase {KEYS}")
        for wrong, message in [(MARKUP, "Enter a valid number"), ("3", "greater than the current")]:
            page.fill("New limit", wrong)
            page.submit()
            assert message in page.text(".mistake")
            assert page.value("New limit") == wrong
        page.fill("New limit", "10")
        page.await_text("--desired-value 10", "[data-command]")
        run_shown(page, "[data-command] pre")
        page.fill("New limit", "20")
        page.submit()
        assert "approved" in page.notice()
        assert quotas.get_service_quota(ServiceCode="kms", QuotaCode=KEYS)["Quota"]["Value"] == 20
        assert page.card("Requested increases").count("Approved") == 2
        page.inspect("quotas-increased")

        page.follow(f"Alarm {KEYS}")
        page.submit()
        assert "quota KeysPerAccount" in page.card("Details")
        assert '"20"' in page.control("", "[data-points]").get_attribute("data-points")

        page.act_as(dev.user("ann", allow("servicequotas:ListServiceQuotas")))
        page.open("quotas")
        assert "You need servicequotas:RequestServiceQuotaIncrease" in page.text("main")
        assert "You need cloudwatch:ListMetrics" in page.text("main")
        assert cells(page, KEYS)[2:4] == ["20", "Not known"]


def test_a_request_waits_for_the_command_of_an_operator(chromium, tmp_path):
    with linked(tmp_path, [US]) as [us], chromium.tab(us.url(), tmp_path) as page:
        page.open("quotas")
        page.fill("Access key ID", us.access_key[0])
        page.fill("Secret access key", us.access_key[1])
        page.submit()
        page.follow(f"Increase {KEYS}")
        page.fill("New limit", "200000")
        page.submit()
        assert "is waiting for an operator" in page.notice()
        assert "Waiting" in page.card("Requested increases")
        page.inspect("quotas-waiting")
        command = page.text("[data-card='Requested increases'] pre")
        run_commands(page, f"{command} {us.socket()}")
        page.open("quotas")
        assert "Approved" in page.card("Requested increases")
