"""What all commands have in common: JSON, flags in every position, questions and progress."""

import json
import os
import pty
import re
import subprocess

import pytest

from exit_codes import accepted_codes
from local_cluster import free_ports
from loopback_servers import Response, Server
from own_deployment import REGION, deployed, meridian, run
from processes import wait_until
from released_commands import Operator

SEEDED = "mrk-0123456789abcdef0123456789abcdef"


def value(*arguments):
    """Runs a command with --json in front. Its output must be one JSON value."""
    done = run("--json", *arguments)
    assert done.returncode in accepted_codes(arguments, None), done.stderr
    return json.loads(done.stdout)


def in_terminal(answer, *arguments):
    """Runs a command in a terminal in which `answer` is typed. Returns exit code and screen."""
    outer, inner = pty.openpty()
    with open(outer, "r+b", buffering=0) as terminal:
        process = subprocess.Popen(
            [os.environ["MERIDIAN_BIN"], *map(str, arguments)],
            stdin=inner,
            stdout=inner,
            stderr=inner,
        )
        os.close(inner)
        terminal.write(f"{answer}\n".encode())
        screen = b""
        try:
            while part := terminal.read(4096):
                screen += part
        except OSError:  # Linux reports the end of the output as an error
            pass
        return process.wait(60), screen.decode()


@pytest.fixture
def dev(tmp_path, monkeypatch, pytestconfig):
    """The URL of a local cluster, whose socket commands find without a flag."""
    monkeypatch.chdir(tmp_path)
    port = free_ports(3)
    line = (
        f"dev --listen=127.0.0.1:{port} --regions=us-east-1,eu-west-1 --nodes-per-region=1 "
        f"--clock=virtual --seed-file={pytestconfig.rootpath}/../../config/seed.toml"
    )
    with Operator().serving(line, "is ready"):
        yield f"http://127.0.0.1:{port}"


def test_commands_for_a_local_cluster_give_json(dev, monkeypatch):
    east, west = "--region=us-east-1", "--region=eu-west-1"
    assert value("health", f"--url={dev}/readyz") == {"url": f"{dev}/readyz", "isReady": True}
    assert {one["region"] for one in value("status")} == {"us-east-1", "eu-west-1"}
    [members] = value("member", east, "list")
    assert (members["leader"], len(members["nodes"])) == (1, 1)
    assert value(east, "config", "vpc-endpoints") == []
    assert value(east, "region", "renew-session-keys")["sessionKey"]
    assert value("clock", "advance", "500ms")["nowMs"] > 0
    report = value("bench", "replication", f"--endpoint={dev}", "--to=eu-west-1", "--key-count=1")
    assert report["results"]["errors"] == []
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    conformance = ["conformance", f"--endpoint={dev}", east]
    assert value(*conformance, "--only=GenerateRandom")["totals"]["differences"] == 0
    assert value(*conformance, "--list")[0].keys() == {"topic", "name"}
    assert value(*conformance, "--clean") == {"removed": 0}

    promote = [west, "region", "promote", "--from=us-east-1", "--dry-run"]
    wait_until(lambda: "us-east-1 is still connected" in run(*promote).stderr, "the warning")
    assert "advice: set [admin] require_approvals" in meridian(east, "status")
    assert "stopped" in value(east, "region", "stop")["message"]
    preview = value(west, "region", "remove", "us-east-1", "--dry-run")
    assert (preview["isPeer"], preview["isIdentityHome"]) == (True, True)
    mistyped = run(west, "region", "promote", "--from=us-east-2", "--dry-run")
    assert (mistyped.returncode, "no link to us-east-2" in mistyped.stderr) == (1, True)
    promoted = value(west, "region", "promote", f"--key-id={SEEDED}", "--yes")
    assert promoted["promoted"] == 1
    lost = value(west, "region", "lost-changes")
    assert (lost["lostChanges"]["count"], lost["lostIdentities"]["count"]) == (0, 0)
    assert value(east, "region", "start")["message"]


def test_the_status_is_a_table(dev):
    text = meridian("status")
    assert re.search(r"^REGION +LEADER +TERM +KEYS", text, re.MULTILINE), text
    assert re.search(r"^eu-west-1 +1 +\S+ +leader .* ok$", text, re.MULTILINE), text
    assert re.search(r"^us-east-1 +eu-west-1 +connected", text, re.MULTILINE), text


