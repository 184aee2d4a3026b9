"""Identity changes that a promotion discards keep restricting until an operator decides."""

import json
import re

from forked_identities import cut_off, set_aside
from own_deployment import eventually
from own_regions import error_of, linked
from processes import wait_until

DENIED = {"AccessDenied", "AccessDeniedException", "AuthorizationError"}
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
RISK = "set aside when the identity home moved"


def policy(effect, action, **more):
    statement = {"Effect": effect, "Action": action, **(more or {"Resource": "*"})}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def new_key(iam, name):
    created = iam.create_access_key(UserName=name)["AccessKey"]
    return created["AccessKeyId"], created["SecretAccessKey"]


def new_administrator(iam, name):
    eventually(lambda: iam.create_user(UserName=name))
    iam.attach_user_policy(UserName=name, PolicyArn=ADMINISTRATOR)
    return new_key(iam, name)


def is_allowed(call):
    code = error_of(call)
    assert code is None or code in DENIED, code
    return code is None


def id_of(region, suffix):
    [found] = [it["id"] for it in set_aside(region) if it["identity"].endswith(suffix)]
    return found


def test_access_that_the_old_home_took_away_stays_away(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        names = ("inactive", "detached", "denied", "untouched")
        keys = {name: new_administrator(iam, name) for name in names}
        account = us.client("sts").get_caller_identity()["Account"]
        trust = policy("Allow", "sts:AssumeRole", Principal={"AWS": account})
        role = iam.create_role(RoleName="shared", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        key_ids = {it.region: it.message()["KeyId"] for it in (us, eu)}
        (tmp_path / "control.json").write_text(policy("Deny", "kms:ListAliases"))

        def access(region):
            def client(name, service="kms"):
                return region.client(service, keys[name])

            def encrypt(name):
                return lambda: client(name).encrypt(KeyId=key_ids[region.region], Plaintext=b"x")

            def simulated():
                arn = f"arn:aws:iam::{account}:user/detached"
                results = client("untouched", "iam").simulate_principal_policy(
                    PolicySourceArn=arn, ActionNames=["iam:ListUsers"]
                )
                return results["EvaluationResults"][0]["EvalDecision"] == "allowed"

            def assume():
                client("untouched", "sts").assume_role(RoleArn=role, RoleSessionName="test")

            allowed = {
                "inactive": region.accepts(keys["inactive"]),
                "detached": is_allowed(encrypt("detached")),
                "detached in IAM": is_allowed(client("detached", "iam").list_users),
                "detached in SNS": is_allowed(client("detached", "sns").list_topics),
                "detached in a simulation": simulated(),
                "denied": is_allowed(encrypt("denied")),
                "control": is_allowed(client("untouched").list_aliases),
                "trust": is_allowed(assume),
                "untouched": is_allowed(encrypt("untouched")),
            }
            return {name for name, works in allowed.items() if works}

        everything = access(us)
        assert len(everything) == 9
        with cut_off(us, eu):
            iam.update_access_key(
                UserName="inactive", AccessKeyId=keys["inactive"][0], Status="Inactive"
            )
            iam.detach_user_policy(UserName="detached", PolicyArn=ADMINISTRATOR)
            deny = policy("Deny", "kms:Encrypt")
            iam.put_user_policy(UserName="denied", PolicyName="deny", PolicyDocument=deny)
            us.command("account", "attach-policy", account, "no-aliases", tmp_path / "control.json")
            nobody = policy("Deny", "sts:AssumeRole", Principal={"AWS": account})
            iam.update_assume_role_policy(RoleName="shared", PolicyDocument=nobody)

        for region in (us, eu):
            assert access(region) == {"untouched"}
            assert RISK in region.command("status")
            assert "has set aside 6 identity changes" in region.command("region", "lost-changes")
        assert "hasn't lost" not in eu.command("region", "lost-changes")
        shown = eu.command("region", "set-aside")
        assert "current:   Active\n    set aside: Inactive" in shown
        assert not any(secret in shown for _, secret in keys.values())

        # Only an edit that reverses the set-aside change gives the access back.
        new_home = eu.client("iam")
        later = policy("Deny", "kms:Sign")
        new_home.put_user_policy(UserName="detached", PolicyName="later", PolicyDocument=later)
        new_home.attach_user_policy(UserName="denied", PolicyArn=ADMINISTRATOR)
        assert access(eu) == {"untouched"}
        new_home.put_user_policy(UserName="denied", PolicyName="deny", PolicyDocument=later)
        assert access(eu) == {"untouched", "denied"}

        choice = ["region", "set-aside", "--put-back=all", f"--dismiss={id_of(eu, 'detached')}"]
        eu.command(*choice, fails="Add --yes")
        us.command(*choice, "--yes", fails="which is the identity home")
        eu.command(*choice, "--yes")
        eu.await_links()
        for region in (us, eu):
            assert access(region) == everything - {"inactive", "control", "trust"}
            assert RISK not in region.command("status")


def test_one_command_restores_the_new_access_key_and_the_old_one_stays_dead(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam, old = us.client("iam"), us.access_key
        account = us.client("sts").get_caller_identity()["Account"]
        key_id = us.message()["KeyId"]
        with cut_off(us, eu):
            trust = policy("Allow", "sts:AssumeRole", Principal={"AWS": account})
            role = iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
            only_role = policy("Allow", "kms:*", Principal={"AWS": role}, Resource="*")
            us.kms().put_key_policy(
                KeyId=key_id, Policy=only_role, BypassPolicyLockoutSafetyCheck=True
            )
            new = new_key(iam, "admin")
            iam.delete_access_key(UserName="admin", AccessKeyId=old[0])

        for region in (us, eu):
            assert [region.accepts(key) for key in (old, new)] == [False, False]
        assert new[1] not in eu.command("region", "set-aside", "--json")
        eu.command("region", "set-aside", "--put-back", "all", "--yes")
        wait_until(lambda: us.accepts(new), "the new access key")
        for region in (us, eu):
            assert [region.accepts(key) for key in (old, new)] == [False, True]

        issued = us.client("sts", new).assume_role(RoleArn=role, RoleSessionName="test")
        fields = ("AccessKeyId", "SecretAccessKey", "SessionToken")
        session = [issued["Credentials"][name] for name in fields]
        us.client("kms", session).encrypt(KeyId=key_id, Plaintext=b"the key policy names its ID")


def test_a_user_does_not_get_access_back_by_editing_itself(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        key = new_administrator(iam, "ann")
        edits = policy("Allow", ["iam:TagUser", "iam:DeleteUserPolicy"])
        iam.put_user_policy(UserName="ann", PolicyName="edits", PolicyDocument=edits)
        with cut_off(us, eu):
            iam.detach_user_policy(UserName="ann", PolicyArn=ADMINISTRATOR)

        ann, tags = eu.client("iam", key), [{"Key": "team", "Value": "keys"}]
        assert is_allowed(lambda: ann.tag_user(UserName="ann", Tags=tags))
        assert is_allowed(lambda: ann.delete_user_policy(UserName="ann", PolicyName="edits"))
        assert not is_allowed(eu.client("kms", key).list_keys)


def test_putting_everything_back_undoes_no_later_revocation(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam, new_home = us.client("iam"), eu.client("iam")
        keys = {name: new_administrator(iam, name) for name in ("early", "late")}

        def detach(name):
            return new_home.detach_user_policy(UserName=name, PolicyArn=ADMINISTRATOR)

        with cut_off(us, eu, after_promotion=lambda: eventually(lambda: detach("early"))):
            for name in keys:
                iam.tag_user(UserName=name, Tags=[{"Key": "team", "Value": "keys"}])
        detach("late")

        choice = ["region", "set-aside", "--put-back=all", "--yes"]
        early, late = f"--dismiss={id_of(eu, 'early')}", f"--put-back={id_of(eu, 'late')}"
        eu.command(*choice, late, fails=id_of(eu, "early"))
        eu.command(*choice, early, fails=id_of(eu, "late"))
        eu.command(*choice, early, late)
        assert new_home.list_user_tags(UserName="late")["Tags"]
        assert not any(is_allowed(eu.client("kms", key).list_keys) for key in keys.values())


def test_changes_in_two_accounts_refuse_a_request_together(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam, account = us.client("iam"), "777788889999"
        created = us.command("account", "create", account)
        guest_iam = us.client("iam", re.findall(r"_key(?:_id)? = (\S+)", created))
        key = new_administrator(guest_iam, "ann")
        guest_iam.tag_user(UserName="ann", Tags=[{"Key": "oncall", "Value": "yes"}])
        trust = policy("Allow", "sts:AssumeRole", Principal={"AWS": account})
        role = iam.create_role(RoleName="shared", AssumeRolePolicyDocument=trust)["Role"]["Arn"]

        def may_assume(region):
            sts = region.client("sts", key)
            return is_allowed(lambda: sts.assume_role(RoleArn=role, RoleSessionName="test"))

        assert may_assume(us)
        with cut_off(us, eu):
            on_call = {"StringEquals": {"aws:PrincipalTag/oncall": "yes"}}
            trust = policy("Allow", "sts:AssumeRole", Principal={"AWS": account}, Condition=on_call)
            iam.update_assume_role_policy(RoleName="shared", PolicyDocument=trust)
            guest_iam.untag_user(UserName="ann", TagKeys=["oncall"])

        assert [may_assume(us), may_assume(eu)] == [False, False]
