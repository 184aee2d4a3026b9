"""Whether the replicas of a key are ready for a failover, and what the console shows of an outage."""

import html
import json
import re

import botocore.config
import botocore.exceptions
import pytest
from meridian_kms import Cluster

from console_browser import EU, US, dev_console
from console_keys import key_set
from console_requests import Visitor
from own_deployment import meridian
from own_regions import linked
from processes import wait_until

ROLE = "arn:aws:iam::111122223333:role/shop"


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with dev_console(tmp_path_factory.mktemp("dev"), f"--regions={US},{EU}") as console:
        yield console


def words(page):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", page)).split())


def card(visitor, path, title):
    page = visitor.send(path).text
    return words(page.partition(f'data-card="{title}">')[2].partition("</section>")[0])


def hidden_fields(page, action):
    form = page.partition(f'data-form="{action}"')[2].partition("</form>")[0]
    return dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form))


def submit(visitor, path, action, **fields):
    """Opens a form, and submits it with its hidden fields. Returns the response."""
    address = f"{path}?region={US}&action={action}"
    return visitor.post(address, hidden_fields(visitor.send(address).text, action) | fields)


def gaps(dev, key):
    statuses = json.loads(meridian("status", f"--key-id={key}", "--json", dev.socket))
    return [f"{it['region']}: {it['problem']}" for it in statuses[0]["readinessGaps"]]


def aliases(dev, key, region):
    return [it["AliasName"] for it in dev.client(region=region).list_aliases(KeyId=key)["Aliases"]]


def test_a_replica_without_the_alias_and_the_grant_is_not_ready(dev):
    key, visitor = key_set(dev, EU), Visitor(dev.url)
    assert "Ready for a failover: yes." in meridian("status", f"--key-id={key}", dev.socket)
    dev.client().create_alias(AliasName="alias/shop", TargetKeyId=key)
    dev.client().create_grant(KeyId=key, GranteePrincipal=ROLE, Operations=["Decrypt"])
    missing = [
        f"The key is missing alias/shop, which it has in {US}.",
        f"The key is missing the grant that allows Decrypt to {ROLE} in {US}.",
    ]
    assert gaps(dev, key) == [f"{EU}: {it}" for it in missing]
    assert "Ready for a failover: no." in meridian("status", f"--key-id={key}", dev.socket)
    unknown = meridian("status", "--key-id=alias/shop", dev.socket, fails="no Region has reported this key")
    assert "The key was not found." in unknown
    shown = card(visitor, f"keys/{key}/regions", "Ready for a failover?")
    assert f"{US} Ready" in shown and f"{EU} Not ready {' '.join(missing)}" in shown
    tested = words(submit(visitor, f"keys/{key}", "test").text)
    assert f"{US} Passed" in tested and f"{EU} Failed {' '.join(missing)}" in tested

    submit(visitor, f"keys/{key}/aliases", "add-alias", AliasName="shop", replicas="on")
    grant = {"GranteePrincipal": ROLE, "Operations": "Decrypt", "replicas": "on"}
    submit(visitor, f"keys/{key}/grants", "create-grant", **grant)
    assert aliases(dev, key, EU) == ["alias/shop"]
    assert len(dev.client(region=EU).list_grants(KeyId=key)["Grants"]) == 1
    assert gaps(dev, key) == []


def test_disabling_affects_the_replicas_only_on_request(dev):
    def states():
        described = (dev.client(region=it).describe_key(KeyId=key) for it in (US, EU))
        return [it["KeyMetadata"]["KeyState"] for it in described]

    key, visitor = key_set(dev, EU), Visitor(dev.url)
    assert f"this affects only {US}" in visitor.send(f"keys/{key}?action=disable").text
    submit(visitor, f"keys/{key}", "disable")
    assert states() == ["Disabled", "Enabled"]
    assert gaps(dev, key) == [f"{US}: The key can't be used: its state is Disabled."]
    submit(visitor, f"keys/{key}", "disable", replicas="on")
    assert states() == ["Disabled", "Disabled"]


def test_another_keys_alias_is_left_alone_and_a_failure_is_reported(dev):
    key, visitor = key_set(dev, EU), Visitor(dev.url)
    other = dev.client(region=EU).create_key()["KeyMetadata"]["KeyId"]
    dev.client(region=EU).create_alias(AliasName="alias/taken", TargetKeyId=other)
    submit(visitor, f"keys/{key}/aliases", "add-alias", AliasName="taken", replicas="on")
    assert f"But the change failed in {EU}." in words(visitor.send(f"keys/{key}/aliases").text)
    submit(visitor, f"keys/{key}/aliases", "delete-alias", alias="alias/taken", replicas="on")
    assert (aliases(dev, key, US), aliases(dev, other, EU)) == ([], ["alias/taken"])


