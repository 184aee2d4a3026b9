"""One node's configuration file doesn't become the truth for its Region."""

import contextlib
import json
import re
import shutil
import signal

import botocore.exceptions
import pytest

from edited_files import add_again, edit_configuration, remove_peer, remove_section
from local_cluster import is_ready_at
from own_deployment import deployed, eventually, meridian, run
from own_regions import EU, US, WEST, error_of, initialized, linked, started
from planned_regions import enable, failover, planned
from processes import stop, wait_until
from token_issuer import RsaKey, TokenIssuer

EMERGENCY_KEY = ("EMERGENCYKEY", "a-secret-of-more-than-32-characters")
CREDENTIALS = f"""[[credentials]]
access_key_id = "{EMERGENCY_KEY[0]}"
secret_access_key = "{EMERGENCY_KEY[1]}"
account = "000000000000"
"""


def risks(region, node=1):
    return "\n".join(region.status(node)["risks"])


def await_risk(region, text, node=1):
    wait_until(lambda: text in risks(region, node), f"the risk {text}")


def new_access_key(home, *others):
    iam = home.client("iam")
    created = eventually(lambda: iam.create_access_key(UserName="admin"))["AccessKey"]
    key = (created["AccessKeyId"], created["SecretAccessKey"])
    wait_until(lambda: all(other.accepts(key) for other in others), "the access key")
    return key


def delete_access_key(home, key):
    eventually(lambda: home.client("iam").delete_access_key(UserName="admin", AccessKeyId=key[0]))


def lead_with(region, node):
    def leads():
        run("member", "transfer-leader", f"--to={node}", region.socket(node))
        return region.status(node)["leader"] == node

    wait_until(leads, f"node {node} as the leader")


def restart(region, node):
    region.kill(node)
    region.start(node)


def set_quorum_of_two(region):
    operators = [f"--operator={region.folder / name}" for name in ("ann", "bob")]
    for name in ("ann", "bob"):
        places = [f"--directory={region.files}", f"--out={region.folder / name}"]
        meridian("deployment", "add-operator", name, *places)

    def approve(action):
        for operator in operators:
            region.command("approval", "sign", action, operator)

    approve("set-quorum:2")
    region.command("approval", "set-quorum", 2)
    return approve


def needed_approval(refusal):
    return re.search(r"approval sign (\S+)", refusal)[1]


def test_a_leader_with_an_outdated_file_changes_nothing(tmp_path):
    with linked(tmp_path, nodes=3, admin="require_approvals = true") as (us, eu):
        key = new_access_key(us, eu)
        for section in ("peer_regions", "admin"):
            remove_section(us, section, node=3)
        restart(us, 3)
        lead_with(us, 3)
        delete_access_key(us, key)
        wait_until(lambda: not eu.accepts(key), "the deletion in the other Region")
        assert us.status()["quorum"]["requiresSignatures"]
        assert "node 1 (admin.require_approvals, peer_regions.region)" in risks(us)
        assert f"on node 3, [[peer_regions]] lacks {EU}" in risks(us)


def test_key_store_accounts_and_api_tls_are_compared_but_local_details_are_not(tmp_path):
    with deployed(tmp_path, 3, start=False) as own:
        for node in (1, 2, 3):
            proxy = f'host = "localhost"\nca = "ca.pem"\ntimeout_ms = {200 + node}'
            own.configure(f'[[key_stores.xks_proxies]]\n{proxy}\naccounts = ["111122223333"]', node)
        own.start(1, 2, 3)
        lead_with(own, 1)
        assert "differ" not in risks(own)

        tls = '[api]\ntls_certificate = "node.pem"\ntls_key = "node.key"'
        edit_configuration(own, r"(?m)^\[api\]", tls, node=3)
        edit_configuration(own, "(?m)^accounts = .*", "", node=3)
        own.kill(3)
        own.spawn(3)
        await_risk(own, "(api.tls_certificate, key_stores.xks_proxies)")


def test_outdated_issuer_keys_and_a_forgotten_administrator_are_risks(tmp_path):
    url = "https://issuer.example"
    old, new = (TokenIssuer(url, RsaKey(name)) for name in ("old", "new"))
    with deployed(tmp_path, 3, start=False) as own:
        for node in (1, 2, 3):
            old.write_keys(own.file("keys.json", node))
            own.configure(f'[[openid_issuers]]\nurl = "{url}"\nkeys_file = "keys.json"', node)
        own.start(1, 2, 3)
        lead_with(own, 1)
        for node in (1, 2):
            new.write_keys(own.file("keys.json", node))
            meridian("node", "reload", own.socket(node))
        await_risk(own, "(openid_issuers.keys_file)")
        new.write_keys(own.file("keys.json", 3))
        meridian("node", "reload", own.socket(3))
        wait_until(lambda: "differ" not in risks(own), "the end of the risk")

        own.kill(3)
        shutil.copy(own.files / "ca/admin.secret", own.file("admin.secret", 3))
        edit_configuration(own, "(?m)^account = .*", 'account = "111122223333"', node=3)
        own.start(3)
        await_risk(own, "node 3 (administrator)")


