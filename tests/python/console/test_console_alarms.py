"""Metrics and alarms in the console."""

import datetime
import json
import os

import pytest
from botocore.exceptions import ClientError

from console_browser import MARKUP, US, dev_console, every_view, run_shown
from key_import import import_material
from key_store_support import connect, toml
from monitored_accounts import metric, now
from operated_regions import allow
from processes import wait_until
from scripted_proxy import CREDENTIAL, ScriptedProxy
from tls_files import certificate

pytestmark = pytest.mark.browser


def alarm(dev, name):
    return dev.client("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"][0]


def charted(page):
    return page.control("", "[data-points]").get_attribute("data-points")


def put_alarm(dev, name, **settings):
    dev.client("cloudwatch").put_metric_alarm(
        AlarmName=name,
        **metric("Meridian", "Requests"),
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=0,
        ComparisonOperator="GreaterThanThreshold",
        **settings,
    )


@every_view
def test_from_a_chart_to_an_alarm(dev, page):
    page.open("metrics")
    assert "No requests in the last 1 h." in page.card("Operations")
    kms, topic = dev.client(), dev.client("sns").create_topic(Name="ops")["TopicArn"]
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    for _ in range(12):
        kms.encrypt(KeyId=key, Plaintext=b"x")
    with pytest.raises(ClientError):
        kms.decrypt(CiphertextBlob=b"x")
    page.follow("14 d")
    assert page.texts("[data-key=Encrypt] td")[:2] == ["12", "0"]
    page.follow("15 min")
    assert page.texts("[data-key=Decrypt] td")[:2] == ["1", "1"]
    assert "InvalidCiphertext" in page.card("Errors")
    page.inspect("metrics-requests")

    point = {"MetricName": MARKUP, "Dimensions": [{"Name": "A", "Value": MARKUP}], "Value": 7}
    dev.client("cloudwatch").put_metric_data(Namespace="Own", MetricData=[point])
    page.follow("All metrics")
    page.inspect("metrics-all")
    page.fill("Name or dimension", "nothing")
    page.await_text("Nothing matches")
    page.follow("Clear filters")
    page.follow(MARKUP)
    page.follow("Maximum")
    page.inspect("metrics-one")
    assert '"7"' in charted(page)
    assert json.loads(run_shown(page))["Datapoints"][0]["Maximum"] == 7

    page.follow("Create alarm")
    page.fill("Name", MARKUP)
    page.fill("Description", MARKUP)
    page.fill("Threshold", MARKUP)
    page.check("ops")
    page.submit()
    assert "Enter a valid number" in page.mistake()
    assert page.value("Threshold") == page.value("Name") == MARKUP
    page.fill("Threshold", "5")
    page.submit()
    assert "created" in page.notice()
    assert page.text("h1") == MARKUP
    created = alarm(dev, MARKUP)
    assert (created["MetricName"], created["Dimensions"]) == (MARKUP, point["Dimensions"])
    assert (created["Statistic"], created["AlarmActions"]) == ("Maximum", [topic])
    assert "Dashed line: 5" in page.card("Value and threshold")


@every_view
def test_life_of_an_alarm(dev, page):
    page.open("alarms")
    assert f"No alarms in {US} yet." in page.card("Alarms")
    run_shown(page)
    assert alarm(dev, "pending-deletion")["MetricName"] == "PendingDeletionAttempts"

    cloudwatch, sns = dev.client("cloudwatch"), dev.client("sns")
    gone = sns.create_topic(Name="gone")["TopicArn"]
    sns.delete_topic(TopicArn=gone)
    put_alarm(dev, "..", OKActions=[gone], Unit="Count", AlarmDescription="one\ntwo")
    cloudwatch.set_alarm_state(AlarmName="..", StateValue="ALARM", StateReason=MARKUP)
    page.open("alarms")
    page.inspect("alarms-two")
    page.fill("Name or metric", "requests")
    page.follow("Filter")
    assert page.texts("tbody td:first-child") == [".."]
    page.follow("..")
    assert "State: In alarm" in page.card("History")

    page.press("Alarm actions")
    page.follow("Turn off notifications")
    page.submit()
    page.follow("Edit alarm")
    page.choose("A period is bad", "at most")
    page.fill("Threshold", "-1.5")
    page.await_text("-1.5", "[data-command]")
    run_shown(page, "[data-command] pre")
    assert alarm(dev, "..")["Threshold"] == -1.5
    page.fill("Periods to evaluate", "3")
    page.submit()
    assert "Someone else changed this" in page.mistake()
    page.submit()
    expected = {
        "ComparisonOperator": "LessThanOrEqualToThreshold",
        "EvaluationPeriods": 3,
        "ActionsEnabled": False,
        "OKActions": [gone],
        "Unit": "Count",
        "AlarmDescription": "one\ntwo",
    }
    assert expected.items() <= alarm(dev, "..").items()
    page.press("Alarm actions")
    page.follow("Turn on notifications")
    page.submit()
    assert alarm(dev, "..")["ActionsEnabled"]
    page.press("Alarm actions")
    page.follow("Delete")
    page.submit()
    assert not cloudwatch.describe_alarms(AlarmNames=[".."])["MetricAlarms"]

    page.act_as(dev.user("ann", allow("cloudwatch:DescribeAlarms")))
    page.open("alarms/pending-deletion")
    assert "You need cloudwatch:PutMetricAlarm" in page.text(".heading")
    assert "You need cloudwatch:GetMetricData" in page.card("Value and threshold")
    page.open("metrics")
    assert "You need cloudwatch:GetMetricData" in page.card("Latency")