def test_a_copied_policy_names_the_replica(dev):
    key, visitor = key_set(dev, EU), Visitor(dev.url)
    policy = json.loads(dev.client().get_key_policy(KeyId=key)["Policy"])
    arn = dev.client().describe_key(KeyId=key)["KeyMetadata"]["Arn"]
    policy["Statement"][0]["Resource"] = arn
    text = json.dumps(policy)
    review = submit(visitor, f"keys/{key}/policy", "edit-policy", Policy=text, replicas="on").text
    saved = hidden_fields(review, "edit-policy") | {"Policy": text, "replicas": "on"}
    visitor.post(f"keys/{key}/policy?region={US}&action=edit-policy", saved)
    copy = json.loads(dev.client(region=EU).get_key_policy(KeyId=key)["Policy"])
    assert copy["Statement"][0]["Resource"] == arn.replace(US, EU)
    assert gaps(dev, key) == []


def test_a_node_compares_the_keys_of_other_regions(tmp_path):
    with linked(tmp_path) as (us, eu):
        key = us.share_key(eu)
        assert "Ready for a failover: yes." in us.command("status", f"--key-id={key}")
        eu.kms().tag_resource(KeyId=key, Tags=[{"TagKey": "team", "TagValue": "shop"}])
        assert "Ready for a failover: unknown." in us.command("status", f"--key-id={key}")
        eu.kms().create_alias(AliasName="alias/shop", TargetKeyId=key)
        assert f"{US}: The key is missing alias/shop" in us.command("status", f"--key-id={key}")


def test_the_policy_editor_warns_about_a_typo(dev):
    key, visitor = key_set(dev), Visitor(dev.url)
    policy = json.loads(dev.client().get_key_policy(KeyId=key)["Policy"])
    policy["Statement"][0]["Action"] = ["kms:*", "kms:Encrpyt"]
    text = json.dumps(policy, indent=1)
    line = text[: text.index("Encrpyt")].count("\n") + 1
    review = words(submit(visitor, f"keys/{key}/policy", "edit-policy", Policy=text).text)
    assert f"Line {line} has kms:Encrpyt . Did you mean kms:Encrypt ?" in review


def test_the_overview_shows_alarms_of_every_region(dev):
    cloudwatch, visitor = dev.client("cloudwatch", EU), Visitor(dev.url)
    assert "firing" not in visitor.send("").text
    cloudwatch.put_metric_alarm(
        AlarmName="busy",
        Namespace="Meridian",
        MetricName="Requests",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=0,
        ComparisonOperator="GreaterThanOrEqualToThreshold",
        TreatMissingData="breaching",
    )
    cloudwatch.set_alarm_state(AlarmName="busy", StateValue="ALARM", StateReason="test")
    assert "1 alarm is firing." in visitor.send("").text
    assert f"busy {EU}" in card(visitor, "", "Firing alarms")


@pytest.mark.parametrize("kind", ["stop", "freeze"])
def test_requests_to_a_lost_region_are_errors(kind):
    impatient = botocore.config.Config(read_timeout=0.2, retries={"total_max_attempts": 1})
    with Cluster([US, EU], virtual_clock=False) as cluster:
        visitor = Visitor(cluster.endpoint_url)
        cluster.kms().list_keys()
        with cluster.faults.during(kind, target=EU):
            for _ in range(3):
                with pytest.raises(
                    (botocore.exceptions.ClientError, botocore.exceptions.ReadTimeoutError)
                ):
                    cluster.kms(EU, config=impatient).list_keys()
            wait_until(lambda: "3 of 4 in" in card(visitor, "", "Errors"), "the errors")
        assert "75 % 3 of 4 in" in card(visitor, "", "Errors")


def test_lost_changes_are_explained_and_can_be_dismissed(tmp_path):
    with dev_console(tmp_path, f"--regions={US},{EU}") as dev:
        key, visitor = key_set(dev, EU), Visitor(dev.url)
        endpoint = f"--endpoint={dev.url}"
        meridian("fault", "add", "partition", "--between", US, EU, "--for=1h", endpoint)
        dev.client().enable_key_rotation(KeyId=key, RotationPeriodInDays=99)
        meridian("region", "promote", f"--region={EU}", f"--from={US}", "--yes", dev.socket)
        meridian("fault", "clear", endpoint)
        warning = f"A forced promotion discarded 1 change made in {US}."
        wait_until(lambda: warning in visitor.send("").text, "the warning")
        page = visitor.send("").text
        assert f"account 000000000000, to {key} : automatic rotation every 99 days" in words(page)

        [code] = re.findall(r'name="dismiss" value="(\w+)"', page)
        visitor.post("dismiss", {"dismiss": code, "back": "/console/"})
        assert warning not in visitor.send("").text
        assert key in card(visitor, "replication", "Lost changes")
        assert warning in Visitor(dev.url).send("").text
