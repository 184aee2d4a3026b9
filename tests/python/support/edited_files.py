"""Changes that an operator makes to the configuration file of a node."""

import re

from own_deployment import OwnDeployment, run
from own_regions import OwnRegion
from processes import wait_until


def edit_configuration(own: OwnDeployment, pattern: str, replacement: str, node: int = 1) -> None:
    file = own.file("meridian.toml", node)
    file.write_text(re.sub(pattern, replacement, file.read_text()))


def remove_section(own: OwnDeployment, name: str, node: int = 1) -> None:
    edit_configuration(own, rf"(?ms)^\[+{name}\b.*?(?=^\[|\Z)", "", node)


def unlist_peer(own: OwnDeployment, peer: str, node: int = 1) -> None:
    entry = rf'(?ms)^\[+peer_regions\]+\nregion = "{peer}".*?(?=^\[|\Z)'
    edit_configuration(own, entry, "", node)


def reload_partly(own: OwnDeployment, node: int = 1) -> None:
    """Reloads a file that may have a change which only a command or a restart applies."""
    done = run("node", "reload", own.socket(node))
    assert done.returncode == ("Not applied" in done.stderr), done.stdout + done.stderr


def remove_peer(own: OwnRegion, peer: str) -> str:
    """Removes another Region as the manual says, and returns the former file of node 1."""
    former = own.file("meridian.toml").read_text()
    for node in own.processes:
        unlist_peer(own, peer, node)
        reload_partly(own, node)
    own.command("region", "remove", peer, "--yes")
    return former


def add_again(own: OwnRegion, peer: str, former_file: str) -> None:
    own.file("meridian.toml").write_text(former_file)
    reload_partly(own)
    own.command("approval", "sign", f"add-region:{peer}", f"--operator={own.files}/admin")
    wait_until(lambda: own.status()["links"], f"a link to {peer}")