def create_role_for_issuer(iam, url):
    provider = iam.create_open_id_connect_provider(Url=url, ClientIDList=["sts.amazonaws.com"])
    statement = {
        "Effect": "Allow",
        "Principal": {"Federated": provider["OpenIDConnectProviderArn"]},
        "Action": "sts:AssumeRoleWithWebIdentity",
    }
    trust = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    return iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust)["Role"]["Arn"]


def test_a_retired_issuer_key_in_another_region_is_a_risk(tmp_path):
    url = "https://issuer.example"
    old, new = (TokenIssuer(url, RsaKey(name)) for name in ("old", "new"))
    regions = initialized(tmp_path, (US, EU), 1, "")
    for region, issuer in zip(regions, (new, old), strict=True):
        issuer.write_keys(region.file("keys.json"))
        region.configure(f'[[openid_issuers]]\nurl = "{url}"\nkeys_file = "keys.json"')
    with started(regions) as (us, eu):
        await_risk(us, f"{EU} (openid_issuers.keys_file)")
        role = create_role_for_issuer(us.client("iam"), url)

        def use_retired_key():
            return eu.client("sts").assume_role_with_web_identity(
                RoleArn=role, RoleSessionName="app", WebIdentityToken=old.token()
            )

        eventually(use_retired_key)
        new.write_keys(eu.file("keys.json"))
        eu.command("node", "reload")
        assert error_of(use_retired_key) == "InvalidIdentityToken"
        wait_until(lambda: "differ" not in risks(us), "the end of the risk")
        eu.file("keys.json").unlink()
        eu.command("node", "reload", fails=f"Not applied: the key file for {url}")


def test_a_file_does_not_replace_the_recovery_key_under_a_quorum(tmp_path):
    with linked(tmp_path) as (us, eu):
        set_quorum_of_two(us)
        meridian("backup", "create-recovery-key", tmp_path / "new.key")
        shutil.copy(tmp_path / "new.pub", us.file("recovery.pub"))
        await_risk(us, "file on node 1 contains a recovery key that the Region hasn't stored")
        root_key = f"--root-key={us.file('root.key')}"
        meridian("backup", "verify", us.backup("ordinary"), us.recovery_key, root_key)
        create = ["backup", "create", tmp_path / "refused", "--with-root-key"]
        us.command(*create, fails="correct the file")
        us.file("recovery.pub").unlink()
        meridian("backup", "verify", us.backup("backup", "--with-root-key"), us.recovery_key)
        eu.command("backup", "set-recovery-key", tmp_path / "new.pub")
        await_risk(us, f"{EU} (the recovery key")


def test_one_file_does_not_choose_the_first_recovery_key_under_a_quorum(tmp_path):
    [us] = initialized(tmp_path, [US], 1, "")
    us.file("recovery.pub").unlink()
    with started([us]):
        set_quorum_of_two(us)
        meridian("backup", "create-recovery-key", tmp_path / "new.key")
        shutil.copy(tmp_path / "new.pub", us.file("recovery.pub"))
        await_risk(us, "file on node 1 contains a recovery key that the Region hasn't stored")
        create = ["backup", "create", tmp_path / "backup"]
        us.command(*create, "--with-root-key", fails="backup set-recovery-key")
        us.command(*create)


def test_a_restore_under_a_quorum_does_not_revive_a_replaced_recovery_key(tmp_path):
    with linked(tmp_path, [US]) as [us]:
        approve = set_quorum_of_two(us)
        us.message()
        backup = us.backup("old", "--with-root-key")
        meridian("backup", "create-recovery-key", tmp_path / "new.key")

        def replace_the_key():
            command = ["backup", "set-recovery-key", tmp_path / "new.pub"]
            approve(needed_approval(us.command(*command, fails="approval sign")))
            us.command(*command)

        replace_the_key()
        us.kill(1)
        action = needed_approval(us.restore(backup, "--replace-data", fails="approval sign"))
        for name in ("ann", "bob"):
            places = [f"--operator={us.folder / name}", f"--out={tmp_path / name}"]
            meridian("approval", "sign", action, f"--region={US}", *places)
        approvals = [f"--approval={tmp_path / name}" for name in ("ann", "bob")]
        us.restore(backup, "--replace-data", *approvals)
        us.start(1)

        create = ["backup", "create", tmp_path / "backup", "--with-root-key"]
        us.command(*create, fails="backup set-recovery-key")
        replace_the_key()
        us.command("region", "acknowledge", "--yes")
        us.command(*create)
        meridian("backup", "verify", tmp_path / "backup", f"--recovery-key={tmp_path}/new.key")


