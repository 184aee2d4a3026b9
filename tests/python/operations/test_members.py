"""Nodes that are added, replaced, moved and removed, and a Region that loses its majority."""

import pathlib
import shutil
import signal
import tomllib

import pytest

import aws_clients
from own_deployment import OwnDeployment, deployed, join, meridian, run
from own_regions import EU


def voters(own: OwnDeployment, node: int) -> list[int]:
    return [member["node"] for member in own.status(node)["nodes"] if member["isVoter"]]


def listed(own: OwnDeployment, region: str, node: int) -> dict[str, list[int]]:
    """The nodes of each Region and witness, according to one configuration."""
    file = own.files / region / f"node-{node}/meridian.toml"
    meridian("config", "check", file)
    settings = tomllib.loads(file.read_text())
    groups = {region: settings}
    groups |= {peer["region"]: peer for peer in settings.get("peer_regions", [])}
    groups |= {witness["name"]: witness for witness in settings.get("witnesses", [])}
    return {name: [member["id"] for member in group["members"]] for name, group in groups.items()}


def init_again(own: OwnDeployment, *regions: str, options: tuple[str, ...] = ()) -> str:
    shape = [f"--regions={','.join([own.region, *regions])}", "--nodes-per-region=2"]
    shape.append("--address=node-{node}.{region}:7700")
    return meridian("deployment", "init", f"--directory={own.files}", *shape, *options)


def test_a_retry_brings_the_directory_up_to_date(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, 2) as own:
        us, directory = own.region, f"--directory={own.files}"
        join(own, 3)
        # The cluster changes, but the files don't: as if the command had been killed.
        own.command("member", "remove", 1, node=2)
        for _ in range(2):
            own.command("member", "remove", 1, directory, node=2)
            assert listed(own, us, 2) == listed(own, us, 3) == {us: [2, 3]}
        own.command("member", "replace", 1, 3, f"--address={own.address(3)}", directory, node=2)
        own.command("member", "remove", 9, directory, node=2, fails="there is no node 9")

    output = init_again(own, EU)
    assert listed(own, EU, 1) == listed(own, us, 3) == {us: [2, 3], EU: [1, 2]}
    assert own.address(3) in (own.files / EU / "node-1/meridian.toml").read_text()
    assert str(own.file("meridian.toml", 3)) in output
    shutil.rmtree(own.file("meridian.toml", 1).parent)
    init_again(own, EU, options=("--failover",))
    assert not own.file("meridian.toml", 1).exists()
    everything = {us: [2, 3], EU: [1, 2], "meridian-witness-1": [1]}
    assert listed(own, EU, 1) == listed(own, us, 3) == everything


def test_init_keeps_inline_lists_and_refuses_contradicting_ones(tmp_path: pathlib.Path) -> None:
    own = OwnDeployment(tmp_path, 2)
    file = own.file("meridian.toml")
    peer = '{ region = "sa-east-1", members = [{ id = 7, address = "a:1" }] }'
    file.write_text(f"peer_regions = [{peer}]\n{file.read_text()}")
    init_again(own, EU)
    assert listed(own, own.region, 1) == {own.region: [1, 2], "sa-east-1": [7], EU: [1, 2]}

    file.write_text(file.read_text().replace(own.address(2), own.address(22)))
    init_again(own, EU)
    init = ["deployment", "init", f"--directory={own.files}"]
    meridian(*init, f"--regions={own.region},us-west-2", fails="list different [[members]]")
    assert not (own.files / "us-west-2").exists()


