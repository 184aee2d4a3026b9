"""The gallery: no broken application passes, no correct one fails, and a probe leaves no doubt.

Each application times its own outages, and the report must agree with it.
"""

import concurrent.futures
import json
import re
import sys
import typing

import pytest
from meridian_kms import Cluster

import chaos_runs
from local_cluster import free_ports
from own_regions import EU, US

GALLERY = chaos_runs.EXAMPLES / "mistakes"
LIMIT_SECONDS = 3
PASSED, FAILED, INCONCLUSIVE = "passed", "failed", "inconclusive"


def fault(kind, seconds=5):
    return f'{{ at = "2s", fault = {{ kind = "{kind}", target = "{US}", for = "{seconds}s" }} }}'


STOP = fault("stop")
RESTART = f'{fault("error", 9)}, {{ at = "3s", restart = true }}'


class Case(typing.NamedTuple):
    """What the requests alone show about a broken application."""

    result: str
    pattern: str | None
    words: str
    steps: str = STOP


BROKEN = {
    "one_region": Case(FAILED, "one_region", f"Encrypt was sent only to {US}."),
    "long_timeout": Case(FAILED, "long_timeout", f"for a response from {US}.", fault("freeze")),
    "long_retries": Case(FAILED, "long_retries", f"before it went to {EU}."),
    "throttling": Case(FAILED, "throttled", "ThrottlingException", fault("throttle")),
    "unhandled_reset": Case(FAILED, "one_region", "Encrypt was down for", fault("reset")),
    "reads_stay": Case(INCONCLUSIVE, "left_behind", f"while Encrypt worked in {EU}."),
    "key_arn": Case(FAILED, "foreign_arn", f"Decrypt in {EU} was called with a key ARN from {US}."),
    "missing_alias": Case(FAILED, "missing_alias", "alias/orders-"),
    "alias_typo": Case(FAILED, "missing_alias", "GenerateDataKey stopped working"),
    "missing_grant": Case(FAILED, "missing_permission", "grants"),
    "single_region_key": Case(FAILED, "single_region_key", "re-encrypt"),
    "missing_replica": Case(FAILED, "missing_replica", f"ReplicateKey for {EU}"),
    "disabled_replica": Case(FAILED, "unusable_replica", "DisabledException"),
    "region_in_context": Case(FAILED, "changed_context", "encryption context"),
    "sts_in_one_region": Case(INCONCLUSIVE, "sts_in_one_region", "STS endpoint"),
    "multi_keyring": Case(INCONCLUSIVE, "left_behind", "Encrypt may have been down"),
    "split_alias": Case(FAILED, "stranded_data", f"s can be opened only in {EU}."),
    "write_only_standby": Case(FAILED, "stranded_data", f"s can be opened only in {US}."),
    "plaintext_fallback": Case(FAILED, None, "was stopped, and exited with code 1"),
    "dead_worker": Case(INCONCLUSIVE, None, "a part of the application may have stopped"),
    "round_robin": Case(INCONCLUSIVE, None, "Encrypt may have been down"),
    "start_in_one_region": Case(FAILED, None, "the application exited with code 1", RESTART),
}
CORRECT = {
    "correct_two_regions_at_once": INCONCLUSIVE,
    "correct_local_verify": INCONCLUSIVE,
    "correct_rare_data_key": PASSED,
    "correct_last_data_key": INCONCLUSIVE,
    "correct_first_region_first": PASSED,
    "correct_health_check": INCONCLUSIVE,
    "correct_copy_in_each_region": INCONCLUSIVE,
    "correct_regional_canaries": INCONCLUSIVE,
    "correct_second_attempt": PASSED,
    "correct_forged_tokens": PASSED,
    "correct_lasting_session": INCONCLUSIVE,
    "correct_cached_secret": INCONCLUSIVE,
}


def run(folder, name, version, judge):
    steps = BROKEN[name].steps if name in BROKEN else STOP
    scenario = f"""
        duration = "{12 if steps == RESTART else 8}s"
        steps = [{steps}]
        limits = {{ application = "{LIMIT_SECONDS}s" }}
    """
    application = [sys.executable, GALLERY / f"{name}.py", version]
    port = free_ports(1)
    options = [f"--probe=http://127.0.0.1:{port}", "--check=true"] if judge == "probe" else []
    variables = {"PORT": str(port)} if options else {}
    with Cluster([US, EU], virtual_clock=False) as cluster:
        options.append(f"--endpoint={cluster.endpoint_url}")
        return chaos_runs.run(
            folder, scenario, *options, application=application, variables=variables
        )