@every_view
def test_recommended_alarms(dev, page):
    kms, topic = dev.client(), dev.client("sns").create_topic(Name="ops")["TopicArn"]
    key = kms.create_key(Origin="EXTERNAL")["KeyMetadata"]["KeyId"]
    import_material(kms, key, os.urandom(32), ValidTo=now() + datetime.timedelta(days=3))
    of_key = [{"Name": "KeyId", "Value": key}]

    page.open("alarms")
    page.follow("Imported material expires")
    page.check("ops")
    page.submit()
    created = alarm(dev, "expiring-material")
    assert (created["Threshold"], created["Dimensions"]) == (604800, of_key)
    assert created["AlarmActions"] == [topic]
    assert "is below 7 d" in page.card("Details")
    assert page.text(".legend b") == "3"

    page.open(f"alarms?action=create&preset=pending-deletion&key={key}")
    page.fill("Name", "expiring-material")
    page.submit()
    assert "in use" in page.mistake()
    page.fill("Name", "still-needed")
    page.submit()
    assert alarm(dev, "still-needed")["Dimensions"] == of_key

    page.open("alarms")
    page.follow("A quota is nearly reached")
    page.choose("Quota", "CreateKey")
    page.submit()
    queries = alarm(dev, "quota")["Metrics"]
    assert "quota CreateKey is at least 80" in page.card("Details")
    assert "0.33" in charted(page)
    page.follow("Edit alarm")
    page.fill("Threshold", "90")
    page.submit()
    assert (alarm(dev, "quota")["Metrics"], alarm(dev, "quota")["Threshold"]) == (queries, 90)

    page.open("alarms")
    page.follow("Key store: retryable errors")
    assert "There is no external key store." in page.mistake()


def test_recommended_alarms_of_a_key_store(chromium, tmp_path):
    proxy = ScriptedProxy(certificate(tmp_path / "proxy.pem", "xks.test"))
    stores = {"xks_proxies": [{"host": "xks.test", "timeout_ms": 20_000} | proxy.section]}
    (tmp_path / "stores.toml").write_text(f"key_stores = {toml(stores)}")
    with (
        dev_console(tmp_path, "--key-stores=stores.toml") as dev,
        chromium.tab(dev.url, tmp_path) as page,
    ):
        kms, cloudwatch = dev.client(), dev.client("cloudwatch")
        store = kms.create_custom_key_store(
            CustomKeyStoreName=MARKUP,
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint="https://xks.test",
            XksProxyUriPath="/tenant/kms/xks/v1",
            XksProxyAuthenticationCredential=CREDENTIAL,
        )["CustomKeyStoreId"]
        assert connect(kms, store) == "CONNECTED"
        kms.create_key(Origin="EXTERNAL_KEY_STORE", CustomKeyStoreId=store, XksKeyId="first")
        for preset, name, threshold in [
            ("store-retryable-errors", "XksProxyErrors", 5),
            ("store-lasting-errors", "XksProxyErrors", 5),
            ("store-latency", "XksProxyLatency", 200),
            ("store-certificate", "XksProxyCertificateDaysToExpire", 10),
        ]:
            wait_until(lambda name=name: cloudwatch.list_metrics(MetricName=name)["Metrics"], name)
            page.open(f"alarms?action=create&preset={preset}&store={store}")
            page.submit()
            created = alarm(dev, f"{preset}-{store}")
            assert (created["MetricName"], created["Threshold"]) == (name, threshold)
            assert {"Name": "CustomKeyStoreId", "Value": store} in created["Dimensions"]
