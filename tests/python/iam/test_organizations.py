"""Organizations and service control policies, as the principals of an account experience them."""

import json
import re

import botocore.exceptions
import pytest

import aws_clients
from console_requests import call
from key_store_support import fails
from local_cluster import REGIONS, wait_for_every_node
from operated_regions import User, allow, allow_account, new_key, policy
from own_deployment import meridian
from own_regions import error_of

OURS, THEIRS = "o-a1b2c3d4e5", "o-f6g7h8i9j0"
DENIED = "AccessDeniedException"
EXPLICIT = "with an explicit deny in a service control policy"


def deny(action, resource="*", **members):
    return allow(action, resource, **members) | {"Effect": "Deny"}


class Operator:
    """Changes accounts."""

    def __init__(self, cluster, folder):
        self.place = "--socket=" + re.search(r"status --socket (\S+)", cluster.log_path.read_text())[1]
        self.folder = folder

    def run(self, *arguments, fails=None):
        return meridian("account", *arguments, self.place, fails=fails)

    def attach(self, account, name, *statements):
        file = self.folder / "policy.json"
        file.write_text(policy(*statements))
        return self.run("attach-policy", account, name, file)

    def policies(self, account):
        [listed] = json.loads(self.run("list", account, "--json"))
        return [it["name"] for it in listed["policies"]]


@pytest.fixture
def operator(cluster, tmp_path, client_for, account, partner):
    for used in (account, partner):  # the commands refuse an account that has nothing
        new_key(client_for(used))
    return Operator(cluster, tmp_path)


@pytest.fixture
def partner(account):
    return f"8{account[1:]}"


def encrypts(kms, key):
    code = error_of(lambda: kms.encrypt(KeyId=key, Plaintext=b"x"))
    assert code in {None, DENIED}
    return code is None


def shared_key(kms, accounts, *statements):
    document = policy(*map(allow_account, accounts), *statements)
    return new_key(kms, Policy=document)


def test_the_data_perimeter_admits_only_members(operator, client_for, kms, account, partner):
    outside = {
        "StringNotEqualsIfExists": {"aws:PrincipalOrgID": OURS},
        "BoolIfExists": {"aws:PrincipalIsAWSService": "false"},
    }
    perimeter = deny("kms:*", Principal="*", Condition=outside)
    with fails("MalformedPolicyDocumentException", "will not allow you to update the key policy"):
        shared_key(kms, [account, partner], perimeter)
    operator.run("join-organization", account, OURS)
    key, guest = shared_key(kms, [account, partner], perimeter), client_for(partner)
    assert encrypts(kms, key)
    assert not encrypts(guest, key)
    for change, is_admitted in [
        (["join-organization", partner, THEIRS], False),
        (["join-organization", partner, OURS], True),
        (["leave-organization", partner], False),
    ]:
        operator.run(*change)
        assert encrypts(guest, key) == is_admitted, change


def test_paths_name_organizational_units(operator, client_for, kms, account, partner):
    root = f"o-{account}/r-ab12"
    unit = f"{root}/ou-ab12-11111111"
    within = {"ForAnyValue:StringLike": {"aws:PrincipalOrgPaths": [f"{unit}/*"]}}
    key = shared_key(kms, [account], allow("kms:Encrypt", Principal="*", Condition=within))
    for path, is_admitted in [(root, False), (unit, True), (f"{unit}/ou-ab12-22222222/", True)]:
        operator.run("join-organization", partner, path)
        assert encrypts(client_for(partner), key) == is_admitted, path
    operator.run("join-organization", account, f"o-{account}", fails=f"begins with {root}")
    assert "No other account" not in operator.run("join-organization", account, root)
    assert "No other account" in operator.run("join-organization", account, f"o-{partner}")


def test_a_policy_keeps_members_away_from_foreign_keys(operator, client_for, kms, account, partner):
    own, foreign = new_key(kms), shared_key(client_for(partner), [partner, account])
    operator.run("join-organization", account, OURS)
    outside = {"StringNotEqualsIfExists": {"aws:ResourceOrgID": OURS}}
    operator.attach(account, "perimeter", deny("*", Condition=outside))
    assert encrypts(kms, own)
    assert client_for(account, service="iam").list_users()["Users"] == []
    assert client_for(account, service="sns").list_topics()["Topics"] == []
    # The refusal doesn't reveal whether a foreign key exists.
    for key in (foreign, foreign[:-12] + "0" * 12):
        with fails(DENIED, EXPLICIT):
            kms.encrypt(KeyId=key, Plaintext=b"x")
    operator.run("join-organization", partner, OURS)
    assert encrypts(kms, foreign)


