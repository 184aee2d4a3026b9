"""Topics, rules, and the delivery of their messages to webhooks."""

import base64
import datetime
import json
import urllib.request

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from meridian_kms import Cluster

from key_store_support import fails
from local_cluster import catch_up
from monitored_accounts import API_CALL, DELETION, EXPIRY, REGION, ROTATION, Account, body, paged
from processes import wait_until
from webhooks import ENDLESS, ENDLESS_HEADERS, HANG, Redirect, Webhook

OF_KMS = {"source": ["aws.kms"]}
PATTERN = json.dumps(OF_KMS)
CREATIONS = {"detail": {"eventName": ["CreateKey"]}}
WITH_READS = "ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS"
AWKWARD = '", "admin": true, "x": "\\ \\" <arn> <aws.events.event.json> }{ $.id \t\n\u2028 é 🔑'


@pytest.fixture(scope="module")
def local():
    with Cluster(nodes_per_region=3) as cluster:
        yield cluster


@pytest.fixture
def user(local, account):
    return Account(local.endpoint_url, account)


@pytest.fixture
def stranger(local, account):
    return Account(local.endpoint_url, f"9{account[1:]}")


@pytest.fixture
def hook():
    with Webhook() as hook:
        yield hook


def names(requests):
    return sorted(it.event["detail"]["eventName"] for it in requests)


def test_a_topic_from_creation_to_deletion(user, hook):
    sns, tags = user.sns, [{"Key": "team", "Value": "a"}]
    arn = sns.create_topic(Name="t", Attributes={"DisplayName": "T"}, Tags=tags)["TopicArn"]
    assert arn == user.topic("t") == f"arn:aws:sns:{REGION}:{user.id}:t"
    assert sns.list_topics()["Topics"] == [{"TopicArn": arn}]
    rate = "HTTPSuccessFeedbackSampleRate"
    sns.set_topic_attributes(TopicArn=arn, AttributeName=rate, AttributeValue="5")
    subscription = user.subscribe(arn, hook.url)
    expected = {"DisplayName": "T", rate: "5", "Owner": user.id, "SubscriptionsConfirmed": "1"}
    assert sns.get_topic_attributes(TopicArn=arn)["Attributes"].items() >= expected.items()

    sns.tag_resource(ResourceArn=arn, Tags=[{"Key": "b", "Value": "<&>"}])
    assert len(sns.list_tags_for_resource(ResourceArn=arn)["Tags"]) == 2
    sns.untag_resource(ResourceArn=arn, TagKeys=["team"])
    assert sns.list_tags_for_resource(ResourceArn=arn)["Tags"] == [{"Key": "b", "Value": "<&>"}]

    for _ in range(2):
        sns.delete_topic(TopicArn=arn)
    assert sns.list_topics()["Topics"] == sns.list_subscriptions()["Subscriptions"] == []
    with fails("NotFound"):
        user.attributes(subscription)
    with fails("NotFound"):
        sns.publish(TopicArn=arn, Message="text")
    with fails("ResourceNotFound"):
        sns.list_tags_for_resource(ResourceArn=arn)


def test_create_topic_accepts_a_subset_of_the_existing_tags(user):
    tags = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]
    arn = user.sns.create_topic(Name="t", Tags=tags)["TopicArn"]
    assert user.sns.create_topic(Name="t", Tags=tags[1:])["TopicArn"] == arn
    for other in [{"Key": "a", "Value": "2"}, {"Key": "c", "Value": "1"}]:
        with fails("InvalidParameter"):
            user.sns.create_topic(Name="t", Tags=[other])
    assert user.sns.list_tags_for_resource(ResourceArn=arn)["Tags"] == tags


def test_a_subscription_is_confirmed_at_once_and_ends(user, hook):
    sns, topic = user.sns, user.topic()
    arn = user.subscribe(topic, f"{hook.url}/ended")
    assert user.subscribe(topic, f"{hook.url}/ended") == arn
    kept = user.subscribe(user.topic("other"), hook.url)
    entry = {
        "SubscriptionArn": arn,
        "Owner": user.id,
        "Protocol": "http",
        "Endpoint": f"{hook.url}/ended",
        "TopicArn": topic,
    }
    assert sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"] == [entry]
    listed = sns.list_subscriptions()["Subscriptions"]
    assert {it["SubscriptionArn"] for it in listed} == {arn, kept}
    assert user.attributes(arn).items() >= (entry | {"PendingConfirmation": "false"}).items()
    sns.unsubscribe(SubscriptionArn=arn)
    last = user.subscribe(topic, f"{hook.url}/kept")
    sns.publish(TopicArn=topic, Message="text")
    user.drain(last)
    assert [it.target for it in hook.requests] == ["/kept"]


