"""A Region that has been away serves nobody until it knows what the others have revoked."""

import contextlib
import json
import signal
import urllib.error
import urllib.request

import botocore.exceptions
import pytest

import console_requests
from edited_files import add_again, edit_configuration, remove_peer, remove_section
from operated_regions import allow, policy
from own_deployment import eventually, run
from own_regions import EU, US, WEST, initialized, linked, started
from processes import wait_until

ALLOWED, RETRY = "allowed", "retry"
UNKNOWN_KEY, DENIED = "UnrecognizedClientException", "AccessDeniedException"


def outcome(call):
    """What a caller sees. Every AWS SDK retries after a server error or a refused connection."""
    try:
        call()
    except botocore.exceptions.ConnectionError:
        return RETRY
    except botocore.exceptions.ClientError as error:
        is_server_error = error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
        return RETRY if is_server_error else error.response["Error"]["Code"]
    return ALLOWED


def first_answer(call):
    """Retries as a client would, without asking whether the node is ready."""
    return wait_until(lambda: (seen := outcome(call)) != RETRY and seen, "an answer", 60)


def use(region, key):
    kms = region.client("kms", key)
    return lambda: kms.generate_random(NumberOfBytes=1)


def new_user(home, name, *others):
    iam = home.client("iam")
    eventually(lambda: iam.create_user(UserName=name))
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(allow("kms:*")))
    created = iam.create_access_key(UserName=name)["AccessKey"]
    key = (created["AccessKeyId"], created["SecretAccessKey"])
    for other in others:
        wait_until(lambda other=other: outcome(use(other, key)) == ALLOWED, "the new user")
    return key


def delete_key(region, name, key):
    region.client("iam").delete_access_key(UserName=name, AccessKeyId=key[0])


def remove_policy(home, name):
    home.client("iam").delete_user_policy(UserName=name, PolicyName="own")


def risks(region, node=1):
    return "\n".join(region.status(node)["risks"])


def readiness(region, node=1):
    try:
        page = urllib.request.urlopen(f"{region.url(node)}/readyz")
    except urllib.error.HTTPError as error:
        page = error
    with page:
        return json.load(page)["regions"][0]["nodes"][0]


@contextlib.contextmanager
def frozen(region):
    for process in region.processes.values():
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in region.processes.values():
            process.send_signal(signal.SIGCONT)


def lead_with(region, node):
    def leads():
        run("member", "transfer-leader", f"--to={node}", region.socket(node))
        return region.status(node)["leader"] == node

    wait_until(leads, f"node {node} as the leader")


def test_a_restarted_region_never_honours_what_was_revoked_meanwhile(tmp_path):
    with linked(tmp_path) as (us, eu):
        ann, bob = (new_user(us, name, eu) for name in ("ann", "bob"))
        eu.kill(1)
        iam = us.client("iam")
        for number in range(50):
            iam.create_group(GroupName=f"earlier-{number}")
        delete_key(us, "ann", ann)
        remove_policy(us, "bob")
        cyd = new_user(us, "cyd")

        calls = [use(eu, key) for key in (ann, bob, cyd)]
        eu.spawn(1)
        assert [first_answer(call) for call in calls] == [UNKNOWN_KEY, DENIED, ALLOWED]
        assert "caught up" not in risks(eu)


