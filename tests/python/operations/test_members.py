"""Nodes that are added, replaced, moved and removed, and a Region that loses its majority."""

import pathlib

import pytest

from own_deployment import OwnDeployment, deployed, join, meridian, run


def voters(own: OwnDeployment, node: int) -> list[int]:
    return [member["node"] for member in own.status(node)["nodes"] if member["isVoter"]]


def test_a_region_grows_to_five_nodes_and_shrinks_to_one(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path) as own:
        first = own.message()
        for node in (2, 3, 4, 5):
            join(own, node)
        own.kill(1, 2)
        second = own.message(5)
        own.await_output("3 of 5 nodes work", 5)
        own.cluster("remove-node", 3, node=5, fails="only 2 of the 4")
        own.cluster("remove-node", 9, node=5, fails="there is no node 9")
        own.cluster("transfer-leader", "--to=3", node=5)
        for node, at in ((1, 5), (2, 5), (3, 3), (4, 5)):
            own.cluster("remove-node", node, f"--directory={own.files}", node=at)
        own.cluster("remove-node", 5, node=5, fails="no other voter")
        own.kill(3, 4, 5)
        own.start(5)
        assert voters(own, 5) == [5]
        assert "[[members]]" not in own.cluster("status", node=5)
        own.assert_decrypts(first, 5)
        own.assert_decrypts(second, 5)


def test_a_node_that_was_down_follows_a_leader_that_it_does_not_know(
    tmp_path: pathlib.Path,
) -> None:
    with deployed(tmp_path, 3) as own:
        own.await_format(12)
        configuration = own.file("meridian.toml", 3).read_text()
        own.cluster("transfer-leader", "--to=1")
        own.kill(3)
        join(own, 4, "replace-node", 2)
        own.kill(2)
        own.cluster("transfer-leader", "--to=4")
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
            own.cluster("reload", node=node)
        own.start(3)
        own.cluster("add-node", 3, f"--address={own.address(33)}")
        assert own.address(33) in own.cluster("status")


def test_a_recovered_region_ignores_its_former_majority(tmp_path: pathlib.Path) -> None:
    with deployed(tmp_path, 3) as own:
        before = own.message()
        backup = own.backup("backup")
        recover = ["node", "recover", own.config(), "--yes"]
        own.kill(1, 2)
        meridian(*recover, fails="2 of 3 nodes have their data")
        own.restore(backup, "--replace-data", fails="node 3 of this Region runs")
        own.kill(3)
        meridian("node", "reset", own.config(), fails="No other node with data responds")
        assert "Nothing was changed" in meridian(*recover, "--dry-run")
        meridian(*recover)
        meridian("node", "reset", own.config(), fails="the only node of its Region")
        own.start(1)
        after = own.message()

        for node in (2, 3):
            own.spawn(node)
        for node in (2, 3):
            own.await_output("these nodes serve no requests", node)
        own.cluster("add-node", 2, f"--address={own.address(2)}", fails="node reset")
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
        own.cluster("add-node", 2, "--address=nowhere", fails="HOST:PORT")
        own.cluster(
            "add-node", 2, f"--address={own.address(2)}", "--wait=0s", fails="does not vote"
        )
        other = OwnDeployment(tmp_path / "other")
        before = other.file("meridian.toml").read_text()
        own.cluster("remove-node", 2, f"--directory={other.files}", fails="not the deployment of")
        assert other.file("meridian.toml").read_text() == before
        assert len(own.status()["nodes"]) == 1
        own.cluster("admit-region", "eu-west-1", "--ticket=1-2", fails="not a ticket")
        assert "would forget" in own.cluster("remove-region", "eu-west-1", "--dry-run")
        assert "home of identities is" in own.cluster(
            "promote", "--region=us-east-1", "--identities", "--dry-run"
        )
        key = own.message()["KeyId"]
        for account, status in (("000000000000", 0), ("111122223333", 3)):
            done = run(
                "policy",
                "simulate",
                own.socket(),
                "--fail-if-denied",
                "--action=kms:Decrypt",
                f"--key={key}",
                f"--principal=arn:aws:iam::{account}:root",
            )
            assert done.returncode == status, done.stderr
