"""The first minute of a new user with the console of `meridian dev`."""

import pathlib

import pytest

from console_browser import EU, US, Chromium, dev_console

pytestmark = pytest.mark.browser

KEY = "alias/example-orders"


def test_a_new_user_sees_a_failover(chromium: Chromium, tmp_path: pathlib.Path) -> None:
    with (
        dev_console(tmp_path, f"--regions={US},{EU}") as dev,
        chromium.tab(dev.url, tmp_path) as page,
    ):
        page.open()
        page.follow("Start the examples")
        page.submit()
        replica = dev.client(region=EU)
        key = replica.describe_key(KeyId=KEY)["KeyMetadata"]
        assert key["MultiRegionConfiguration"]["PrimaryKey"]["Region"] == US

        page.follow("Overview")
        assert "example-" in page.card("Recent changes")
        page.follow(f"Region {US}:")
        page.submit(may_be_silent=True)
        assert "stopped" in page.card("Regions and links")
        assert page.control(f"Region {US}: No response")

        page.follow("Promote a Region", may_be_silent=True)
        page.submit(may_be_silent=True)
        assert f"{EU} would take over 1 primary key and the identities" in page.text(".review")
        page.submit(may_be_silent=True)
        assert f"{EU} has taken over 1 primary key" in page.notice()
        key = replica.describe_key(KeyId=KEY)["KeyMetadata"]
        assert key["MultiRegionConfiguration"]["PrimaryKey"]["Region"] == EU
