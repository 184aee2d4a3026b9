"""Service Quotas, `meridian quota`, and the enforcement of quotas.

The virtual clock keeps a window of a request rate open until a test ends it.
"""

import collections
import concurrent.futures
import functools
import json
import pathlib
import time
from collections.abc import Callable, Iterator

import botocore.exceptions
import pytest
from botocore.client import BaseClient

from key_store_support import toml
from kms_checks import key_state, refused, wait_for_state
from monitored_accounts import Account
from operated_regions import (
    User,
    VirtualRegions,
    all_pages,
    allow,
    allow_account,
    new_key,
    node_client,
    policy,
    virtual_regions,
)
from own_deployment import REGION, Json, OwnDeployment, deployed, eventually, meridian
from processes import wait_until
from quota_commands import change_quota
from raw_wire import Wire
from scripted_proxy import CREDENTIAL, ScriptedProxy
from tls_files import certificate

SECOND_REGION = "eu-north-1"
KEYS, ALIASES, GRANTS, KEY_STORES = "L-C2F1777E", "L-340F62FB", "L-D594A657", "L-F33DCFEB"
SYMMETRIC, CREATE_KEY, ROTATIONS = "L-6E3AF000", "L-32B67F4A", "L-0E66C9C0"
EXCEEDED, THROTTLED = "LimitExceededException", "ThrottlingException"
ILLEGAL, NO_SUCH = "IllegalArgumentException", "NoSuchResourceException"
NODES = (1, 2, 3)
SetQuota = Callable[..., None]


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VirtualRegions]:
    folder = tmp_path_factory.mktemp("quotas")
    proxy = ScriptedProxy(certificate(folder / "proxy.pem", "*.xks.test"))
    stores = {"xks_proxies": [{"host": "a.xks.test"} | proxy.section]}
    (folder / "stores.toml").write_text(f"key_stores = {toml(stores)}")
    regions = f"{REGION},{SECOND_REGION}"
    with virtual_regions(folder, "--key-stores=stores.toml", regions=regions) as dev:
        yield dev
    proxy.shutdown()


@pytest.fixture
def kms(dev: VirtualRegions, account: str) -> BaseClient:
    return dev.client(account)


@pytest.fixture
def quotas(dev: VirtualRegions, account: str) -> BaseClient:
    return dev.client(account, service="service-quotas")


@pytest.fixture
def set_quota(dev: VirtualRegions, account: str) -> SetQuota:
    return functools.partial(change_quota, dev, account)


def named(code: str) -> Json:
    return {"ServiceCode": "kms", "QuotaCode": code}


def value(quotas: BaseClient, code: str) -> float:
    return quotas.get_service_quota(**named(code))["Quota"]["Value"]


def ask_for(quotas: BaseClient, code: str, desired: float) -> Json:
    answer = quotas.request_service_quota_increase(**named(code), DesiredValue=desired)
    return answer["RequestedQuota"]


def admitted(call: Callable[[], object], count: int) -> int:
    """Calls `count` times, and returns how often that was not throttled."""
    throttled = 0
    for _ in range(count):
        try:
            call()
        except botocore.exceptions.ClientError as error:
            assert error.response["Error"]["Code"] == THROTTLED
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 400
            throttled += 1
    return count - throttled


def encrypting(kms: BaseClient, key: str) -> Callable[[], Json]:
    return lambda: kms.encrypt(KeyId=key, Plaintext=b"text")