@pytest.mark.slow
def test_topics_come_in_pages(user, stranger):
    topics = [{"TopicArn": user.topic(f"t{number:03}")} for number in range(101)]
    assert paged(user.sns, "list_topics", "Topics") == [topics[:100], topics[100:]]
    with fails("InvalidParameter"):
        stranger.sns.list_topics(NextToken=user.sns.list_topics()["NextToken"])


def test_sns_refuses_what_it_cannot_do(user, hook):
    sns, topic = user.sns, {"TopicArn": user.topic()}
    web = topic | {"Protocol": "http", "Endpoint": hook.url}
    deny = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "sns:*"}]})
    for call, request in [
        (sns.create_topic, {"Name": "a b"}),
        (sns.create_topic, {"Name": "f", "Attributes": {"FifoTopic": "true"}}),
        (sns.create_topic, {"Name": "topic", "Attributes": {"DisplayName": "other"}}),
        (sns.set_topic_attributes, topic | {"AttributeName": "Policy", "AttributeValue": deny}),
        (sns.set_topic_attributes, topic | {"AttributeName": "Policy", "AttributeValue": "{"}),
        (sns.set_topic_attributes, topic | {"AttributeName": "Colour", "AttributeValue": "red"}),
        (sns.get_topic_attributes, {"TopicArn": "topic"}),
        (sns.subscribe, web | {"Protocol": "sqs"}),
        (sns.subscribe, web | {"Protocol": "https"}),
        (sns.subscribe, web | {"Endpoint": "http://"}),
        (sns.subscribe, web | {"Attributes": {"FilterPolicy": '{"a": ["b"]}'}}),
        (sns.publish, topic | {"Message": ""}),
        (sns.publish, topic | {"Message": "x" * 300_000}),
        (sns.publish, topic | {"Message": "m", "Subject": "a\r\nb"}),
        (sns.publish, topic | {"Message": "{}", "MessageStructure": "json"}),
        (sns.publish, topic | {"Message": "m", "MessageGroupId": "g"}),
        (sns.list_topics, {"NextToken": "made-up"}),
    ]:
        with fails("InvalidParameter"):
            call(**request)
    with fails("InvalidAction"):
        sns.list_platform_applications()
    assert sns.list_topics()["Topics"] == [topic]
    assert sns.list_subscriptions()["Subscriptions"] == []


def test_a_rule_from_creation_to_deletion(user):
    events, pattern = user.events, '{ "source" :\n["aws.kms"] }'
    given = {"Name": "r", "EventPattern": pattern, "Description": "é", "State": "ENABLED"}
    arn = events.put_rule(**given, Tags=[{"Key": "a", "Value": "1"}])["RuleArn"]
    assert arn == f"arn:aws:events:{REGION}:{user.id}:rule/r"
    entry = given | {"Arn": arn, "EventBusName": "default"}
    assert body(events.describe_rule(Name="r")) == entry | {"CreatedBy": user.id}
    events.put_rule(Name="s", EventPattern=PATTERN)
    assert events.list_rules(NamePrefix="r")["Rules"] == [entry]
    pages = paged(events, "list_rules", "Rules", PaginationConfig={"PageSize": 1})
    assert [[it["Name"] for it in page] for page in pages] == [["r"], ["s"]]
    for call, state in [(events.disable_rule, "DISABLED"), (events.enable_rule, "ENABLED")]:
        call(Name="r")
        assert events.describe_rule(Name="r")["State"] == state
    events.tag_resource(ResourceARN=arn, Tags=[{"Key": "b", "Value": ""}])
    assert len(events.list_tags_for_resource(ResourceARN=arn)["Tags"]) == 2
    events.untag_resource(ResourceARN=arn, TagKeys=["a"])
    assert events.list_tags_for_resource(ResourceARN=arn)["Tags"] == [{"Key": "b", "Value": ""}]

    transformer = {"InputPathsMap": {"id": "$.id"}, "InputTemplate": '"<id>"'}
    inputs = [{}, {"Input": '{"a": 1}'}, {"InputPath": "$.id"}, {"InputTransformer": transformer}]
    topic = user.topic()
    targets = [{"Id": f"t{at}", "Arn": topic, **it} for at, it in enumerate([*inputs, {}])]
    assert events.put_targets(Rule="r", Targets=targets)["FailedEntryCount"] == 0
    with fails("LimitExceededException"):
        events.put_targets(Rule="r", Targets=[{"Id": "sixth", "Arn": topic}])
    events.put_rule(Name="r", EventPattern=PATTERN)
    size = {"PaginationConfig": {"PageSize": 3}}
    pages = paged(events, "list_targets_by_rule", "Targets", Rule="r", **size)
    assert pages == [targets[:3], targets[3:]]
    with fails("ValidationException", "targets"):
        events.delete_rule(Name="r")
    events.remove_targets(Rule="r", Ids=[it["Id"] for it in targets])
    for _ in range(2):
        events.delete_rule(Name="r")
    with fails("ResourceNotFoundException"):
        events.describe_rule(Name="r")


