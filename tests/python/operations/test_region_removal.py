"""A removed Region loses its access, in whichever order the other Regions remove it."""

import contextlib
import os
import re
import shutil

import pytest

from aws_clients import session_key
from edited_files import add_again, edit_configuration, remove_peer, unlist_peer
from own_deployment import eventually, run
from own_regions import EU, US, WEST, initialized, linked
from processes import binary, wait_until


@contextlib.contextmanager
def unstarted(folder, names):
    regions = initialized(folder, names, 1, "")
    try:
        yield regions
    finally:
        for region in regions:
            region.kill(*region.processes)


def new_session(region):
    return session_key(eventually(region.client("sts").get_session_token)["Credentials"])


def pending_in(region):
    """The Regions in which the status tells the operator to remove EU, unless it is a new one."""
    risks = "\n".join(region.status()["risks"])
    found = re.search(rf"session tokens; run `meridian region remove {EU}` in ([^.\n]*)(.*)", risks)
    assert not found or "Skip any Region where you have since added a new Region" in found[2]
    return found[1].split(", ") if found else []


def await_admission(restored):
    def is_admitted():
        run("region", "admit", "--yes", restored.socket())
        return all(link["outgoing"]["connected"] for link in restored.status()["links"])

    wait_until(is_admitted, "the links", 60)


def assert_finished(regions, revoked_session):
    for region in regions:
        wait_until(lambda region=region: not pending_in(region), "the end of the risk")
        assert not region.accepts(revoked_session)

    def new_sessions_work():
        session = new_session(regions[-1])
        return all(region.accepts(session) for region in regions)

    wait_until(new_sessions_work, "a new session key")