def test_the_defaults_are_those_of_aws(
    dev: VirtualRegions, account: str, quotas: BaseClient
) -> None:
    assert [it["ServiceCode"] for it in quotas.list_services()["Services"]] == ["kms"]
    listed = quotas.list_service_quotas(ServiceCode="kms")["Quotas"]
    by_code = {quota["QuotaCode"]: quota for quota in listed}
    expected = {KEYS: 100_000, ALIASES: 50, GRANTS: 50_000, KEY_STORES: 10, CREATE_KEY: 5}
    assert {code: by_code[code]["Value"] for code in expected} == expected
    assert not by_code[ROTATIONS]["Adjustable"] and "Period" not in by_code[KEYS]
    quota = quotas.get_service_quota(**named(SYMMETRIC))["Quota"]
    assert quota == by_code[SYMMETRIC]
    assert quota["QuotaArn"] == f"arn:aws:servicequotas:{REGION}:{account}:kms/{SYMMETRIC}"
    assert quota["Period"] == {"PeriodValue": 1, "PeriodUnit": "SECOND"}
    resource = quota["UsageMetric"]["MetricDimensions"]["Resource"]
    assert (resource, quota["Value"]) == ("CryptographicOperationsSymmetric", 100_000)
    assert value(dev.client(account, SECOND_REGION, "service-quotas"), SYMMETRIC) == 10_000
    assert quotas.list_service_quotas(**named(KEYS))["Quotas"] == [by_code[KEYS]]
    for call in (quotas.list_service_quotas, quotas.list_aws_default_service_quotas):
        found = all_pages(call, "Quotas", "NextToken", ServiceCode="kms", MaxResults=20)
        assert [len(page) for page in found[:2]] == [20, 20]
        assert [quota["QuotaCode"] for page in found for quota in page] == list(by_code)


def test_dev_approves_at_once_for_one_account_and_region(
    dev: VirtualRegions, account: str, quotas: BaseClient
) -> None:
    request = ask_for(quotas, ALIASES, 60)
    assert (request["Status"], request["DesiredValue"]) == ("APPROVED", 60)
    assert json.loads(request["Requester"])["callerArn"] == f"arn:aws:iam::{account}:root"
    stored = quotas.get_requested_service_quota_change(RequestId=request["Id"])
    assert stored["RequestedQuota"] == request
    assert value(quotas, ALIASES) == 60
    default = quotas.get_aws_default_service_quota(**named(ALIASES))["Quota"]
    assert default["Value"] == 50
    assert default["QuotaArn"] == f"arn:aws:servicequotas:{REGION}::kms/{ALIASES}"
    assert default in quotas.list_aws_default_service_quotas(ServiceCode="kms")["Quotas"]
    for place in (("9" + account[1:], REGION), (account, SECOND_REGION)):
        other = dev.client(*place, service="service-quotas")
        assert value(other, ALIASES) == 50
        assert other.list_requested_service_quota_change_history()["RequestedQuotas"] == []
        with refused(NO_SUCH):
            other.get_requested_service_quota_change(RequestId=request["Id"])


def test_the_history_is_filtered_and_paged(dev: VirtualRegions, quotas: BaseClient) -> None:
    made = []
    for code, desired in [(ALIASES, 60), (CREATE_KEY, 7.5), (ALIASES, 70)]:
        made.insert(0, ask_for(quotas, code, desired))
        dev.advance("1s")
    history = quotas.list_requested_service_quota_change_history
    by_quota = quotas.list_requested_service_quota_change_history_by_quota
    member = "RequestedQuotas"
    assert all_pages(history, member, "NextToken", MaxResults=2) == [made[:2], made[2:]]
    assert history(ServiceCode="kms", Status="APPROVED")[member] == made
    assert history(Status="PENDING")[member] == []
    assert by_quota(**named(ALIASES))[member] == made[::2]


def test_wrong_requests_are_refused(quotas: BaseClient) -> None:
    for code, desired in [(ALIASES, 50), (ALIASES, 60.5), (ALIASES, 1e11), (ROTATIONS, 100)]:
        with refused(ILLEGAL):
            ask_for(quotas, code, desired)
    with refused(NO_SUCH):
        value(quotas, "L-00000000")
    with refused(NO_SUCH):
        quotas.list_service_quotas(ServiceCode="ec2")
    with refused(ILLEGAL):
        quotas.list_service_quotas(ServiceCode="kms", MaxResults=101)
    with refused("InvalidPaginationTokenException"):
        quotas.list_service_quotas(ServiceCode="kms", NextToken="damaged")
    assert quotas.list_requested_service_quota_change_history()["RequestedQuotas"] == []


