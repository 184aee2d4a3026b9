"""No command replaces a file that it didn't create, and `git add` picks up no generated secret."""

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator

import pytest

import aws_clients
from local_cluster import free_ports, is_ready
from own_deployment import REGION, OwnDeployment, eventually, meridian, run, seal
from processes import binary, running

MINE = "the user's own file\n"
INIT = ["deployment", "init", f"--regions={REGION}", "--danger-test-deployment", "--gateway-name=kms.test"]
DEV = ["dev", f"--regions={REGION}", "--nodes-per-region=1", "--tls"]


def write(file: pathlib.Path) -> pathlib.Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(MINE)
    return file


def added_by_git(folder: pathlib.Path) -> list[str]:
    subprocess.run(["git", "init", "--quiet"], cwd=folder, check=True)
    command = ["git", "-c", "core.excludesFile=/dev/null", "ls-files", "--others", "--exclude-standard"]
    return subprocess.check_output(command, cwd=folder, text=True).splitlines()


def dev_at(port: int, data: pathlib.Path) -> list[str]:
    return [*DEV, f"--listen=127.0.0.1:{port}", f"--tls-port={port + 2}", f"--data-dir={data}"]


@contextlib.contextmanager
def dev(folder: pathlib.Path, data: pathlib.Path) -> Iterator[str]:
    port = free_ports(4)
    with running(folder / "dev.log", binary(), *dev_at(port, data), until=lambda: is_ready(port), stops_cleanly=True):
        yield f"http://127.0.0.1:{port}"


def test_dev_shares_a_directory_with_the_user(tmp_path: pathlib.Path) -> None:
    project = tmp_path / "project"
    names = ["data/ca.key", "data/ca.pem", "data/tls/notes", f"data/{REGION}/sales.csv"]
    files = [write(project / name) for name in names]
    for _ in range(2):
        with dev(tmp_path, project / "data"):
            assert [file.read_text() for file in files] == [MINE] * len(files)
    assert added_by_git(project) == names


def test_dev_keeps_the_ca_of_an_existing_directory(tmp_path: pathlib.Path) -> None:
    data = tmp_path / "project/data"
    with dev(tmp_path, data) as url:
        kms = aws_clients.client(url, REGION, ["test", "test"], "kms")
        key = eventually(kms.create_key)["KeyMetadata"]["KeyId"]
    # The layout of version 0.4.0.
    for file in list(data.rglob(".gitignore")):
        file.unlink()
    for name in ("ca.key", "ca.pem"):
        (data / "cluster-ca" / name).rename(data / name)
    (data / "cluster-ca").rmdir()
    with dev(tmp_path, data) as url:
        kms = aws_clients.client(url, REGION, ["test", "test"], "kms")
        eventually(lambda: kms.describe_key(KeyId=key))
    assert not (data / "cluster-ca").exists()
    assert added_by_git(data.parent) == []


@pytest.mark.parametrize("name", ["tls/ca.key", f"{REGION}/region.key", "identity-home"])
def test_dev_stops_at_a_file_in_its_way(tmp_path: pathlib.Path, name: str) -> None:
    file = write(tmp_path / name)
    meridian(*dev_at(free_ports(4), tmp_path), fails=f"refusing to replace {file}")
    assert file.read_text() == MINE


@pytest.mark.parametrize(
    "name", ["ca/ca.key", f"ca/{REGION}/region.key", "admin/operator.key", f"{REGION}/node-3/api.key", "gateway/api.key"]
)
def test_init_stops_at_a_file_in_its_way(tmp_path: pathlib.Path, name: str) -> None:
    file = write(tmp_path / name)
    meridian(*INIT, f"--directory={tmp_path}", fails=f"refusing to replace {file}")
    assert {it: it.read_text() for it in tmp_path.rglob("*") if it.is_file()} == {file: MINE}