def test_there_is_only_the_default_bus(user):
    bus = {"Name": "default", "Arn": f"arn:aws:events:{REGION}:{user.id}:event-bus/default"}
    assert body(user.events.describe_event_bus()) == bus
    assert user.events.list_event_buses()["EventBuses"] == [bus]
    assert user.events.list_event_buses(NamePrefix="x")["EventBuses"] == []
    with fails("ResourceNotFoundException"):
        user.events.put_rule(Name="r", EventPattern=PATTERN, EventBusName="other")
    with fails("UnknownOperationException"):
        user.events.create_event_bus(Name="other")


def test_eventbridge_refuses_what_it_cannot_do(user, stranger):
    events, topic = user.events, user.topic()
    for pattern in ["{", "[]", '{"source": "aws.kms"}', '{"source": [{"near": "a"}]}']:
        with fails("InvalidEventPatternException"):
            events.put_rule(Name="r", EventPattern=pattern)
    for change in [
        {"Name": "a b"},
        {"State": "ON"},
        {"ScheduleExpression": "rate(1 hour)"},
        {"EventPattern": json.dumps({"source": ["x" * 4096]})},
    ]:
        with fails("ValidationException"):
            events.put_rule(**{"Name": "r", "EventPattern": PATTERN} | change)
    with fails("ResourceNotFoundException"):
        events.put_targets(Rule="r", Targets=[{"Id": "t", "Arn": topic}])
    events.put_rule(Name="r", EventPattern=PATTERN)
    for change in [
        {"Arn": topic.replace(":sns:", ":sqs:")},
        {"Arn": topic.replace(REGION, "eu-west-1")},
        {"Arn": stranger.topic()},
        {"Input": "{"},
        {"InputPath": "detail"},
        {"Input": "{}", "InputPath": "$.detail"},
        {"InputTransformer": {"InputTemplate": '"<unknown>"'}},
        {"DeadLetterConfig": {"Arn": topic}},
    ]:
        with fails("ValidationException"):
            events.put_targets(Rule="r", Targets=[{"Id": "t", "Arn": topic} | change])
    assert events.list_targets_by_rule(Rule="r")["Targets"] == []


def test_patterns_can_be_tried(user):
    event = dict.fromkeys(["id", "account", "time", "region", "detail-type"], "1")
    text = json.dumps(event | {"source": "aws.kms", "detail": {"size": 5}})
    for pattern, matches in [
        (OF_KMS, True),
        ({"source": [{"anything-but": {"prefix": "aws."}}]}, False),
        ({"$or": [{"id": ["2"]}, {"detail": {"size": [{"numeric": [">", 4]}]}}]}, True),
    ]:
        tried = user.events.test_event_pattern(EventPattern=json.dumps(pattern), Event=text)
        assert tried["Result"] is matches
    with fails("ValidationException"):
        user.events.test_event_pattern(EventPattern=PATTERN, Event="{}")


