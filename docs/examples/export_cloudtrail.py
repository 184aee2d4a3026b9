"""Converts shipped audit files to CloudTrail's layout, for Athena and SIEM tools.

Only records that `meridian audit verify` has accepted are exported. Anything after `--` is passed
to that command. A rerun exports only new records. See docs/operation/audit.md.
"""

import argparse
import collections
import contextlib
import gzip
import json
import os
import pathlib
import re
import sqlite3
import subprocess
import sys
import zlib
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]

TRAIL_FILE = re.compile(r"audit-\d{20}\.jsonl(\.gz)?")
# The account, Region and time of a record, which become parts of a path.
PLACE = re.compile(r"(\d{12}) ([a-z0-9-]+) (\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):\d\dZ")
# Records are written out whenever this much input has been read, which bounds the memory.
BATCH_BYTES = 8 << 20


class Incomplete(Exception):
    """The reason why a trail wasn't exported completely."""


def find_trails(directory: pathlib.Path) -> Iterator[list[pathlib.Path]]:
    """Yields the files of each trail, oldest first."""

    def fail(error: OSError) -> None:
        raise error

    for parent, _, names in os.walk(directory, onerror=fail, followlinks=True):
        for name in names:
            os.stat(os.path.join(parent, name))  # A broken link may stand for a whole trail.
        # A file can exist in both forms. Like `audit verify`, read the uncompressed one.
        forms = sorted(filter(TRAIL_FILE.fullmatch, names), reverse=True)
        files = {name.removesuffix(".gz"): pathlib.Path(parent, name) for name in forms}
        if files:
            yield sorted(files.values())


def read_lines(file: pathlib.Path) -> Iterator[tuple[Json, int]]:
    """Yields the header and then each record line, with its length."""
    with gzip.open(file) if file.suffix == ".gz" else file.open("rb") as lines:
        for line in lines:
            # `audit verify` tolerates this in the newest file, which a node may be writing.
            if not line.endswith(b"\n"):
                raise Incomplete(f"{file.name} is cut off in the middle of a line")
            yield json.loads(line), len(line)


def head_of(line: Json) -> str:
    return f"{line['sequence']}:{line['hash']}"


def sequence_of(head: str) -> int:
    return int(head.partition(":")[0])


def start_of(file: pathlib.Path) -> str:
    """Returns the head that comes before the file's first record."""
    for header, _ in read_lines(file):
        return head_of(header)
    raise Incomplete(f"{file.name} is empty")


