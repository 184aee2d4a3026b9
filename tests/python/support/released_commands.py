"""Runs command lines of the last release, and notes the fields in their JSON output."""

import contextlib
import json
import os
import pathlib
import subprocess

from exit_codes import accepted_codes
from local_cluster import free_ports
from own_deployment import run
from paths import GOLDEN
from processes import wait_until

COMMANDS = GOLDEN / "commands-0.4.0.txt"
FIELDS = GOLDEN / "json-fields-0.4.0.json"


def released():
    """The flags of each command of the last release."""
    lines = (line.split(" --") for line in COMMANDS.read_text().splitlines()[1:])
    return {command: {f"--{flag}" for flag in flags} for command, *flags in lines}


def fields(value, path=""):
    """The paths of all members of a JSON value."""
    if isinstance(value, list):
        return {field for item in value for field in fields(item, f"{path}[]")}
    if isinstance(value, dict):
        return {
            field
            for name, member in value.items()
            for field in {f"{path}.{name}", *fields(member, f"{path}.{name}")}
        }
    return set()


class Operator:
    """Types lines in the current folder. Words are separated by spaces."""

    def __init__(self):
        self.fields = {}
        self.nobody = f"127.0.0.1:{free_ports(1)}"

    def run(self, line, fails=None):
        """Returns standard output. With `fails`, the line must end with this error."""
        done = run(*line.split())
        shown = f"meridian {line}\n{done.stdout}{done.stderr}"
        assert done.returncode in accepted_codes(line.split(), fails), shown
        assert (fails or "") in done.stdout + done.stderr, shown
        return done.stdout

    def ask(self, line, node, fails=None):
        """Runs the line at a node's socket, after it has tried an address where nobody listens."""
        self.run(f"{line} --connect={self.nobody} --operator=other/admin", fails=self.nobody)
        return self.run(f"{line} {node}", fails=fails)

    def json(self, name, text):
        """Parses an output, and keeps the names of its members."""
        value = json.loads(text)
        self.fields[name] = sorted(fields(value))
        return value

    @contextlib.contextmanager
    def serving(self, line, ready):
        """Runs a server until the block ends. Yields the process and its output so far."""
        log = pathlib.Path(f"{line.split()[0]}.log")
        with log.open("wb") as output:
            process = subprocess.Popen(
                [os.environ["MERIDIAN_BIN"], *line.split()],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
            )
        try:
            wait_until(lambda: process.poll() is not None or ready in log.read_text(), line, 90)
            assert process.poll() is None, f"meridian {line}"
            yield process, log.read_text()
        except BaseException:
            print(log.read_text()[-4000:])
            raise
        finally:
            process.terminate()
            process.communicate(timeout=60)

    def assert_complete(self):
        """The JSON output still has all fields of the last release."""
        for name, expected in json.loads(FIELDS.read_text()).items():
            assert set(expected) - set(self.fields[name]) == set(), name
