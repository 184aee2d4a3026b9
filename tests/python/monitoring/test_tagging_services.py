"""Reading and changing the tags of keys, topics, alarms and rules through the Tagging API."""

import json

import pytest

from key_store_support import fails
from local_cluster import NODES
from monitored_accounts import REGION, Account, paged
from operated_regions import allow, allow_account, policy
from processes import wait_until
from simple_alarms import alarm_arn, put_alarm

SERVICE = "resourcegroupstaggingapi"
TYPES = {"kms": "key", "sns": "topic", "cloudwatch": "alarm", "events": "rule"}
#: A tag in the format of Cloud Custodian's `mark-for-op` action.
MARK = {"maid_status": "Resource does not meet policy: delete@2030/01/31"}


@pytest.fixture
def user(cluster, account):
    return Account(cluster.gateway, account)


@pytest.fixture
def tagging(user):
    return user.client(SERVICE)


@pytest.fixture
def arns(user):
    """One resource for each service, with the service's name in the tag `service`."""
    tags = {service: [{"Key": "service", "Value": service}] for service in TYPES}
    put_alarm(user, "an alarm:a/b", Tags=tags["cloudwatch"])
    rule = {"Name": "r", "EventPattern": '{"source": ["aws.kms"]}', "Tags": tags["events"]}
    return {
        "kms": user.key(Tags=[{"TagKey": "service", "TagValue": "kms"}]),
        "sns": user.sns.create_topic(Name="t", Tags=tags["sns"])["TopicArn"],
        "cloudwatch": alarm_arn(user.id, "an alarm:a/b"),
        "events": user.events.put_rule(**rule)["RuleArn"],
    }


def listed(tagging, **request):
    pages = paged(tagging, "get_resources", "ResourceTagMappingList", **request)
    return sorted(it["ResourceARN"] for page in pages for it in page)


def tags_of(user, arn):
    """Asks the service that owns the resource."""
    service = arn.split(":")[2]
    if service == "kms":
        tags = user.kms.list_resource_tags(KeyId=arn)["Tags"]
        return {it["TagKey"]: it["TagValue"] for it in tags}
    request = {"ResourceArn" if service == "sns" else "ResourceARN": arn}
    tags = getattr(user, service).list_tags_for_resource(**request)["Tags"]
    return {it["Key"]: it["Value"] for it in tags}


def mark(tagging, *arns):
    return tagging.tag_resources(ResourceARNList=arns, Tags=MARK)["FailedResourcesMap"]


def unmark(tagging, *arns):
    return tagging.untag_resources(ResourceARNList=arns, TagKeys=[*MARK])["FailedResourcesMap"]


def marked(tagging):
    return listed(tagging, TagFilters=[{"Key": key} for key in MARK])


def test_all_four_resource_types_are_listed(user, tagging, arns):
    untagged, everything = user.topic("untagged"), sorted(arns.values())
    assert listed(tagging, ResourcesPerPage=1) == everything
    assert listed(tagging, ResourceARNList=[*everything, untagged]) == everything
    for service, kind in TYPES.items():
        for name in (service, f"{service}:{kind}"):
            assert listed(tagging, ResourceTypeFilters=[name]) == [arns[service]]
    assert listed(tagging, ResourceTypeFilters=["events:event-bus"]) == []
    assert tagging.get_tag_values(Key="service")["TagValues"] == sorted(TYPES)
    user.sns.tag_resource(ResourceArn=untagged, Tags=[{"Key": "team", "Value": "red"}])
    assert tagging.get_tag_keys()["TagKeys"] == ["service", "team"]


def test_iam_resources_are_listed(user, tagging, arns):
    iam, tags = user.client("iam"), {"Tags": [{"Key": "team", "Value": "red"}]}
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user.id}})
    iam.create_user(UserName="untagged")
    # The order of these ARNs differs from that of the names, with or without their letter case.
    names = {"ann": "/z/", "Bob": "/", "eve": "/a/"}
    users = [iam.create_user(UserName=it, Path=names[it], **tags)["User"]["Arn"] for it in names]
    role = iam.create_role(RoleName="r", AssumeRolePolicyDocument=trust, **tags)
    managed = iam.create_policy(PolicyName="p", PolicyDocument=policy(allow("kms:*")), **tags)
    profile = iam.create_instance_profile(InstanceProfileName="i", **tags)
    provider = iam.create_open_id_connect_provider(Url="https://id.example.com", **tags)
    by_type = {
        "user": sorted(users),
        "role": [role["Role"]["Arn"]],
        "policy": [managed["Policy"]["Arn"]],
        "instance-profile": [profile["InstanceProfile"]["Arn"]],
        "oidc-provider": [provider["OpenIDConnectProviderArn"]],
    }
    of_iam = sorted(arn for found in by_type.values() for arn in found)
    for name, found in by_type.items():
        assert listed(tagging, ResourceTypeFilters=[f"iam:{name}"]) == found
    assert listed(tagging, ResourceTypeFilters=["iam"]) == of_iam
    assert listed(tagging, ResourceARNList=of_iam) == of_iam
    assert listed(tagging, TagFilters=[{"Key": "team"}]) == of_iam
    assert listed(tagging, ResourcesPerPage=1) == sorted([*of_iam, *arns.values()])
    assert tagging.get_tag_values(Key="team")["TagValues"] == ["red"]