def test_a_deny_limits_everyone_in_the_account(operator, client_for, kms, account, partner):
    iam, sts = (client_for(account, service=name) for name in ("iam", "sts"))
    key = shared_key(kms, [account, partner])
    administrator = User(client_for, account, "administrator", allow("*"))
    grantee = User(client_for, account, "grantee")
    kms.create_grant(KeyId=key, GranteePrincipal=grantee.arn, Operations=["Encrypt"])
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}})
    role = iam.create_role(RoleName="role", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.put_role_policy(RoleName="role", PolicyName="all", PolicyDocument=policy(allow("*")))
    sessions = [
        administrator.client("sts").assume_role(RoleArn=role, RoleSessionName="session"),
        sts.get_federation_token(Name="visitor", Policy=policy(allow("*"))),
        sts.get_session_token(),
    ]
    callers = [kms, administrator.client(), grantee.client()]
    for session in sessions:
        session_key = aws_clients.session_key(session["Credentials"])
        callers.append(aws_clients.client(kms.meta.endpoint_url, key=session_key))
    assert all(encrypts(caller, key) for caller in callers)

    operator.attach(account, "no-encryption", deny("kms:Encrypt"))
    for caller in callers:
        with fails(DENIED, EXPLICIT):
            caller.encrypt(KeyId=key, Plaintext=b"x")
    assert encrypts(client_for(partner), key), "the policy limits principals, not keys"

    operator.run("detach-policy", account, "no-encryption")
    assert all(encrypts(caller, key) for caller in callers)


@pytest.mark.parametrize(
    ("service", "operation"),
    [
        ("kms", "list_keys"),
        ("iam", "list_users"),
        ("sns", "list_topics"),
        ("events", "list_rules"),
        ("cloudwatch", "describe_alarms"),
        ("logs", "describe_log_groups"),
        ("cloudtrail", "lookup_events"),
        ("resourcegroupstaggingapi", "get_resources"),
        ("service-quotas", "list_services"),
    ],
)
def test_an_allow_list_applies_to_every_service(operator, client_for, account, service, operation):
    request = getattr(client_for(account, service=service), operation)
    assert "until you detach FullAWSAccess" in operator.attach(account, "few", allow("s3:*"))
    request()
    operator.run("detach-policy", account, "FullAWSAccess")
    with pytest.raises(botocore.exceptions.ClientError, match="no service control policy allows"):
        request()


def test_every_level_of_an_organization_must_allow_an_action(operator, client_for, account, partner):
    organization = f"o-{account}"
    parent = f"{organization}/r-ab12/ou-ab12-11111111"
    user = User(client_for, account, "user", allow("*"))
    kms = user.client("kms")
    key = new_key(kms)
    operator.run("join-organization", account, f"{parent}/ou-ab12-22222222")
    without_parent = f"{organization}/r-ab12/ou-ab12-22222222"
    operator.run("join-organization", partner, without_parent, fails="has a different parent")
    mistyped = operator.run("join-organization", partner, f"{organization}/r-ab12/ou-ab12-11111112")
    assert "No other account is in the unit" in mistyped
    operator.run("join-organization", partner, f"{organization}/r-ab12")

    for target, actions in [(organization, "kms:*"), (parent, ["kms:List*", "kms:Decrypt"])]:
        assert "until you detach FullAWSAccess" in operator.attach(target, "list", allow(actions))
        assert encrypts(kms, key)
        operator.run("detach-policy", target, "FullAWSAccess")
    with fails(DENIED, "no service control policy allows"):
        kms.create_key()
    assert not encrypts(kms, key) and kms.list_keys()["Keys"]
    new_key(client_for(partner))

    [listed] = json.loads(operator.run("list", account, "--json"))
    unit = f"{organization}/ou-ab12-11111111"
    assert [level["unit"] for level in listed["inherited"]] == [organization, unit]
    assert len(json.loads(operator.run("list", organization, "--json"))) == 3

    # A policy follows the account's place, and stays with a unit that has become empty.
    operator.run("join-organization", account, f"{organization}/r-ab12")
    assert encrypts(kms, key)
    operator.run("join-organization", account, parent)
    assert not encrypts(kms, key)
    operator.run("leave-organization", account)
    assert encrypts(kms, key)


def test_the_simulator_and_other_regions_see_inherited_policies(operator, client_for, account):
    organization = f"o-{account}"
    user = User(client_for, account, "user", allow("kms:*"))
    operator.run("join-organization", account, organization)
    operator.attach(organization, "list", allow(["iam:*", "kms:List*"]), deny("kms:ListKeys"))
    operator.run("detach-policy", organization, "FullAWSAccess")
    operator.attach(account, "keep-keys", deny("kms:ScheduleKeyDeletion"))
    results = client_for(account, service="iam").simulate_principal_policy(
        PolicySourceArn=user.arn, ActionNames=["kms:ListAliases", "kms:CreateKey", "kms:ListKeys"]
    )["EvaluationResults"]
    allowed = [result["OrganizationsDecisionDetail"]["AllowedByOrganizations"] for result in results]
    assert allowed == [True, False, False]
    [statement] = results[2]["MatchedStatements"]
    assert statement["SourcePolicyId"] == f"service control policy list of organization {organization}"
    remote = client_for(account, REGIONS[1])
    wait_for_every_node(lambda: error_of(remote.list_keys) == DENIED, "the policy")


def test_a_policy_reaches_the_other_regions(operator, client_for, account):
    elsewhere = {"StringNotEquals": {"aws:RequestedRegion": REGIONS[0]}}
    operator.attach(account, "one-region", deny("kms:*", Condition=elsewhere))
    remote = client_for(account, REGIONS[1])
    wait_for_every_node(lambda: error_of(remote.list_keys) == DENIED, "the policy")
    operator.attach(account, "one-region", deny("kms:CreateKey"))
    wait_for_every_node(lambda: error_of(remote.list_keys) is None, "its replacement")


def test_simulations_name_the_policy(operator, cluster, client_for, kms, account):
    key, user = new_key(kms), User(client_for, account, "user", allow("kms:*"))
    operator.attach(account, "keep-keys", deny("kms:ScheduleKeyDeletion"))
    deletion, encryption = client_for(account, service="iam").simulate_principal_policy(
        PolicySourceArn=user.arn, ActionNames=["kms:ScheduleKeyDeletion", "kms:Encrypt"]
    )["EvaluationResults"]
    assert deletion["EvalDecision"] == "explicitDeny"
    assert deletion["OrganizationsDecisionDetail"] == {"AllowedByOrganizations": False}
    [statement] = deletion["MatchedStatements"]
    assert statement["SourcePolicyId"] == "service control policy keep-keys"
    assert encryption["EvalDecision"] == "allowed"
    assert encryption["OrganizationsDecisionDetail"] == {"AllowedByOrganizations": True}

    question = {"principal": user.arn, "action": "ScheduleKeyDeletion", "key": key}
    root = (account, "test")
    explained = call(cluster.gateway, REGIONS[0], root, "ExplainAccess", Simulation=question)
    assert not explained["allowed"]
    statements = explained["decisions"][0]["statements"]
    denying = [it["policy"] for it in statements if it["applies"] and it["effect"] == "Deny"]
    assert denying == ["service control policy keep-keys"]


def test_nobody_escapes_through_a_service_linked_role(client_for, account):
    iam = client_for(account, service="iam")
    role = iam.create_service_linked_role(AWSServiceName="mrk.kms.amazonaws.com")["Role"]
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}})
    with fails("UnmodifiableEntity"):
        iam.update_assume_role_policy(RoleName=role["RoleName"], PolicyDocument=trust)
    sts = User(client_for, account, "administrator", allow("*")).client("sts")
    with fails("AccessDenied"):
        sts.assume_role(RoleArn=role["Arn"], RoleSessionName="session")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_policy_saved_on_windows_works(operator, kms, account, tmp_path, encoding):
    text = json.dumps(json.loads(policy(deny("kms:CreateKey"))), indent=2)
    (tmp_path / "saved.json").write_text(text, encoding=encoding, newline="\r\n")
    operator.run("attach-policy", account, "saved", tmp_path / "saved.json")
    with fails(DENIED, EXPLICIT):
        kms.create_key()