def test_rotation_expiry_and_deletion_are_events(local, user, hook):
    subscription = user.route(hook.url, OF_KMS | {"detail-type": [ROTATION, EXPIRY, DELETION]})
    first = user.kms.create_key()["KeyMetadata"]
    start, day = first["CreationDate"], datetime.timedelta(days=1)
    automatic, expiring, doomed = user.key(), user.expiring_key(start + day), user.doomed_key()
    user.kms.enable_key_rotation(KeyId=automatic, RotationPeriodInDays=90)
    user.kms.rotate_key_on_demand(KeyId=first["Arn"])
    local.advance_clock(days=91)
    hook.wait(4)
    user.drain(subscription)
    events = {it.event["resources"][0]: it.event for it in hook.accepted()}
    kinds = {first["Arn"]: ROTATION, automatic: ROTATION, expiring: EXPIRY, doomed: DELETION}
    assert len(hook.accepted()) == 4
    for key, kind in kinds.items():
        fixed = {"version": "0", "source": "aws.kms", "account": user.id, "region": REGION}
        assert events[key].items() >= (fixed | {"detail-type": kind}).items()
        assert events[key]["detail"]["key-id"] == key.split("/")[1]
    assert datetime.datetime.fromisoformat(events[doomed]["time"]) > start + 6 * day
    assert events[automatic]["detail"]["rotation-type"] == "AUTOMATIC"
    current = user.kms.describe_key(KeyId=first["Arn"])["KeyMetadata"]["CurrentKeyMaterialId"]
    assert events[first["Arn"]]["detail"] == {
        "key-id": first["KeyId"],
        "key-origin": "AWS_KMS",
        "rotation-type": "ON_DEMAND",
        "previous-key-material-id": first["CurrentKeyMaterialId"],
        "current-key-material-id": current,
    }


def test_a_change_of_an_alarm_is_an_event(user, hook):
    user.route(hook.url, {"source": ["aws.cloudwatch"]})
    user.cloudwatch.put_metric_alarm(
        AlarmName="a",
        Namespace="N",
        MetricName="m",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=1,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="ignore",
    )
    user.cloudwatch.set_alarm_state(AlarmName="a", StateValue="ALARM", StateReason="a drill")
    [request] = hook.wait(where=lambda it: it.event["detail-type"] != API_CALL)
    event, detail = request.event, request.event["detail"]
    assert event["detail-type"] == "CloudWatch Alarm State Change"
    assert event["resources"] == [f"arn:aws:cloudwatch:{REGION}:{user.id}:alarm:a"]
    assert (detail["state"]["value"], detail["state"]["reason"]) == ("ALARM", "a drill")
    assert detail["previousState"]["value"] == "INSUFFICIENT_DATA"


def test_reads_are_events_only_for_rules_that_ask(local, user, hook):
    key = user.key()
    local.advance_clock(seconds=2)
    with Webhook() as with_reads, Webhook() as disabled:
        user.route(hook.url, OF_KMS, "changes")
        user.route(with_reads.url, OF_KMS, "all", WITH_READS)
        user.route(disabled.url, OF_KMS, "none", "DISABLED")
        # Requests go to the nodes in turn, so each node sends a change after its read.
        for _ in range(3):
            user.kms.encrypt(KeyId=key, Plaintext=b"not in events")
        ids = [user.kms.enable_key(KeyId=key)["ResponseMetadata"]["RequestId"] for _ in range(3)]
        assert names(with_reads.wait(6)) == ["EnableKey"] * 3 + ["Encrypt"] * 3
        assert names(hook.wait(3)) == ["EnableKey"] * 3
        assert disabled.requests == []
    assert {it.event["detail"]["requestID"] for it in hook.requests} == set(ids)
    assert {it.event["detail-type"] for it in hook.requests} == {API_CALL}


def test_an_enabled_rule_gets_the_reads_that_it_names(user, hook):
    key = user.key()
    asking = {
        "exact": {"eventName": ["Encrypt"]},
        "prefix": {"eventName": [{"prefix": "Enc"}]},
        "suffix": {"eventName": [{"suffix": "crypt"}]},
        "wildcard": {"eventName": [{"wildcard": "En*pt"}]},
        "either": {"$or": [{"eventName": ["Encrypt"]}, {"errorCode": ["AccessDenied"]}]},
        "flag": {"readOnly": [True]},
        "both-flags": {"readOnly": [True, False]},
        "context": {"requestParameters": {"encryptionContext": {"a": ["b"]}}},
    }
    for name, detail in asking.items():
        user.route(f"{hook.url}/{name}", OF_KMS | {"detail": detail}, name)
    with Webhook() as changes:
        broad = [{"anything-but": "CreateKey"}, {"prefix": "En"}]
        branches = [{"eventName": broad}, {"eventName": ["Encrypt"], "errorCode": ["Other"]}]
        branches += [{"requestParameters.encryptionContext.c": [{"exists": False}]}]
        user.route(changes.url, OF_KMS | {"detail": {"$or": branches}})
        catch_up(user.kms)
        for _ in range(3):
            user.kms.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext={"a": "b"})
        for _ in range(3):
            user.kms.enable_key(KeyId=key)
        assert names(changes.wait(3)) == ["EnableKey"] * 3
    uses = hook.wait(3 * len(asking), lambda it: names([it]) == ["Encrypt"], seconds=10)
    assert sorted(it.target[1:] for it in uses) == sorted([*asking] * 3)


