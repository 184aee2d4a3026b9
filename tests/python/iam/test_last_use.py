"""An access key or role looks unused only if it is, whichever Region is asked."""

import concurrent.futures
import csv
import datetime
import io
import itertools
import json
import time

import aws_clients
from aws_clients import session_key
from console_requests import Visitor
from monitored_accounts import now
from own_deployment import deployed, eventually
from own_regions import EU, US, error_of, linked
from processes import wait_until
from released_regions import await_newest_format, killed_afterwards, known_of, new_user, unpacked

NEVER = {"ServiceName": "N/A", "Region": "N/A"}
SECOND = datetime.timedelta(seconds=1)


def last_use(iam, key):
    return eventually(lambda: iam.get_access_key_last_used(AccessKeyId=key[0]))["AccessKeyLastUsed"]


def await_use(iam, key, service, region):
    """Returns the date."""

    def date():
        used = last_use(iam, key)
        return (used["ServiceName"], used["Region"]) == (service, region) and used["LastUsedDate"]

    return wait_until(date, f"a use of {service} in {region}")


def trusting(arn):
    trust = {"Effect": "Allow", "Principal": {"AWS": arn}, "Action": "sts:AssumeRole"}
    return json.dumps({"Version": "2012-10-17", "Statement": [trust]})


def report(iam):
    rows = csv.DictReader(io.StringIO(iam.get_credential_report()["Content"].decode()))
    return {row["user"]: row for row in rows}


def reported_use(iam, user):
    row = report(iam)[user]
    return [row[f"access_key_1_last_used_{column}"] for column in ("date", "region", "service")]


def test_every_service_counts_even_if_it_denies_the_request(client_for, account):
    iam = client_for(account, service="iam")
    iam.create_user(UserName="alice")
    key = session_key(iam.create_access_key(UserName="alice")["AccessKey"])
    assert error_of(client_for(key[0], secret="wrong").list_keys) == "InvalidSignatureException"
    assert last_use(iam, key) == NEVER
    assert reported_use(iam, "alice") == ["N/A"] * 3

    for client, service, operation in [
        ("kms", "kms", "list_keys"),
        ("iam", "iam", "list_users"),
        ("sts", "sts", "get_caller_identity"),
        ("cloudwatch", "monitoring", "describe_alarms"),
    ]:
        before = now()
        error_of(getattr(client_for(key[0], US, client, secret=key[1]), operation))
        date = await_use(iam, key, service, US)
        assert date >= before - SECOND
    assert reported_use(iam, "alice") == [f"{date:%Y-%m-%dT%H:%M:%SZ}", US, "monitoring"]


def test_the_report_has_no_formulas(client_for, account):
    iam = client_for(account, service="iam")
    for name in ("=1+1", "+1", "-1", "@A1", "a=b,c"):
        iam.create_user(UserName=name)
    iam.create_user(UserName="bob", Path="/;=1+1;x/")
    rows = report(iam)
    assert set(rows) == {"<root_account>", "'=1+1", "'+1", "'-1", "'@A1", "a=b,c", "bob"}
    assert rows["bob"]["arn"].endswith(":user/;'=1+1;x/bob")


def test_uses_in_another_region_are_known_and_its_silence_is_not_taken_for_none(tmp_path):
    with linked(tmp_path) as (us, eu):
        iam = us.client("iam")
        used, idle = new_user(us, "used"), new_user(us, "idle")
        document = trusting(us.client("sts").get_caller_identity()["Arn"])
        iam.create_role(RoleName="idle", AssumeRolePolicyDocument=document)
        arn = iam.create_role(RoleName="used", AssumeRolePolicyDocument=document)["Role"]["Arn"]

        def role_use(name):
            return iam.get_role(RoleName=name)["Role"]["RoleLastUsed"]

        session = us.client("sts").assume_role(RoleArn=arn, RoleSessionName="test")["Credentials"]
        wait_until(lambda: role_use("used").get("Region") == US, "the assumption")
        session = session_key(session)
        for key in (used, session):
            wait_until(lambda key=key: eu.accepts(key), "the credentials in eu-west-1")
        date = await_use(iam, used, "sts", EU)
        wait_until(lambda: role_use("used")["Region"] == EU, "the use of the session")
        roles = iam.get_account_authorization_details(Filter=["Role"])["RoleDetailList"]
        assert [role["RoleLastUsed"] for role in roles] == [{}, role_use("used")]
        assert last_use(iam, idle) == NEVER

        lost_at = now()
        eu.kill(1)
        wait_until(lambda: last_use(iam, idle).get("LastUsedDate", date) > lost_at, "the doubt")
        assert reported_use(iam, "idle")[1:] == ["unknown", "unknown"]
        assert role_use("idle")["LastUsedDate"] > lost_at
        us.kill(1)
        us.start(1)
        assert await_use(iam, used, "sts", EU) == date
        assert last_use(iam, idle) != NEVER

        eu.start(1)
        wait_until(lambda: last_use(iam, idle) == NEVER, "the end of the doubt")
        assert role_use("idle") == {}