def test_one_outdated_file_deletes_no_backups(tmp_path):
    store = tmp_path / "backups"
    store.mkdir()
    with deployed(tmp_path, 3, start=False) as own:
        for node, keep in [(1, 0), (2, 0), (3, 1)]:
            own.configure(f'[backup]\ndirectory = "{store}"\ninterval = "1s"\nkeep = {keep}', node)
        own.start(1, 2, 3)
        first = wait_until(lambda: set(store.glob("*.backup")), "a backup")
        lead_with(own, 3)
        await_risk(own, "(backup.keep)")
        wait_until(lambda: own.log().count("old backups are kept") >= 2, "the backups of node 3")
        assert first < set(store.glob("*.backup"))


def test_a_region_in_another_partition_is_a_risk(tmp_path):
    """Shared policies name ARNs, so a Deny wouldn't apply there."""
    regions = initialized(tmp_path, (US, EU), 1, "")
    regions[1].settings["MERIDIAN_NODE__PARTITION"] = "aws-us-gov"
    with started(regions) as (us, _):
        await_risk(us, f"{EU} (node.partition)")
        edit_configuration(us, r"\[node\]", '[node]\npartition = "aws-us-gov"')
        reloaded = us.command("node", "reload", fails='set it back to "aws"')
        assert "until the node restarts" not in reloaded


