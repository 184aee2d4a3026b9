"""Files that something deletes, replaces or truncates while a node runs."""

import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import signal
import threading
from collections.abc import Callable, Iterator

import botocore.exceptions
import pytest

from own_deployment import OwnDeployment, deployed, eventually, run
from own_regions import EU, US
from planned_regions import WITNESS, planned
from processes import stop, wait_until

REWRITTEN = "the log was written again"
NODES = (1, 2, 3)


def risks(own: OwnDeployment, node: int = 1) -> str:
    return run("status", own.socket(node)).stdout.partition("risk:")[2]


def key_ids(own: OwnDeployment) -> set[str]:
    return {key["KeyId"] for key in eventually(lambda: own.kms().list_keys(Limit=1000))["Keys"]}


@contextlib.contextmanager
def frozen(own: OwnDeployment) -> Iterator[None]:
    """Keeps the nodes from repairing anything until the block ends."""
    for process in own.processes.values():
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in own.processes.values():
            process.send_signal(signal.SIGCONT)


def delete(data: pathlib.Path, pattern: str) -> None:
    files = list(data.glob(pattern))
    assert files, pattern
    for file in files:
        file.unlink()


def truncate(data: pathlib.Path, pattern: str) -> None:
    (file,) = data.glob(pattern)
    os.truncate(file, 40)


def test_every_acknowledged_key_survives_the_deletion_of_all_logs(tmp_path):
    with deployed(tmp_path, 3) as own, concurrent.futures.ThreadPoolExecutor() as pool:
        message, created, done = own.message(), set(), threading.Event()

        def create_keys() -> None:
            kms = own.kms()
            while not done.is_set() and len(created) < 900:
                created.add(eventually(kms.create_key)["KeyMetadata"]["KeyId"])

        creating = pool.submit(create_keys)
        try:
            wait_until(lambda: created, "the first key")
            for node in NODES:
                delete(own.file("data", node), "raft/*.wal")
            wait_until(lambda: own.log().count(REWRITTEN) == len(NODES), "the repairs")
        finally:
            done.set()
        creating.result()
        later = own.message()
        own.kill(*NODES)
        own.start(*NODES)
        assert created <= key_ids(own)
        own.assert_decrypts(message)
        own.assert_decrypts(later)


def with_a_snapshot(own: OwnDeployment) -> None:
    """After a restore, the snapshot is the only copy of the state."""
    backup = own.backup("backup")
    own.lose(1)
    own.restore(backup)
    own.start(1)


LOSSES: dict[str, Callable[[pathlib.Path], object]] = {
    "truncated log": lambda data: truncate(data, "raft/*.wal"),
    "log directory": lambda data: shutil.rmtree(data / "raft"),
    "snapshot": lambda data: delete(data, "snapshots/snapshot-*"),
    "truncated snapshot": lambda data: truncate(data, "snapshots/snapshot-*"),
    "identity": lambda data: delete(data, "IDENTITY"),
    "data directory": shutil.rmtree,
}


def test_the_only_node_restarts_after_each_kind_of_loss(tmp_path):
    with deployed(tmp_path) as own:
        messages = [own.message()]
        with_a_snapshot(own)
        data = own.file("data")
        for name, lose in LOSSES.items():
            messages.append(own.message())
            with frozen(own):
                # The node writes this file last, so its return shows that the repair has ended.
                lose(data)
                (data / "IDENTITY").unlink(missing_ok=True)
            wait_until((data / "IDENTITY").exists, f"the repair of the {name}")
            own.kill(1)
            shutil.rmtree(data / "state", ignore_errors=True)  # it could stand in for the snapshot
            own.start(1)
            for message in messages:
                own.assert_decrypts(message)


def test_a_stop_right_after_the_deletion_repairs_first(tmp_path):
    with deployed(tmp_path) as own:
        message = own.message()
        with frozen(own):
            shutil.rmtree(own.file("data/raft"))
            own.processes[1].send_signal(signal.SIGTERM)
        assert own.processes.pop(1).wait(60) == 0
        own.start(1)
        own.assert_decrypts(message)


