"""What operators are told when a connection fails because of a certificate."""

import shutil

from edited_files import edit_configuration
from local_cluster import free_ports
from own_deployment import OwnDeployment, deployed, meridian
from own_regions import EU, US, initialized
from processes import wait_until

THEIRS = "the other side's certificate"
OURS = "the other side refused this side's certificate, which"
UNKNOWN_CA = "is from an unknown CA"


def test_a_link_names_an_unknown_ca_on_both_ends(tmp_path):
    """Only one Region has got the files of the CA replacement."""
    us, eu = initialized(tmp_path, (US, EU), 1, "")
    outdated = shutil.copytree(eu.file(""), tmp_path / "outdated")
    for step in (["--replace-ca"], []):
        meridian("deployment", "renew-certificates", *step, f"--directory={us.files}")
    shutil.copytree(outdated, eu.file(""), dirs_exist_ok=True)
    try:
        us.spawn(1)
        eu.spawn(1)
        for region, cause in ((us, f"{OURS} {UNKNOWN_CA}"), (eu, f"{THEIRS} {UNKNOWN_CA}")):
            region.await_output(f"no TLS connection to the other Region: {cause}")
            wait_until(lambda log=region.log: "no TLS connection from" in log(), "the listener")
            assert cause in region.log()
    finally:
        for region in (us, eu):
            region.kill(*region.processes)


def test_a_link_to_the_wrong_node_names_the_cause(tmp_path):
    us, eu = initialized(tmp_path, (US, EU), 1, "")
    edit_configuration(us, eu.address(1), us.address(1))
    try:
        us.spawn(1)
        us.await_output(f"{THEIRS} is for another name")
    finally:
        us.kill(1)


def test_a_raft_peer_with_another_ca_is_logged(tmp_path):
    stranger = OwnDeployment(tmp_path / "stranger", 3)
    with deployed(tmp_path, 3, start=False) as own:
        for name in ("ca.pem", "node.pem", "node.key", "region.pem", "region.key", "root.key"):
            shutil.copy(stranger.file(name, 2), own.file(name, 2))
        own.spawn(1)
        own.spawn(2)
        wait_until(lambda: f"{THEIRS} {UNKNOWN_CA}" in own.log(), "the cause")


def test_an_operator_learns_why_a_certificate_is_refused(tmp_path):
    stranger = OwnDeployment(tmp_path / "stranger")
    with deployed(tmp_path, start=False) as own:
        address = f"127.0.9.1:{free_ports(1)}"
        own.settings["MERIDIAN_ADMIN__LISTEN"] = address
        own.start(1)
        status = ["status", f"--connect={address}", f"--operator={stranger.files}/admin"]
        meridian(*status, fails=f"{THEIRS} {UNKNOWN_CA}")
        shutil.copy(own.file("ca.pem"), stranger.files / "admin/ca.pem")
        meridian(*status, fails=f"{OURS} {UNKNOWN_CA}")
