"""What the GitHub workflows trust, and the release's last step with a mock of `gh`."""

import os
import re
import subprocess

import yaml

from support import ROOT

WORKFLOWS = {it.name: yaml.safe_load(it.read_text()) for it in ROOT.glob(".github/workflows/*")}
RELEASE_JOBS = WORKFLOWS["release.yml"]["jobs"]

# Keeps each release's title as a line in a file. Like gh, it keeps a draft whose uploads failed.
MOCK = """
gh() {
    local action=$2
    if [ "$action" = view ]; then test -e titles; return; fi
    while [ "$1" != --title ]; do shift; done
    if [ "$action" = edit ]; then echo "$2" > titles; return; fi
    echo "$2" >> titles
    return "$UPLOAD_STATUS"
}
"""


def create_draft(directory, upload_status=0):
    """Returns the step's exit code, and the titles of all releases."""
    script = MOCK + RELEASE_JOBS["draft"]["steps"][-1]["run"]
    variables = {"PATH": os.environ["PATH"], "GITHUB_REF_NAME": "v1.2.3"}
    variables["UPLOAD_STATUS"] = str(upload_status)
    done = subprocess.run(["bash", "-ec", script], cwd=directory, env=variables, check=False)
    return done.returncode, (directory / "titles").read_text().splitlines()


def test_a_rerun_does_not_create_a_second_draft(tmp_path):
    assert create_draft(tmp_path) == (0, ["Meridian 1.2.3"])
    assert create_draft(tmp_path) == (1, ["Meridian 1.2.3"])


def test_a_draft_with_missing_files_says_so(tmp_path):
    assert create_draft(tmp_path, upload_status=1) == (1, ["INCOMPLETE, do not publish"])


def test_other_peoples_actions_are_pinned_to_commits():
    """Whoever controls an action's repository can move its tags."""
    text = "".join(file.read_text() for file in (ROOT / ".github").rglob("*.y*ml"))
    actions = re.findall(r"\buses: *(.*)", text)
    assert actions
    for action in actions:
        assert re.fullmatch(r"\./\S+|[\w./-]+@[0-9a-f]{40} # v[\d.]+", action)


def test_only_jobs_that_build_nothing_have_secrets_or_may_write():
    privileged = []
    for name, workflow in WORKFLOWS.items():
        assert workflow["permissions"] == {"contents": "read"}, name
        assert "secrets" not in str(workflow.get("env")), name
        for job, settings in workflow["jobs"].items():
            if "secrets" in str(settings) or settings.keys() & {"environment", "permissions"}:
                privileged.append((name, job))
                assert not re.search(r"cargo|rustup|\.ci/|\./\.github", str(settings)), job
    assert privileged == [("release.yml", "sign"), ("release.yml", "draft")]


def test_the_job_with_the_key_runs_only_the_signing_script():
    steps = RELEASE_JOBS["sign"]["steps"]
    (script,) = [it["run"] for it in steps if "run" in it]
    assert re.fullmatch(r'packaging/sign-release\.sh \S+ "[^" ]+"', script)
    actions = {it["uses"].partition("@")[0]: it for it in steps if "uses" in it}
    assert "secrets" not in str(actions)
    assert actions.keys() == {
        "actions/checkout",
        "actions/download-artifact",
        "actions/upload-artifact",
        "sigstore/cosign-installer",
    }
    # In the checkout, a file from the build could replace the script.
    assert actions["actions/download-artifact"]["with"]["path"].startswith("${{ runner.temp }}/")
