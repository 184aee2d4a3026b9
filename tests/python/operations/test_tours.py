"""The pages about a local cluster as their reader tries them: every command, from top to bottom in one shell, with the results in their comments.

A result stands behind its command, or on a line of its own below it that begins with `# ...`; dots stand for anything.
A command fails only if its result is the name of an exception.
"""

import dataclasses
import os
import pathlib
import re
import subprocess
import sys

import pytest

from local_cluster import ANSI, LocalCluster, free_ports
from paths import ROOT
from soft_hsms import INSTALLED_MODULE, IS_INSTALLED, MODULE

PAGES = (ROOT / "docs/start/local-cluster.md", ROOT / "docs/guides/tour.md")
GATEWAY = "http://127.0.0.1:7600"
TLS_GATEWAY = "https://127.0.0.1:7643"
LEFT_OUT = {}
if not IS_INSTALLED:
    LEFT_OUT["Custom key stores"] = "SoftHSM is missing, which the tests of key stores report"
COMMAND_RESULT = re.compile(r"^(?P<command>[^#].*?) {2,}# (?P<result>.+)$")
ERROR_OF_CLI = re.compile(r"An error occurred \((\w+)\) when calling the \w+ operation: ")
# The fixture's cluster already has HTTPS and a virtual clock, so it stands in for each of these starts.
START_OF_CLUSTER = re.compile(r"meridian dev( --tls| --clock virtual)?")
END_OF_STEP = "~~~ end of step ~~~"
FAILED = "~~~ failed: "


@dataclasses.dataclass
class Step:
    """Commands, and what the last of them is said to answer."""

    script: str
    result: str = ""

    def check(self, output):
        """The commands did what the page says."""
        told = f"{self.script}\n{output}"
        assert output.count(FAILED) == ("Exception" in self.result or "exit code" in self.result), told
        said = ".*".join(re.escape(part.strip()) for part in self.result.split("..."))
        assert re.search(said, ERROR_OF_CLI.sub(r"\1: ", output), re.DOTALL), told


@pytest.fixture(scope="module")
def local(tmp_path_factory):
    """What `meridian dev --clock virtual` starts, with its data where commands look for them."""
    local = LocalCluster(tmp_path_factory.mktemp("readme"), "--clock", "virtual")
    local.start()
    yield local
    local.stop()


def run(local, steps):
    """Runs the steps in one shell, and checks each."""
    script = "\n".join(f"{step.script}\necho '{END_OF_STEP}'" for step in steps)
    places = [pathlib.Path(sys.executable).parent, pathlib.Path(os.environ["MERIDIAN_BIN"]).parent, os.environ["PATH"]]
    environment = {
        "PATH": ":".join(map(str, places)),
        "HOME": str(local.folder),
        "AWS_EC2_METADATA_DISABLED": "true",
        "NO_PROXY": "127.0.0.1",
    }
    # A tour removes the logs of its background processes at its end. The report of a failure shows the copies.
    on_failure = f'echo "{FAILED}exit code $?: $BASH_COMMAND"; cp --update ./*.log "$HOME" 2>/dev/null'
    done = subprocess.run(
        ["bash", "-c", f"set -o pipefail\ntrap '{on_failure}' ERR\n{script}"],
        env=environment, cwd=local.folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, timeout=900, check=False,
    )
    outputs = done.stdout.split(END_OF_STEP)
    for step, output in zip(steps, outputs, strict=False):
        step.check(output)
    assert len(outputs) == len(steps) + 1, done.stdout


def steps_of(lines):
    """The lines up to each result, with that result; then the rest."""
    waiting = []
    for line in lines:
        if line.startswith("# ... "):
            yield Step("\n".join(waiting), line.removeprefix("# ... "))
            waiting = []
        elif found := COMMAND_RESULT.match(line):
            yield Step("\n".join([*waiting, found["command"]]), found["result"])
            waiting = []
        else:
            waiting.append(line)
    yield Step("\n".join(waiting))


@pytest.mark.timed
def test_the_tours(local):
    sections = [section.split("\n", 1) for page in PAGES for section in page.read_text().split("\n## ")[1:]]
    assert LEFT_OUT.keys() <= dict(sections).keys()
    blocks = [
        block
        for heading, text in sections
        if heading not in LEFT_OUT
        for block in re.findall(r"^```sh\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    ]
    port = free_ports(3)
    lines = [
        line.replace(GATEWAY, local.gateway).replace(TLS_GATEWAY, local.tls_gateway)
        .replace(":7443", f":{port}").replace(":7650", f":{port + 1}").replace(INSTALLED_MODULE, MODULE)
        for block in blocks
        for line in block.splitlines()
    ]
    steps = list(steps_of(line for line in lines if not START_OF_CLUSTER.fullmatch(line)))
    assert len(steps) > 10
    run(local, steps)


def test_what_a_cluster_says_to_try(local):
    welcome = ANSI.sub("", local.log_path.read_text()).partition("Try it:")[2].partition("Ctrl-C")[0]
    commands = [line.strip() for line in welcome.splitlines() if line.startswith("  ")]
    assert [command.split()[0] for command in commands] == ["export", "aws", "aws", "aws", "meridian"]
    run(local, [Step("\n".join(commands))])
