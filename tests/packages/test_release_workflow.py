"""What the GitHub workflows trust, and the release's last step with a mock of `gh`."""

import os
import re
import subprocess

import yaml

from support import ROOT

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
    workflow = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())
    script = MOCK + workflow["jobs"]["draft"]["steps"][-1]["run"]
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