@pytest.fixture(scope="module")
def reports(request, tmp_path_factory):
    """The runs mostly wait, so those of all selected tests overlap."""
    runs = [
        it.callspec.params["case"] for it in request.session.items if "reports" in it.fixturenames
    ]
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        yield {it: pool.submit(run, tmp_path_factory.mktemp(it[0]), *it) for it in runs}
        pool.shutdown(cancel_futures=True)


def cases(names, version, judge, usual=None):
    """Those that aren't `usual` run only with --long."""
    marks = {it: () if usual is None or it in usual else pytest.mark.long for it in names}
    return [pytest.param((it, version, judge), id=f"{it}-{judge}", marks=marks[it]) for it in names]


def steady_result(report):
    """A busy machine can lower the rate of requests, which is a reason for doubt."""
    is_only_slow = report["result"] == INCONCLUSIVE and not chaos_runs.steady_doubts(report)
    return PASSED if is_only_slow else report["result"]


def assert_the_outage_is_right(report):
    own_clock = json.loads(report["application"]["output"].splitlines()[-1])
    headline = chaos_runs.rto_ms(report, "application", None, None) / 1000
    outage, wait = max(own_clock["outages"].values()), max(own_clock["waits"].values())
    tolerance = max(0.3, 0.1 * outage)
    # The two times differ only if a busy machine has delayed a successful job even longer.
    assert outage - tolerance <= headline <= wait + tolerance


@pytest.mark.timed
@pytest.mark.parametrize("case", cases(BROKEN, "broken", "requests"))
def test_the_requests_give_a_broken_application_away(reports, case):
    expected, report = BROKEN[case[0]], reports[case].result()
    assert report["result"] == expected.result, report["verdict"]
    explanations = [f"{it['finding']} {it['advice']}" for it in report["mistakes"]]
    assert expected.words in " ".join([report["verdict"], *explanations])
    if expected.pattern:
        assert report["mistakes"][0]["pattern"] == expected.pattern
    if expected.pattern not in (None, "stranded_data"):
        assert_the_outage_is_right(report)


@pytest.mark.timed
@pytest.mark.parametrize(
    "case", cases(BROKEN, "broken", "probe", ["reads_stay", "long_timeout", "dead_worker"])
)
def test_a_broken_application_fails_with_a_probe(reports, case):
    report = reports[case].result()
    assert report["result"] == FAILED, report["verdict"]
    # The first never gets as far as a successful call, and the second loses its log in the restart.
    if case[0] not in ("alias_typo", "start_in_one_region"):
        assert_the_outage_is_right(report)


@pytest.mark.timed
@pytest.mark.parametrize("case", cases(CORRECT, "", "requests"))
def test_the_requests_never_condemn_a_correct_application(reports, case):
    report = reports[case].result()
    assert CORRECT[case[0]] in (report["result"], steady_result(report)), report["verdict"]
    assert all("--probe" in it["advice"] or "--check" in it["advice"] for it in report["doubts"])


@pytest.mark.timed
@pytest.mark.parametrize(
    "case",
    [
        *cases(
            BROKEN,
            "fixed",
            "requests",
            ["long_timeout", "split_alias", "write_only_standby", "dead_worker"],
        ),
        *cases(BROKEN, "fixed", "probe", ["start_in_one_region"]),
        *cases(CORRECT, "", "probe", ["correct_local_verify", "correct_copy_in_each_region"]),
    ],
)
def test_an_application_passes(reports, case):
    report = reports[case].result()
    assert (steady_result(report), report["mistakes"]) == (PASSED, []), report["verdict"]
    if case[0] != "start_in_one_region":
        assert_the_outage_is_right(report)


def test_every_application_is_tested_and_listed():
    names = {file.stem for file in GALLERY.glob("*.py")} - {"gallery"}
    assert names == {*BROKEN, *CORRECT}
    guide = (chaos_runs.EXAMPLES.parent / "guides/failover-mistakes.md").read_text()
    assert [name for name in names if f"mistakes/{name}.py" not in guide] == []
    listed = re.findall(r"^\| \[(\w+)\.py\].*\| `(\w+)` \|$", guide, re.MULTILINE)
    assert set(listed) == {(name, case.pattern) for name, case in BROKEN.items() if case.pattern}