def test_a_removed_region_stops_and_one_file_does_not_bring_it_back(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        key = new_access_key(us, eu)
        eu.kill(*eu.nodes)
        outdated = us.file("meridian.toml", 3).read_text()
        for node in us.nodes:
            remove_section(us, "peer_regions", node)
            us.command("node", "reload", node=node, fails="stays linked")
        us.command("region", "remove", "eu-west-2", "--yes", fails=f"Did you mean {EU}?")
        us.command("region", "remove", EU, "--yes")
        delete_access_key(us, key)
        us.file("meridian.toml", 3).write_text(outdated)
        restart(us, 3)
        lead_with(us, 3)
        await_risk(us, f"lists {EU}, which was removed")

        for node in eu.nodes:
            eu.spawn(node)

        def knows_of_its_removal():
            assert not is_ready_at("127.0.9.1", eu.port)
            status = eu.status()
            return status["leader"] and status["recovery"].get("isRemoved")

        wait_until(knows_of_its_removal, "the status of the removed Region")
        await_refusal(eu.client("kms", key))
        assert " ok\n" not in eu.command("status")
        assert us.status()["links"] == []


def test_a_removed_region_stays_stopped_if_it_restarts_alone(tmp_path):
    with linked(tmp_path) as (us, eu):
        key = new_access_key(us, eu)
        remove_peer(us, EU)
        delete_access_key(us, key)
        wait_until(eu.file("data/REMOVED_BY").exists, "the note of the removal")
        us.kill(1)
        eu.kill(1)
        eu.spawn(1)
        wait_until(lambda: eu.status()["leader"], "a leader")
        await_refusal(eu.client("kms", key))
        assert not is_ready_at("127.0.9.1", eu.port)

        # Its operators can still make it a cluster of its own.
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        remove_section(eu, "peer_regions")
        edit_configuration(eu, "identity_home_region = .*", "")
        eu.command("node", "reload", fails="stays linked")
        eu.command("region", "remove", US, "--yes")
        restart(eu, 1)
        eu.message()


def test_the_name_of_a_removed_region_returns_but_its_data_does_not(tmp_path):
    with linked(tmp_path) as (us, eu):
        key = new_access_key(us, eu)
        eu.kill(1)
        former = remove_peer(us, EU)
        delete_access_key(us, key)
        add_again(us, EU, former)
        eu.spawn(1)
        eu.await_output("so it isn't serving requests")
        await_refusal(eu.client("kms", key))

        eu.set_aside("first", 1)
        eu.start(1)
        new_access_key(us, eu)
        assert not eu.accepts(key)

        us.await_links()
        eu.kill(1)
        remove_peer(us, EU)
        eu.put_back("first", 1)
        eu.file("data/REMOVED_BY").unlink(missing_ok=True)
        eu.spawn(1)
        eu.await_output("so it isn't serving requests")


def test_a_removed_node_does_not_vouch_for_a_removed_region(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        key = new_access_key(us, eu)
        eu.kill(*eu.nodes)
        lead_with(us, 1)
        us.command("member", "remove", 3, "--yes")
        us.kill(3)
        remove_peer(us, EU)
        delete_access_key(us, key)
        us.kill(2)  # node 1 reports the removal even without a majority
        us.spawn(3)
        us.status(3)
        for node in eu.nodes:
            eu.spawn(node)
        eu.await_output("so it isn't serving requests")
        await_refusal(eu.client("kms", key))


def test_a_restore_with_an_outdated_file_does_not_undo_a_removal(tmp_path):
    with linked(tmp_path) as (us, eu):
        key = new_access_key(us, eu)
        eu.kill(1)
        outdated = remove_peer(us, EU)
        delete_access_key(us, key)
        backup = us.backup("backup")
        us.lose(1)
        us.file("meridian.toml").write_text(outdated)
        assert f"{EU}, but that Region was removed and won't rejoin" in us.restore(backup)
        us.start(1)
        eventually(lambda: us.client("iam").create_user(UserName="nothing-waits"))
        eu.spawn(1)
        eu.await_output("removed from the cluster")
        await_refusal(eu.client("kms", key))
        assert us.status()["links"] == []


def test_a_restore_removes_a_region_only_if_asked_and_then_for_good(tmp_path):
    with linked(tmp_path) as (us, eu):
        backup = us.backup("backup")
        outdated = us.file("meridian.toml").read_text()
        us.lose(1)
        us.restore(backup, f"--leave-out={EU}", fails="from [[peer_regions]] first")
        remove_section(us, "peer_regions")
        us.restore(backup, fails=f"pass --leave-out {EU}")
        assert f"Warning: [[peer_regions]] doesn't list {EU}" in us.restore(
            backup, f"--leave-out={EU}"
        )
        us.file("meridian.toml").write_text(outdated)
        us.start(1)
        assert f"{EU} was left out" in us.command("status")
        await_risk(eu, f"removed from the cluster in {US}")
        await_refusal(eu.kms())
        assert us.status()["links"] == []


def test_a_restore_leaves_out_a_region_that_is_newer_than_its_backup(tmp_path):
    us, eu = initialized(tmp_path, (US, EU), 1, "")
    with_peer = us.file("meridian.toml").read_text()
    remove_section(us, "peer_regions")
    with started([us]):
        us.message()
        backup = us.backup("backup")
        us.file("meridian.toml").write_text(with_peer)
        us.command("node", "reload")
        with started([eu]):
            us.lose(1)
            remove_section(us, "peer_regions")
            us.restore(backup, f"--leave-out={EU}")
            us.file("meridian.toml").write_text(with_peer)
            us.start(1)
            await_refusal(eu.kms())
            assert us.status()["links"] == []


def test_an_old_removal_does_not_stop_a_region_that_began_later(tmp_path):
    us, eu = initialized(tmp_path, (US, EU), 1, "")
    with contextlib.ExitStack() as running:
        running.callback(lambda: us.kill(*us.processes))
        us.start_anyway()
        former = remove_peer(us, EU)  # it has never run
        backup = us.backup("backup")
        add_again(us, EU, former)
        running.enter_context(started([eu]))
        message = eu.message()
        us.lose(1)
        us.restore(backup)
        us.start(1)
        await_risk(eu, f"removed from the cluster in {US}, so it may accept")
        eu.assert_decrypts(message)


def await_refusal(kms, reason="removed from the cluster"):
    def is_refused():
        try:
            kms.generate_random(NumberOfBytes=1)
        except botocore.exceptions.ClientError as error:
            return reason in str(error)
        return False

    wait_until(is_refused, "the refusal")


@pytest.mark.real_timers
def test_a_reload_removes_an_access_key_and_names_what_it_did_not_apply(tmp_path):
    with linked(tmp_path) as (us, eu):
        us.configure(CREDENTIALS)
        restart(us, 1)
        assert us.accepts(EMERGENCY_KEY)
        await_risk(eu, f"{US} (credentials)")

        edit_configuration(us, EMERGENCY_KEY[1], EMERGENCY_KEY[1].upper())
        assert "[[credentials]] are in effect" in us.command("node", "reload")
        sts = us.client("sts", EMERGENCY_KEY)
        assert error_of(sts.get_caller_identity) == "SignatureDoesNotMatch"

        remove_section(us, "credentials")
        us.configure("[consistency]\nmax_staleness_ms = 2000")
        waiting = "until the node restarts: consistency.max_staleness_ms."
        for _ in range(2):
            us.command("node", "reload", fails=waiting)
        us.processes[1].send_signal(signal.SIGHUP)
        wait_until(lambda: us.log().count(waiting) == 3, "the same in the log")
        assert not us.accepts(EMERGENCY_KEY)
        wait_until(lambda: "credentials" not in risks(eu), "the end of the risk")


def test_signed_promotions_end_only_with_a_command_and_a_quorum(tmp_path):
    with linked(tmp_path, admin="require_approvals = true") as (us, eu):
        approve = set_quorum_of_two(us)
        command = ["approval", "allow-unsigned-promotions"]
        us.command(*command, fails="First delete [admin] require_approvals")
        remove_section(us, "admin")
        us.command("node", "reload", fails=" ".join(command))
        us.command(*command, fails="0 of 2 approvals")
        assert us.status()["quorum"]["requiresSignatures"]
        approve("allow-unsigned-promotions")
        us.command(*command)
        assert "requiresSignatures" not in us.status()["quorum"]
        await_risk(eu, f"{US} ([admin] require_approvals isn't set)")


def test_a_plan_changes_only_with_a_command_and_a_quorum(tmp_path):
    with planned(tmp_path) as cluster:
        us = cluster.regions[0]
        edit_configuration(us, r"after_seconds = \d+", "after_seconds = 60")
        us.command("node", "reload", fails="[failover] differs")
        remedy = re.search(r"`meridian (failover enable .*?)`", risks(us))[1]
        us.command(*remedy.split())
        assert failover(us)["plan"]["terms"]["afterSeconds"] == 60
        assert "[failover]" not in risks(us)

        approve = set_quorum_of_two(us)
        us.command("failover", "disable", fails="0 of 2 approvals")
        assert failover(us)["plan"]
        approve("change-failover")
        us.command("failover", "disable")
        assert failover(us)["plan"] is None
        enable(us, EU, WEST, fails="0 of 2 approvals")


@pytest.mark.parametrize("disk", ["own", "empty"])
def test_a_node_does_not_run_in_another_partition(tmp_path, disk):
    with deployed(tmp_path, 3) as own:
        own.message()
        (own.kill if disk == "own" else own.lose)(3)
        edit_configuration(own, r"\[node\]", '[node]\npartition = "aws-us-gov"', node=3)
        own.spawn(3)
        assert own.processes[3].wait(60) == 1
        assert 'set [node] partition = "aws"' in own.log()


def test_a_removed_node_is_not_ok_even_if_it_may_serve_stale_data(tmp_path):
    with deployed(tmp_path, 3, start=False) as own:
        own.settings["MERIDIAN_CONSISTENCY__ON_STALE"] = "serve"
        own.start(1, 2, 3)
        own.message(node=3)
        # After a crash in its first moments, the node might not know the access key.
        stop(own.processes.pop(3), tmp_path / "nodes.log")
        wait_until(lambda: run("member", "remove", 3, "--yes", own.socket()).returncode == 0, "it")
        wait_until(lambda: run("member", "remove", 2, "--yes", own.socket()).returncode == 0, "it")
        own.kill(2)  # only one of the nodes that node 3 knows is left
        own.spawn(3)
        own.await_output("not a member", node=3)
        assert " ok\n" not in own.command("status", node=3)
        await_refusal(own.kms(3), "not a member")
        assert not is_ready_at("127.0.9.3", own.port)

        wait_until(own.file("data/REMOVED_BY", 3).exists, "the note of the removal")
        own.kill(1)
        for on_stale in ("refuse", "serve"):
            own.kill(3)
            own.settings["MERIDIAN_CONSISTENCY__ON_STALE"] = on_stale
            own.spawn(3)
            own.await_output("too few nodes can vote", node=3)
        await_refusal(own.kms(3), "not a member")


def test_two_sealed_nodes_leave_no_spare_one(tmp_path):
    with deployed(tmp_path, 3) as own:
        for node in (2, 3):
            own.command("node", "seal", node=node)
            own.await_output("it is sealed", node)
        own.await_output("risk: no other node could replace the leader")
        assert "nodes 2 and 3 cannot become the leader" in risks(own)
