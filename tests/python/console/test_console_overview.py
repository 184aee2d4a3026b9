"""The overview, with and without the permission to see the cluster."""

import pathlib
import urllib.request

import pytest

from console_browser import EU, MARKUP, US, Chromium, View, dev_console, every_view
from operated_regions import allow, new_key
from own_deployment import meridian

pytestmark = pytest.mark.browser


@every_view
def test_the_cluster_and_its_problems(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with dev_console(tmp_path, nodes=3) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        page.open()
        assert "No keys yet." in page.text("main")
        page.follow("Start the examples")
        page.submit()
        page.open("?range=1h")
        page.await_text("Decrypt", "[data-card=Requests]")
        page.await_text("All 4 Regions are serving requests.")
        page.await_text("12of 12", "[data-card='Nodes in contact']")
        assert "No keys yet." not in page.text("main")
        assert "3 keys · identity home" in page.card("Regions and links")
        assert " ms" in page.card("Replication lag")
        page.inspect("overview-healthy")
        map_area = "const it = document.querySelector('.canvas'); return it.scrollWidth - it.clientWidth"
        assert page.driver.execute_script(map_area) == 0

        endpoint = f"--endpoint={dev.url}"
        meridian("fault", "add", "delay", "--between", US, EU, "--time=800ms", endpoint)
        page.await_text(f"The link from {US} to {EU} lags by")
        meridian("fault", "add", "freeze", "--target=ap-southeast-1", endpoint)
        page.await_text("ap-southeast-1 has not responded since")
        assert "No response since" in page.card("Regions and links")
        page.await_text("Down", "[data-card='Replication lag']")
        page.inspect("overview-problems")
        with urllib.request.urlopen(f"{dev.url}/console/?range=1h") as response:
            assert len(response.read()) < 60_000


@every_view
def test_the_account_of_a_user_without_the_cluster(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with (
        dev_console(tmp_path, f"--regions={US}") as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):
        page.open()
        assert "The Region is serving requests." in page.text("main")
        page.act_as(dev.user("ann", allow(["kms:*", "cloudwatch:*"])))
        page.open()
        assert f"No keys in {US} yet." in page.card("Keys by state")
        page.inspect("account-empty")

        kms, cloudwatch = dev.client(), dev.client("cloudwatch")
        kms.encrypt(KeyId=new_key(kms), Plaintext=b"x")
        doomed = new_key(kms)
        kms.create_alias(AliasName="alias/doomed", TargetKeyId=doomed)
        kms.schedule_key_deletion(KeyId=doomed, PendingWindowInDays=7)
        cloudwatch.put_metric_alarm(
            AlarmName=MARKUP,
            Namespace="Meridian",
            MetricName="Errors",
            Statistic="Sum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1e9,
            ComparisonOperator="LessThanThreshold",
            TreatMissingData="breaching",
        )
        cloudwatch.set_alarm_state(AlarmName=MARKUP, StateValue="ALARM", StateReason="test")
        page.open()
        assert page.texts("[data-card='Keys by state'] td") == [
            *("Enabled", "1 key"),
            *("Pending deletion", "1 key"),
        ]
        assert "doomed" in page.card("Upcoming deletions and expirations")
        assert MARKUP in page.card("Firing alarms")
        assert not page.card("Regions and links")
        page.inspect("account")
        for path in ["regions", "replication", "recovery", "faults"]:
            page.open(path)
            assert "You need meridian:DescribeCluster" in page.text("main")

        page.act_as(dev.user("bob"))
        page.open()
        assert "You need kms:ListKeys" in page.card("Keys by state")
        assert "You need cloudwatch:GetMetricData" in page.card("Requests per second")
        page.inspect("account-denied")
