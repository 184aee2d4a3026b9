"""A Region whose status says "yes" is taken over, and any other one says why not."""

import shutil
import signal
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from disk_snapshots import DATA_LOSS, roll_back, take_snapshot
from edited_files import add_again, remove_peer, remove_section, unlist_peer
from failing_disks import ext4_disk, hanging, make_read_only
from gateway_process import http
from local_cluster import free_ports, is_ready_at
from own_deployment import eventually, meridian
from own_regions import EU, US, WEST, error_of, initialized, started
from planned_regions import AFTER_SECONDS, PAIRING_SECONDS, WITNESS, enable, failover, planned
from processes import wait_until
from small_disks import filled
from tls_files import shorten

pytestmark = pytest.mark.slow

SOUTH = "ap-south-1"


def await_obstacle(region, text):
    wait_until(lambda: text in (failover(region)["obstacle"] or ""), text, 60)
    assert any(text in risk for risk in region.status()["risks"])


def await_takeover(standby, key_id):
    """Judges by the requests of a client."""
    eventually(lambda: standby.kms().enable_key_rotation(KeyId=key_id))
    eventually(lambda: standby.client("iam").create_user(UserName="after-the-takeover"))


def lose_when_protected(cluster, key_id):
    owner, standby = cluster.regions[:2]
    cluster.await_protection(owner)
    owner.kill(*owner.nodes)
    await_takeover(standby, key_id)


def witness_row(region):
    return next(line for line in region.command("status").splitlines() if line.startswith(WITNESS))


def test_full_audit_disks_of_standby_and_owner(tmp_path):
    disks = [f"{region}/node-1/data/audit" for region in (US, EU)]
    with planned(tmp_path, (US, EU), small_disks=disks) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        with filled(eu.file("data/audit")):
            await_obstacle(us, f"{EU} can't take over: it can't write its audit trail")
        cluster.await_protection(us)
        with filled(us.file("data/audit")):
            await_takeover(eu, key_id)


def test_a_leader_with_a_full_audit_disk_is_replaced_within_its_region(tmp_path):
    disks = [f"{US}/node-{node}/data/audit" for node in (1, 2, 3)]
    with planned(tmp_path, (US, EU), nodes=3, small_disks=disks) as cluster:
        us = cluster.regions[0]
        leader = wait_until(lambda: us.status()["leader"], "a leader")
        other = leader % 3 + 1
        with filled(us.file("data/audit", leader)):
            wait_until(lambda: us.status(other)["leader"] not in {leader, None}, "another leader")
            us.await_output(f"risk: node {leader} can't write", other)
            cluster.await_protection(us)
        assert cluster.takeovers() == 0


def test_a_witness_with_a_full_disk(tmp_path):
    with planned(tmp_path, (US, EU), small_disks=[f"{WITNESS}/node-1/data"]) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        wait_until(lambda: witness_row(us).endswith(" ok"), "the row of the witness")
        with filled(cluster.witness.folder / "data"):
            await_obstacle(us, "can't decide: its disk is full")
            wait_until(lambda: "disk full" in witness_row(us), "the witness's next report")
        lose_when_protected(cluster, key_id)


def test_failing_disks_of_standby_and_witness(tmp_path):
    disks = [f"{party}/node-1/data" for party in (EU, WITNESS)]
    with planned(tmp_path, (US, EU), small_disks=disks, mount=ext4_disk) as cluster:
        us, eu = cluster.regions
        cluster.await_rest()
        with hanging(eu.file("data")):
            wait_until(lambda: not failover(us)["isProtected"], "the end of the promise", 60)
        cluster.await_protection(us)
        make_read_only(cluster.witness.folder / "data")
        await_obstacle(us, f"the witness {WITNESS}")


def test_an_owner_whose_audit_disk_hangs_is_taken_over(tmp_path):
    disks = [f"{US}/node-1/data/audit"]
    with planned(tmp_path, (US, EU), small_disks=disks, mount=ext4_disk) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        with hanging(us.file("data/audit")):
            wait_until(lambda: not is_ready_at("127.0.9.1", us.port), "a failed check", 60)
            await_takeover(eu, key_id)
        us.await_ready(1)


