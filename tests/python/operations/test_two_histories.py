"""Recovery of a Region whose nodes have acknowledged changes in two different histories."""

import shutil

import pytest
from botocore.exceptions import ClientError, EndpointConnectionError

from own_deployment import OwnDeployment, deployed, eventually, meridian, run
from processes import wait_until

DIVERGED = "This node's data differs"


def roll_back(data, image):
    """Like a disk image, this keeps the inode by which a node would notice a copied directory."""
    (data / "IDENTITY").replace(image / "IDENTITY")
    shutil.rmtree(data)
    image.rename(data)


def trail_text(own, node):
    return "".join(file.read_text() for file in own.file("data/audit", node).glob("*.jsonl"))


def is_refused_as_diverged(call):
    try:
        call()
    except (ClientError, EndpointConnectionError) as error:
        return DIVERGED in str(error)
    return False


def tells_operators_of_its_divergence(own, node, key_arn):
    commands = [
        ["policy", "check"],
        ["status", f"--key-id={key_arn.rpartition('/')[2]}"],
        ["backup", "create", own.folder / "refused-backup"],
    ]
    results = (run(*command, own.socket(node)) for command in commands)
    return all(DIVERGED in result.stdout + result.stderr for result in results)


def test_a_recovery_of_a_diverged_node_points_to_the_changes_of_the_other_history(tmp_path):
    with deployed(tmp_path, 3) as own:
        shared = [own.message(node)["KeyId"] for node in (1, 2, 3)]
        own.kill(1, 2, 3)
        shutil.copytree(own.file("data", 1), tmp_path / "image")

        own.start(1, 3)
        lost = own.message(3)["KeyId"]
        eventually(lambda: own.kms(3).disable_key(KeyId=shared[0]))
        own.processes[3].terminate()
        own.processes[3].wait(60)
        own.kill(1, 3)

        roll_back(own.file("data", 1), tmp_path / "image")
        own.start(1, 2)
        kept = own.message(2)["KeyId"]
        newest = own.message(2)
        own.kill(1, 2)

        for node in (1, 2, 3):
            own.spawn(node)
        wait_until(
            lambda: any(
                "DetectDivergence" in trail_text(own, node)
                and is_refused_as_diverged(own.kms(node).list_keys)
                and is_refused_as_diverged(own.node_client("sts", node).get_caller_identity)
                and tells_operators_of_its_divergence(own, node, kept)
                for node in (1, 2, 3)
            ),
            "a node that records its divergence and tells clients and operators",
        )
        own.kill(1, 2, 3)
        diverged = next(node for node in (1, 2, 3) if own.file("data/DIVERGED", node).exists())
        plan = meridian("node", "recover", own.config(diverged), "--dry-run")
        assert "this Region has had a second history" in plan and "--since" not in plan
        assert lost in trail_text(own, 3) and "DisableKey" in trail_text(own, 3)
        meridian("node", "recover", own.config(2), "--yes")
        own.start(2)
        own.assert_decrypts(newest, 2)


def test_an_empty_node_does_not_report_that_all_policies_are_valid(tmp_path):
    with deployed(tmp_path, 3) as own:
        own.message()
        own.kill(2, 3)
        own.lose(1)
        own.spawn(1)
        own.await_output("can't find a leader")
        meridian("policy", "check", own.socket(1), fails="no leader")


def make_leader(own, node):
    def leads():
        run("member", "transfer-leader", f"--to={node}", own.socket(node))
        return own.status(node)["leader"] == node

    wait_until(leads, f"node {node} as the leader")


def spawn_unreachable(own, node):
    """The node can connect to the others, but listens where they don't look for it."""
    own.settings = {"MERIDIAN_PEER__LISTEN": own.address(9)}
    own.spawn(node)
    own.settings = {}


def refusal_of_encrypt(own, node, key):
    def refusal():
        try:
            own.kms(node).encrypt(KeyId=key, Plaintext=b"x")
        except EndpointConnectionError:
            return None
        except ClientError as error:
            return str(error)
        raise AssertionError(f"node {node} has encrypted with {key}")

    return wait_until(refusal, f"a response of node {node}")