class Export:
    """The output directory, and the database that says how far each file has been exported."""

    def __init__(self, options: argparse.Namespace, verify_flags: list[str]) -> None:
        self.options, self.verify_flags = options, verify_flags
        self.output: pathlib.Path = options.output
        self.output.mkdir(parents=True, exist_ok=True)
        self.database = sqlite3.connect(self.output / "progress.sqlite", isolation_level=None)
        # The lock lasts until the process exits, and keeps a second export out.
        self.database.executescript("""
            PRAGMA locking_mode = EXCLUSIVE;
            BEGIN EXCLUSIVE;
            CREATE TABLE IF NOT EXISTS files (first TEXT PRIMARY KEY, last TEXT UNIQUE);
            CREATE TABLE IF NOT EXISTS names (name TEXT PRIMARY KEY, first TEXT);
            COMMIT;
        """)

    def export_trail(self, files: list[pathlib.Path]) -> str:
        """Returns the node that wrote the trail."""
        verified = self.verify(files)
        ends = [*map(start_of, files[1:]), verified["head"]]
        count = 0
        for file, end in zip(files, ends, strict=True):
            count += self.export_file(file, end, is_newest=file == files[-1])
        print(f"{files[0].parent}: {count} new records, up to {verified['head']}")
        return str(verified["node"])

    def verify(self, files: list[pathlib.Path]) -> Json:
        command = [self.options.meridian, "audit", "verify", "--json", *self.verify_flags]
        command.append(f"--audit-trail={files[0].parent}")
        # `audit verify` accepts a beginning that retention has deleted, but the export needs it.
        start = start_of(files[0])
        if sequence_of(start) > 0:
            known = self.database.execute("SELECT 1 FROM files WHERE last = ?", [start]).fetchone()
            if not known and start not in self.options.start:
                raise Incomplete(
                    f"the records before {files[0].name} are missing and were never exported. "
                    f"If they are lost for good, pass --start {start}"
                )
            command.append(f"--start={start}")
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Incomplete(f"`meridian audit verify` failed: {done.stderr.strip()}")
        verified: Json = json.loads(done.stdout)
        return verified

    def name(self, file: pathlib.Path) -> str:
        return str(file.relative_to(self.options.shipped)).removesuffix(".gz")

    def known_first(self, file: pathlib.Path) -> str:
        """Returns the head of the file's first record as an export saw it, or an empty string."""
        query = self.database.execute("SELECT first FROM names WHERE name = ?", [self.name(file)])
        found = query.fetchone()
        return str(found[0]) if found else ""

    def exported_through(self, file: pathlib.Path, first: str) -> str:
        """Returns the last exported head of the file whose first record has the head `first`."""
        # Without its name, a file whose first record was rewritten would look like a new file.
        self.database.execute("INSERT OR IGNORE INTO names VALUES (?, ?)", [self.name(file), first])
        if self.known_first(file) != first:
            raise Incomplete(f"{file.name} has changed since it was exported")
        found = self.database.execute("SELECT last FROM files WHERE first = ?", [first]).fetchone()
        return str(found[0]) if found else "0:"

    def export_file(self, file: pathlib.Path, end: str, is_newest: bool) -> int:
        """Exports the new records up to the verified head `end`, and returns their number."""
        lines = read_lines(file)
        next(lines)  # the header
        first, done, count = "", "0:", 0
        batch: list[Json] = []
        size = 0
        for line, length in lines:
            if not first:
                first = head_of(line)
                done = self.exported_through(file, first)
                if sequence_of(done) > sequence_of(end):
                    raise Incomplete(f"{file.name} is shorter than when it was exported")
                if done == end and not is_newest:
                    break
            if line["sequence"] == sequence_of(done) and head_of(line) != done:
                raise Incomplete(f"{file.name} has changed since it was exported")
            if sequence_of(done) < line["sequence"] <= sequence_of(end):
                batch.append(line)
                size, count = size + length, count + 1
            if batch and (size >= BATCH_BYTES or head_of(line) == end):
                self.write_batch(batch)
                last = head_of(line)
                self.database.execute("REPLACE INTO files VALUES (?, ?)", [first, last])
                batch, size = [], 0
        if not first and self.known_first(file):
            raise Incomplete(f"{file.name} is shorter than when it was exported")
        return count

    def write_batch(self, batch: list[Json]) -> None:
        """Writes a file for each account, Region and day.

        Each name comes from the file's first record. If the script is interrupted before it has
        saved its progress, the rerun therefore replaces these files instead of adding others.
        """
        days: dict[tuple[str, ...], list[Json]] = collections.defaultdict(list)
        for line in batch:
            days[place_of(line)[:5]].append(line)
        for lines in days.values():
            account, region, year, month, day, hour, minute = place_of(lines[0])
            directory = self.output / "AWSLogs" / account / "CloudTrail" / region
            time, unique = f"{year}{month}{day}T{hour}{minute}Z", lines[0]["hash"][:16]
            name = f"{account}_CloudTrail_{region}_{time}_{unique}.json.gz"
            records = [as_in_cloudtrail(line["record"]) for line in lines]
            content = json.dumps({"Records": records}, separators=(",", ":")).encode()
            self.publish(directory / year / month / day / name, gzip.compress(content, 6, mtime=0))

    def publish(self, path: pathlib.Path, content: bytes) -> None:
        """Makes the file appear all at once, and survive a power failure."""
        unfinished = self.output / "unfinished"
        with unfinished.open("wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        path.parent.mkdir(parents=True, exist_ok=True)
        unfinished.replace(path)
        for directory in path.relative_to(self.output).parents:
            descriptor = os.open(self.output / directory, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)


def as_in_cloudtrail(record: Json) -> Json:
    """Removes the differences between a stored record and one that CloudTrail delivers."""
    record.pop("logPosition", None)  # CloudTrail has no such field
    # Clients get AccessDeniedException, but CloudTrail writes the code that SIEM rules look for.
    if record.get("errorCode") == "AccessDeniedException":
        record["errorCode"] = "AccessDenied"
    return record


def place_of(line: Json) -> tuple[str, ...]:
    fields = [line["record"].get(it) for it in ("recipientAccountId", "awsRegion", "eventTime")]
    found = PLACE.fullmatch(" ".join(map(str, fields)))
    if not found:
        raise Incomplete(f"record {line['sequence']} has no valid account, Region or time")
    return found.groups()


@contextlib.contextmanager
def collecting(problems: list[str], subject: object) -> Iterator[None]:
    damage = (EOFError, KeyError, TypeError, ValueError, RecursionError, zlib.error)
    try:
        yield
    except (Incomplete, OSError, sqlite3.Error) as error:
        problems.append(f"{subject}: {error}")
    except damage as error:
        problems.append(f"{subject}: a file is damaged ({error})")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("shipped", type=pathlib.Path, help="directory with the downloaded files")
    parser.add_argument("output", type=pathlib.Path)
    parser.add_argument(
        "--nodes", required=True, help="nodes that must have a trail: us-east-1/1,us-east-1/2"
    )
    parser.add_argument(
        "--start",
        action="append",
        default=[],
        metavar="HEAD",
        help="accept that a trail's records up to this head are missing",
    )
    parser.add_argument("--meridian", default="meridian", help="path of the meridian binary")
    words = sys.argv[1:]
    split = words.index("--") if "--" in words else len(words)
    options = parser.parse_args(words[:split])

    problems: list[str] = []
    with collecting(problems, f"{options.shipped} to {options.output}"):
        export = Export(options, words[split + 1 :])
        missing = set(options.nodes.split(","))
        for files in find_trails(options.shipped):
            with collecting(problems, files[0].parent):
                missing.discard(export.export_trail(files))
        problems += [f"{node}: this node has no intact trail" for node in sorted(missing)]
    for problem in problems:
        print(f"INCOMPLETE {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