@pytest.mark.parametrize("file", ["region.pem", "node.pem"])
def test_a_witness_whose_certificate_expires(tmp_path, file):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        cluster.witness.kill()
        shorten(cluster.witness.folder / file, us.files / "ca", seconds=15)
        cluster.witness.start()
        await_obstacle(us, "can't decide: its certificate has expired")
        meridian("deployment", "renew-certificates", f"--directory={us.files}")
        cluster.witness.process.send_signal(signal.SIGHUP)
        lose_when_protected(cluster, key_id)


def test_a_leader_whose_certificate_expires_is_replaced_within_its_region(tmp_path):
    with planned(tmp_path, (US, EU), nodes=3) as cluster:
        us = cluster.regions[0]
        leader = wait_until(lambda: us.status()["leader"], "a leader")
        shorten(us.file("region.pem", leader), us.files / "ca", seconds=10)
        us.command("node", "reload", node=leader)
        us.await_output(f"risk: a certificate on node {leader} has expired")
        wait_until(lambda: us.status()["leader"] not in {leader, None}, "another leader")
        cluster.await_protection(us)
        assert cluster.takeovers() == 0


def expired_issuer(region):
    """The CA of the node's certificate, as an intermediate that has expired."""
    ca = x509.load_pem_x509_certificate(region.file("ca.pem").read_bytes())
    start = ca.not_valid_before_utc.replace(tzinfo=None)
    root = x509.Name.from_rfc4514_string("CN=root")
    builder = x509.CertificateBuilder(root, ca.subject, ca.public_key(), 1, start, start)
    signed = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM).decode()