@pytest.mark.real_timers
def test_a_region_grows_to_five_nodes_and_shrinks_to_one(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        first = own.message()
        for node in (2, 3, 4, 5):
            join(own, node)
        own.kill(1, 2)
        second = own.message(5)
        own.await_output("3 of 5 nodes are working", 5)
        own.command("member", "remove", 3, node=5, fails="only 2 of the 4")
        own.command("member", "remove", 9, node=5, fails="there is no node 9")
        own.command("member", "transfer-leader", "--to=3", node=5)
        for node, at in ((1, 5), (2, 5), (3, 3), (4, 5)):
            own.command("member", "remove", node, f"--directory={own.files}", node=at)
        own.command("member", "remove", 5, node=5, fails="no other voter")
        own.kill(3, 4, 5)
        own.start(5)
        assert voters(own, 5) == [5]
        assert "[[members]]" not in own.command("status", node=5)
        own.assert_decrypts(first, 5)
        own.assert_decrypts(second, 5)


def test_a_node_that_was_down_follows_a_leader_that_it_does_not_know(
    tmp_path: pathlib.Path,
) -> None:
    with deployed(tmp_path, 3) as own:
        configuration = own.file("meridian.toml", 3).read_text()
        own.command("member", "transfer-leader", "--to=1")
        own.kill(3)
        join(own, 4, "replace", 2)
        own.kill(2)
        own.command("member", "transfer-leader", "--to=4")
        message = own.message(4)
        own.file("meridian.toml", 3).write_text(configuration)
        own.start(3)
        own.assert_decrypts(message, 3)
        assert voters(own, 3) == [1, 3, 4]

        # It then moves to another address, while the others keep running.
        own.kill(3)
        for node in (1, 3, 4):
            file = own.file("meridian.toml", node)
            file.write_text(file.read_text().replace(own.address(3), own.address(33)))
        for node in (1, 4):
            own.command("node", "reload", node=node)
        own.start(3)
        own.command("member", "add", 3, f"--address={own.address(33)}")
        assert own.address(33) in own.command("status")


def test_a_node_that_lags_accepts_a_new_access_key(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, 3) as own:
        own.command("member", "transfer-leader", "--to=1")
        iam, lagging = own.node_client("iam"), own.processes[3]
        for name in ("one", "two", "three"):
            iam.create_user(UserName=name)
            lagging.send_signal(signal.SIGSTOP)
            key = aws_clients.session_key(iam.create_access_key(UserName=name)["AccessKey"])
            sts = aws_clients.client(own.url(3), own.region, key, "sts", attempts=5)
            # The node wakes up with the change and the request before it.
            sts.meta.events.register("before-send", lambda **_: lagging.send_signal(signal.SIGCONT))
            assert sts.get_caller_identity()["Arn"].endswith(f"/{name}")


def test_a_recovered_region_ignores_its_former_majority(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, 3) as own:
        before = own.message()
        backup = own.backup("backup")
        recover = ["node", "recover", own.config(), "--yes"]
        own.kill(1, 2)
        meridian(*recover, fails="2 of 3 nodes still have their data")
        own.restore(backup, "--replace-data", fails="node 3 in this Region is running")
        own.kill(3)
        meridian("node", "reset", own.config(), fails="No other node with data is responding")
        assert "Nothing was changed" in meridian(*recover, "--dry-run")
        meridian(*recover)
        meridian("node", "reset", own.config(), fails="the only node in its Region")
        own.start(1)
        after = own.message()

        for node in (2, 3):
            own.spawn(node)
        for node in (2, 3):
            own.await_output("these nodes aren't serving requests", node)
        own.command("member", "add", 2, f"--address={own.address(2)}", fails="node reset")
        assert len(own.kms().list_keys()["Keys"]) == 2
        own.kill(2, 3)
        for node in (2, 3):
            meridian("node", "reset", own.config(node))
            join(own, node)
        own.kill(1)
        own.assert_decrypts(before, 2)
        own.assert_decrypts(after, 3)


def test_mistakes_of_operators_are_named(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with deployed(tmp_path, start=False) as own:
        for name, error in (
            ("MERIDIAN_API_LISTEN", "must be MERIDIAN_API__LISTEN"),
            ("MERIDIAN_API__LISTN", "variable MERIDIAN_API__LISTN"),
        ):
            monkeypatch.setenv(name, "127.0.0.1:1")
            meridian("node", own.config(), fails=error)
            monkeypatch.delenv(name)
        meridian("node", "recover", own.config(), "--yes", fails="has no data")
        own.file("node.pem").unlink()
        meridian(*own.init)
        own.start(1)
        own.command("member", "add", 2, "--address=nowhere", fails="HOST:PORT")
        own.command(
            "member", "add", 2, f"--address={own.address(2)}", "--timeout=0s", fails="does not vote"
        )
        other = OwnDeployment(tmp_path / "other")
        before = other.file("meridian.toml").read_text()
        own.command("member", "remove", 2, f"--directory={other.files}", fails="doesn't belong to the deployment")
        assert other.file("meridian.toml").read_text() == before
        assert len(own.status()["nodes"]) == 1
        own.command("region", "admit", "eu-west-1", "--ticket=1-2", fails="ticket doesn't belong to")
        assert "would forget" in own.command("region", "remove", "eu-west-1", "--dry-run")
        assert "identity home would move" in own.command(
            "region", "promote", "--region=us-east-1", "--identities", "--dry-run"
        )
        key = own.message()["KeyId"]
        for account, status in (("000000000000", 0), ("111122223333", 3)):
            done = run(
                "policy",
                "simulate",
                own.socket(),
                "--fail-if-denied",
                "--action=kms:Decrypt",
                f"--key-id={key}",
                f"--principal=arn:aws:iam::{account}:root",
            )
            assert done.returncode == status, done.stderr
