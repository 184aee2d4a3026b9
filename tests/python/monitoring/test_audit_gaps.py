"""Audit files that another program removes, rotates or truncates."""

import functools
import json
import os
import pathlib
import shutil
import urllib.request

import pytest

from console_requests import Visitor
from kms_checks import refused
from monitored_accounts import API_CALL, Account
from own_deployment import OwnDeployment, deployed, eventually, meridian, run
from processes import stop, wait_until
from small_disks import filled, small_disk
from webhooks import Webhook

RISK = "were deleted, moved or damaged"


def rotate_with_create(file: pathlib.Path) -> None:
    file.rename(f"{file}.1")
    file.touch()


def rotate_with_copytruncate(file: pathlib.Path) -> None:
    shutil.copy(file, f"{file}.1")
    os.truncate(file, 0)


def remove_directory(file: pathlib.Path) -> None:
    shutil.rmtree(file.parent)


def open_file(own: OwnDeployment, node: int = 1) -> pathlib.Path:
    return max(own.file("data/audit", node).glob("*.jsonl"))


def risk(own: OwnDeployment) -> str | None:
    return next((risk for risk in own.status()["risks"] if RISK in risk), None)


def gaps(own: OwnDeployment, node: int = 1) -> list[dict]:
    done = run("audit", "verify", "--json", "--audit-trail", own.file("data/audit", node))
    assert done.returncode == 1 and "gap" in done.stderr, done.stdout + done.stderr
    return json.loads(done.stdout)["gaps"]


def acknowledge(own: OwnDeployment) -> None:
    assert "has a gap" in meridian("region", "acknowledge", "--yes", own.socket())
    wait_until(lambda: not risk(own), "the end of the risk")


def test_a_lost_file_is_a_risk_and_alerts_go_on(tmp_path: pathlib.Path) -> None:
    with Webhook() as hook, deployed(tmp_path, start=False) as own:
        own.configure(f'[notifications]\nallowed_urls = ["{hook.url}"]')
        own.start(1)
        account = Account(own.url(), *own.access_key)
        deletions = {"detail-type": [API_CALL], "detail": {"eventName": ["ScheduleKeyDeletion"]}}
        account.route(hook.url, deletions)
        account.doomed_key()
        hook.wait(1)

        accidents = [os.remove, rotate_with_create, rotate_with_copytruncate, remove_directory]
        for alerts, accident in enumerate(accidents, 2):
            key = account.key()
            accident(open_file(own))
            account.kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
            assert key in hook.wait(alerts)[-1].message
            assert "node 1" in wait_until(lambda: risk(own), "the risk")
            with urllib.request.urlopen(f"{own.url()}/metrics") as response:
                lines = response.read().decode().splitlines()
            assert [line[-2:] for line in lines if 'kind="audit_gap"' in line] == [" 1"]
            assert gaps(own)
            acknowledge(own)

        own.kill(1)
        own.start(1)
        assert gaps(own) and not risk(own)


