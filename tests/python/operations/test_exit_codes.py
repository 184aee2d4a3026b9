"""A command exits with 0 only if it did what was asked, or if its answer is yes."""

import json
import time

import pytest

from exit_codes import ANSWER_IS_NO
from operated_regions import allow, policy
from own_deployment import deployed, eventually, run
from own_regions import EU, US, WEST, initialized, linked, started
from planned_regions import WITNESS, planned
from processes import wait_until
from tls_files import shorten

ACCOUNT, MISTYPED = "444455556666", "444455556667"
DAY_SECONDS = 24 * 60 * 60
EXPIRING = "has less than 30 days left"


def code(own, *arguments):
    return run(*arguments, own.socket()).returncode


def risks(own):
    return "\n".join(own.status()["risks"])


def deny(action, **members):
    return allow(action, **members) | {"Effect": "Deny"}


@pytest.fixture(scope="module")
def own(tmp_path_factory):
    with deployed(tmp_path_factory.mktemp("codes")) as own:
        own.command("account", "create", ACCOUNT)
        yield own


def test_the_status_covers_the_whole_cluster(tmp_path):
    with linked(tmp_path, (US, EU, WEST)) as (us, eu, west):
        key = f"--key-id={us.share_key(eu)}"
        done = run("status", "--json", west.socket())
        assert done.returncode == 0, done.stdout
        assert [(it["region"], it["leader"]) for it in json.loads(done.stdout)] == [(WEST, 1), (EU, 1), (US, 1)]
        assert code(eu, "status", key) == 0
        wait_until(lambda: code(eu, "region", "lost-changes") == 0, "the links")

        us.kill(1)
        wait_until(lambda: f"the link with {US} is down" in risks(eu), "the risk", 60)
        begun = time.monotonic()
        done = run("status", "--json", eu.socket())
        assert time.monotonic() - begun < 5, "a relayed request waits six seconds for a lost Region"
        first, lost, _ = json.loads(done.stdout)
        assert (done.returncode, first["region"], lost["region"]) == (ANSWER_IS_NO, EU, US)
        assert "No response" in lost["problem"]
        assert code(eu, "status", f"--region={EU}") == 0
        assert code(eu, "region", "lost-changes") == ANSWER_IS_NO

        us.start(1)
        wait_until(lambda: "link with" not in risks(eu) and code(eu, "status") == 0, "the link", 60)
        eu.kms().create_alias(AliasName="alias/only-here", TargetKeyId=key.partition("=")[2])
        assert code(eu, "status", key) == ANSWER_IS_NO
        assert code(eu, "status", "--key-id=mrk-" + "0" * 32) == 1


def test_a_region_without_a_leader_is_no_all_clear(tmp_path):
    with linked(tmp_path, nodes=2) as (us, eu):
        key = f"--key-id={us.share_key(eu)}"
        us.kill(2)
        us.await_output("can't find a leader")
        for command in (["status"], ["status", f"--region={US}"], ["member", "list"], ["status", key]):
            assert code(us, *command) == ANSWER_IS_NO, command
        us.command("region", "acknowledge", "--yes", fails="has no leader")


def test_certificates_are_a_risk_for_their_last_30_days(tmp_path):
    with planned(tmp_path, (US, EU)) as cluster:
        us, eu = cluster.regions
        authority = us.files / "ca"
        assert EXPIRING not in risks(us)
        for region, file in ((us, "node.pem"), (eu, "ca.pem")):
            shorten(region.file(file), authority, 29 * DAY_SECONDS)
            region.command("node", "reload")
            region.await_output(f"risk: a certificate on node 1 {EXPIRING}")
        cluster.witness.kill()
        shorten(cluster.witness.folder / "node.pem", authority, 29 * DAY_SECONDS)
        cluster.witness.start()
        us.await_output(f"and on node 1 of {WITNESS} {EXPIRING}")


