"""`meridian chaos run` as a child process."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

from paths import ROOT

EXAMPLES = ROOT / "docs/examples"
EXAMPLE_APPLICATIONS = ["failover_boto3.py", "failover_encryption_sdk.py"]

ONE_REGION = """
import boto3, os, time
kms = boto3.client("kms")
while True:
    kms.encrypt(KeyId=os.environ["MERIDIAN_KEY_ID"], Plaintext=b"hello")
    time.sleep(0.05)
"""

FORCED_PROMOTION = """
duration = "7s"
[[steps]]
at = "1s"
fault = { kind = "partition", between = ["us-east-1"], for = "4s" }
[[steps]]
at = "3s"
promote = { region = "eu-west-1", from = "us-east-1" }
[[steps]]
at = "7s"
fail_back = "us-east-1"
"""


def python(script):
    return [sys.executable, "-c", script]


def start(folder, scenario, *options, application=(), program=None, variables=None):
    """`scenario` is a name, or the text of a file."""
    if "\n" in scenario:
        (folder / "scenario.toml").write_text(scenario)
        scenario = "scenario.toml"
    command = [program or os.environ["MERIDIAN_BIN"], "chaos", "run", scenario, *options]
    return subprocess.Popen(
        [*command, "--", *application],
        cwd=folder,
        env=os.environ | {"AWS_EC2_METADATA_DISABLED": "true"} | (variables or {}),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def finish(folder, process):
    """Returns the report."""
    try:
        print(process.communicate(timeout=180)[0])
    finally:
        process.kill()
    assert list(pathlib.Path(tempfile.gettempdir()).glob(f"meridian-dev-{process.pid}-*")) == []
    report = json.loads((folder / "chaos-report/report.json").read_text())
    assert process.returncode == {"passed": 0, "failed": 1, "inconclusive": 3}[report["result"]]
    assert report["passed"] == (process.returncode == 0)
    return report


def run(folder, *arguments, **settings):
    return finish(folder, start(folder, *arguments, **settings))


def rto_ms(report, source, work, region):
    selected = {"source": source, "work": work, "region": region}.items()
    [rto] = [it for it in report["rto"] if selected <= it.items()]
    return rto["ms"]


def assert_changes_are_lost(report):
    assert report["violations"] == []
    assert [it["work"] for it in report["rpo"] if it["lost"]] == ["shared_changes", "iam"]
    for loss in report["rpo"]:
        assert loss["lost"] < loss["acknowledged"]
        assert loss["ms"] >= 250 * loss["lost"] / 2  # two probes make a change every 250 ms
        assert loss["from_ms"] > report["steps"][0]["from_ms"] - 1000


def steady_doubts(report):
    """Leaves out the doubt about a lower rate of requests, which a busy machine can cause."""
    return [it["finding"] for it in report["doubts"] if "of its earlier rate" not in it["finding"]]