def test_another_region_passes_on_the_changes_of_a_lost_identity_home(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        ann = new_user(us, "ann", eu, west)
        west.kill(1)
        remove_policy(us, "ann")
        wait_until(lambda: outcome(use(eu, ann)) == DENIED, "the change")
        us.kill(1)

        west.spawn(1)
        assert first_answer(use(west, ann)) == DENIED
        assert f"hasn't caught up with {US} since" in risks(west)


def test_a_promoted_region_waits_for_what_the_former_home_has_revoked(tmp_path):
    with linked(tmp_path) as (us, eu):
        ann = new_user(us, "ann", eu)
        eu.kill(1)
        remove_policy(us, "ann")
        us.kill(1)
        eu.start(1)
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        eu.kill(1)
        us.start(1)

        call = use(eu, ann)
        eu.spawn(1)
        assert first_answer(call) == DENIED


def test_a_region_that_has_lost_its_majority_catches_up_too(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        ann = new_user(us, "ann", eu)
        eu.kill(2, 3)
        wait_until(lambda: not readiness(eu)["greeted"], "the outage")
        assert "__type" not in console_requests.call(eu.url(), EU, eu.access_key, "DescribeCluster")
        iam = us.client("iam")
        for number in range(50):
            iam.create_group(GroupName=f"earlier-{number}")
        delete_key(us, "ann", ann)

        call = use(eu, ann)
        eu.spawn(2)
        assert first_answer(call) == UNKNOWN_KEY


def test_a_silent_region_delays_only_a_whole_region_and_is_a_risk(tmp_path):
    with linked(tmp_path, nodes=3) as (us, eu):
        ann = new_user(us, "ann", eu)
        with frozen(us):
            eu.kill(3)
            eu.start(3)
            assert "before catching up" not in eu.log()

        eu.kill(1, 2, 3)
        # After a long pause, us-east-1 first waits for the other Region itself.
        assert first_answer(lambda: delete_key(us, "ann", ann)) == ALLOWED
        with frozen(us):
            eu.start(1, 2, 3)
            assert f"hasn't caught up with {US} since it started, so it may allow" in risks(eu)
        wait_until(lambda: "caught up" not in risks(eu), "the end of the risk")
        assert outcome(use(eu, ann)) == UNKNOWN_KEY


@contextlib.contextmanager
def restored_from_old_backup(tmp_path):
    """Gives the Regions, a deleted access key, and a ciphertext that the backup can't decrypt."""
    with linked(tmp_path) as (us, eu):
        ann = new_user(us, "ann", eu)
        key_id = us.share_key(eu)
        backup = eu.backup("backup")
        message = us.rotate(key_id)
        delete_key(us, "ann", ann)
        eu.lose(1)
        # Without the other Region, the restore can't find the later changes in its continuous backup.
        us.kill(1)
        eu.restore(backup)
        us.spawn(1)
        eu.start(1)
        us.await_ready(1)
        yield us, eu, ann, message


def test_a_restored_region_waits_for_its_admission(tmp_path):
    with restored_from_old_backup(tmp_path) as (_, eu, ann, message):

        def decrypt():
            return eu.kms().decrypt(CiphertextBlob=message["CiphertextBlob"])

        # The other Region has waited out its own time limit by now.
        assert [outcome(use(eu, ann)), outcome(decrypt)] == [RETRY, RETRY]
        assert not readiness(eu)["ready"]
        assert console_requests.Visitor(eu.url()).sign_in(ann).status != 303
        assert f"requests are refused until {US} has admitted" in risks(eu)
        assert run("status", f"--region={EU}", eu.socket()).returncode != 0

        eu.command("region", "admit", "--yes")
        assert [first_answer(use(eu, ann)), first_answer(decrypt)] == [UNKNOWN_KEY, ALLOWED]


def test_an_operator_can_let_a_restored_region_serve_alone(tmp_path):
    with restored_from_old_backup(tmp_path) as (us, eu, _, message):
        us.kill(1)
        assert "no longer waits" in eu.command("region", "resume", "--yes")
        eu.assert_decrypts(eu.message())
        eu.kill(1)
        eu.start(1)
        eu.assert_decrypts(eu.message())

        with pytest.raises(botocore.exceptions.ClientError, match="KeyUnavailableException"):
            eu.kms().decrypt(CiphertextBlob=message["CiphertextBlob"])


def test_a_leader_with_files_from_before_a_region_was_added_still_reaches_it(tmp_path):
    us, eu = initialized(tmp_path, (US, EU), 3, "")
    # The new Region has one node, behind a gateway: its own address is of no use to the others.
    eu.nodes = [1]
    edit_configuration(eu, r"(?ms)^\[\[members\]\]\nid = [23].*?(?=^\[)", "")
    edit_configuration(eu, eu.address(1), eu.address(99))
    eu.settings["MERIDIAN_PEER__LISTEN"] = eu.address(1)
    with started([us, eu]):
        ann = new_user(us, "ann", eu)
        us.lose(3)
        remove_section(us, "peer_regions", node=3)
        us.start(3)
        lead_with(us, 3)

        delete_key(us, "ann", ann)
        wait_until(lambda: outcome(use(eu, ann)) == UNKNOWN_KEY, "the deletion")


def test_the_files_of_a_removed_identity_home_do_not_revive_its_administrator(tmp_path):
    with linked(tmp_path) as (us, eu):
        first_key = us.access_key
        iam = us.client("iam")
        created = iam.create_access_key(UserName="admin")["AccessKey"]
        us.access_key = eu.access_key = (created["AccessKeyId"], created["SecretAccessKey"])
        delete_key(us, "admin", first_key)
        wait_until(lambda: outcome(use(eu, first_key)) == UNKNOWN_KEY, "the deletion")
        us.lose(1)
        eu.command("region", "promote", f"--region={EU}", "--identities", "--yes")
        edit_configuration(eu, f'identity_home_region = "{US}"', f'identity_home_region = "{EU}"')
        former = remove_peer(eu, US)

        us.renew_files(1)
        us.spawn(1)
        us.await_output("so it isn't serving requests")
        assert outcome(use(us, first_key)) == RETRY

        # It remembers that, even if it can't ask again.
        with frozen(eu):
            us.kill(1)
            us.spawn(1)
            us.await_output("so it isn't serving requests")
            assert outcome(use(us, first_key)) == RETRY

        add_again(eu, US, former)
        assert first_answer(use(us, first_key)) == UNKNOWN_KEY
        assert outcome(use(us, us.access_key)) == ALLOWED