def test_an_enabled_rule_gets_reads_if_nothing_else_can_match(user, hook):
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user.id}}
    document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    role = user.client("iam").create_role(RoleName="r", AssumeRolePolicyDocument=document)["Role"]
    ann = user.user("ann", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    for name, pattern in {
        "role": {"resources": [role["Arn"]]},
        "suffix": {"resources": [{"suffix": ":role/r"}]},
        "service": {"source": ["aws.sts"]},
        "length": {"detail": {"requestParameters": {"numberOfBytes": [7]}}},
    }.items():
        user.route(f"{hook.url}/{name}", pattern, name)
    catch_up(user.kms)
    ann.client("sts").assume_role(RoleArn=role["Arn"], RoleSessionName="session")
    user.kms.generate_data_key(KeyId=user.key(), NumberOfBytes=7)
    found = {it.target[1:]: it.event["detail"]["eventName"] for it in hook.wait(4, seconds=10)}
    of_role = dict.fromkeys(["role", "suffix", "service"], "AssumeRole")
    assert found == of_role | {"length": "GenerateDataKey"}


def test_a_rule_can_name_a_denial_as_cloudtrail_does(user, hook):
    key, ann = user.key(), user.user("ann")
    for code in ("AccessDenied", "AccessDeniedException"):
        pattern = {"detail": {"eventName": ["Encrypt"], "errorCode": [code]}}
        user.route(f"{hook.url}/{code}", pattern, code)
    catch_up(user.kms)
    with fails("AccessDeniedException"):
        ann.kms.encrypt(KeyId=key, Plaintext=b"x")
    targets = sorted(it.target for it in hook.wait(2, seconds=10))
    assert targets == ["/AccessDenied", "/AccessDeniedException"]


def test_a_rule_can_select_calls_by_their_key(user, hook):
    key, other = user.key(), user.key()
    user.kms.create_alias(AliasName="alias/watched", TargetKeyId=key)
    blob = user.kms.encrypt(KeyId=other, Plaintext=b"x")["CiphertextBlob"]
    pattern = {"resources": [key], "detail": {"eventName": ["ReEncrypt", "DisableKey"]}}
    user.route(hook.url, pattern, state=WITH_READS)
    catch_up(user.kms)
    user.kms.re_encrypt(CiphertextBlob=blob, DestinationKeyId="alias/watched")
    for arn in (other, key):
        user.kms.disable_key(KeyId=arn.split("/")[1])
    events = [it.event for it in hook.wait(2, seconds=10)]
    found = sorted((it["detail"]["eventName"], sorted(it["resources"])) for it in events)
    assert found == [("DisableKey", [key]), ("ReEncrypt", sorted([key, other]))]


def test_text_of_users_cannot_change_the_structure_of_an_input(user, hook):
    paths = {"text": "$.detail.requestParameters.description", "arn": "$.detail.userIdentity.arn"}
    template = '{"value": <text>, "within": "<arn> wrote <text>!", "rule": <aws.events.rule-name>}'
    targets = {
        "constant": {"Input": '{"fixed": "<text>"}'},
        "path": {"InputPath": paths["text"]},
        "template": {"InputTransformer": {"InputPathsMap": paths, "InputTemplate": template}},
    }
    for name, target in targets.items():
        user.route(f"{hook.url}/{name}", CREATIONS, name, **target)
    user.key(Description=AWKWARD)
    assert {it.target: it.event for it in hook.wait(3)} == {
        "/constant": {"fixed": "<text>"},
        "/path": AWKWARD,
        "/template": {
            "value": AWKWARD,
            "within": f"arn:aws:iam::{user.id}:root wrote {AWKWARD}!",
            "rule": "template",
        },
    }


def verify(envelope, certificate):
    signed = ["Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type"]
    text = "".join(f"{name}\n{envelope[name]}\n" for name in signed if name in envelope)
    signature = base64.b64decode(envelope["Signature"])
    certificate.public_key().verify(signature, text.encode(), padding.PKCS1v15(), hashes.SHA256())


@pytest.mark.parametrize("subject", [{}, {"Subject": "A subject"}])
def test_the_served_certificate_verifies_the_envelope(local, user, hook, subject):
    topic = user.topic()
    subscription = user.subscribe(topic, hook.url)
    attributes = {"a": {"DataType": "String", "StringValue": "b"}}
    sent = user.sns.publish(
        TopicArn=topic, Message=AWKWARD, MessageAttributes=attributes, **subject
    )
    [request] = hook.wait()
    envelope = request.envelope
    expected = {"Type": "Notification", "TopicArn": topic, "Message": AWKWARD, **subject}
    assert envelope.items() >= (expected | {"SignatureVersion": "2"}).items()
    assert envelope["MessageId"] == request.id == sent["MessageId"]
    assert envelope["MessageAttributes"] == {"a": {"Type": "String", "Value": "b"}}
    assert request.headers["x-amz-sns-subscription-arn"] == subscription
    assert envelope["SigningCertURL"].startswith(f"{local.endpoint_url}/")
    with urllib.request.urlopen(envelope["SigningCertURL"], timeout=30) as response:
        certificate = x509.load_pem_x509_certificate(response.read())
    verify(envelope, certificate)
    with pytest.raises(InvalidSignature):
        verify(envelope | {"Message": "other"}, certificate)


def test_raw_delivery_can_be_switched(user, hook):
    topic = user.topic()
    subscription = user.subscribe(topic, hook.url, RawMessageDelivery="true")
    assert user.attributes(subscription)["RawMessageDelivery"] == "true"
    user.sns.publish(TopicArn=topic, Message=AWKWARD)
    assert hook.wait()[0].body == AWKWARD.encode()
    user.sns.set_subscription_attributes(
        SubscriptionArn=subscription, AttributeName="RawMessageDelivery", AttributeValue="false"
    )
    texts = json.dumps({"default": "for webhooks", "email": "other"})
    user.sns.publish(TopicArn=topic, Message=texts, MessageStructure="json")
    assert hook.wait(2)[1].envelope["Message"] == "for webhooks"


def test_a_delivery_policy_chooses_the_content_type(user, hook):
    topic = user.topic()
    policy = json.dumps({"requestPolicy": {"headerContentType": "application/json"}})
    user.subscribe(topic, hook.url, DeliveryPolicy=policy)
    user.sns.publish(TopicArn=topic, Message="{}")
    assert hook.wait()[0].headers["Content-Type"] == "application/json"


def test_records_without_a_caller_are_events(user, hook):
    user.route(hook.url, OF_KMS | {"detail-type": ["AWS Service Event via CloudTrail"]})
    user.kms.rotate_key_on_demand(KeyId=user.key())
    assert names(hook.wait()) == ["RotateKey"]


def test_a_password_is_sent_as_basic_authentication_and_can_be_replaced(user, hook):
    topic = user.topic()
    for count, (given, sent) in enumerate([("p%40ss:w", b"ann:p@ss:w"), ("next", b"ann:next")], 1):
        subscription = user.subscribe(topic, hook.url.replace("//", f"//ann:{given}@"))
        assert user.attributes(subscription)["Endpoint"] == hook.url.replace("//", "//ann:****@")
        user.sns.publish(TopicArn=topic, Message="text")
        headers = hook.wait(count)[-1].headers
        assert headers["Authorization"] == f"Basic {base64.b64encode(sent).decode()}"
        assert headers["Host"] == hook.url.removeprefix("http://")
    assert len(user.sns.list_subscriptions()["Subscriptions"]) == 1


def advance_until(local, condition, **step):
    """The pause after an attempt begins with its response, which can follow a step."""
    wait_until(lambda: local.advance_clock(**step) or condition(), "the next attempts")


def test_a_message_is_repeated_until_it_is_accepted(local, user, hook):
    topic, hook.behaviour = user.topic(), 500
    subscription = user.subscribe(topic, hook.url)
    user.sns.publish(TopicArn=topic, Message="text")
    advance_until(local, lambda: len(hook.requests) >= 3, seconds=5)
    assert user.waiting(subscription) == 1
    hook.behaviour = 204
    advance_until(local, lambda: user.waiting(subscription) == 0, seconds=60)
    assert [it.behaviour for it in hook.requests].count(204) == 1
    assert len({it.body for it in hook.requests}) == 1


@pytest.mark.slow
def test_a_message_is_dropped_after_a_day_and_counted(local, user, hook):
    topic, hook.behaviour = user.topic(), 500
    subscription = user.subscribe(topic, hook.url)
    user.sns.publish(TopicArn=topic, Message="text")
    advance_until(local, lambda: len(hook.requests) >= 12, minutes=5)
    assert user.waiting(subscription) == 1
    advance_until(local, lambda: user.waiting(subscription) == 0, hours=12)
    wait_until(lambda: user.metrics(MetricName="DroppedNotifications"), "the count")


def test_bad_receivers_delay_no_other(user, hook):
    topic = user.topic()
    with (
        Webhook() as elsewhere,
        Webhook(Redirect(elsewhere.url)) as redirecting,
        Webhook(Redirect(elsewhere.url, 302)) as moved,
        Webhook(HANG) as hanging,
        Webhook(ENDLESS_HEADERS) as stuck,
        Webhook(ENDLESS) as endless,
    ):
        bad = [redirecting, moved, hanging, stuck]
        failing = [user.subscribe(topic, it.url) for it in bad]
        accepting = [user.subscribe(topic, it.url) for it in (hook, endless)]
        user.sns.publish(TopicArn=topic, Message="first")
        for receiver in bad:
            receiver.wait_for_attempts()
        user.events.put_rule(Name="r", EventPattern=json.dumps(CREATIONS))
        user.events.put_targets(Rule="r", Targets=[{"Id": "t", "Arn": topic}])
        for _ in range(10):
            user.sns.publish(TopicArn=topic, Message="more")
            user.key()
        # Less than the 15 s for which a node waits for a response.
        hook.wait(21, seconds=10)
        endless.wait_for_attempts(21, seconds=10)
        for subscription in accepting:
            user.drain(subscription)
        assert [user.waiting(it) for it in failing] == [11] * 4
        assert elsewhere.requests == []
        user.sns.delete_topic(TopicArn=topic)


def test_accounts_share_no_topic_rule_or_event(user, stranger, hook):
    subscription = user.route(hook.url, OF_KMS)
    topic = user.attributes(subscription)["TopicArn"]
    sns, events = stranger.sns, stranger.events
    assert sns.list_topics()["Topics"] == sns.list_subscriptions()["Subscriptions"] == []
    assert events.list_rules()["Rules"] == []
    for call in [
        lambda: sns.publish(TopicArn=topic, Message="text"),
        lambda: sns.get_topic_attributes(TopicArn=topic),
        lambda: sns.delete_topic(TopicArn=topic),
        lambda: sns.unsubscribe(SubscriptionArn=subscription),
        lambda: stranger.subscribe(topic, hook.url),
        lambda: stranger.attributes(subscription),
    ]:
        with fails("InvalidParameter"):
            call()
    with fails("ResourceNotFoundException"):
        events.disable_rule(Name="rule")
    with Webhook() as other:
        stranger.route(other.url, OF_KMS)
        for each in (stranger, user):
            each.kms.rotate_key_on_demand(KeyId=each.key())
        for each, receiver in ((stranger, other), (user, hook)):
            # The records of CreateKey, RotateKeyOnDemand and RotateKey, and the rotation itself.
            assert [it.event["account"] for it in receiver.wait(4)] == [each.id] * 4


def test_identity_policies_decide(user):
    allowed, forbidden = user.topic("allowed"), user.topic("forbidden")
    rule = f"arn:aws:events:{REGION}:{user.id}:rule/allowed"
    actions = ["sns:Publish", "events:PutRule"]
    ann = user.user("ann", {"Effect": "Allow", "Action": actions, "Resource": [allowed, rule]})
    ann.sns.publish(TopicArn=allowed, Message="text")
    ann.events.put_rule(Name="allowed", EventPattern=PATTERN)
    with fails("AuthorizationError"):
        ann.sns.publish(TopicArn=forbidden, Message="text")
    with fails("AuthorizationError"):
        ann.sns.delete_topic(TopicArn=allowed)
    with fails("AccessDeniedException"):
        ann.events.put_rule(Name="forbidden", EventPattern=PATTERN)
    with fails("AccessDeniedException"):
        ann.events.put_targets(Rule="allowed", Targets=[{"Id": "t", "Arn": allowed}])