def test_tags_are_changed_through_every_node(user, tagging, arns):
    for change, added in [(mark, MARK), (unmark, {})]:
        for _ in range(NODES):
            assert change(tagging, *arns.values()) == {}
        for service, arn in arns.items():
            assert tags_of(user, arn) == {"service": service} | added


def test_failures_are_reported_for_each_resource(user, other, tagging, arns):
    wrong = [
        user.doomed_key(),
        other.create_key()["KeyMetadata"]["Arn"],
        arns["sns"].replace(REGION, "eu-west-1"),
        arns["events"].replace(user.id, "999999999999"),
        "arn:aws:s3:::bucket",
    ]
    failures = mark(tagging, *wrong, arns["kms"])
    assert set(failures) == set(wrong)
    for failure in failures.values():
        assert 400 <= failure["StatusCode"] < 500
        assert failure["ErrorCode"] and failure["ErrorMessage"]
    assert marked(tagging) == [arns["kms"]]


def test_a_deleted_resource_has_the_error_code_that_cloud_custodian_skips(user, tagging):
    gone = [alarm_arn(user.id, "gone"), f"arn:aws:events:{REGION}:{user.id}:rule/gone"]
    codes = {arn: it["ErrorCode"] for arn, it in mark(tagging, *gone).items()}
    assert codes == dict.fromkeys(gone, "ResourceNotFoundException")


@pytest.mark.parametrize(("change", "verb"), [(mark, "Tag"), (unmark, "Untag")])
def test_a_change_needs_both_permissions(user, tagging, arns, change, verb):
    if change is unmark:
        mark(tagging, *arns.values())
    before = set(marked(tagging))
    general, own = f"tag:{verb}Resources", [f"{service}:{verb}Resource" for service in TYPES]

    def change_as(name, actions):
        return change(user.user(name, allow(actions)).client(SERVICE), *arns.values())

    with fails("AccessDeniedException"):
        change_as("ann", own)
    assert set(change_as("bob", general)) == set(arns.values())
    assert set(marked(tagging)) == before
    assert change_as("eve", [general, *own]) == {}
    assert set(marked(tagging)) == set(arns.values()) - before


def test_key_policies_and_tag_conditions_apply(user, tagging, arns):
    closed = user.key(Policy=policy(allow_account(user.id, "kms:PutKeyPolicy")))
    assert set(mark(tagging, closed)) == {closed}
    protected = {"StringEquals": {"aws:ResourceTag/service": ["kms", "sns"]}}
    deny = {"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": protected}
    ann = user.user("ann", allow("*"), deny).client(SERVICE)
    assert set(mark(ann, *arns.values())) == {arns["kms"], arns["sns"]}
    assert marked(tagging) == [arns["cloudwatch"], arns["events"]]


def test_each_service_records_the_change_under_the_caller(user, arns):
    mark(user.user("ann", allow("*")).client(SERVICE), *arns.values())
    trail, by_ann = user.client("cloudtrail"), {"AttributeKey": "Username", "AttributeValue": "ann"}

    def records(name):
        events = trail.lookup_events(LookupAttributes=[by_ann])["Events"]
        return [json.loads(it["CloudTrailEvent"]) for it in events if it["EventName"] == name]

    [call] = wait_until(lambda: records("TagResources"), "the record of the call")
    assert call["requestParameters"]["tags"] == MARK
    wait_until(lambda: len(records("TagResource")) == len(arns), "the records of the services")
    changes = [json.dumps(it["requestParameters"]) for it in records("TagResource")]
    for arn in arns.values():
        assert any(arn in it and MARK["maid_status"] in it for it in changes), arn