def test_other_commands_stop_at_a_file_in_their_way(tmp_path: pathlib.Path) -> None:
    meridian(*INIT, f"--directory={tmp_path}/D")
    write(tmp_path / "node-1__root.key")
    nowhere = f"--endpoint=http://127.0.0.1:{free_ports(1)}"
    for name, command in (
        ("ann/operator.key", ["deployment", "add-operator", "ann", f"--directory={tmp_path}/D", f"--out={tmp_path}/ann"]),
        ("D/gateway/api.pem", [*INIT, "--gateway-name=other.test", f"--directory={tmp_path}/D"]),
        ("pod/root.key", ["kubernetes", "unpack", f"--secret={tmp_path}", "--pod=kms-1", f"--directory={tmp_path}/pod"]),
        ("man/meridian-node-unseal.1", ["man-pages", tmp_path / "man"]),
        ("notes.md", ["conformance", "--list", f"--out={tmp_path}/notes.md"]),
        ("index.html", ["bench", "throughput", nowhere, f"--report={tmp_path}/index.html"]),
        ("package.json", ["bench", "replication", nowhere, f"--out={tmp_path}/package.json"]),
        ("report/junit.xml", ["chaos", "run", "leader-lost", f"--out={tmp_path}/report"]),
    ):
        file = write(tmp_path / name)
        done = run(*command)
        assert done.returncode != 0 and f"refusing to replace {file}" in done.stderr, done.stderr
        assert file.read_text() == MINE


def test_git_adds_only_the_users_files(tmp_path: pathlib.Path) -> None:
    names = [".gitignore", "deployment/README", "deployment/admin/notes", "shares/holders"]
    files = [write(tmp_path / name) for name in names]
    own = OwnDeployment(tmp_path, api="--gateway-name=kms.test")
    directory = f"--directory={own.files}"
    meridian("deployment", "init", directory, f"--regions={REGION},eu-west-1", "--address={region}:1", "--failover")
    meridian("deployment", "renew-certificates", directory, "--replace-ca")
    meridian("deployment", "renew-certificates", directory)
    meridian("deployment", "add-operator", "ann", directory, f"--out={tmp_path}/ann")
    seal(own, "add", "shamir", "--threshold=2", "--shares=3", f"--out={tmp_path}/shares")
    meridian("backup", "create-recovery-key", tmp_path / "shares/new [1].key")
    assert added_by_git(tmp_path) == sorted([*names, "ann/ca.pem", "shares/new [1].pub"])
    assert [file.read_text() for file in files] == [MINE] * len(files)


def test_no_secret_is_written_behind_a_linked_ignore_file(tmp_path: pathlib.Path) -> None:
    rules = write(tmp_path / "rules")
    (tmp_path / ".gitignore").symlink_to(rules)
    meridian("backup", "create-recovery-key", tmp_path / "recovery.key", fails="refusing to replace")
    assert rules.read_text() == MINE
    assert not (tmp_path / "recovery.key").exists()


def test_man_pages_replace_their_own(tmp_path: pathlib.Path) -> None:
    meridian("man-pages", tmp_path)
    page = tmp_path / "meridian.1"
    text = page.read_text()
    page.write_text(text + "from an older version")
    meridian("man-pages", tmp_path)
    assert page.read_text() == text
    # Other generators begin their pages in the same way.
    page.write_text(text.replace(".TH meridian", ".TH MERIDIAN"))
    meridian("man-pages", tmp_path, fails="refusing to replace")


def test_the_users_copies_and_ignore_rules_survive(tmp_path: pathlib.Path) -> None:
    files, passphrase = tmp_path / "D", tmp_path / "passphrase"
    node = f"{REGION}/node-1"
    names = ["ca/ca.key.new", "ca/ca.key.old", f"ca/{REGION}/root.key.old"]
    names += [f"{node}/region.key.old", f"{node}/meridian.toml.old"]
    for name in [*names, "ca/.gitignore"]:
        write(files / name)
    passphrase.write_text("the passphrase of this test")
    passphrase.chmod(0o600)
    meridian(*INIT, f"--directory={files}")
    meridian("deployment", "seal", f"--directory={files}", f"--passphrase-file={passphrase}")
    regions = f"--regions={REGION},eu-west-1"
    meridian("deployment", "init", f"--directory={files}", regions, f"--passphrase-file={passphrase}")

    names[-1] = f"{node}/meridian.toml.1.old"
    assert [(files / name).read_text() for name in names] == [MINE] * len(names)
    assert (files / "ca/.gitignore").read_text().startswith(MINE)
    assert added_by_git(files) == ["ca/.gitignore", "ca/ca.key.new"]
