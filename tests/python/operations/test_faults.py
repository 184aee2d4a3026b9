"""Faults in `meridian dev`: their effects, the command, the HTTP API and the Python fixture."""

import contextlib
import datetime
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import botocore.exceptions
import pytest
from meridian_kms import Cluster, MeridianError

from aws_clients import client
from gateway_process import Load, http
from own_deployment import eventually, meridian
from own_regions import EU, US, error_of
from processes import wait_until


@pytest.fixture(scope="module")
def shared():
    with Cluster([US, EU], nodes_per_region=3, virtual_clock=False) as cluster:
        yield cluster


@pytest.fixture
def local(shared):
    yield shared
    shared.faults.clear()
    for region in (US, EU):
        eventually(shared.kms(region).create_key)


def leaders(cluster):
    regions = json.loads(http(f"{cluster.endpoint_url}/readyz")[1])["regions"]
    return [node["node"] for node in regions[0]["nodes"] if node["leader"]]


@pytest.mark.parametrize(
    ("fault", "of_kms", "of_iam"),
    [
        ({"kind": "error"}, "KMSInternalException", "ServiceFailure"),
        (
            {"kind": "error", "code": "dependencytimeoutexception"},
            "DependencyTimeoutException",
            "ServiceUnavailable",
        ),
        ({"kind": "throttle"}, "ThrottlingException", "Throttling"),
    ],
)
def test_errors_have_the_codes_of_their_service(local, fault, of_kms, of_iam):
    with local.faults.during(**fault, region=US, operations=["ListKeys", "ListUsers"]) as added:
        assert error_of(local.kms().list_keys) == of_kms
        assert error_of(local.client("iam").list_users) == of_iam
        assert error_of(local.kms().list_aliases) is None
        assert error_of(local.kms(EU).list_keys) is None
    assert local.faults.hits(added) == 2
    assert error_of(local.kms().list_keys) is None


def test_a_seed_repeats_the_share(local):
    kms = local.kms()

    def errors():
        with local.faults.during("throttle", share="50%", seed=7):
            return [error_of(lambda: kms.generate_random(NumberOfBytes=1)) for _ in range(40)]

    first = errors()
    assert 10 < first.count(None) < 30 and errors() == first


def test_a_lost_response_leaves_its_change(local):
    key_id = local.kms().create_key()["KeyMetadata"]["KeyId"]
    with (
        local.faults.during("lose-response"),
        pytest.raises(botocore.exceptions.ConnectionClosedError),
    ):
        local.kms().disable_key(KeyId=key_id)
    assert local.kms().describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"] == "Disabled"


def test_a_request_hangs_until_the_fault_is_cleared(local):
    done = []
    request = threading.Thread(target=lambda: done.append(local.kms().list_keys()))
    with local.faults.during("hang") as fault:
        request.start()
        wait_until(lambda: local.faults.hits(fault), "the request")
        assert done == []
    request.join()
    assert done


def test_a_stopped_region_refuses_and_a_frozen_one_hangs(local):
    impatient = client(local.endpoint_url, US, timeout=0.5)
    with local.faults.during("stop", target=US):
        assert error_of(impatient.list_keys) == "ServiceUnavailableException"
        assert http(f"{local.endpoint_url}/readyz")[0] == 503
        local.kms(EU).create_key()
    with (
        local.faults.during("freeze", target=US),
        pytest.raises(botocore.exceptions.ReadTimeoutError),
    ):
        impatient.list_keys()


@pytest.mark.parametrize("kind", ["stop", "freeze"])
def test_a_halted_leader_is_replaced_without_a_failed_encrypt(local, kind):
    key_id = local.kms().create_key()["KeyMetadata"]["KeyId"]
    [former] = wait_until(lambda: leaders(local), "a leader")
    with Load(local.kms(), key_id) as load, local.faults.during(kind, target=f"{US}/leader"):
        assert local.faults.active()[0]["fault"]["target"] == former
        wait_until(lambda: set(leaders(local)) - {former}, "another leader")
        load.await_more()
    assert former not in leaders(local)


def test_a_partition_holds_changes_back_until_it_expires(local):
    key_id = local.kms().create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    eventually(lambda: local.kms().replicate_key(KeyId=key_id, ReplicaRegion=EU))

    def has_arrived():
        return eventually(lambda: local.kms(EU).get_key_rotation_status(KeyId=key_id))[
            "KeyRotationEnabled"
        ]

    assert not has_arrived()
    local.faults.add(
        "partition", between=[US], one_way=True, duration=datetime.timedelta(seconds=2)
    )
    local.kms().enable_key_rotation(KeyId=key_id)
    wait_until(has_arrived, "the change")
    assert local.faults.active() == []


