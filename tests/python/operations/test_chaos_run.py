"""`meridian chaos run`: its figures, its verdict, and what it leaves behind."""

import contextlib
import itertools
import json
import os
import pathlib
import signal
import sys
import xml.etree.ElementTree

import pytest
from meridian_kms import Cluster

import chaos_runs
from chaos_runs import EXAMPLE_APPLICATIONS, EXAMPLES, ONE_REGION, python, rto_ms
from holding_relay import HoldingRelay
from own_deployment import meridian
from own_regions import EU, US, WEST
from processes import wait_until

BETWEEN_REGIONS = [
    "region-hangs",
    "region-isolated",
    "partial-partition",
    "slow-links",
    "throttled",
]
BUILT_IN = {*BETWEEN_REGIONS, "aws-outage", "region-lost", "leader-lost", "random"}

SHORT = """
duration = "4s"
[[steps]]
at = "500ms"
fault = { kind = "throttle", for = "500ms" }
"""


@pytest.fixture
def local():
    with Cluster([US, EU], virtual_clock=False) as cluster:
        cluster.flag = f"--endpoint={cluster.endpoint_url}"
        yield cluster


def has_ended(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "Z"
    return True


@pytest.mark.slow
def test_a_standby_that_is_not_ready_at_the_first_step_is_named(tmp_path):
    # The steps wait for the application's first request, so it can cut the standby off before.
    script = f"""
import json, os, subprocess, time, urllib.request, boto3
url = os.environ["MERIDIAN_ENDPOINT"]
fault = ["fault", "add", "partition", "--between", "{US}", "{WEST}", "--for=1m"]
subprocess.run([os.environ["MERIDIAN_BIN"], *fault, "--endpoint", url], check=True)
def is_protected():
    try:
        regions = json.load(urllib.request.urlopen(url + "/readyz"))["regions"]
    except urllib.error.HTTPError:  # on a busy machine, a node can be unready for a moment
        return True
    [nodes] = [it["nodes"] for it in regions if it["region"] == "{US}"]
    return any(node["failover"]["protected"] for node in nodes)
while is_protected():
    time.sleep(0.1)
while True:
    boto3.client("kms").list_keys()
"""
    scenario = SHORT.replace('at = "500ms"', 'at = "3s"')
    process = chaos_runs.start(tmp_path, scenario, "--failover", application=python(script))
    with process:
        lines = itertools.takewhile(lambda line: "throttle" not in line, process.stdout)
        before_the_step = "".join(lines)
        process.terminate()
        process.communicate()
    assert f"no Region is ready to take over from {US}" in before_the_step


def test_a_forced_promotion_in_a_partition_loses_changes(local, tmp_path):
    report = chaos_runs.run(tmp_path, chaos_runs.FORCED_PROMOTION, local.flag)
    chaos_runs.assert_changes_are_lost(report)
    page = (tmp_path / "chaos-report/report.html").read_text()
    assert "own IAM users, from" in page and f"{EU} was promoted by force at" in page
    assert local.client("iam").list_users()["Users"] == []
    keys = [it["KeyId"] for it in local.kms().list_keys()["Keys"]]
    states = {local.kms().describe_key(KeyId=it)["KeyMetadata"]["KeyState"] for it in keys}
    assert states <= {"PendingDeletion", "PendingReplicaDeletion"}


@pytest.mark.timed
def test_the_rto_agrees_with_an_independent_client(local, tmp_path):
    scenario = f"""
        duration = "9s"
        steps = [{{ at = "1s", fault = {{ kind = "stop", target = "{US}", for = "6s" }} }}]
        limits = {{ application = "2s", lost_changes = 0 }}
    """
    script = """if True:
        import boto3, botocore.config, contextlib, os, time
        kms = boto3.client("kms", config=botocore.config.Config(retries={"total_max_attempts": 1}))
        health = boto3.client("kms", "eu-west-1")
        while True:
            with contextlib.suppress(Exception):
                kms.encrypt(KeyId=os.environ["MERIDIAN_KEY_ID"], Plaintext=b"hello")
                print(time.monotonic(), flush=True)
            health.list_aliases()  # its successes must not count
            time.sleep(0.02)
    """
    report = chaos_runs.run(tmp_path, scenario, local.flag, application=python(script))
    times = list(map(float, report["application"]["output"].split()))
    gap_ms = 1000 * max(later - earlier for earlier, later in itertools.pairwise(times))
    assert gap_ms > 5900
    assert rto_ms(report, "probes", "cryptography", US) == pytest.approx(gap_ms, rel=0.1)
    assert rto_ms(report, "application", None, None) == pytest.approx(gap_ms, rel=0.1)
    assert report["verdict"].startswith("Failed: Encrypt was down for")


@pytest.mark.timed
def test_slow_reads_in_a_lagging_region_are_no_outage_of_changes(local, tmp_path):
    scenario = f"""
        duration = "9s"
        limits = {{ each_region = {{ shared_changes = "4s" }} }}
        [[steps]]
        at = "0s"
        fault = {{ kind = "partition", between = ["{US}", "{EU}"], for = "8s" }}
        [[steps]]
        at = "0s"
        fault = {{ kind = "hang", operations = ["GetKeyRotationStatus"], time = "1s", for = "8s" }}
    """
    assert chaos_runs.run(tmp_path, scenario, local.flag)["violations"] == []


@pytest.mark.slow
def test_endless_output_stays_text_and_a_hung_application_ends(local, tmp_path):
    script = r"""if True:
        import boto3, os, signal, sys
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        open("pid", "w").write(str(os.getpid()))
        boto3.client("kms").list_keys()
        while True:
            sys.stdout.buffer.write(b"<script>alert(1)</script> ]]> \x1b[31m\0\xff\n" * 1000)
    """
    report = chaos_runs.run(tmp_path, SHORT, local.flag, application=python(script))
    assert report["verdict"].startswith("Inconclusive: the application had to be killed")
    assert "so it may be hanging" in str(report["doubts"])
    assert has_ended((tmp_path / "pid").read_text())
    page = (tmp_path / "chaos-report/report.html").read_text()
    assert "&lt;script&gt;" in page and "<script" not in page and len(page) < 200_000
    suite = xml.etree.ElementTree.parse(tmp_path / "chaos-report/junit.xml").find("testsuite")
    assert suite.get("failures") == "0" and "<script>" in suite.findtext("system-out")
    errors = suite.findall("testcase/error")
    assert suite.get("errors") == str(len(errors)) and "Pass --probe" in errors[1].text


def test_a_crash_a_failed_command_and_a_fault_without_effect_fail(local, tmp_path):
    scenario = """
        duration = "1s"
        steps = [
            { at = "0s", fault = { kind = "error", operations = ["Sign"], for = "500ms" } },
            { at = "0s", command = ["sh", "-c", "echo no $AWS_REGION; exit 3"] },
        ]
    """
    script = "import boto3, os; boto3.client('kms').list_keys(); os.abort()"
    report = chaos_runs.run(tmp_path, scenario, local.flag, application=python(script))
    violations = "\n".join(report["violations"])
    assert report["verdict"].startswith("Failed: the application was terminated by signal")
    assert "`error, Sign` had no effect" in str(report["doubts"])
    assert f"exited with code 3: no {US}" in violations


def test_an_application_that_cannot_start_ends_the_run(local, tmp_path):
    report = chaos_runs.run(
        tmp_path, "leader-lost", local.flag, application=python("import absent")
    )
    assert report["steps"] == [] and "ModuleNotFoundError" in report["application"]["output"]


@pytest.mark.timed
@pytest.mark.parametrize(
    ("region", "verdict"),
    [(US, "Inconclusive: ListKeys may have been down for ≥"), (EU, "Inconclusive: no fault reached the application")],
)
def test_an_outage_until_the_end(local, tmp_path, region, verdict):
    scenario = f"""
        duration = "5s"
        steps = [{{ at = "1s", fault = {{ kind = "error", region = "{US}", for = "4s" }} }}]
    """
    script = f"""if True:
        import boto3, botocore.config, contextlib, time
        once = botocore.config.Config(retries={{"total_max_attempts": 1}})
        kms = boto3.client("kms", "{region}", config=once)
        boto3.client("kms", "{US}").list_aliases()  # not enough to depend on that Region
        failures = 0  # it gives up after 3 s, shortly before the fault ends
        while True:
            with contextlib.suppress(Exception):
                if failures < 60:
                    failures += 1
                    kms.list_keys()
                    failures = 0
            time.sleep(0.05)
    """
    assert (
        verdict
        in chaos_runs.run(tmp_path, scenario, local.flag, application=python(script))["verdict"]
    )


@pytest.mark.slow
def test_an_interrupted_run_undoes_its_promotion(local, tmp_path):
    scenario = chaos_runs.FORCED_PROMOTION.replace('"7s"', '"10m"')
    process = chaos_runs.start(tmp_path, scenario, local.flag)
    next(line for line in process.stdout if "primary keys" in line)
    process.send_signal(signal.SIGINT)
    chaos_runs.finish(tmp_path, process)
    status = json.loads(meridian("status", "--json", f"--socket={local.data_dir}/admin.sock"))
    assert {it["identityHome"] for it in status} == {US}


@pytest.mark.parametrize(
    "stop", [signal.SIGINT, pytest.param(signal.SIGHUP, marks=pytest.mark.long), signal.SIGKILL]
)
def test_a_stopped_run_leaves_no_fault_and_no_process(local, tmp_path, stop):
    time = "10m" if stop != signal.SIGKILL else "3s"
    scenario = f'[[steps]]\nat = "0s"\nfault = {{ kind = "stop", target = "{EU}", for = "{time}" }}'
    script = """if True:
        import boto3, os, subprocess
        child = subprocess.Popen(["sh", "-c", "trap '' TERM; exec sleep 600"])
        open("pids", "w").write(f"{os.getpid()} {child.pid} {os.getpgrp()}")
        boto3.client("kms").list_keys()
        child.wait()
    """
    process = chaos_runs.start(tmp_path, scenario, local.flag, application=python(script))
    wait_until(local.faults.active, "the fault", 60)
    os.kill(process.pid, stop)
    if stop != signal.SIGKILL:
        assert chaos_runs.finish(tmp_path, process)["verdict"] == "Inconclusive: the run was interrupted."
        assert local.faults.active() == []
    process.wait()
    pids = (tmp_path / "pids").read_text().split()
    wait_until(lambda: all(map(has_ended, pids)) and not local.faults.active(), "the end of all")


def test_a_fault_is_cleared_if_the_run_is_interrupted_before_it_knows_its_id(local, tmp_path):
    scenario = '[[steps]]\nat = "0s"\nfault = { kind = "throttle", for = "10m" }'
    script = """if True:
        import boto3, os, signal
        open("pid", "w").write(str(os.getpid()))
        boto3.client("kms").list_keys()
        signal.pause()
    """
    with HoldingRelay(local.endpoint_url, b"POST /faults ") as relay:
        flag = f"--endpoint={relay.url}"
        process = chaos_runs.start(tmp_path, scenario, flag, application=python(script))
        wait_until(local.faults.active, "the fault", 60)
        process.send_signal(signal.SIGINT)
        wait_until(lambda: has_ended((tmp_path / "pid").read_text()), "the interruption")
        relay.release.set()
        assert chaos_runs.finish(tmp_path, process)["verdict"] == "Inconclusive: the run was interrupted."
    assert local.faults.active() == []


@pytest.mark.parametrize(
    ("step", "message"),
    [
        ('fault = { kind = "explode" }', "line 3: unknown variant `explode`"),
        ('fault = { kind = "stop", target = "sa-east-1" }', "line 3: sa-east-1 is not one of"),
        ('fault = { kind = "hang", for = "3 days" }', 'line 3: "3 days" must be a number and'),
        ('command = ["no-such-program"]', "line 3: can't find an executable"),
    ],
)
def test_a_wrong_scenario_starts_nothing(tmp_path, step, message):
    file = tmp_path / "wrong.toml"
    file.write_text(f'\ufeff[[steps]]\r\nat = "1s"\r\n{step}\r\n')
    output = meridian("chaos", "run", file, f"--out={tmp_path}/report", fails=message)
    assert len(output.splitlines()) == 1 and list(tmp_path.iterdir()) == [file]


def test_the_scenario_of_the_guide_is_valid(tmp_path):
    guide = (EXAMPLES.parent / "guides/faults.md").read_text()
    (tmp_path / "own.toml").write_text(guide.split("```toml\n")[1].split("```")[0])
    meridian("chaos", "run", tmp_path / "own.toml", "--", "no-such-program", fails="find an executable")


def test_built_in_scenarios_are_listed():
    assert set(json.loads(meridian("chaos", "list", "--json"))) == BUILT_IN
    assert "[[steps]]" in meridian("chaos", "show", "random", "--random-seed=3")
    meridian("chaos", "run", "region_lost", fails="neither a file nor a built-in scenario (aws-outage")


@pytest.mark.timed
@pytest.mark.parametrize(
    ("scenario", "example"),
    [
        *((name, EXAMPLE_APPLICATIONS[0]) for name in BETWEEN_REGIONS),
        ("region-lost", EXAMPLE_APPLICATIONS[1]),
    ],
)
def test_an_example_survives_a_scenario_in_regions_of_one_node(tmp_path, scenario, example):
    with Cluster([US, WEST, EU], virtual_clock=False) as cluster:
        endpoint = f"--endpoint={cluster.endpoint_url}"
        application = [sys.executable, EXAMPLES / example]
        report = chaos_runs.run(tmp_path, scenario, endpoint, application=application)
    assert report["violations"] == []


@pytest.mark.timed
@pytest.mark.parametrize(
    "scenario",
    [
        "leader-lost",
        *(pytest.param(name, marks=pytest.mark.long) for name in [*BETWEEN_REGIONS, "random"]),
    ],
)
def test_the_example_survives_a_built_in_scenario(tmp_path, scenario):
    application = [sys.executable, EXAMPLES / EXAMPLE_APPLICATIONS[0]]
    assert chaos_runs.run(tmp_path, scenario, application=application)["violations"] == []


@pytest.mark.timed
@pytest.mark.long
def test_an_application_with_one_region_does_not_survive_its_loss(tmp_path):
    report = chaos_runs.run(tmp_path, "region-lost", application=python(ONE_REGION))
    assert report["verdict"].startswith("Failed: the application exited with code 1")
