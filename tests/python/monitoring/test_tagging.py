"""The Resource Groups Tagging API, in both of its protocols."""

from collections.abc import Iterator

import botocore.config
import botocore.session
import pytest
from botocore.client import BaseClient

from kms_checks import refused
from local_cluster import REGIONS, LocalCluster
from operated_regions import ClientFor, User, all_pages, allow, new_key

SERVICE = "resourcegroupstaggingapi"
TOKEN = "PaginationToken"
MAPPINGS = "ResourceTagMappingList"
INVALID = "InvalidParameterException"
CONTENT_TYPES = {"json": "application/x-amz-json-1.1", "smithy-rpc-v2-cbor": "application/cbor"}


@pytest.fixture(scope="module", params=CONTENT_TYPES)
def tagging_for(request: pytest.FixtureRequest, cluster: LocalCluster) -> Iterator[ClientFor]:
    """Makes clients whose model offers only one protocol."""
    session = botocore.session.Session()
    session.get_service_model(SERVICE).metadata["protocols"] = [request.param]
    config = botocore.config.Config(parameter_validation=False)
    answered = set()

    def note(parsed: dict, **_: object) -> None:
        answered.add(parsed["ResponseMetadata"]["HTTPHeaders"]["content-type"])

    session.register("after-call", note)
    yield lambda key, region=REGIONS[0], secret="test": session.create_client(
        SERVICE,
        region,
        endpoint_url=cluster.gateway,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        config=config,
    )
    assert answered <= {CONTENT_TYPES[request.param]}


@pytest.fixture
def tagging(tagging_for: ClientFor, account: str) -> BaseClient:
    return tagging_for(account)


def tagged_key(kms: BaseClient, **tags: str) -> str:
    return new_key(kms, Tags=[{"TagKey": key, "TagValue": value} for key, value in tags.items()])


def resources(tagging: BaseClient, **request: object) -> dict[str, dict[str, str]]:
    answer = tagging.get_resources(**request)
    assert answer[TOKEN] == ""
    return {
        it["ResourceARN"]: {tag["Key"]: tag["Value"] for tag in it["Tags"]}
        for it in answer[MAPPINGS]
    }


def test_only_tagged_keys_are_listed_with_their_current_tags(
    kms: BaseClient, tagging: BaseClient
) -> None:
    assert resources(tagging) == {}
    first, second = tagged_key(kms, team="Zürich", empty=""), new_key(kms)
    assert resources(tagging) == {first: {"team": "Zürich", "empty": ""}}
    kms.tag_resource(KeyId=second, Tags=[{"TagKey": "stage", "TagValue": "test"}])
    kms.untag_resource(KeyId=first, TagKeys=["team", "empty"])
    assert resources(tagging) == {second: {"stage": "test"}}
    assert tagging.get_tag_keys()["TagKeys"] == ["stage"]


def test_a_key_must_match_all_filters_and_one_value_of_each(
    kms: BaseClient, tagging: BaseClient
) -> None:
    red = tagged_key(kms, team="red", stage="live")
    blue = tagged_key(kms, team="blue", stage="test")
    bare = tagged_key(kms, team="")
    team, live = {"Key": "team"}, {"Key": "stage", "Values": ["live"]}
    for filters, expected in [
        ([team], {red, blue, bare}),
        ([team | {"Values": []}], {red, blue, bare}),
        ([team | {"Values": ["red", "blue"]}], {red, blue}),
        ([team | {"Values": [""]}], {bare}),
        ([team, live], {red}),
        ([team | {"Values": ["blue"]}, live], set()),
        ([team | {"Values": ["RED", "re"]}], set()),
        ([{"Key": "Team"}], set()),
    ]:
        assert set(resources(tagging, TagFilters=filters)) == expected, filters
    assert resources(tagging, TagFilters=[live]) == {red: {"team": "red", "stage": "live"}}


def test_keys_are_selected_by_type_or_arn(kms: BaseClient, tagging: BaseClient) -> None:
    first, second = tagged_key(kms, team="red"), tagged_key(kms, team="blue")
    for types in (["kms"], ["kms:key"], ["s3", "kms:key"]):
        assert set(resources(tagging, ResourceTypeFilters=types)) == {first, second}
    assert resources(tagging, ResourceTypeFilters=["ec2:instance"]) == {}
    assert set(resources(tagging, ResourceARNList=[second, "arn:aws:s3:::bucket"])) == {second}


def test_tag_keys_and_values_are_listed_once(kms: BaseClient, tagging: BaseClient) -> None:
    for tags in ({"team": "red", "stage": "live"}, {"team": "red"}, {"team": "blue"}):
        tagged_key(kms, **tags)
    assert tagging.get_tag_keys()["TagKeys"] == ["stage", "team"]
    assert tagging.get_tag_values(Key="team")["TagValues"] == ["blue", "red"]
    assert tagging.get_tag_values(Key="other")["TagValues"] == []