def readiness_code(region):
    """Like a Kubernetes probe, this doesn't verify the certificate."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return http(region.url().replace("http:", "https:") + "/readyz", context=context)[0]


def test_expired_api_certificates_of_standby_and_owner(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)

        def restart_with_expired_certificate(region):
            shutil.copy(region.file("node.pem"), region.file("api.pem"))
            shorten(region.file("api.pem"), region.files / "ca", seconds=-1)
            region.kill(1)
            region.settings["MERIDIAN_API__TLS_CERTIFICATE"] = str(region.file("api.pem"))
            region.settings["MERIDIAN_API__TLS_KEY"] = str(region.file("node.key"))
            region.spawn(1)

        plain_http = dict(eu.settings)
        restart_with_expired_certificate(eu)
        await_obstacle(us, f"{EU} can't take over: its API certificate has expired")
        assert "Warning: the API certificate has expired" in eu.command("node", "reload")
        assert readiness_code(eu) == 503

        expired = eu.file("api.pem").read_text()
        eu.file("api.pem").write_text(eu.file("node.pem").read_text() + expired)
        eu.command("node", "reload")
        cluster.await_protection(us)  # clients ignore the part of a chain that they don't need
        wait_until(lambda: readiness_code(eu) == 200, "readiness")
        us.await_output(f"unknown: {EU} would take over, but clients may reject its expired")
        eu.await_output("risk: a certificate on node 1 has expired")
        eu.file("api.pem").write_text(eu.file("node.pem").read_text() + expired_issuer(eu))
        eu.command("node", "reload", fails="the certificate has expired")
        eu.file("api.pem").write_text(expired)
        eu.command("node", "reload", fails="the certificate has expired")
        eu.kill(1)
        eu.settings = plain_http
        eu.start(1)
        us.await_output(f"yes, after {AFTER_SECONDS} s")
        restart_with_expired_certificate(us)
        await_takeover(eu, key_id)


def test_an_unsigned_plan_whose_owner_requires_signatures(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        us.configure("[admin]\nrequire_approvals = true")
        us.command("node", "reload")
        await_obstacle(us, f"{US} would reject the takeover")
        remedy = failover(us)["obstacle"].split("`")[1].split()[1:]
        us.command(*remedy, f"--operator={us.files}/admin")
        lose_when_protected(cluster, key_id)
        us.start(1)
        eventually(lambda: us.client("iam").get_user(UserName="after-the-takeover"))


def test_a_standby_whose_own_plan_requires_the_lost_region(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        enable(eu, US, WITNESS, "--require-standby")
        us.await_output(f"partly: {EU} would take over")
        us.kill(1)
        wait_until(lambda: eu.primary(key_id) == EU, "the takeover", 60)
        assert error_of(lambda: eu.client("iam").create_user(UserName="blocked"))
        eu.command("failover", "disable")
        await_takeover(eu, key_id)


def test_a_standby_that_was_itself_replaced_protects_only_partly(tmp_path):
    with planned(tmp_path, (US, EU, WEST, SOUTH), plans=False) as cluster:
        us, eu, west, _ = cluster.regions
        key_id = eu.share_key(west)
        enable(us, EU, SOUTH)
        enable(eu, WEST, SOUTH)
        cluster.await_protection(us, eu)
        eu.kill(1)
        eventually(lambda: west.kms().enable_key_rotation(KeyId=key_id))
        west.kill(1)
        eu.start(1)
        us.await_output(f"partly: {EU} would take over")
        assert failover(eu)["plan"]["state"] == "replaced"


def test_the_first_yes_after_a_move_covers_the_identities(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        for home, standby in [(eu, us), (us, eu)] * 4:  # most moves fall between two heartbeats
            standby.command("region", "move-identities", f"--to={home.region}")
            cluster.await_protection(home)
            assert failover(standby)["standbyFor"][0]["skippedRoles"]["first"] == []
        us.kill(1)
        eventually(lambda: eu.client("iam").create_user(UserName="after-the-takeover"))


def assert_no_takeover(standby):
    def silence_ms():
        return failover(standby)["standbyFor"][0]["silenceMs"]

    wait_until(lambda: silence_ms() > 2_000 * AFTER_SECONDS, "a long silence", 60)
    assert error_of(lambda: standby.client("iam").create_user(UserName="on-old-data"))


@pytest.mark.parametrize("informant", ["owner", "witness", "third Region"])
def test_a_standby_on_a_snapshot_does_not_take_over(tmp_path, informant):
    with planned(tmp_path) as cluster:
        us, eu, west = cluster.regions
        cluster.await_rest()
        if informant == "third Region":
            us.client("iam").create_user(UserName="acknowledged")
            take_snapshot(eu)  # it has the owner's messages, so the witness sees no loss
            eu.share_key(west)
        else:
            take_snapshot(eu)
            us.client("iam").create_user(UserName="acknowledged")
        cluster.await_rest()
        if informant == "owner":
            roll_back(eu)
            await_obstacle(us, f"{EU} runs on a copy of older data")
            wait_until(lambda: failover(us)["plan"]["state"] == "alone", "the end of the pairing")
            us.kill(1)
        elif informant == "witness":
            eu.kill(1)
            # The owner calls its witness every second, and needs three to give up on the standby.
            await_obstacle(us, "isn't responding")
            us.kill(1)
            west.kill(1)  # the witness must remember what the owner has told it
            west.start(1)
            roll_back(eu)
            eu.await_output(DATA_LOSS)
        else:
            us.kill(1)
            roll_back(eu)
            eu.await_output(DATA_LOSS)
        assert_no_takeover(eu)

        us.start(1)
        eu.kill(1)
        meridian("node", "recover", eu.config(), "--yes")
        eu.start(1)
        eu.command("region", "admit", "--yes")
        cluster.await_rest()
        eu.client("iam").get_user(UserName="acknowledged")
        assert DATA_LOSS not in eu.command("status")


@pytest.mark.parametrize(
    "disks", ["empty", "new", pytest.param("with data", marks=pytest.mark.long)]
)
def test_a_region_is_restored_with_ten_commands_and_all_plans_resume(tmp_path, monkeypatch, disks):
    with planned(tmp_path, (US, EU), nodes=3) as cluster:
        us, eu = cluster.regions
        key_id = us.share_key(eu)
        backup = us.backup("backup")
        cluster.await_protection()
        if disks == "empty":
            us.lose(*us.nodes)  # three commands stop the nodes, and three more start them
        elif disks == "new":
            us.lose(*us.nodes)
            for node in us.nodes:
                us.spawn(node)
            us.await_output("this Region has lost its data")
            us.kill(1)
        else:
            us.kill(1)
            for node in (2, 3):
                with monkeypatch.context() as shell:
                    shell.setenv("MERIDIAN_ADMIN__SOCKET", f"{us.folder}/{node}.sock")
                    reset = ["node", "reset", us.config(node), "--force", "--restart"]
                    meridian(*reset, fails="--yes")
                    meridian(*reset, "--yes")
        eventually(lambda: eu.kms().enable_key_rotation(KeyId=key_id))
        us.restore(backup, "--replace-data")
        us.start(*[node for node in us.nodes if node not in us.processes])
        us.await_voters(*us.nodes)
        await_obstacle(us, "its failover plan was interrupted, and will resume automatically")
        us.command("region", "admit", "--yes")
        us.command("region", "fail-back", f"--to={US}")
        us.command("region", "acknowledge", "--yes")

        cluster.await_protection()
        wait_until(lambda: eu.primary(key_id) == US, "the fail-back", PAIRING_SECONDS)
        cluster.await_rest()
        lose_when_protected(cluster, key_id)


def test_a_restore_does_not_promise_a_plan_whose_witness_it_leaves_out(tmp_path):
    with planned(tmp_path, plans=False) as cluster:
        us, _, west = cluster.regions
        us.message()
        enable(us, EU, WEST)
        backup = us.backup("backup")
        west.kill(1)
        us.kill(1)
        assert "resumes once" in us.restore(backup, "--replace-data", "--dry-run")
        unlist_peer(us, WEST)
        assert "resumes once" not in us.restore(backup, "--replace-data", f"--leave-out={WEST}")
        us.start(1)
        await_obstacle(us, f"its failover plan can't resume, because the witness {WEST} has left")
        us.command("failover", "disable")
        assert not any("its failover plan" in risk for risk in us.status()["risks"])


def interrupt_plan_that_requires_its_standby(cluster):
    us, eu = cluster.regions
    enable(us, EU, WITNESS, "--require-standby")
    cluster.witness.kill()
    eu.kill(1)
    meridian("node", "recover", eu.config(), "--yes")
    eu.start(1)
    eu.command("region", "admit", "--yes")
    eu.kill(1)
    await_obstacle(us, "its failover plan was interrupted")


def test_a_plan_does_not_return_with_the_name_of_its_standby(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us = cluster.regions[0]
        interrupt_plan_that_requires_its_standby(cluster)
        remove_section(us, "failover")
        add_again(us, EU, remove_peer(us, EU))
        eventually(lambda: us.client("iam").create_user(UserName="without-a-standby"))


def test_removing_a_standby_says_that_the_plan_ends(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us = cluster.regions[0]
        remove_section(us, "peer_regions")
        us.command("node", "reload", fails="stays linked")
        assert f"automatic failover relied on {EU}" in us.command("region", "remove", EU, "--yes")
        status = us.command("status")
        assert "update or delete the section" in status and f"--standby {EU}" not in status
        us.command("failover", "disable")
        remove_section(us, "failover")
        us.command("node", "reload")
        assert not any("failover" in risk or "take over" in risk for risk in us.status()["risks"])


def test_a_region_that_has_removed_the_standby_is_an_obstacle(tmp_path):
    with planned(tmp_path, (US, EU, WEST, "ap-south-1"), plans=False) as cluster:
        us, _, _, south = cluster.regions
        enable(us, EU, WEST)
        cluster.await_protection(us)
        remove_peer(south, EU)
        await_obstacle(us, f"{south.region} would miss the takeover")


def test_a_plan_that_has_not_begun_cannot_be_disabled(tmp_path):
    options = ["--failover", f"--witness=127.0.9.1:{free_ports(1)}"]
    with started(initialized(tmp_path, (US, EU), 1, "", *options)) as (us, _):
        us.command("failover", "disable", fails="delete that section")
        remove_section(us, "failover")
        us.command("node", "reload")
        us.command("failover", "disable")


def test_an_interrupted_plan_still_requires_its_standby(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        interrupt_plan_that_requires_its_standby(cluster)
        iam = us.client("iam")
        assert error_of(lambda: iam.create_user(UserName="only-here")) == "ServiceFailure"
        eu.start(1)
        cluster.witness.start()
        eventually(lambda: iam.create_user(UserName="in-both"))


def test_a_plan_that_an_operator_has_ended_does_not_resume(tmp_path):
    with planned(tmp_path) as cluster:
        us, eu, west = cluster.regions
        eu.kill(1)
        meridian("node", "recover", eu.config(), "--yes")
        eu.start(1)
        eu.command("failover", "disable")
        eu.command("region", "admit", "--yes")
        cluster.await_protection(us, west)
        assert failover(eu)["plan"] is None
        assert "would not take over" not in eu.command("status")
