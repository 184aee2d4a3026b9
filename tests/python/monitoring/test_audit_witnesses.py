"""Other nodes and Regions show that a trail was changed, even if its chain is consistent."""

import contextlib
import hashlib
import json
import pathlib
import re
import shutil

import pytest

from own_deployment import Json, OwnDeployment, deployed, eventually, meridian, run
from own_regions import linked
from processes import wait_until
from small_disks import filled, small_disk

NODE = "us-east-1/1"
FILE = "audit-00000000000000000001.jsonl"


def records_in(trail: pathlib.Path) -> list[str]:
    lines = (trail / FILE).read_text().splitlines()[1:]
    return [line.partition('"record":')[2][:-1] for line in lines]


def forge(trail: pathlib.Path, records: list[str], deleted: int = 0) -> None:
    """Writes a consistent trail, as the manual describes it, without the first `deleted` records."""
    hashes = [hashlib.sha256(f"meridian-audit/1{NODE}".encode()).digest()]
    lines = []

    def append(record: str) -> None:
        number = len(hashes)
        hashes.append(hashlib.sha256(hashes[-1] + number.to_bytes(8) + record.encode()).digest())
        lines.append(f'{{"sequence":{number},"hash":"{hashes[-1].hex()}","record":{record}}}\n')

    for record in records:
        append(record)
    start = {"sequence": deleted, "hash": hashes[deleted].hex()}
    if deleted:
        details = {"deletedThrough": f"{deleted}:{start['hash']}"}
        event = {"eventName": "DeleteAuditFiles", "eventSource": "meridian.internal"}
        append(json.dumps(event | {"serviceEventDetails": details}))
    header = json.dumps({"trail": "meridian-audit", "version": 1, "node": NODE} | start)
    shutil.rmtree(trail, ignore_errors=True)
    trail.with_name("AUDIT_HEAD").unlink(missing_ok=True)
    trail.mkdir()
    (trail / f"audit-{deleted + 1:020}.jsonl").write_text("".join([header, "\n", *lines[deleted:]]))
    plain = meridian("audit", "verify", "--audit-trail", trail)
    assert "unbroken" in plain and "No witnesses were consulted" in plain


def verify(trail: pathlib.Path, *options: str, fails: str | None = None) -> str:
    return meridian("audit", "verify", "--audit-trail", trail, "--witnesses", *options, fails=fails)


def await_witnesses(own: OwnDeployment, socket: str, *options: str) -> Json:
    """Adds a record to the trail of node 1, and waits until a witness has seen it."""
    trail = own.file("data/audit")
    eventually(own.kms().create_key)
    count = len(records_in(trail))

    def seen() -> Json | None:
        done = run("audit", "verify", "--json", "--audit-trail", trail, "--witnesses", socket, *options)
        assert done.stdout, done.stderr
        result = json.loads(done.stdout)["witnesses"]
        return result if (result["confirmedThrough"] or 0) >= count else None

    return wait_until(seen, "a witnessed head", 60)


@pytest.mark.real_timers
def test_the_other_nodes_expose_a_forged_trail(tmp_path: pathlib.Path) -> None:
    lacks = "is missing records that other nodes have witnessed"
    with deployed(tmp_path, nodes=3) as own:
        trail, copy, other = own.file("data/audit"), tmp_path / "copy", own.socket(2)
        await_witnesses(own, other)
        assert "Witnessed up to record" in verify(trail, other)
        assert "were relayed by the node that wrote" in verify(trail, own.socket(1))
        verify(trail, other, "--until=1h", fails="no witness has seen this trail")
        verify(trail, f"--socket={tmp_path}/none", fails="no witnesses were consulted")

        own.kill(1, 2, 3)
        records = records_in(trail)
        forge(trail, [record.replace("CreateKey", "ListKeys") for record in records])
        own.start(1, 2, 3)
        if own.status()["leader"] != 1:
            own.command("member", "transfer-leader", "--to=1")
        assert await_witnesses(own, other)["conflicts"][0]["kind"] == "rewritten"
        output = verify(trail, other, fails=lacks)
        assert "Rewritten" in output and "unbroken" not in output

        # The node has since reported a higher head, so only the first ones are of interest.
        before = "--until=" + re.search(r"--since (\S+)", output)[1]
        forge(copy, records[:1])
        assert "Truncated" in verify(copy, other, before, fails=lacks)
        forge(copy, records + records, deleted=2 * len(records))
        assert "Deleted" in verify(copy, other, before, fails=lacks)

        own.kill(3)
        assert "No answer from us-east-1/3" in verify(trail, other, fails=lacks)
        verify(trail, other, "--since=0s", fails="some witnesses did not answer")


def test_another_region_remembers_a_trail_whose_disk_was_replaced(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        trail = us.file("data/audit")
        assert await_witnesses(us, eu.socket())["confirmedBy"] == ["eu-west-1/1"]
        us.kill(1)
        us.start(1)
        assert "by eu-west-1/1" in verify(trail, us.socket())

        us.kill(1)
        shutil.rmtree(trail)
        us.file("data/AUDIT_HEAD").unlink()
        us.start(1)
        assert "unbroken" in meridian("audit", "verify", "--audit-trail", trail)
        output = verify(trail, eu.socket(), fails="is missing records")
        since = "--since=" + re.search(r"a replaced disk .* --since (\S+)", output)[1]
        await_witnesses(us, eu.socket(), since)
        verify(trail, eu.socket(), since)


def test_a_witness_that_cannot_store_confirms_nothing(tmp_path: pathlib.Path) -> None:
    with linked(tmp_path) as (us, eu):
        await_witnesses(us, eu.socket())
        store = eu.file("data/monitoring/audit-heads-1")
        with contextlib.ExitStack() as stack:
            kept = shutil.move(store, tmp_path / "kept")
            stack.enter_context(small_disk(store))
            [heads] = pathlib.Path(kept).iterdir()
            # The file ends at a page boundary, so that the next line needs space.
            (store / heads.name).write_bytes(heads.read_bytes().ljust(1 << 16, b"\n"))
            stack.enter_context(filled(store))
            us.kms().create_key()
            command = ["audit", "verify", "--audit-trail", us.file("data/audit"), "--witnesses"]
            wait_until(lambda: "did not answer" in run(*command, eu.socket()).stderr, "the failure")