def test_a_permission_can_name_one_quota(dev: VirtualRegions, account: str) -> None:
    arn = f"arn:aws:servicequotas:{REGION}:{account}:kms/{ALIASES}"
    quotas = User(dev.client, account, "ann", allow("servicequotas:*", arn)).client(
        "service-quotas"
    )
    request = ask_for(quotas, ALIASES, 60)
    for call in (
        lambda: ask_for(quotas, GRANTS, 60_000),
        lambda: value(quotas, GRANTS),
        lambda: quotas.list_service_quotas(ServiceCode="kms"),
        lambda: quotas.get_requested_service_quota_change(RequestId=request["Id"]),
        quotas.list_requested_service_quota_change_history,
        quotas.list_services,
    ):
        with refused("AccessDeniedException"):
            call()


def test_only_the_deletion_of_a_key_frees_its_place(
    dev: VirtualRegions, account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    """S-8-22, S-8-23 and S-8-24."""
    set_quota(KEYS, 3)
    kms.describe_key(KeyId="alias/aws/s3")
    keys = [new_key(kms) for _ in range(3)]
    kms.disable_key(KeyId=keys[0])
    kms.schedule_key_deletion(KeyId=keys[1], PendingWindowInDays=7)
    with refused(EXCEEDED):
        kms.create_key()
    kms.describe_key(KeyId="alias/aws/ebs")
    new_key(dev.client(account, SECOND_REGION))
    new_key(dev.client("9" + account[1:]))
    dev.advance("8d")
    eventually(kms.create_key)
    with refused(EXCEEDED):
        kms.create_key()


def test_a_replica_counts_in_its_own_region(
    dev: VirtualRegions, account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    set_quota(KEYS, 1, SECOND_REGION)
    there = dev.client(account, SECOND_REGION)
    first, second = (new_key(kms, MultiRegion=True) for _ in range(2))
    replica = kms.replicate_key(KeyId=first, ReplicaRegion=SECOND_REGION)["ReplicaKeyMetadata"]
    wait_for_state(there, replica["Arn"], "Enabled")
    with refused(EXCEEDED):
        there.create_key()
    with refused(EXCEEDED):
        kms.replicate_key(KeyId=second, ReplicaRegion=SECOND_REGION)
    assert len(there.list_keys()["Keys"]) == 1
    ask_for(dev.client(account, SECOND_REGION, "service-quotas"), KEYS, 2)
    kms.replicate_key(KeyId=second, ReplicaRegion=SECOND_REGION)


def test_aliases_are_limited_for_each_key(
    kms: BaseClient, quotas: BaseClient, set_quota: SetQuota
) -> None:
    """S-8-25."""
    set_quota(ALIASES, 2)
    full, other = new_key(kms), new_key(kms)
    for name, key in [("alias/a", full), ("alias/b", full), ("alias/c", other)]:
        kms.create_alias(AliasName=name, TargetKeyId=key)
    with refused(EXCEEDED):
        kms.create_alias(AliasName="alias/d", TargetKeyId=full)
    with refused(EXCEEDED):
        kms.update_alias(AliasName="alias/c", TargetKeyId=full)
    assert kms.describe_key(KeyId="alias/c")["KeyMetadata"]["Arn"] == other
    kms.update_alias(AliasName="alias/a", TargetKeyId=full)
    ask_for(quotas, ALIASES, 3)
    kms.update_alias(AliasName="alias/c", TargetKeyId=full)


@pytest.mark.slow
def test_a_raised_quota_allows_more_than_the_default(kms: BaseClient, quotas: BaseClient) -> None:
    ask_for(quotas, ALIASES, 51)
    key = new_key(kms)
    for number in range(51):
        kms.create_alias(AliasName=f"alias/{number}", TargetKeyId=key)
    with refused(EXCEEDED):
        kms.create_alias(AliasName="alias/last", TargetKeyId=key)


def test_grants_are_limited_for_each_key(
    dev: VirtualRegions, account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    """S-8-27."""
    set_quota(GRANTS, 2)
    key, grantee = new_key(kms), f"arn:aws:iam::{account}:root"
    grant = {"GranteePrincipal": grantee, "RetiringPrincipal": grantee, "Operations": ["Decrypt"]}
    of_service = dev.client(f"{account}@ec2.amazonaws.com").create_grant(KeyId=key, **grant)
    own = kms.create_grant(KeyId=key, **grant)
    for remove, made in [(kms.retire_grant, own), (kms.revoke_grant, of_service)]:
        with refused(EXCEEDED):
            kms.create_grant(KeyId=key, **grant)
        remove(KeyId=key, GrantId=made["GrantId"])
        kms.create_grant(KeyId=key, **grant)
    kms.create_grant(KeyId=new_key(kms), **grant)


def test_key_stores_are_limited(kms: BaseClient, set_quota: SetQuota) -> None:
    def create(name: str) -> str:
        return kms.create_custom_key_store(
            CustomKeyStoreName=name,
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint="https://a.xks.test",
            XksProxyUriPath=f"/{name}/kms/xks/v1",
            XksProxyAuthenticationCredential=CREDENTIAL,
        )["CustomKeyStoreId"]

    set_quota(KEY_STORES, 1)
    first = create("first")
    with refused(EXCEEDED):
        create("second")
    kms.delete_custom_key_store(CustomKeyStoreId=first)
    create("second")


@pytest.mark.parametrize(
    ("quota", "method", "parameters"),
    [
        ("DisableKey", "disable_key", {}),
        ("DescribeKey", "describe_key", {}),
        (SYMMETRIC, "encrypt", {"Plaintext": b"text"}),
    ],
)
def test_denied_requests_do_not_use_up_a_rate(
    account: str, kms: BaseClient, set_quota: SetQuota, quota: str, method: str, parameters: Json
) -> None:
    ann = Account(kms.meta.endpoint_url, account).user("ann")
    request = parameters | {"KeyId": new_key(kms)}
    set_quota(quota, 2)
    for _ in NODES:
        with refused("AccessDeniedException"):
            getattr(ann.kms, method)(**request)
    assert admitted(lambda: getattr(kms, method)(**request), 4) == 2


def test_rates_apply_only_when_an_operator_sets_them(
    dev: VirtualRegions, account: str, kms: BaseClient, quotas: BaseClient, set_quota: SetQuota
) -> None:
    key = new_key(kms)
    assert admitted(lambda: kms.disable_key(KeyId=key), 7) == 7
    ask_for(quotas, CREATE_KEY, 6)
    assert admitted(kms.create_key, 7) == 7
    set_quota("CreateKey", 2)
    dev.advance("1s")
    assert admitted(kms.create_key, 6) == 2
    assert len(kms.list_keys()["Keys"]) == 10
    assert admitted(dev.client(account, SECOND_REGION).create_key, 3) == 3
    meridian("quota", "reset", CREATE_KEY, "--account", account, *dev.place())
    assert admitted(kms.create_key, 6) == 6


def test_a_small_rate_is_exact_over_three_nodes(
    dev: VirtualRegions, kms: BaseClient, set_quota: SetQuota
) -> None:
    key = new_key(kms)
    signing = new_key(kms, KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    blob = encrypting(kms, key)()["CiphertextBlob"]
    set_quota(SYMMETRIC, 4)
    for _ in range(2):
        dev.advance("1s")
        assert admitted(encrypting(kms, key), 9) == 4
    for call in (
        lambda: kms.decrypt(CiphertextBlob=blob),
        lambda: kms.generate_data_key(KeyId=key, KeySpec="AES_256"),
        lambda: kms.generate_random(NumberOfBytes=1),
    ):
        assert admitted(call, 1) == 0
    kms.sign(KeyId=signing, Message=b"text", SigningAlgorithm="ECDSA_SHA_256")
    kms.describe_key(KeyId=key)


def test_a_fractional_rate_has_a_longer_window(
    dev: VirtualRegions, kms: BaseClient, set_quota: SetQuota
) -> None:
    set_quota("ListKeys", 0.5)
    assert admitted(kms.list_keys, 3) == 1
    seconds = []
    for _ in range(4):
        dev.advance("1s")
        seconds.append(admitted(kms.list_keys, 3))
    assert seconds in ([0, 1, 0, 1], [1, 0, 1, 0])
    set_quota("ListKeys", 0)
    dev.advance("1h")
    assert admitted(kms.list_keys, 3) == 0


def test_the_account_of_the_caller_is_charged(
    dev: VirtualRegions, account: str, kms: BaseClient, set_quota: SetQuota
) -> None:
    other = "9" + account[1:]
    other_kms, shared = dev.client(other), policy(allow_account(account), allow_account(other))
    own_key, other_key = new_key(kms, Policy=shared), new_key(other_kms, Policy=shared)
    set_quota(SYMMETRIC, 2)
    assert admitted(encrypting(other_kms, own_key), 4) == 4
    assert admitted(encrypting(kms, other_key), 4) == 2
    assert admitted(encrypting(kms, own_key), 1) == 0


def test_enforced_rates_include_the_changes_of_one_key(
    tmp_path: pathlib.Path, account: str
) -> None:
    with virtual_regions(tmp_path, "--enforce-rates", "--nodes-per-region=1") as dev:
        kms, quotas = dev.client(account), dev.client(account, service="service-quotas")
        key, other = new_key(kms), new_key(kms)
        assert admitted(kms.create_key, 5) == 3
        ask_for(quotas, CREATE_KEY, 7)
        dev.advance("1s")
        assert admitted(kms.create_key, 9) == 7
        denied = User(dev.client, account, "ann").client()
        with refused("AccessDeniedException"):
            denied.enable_key(KeyId=key)
        # Each of the two operations stays below its own rate.
        for change in [kms.disable_key, kms.enable_key] * 2 + [kms.disable_key]:
            change(KeyId=key)
        with refused(THROTTLED):
            kms.enable_key(KeyId=key)
        assert key_state(kms, key) == "Disabled"
        kms.disable_key(KeyId=other)
        dev.advance("1s")
        kms.enable_key(KeyId=key)


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnDeployment]:
    with deployed(tmp_path_factory.mktemp("nodes"), nodes=3, start=False) as own:
        for node in NODES:
            own.configure("[quotas]\nenforce_rates = true", node)
        own.start(*NODES)
        yield own


@pytest.fixture(scope="module")
def own_account(own: OwnDeployment) -> str:
    return "--account=" + node_client(own, "sts").get_caller_identity()["Account"]


def listed(own: OwnDeployment, *flags: str) -> Json:
    return json.loads(meridian("quota", "list", "--json", own.socket(), *flags))


def test_on_nodes_a_request_waits_for_an_operator(own: OwnDeployment, own_account: str) -> None:
    quotas = node_client(own, "service-quotas", 2)
    aliases = ask_for(quotas, ALIASES, 60)
    grants = ask_for(quotas, GRANTS, 60_000)
    assert aliases["Status"] == "PENDING" and value(quotas, ALIASES) == 50
    with refused("ResourceAlreadyExistsException"):
        ask_for(quotas, ALIASES, 70)
    assert {it["id"] for it in listed(own)["requests"]} == {aliases["Id"], grants["Id"]}
    assert aliases["Id"] in meridian("quota", "list", own.socket(3))
    for node, request, decision, status, expected in [
        (1, aliases, "approve", "APPROVED", 60),
        (3, grants, "deny", "DENIED", 50_000),
    ]:
        meridian("quota", decision, request["Id"], own.socket(node))
        stored = quotas.get_requested_service_quota_change(RequestId=request["Id"])
        assert stored["RequestedQuota"]["Status"] == status
        assert value(quotas, request["QuotaCode"]) == expected
        meridian("quota", "approve", request["Id"], own.socket(), fails=f"already {status}")
    overview = listed(own)
    assert overview["requests"] == []
    assert [(it["code"], it["value"], it["default"]) for it in overview["quotas"]] == [
        (ALIASES, 60, 50)
    ]
    # An approval does not lower what an operator has set in the meantime.
    request = ask_for(quotas, ALIASES, 70)
    meridian("quota", "set", ALIASES, 80, own_account, own.socket(2))
    meridian("quota", "approve", request["Id"], own.socket())
    assert value(quotas, ALIASES) == 80
    for _ in range(2):
        meridian("quota", "reset", ALIASES, own_account, own.socket(3))
        assert value(quotas, ALIASES) == 50
    assert "All quotas are at their defaults" in meridian("quota", "list", own.socket())


def test_wrong_commands_change_nothing(own: OwnDeployment, own_account: str) -> None:
    before = listed(own, own_account)
    for name, given, error in [
        ("CreateKeys", 1, "CreateKeys"),
        (KEYS, 1.5, "whole number"),
        (KEYS, "many", "must be a number"),
        (SYMMETRIC, "NaN", "must be"),
        (SYMMETRIC, 0.0001, "0.001"),
        (ROTATIONS, 100, "not adjustable"),
    ]:
        meridian("quota", "set", name, given, own_account, own.socket(), fails=error)
    meridian("quota", "deny", "absent", own.socket(), fails="no request absent")
    assert listed(own, own_account) == before


def test_an_account_can_store_256_mib_by_default(own: OwnDeployment, own_account: str) -> None:
    quotas = listed(own, own_account)["quotas"]
    assert [it["value"] for it in quotas if it["code"] == "L-MERIDIAN1"] == [256]


def test_nodes_enforce_rates_if_configured(own: OwnDeployment, own_account: str) -> None:
    assert all(quota["enforced"] for quota in listed(own, own_account)["quotas"])
    kms = own.kms(2)
    wait_until(lambda: admitted(kms.describe_custom_key_stores, 6) < 6, "a throttled request")


@pytest.mark.timed
@pytest.mark.parametrize("nodes", [(2, 2, 2), (1, 2, 3)], ids=["one node", "all nodes"])
def test_a_shared_rate_is_kept_within_ten_percent(
    own: OwnDeployment, own_account: str, nodes: tuple[int, ...]
) -> None:
    rate, seconds = 100, 5
    meridian("quota", "set", SYMMETRIC, rate, own_account, own.socket())
    request = {"KeyId": new_key(own.kms()), "Plaintext": "AA=="}
    key, secret = own.access_key
    # Windows are whole seconds. The leader divides the quota before the first counted one.
    first = int(time.time()) + 2

    def load(node: int) -> collections.Counter[int]:
        wire, statuses = Wire(own.url(node)), collections.Counter()
        while (now := time.time()) < first + seconds:
            status, answer = wire.call("Encrypt", request, key=key, secret=secret)
            assert status == 200 or answer["__type"] == THROTTLED, answer
            statuses[status] += now >= first
        wire.close()
        return statuses

    try:
        with concurrent.futures.ThreadPoolExecutor(2 * len(nodes)) as pool:
            statuses = sum(pool.map(load, nodes * 2), collections.Counter())
    finally:
        meridian("quota", "reset", SYMMETRIC, own_account, own.socket())
    assert statuses.total() > 1.2 * rate * seconds, "the load is too low"
    assert statuses[200] == pytest.approx(rate * seconds, rel=0.1)