def test_the_benchmark_measures_a_delay_and_knows_its_share(local, tmp_path):
    endpoint = f"--endpoint={local.endpoint_url}"
    added = meridian("fault", "add", "delay", "--between", US, EU, "--time=40ms", endpoint)
    assert f"delay {US} and {EU}, 40ms" in added
    files = [f"--out={tmp_path}/lag.json", f"--report={tmp_path}/lag.html"]
    credentials = ["--access-key=test", "--secret-key=test"]
    meridian("bench", "replication", f"--to={EU}", "--key-count=2", endpoint, *files, *credentials)
    lags = json.loads((tmp_path / "lag.json").read_text())["results"]["lags"]
    [usable] = [it for it in lags if it["measure"] == "call until Enabled"]
    assert usable["latency"]["p50_us"] > usable["limit_us"] == 40_000
    page = (tmp_path / "lag.html").read_text()
    assert f"40 ms to {EU}" in page and "A new replica is usable in" in page and "src=" not in page
    [listed] = json.loads(meridian("fault", "list", "--json", endpoint))["faults"]
    assert listed["hits"] > 0
    assert meridian("fault", "clear", listed["id"], endpoint) == "No faults are active.\n"


def test_a_fail_back_waits_for_new_material(local):
    def primary():
        key = eventually(lambda: local.kms().describe_key(KeyId=key_id))["KeyMetadata"]
        return key["MultiRegionConfiguration"]["PrimaryKey"]["Region"]

    def rotates():
        with contextlib.suppress(botocore.exceptions.ClientError):
            return local.kms(EU).rotate_key_on_demand(KeyId=key_id)
        return None

    socket = f"--socket={local.data_dir}/admin.sock"
    key_id = local.kms().create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    eventually(lambda: local.kms().replicate_key(KeyId=key_id, ReplicaRegion=EU))
    eventually(lambda: local.kms(EU).encrypt(KeyId=key_id, Plaintext=b"usable"))
    meridian("region", "promote", f"--region={EU}", f"--key-id={key_id}", "--yes", socket)
    wait_until(lambda: primary() == EU, "the promotion")
    with local.faults.during("delay", between=[US], time="500ms"), ThreadPoolExecutor() as pool:
        eventually(lambda: local.kms(EU).rotate_key_on_demand(KeyId=key_id))
        fail_back = pool.submit(meridian, "region", "fail-back", f"--to={US}", socket)
        wait_until(lambda: fail_back.done() or rotates(), "a second rotation")
        assert "1 primary key " in fail_back.result()
    assert primary() == US


def test_iam_follows_the_home(local):
    socket = f"--socket={local.data_dir}/admin.sock"
    meridian("region", "promote", f"--region={EU}", "--identities", "--yes", socket)
    local.client("iam").create_user(UserName="after-the-move")
    assert http(f"{local.endpoint_url}/readyz/home")[0] == 200


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ({"kind": "explode"}, "unknown variant"),
        ({"kind": "stop", "target": "sa-east-1"}, f"not one of the Regions {US}, {EU}"),
        ({"kind": "stop", "target": f"{US}/4"}, "doesn't know a node"),
        ({"kind": "hang", "duration": "5 weeks"}, "a number and a unit"),
        ({"kind": "hang", "colour": "red"}, "unknown field"),
        ({"kind": "hang", "share": 0.2}, "share: invalid type"),
    ],
)
def test_a_wrong_fault_changes_nothing(shared, fault, message):
    with pytest.raises(MeridianError, match=message):
        shared.faults.add(**fault)
    assert shared.faults.active() == []


def test_web_pages_cause_no_faults(shared):
    url, fault = f"{shared.endpoint_url}/faults", b'{"kind":"error"}'
    for origin in ("https://example.com", "http://localhost:3000", "null"):
        for method in ("POST", "DELETE", "OPTIONS"):
            assert http(url, method, fault, {"Origin": origin})[0] == 403
    assert shared.faults.active() == []
    meridian("fault", "clear", "1234", f"--endpoint={shared.endpoint_url}", fails="no fault 1234")


@pytest.mark.parametrize(
    ("time", "expected"), [("0.5s", "500ms"), (datetime.timedelta(microseconds=400), "1ms")]
)
def test_a_short_time_is_never_rounded_to_zero(local, time, expected):
    with local.faults.during("hang", time=time, random_seed=7):
        [listed] = local.faults.active()
    assert (listed["fault"]["time"], listed["fault"]["seed"]) == (expected, 7)
    with pytest.raises(MeridianError, match="whole number of milliseconds"):
        local.faults.add("hang", time="0.4ms")


def test_the_fixture_advances_the_clock_by_a_fraction_of_a_second():
    with Cluster() as cluster:
        read = ("clock", "advance", "0s", "--json", f"--data-dir={cluster.data_dir}")
        before = json.loads(meridian(*read))["nowMs"]
        cluster.advance_clock(seconds=0.25)
        assert json.loads(meridian(*read))["nowMs"] == before + 250