def test_a_stop_that_cannot_repair_is_no_success(tmp_path):
    with deployed(tmp_path) as own:
        own.message()
        with frozen(own):
            shutil.rmtree(own.file("data/raft"))
            own.file("data/raft").write_text("in the way")
            own.processes[1].send_signal(signal.SIGTERM)
        assert own.processes.pop(1).wait(60) == 1
        assert "keep the other nodes running" in own.log()


def test_an_old_copy_of_the_log_is_set_aside_and_not_used(tmp_path):
    with deployed(tmp_path) as own:
        raft, old = own.file("data/raft"), tmp_path / "old"
        with frozen(own):
            shutil.copytree(raft, old)
        (old_log,) = (file.read_bytes() for file in old.glob("*.wal"))
        message = own.message()
        with frozen(own):
            shutil.rmtree(raft)
            old.rename(raft)
        wait_until(lambda: REWRITTEN in own.log(), "the repair")
        assert [file.read_bytes() for file in own.file("data").glob("replaced-*/*")] == [old_log]
        own.kill(1)
        own.start(1)
        own.assert_decrypts(message)


def test_a_node_that_cannot_repair_is_a_risk_and_acknowledges_nothing(tmp_path):
    with deployed(tmp_path) as own, concurrent.futures.ThreadPoolExecutor() as pool:
        message, raft = own.message(), own.file("data/raft")
        with frozen(own):
            shutil.rmtree(raft)
            raft.write_text("in the way")
        own.await_output("disk failing")
        assert f"the Raft data in {own.file('data')}" in risks(own)
        creating = pool.submit(own.kms().create_key)
        with pytest.raises((TimeoutError, botocore.exceptions.ClientError)):
            creating.result(timeout=2)
        own.assert_decrypts(message)

        raft.unlink()
        wait_until(lambda: "could not restart" not in risks(own), "the end of the risk")
        later = own.message()
        own.kill(1)
        own.start(1)
        own.assert_decrypts(message)
        own.assert_decrypts(later)


def test_a_deleted_admin_socket_comes_back(tmp_path):
    with deployed(tmp_path) as own:
        socket = tmp_path / "1.sock"
        socket.unlink()
        own.await_output(own.region)
        stop(own.processes.pop(1), tmp_path / "nodes.log")
        assert not socket.exists()


def test_missing_certificates_and_configuration_are_a_risk(tmp_path):
    with deployed(tmp_path, start=False) as own:
        secret = own.file("service.secret")
        secret.write_text("a-secret-that-is-long-enough-for-an-access-key")
        secret.chmod(0o600)
        own.configure(
            '[[credentials]]\naccess_key_id = "AKIAEMERGENCYEXAMPLE"\naccount = "111122223333"\n'
            'secret_access_key_file = "service.secret"'
        )
        own.start(1)
        key, authority, configuration = map(own.file, ("node.key", "ca.pem", "meridian.toml"))
        key.rename(tmp_path / key.name)
        wait_until(lambda: f"these files are gone: {key}. " in risks(own), "the risk")

        for file in (secret, authority, configuration):
            file.rename(tmp_path / file.name)
        authority.touch()
        expected = f"gone: {authority} (empty), {configuration}, {key}, {secret}. "
        wait_until(lambda: expected in risks(own), "all four files")

        # Kubernetes mounts each file as a symbolic link.
        authority.unlink()
        for file in (key, secret, authority, configuration):
            file.symlink_to(tmp_path / file.name)
        wait_until(lambda: "could not restart" not in risks(own), "the end of the risk")

        authority.write_text("not a certificate")
        wait_until(lambda: "gone: a valid certificate or key" in risks(own), "the risk of a damaged file")


def test_a_witness_repairs_its_log_and_reports_a_missing_key(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, witness = cluster.regions[0], cluster.witness
        delete(witness.folder / "data", "raft/*.wal")
        wait_until(lambda: REWRITTEN in witness.log.read_text(), "the repair")
        witness.kill()
        witness.start()
        key = witness.folder / "node.key"
        wait_until(lambda: witness.log.read_text().count(" serving") == 2, "the start")
        key.unlink()
        us.await_output(f"node 1 of {WITNESS} could not restart, because these files are gone: {key}")