@pytest.mark.real_timers
def test_a_node_that_gets_no_heartbeats_does_not_serve_the_other_history(tmp_path):
    with deployed(tmp_path, 3) as own:
        key = own.message()["KeyId"]
        for node in (2, 3):
            eventually(lambda node=node: own.kms(node).describe_key(KeyId=key))
        own.kill(1, 2, 3)
        shutil.copytree(own.file("data", 1), tmp_path / "image")

        # Node 3 ends up with the longer log and the later term, and takes node 1 for its leader.
        own.start(1, 3)
        for leader in (3, 1, 3, 1, 3, 1):
            make_leader(own, leader)
        for _ in range(20):
            own.message(3)
        own.processes[3].terminate()
        own.processes[3].wait(60)
        own.kill(1, 3)

        roll_back(own.file("data", 1), tmp_path / "image")
        own.start(1, 2)
        make_leader(own, 1)
        eventually(lambda: own.kms(1).disable_key(KeyId=key))
        spawn_unreachable(own, 3)
        assert "lost contact" in refusal_of_encrypt(own, 3, key)


def test_the_data_of_an_earlier_installation_is_neither_served_nor_lost(tmp_path):
    with deployed(tmp_path, 3) as own:
        earlier = own.message(3)
        own.kill(3)
        own.lose(1, 2)
        own.file("data", 3).rename(tmp_path / "earlier")
        for node in (1, 2, 3):
            shutil.copy(own.files / "ca/admin.secret", own.file("admin.secret", node))
        own.start(1, 2, 3)
        own.lose(3)
        (tmp_path / "earlier").rename(own.file("data", 3))

        own.settings = {"MERIDIAN_CONSISTENCY__ON_STALE": "serve"}
        own.spawn(3)
        # Until the others have answered, the node refuses because it has no leader.
        wait_until(
            lambda: "not a member" in refusal_of_encrypt(own, 3, earlier["KeyId"]), "the reason"
        )
        own.kill(3)
        meridian("node", "reset", own.config(3), fails="may hold the only copy")
        meridian("node", "reset", own.config(3), "--force")
        own.start(3)
        own.kill(1, 2, 3)

        data = own.file("data", 3)
        (kept,) = data.glob("reset-*")
        for name in ("raft", "snapshots", "state"):
            shutil.rmtree(data / name)
        for entry in list(kept.iterdir()):
            entry.replace(data / entry.name)
        meridian("node", "recover", own.config(3), "--yes")
        own.start(3)
        own.assert_decrypts(earlier, 3)


def test_the_status_names_a_recovery_that_only_the_followers_have_met(tmp_path):
    with deployed(tmp_path, 3) as own:
        message = own.message()
        own.kill(1, 2, 3)
        shutil.copytree(own.file("", 1), own.file("", 9))
        meridian("node", "recover", own.config(9), "--yes")
        own.start(1, 2, 3)
        make_leader(own, 1)
        spawn_unreachable(own, 9)
        own.await_output("these nodes aren't serving requests")
        own.kill(9)
        meridian("region", "resume", "--yes", own.socket(1))
        for node in (1, 2, 3):
            own.assert_decrypts(message, node)


def test_a_copy_of_the_only_node_can_be_recovered_with_its_own_root_key(tmp_path):
    with deployed(tmp_path) as own:
        message = own.message()
        own.kill(1)
        own.file("data").rename(tmp_path / "original")
        shutil.copytree(tmp_path / "original", own.file("data"))
        root_key = own.file("root.key").read_bytes()
        other = OwnDeployment(tmp_path / "other")
        shutil.copy(other.file("root.key"), own.file("root.key"))
        meridian("node", "recover", own.config(), "--yes", fails="does not open its data")
        own.file("root.key").write_bytes(root_key)
        meridian("node", "recover", own.config(), "--yes")
        own.start(1)
        own.assert_decrypts(message)
        own.kill(1)
        assert "a new, empty Region" in meridian("node", "reset", own.config(), "--force")