def test_pages_have_each_key_once(kms: BaseClient, tagging: BaseClient) -> None:
    keys = [tagged_key(kms, team="red") for _ in range(5)]
    tagged_key(kms, team="blue")
    red = [{"Key": "team", "Values": ["red"]}]
    found = all_pages(tagging.get_resources, MAPPINGS, TOKEN, TagFilters=red, ResourcesPerPage=2)
    assert [len(page) for page in found] == [2, 2, 1]
    assert sorted(it["ResourceARN"] for page in found for it in page) == sorted(keys)


def test_a_token_outlasts_the_tags_of_its_key(kms: BaseClient, tagging: BaseClient) -> None:
    for _ in range(3):
        tagged_key(kms, team="red")
    _, second, third = resources(tagging)
    token = tagging.get_resources(ResourcesPerPage=1)[TOKEN]
    kms.untag_resource(KeyId=second, TagKeys=["team"])
    assert list(resources(tagging, PaginationToken=token)) == [third]


@pytest.mark.slow
def test_many_tags_are_paged(kms: BaseClient, tagging: BaseClient) -> None:
    names = [f"tag-{number:04}" for number in range(1050)]
    for first in range(0, len(names), 50):
        tagged_key(kms, **dict.fromkeys(names[first : first + 50], ""))
    assert all_pages(tagging.get_tag_keys, "TagKeys", TOKEN) == [names[:1000], names[1000:]]
    found = all_pages(tagging.get_resources, MAPPINGS, TOKEN, TagsPerPage=500)
    assert [sum(len(it["Tags"]) for it in page) for page in found] == [500, 500, 50]


def test_other_accounts_and_regions_see_nothing(
    kms: BaseClient, account: str, tagging_for: ClientFor
) -> None:
    keys = [tagged_key(kms, team="red") for _ in range(2)]
    foreign = tagging_for("9" + account[1:])
    for client in (foreign, tagging_for(account, REGIONS[1])):
        assert resources(client) == resources(client, ResourceARNList=keys) == {}
        assert client.get_tag_keys()["TagKeys"] == []
        assert client.get_tag_values(Key="team")["TagValues"] == []
    token = tagging_for(account).get_resources(ResourcesPerPage=1)[TOKEN]
    with refused(INVALID):
        foreign.get_resources(PaginationToken=token)
    with refused(INVALID):
        tagging_for(account).get_resources(PaginationToken=token, TagFilters=[{"Key": "team"}])


def test_each_operation_needs_its_permission(
    kms: BaseClient, account: str, client_for: ClientFor, tagging_for: ClientFor
) -> None:
    tagged_key(kms, team="red")
    user = User(client_for, account, "ann", allow(["tag:GetTagKeys", "kms:*"]))
    tagging = tagging_for(user.access_key, secret=user.secret)
    assert tagging.get_tag_keys()["TagKeys"] == ["team"]
    with refused("AccessDeniedException"):
        tagging.get_resources()
    with refused("AccessDeniedException"):
        tagging.get_tag_values(Key="team")


def test_wrong_and_unsupported_requests_are_refused(kms: BaseClient, tagging: BaseClient) -> None:
    key = tagged_key(kms, team="red")
    assert set(resources(tagging, TagFilters=[{"Key": "team"}] * 50, ResourcesPerPage=100)) == {key}
    for request in [
        {"ResourcesPerPage": 101},
        {"TagsPerPage": 99},
        {"TagFilters": [{"Key": "team"}] * 51},
        {"TagFilters": [{"Key": "team", "Values": ["red"] * 21}]},
        {"ResourceARNList": [key], "TagFilters": [{"Key": "team"}]},
        {"IncludeComplianceDetails": True},
        {TOKEN: "damaged"},
    ]:
        with refused(INVALID):
            tagging.get_resources(**request)
    with refused(INVALID):
        tagging.get_tag_values()
    with refused("UnknownOperationException"):
        tagging.get_compliance_summary()


def test_one_request_changes_up_to_20_resources(kms: BaseClient, tagging: BaseClient) -> None:
    keys, tags = [new_key(kms) for _ in range(21)], {"Team": "Zürich", "empty": ""}
    for wrong in (keys, []):
        with refused(INVALID):
            tagging.tag_resources(ResourceARNList=wrong, Tags=tags)
        with refused(INVALID):
            tagging.untag_resources(ResourceARNList=wrong, TagKeys=["Team"])
    assert tagging.tag_resources(ResourceARNList=keys[:20], Tags=tags)["FailedResourcesMap"] == {}
    assert resources(tagging) == dict.fromkeys(keys[:20], tags)
    bucket = "arn:aws:s3:::bucket"
    answer = tagging.untag_resources(ResourceARNList=[bucket, *keys[1:20]], TagKeys=list(tags))
    assert list(answer["FailedResourcesMap"]) == [bucket]
    assert resources(tagging) == {keys[0]: tags}
