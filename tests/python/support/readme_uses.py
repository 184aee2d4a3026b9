"""The uses in README.md: their commands, run as written, and the output that the page shows.

Only Cargo and `meridian` are replaced, by functions that start the program which is already built.
The shell has an empty HOME, and no variable of Meridian.
"""

import dataclasses
import os
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterable

from paths import ROOT

NUMBER = re.compile(r"\d+(?:\.\d+)?")


@dataclasses.dataclass
class Use:
    """A section of README.md."""

    text: str

    @classmethod
    def named(cls, heading: str) -> "Use":
        page = (ROOT / "README.md").read_text()
        return cls(page.split(f"\n## {heading}\n")[1].split("\n## ")[0])

    def blocks(self, language: str) -> list[str]:
        return re.findall(rf"^```{language}\n(.*?)^```$", self.text, re.DOTALL | re.MULTILINE)

    def missing_lines(self, output: str) -> list[str]:
        """The shown lines that `output` lacks. Numbers and the widths of columns may differ."""
        [shown] = self.blocks("text")
        printed = {shape(line) for line in output.splitlines()}
        return [line for line in shown.splitlines() if shape(line) not in printed]


def shape(line: str) -> str:
    """Replaces the words that are numbers."""
    return " ".join("N" if NUMBER.fullmatch(word) else word for word in line.split())


def program_functions() -> str:
    """Shell functions for the installed program, and for `cargo dev`."""
    meridian = shlex.quote(os.environ["MERIDIAN_BIN"])
    return f"""meridian() {{ {meridian} "$@"; }}
    cargo() {{
        case "$*" in
            dev) exec {meridian} dev ;;
            *) echo "no built program for: cargo $*"; return 1 ;;
        esac
    }}"""


class Shell:
    """Runs commands in `folder`, which is also HOME."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        shutil.copytree(ROOT / "docs/examples", folder / "docs/examples")
        self.functions = [program_functions()]
        self.environment = {
            "PATH": f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(folder),
            # If the page loses its credentials, the AWS CLI must not look for others.
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def start(self, commands: str, log: pathlib.Path) -> subprocess.Popen[bytes]:
        script = "\n".join([*self.functions, commands])
        with log.open("wb") as output:
            return subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", script],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    def run(self, commands: str) -> str:
        """Returns the output. Every command must succeed."""
        log = self.folder / "commands.log"
        process = self.start(commands, log)
        try:
            assert process.wait(600) == 0, f"{commands}\n{log.read_text()}"
        finally:
            process.kill()
        return log.read_text()


def used_ports(ports: Iterable[int]) -> list[int]:
    """The ports on which another program listens, such as a cluster of the developer."""
    used = []
    for port in ports:
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            used.append(port)
    return used