def test_a_failover_plan_that_would_not_work_is_no_success(tmp_path):
    us, eu, west = initialized(tmp_path, (US, EU, WEST), 1, "")
    west.configure("[admin]\nrequire_approvals = true")
    with started([us, eu, west]):
        enable = ["failover", "enable", f"--standby={EU}", f"--witness={WEST}"]
        wait_until(lambda: code(us, *enable) == ANSWER_IS_NO, "the unsigned plan", 60)
        assert "isn't signed" in us.status()["failover"]["obstacle"]
        wait_until(lambda: code(us, *enable, f"--operator={us.files}/admin") == 0, "the signed plan", 60)


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        (deny(["kms:ScheduleKeyDelete", "kms:DisableKey"]), "kms:ScheduleKeyDelete matches no action"),
        (deny(["iam:CreateUsr", "iam:Delete*"]), "iam:CreateUsr matches no action"),
        (deny("ksm:ScheduleKeyDeletion"), "only actions of services that Meridian doesn't have"),
        (deny("kms:*", Condition={"StringEquals": {"aws:RequestRegion": EU}}), "aws:RequestRegion never has a value"),
    ],
)
def test_a_policy_that_cannot_take_effect_is_refused(own, tmp_path, statement, error):
    (tmp_path / "policy.json").write_text(policy(statement))
    own.command("account", "attach-policy", ACCOUNT, "typo", tmp_path / "policy.json", fails=error)
    assert "typo" not in own.command("account", "list", ACCOUNT)


def test_a_policy_may_name_what_only_aws_has(own, tmp_path):
    actions = ["s3:DeleteBucket", "iam:CreateVirtualMFADevice", "iam:PassRole", "STS:Assume*", "kms:Disable*"]
    (tmp_path / "policy.json").write_text(policy(deny(actions)))
    own.command("account", "attach-policy", ACCOUNT, "shared", tmp_path / "policy.json")


def test_a_mistyped_account_is_refused(own, tmp_path):
    (tmp_path / "policy.json").write_text(policy(deny("kms:ScheduleKeyDeletion")))
    for command in (
        ["account", "attach-policy", MISTYPED, "keep-keys", tmp_path / "policy.json"],
        ["account", "join-organization", MISTYPED, "o-a1b2c3d4e5"],
        ["account", "list", MISTYPED],
        ["quota", "set", "CreateKey", 1, "--account", MISTYPED],
        ["quota", "reset", "CreateKey", "--account", MISTYPED],
        ["quota", "list", "--account", MISTYPED],
    ):
        own.command(*command, fails=f"Account {MISTYPED} has no users")
        own.command(*(ACCOUNT if word == MISTYPED else word for word in command))
    assert MISTYPED not in own.command("account", "list") + own.command("quota", "list")


def test_checks_of_policies_answer_with_their_exit_code(own):
    simulate = ["policy", "simulate", "--action=kms:Decrypt", f"--key-id={own.message()['KeyId']}"]
    assert code(own, *simulate, "--principal=arn:aws:iam::000000000000:root") == 0
    assert code(own, *simulate, f"--principal=arn:aws:iam::{ACCOUNT}:root") == ANSWER_IS_NO

    iam, names = own.node_client("iam"), {"UserName": "ann", "PolicyName": "typo"}
    eventually(lambda: iam.create_user(UserName="ann"))
    for statement, finding in [
        (deny("kms:ScheduleKeyDelete"), "kms:ScheduleKeyDelete matches no action"),
        (deny("kms:*", Condition={"Null": {"kms:ViaServce": "true"}}), "kms:ViaServce never has a value"),
    ]:
        assert code(own, "policy", "check") == 0
        iam.put_user_policy(**names, PolicyDocument=policy(statement))
        done = run("policy", "check", own.socket())
        assert (done.returncode, finding in done.stdout) == (ANSWER_IS_NO, True), done.stdout
        iam.delete_user_policy(**names)