def test_a_condition_that_needs_a_provider_is_pointed_out(operator, account):
    subject = {"StringEquals": {"absent.example:sub": "ci"}}
    output = operator.attach(account, "later", deny("*", Condition=subject))
    assert "later, statement 1, field Condition: absent.example:sub has no value" in output


def test_mistakes_change_nothing(operator, account, tmp_path):
    file = tmp_path / "mistake.json"
    for text, error in [
        ('{\n"Version": "2012-10-17",}', "line 2"),
        (policy(deny("*", Principal="*")), "statement 1, field Principal: Policy document should not"),
        (policy(deny("*"), deny("kms:Decrpyt", Sid="B")), "statement 2 (B), field Action: kms:Decrpyt"),
        (policy(deny("*", Condition={"Null": {"aws:Nope": "true"}})), "statement 1, field Condition"),
        (policy(deny([f"kms:Action{it}" for it in range(1000)])), "10240"),
    ]:
        file.write_text(text)
        operator.run("attach-policy", account, "mistake", file, fails=error)
    file.write_text(policy(deny("*")))
    operator.run("attach-policy", account, "FullAWSAccess", file, fails="is built in")
    operator.run("attach-policy", "o-mistyped00", "all", file, fails="No account is in")
    operator.run("detach-policy", account, "missing", fails="has no service control policy")
    operator.run("detach-policy", account, "FullAWSAccess", fails="is the last")
    operator.run("leave-organization", account, fails="doesn't belong to an organization")
    assert operator.policies(account) == ["FullAWSAccess"]
