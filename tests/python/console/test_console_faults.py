"""The page Faults: faults on the map, the example traffic, and failovers."""

import json
import pathlib
import shlex
import urllib.request

import pytest

from console_browser import (
    EU,
    MARKUP,
    US,
    WEST,
    Browser,
    Chromium,
    DevConsole,
    View,
    dev_console,
    every_view,
)
from own_deployment import meridian
from processes import wait_until

pytestmark = pytest.mark.browser

THREE_REGIONS = f"--regions={US},{WEST},{EU}"


def active(dev: DevConsole) -> list[dict]:
    with urllib.request.urlopen(f"{dev.url}/faults") as response:
        return [it["fault"] for it in json.load(response)["faults"]]


def primary(dev: DevConsole, region: str) -> str:
    key = dev.client(region=region).describe_key(KeyId="alias/example-orders")["KeyMetadata"]
    return key["MultiRegionConfiguration"]["PrimaryKey"]["Region"]


def await_change_in(page: Browser, region: str) -> None:
    """Waits until the legend says that the Region makes the changes of the traffic."""
    legend = "[data-card=Changes] .legend span"
    page.until(lambda: f"{region}1" in page.texts(legend), f"a change in {region}")


def start_examples(page: Browser) -> None:
    page.open("faults")
    page.follow("Start the examples")
    page.submit()
    await_change_in(page, US)


@every_view
def test_a_region_is_stopped_replaced_and_gets_its_roles_back(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with dev_console(tmp_path, THREE_REGIONS) as dev, chromium.tab(dev.url, tmp_path, view) as page:
        start_examples(page)
        page.follow(f"Region {US}:")
        page.submit(may_be_silent=True)
        assert [(it["kind"], it["target"]) for it in active(dev)] == [("stop", US)]
        page.await_text("Promote another Region to take over 1 primary key and the identities.")
        page.until(lambda: "Failed1" in page.texts(".legend span"), "a failed change")
        page.inspect("faults-stopped")

        page.follow("Promote", may_be_silent=True)
        page.choose("Region that takes over", US)
        page.submit(may_be_silent=True)
        assert "cannot take over from itself" in page.mistake()
        page.choose("Region that takes over", WEST)
        page.submit(may_be_silent=True)
        assert "Becomes primary" in page.text(".review")
        assert primary(dev, WEST) == US
        page.submit(may_be_silent=True)
        assert primary(dev, WEST) == WEST
        await_change_in(page, WEST)
        assert f"{WEST} is primary" in page.card("Changes")
        page.inspect("faults-promoted")
        page.open(may_be_silent=True)
        assert f"{WEST} promoted" in page.card("Requests per second")
        page.inspect("overview-lost")

        page.open("faults", may_be_silent=True)
        page.follow("End ", may_be_silent=True)
        page.submit(may_be_silent=True)
        assert active(dev) == []
        page.await_text(f"{WEST} still has 1 primary key and the identities from {US}.")
        wait_until(lambda: primary(dev, US) == WEST, "the news of the promotion")
        page.follow("Fail back")
        page.submit()
        assert f"{US} has taken back 1 primary key and the identities." in page.notice()
        assert primary(dev, US) == US

        page.follow("Stop the traffic")
        page.submit()
        page.follow("Start again")
        page.submit()
        await_change_in(page, US)
        assert len(dev.client().list_keys()["Keys"]) == 3


@every_view
def test_a_standby_takes_over_from_a_region_that_is_cut_off(
    chromium: Chromium, tmp_path: pathlib.Path, view: View
) -> None:
    with (
        dev_console(tmp_path, THREE_REGIONS, "--failover", "--failover-after=5s") as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):
        start_examples(page)
        page.open("recovery")
        page.until(lambda: page.card("Automatic failover").count("Protected") == 3, "the plans")
        page.open("faults")
        page.follow(f"Region {US}:")
        page.check("Cut off")
        page.submit(may_be_silent=True)
        page.await_text(f"{WEST} has taken over 1 primary key and the identities.")
        await_change_in(page, WEST)
        assert primary(dev, WEST) == WEST
        page.inspect("faults-taken-over")
        page.open("recovery", may_be_silent=True)
        assert "Taken over" in page.card("Automatic failover")
        page.inspect("recovery-taken-over")


@every_view
def test_nodes_and_links_fail(chromium: Chromium, tmp_path: pathlib.Path, view: View) -> None:
    with (
        dev_console(tmp_path, f"--regions={US},{EU}", nodes=3) as dev,
        chromium.tab(dev.url, tmp_path, view) as page,
    ):
        page.open("faults")
        assert "No faults are active" in page.card("Active faults")
        page.follow(f"Link between {EU} and {US}")
        page.check("Delay")
        page.fill("Delay in each direction", MARKUP)
        page.submit()
        assert "Enter a duration" in page.mistake()
        assert page.value("Delay in each direction") == MARKUP
        page.fill("Delay in each direction", "40ms")
        page.check("Only messages from the first")
        page.await_text("--one-way --time 40ms", "[data-command]")
        command = shlex.split(page.text("[data-command] pre"))
        page.submit()
        meridian(*command[1:])
        by_form, by_command = [it | {"seed": 0} for it in active(dev)]
        assert by_form == by_command
        assert f"Delay {EU} → {US} by 40ms" in page.card("Active faults")

        page.follow(f"Node 3 of {EU}")
        page.submit(may_be_silent=True)
        page.await_text(f"Node 3 of {EU} has been out of contact")
        page.follow(f"Link between {EU} and {US}")
        page.submit(may_be_silent=True)
        page.await_text(f"The link from {US} to {EU} is down.")
        page.inspect("faults-several")
        page.follow("End all")
        page.submit()
        assert active(dev) == []

        page.open("faults?action=end&_id=../failover")
        page.submit()
        assert "not a fault ID" in page.mistake()
