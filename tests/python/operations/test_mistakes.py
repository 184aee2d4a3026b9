"""The gallery of multi-Region mistakes: broken applications fail, and fixed ones pass.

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
from own_regions import EU, US

GALLERY = chaos_runs.EXAMPLES / "mistakes"
LIMIT_SECONDS = 3
STOP, FREEZE = f'kind = "stop", target = "{US}"', f'kind = "freeze", target = "{US}"'
THROTTLE = f'kind = "throttle", region = "{US}"'


class Case(typing.NamedTuple):
    fault: str
    operation: str
    pattern: str
    words: str


CASES = {
    "one_region": Case(STOP, "Encrypt", "one_region", f"Encrypt was sent only to {US}."),
    "long_timeout": Case(FREEZE, "Encrypt", "long_timeout", f"for a response from {US}."),
    "long_retries": Case(STOP, "Encrypt", "long_retries", f"before it went to {EU}."),
    "throttling": Case(THROTTLE, "Encrypt", "throttled", "ThrottlingException"),
    "reads_stay": Case(STOP, "Decrypt", "left_behind", f"while Encrypt worked in {EU}."),
    "key_arn": Case(
        STOP,
        "Decrypt",
        "foreign_arn",
        f"Decrypt in {EU} was called with a key ARN from {US}. Pass the key ID, or no KeyId.",
    ),
    "missing_alias": Case(STOP, "GenerateDataKey", "missing_alias", "alias/orders-"),
    "missing_grant": Case(STOP, "Encrypt", "missing_permission", "grants"),
    "single_region_key": Case(STOP, "Decrypt", "single_region_key", "re-encrypt"),
    "missing_replica": Case(STOP, "Encrypt", "missing_replica", f"ReplicateKey for {EU}"),
    "disabled_replica": Case(STOP, "Encrypt", "unusable_replica", "DisabledException"),
    "region_in_context": Case(STOP, "Decrypt", "changed_context", "encryption context"),
    "sts_in_one_region": Case(STOP, "AssumeRole", "sts_in_one_region", "STS endpoint"),
}


def run(folder, name, version):
    scenario = f"""
        duration = "8s"
        steps = [{{ at = "1500ms", fault = {{ {CASES[name].fault}, for = "5s" }} }}]
        limits = {{ application = "{LIMIT_SECONDS}s" }}
    """
    application = [sys.executable, GALLERY / f"{name}.py", version]
    with Cluster([US, EU], virtual_clock=False) as cluster:
        endpoint = f"--endpoint={cluster.endpoint_url}"
        return chaos_runs.run(folder, scenario, endpoint, application=application)


@pytest.fixture(scope="module")
def reports(request, tmp_path_factory):
    """The runs mostly wait, so those of all selected tests overlap."""
    selected = [it for it in request.session.items if "reports" in it.fixturenames]
    runs = [(it.callspec.params["name"], it.callspec.params["version"]) for it in selected]
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        yield {it: pool.submit(run, tmp_path_factory.mktemp(it[0]), *it) for it in runs}
        pool.shutdown(cancel_futures=True)


@pytest.mark.timed
@pytest.mark.parametrize("version", ["broken", "fixed"])
@pytest.mark.parametrize("name", CASES)
def test_the_verdict_and_the_rto_are_right(reports, name, version):
    case, report = CASES[name], reports[name, version].result()
    own_clock = json.loads(report["application"]["output"].splitlines()[-1])
    headline = chaos_runs.rto_ms(report, "application", None, None) / 1000
    outage, wait = max(own_clock["outages"].values()), max(own_clock["waits"].values())
    tolerance = max(0.3, 0.1 * outage)
    # The two times differ only if a busy machine has delayed a successful call even longer. The
    # gateway sees that delay if it was in the cluster, but not if it was in the application.
    assert outage > 0 and outage - tolerance <= headline <= wait + tolerance
    if version == "fixed":
        assert (report["violations"], report["mistakes"]) == ([], [])
        assert chaos_runs.steady_remarks(report) == []
        return
    assert own_clock["outages"][case.operation] > LIMIT_SECONDS
    assert report["verdict"].startswith(f"Failed: {case.operation} ")
    assert report["operations"][0]["operation"] == case.operation
    [mistake] = report["mistakes"]
    assert mistake["pattern"] == case.pattern
    assert case.words in f"{mistake['finding']} {mistake['advice']}"


def test_every_application_is_tested_and_listed():
    names = {file.stem for file in GALLERY.glob("*.py")} - {"gallery"}
    assert names == set(CASES)
    guide = (chaos_runs.EXAMPLES.parent / "guides/failover-tests.md").read_text()
    assert [name for name in names if f"mistakes/{name}.py" not in guide] == []
    patterns = (chaos_runs.EXAMPLES.parent / "guides/faults.md").read_text()
    listed = re.findall(r"^\| `(\w+)` \|.*\| `(\w+)\.py` \|$", patterns, re.MULTILINE)
    assert set(listed) == {(case.pattern, name) for name, case in CASES.items()}
