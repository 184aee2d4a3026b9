"""An operator who runs the commands that the status names, and nothing else."""

import re
from collections.abc import Sequence

from disk_snapshots import CONFLICT
from own_deployment import meridian, run
from own_regions import OwnRegion
from processes import wait_until

# Every test deployment has these risks.
ACCEPTED = ("the Region has only one node", "the Region has no backup", "the root key on")
REMEDIES_MAX = 10


def risks(region: OwnRegion) -> list[str]:
    return [risk for risk in region.status()["risks"] if not risk.startswith(ACCEPTED)]


def commands_in(risk: str) -> list[str]:
    """Takes the first of several alternatives."""
    return re.findall(r"`meridian ([^`]+)`", risk.split(", or `", maxsplit=1)[0])


def execute(command: str, region: OwnRegion, trusted: OwnRegion) -> None:
    match command.replace("REGION", trusted.region).split():
        case ["node", "recover"]:
            region.kill(1)
            meridian("node", "recover", region.config(), "--yes")
            region.start(1)
        case ["audit", "verify", option, "DIRECTORY"]:
            meridian("audit", "verify", option, region.file("data/audit"), fails="")
        case ["audit", "search", *options]:
            run("audit", "search", *options, region.socket())  # a lost disk makes it incomplete
        case ["region", "lost-changes"]:
            run("region", "lost-changes", region.socket())  # so does a link that is down
        case ["region", "admit"]:
            done = run("region", "admit", "--yes", region.socket())
            assert done.returncode == 0 or CONFLICT in done.stderr, done.stderr
        case ["region", "promote", *options]:
            trusted.command("region", "promote", *options, "--yes")
        case ["region", "set-aside"]:
            region.await_links()  # the identity home has to know the changes
            socket = region.folder.with_name(region.status()["identityHome"]) / "1.sock"
            meridian("region", "set-aside", "--dismiss=all", "--yes", f"--socket={socket}")
        case ["region", "acknowledge"]:
            region.command("region", "acknowledge", "--yes")
        case words:
            region.command(*words)


def follow_remedy(risk: str, region: OwnRegion, trusted: OwnRegion) -> None:
    print(region.region, "says:", risk, flush=True)
    for command in commands_in(risk):
        execute(command, region, trusted)
    wait_until(lambda: risk not in risks(region), f"the end of the risk: {risk}", 60)


def follow_the_status(regions: Sequence[OwnRegion], trusted: OwnRegion) -> None:
    """Each remedy must end its risk, and a risk without a remedy must end by itself.

    If the operator has to choose a Region, that is `trusted`.
    """
    remedies: list[tuple[str, OwnRegion]] = []

    def is_decided() -> bool:
        shown = [(risk, region) for region in regions for risk in risks(region)]
        remedies[:] = [(risk, region) for risk, region in shown if commands_in(risk)]
        return bool(remedies) or not shown

    for _ in range(REMEDIES_MAX):
        wait_until(is_decided, "a remedy, or the end of all risks", 120)
        if not remedies:
            return
        follow_remedy(*remedies[0], trusted)
    raise AssertionError(remedies)
