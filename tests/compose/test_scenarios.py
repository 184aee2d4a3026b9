"""The examples of the guide for failover tests, against the containers."""

import json
import sys

import pytest

import chaos_runs
from chaos_runs import EXAMPLE_APPLICATIONS, EXAMPLES
from own_deployment import meridian


@pytest.fixture
def endpoint(deployment):
    return f"--endpoint={deployment.gateway()}"


@pytest.mark.parametrize("example", EXAMPLE_APPLICATIONS)
def test_an_example_survives_a_lost_region(endpoint, tmp_path, example):
    application = [sys.executable, EXAMPLES / example]
    report = chaos_runs.run(tmp_path, "region-lost", endpoint, application=application)
    assert report["violations"] == []


def test_an_application_without_a_second_region_does_not(endpoint, tmp_path):
    application = chaos_runs.python(chaos_runs.ONE_REGION)
    report = chaos_runs.run(tmp_path, "region-lost", endpoint, application=application)
    assert report["verdict"].startswith("Failed: the application exited with code 1")


def test_a_forced_promotion_in_a_partition_loses_changes(endpoint, tmp_path):
    report = chaos_runs.run(tmp_path, chaos_runs.FORCED_PROMOTION, endpoint)
    chaos_runs.assert_changes_are_lost(report)


def test_a_lost_leader(endpoint, tmp_path):
    assert chaos_runs.run(tmp_path, "leader-lost", endpoint)["violations"] == []


def test_steps_may_kill_containers(deployment, endpoint, tmp_path):
    nodes = [deployment.node("us-west-2", node) for node in (1, 2, 3)]
    scenario = f"""steps = [
        {{ at = "1s", command = {json.dumps(["docker", "kill", *nodes])} }},
        {{ at = "7s", command = {json.dumps(["docker", "start", *nodes])} }},
    ]"""
    report = chaos_runs.run(tmp_path, scenario, endpoint)
    assert report["violations"] == []
    assert chaos_runs.rto_ms(report, "probes", "cryptography", "us-west-2") > 4000


def test_the_benchmark_of_replication(endpoint, tmp_path):
    meridian(
        "fault", "add", "delay", "--between", "us-east-1", "eu-west-1", "--time=40ms", endpoint
    )
    options = [
        "--key-count=3",
        "--access-key=test",
        "--secret-key=test",
        f"--out={tmp_path}/lag.json",
    ]
    meridian("bench", "replication", *options, endpoint)
    meridian("fault", "clear", endpoint)
    results = json.loads((tmp_path / "lag.json").read_text())["results"]
    usable = {it["region"]: it for it in results["lags"] if it["measure"] == "call until Enabled"}
    assert results["errors"] == [] and usable["eu-west-1"]["latency"]["p50_us"] > 40_000
    assert [usable[region]["limit_us"] for region in ("eu-west-1", "us-west-2")] == [40_000, 0]