def test_a_copy_that_ends_within_a_line_gets_a_warning(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        account = Account(own.url(), *own.access_key)
        account.key()
        account.key()
        own.kill(1)
        copy = tmp_path / "copy" / open_file(own).name
        copy.parent.mkdir()
        lines = open_file(own).read_bytes().splitlines(keepends=True)
    verify = ("audit", "verify", "--audit-trail", copy.parent)
    for kept in (0, 20):
        copy.write_bytes(lines[0] + lines[1][:kept])
        assert ("the last line is incomplete" in meridian(*verify)) == bool(kept)
        assert json.loads(meridian(*verify, "--json"))["unfinishedBytes"] == kept


def test_every_search_that_reaches_a_gap_says_so(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, nodes=3) as own:
        key = own.message(node=2)["KeyId"].split("/")[1]
        search = ["audit", "search", "--operation=Encrypt", own.socket()]
        uses = [{"AttributeKey": "EventName", "AttributeValue": "Encrypt"}]
        look_up = functools.partial(
            own.node_client("cloudtrail").lookup_events, LookupAttributes=uses
        )
        visitor = Visitor(own.url())
        visitor.sign_in(own.access_key)
        lost = open_file(own, node=2)
        lost.rename(tmp_path / "lost")
        wait_until(lambda: risk(own), "the risk")
        acknowledge(own)
        assert "Nothing was acknowledged" in meridian("region", "acknowledge", own.socket())

        warning = "node 2 has lost audit records from before"
        meridian(*search, fails=f"the result is incomplete; {warning}")
        [gap] = json.loads(run(*search, "--json").stdout)["gaps"]
        with refused("InvalidTimeRangeException") as caught:
            look_up()
        assert f"StartTime of {gap['before']}" in caught.value.response["Error"]["Message"]
        for page in ("audit", f"keys/{key}/delete"):
            wait_until(lambda page=page: warning in visitor.send(page).text, f"a warning in {page}")

        def has_two_later_uses() -> bool:
            own.kms(3).encrypt(KeyId=key, Plaintext=b"x")
            return len(look_up(StartTime=gap["before"])["Events"]) >= 2

        wait_until(has_two_later_uses, "records after the gap")
        assert "Encrypt" in meridian(*search, f"--since={gap['before']}")
        # Node 2 has no matches, but must still speak up on a later page.
        token = look_up(MaxResults=1)["NextToken"]
        with refused("InvalidTimeRangeException"):
            look_up(NextToken=token)

        (tmp_path / "lost").rename(lost)
        assert key in look_up()["Events"][-1]["CloudTrailEvent"]
        meridian(*search)


@pytest.mark.timed
def test_an_idle_node_notices_within_a_second(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        open_file(own).unlink()
        wait_until(lambda: list(own.file("data/audit").glob("*.jsonl")), "a new file", 1)


def test_a_follower_misses_files_that_were_removed_while_it_was_stopped(
    tmp_path: pathlib.Path,
) -> None:
    with deployed(tmp_path, nodes=3) as own:
        node = 3 if own.status()["leader"] == 2 else 2
        own.kill(node)
        remove_directory(open_file(own, node))
        own.start(node)
        own.kill(node)
        own.start(node)
        assert f"node {node}" in wait_until(lambda: risk(own), "the risk")
        [gap] = gaps(own, node)
        assert "while the node was stopped" in gap["cause"]
        acknowledge(own)

        trail = f"--audit-trail={own.file('data/audit', node)}"
        assert "unbroken" not in meridian("audit", "verify", trail, fails="gap")
        assert "unbroken" in meridian("audit", "verify", trail, f"--start={gap['resumesAfter']}")


def test_a_stopped_node_has_lost_the_end_of_its_trail(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        key_id = own.message()["KeyId"]
        backup = own.backup("backup")
        own.kms().disable_key(KeyId=key_id)
        stop(own.processes.pop(1), tmp_path / "nodes.log")
        lines = open_file(own).read_text().splitlines(keepends=True)
        open_file(own).write_text("".join(line for line in lines if '"DisableKey"' not in line))

        trail = f"--audit-trail={own.file('data/audit')}"
        meridian("audit", "verify", trail, fails="which the node recorded")
        own.file("data/audit").symlink_to(own.file("data/audit").rename(tmp_path / "other-disk"))
        meridian("audit", "verify", trail, fails="which the node recorded")
        own.restore(backup, "--replace-data")
        own.start(1)
        assert wait_until(lambda: risk(own), "the risk") and gaps(own)


def test_deleting_the_open_file_frees_a_full_disk(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, start=False) as own, small_disk(own.file("data/audit")):
        own.configure("[audit]\nfree_bytes_min = 0")
        own.start(1)
        kms = own.kms()
        for _ in range(100):
            kms.generate_random(NumberOfBytes=1)
        with filled(own.file("data/audit")):
            open_file(own).unlink()
            wait_until(lambda: risk(own), "the risk")
            eventually(lambda: kms.generate_random(NumberOfBytes=1))
