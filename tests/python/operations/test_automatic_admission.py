"""After a plain restore, the other Regions admit the restored one. Otherwise an operator does."""

import contextlib
import datetime

import pytest

from imitated_stores import KEY, S3
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, initialized, linked, started
from processes import wait_until

ADMIT = ("region", "admit", "--yes")


def restore(region, *options):
    return meridian("node", "restore", region.config(), region.recovery_key, "--yes", *options)


def protected_message(region):
    """A new key is acknowledged only once a destination has it, if there is one by then."""
    wait_until(lambda: "no backup" not in region.command("status"), "the continuous backup")
    return region.message()


def await_admission(region):
    wait_until(lambda: not region.status()["recovery"]["awaited"], "the admission", 60)
    region.await_links()


def assert_waits(region, others, reason):
    region.await_output(reason)
    risks = region.status()["risks"]
    assert any(reason in risk and "`meridian region admit`" in risk for risk in risks), risks
    for other in others:
        assert not any(link.get("admittedTicket") for link in other.status()["links"])


@contextlib.contextmanager
def with_bucket(tmp_path):
    """The first Region has a backup even while the second is down."""
    us, eu = initialized(tmp_path, (US, EU), 1, "")
    us.file("s3").write_text(
        f"[default]\naws_access_key_id = {KEY.access_key}\naws_secret_access_key = {KEY.secret_key}"
    )
    with S3() as store:
        us.configure(
            f'[backup]\nregions = []\n[backup.s3]\nendpoint = "{store.url}"\nregion = "{S3.region}"\n'
            'bucket = "backups"\ncredentials_file = "s3"'
        )
        with started([us, eu]):
            yield us, eu


@pytest.mark.parametrize("admin", ["", "require_approvals = true"], ids=["unsigned", "signed"])
def test_a_restore_takes_two_steps(tmp_path, admin):
    with linked(tmp_path, (US, EU, WEST), admin=admin) as (us, eu, west):
        key_id = us.share_key(eu, west)
        made = us.client("iam").create_access_key(UserName="admin")["AccessKey"]
        key = made["AccessKeyId"], made["SecretAccessKey"]
        wait_until(lambda: eu.accepts(key), "the access key")
        message = protected_message(us)
        us.lose(1)
        eu.client("iam").delete_access_key(UserName="admin", AccessKeyId=key[0])

        assert "will then admit this Region automatically" in restore(us)
        us.start(1)
        await_admission(us)
        assert not us.accepts(key)
        us.assert_decrypts(message)
        eventually(lambda: us.client("iam").create_user(UserName="ann"))
        west.assert_decrypts(us.rotate(key_id))
        assert "No Region is waiting" in eu.command(*ADMIT)
        for other in (eu, west):
            trail = "".join(file.read_text() for file in other.file("data/audit").glob("*.jsonl"))
            [record] = [line for line in trail.splitlines() if '"eventName":"AdmitRegion"' in line]
            assert f"{US}/automatic-admission" in record and "answer" not in record


@pytest.mark.parametrize("way", ["file", "until", "recover", "peer down", "another recovery key"])
def test_other_restores_wait_for_an_operator(tmp_path, way):
    with with_bucket(tmp_path) as (us, eu):
        message, backup = protected_message(us), us.backup("backup")
        now = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
        us.message()
        (us.kill if way == "recover" else us.lose)(1)
        reason = "the whole continuous backup"
        match way:
            case "file":
                us.restore(backup)
            case "until":
                restore(us, f"--until={now.replace('+00:00', 'Z')}")
            case "recover":
                meridian("node", "recover", us.config(), "--yes")
                reason = "it was recovered from a node"
            case "peer down":
                eu.kill(1)
                assert "meridian region admit" in restore(us)
                eu.start(1)
                reason = f"{EU} didn't confirm the restore"
            case "another recovery key":
                restore(us)
                meridian("backup", "create-recovery-key", tmp_path / "new.key")
                eu.command("backup", "set-recovery-key", tmp_path / "new.pub")
                reason = "hasn't proven that it used the current recovery key"
        us.start(1)
        assert_waits(us, [eu], reason)
        us.command(*ADMIT)
        us.assert_decrypts(message)


def test_a_restore_that_the_old_nodes_have_overtaken_is_not_admitted(tmp_path):
    with linked(tmp_path) as (us, eu):
        protected_message(us)
        us.set_aside("old", 1)
        restore(us)
        us.file("data").rename(us.file("restored"))
        us.put_back("old", 1)
        us.start(1)
        protected_message(us)
        us.kill(1)
        us.put_back("restored", 1)
        us.start(1)
        assert_waits(us, [eu], f"node 1 of {EU} has a newer backup")


def test_the_admission_waits_until_no_old_node_runs(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        message = protected_message(us)
        us.kill(1, 2, 3)
        for node in (1, 2):
            us.file("data", node).rename(us.file("lost", node))
        restore(us)
        us.spawn(3)
        us.await_output("can't find a leader", 3)
        us.start(1, 2)
        assert_waits(us, [eu], "is running with other data")

        us.lose(3)
        us.spawn(3)
        await_admission(us)
        us.assert_decrypts(message, 3)


def test_an_admission_that_would_discard_changes_needs_an_operator(tmp_path):
    with with_bucket(tmp_path) as (us, eu):
        protected_message(us)
        eu.kill(1)
        us.client("iam").create_user(UserName="ann")
        protected_message(us)
        us.lose(1)
        eu.start(1)
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        restore(us)
        us.start(1)
        assert_waits(us, [eu], f"{US} would lose changes to identities")
        assert f"{US} has lost 1 shared change" in us.command(*ADMIT)