def test_keys_that_another_region_can_pass_on_are_revoked_too(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        remove_peer(us, EU)
        session = new_session(us)
        wait_until(lambda: west.accepts(session), "the new session key")
        assert pending_in(us) == [WEST]
        remove_peer(west, EU)
        assert not west.accepts(session)
        assert_finished([us, west], session)
        eu.await_output("so it isn't serving requests")


def test_the_identity_home_can_move_during_a_removal(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        remove_peer(west, EU)

        def accepted_session():
            session = new_session(eu)
            return west.accepts(session) and session

        session = wait_until(accepted_session, "the new session key in the removed Region")
        assert pending_in(west) == [US]
        us.command("region", "move-identities", f"--to={WEST}")
        remove_peer(us, EU)
        assert_finished([us, west], session)


def test_a_removal_revokes_sessions_while_the_identity_home_is_down(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        session = new_session(eu)
        wait_until(lambda: west.accepts(session), "the session key")
        us.kill(1)
        unlist_peer(west, EU)
        west.command("node", "reload", fails="stays linked")
        assert "can't issue temporary credentials" in west.command("region", "remove", EU, "--yes")
        assert not west.accepts(session)
        west.command("region", "promote", f"--region={WEST}", "--identities", "--yes")
        assert west.accepts(new_session(west))
        assert "can't issue temporary credentials" not in west.command("status")
        assert pending_in(west) == [US]


def test_a_restore_revokes_the_session_keys_of_a_region_that_it_leaves_out(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        backup = us.backup("backup")
        first_session = new_session(eu)
        remove_peer(west, EU)
        wait_until(lambda: not eu.accepts(first_session), "the revocation")
        session = new_session(eu)  # its key is newer than the backup
        wait_until(lambda: west.accepts(session), "the new session key")
        us.lose(1)
        unlist_peer(us, EU)
        us.restore(backup, f"--leave-out={US}", fails="this node's own Region")
        assert f"`meridian region remove {EU}`" in us.restore(backup, f"--leave-out={EU}")
        us.serve_unadmitted(1)
        assert not us.accepts(first_session)
        us.command("region", "admit", "--yes")
        assert_finished([west], session)
        wait_until(lambda: pending_in(us) == [US], "the report of the other Region")
        us.command("region", "remove", EU, "--yes")
        assert_finished([us, west], session)


@pytest.mark.parametrize("has_met_former", [False, True])
def test_restores_spare_the_region_that_got_the_name(tmp_path, has_met_former):
    with unstarted(tmp_path, (US, EU)) as (us, eu):
        us.start_anyway()
        us.message()
        if has_met_former:
            eu.start(1)
            us.await_links()
            eu.lose(1)
        older = us.backup("older")
        with_peer = remove_peer(us, EU)
        add_again(us, EU, with_peer)
        eu.start(1)
        us.await_links()
        message = eu.message()

        us.lose(1)
        unlist_peer(us, EU)
        us.restore(older, f"--leave-out={EU}")
        us.start(1)
        us.command("region", "remove", EU, "--yes")
        add_again(us, EU, with_peer)
        await_admission(us)
        eventually(eu.kms().list_keys)
        wait_until(lambda: eu.accepts(new_session(us)), "the same identities")
        eu.assert_decrypts(message)
        eventually(lambda: us.client("iam").create_user(UserName="new"))
        eventually(lambda: eu.client("iam").get_user(UserName="new"))


def lose_continuous_backup(lost, keeper):
    """A restore from a file would otherwise take the later removals from there."""
    shutil.rmtree(keeper.file(f"data/backups/{lost.region}"))


def test_the_status_spares_a_new_region_that_a_restored_one_has_never_met(tmp_path):
    with unstarted(tmp_path, (US, EU, WEST)) as (us, eu, west):
        for region in (us, west):
            region.start_anyway()
        new_session(west)
        backup = us.backup("backup")
        with_peer = {region: remove_peer(region, EU) for region in (west, us)}
        for region, file in with_peer.items():
            region.file("meridian.toml").write_text(file)
            region.command("node", "reload", fails="which was removed")
            region.command("approval", "sign", f"add-region:{EU}", f"--operator={us.files}/admin")
        eu.start(1)
        eu.await_links()
        message = eu.message()

        us.lose(1)
        lose_continuous_backup(us, west)
        unlist_peer(us, EU)
        us.restore(backup, f"--leave-out={EU}")
        us.start(1)
        us.command("region", "admit", "--yes")
        us.command("region", "remove", EU, "--yes")
        wait_until(lambda: pending_in(us) == [WEST], "the report of the other Region")

        add_again(us, EU, with_peer[us])
        wait_until(lambda: not pending_in(us), "the end of the risk")
        await_admission(us)
        eu.assert_decrypts(message)


def test_a_backup_from_the_middle_of_a_removal_revives_no_session(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, _, west):
        remove_peer(west, EU)
        session = new_session(west)
        backup = west.backup("backup")
        remove_peer(us, EU)
        west.lose(1)
        west.restore(backup)
        west.serve_unadmitted(1)
        assert not west.accepts(session)


def test_a_region_that_has_never_met_the_removed_one_must_remove_it_too(tmp_path):
    with unstarted(tmp_path, (US, EU, WEST)) as (us, _, west):
        for region in (us, west):
            region.start_anyway()
        session = new_session(west)
        remove_peer(us, EU)
        us.await_links()
        for region in (us, west):
            region.kill(1)
        us.start(1)
        assert pending_in(us) == [WEST]
        west.start(1)
        remove_peer(west, EU)
        assert_finished([us, west], session)


@pytest.mark.real_timers
def test_a_removal_that_a_restore_has_undone_is_a_risk_elsewhere(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        session = new_session(eu)
        backup = west.backup("backup")
        eu.kill(1)
        outdated = remove_peer(west, EU)
        remove_peer(us, EU)
        assert_finished([us, west], session)
        west.lose(1)
        lose_continuous_backup(west, us)
        west.file("meridian.toml").write_text(outdated)
        west.restore(backup)
        west.start(1)
        us.command("region", "admit", WEST, f"--ticket={west.status()['recovery']['ticket']}")
        us.await_links()
        assert pending_in(us) == [WEST]
        remove_peer(west, EU)
        assert_finished([us, west], session)


def test_a_former_region_cannot_stop_the_one_that_removed_it(tmp_path):
    with linked(tmp_path) as (us, eu):
        with_peer = remove_peer(us, EU)
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        edit_configuration(eu, "identity_home_region = .*", "")
        remove_peer(eu, US)
        add_again(us, EU, with_peer)
        us.kill(1)
        us.start(1)  # a node asks the other Regions before it is ready
        us.message()
        assert not us.status()["recovery"].get("isRemoved")

        # A node that was down during the removal stores this before it has caught up.
        for region in (us, eu):
            region.kill(1)
        us.file("data/REMOVED_BY").write_text(EU)
        us.start(1)
        us.message()


@pytest.mark.released
@pytest.mark.parametrize("upgraded_first", [US, WEST])
def test_a_removal_during_an_upgrade(tmp_path, monkeypatch, upgraded_first):
    def upgrade(region):
        region.kill(1)
        region.start(1)
        region.await_conversion()

    current = binary()
    monkeypatch.setenv("MERIDIAN_BIN", os.environ["MERIDIAN_CHAOS_RELEASED"])
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        monkeypatch.setenv("MERIDIAN_BIN", current)
        first, second = (us, west) if upgraded_first == US else (west, us)
        session = new_session(eu)
        upgrade(first)
        remove_peer(west, EU)
        remove_peer(us, EU)
        wait_until(lambda: not west.accepts(session), "the renewal")
        assert us.accepts(new_session(west))
        assert not us.accepts(session)

        upgrade(second)
        for region in (west, us):
            region.command("region", "remove", EU, "--yes")
        assert_finished([us, west], session)


@pytest.mark.released
def test_a_restore_of_a_released_backup_leads_to_the_later_removal(tmp_path, monkeypatch):
    current = binary()
    monkeypatch.setenv("MERIDIAN_BIN", os.environ["MERIDIAN_CHAOS_RELEASED"])
    with linked(tmp_path) as (us, eu):
        session = new_session(eu)
        us.message()
        backup = us.backup("backup")
        remove_peer(us, EU)
        us.kill(1)

        monkeypatch.setenv("MERIDIAN_BIN", current)
        us.restore(backup, "--replace-data", fails=f"--leave-out {EU}")
        plan = us.restore(backup, "--replace-data", f"--leave-out={EU}")
        us.start(1)
        assert not us.accepts(session)
        search = re.search(r"`meridian (audit search .*?)`", plan)[1]
        assert "RemoveRegion" in run(*search.split(), us.socket()).stdout