def test_commands_for_a_deployment_give_json(tmp_path):
    with deployed(tmp_path) as own:
        node, files, file = own.socket(), f"--directory={own.files}", tmp_path / "one.backup"
        key_id = own.message()["KeyId"].rpartition("/")[2]
        assert value(node, "approval", "protect-key", key_id)["isProtected"]
        operator = value("deployment", "add-operator", "second", files, f"--out={tmp_path}/second")
        signed = value(node, "approval", "sign", "set-quorum:1", f"--operator={operator['folder']}")
        assert signed["action"] == "set-quorum:1"
        assert value(node, "node", "reload")["message"]
        assert value("config", "check", own.config())["region"] == REGION
        assert value("deployment", "renew-certificates", files)["step"] == "renew"
        [slot] = value(f"--region={REGION}", "deployment", "slot", "list", files)["slots"]
        assert slot["name"] == "file"
        assert value(*own.init)["directory"] == str(own.files)

        checksum = value(node, "backup", "create", file)["checksum"]
        keys = [own.recovery_key, f"--root-key={own.file('root.key')}"]
        assert value("backup", "verify", file, *keys)["materialVersions"] == 1
        drill = value("backup", "drill", file, *keys)
        assert (drill["backup"]["checksum"], drill["decrypted"]) == (checksum, 1)
        late = run("--json", "backup", "drill", file, *keys, "--max-age=0s")
        assert (late.returncode, json.loads(late.stdout)["decrypted"]) == (1, 1)
        own.kill(1)
        trail = f"--audit-trail={own.file('data/audit')}"
        assert value("audit", "verify", trail)["records"] > 0
        restore = ["node", "restore", file, own.config(), own.recovery_key, "--replace-data"]
        restored = value(*restore, "--yes")
        assert restored["backup"]["checksum"] == checksum
        assert "may be missing" in restored["lostChanges"][0]
        own.start(1)
        assert own.status()["recovery"]["ticket"] == restored["ticket"]


def test_commands_that_destroy_something_ask_in_a_terminal(tmp_path):
    with deployed(tmp_path, 3) as own:
        node = own.socket()
        slot = ["deployment", "slot", f"--directory={own.files}", f"--region={REGION}"]
        meridian(*slot, "add", "file", "--name=spare")
        for command in (
            ["member", "remove", 3, node],
            ["member", "replace", 3, 4, f"--address={own.address(4)}", node],
            ["member", "add", 2, f"--address={own.address(4)}", node],
            ["node", "seal", node],
            ["node", "reset", own.config(3)],
            ["region", "renew-session-keys", node],
            ["region", "remove", "eu-west-1", node],
            ["region", "promote", f"--region={REGION}", "--all", node],
            [*slot, "remove", "spare"],
            [*slot, "add", "file", "--name=spare"],
        ):
            code, screen = in_terminal("no", *command)
            assert (code, "[yes/no]" in screen, "nothing was changed" in screen) == (1, True, True)
        assert len(own.status()["nodes"]) == 3
        assert "spare" in meridian(*slot, "list")

        assert in_terminal("yes", "member", "remove", 3, node)[0] == 0
        wait_until(lambda: len(own.status()["nodes"]) == 2, "the removal")


def test_progress_is_shown_only_in_a_terminal(tmp_path):
    with deployed(tmp_path) as own:
        drill = ["backup", "drill", own.backup("one.backup"), own.recovery_key, own.config()]
    assert "Opening the backup ..." in in_terminal("", *drill)[1]
    assert run(*drill).stderr == ""


def test_every_help_page_has_an_example():
    first = meridian("--help")
    assert re.findall(r"^(\w+):$", first, re.MULTILINE) == [
        *("Run", "Inspect", "Operate", "Recover", "Prepare", "Test"),
        *("Options", "Examples"),
    ]
    assert "  meridian member add 4 --address" in meridian("member", "add", "-h")
    assert "  meridian hsm-agent tokens" in meridian("help", "hsm-agent")


def test_a_reader_that_stops_early_is_no_error():
    reader, writer = os.pipe()
    os.close(reader)
    command = [os.environ["MERIDIAN_BIN"], "config", "schema"]
    done = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, timeout=60, check=False)
    os.close(writer)
    assert (done.returncode, done.stderr) == (0, b"")


@pytest.mark.parametrize(("status", "error"), [(200, None), (503, "503 Service Unavailable")])
def test_health_follows_the_status_of_a_long_response(status, error):
    with Server() as server:
        server.answer = lambda _: Response(status, "x" * 100_000)
        meridian("health", f"--url={server.url}", fails=error)
