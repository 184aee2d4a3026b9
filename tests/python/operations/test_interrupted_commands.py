"""Commands that write several files are killed at each write, and then retried."""

import itertools
import json
import pathlib
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator

import pytest

from own_deployment import REGION, OwnDeployment, meridian, run, seal
from processes import binary

pytestmark = pytest.mark.skipif(not shutil.which("strace"), reason="install strace")


def is_killed_at(write: int, *arguments: object) -> bool:
    """Kills the command just before its `write`th write. False if that isn't to a file."""
    inject = ["-e", "trace=write", "-e", f"inject=write:signal=KILL:when={write}"]
    done = subprocess.run(
        ["strace", "--decode-fds=path", *inject, binary(), *map(str, arguments)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == -signal.SIGKILL, done.stderr
    return bool(re.match(r"write\(\d+</", done.stderr.splitlines()[-2]))


def interruptions(folder: pathlib.Path, *arguments: object) -> Iterator[int]:
    """Leaves `folder` as each possible kill would, starting from its present content."""
    before = folder.with_name("before")
    shutil.copytree(folder, before)
    for write in itertools.count(1):
        if not is_killed_at(write, *arguments):
            assert write > 2, "the command has written too little for this test"
            return
        yield write
        shutil.rmtree(folder)
        shutil.copytree(before, folder)


def add_shamir(own: OwnDeployment, shares: int = 3) -> list[object]:
    slot = ["deployment", "slot", f"--directory={own.files}", f"--region={REGION}", "--yes"]
    out = own.folder / "shares"
    return [*slot, "add", "shamir", "--threshold=2", f"--shares={shares}", f"--out={out}"]


def test_adding_shares_can_be_retried(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path / "own", nodes=2)
    shares = [f"--share-file={own.folder}/shares/share-{number}" for number in (1, 3)]
    for _ in interruptions(own.folder, *add_shamir(own)):
        meridian(*add_shamir(own))
        copies = {file.read_bytes() for file in own.files.rglob("root.key*")}
        assert len(copies) == 1
        seal(own, *shares, "remove", "file")


def test_shares_that_open_a_root_key_are_never_deleted(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path / "own", nodes=2)
    out = own.folder / "shares"

    def written() -> dict[str, bytes]:
        return {file.name: file.read_bytes() for file in out.glob("share-*")}

    refusals = 0
    for _ in interruptions(own.folder, *add_shamir(own)):
        left, is_in_use = written(), b"shamir" in own.file("root.key").read_bytes()
        done = run(*add_shamir(own, shares=2))
        if is_in_use:
            assert "choose another --out" in done.stderr and written() == left
            refusals += 1
        else:
            assert done.returncode == 0 and sorted(written()) == ["share-1", "share-2"]
    assert refusals

    # These shares belong to another deployment, whose command was killed too.
    complete, other = written(), OwnDeployment(tmp_path / "other")
    assert is_killed_at(3, *add_shamir(other))
    meridian(*add_shamir(other)[:-1], f"--out={out}", fails="choose another --out")
    assert len(complete) == 3 and written() == complete


def test_init_can_be_retried(tmp_path: pathlib.Path) -> None:
    files = tmp_path / "deployment"
    files.mkdir()
    init = ["deployment", "init", f"--directory={files}", f"--regions={REGION}"]
    init += ["--nodes-per-region=1", "--plain-http", "--danger-test-deployment"]
    for write in interruptions(files, *init):
        meridian(*init)
        empty = [file for file in files.rglob("*") if file.is_file() and not file.read_bytes()]
        assert all(".draft" in file.name for file in empty), write
        meridian("config", "check", files / REGION / "node-1/meridian.toml")


def test_new_operators_and_recovery_keys_can_be_retried(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path)
    for name, command, files in (
        (
            "operator",
            ["deployment", "add-operator", "ann", f"--directory={own.files}", "--out={}"],
            [".gitignore", "ca.pem", "operator.key", "operator.pem"],
        ),
        ("recovery", ["backup", "create-recovery-key", "{}/new.key"], [".gitignore", "new.key", "new.pub"]),
    ):
        out = tmp_path / name / "out"
        out.mkdir(parents=True)
        arguments = [part.format(out) for part in command]
        for _ in interruptions(out, *arguments):
            meridian(*arguments)
            assert sorted(file.name for file in out.iterdir() if file.read_bytes()) == files
        meridian(*arguments, fails="already exists")

    # The private half is complete, but the public half lacks its name.
    public = (out / "new.pub").read_bytes()
    (out / "new.pub").rename(out / ".new.pub.draft")
    meridian(*arguments)
    assert (out / "new.pub").read_bytes() == public


def test_sealing_can_be_retried(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path, nodes=2)
    (tmp_path / "passphrase").write_text("a passphrase that only operators know")
    given = f"--passphrase-file={tmp_path}/passphrase"
    command = ["deployment", "seal", f"--directory={own.files}", given]
    plaintext = own.file("root.key").read_bytes()
    (tmp_path / "passphrase").chmod(0o600)
    sealed = set()
    for write in interruptions(own.files, *command):
        meridian(*command)
        (copy,) = {file.read_bytes() for file in own.files.rglob("root.key*")}
        assert plaintext not in copy and list(json.loads(copy)["slots"]) == ["passphrase"], write
        sealed.add(json.loads(copy)["root_key"])
    assert len(sealed) == 1, "every retry must seal the same root key"
