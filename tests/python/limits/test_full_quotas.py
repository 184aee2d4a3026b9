"""Operations stay within the caps with 100,000 keys, and with 50,000 grants on one key."""

import concurrent.futures
import itertools

import pytest

import worst_inputs as worst
from capped_nodes import Bystander, capped_node
from largest_requests import Cases
from signed_calls import CONSOLE
from worst_inputs import QUOTA_REACHED, TOO_COMPLEX

KEYS = 100_000
GRANTS = 50_000
GRANT_QUOTA = "L-D594A657"


@pytest.fixture
def node(tmp_path):
    with capped_node(tmp_path) as node:
        bystander = Bystander(node)
        yield node
        bystander.assert_served()


def for_each_number(count, create):
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(create, range(count)))


def cases_of(node, caller, *services):
    return [Cases(node, caller, service, is_full=True) for service in services]


@pytest.mark.long
def test_an_account_with_all_its_keys(node):
    caller = node.new_account()

    def create(number):
        tags = [{"TagKey": "number", "TagValue": str(number)}]
        caller.call("kms", "CreateKey", Description=worst.name(200, number), Tags=tags)

    for_each_number(KEYS, create)
    kms, tagging, console = cases_of(node, caller, "kms", "resourcegroupstaggingapi", CONSOLE)
    kms.run("CreateKey", QUOTA_REACHED)
    assert len(kms.run("ListKeys")["Keys"]) == 1000
    assert tagging.run("GetTagKeys")["TagKeys"] == ["number"]
    assert len(tagging.run("GetTagValues", Key="number")["TagValues"]) == 1000
    found = tagging.run("GetResources", TagFilters=[{"Key": "number", "Values": ["7"]}])
    [key] = [resource["ResourceARN"] for resource in found["ResourceTagMappingList"]]
    assert len(tagging.run("GetResources", ResourceARNList=[key])["ResourceTagMappingList"]) == 1
    assert len(console.run("SearchKeys", Text=worst.name(200, 7))["Keys"]) == 1
    assert console.run("SearchKeys", WithCounts=True)["Keys"]
    kms.run_each("Encrypt", "DisableKey", "ScheduleKeyDeletion", KeyId=key)


@pytest.mark.parametrize("count", [300, pytest.param(GRANTS, marks=pytest.mark.long)])
def test_a_key_with_all_its_grants(node, count):
    owner = node.new_account()
    node.region.command("quota", "set", GRANT_QUOTA, count, f"--account={owner.account}")
    grantee = owner.new_user("user")
    policy = "arn:aws:iam::aws:policy/AdministratorAccess"
    owner.call("iam", "DetachUserPolicy", UserName="user", PolicyArn=policy)
    key = owner.new_key(MultiRegion=True)
    principal = owner.arn("iam", "user/user")
    grant = {"KeyId": key, "GranteePrincipal": principal, "Operations": ["Encrypt"]}
    grant |= {"Name": "same-name", "RetiringPrincipal": principal}
    # Each grant needs 7 of the same 19 pairs and one of its own, so no index can rule it out early.
    shared = worst.names(19, 5)
    choices = list(itertools.combinations(shared, 7))

    def context(number):
        return dict.fromkeys(choices[number], "v") | {"number": str(number)}

    def create(number):
        constraints = {"EncryptionContextSubset": context(number)}
        return owner.call("kms", "CreateGrant", Constraints=constraints, **grant)

    for_each_number(count, create)
    kms, iam, console = cases_of(node, owner, "kms", "iam", CONSOLE)
    [granted] = cases_of(node, grantee, "kms")
    kms.run("CreateGrant", QUOTA_REACHED, **grant)
    granted.run("Encrypt", KeyId=key, EncryptionContext=context(count - 1))
    overlapping = dict.fromkeys(worst.names(750, 5), "v")
    granted.run("Encrypt", TOO_COMPLEX, KeyId=key, EncryptionContext=overlapping)
    token = create(count - 1)["GrantToken"]
    matching = overlapping | context(count - 1)
    granted.run("Encrypt", KeyId=key, EncryptionContext=matching, GrantTokens=[token])
    with node.cpu_cap(2, "50 repeated grants and status requests"):
        for number in range(50):
            create(number)
            owner.call(CONSOLE, "DescribeKeyStatus", KeyId=key)
    assert kms.run("ListRetirableGrants", RetiringPrincipal=principal, Limit=100)["Truncated"]
    listed = kms.run("ListGrants", KeyId=key, GranteePrincipal=principal, Limit=100)["Grants"]
    request = {"principal": principal, "action": "kms:Encrypt", "key": key}
    assert not console.run("ExplainAccess", Simulation=request)["allowed"]
    simulation = {"ActionNames": ["kms:Encrypt"], "ResourceArns": [key]}
    iam.run("SimulatePrincipalPolicy", PolicySourceArn=principal, **simulation)
    kms.run("RevokeGrant", KeyId=key, GrantId=listed[0]["GrantId"])
    kms.run_each("DisableKey", "ScheduleKeyDeletion", KeyId=key)