def test_a_use_outlives_its_node_and_repeated_ones_are_not_written(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        iam = own.node_client("iam")
        iam.create_user(UserName="alice")
        key = session_key(iam.create_access_key(UserName="alice")["AccessKey"])
        leader = own.status()["leader"]
        follower, other = (node for node in (1, 2, 3) if node != leader)
        iam = own.node_client("iam", other)

        sts = aws_clients.client(own.url(follower), own.region, key, "sts")
        sts.get_caller_identity()
        date = await_use(iam, key, "sts", own.region)
        end = time.monotonic() + 2
        while time.monotonic() < end:
            sts.get_caller_identity()
            assert last_use(iam, key)["LastUsedDate"] == date

        own.kill(follower, leader)
        own.start(follower)
        assert await_use(iam, key, "sts", own.region) == date


def test_a_first_use_is_served_only_if_it_would_outlive_the_disk(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        iam = own.node_client("iam")
        iam.create_user(UserName="alice")
        keys = [session_key(iam.create_access_key(UserName="alice")["AccessKey"]) for _ in range(2)]
        leader = own.status()["leader"]
        node, other = (node for node in (1, 2, 3) if node != leader)
        assert last_use(own.node_client("iam", node), keys[1]) == NEVER
        served, refused = (aws_clients.client(own.url(node), own.region, key, "sts") for key in keys)

        served.get_caller_identity()
        # For another second, the node trusts its state although it has lost the others.
        own.kill(leader, other)
        assert error_of(refused.get_caller_identity) == "ServiceUnavailable"
        own.lose(node)
        own.start(leader, other)
        assert last_use(own.node_client("iam", other), keys[0])["ServiceName"] == "sts"


def test_acknowledged_assumptions_outlive_a_crash(tmp_path):
    with deployed(tmp_path, nodes=3) as own, concurrent.futures.ThreadPoolExecutor(8) as pool:
        iam, sts = own.node_client("iam"), own.node_client("sts")
        document = trusting(sts.get_caller_identity()["Arn"])
        roles = [iam.create_role(RoleName=f"r{n}", AssumeRolePolicyDocument=document)["Role"] for n in range(8)]
        calls = {pool.submit(sts.assume_role, RoleArn=role["Arn"], RoleSessionName="test"): role for role in roles}
        list(itertools.islice(concurrent.futures.as_completed(calls), 4))
        own.kill(1)
        assumed = [role["RoleName"] for call, role in calls.items() if not call.exception()]
        assert len(assumed) >= 4
        own.start(1)
        for name in assumed:
            assert eventually(lambda name=name: iam.get_role(RoleName=name))["Role"]["RoleLastUsed"], name


def test_a_console_sign_in_counts(tmp_path):
    with linked(tmp_path, [US]) as (us,):
        key, visitor = new_user(us, "alice"), Visitor(us.url())
        visitor.send("")
        assert visitor.post("", {"_sign-in": "1", "access-key": key[0], "secret": key[1]}).status == 303
        await_use(us.client("iam"), key, "signin", US)


def test_an_access_key_from_before_an_upgrade_may_have_been_used(tmp_path):
    name = "0.4.0-accounts"
    with killed_afterwards(unpacked(tmp_path, name, [US])) as (us,):
        before = now()
        us.start(1)
        await_newest_format(us)
        iam = us.client("iam")
        await_use(iam, us.access_key, "iam", US)
        assert await_use(iam, known_of(name)["users"]["kept"], "unknown", "unknown") > before - SECOND
        assert last_use(iam, new_user(us, "later")) == NEVER


def test_an_access_key_from_before_a_restore_may_have_been_used(tmp_path):
    with deployed(tmp_path) as own:
        iam = own.node_client("iam")
        iam.create_user(UserName="alice")
        key = session_key(iam.create_access_key(UserName="alice")["AccessKey"])
        wait_until(lambda: last_use(iam, key) == NEVER, "the tracking")
        backup = own.backup("backup")
        own.lose(1)
        before = now()
        own.restore(backup)
        own.start(1)
        await_use(iam, own.access_key, "iam", own.region)
        assert await_use(iam, key, "unknown", "unknown") > before - SECOND
