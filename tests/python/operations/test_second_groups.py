"""Restores, recoveries and starts without data, after which a Region could exist twice."""

import datetime
import json
import shutil
import signal
import socket

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from local_cluster import free_ports
from own_deployment import join, meridian, run
from own_regions import EU, US, WEST, initialized, linked
from processes import wait_until

ADMIT = ("region", "admit", "--yes")


def ticket(region):
    return f"--ticket={region.status()['recovery']['ticket']}"


def restore(region, backup, *options):
    region.lose(*region.processes)
    region.restore(backup, *options)
    region.start(*region.nodes)


def test_a_restore_takes_five_steps_and_moves_no_role(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        key_id, single = us.share_key(eu), us.message()
        backup = us.backup("backup")
        later = us.rotate(key_id)
        eu.assert_decrypts(later)

        restore(us, backup)
        assert "will admit us-east-1" in us.command("region", "admit", "--dry-run")
        assert eu.primary(key_id) == US
        us.command(*ADMIT, node=2)
        us.await_voters(1, 2, 3)
        for message in (single, later):
            us.assert_decrypts(message, 3)
        assert [us.primary(key_id), us.status()["identityHome"]] == [US, US]
        assert "No Region is waiting" in eu.command(*ADMIT)

        eu.assert_decrypts(us.rotate(key_id))
        assert "cannot be decoded" not in us.log() + eu.log()
        assert "Nothing to fail back" in us.command("region", "fail-back", "--to", US)

        assert "may be missing" in us.command("status")
        us.command("region", "acknowledge", "--yes")
        assert "may be missing" not in us.command("status")


def test_one_command_admits_a_region_in_all_others_that_require_signatures(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_BACKUP__REGIONS", "[]")  # a continuous backup would have the key
    with linked(tmp_path, (US, EU, WEST), admin="require_approvals = true") as (us, eu, west):
        keys = [us.share_key(eu), us.share_key(west), us.share_key(eu, west)]
        operator = f"--operator={us.files}/admin"
        backup = us.backup("backup")
        later = us.share_key(west)
        eu.command("region", "promote", f"--region={EU}", f"--key-id={keys[0]}", "--yes", operator)
        restore(us, backup)
        eu.command(*ADMIT, fails="pass --operator")
        eu.command(*ADMIT, operator)
        assert [us.primary(key_id) for key_id in keys] == [EU, US, US]
        assert west.primary(later) == WEST
        us.command("region", "fail-back", "--to", US, fails="pass --operator")
        us.command(
            "region", "fail-back", "--to", US, operator, fails=f"some keys are missing in {US}"
        )
        assert [us.primary(key_id) for key_id in keys] == [US] * 3
        wait_until(lambda: west.status()["identityHome"] == US, "the home")


def test_a_second_restore_corrects_the_first(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_BACKUP__REGIONS", "[]")  # a continuous backup would have the key
    with linked(tmp_path) as (us, eu):
        wrong = us.backup("wrong")
        key_id = us.share_key(eu)
        right = us.backup("right")
        restore(us, wrong)
        eu.command(*ADMIT)
        eu.await_output(f"{key_id}: its copy in {US}; call ReplicateKey here")
        fail_back = ["region", "fail-back", "--to", US]
        assert f"{key_id} is missing in" in us.command(
            *fail_back, fails=f"some keys are missing in {US}"
        )
        [returned] = json.loads(run(*fail_back, "--json", us.socket()).stdout)
        assert (returned["keys"], returned["missing"]) == (0, [key_id])
        restore(us, right)
        eu.command(*ADMIT)
        wait_until(lambda: us.primary(key_id) == EU, "one primary")
        wait_until(
            lambda: "isn't receiving new key material" not in us.command("status"), "the set"
        )
        us.assert_decrypts(eu.rotate(key_id))


def test_a_region_that_starts_without_its_data_stops(tmp_path):
    with linked(tmp_path) as (us, eu):
        message, backup = us.message(), us.backup("backup")
        us.lose(1)
        eu.kill(1)
        us.spawn(1)
        us.found_anyway()
        eu.start(1)
        us.assert_stopped("the Region has started without its data")
        eu.await_output("is running without its data")
        eu.assert_decrypts(eu.message())

        eu.kill(1)
        us.kill(1)
        us.spawn(1)
        us.assert_stopped("the Region has started without its data")
        eu.start(1)
        wait_until(lambda: us.status()["leader"], "a leader")
        us.command("region", "resume", "--yes")
        us.await_output("is linked to a different copy of this Region's data")
        us.kill(1)
        us.restore(backup, "--replace-data")
        us.start(1)
        us.command(*ADMIT)
        us.assert_decrypts(message)


def test_restores_on_all_nodes_make_one_region(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        message, backup = us.message(), us.backup("backup")
        us.lose(1, 2, 3)
        for node in us.nodes:
            meridian("node", "restore", backup, us.config(node), us.recovery_key, "--yes")
        for node in us.nodes:
            us.spawn(node)
        for node in (1, 2):
            us.assert_stopped("the Region was restored or recovered again", node)
        us.await_output("the data on nodes 1 and 2 predates", 3)
        us.kill(1, 2)
        for node in (1, 2):
            meridian("node", "reset", us.config(node), "--force")
        us.start(1, 2)
        us.await_voters(1, 2, 3)
        us.assert_decrypts(message)


@pytest.mark.real_timers
def test_lost_nodes_that_return_after_a_recovery_stop(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        message = us.message()
        recover = ("node", "recover", us.config(), "--yes")
        us.configure(f'[admin]\nsocket = "{us.folder}/1.sock"')
        meridian(*recover, fails="add --restart")
        meridian(*recover, "--restart", fails="doesn't need to be recovered")
        us.set_aside("lost", 2, 3)
        # At once, while the status of node 1 still names a leader.
        meridian(*recover[:-1], "--restart", fails="Add --yes")
        assert "This node is restarting" in meridian(*recover, "--restart")
        us.await_ready()
        us.assert_decrypts(message)

        us.put_back("lost", 2, 3)
        for node in (2, 3):
            us.spawn(node)
        for node in (2, 3):
            us.assert_stopped("the Region was restored or recovered", node)
        us.await_output("the data on nodes 2 and 3 predates")
        wait_until(lambda: us.status(2)["leader"], "a leader of the former nodes")
        us.command("region", "resume", "--yes", node=2, fails="Stop node 1 first")

        # The recovery was the mistake.
        us.lose(1)
        us.command("region", "resume", "--yes", node=2)
        us.start(1)
        us.await_voters(1, 2, 3)
        us.assert_decrypts(message)


def edit_address(region, node, address, in_files_of):
    for file in (region.file("meridian.toml", owner) for owner in in_files_of):
        file.write_text(file.read_text().replace(region.address(node), address))


def is_listening(address):
    host, port = address.split(":")
    with socket.socket() as connection:
        return connection.connect_ex((host, int(port))) == 0


def test_edited_addresses_do_not_hide_a_majority(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        message, backup = us.message(), us.backup("backup")
        us.configure(f'[admin]\nsocket = "{us.folder}/1.sock"')
        # The operator prepares a move of the other nodes, and has not reloaded the file yet.
        edited = [f"127.0.9.{node}:{free_ports(1)}" for node in (2, 3)]
        for node, address in zip((2, 3), edited, strict=True):
            edit_address(us, node, address, in_files_of=[1])
        recover = ("node", "recover", us.config(), "--yes")
        replace = ("node", "restore", backup, us.config(), us.recovery_key, "--replace-data")

        meridian(*recover, "--restart", fails="doesn't need to be recovered")
        us.kill(1)
        meridian(*recover, fails="3 of 3 nodes still have their data")
        plan = meridian(*replace, "--dry-run")
        assert f"No node with data responded at {', '.join(edited)}." in plan
        expire_certificate(us, tmp_path)
        meridian(*recover, fails="node 2 can't be asked")

        for node in (2, 3):
            us.assert_decrypts(message, node)


def test_an_empty_node_at_a_former_address_does_not_hide_the_moved_one(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        us.message()
        us.kill(2)
        moved, left_behind = (us.file("data", node).parent for node in (2, 9))
        shutil.copytree(moved, left_behind, ignore=shutil.ignore_patterns("data"))
        edit_address(us, 2, f"127.0.9.2:{free_ports(1)}", in_files_of=[1, 2, 3])
        for node in (1, 3):
            us.command("node", "reload", node=node)
        us.start(2)
        us.kill(1)
        us.lose(3)
        us.spawn(9)
        wait_until(lambda: is_listening(us.address(2)), "the node at the former address")

        meridian(
            "node", "recover", us.config(), "--yes", fails="2 of 3 nodes still have their data"
        )


def test_a_running_node_is_recovered_while_the_others_hang(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        message = us.message()
        us.configure(f'[admin]\nsocket = "{us.folder}/1.sock"')
        for node in (2, 3):
            us.processes[node].send_signal(signal.SIGSTOP)

        meridian("node", "recover", us.config(), "--restart", "--yes")

        us.await_ready()
        us.await_voters(1)
        us.assert_decrypts(message)


def expire_certificate(region, _):
    file = region.file("node.pem")
    valid = x509.load_pem_x509_certificate(file.read_bytes())
    authority = serialization.load_pem_private_key((region.files / "ca/ca.key").read_bytes(), None)
    end = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    expired = x509.CertificateBuilder(
        valid.issuer,
        valid.subject,
        valid.public_key(),
        valid.serial_number,
        end - datetime.timedelta(days=1),
        end,
        list(valid.extensions),
    ).sign(authority, valid.signature_hash_algorithm)
    file.write_bytes(expired.public_bytes(serialization.Encoding.PEM))


def use_certificates_of_another_deployment(region, folder):
    folder.mkdir()
    [other] = initialized(folder, (US,), nodes=3, admin="")
    for name in ("ca.pem", "node.pem", "node.key", "region.pem", "region.key"):
        shutil.copy(other.file(name), region.file(name))


def use_certificate_of_node_2(region, _):
    for name in ("node.pem", "node.key"):
        shutil.copy(region.file(name, 2), region.file(name))


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        (expire_certificate, "node 2 can't be asked"),
        (use_certificates_of_another_deployment, "node 2 can't be asked"),
        (use_certificate_of_node_2, "but the certificate in [tls] is for"),
    ],
)
def test_nodes_do_not_count_as_lost_because_of_a_certificate(tmp_path, mistake, error):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        us.kill(1)
        mistake(us, tmp_path / "other")

        meridian("node", "recover", us.config(), "--yes", fails=error)


def test_the_last_node_is_not_stopped_if_it_could_not_start_again(tmp_path):
    with linked(tmp_path, (US,), nodes=3) as [us]:
        us.configure(f'[admin]\nsocket = "{us.folder}/1.sock"')
        us.lose(2, 3)
        expire_certificate(us, tmp_path)

        meridian(
            "node",
            "recover",
            us.config(),
            "--restart",
            "--yes",
            fails="wouldn't be able to restart",
        )

        assert us.status()["region"] == US


def test_only_a_restore_that_replaces_the_region_is_admitted(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id, _, backup = us.share_key(eu), eu.share_key(us), us.backup("backup")
        us.set_aside("original", 1)
        copy = json.loads(us.restore(backup, "--json").partition("\n}\n")[0] + "}")["ticket"]
        shutil.rmtree(us.file("data"))
        us.put_back("original", 1)
        us.start(1)
        eu.command("region", "admit", US, f"--ticket={copy}", fails="has announced this restore")
        eu.assert_decrypts(us.rotate(key_id))

        restore(us, backup)
        promote = ("region", "promote", f"--region={US}", "--yes")
        for roles in ("--identities", f"--from={EU}"):
            us.command(*promote, roles, fails="may have newer data")
        eu.command(*promote[:2], f"--region={EU}", "--yes", f"--from={US}", "--identities")
        eu.command("region", "admit", US, ticket(us))
        wait_until(lambda: us.primary(key_id) == EU, "the admission")


def test_regions_learn_the_new_nodes_of_each_other(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        join(us, 2)
        us.command("member", "remove", 1, node=2)
        wait_until(lambda: 2 in eu.status()["links"][0]["peerNodes"], "the new node")
        us.kill(1)
        eu.kill(1)
        eu.start(1)
        us.kms(2).update_primary_region(KeyId=key_id, PrimaryRegion=EU)
        wait_until(lambda: eu.primary(key_id) == EU, "the new primary")
        us.assert_decrypts(eu.rotate(key_id), 2)


def test_a_region_whose_disk_was_set_back_is_recovered(tmp_path):
    with linked(tmp_path) as (us, eu):
        key_id = us.share_key(eu)
        us.kill(1)
        shutil.copytree(us.file("data"), us.file("copy"))
        us.start(1)
        later = us.rotate(key_id)
        us.await_links()
        us.kill(1)
        us.put_back("copy", 1)
        us.start(1)
        us.await_output("until you repair the link")
        us.kill(1)
        meridian("node", "recover", us.config(), "--yes")
        us.start(1)
        us.command(*ADMIT)
        us.assert_decrypts(later)
