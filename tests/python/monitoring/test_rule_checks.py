"""PutRule refuses patterns that no event can match."""

import json

import pytest

from key_store_support import fails
from monitored_accounts import DELETION, REGION, Account

OF_KMS = {"source": ["aws.kms"]}


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


def test_a_rule_must_name_a_resource_that_events_can_have(user):
    key = user.key()
    start, key_id = key.split("key/")
    aliases = ["alias/orders", f"{start}alias/orders", {"prefix": f"{start}alias/"}]
    literal_stars = [f"{start}key/*", key.replace(user.id, "*"), f"arn:aws:iam::{user.id}:role/*"]
    for wrong in [key_id, user.topic(), *aliases, *literal_stars]:
        with fails("InvalidEventPatternException", "would never"):
            user.events.put_rule(Name="r", EventPattern=json.dumps({"resources": [wrong]}))
    alarm = f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:a:b"
    queue = f"arn:aws:sqs:{REGION}:{user.id}:only-in-dev"
    for resources in [[key_id, key], [{"suffix": key_id}], [{"prefix": start}], [alarm], [queue]]:
        user.events.put_rule(Name="r", EventPattern=json.dumps({"resources": resources}))


def test_wildcards_and_suffixes_must_fit_a_key_arn(user):
    def put(operator):
        pattern = OF_KMS | {"resources": [operator]}
        user.events.put_rule(Name="r", EventPattern=json.dumps(pattern))

    key, shared_key = user.key(), user.key(MultiRegion=True)
    start = key.split("key/")[0]
    for wrong in [
        {"wildcard": f"{start}alias/*"},
        {"wildcard": f"arn:aws:kms:*:{user.id}:alias/*"},
        {"wildcard": f"{start}key/orders-*"},
        {"wildcard": "*:alias/orders"},
        {"suffix": "alias/orders"},
        {"suffix": key.upper()},
        key.replace("arn:aws:", "arn:aws-cn:"),
        {"prefix": f"{start}key/orders"},
        {"equals-ignore-case": f"{start}alias/orders"},
    ]:
        with fails("InvalidEventPatternException", "would never"):
            put(wrong)
    for right in [
        shared_key,
        {"wildcard": "*"},
        {"wildcard": f"arn:aws:kms:*:{user.id}:key/*"},
        {"wildcard": shared_key.replace(REGION, "*")},
        {"wildcard": "*/mrk-*"},
        {"suffix": key[-12:]},
        {"equals-ignore-case": key.upper()},
        {"anything-but": {"suffix": "alias/orders"}},
    ]:
        put(right)


def test_a_rule_that_would_never_match_is_refused(user):
    misspelled = {"detail-type": ["KMS Key Deletion"]}
    for pattern in [OF_KMS | misspelled, {"source": ["aws.iam"], "detail-type": [DELETION]}]:
        with fails("InvalidEventPatternException", "would never"):
            user.events.put_rule(Name="r", EventPattern=json.dumps(pattern))
    for pattern in [
        OF_KMS | {"$or": [misspelled, {"detail-type": [DELETION]}]},
        OF_KMS | {"detail-type": [{"prefix": "KMS"}]},
        # Only `meridian dev` accepts this one.
        {"source": ["com.example.shop"], "detail-type": ["Order Placed"]},
    ]:
        user.events.put_rule(Name="r", EventPattern=json.dumps(pattern))


def test_the_fields_of_a_rule_must_fit_one_kind_of_event(user):
    def named(name, **detail):
        return {"detail": {"eventName": [name], **detail}}

    key = user.key()
    elsewhere, foreign = key.replace(REGION, "eu-west-1"), key.replace(user.id, "999999999999")
    alarm = f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:a"
    service_events = {"detail-type": ["AWS Service Event via CloudTrail"]}
    for pattern in [
        named("kms:DisableKey"),
        named("Disable*"),
        named("DisableKeys") | OF_KMS,
        named("DisableKey") | service_events,
        OF_KMS | {"resources": [elsewhere]},
        named("GenerateRandom") | {"resources": [key]},
        {"detail-type": [DELETION], "resources": [foreign]},
        {"resources": [alarm.replace(user.id, "999999999999")]},
        named("DisableKey", readOnly=[True]),
        named("DeleteAlarms") | {"source": ["aws.cloudwatch"]},
        named("DeleteAlarms") | {"resources": [alarm]},
        named("DeleteKey") | {"detail-type": [DELETION]},
        {"detail": {"eventSource": ["cloudwatch.amazonaws.com"]}},
        {"source": ["aws.iam"], "resources": [f"arn:aws:iam::{user.id}:role/a"]},
    ]:
        with fails("InvalidEventPatternException", "would never"):
            user.events.put_rule(Name="r", EventPattern=json.dumps(pattern))
    for pattern in [
        named("DeleteKey") | service_events,
        named("DeleteAlarms") | {"source": ["aws.monitoring"]},
        named("Decrypt") | {"resources": [foreign]},
        named("AssumeRole") | {"resources": [f"arn:aws:iam::{user.id}:role/a*b/name"]},
        named("DeleteLoginProfile", readOnly=[False]),
        named({"wildcard": "Disable*"}),
        OF_KMS | {"detail": {"eventSource": [{"exists": False}]}},
        # Only `meridian dev` accepts these.
        named("StopLogging") | {"source": ["aws.cloudtrail"]},
        named("RunInstances"),
    ]:
        user.events.put_rule(Name="r", EventPattern=json.dumps(pattern))
