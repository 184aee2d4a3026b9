"""The pages Regions, Replication and Recovery, also in the console of an operator."""

import contextlib
import json
import pathlib
import shlex
from collections.abc import Iterator

import pytest

from console_browser import EU, MARKUP, US, VIEWS, Browser, Chromium, View, dev_console, every_view
from forked_identities import cut_off
from operated_regions import new_key
from own_deployment import REGION, deployed, meridian
from own_regions import linked
from processes import announced, wait_until

pytestmark = pytest.mark.browser

TWO_REGIONS = f"--regions={US},{EU}"


def run_line(page: Browser, index: int = 0) -> str:
    """Runs one of the commands of the open form."""
    return meridian(*shlex.split(page.text("[data-command] pre").splitlines()[index])[1:])


@contextlib.contextmanager
def operator_console(
    chromium: Chromium, folder: pathlib.Path, view: View, *options: str
) -> Iterator[Browser]:
    with announced(folder, "console", *options) as ready:
        url, path = ready["url"].split("/console/")
        with chromium.tab(url, folder, view) as page:
            page.open(path, may_be_silent=True)
            page.await_text("Nodes in contact")
            yield page


@every_view
def test_leadership_is_transferred(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    with (
        dev_console(tmp_path, TWO_REGIONS, nodes=3) as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):

        def leader() -> int:
            status = json.loads(meridian("status", f"--region={EU}", "--json", dev.socket))
            return (status[0] if isinstance(status, list) else status)["leader"]

        page.open("regions")
        page.until(lambda: page.text("main").count("Healthy") == 6, "all nodes")
        assert "no private endpoints" in page.card("Private endpoints")
        follower = leader() % 3 + 1
        page.follow(f"Make leader {EU}/{follower}")
        page.submit()
        assert f"Node {follower} is now the leader of {EU}." in page.notice()
        assert leader() == follower

        follower = follower % 3 + 1
        page.open(f"regions?action=transfer&_node={EU}/{follower}")
        run_line(page)
        assert leader() == follower
        page.open(f"regions?action=transfer&_node={EU}/9")
        page.submit()
        assert "9" in page.mistake()


@every_view
def test_a_cut_link_has_pending_and_then_lost_changes(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with dev_console(tmp_path, TWO_REGIONS) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        kms, endpoint = dev.client(), f"--endpoint={dev.url}"
        key_id = new_key(kms, MultiRegion=True).split("/")[1]
        kms.replicate_key(KeyId=key_id, ReplicaRegion=EU)
        page.open("recovery")
        page.await_text("1 primary key and the identities", "[data-card=Promotions]")
        assert "No Region has a failover plan" in page.card("Automatic failover")
        page.open("replication")
        page.await_text("No changes are waiting")
        assert page.card("Links").count("Connected") == 2

        meridian("fault", "add", "partition", "--between", US, EU, "--for=1h", endpoint)
        kms.enable_key_rotation(KeyId=key_id)
        kms.rotate_key_on_demand(KeyId=key_id)
        page.await_text(key_id, "[data-card='Pending changes']")
        page.until(lambda: page.card("Links").count("Down") == 2, "the end of both sessions")
        page.inspect("replication-down")

        page.open("recovery")
        page.follow("Promote a Region")
        page.check("Also take over the identities")
        page.submit()
        assert f"{EU} would take over 1 primary key." in page.text(".review")
        assert "1 would be promoted" in run_line(page)
        page.submit()
        meridian("fault", "clear", endpoint)
        page.open("replication")
        page.await_text(key_id, "[data-card='Lost changes']")
        page.inspect("replication-lost")

        def primary() -> str:
            key = kms.describe_key(KeyId=key_id)["KeyMetadata"]
            return key["MultiRegionConfiguration"]["PrimaryKey"]["Region"]

        assert primary() == EU
        page.open("recovery")
        page.follow(f"Fail back {US}")
        run_line(page)
        wait_until(lambda: primary() == US, "the return of the primary")


@every_view
def test_an_operator_approves_and_withdraws(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with deployed(tmp_path) as own:
        options = [own.socket(), f"--operator={own.files}/admin"]
        own.backup("first")
        with operator_console(chromium, tmp_path, view, *options) as page:
            assert not page.card("Requests per second")
            page.inspect("operator-overview")
            page.open("regions")
            assert "Unsealed" in page.card(REGION)
            page.inspect("operator-regions")
            page.open("recovery")
            assert "ago · node 1" in page.card("Backups")

            page.follow("Approve an action")
            page.fill("Action", MARKUP)
            page.submit()
            assert "not a valid action" in page.mistake()
            assert page.value("Action") == MARKUP
            page.fill("Action", "set-quorum:2")
            page.submit()
            assert own.status()["quorum"]["requests"]["count"] == 1
            assert "set-quorum:2" in page.card("Approvals")
            page.inspect("operator-recovery")
            page.follow("Withdraw set-quorum:2")
            page.submit()
            assert "withdrawn" in page.notice()
            assert own.status()["quorum"]["requests"]["count"] == 0


def test_an_operator_signs_a_promotion_and_a_fail_back(
    chromium: Chromium, tmp_path: pathlib.Path
) -> None:
    with linked(tmp_path, admin="require_approvals = true") as (us, eu):
        key_id = us.share_key(eu)
        us.kill(1)
        with operator_console(chromium, tmp_path, VIEWS[0], eu.socket()) as page:
            page.open(f"recovery?action=promote&_from={EU}", may_be_silent=True)
            page.choose("Region that takes over", US)
            page.submit(may_be_silent=True)
            assert f"Run the commands below on a node in {US}." in page.text(".review")
            assert page.text(".form button.main") == "Review"

            page.open("recovery?action=promote", may_be_silent=True)
            page.submit(may_be_silent=True)
            assert "Start the console with --operator." in page.text(".review")
            page.submit(may_be_silent=True)
            assert "sign" in page.text(".problem, [data-notice]")
            assert eu.primary(key_id) == US

        with operator_console(chromium, 
            tmp_path, VIEWS[0], eu.socket(), f"--operator={eu.files}/admin"
        ) as page:
            page.open("recovery?action=promote", may_be_silent=True)
            page.submit(may_be_silent=True)
            page.submit(may_be_silent=True)
            assert f"{EU} has taken over 1 primary key and the identities" in page.notice()
            us.start(1)
            wait_until(lambda: us.primary(key_id) == EU, "the former primary")
            page.await_text("Fail back", "[data-card=Promotions]")
            page.follow(f"Fail back {US}")
            page.submit()
            assert f"{US} has taken back 1 primary key and the identities." in page.notice()
            assert [it.primary(key_id) for it in (us, eu)] == [US, US]
            eu.kill(1)
            page.await_text(f"This console gets no response from its node in {EU}.")


@every_view
def test_an_operator_sees_a_region_without_a_leader(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with deployed(tmp_path, nodes=3) as own:
        own.kill(2, 3)
        with operator_console(chromium, tmp_path, view, own.socket()) as page:
            page.await_text(f"{REGION} has no leader.")
            page.inspect("operator-no-leader")
            page.open("regions")
            assert page.card(REGION).count("No contact") == 2


@every_view
def test_an_operator_sees_a_sealed_node(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    passphrase = tmp_path / "passphrase"
    passphrase.write_text("a passphrase for this test")
    with deployed(tmp_path) as own:
        slots = ["deployment", "slot", f"--directory={own.files}", f"--region={REGION}"]
        meridian(*slots, "add", "passphrase", "--new-passphrase-file", passphrase)
        meridian(*slots, "--passphrase-file", passphrase, "remove", "file")
        own.command("node", "seal")
        own.await_output("it is sealed")
        with operator_console(chromium, tmp_path, view, own.socket()) as page:
            page.await_text("meridian node unseal")
            page.inspect("operator-sealed")


def test_an_operator_decides_about_set_aside_changes(
    chromium: Chromium, tmp_path: pathlib.Path
) -> None:
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        with cut_off(us, eu):
            iam.create_user(UserName="unwanted", Tags=[{"Key": "team", "Value": "red"}])
            created = iam.create_access_key(UserName="admin")["AccessKey"]
        key = created["AccessKeyId"], created["SecretAccessKey"]
        with operator_console(chromium, tmp_path, VIEWS[0], eu.socket()) as page:
            page.open("recovery")
            card = page.card("Set-aside identity changes")
            assert "tag team" in card
            assert key[1] not in card
            page.inspect("operator-set-aside")
            assert not eu.accepts(key)

            page.follow("Put back or dismiss")
            page.check(key[0])
            page.submit()
            assert "You have put back 1 change." in page.notice()
            assert eu.accepts(key)

            page.follow("Put back or dismiss")
            page.check("arn:aws:iam::000000000000:user/unwanted")
            page.check("Dismiss")
            page.submit()
            assert "You have dismissed 1 change." in page.notice()
            assert not page.card("Set-aside identity changes")
