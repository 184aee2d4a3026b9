"""Once a call that takes access away has returned, no node of the Region honors the old access.

The tests suspend a node, and leave requests in its sockets. It reads them as soon as it continues,
along with the heartbeats that it has missed.
"""

import contextlib
import json
import signal
import statistics
import threading
import time

import pytest

from own_deployment import deployed, eventually
from processes import wait_until
from signed_calls import CONSOLE, OK, Caller

NODES = (1, 2, 3)
LEASE_SECONDS = 1
#: Node 3 has a longer `max_staleness_ms` than the others.
PATIENT = 3


class Region:
    def __init__(self, own):
        self.own = own
        self.account = own.node_client("sts").get_caller_identity()["Account"]

    def on(self, node, key=None):
        return Caller(self.own.url(node), self.account, key or self.own.access_key)

    def lead(self, node):
        def leads():
            if self.own.status(node)["leader"] == node:
                return True
            with contextlib.suppress(AssertionError):
                self.own.command("member", "transfer-leader", f"--to={node}", node=node)
            return False

        wait_until(leads, f"node {node} to lead")

    def signal(self, node, number):
        self.own.processes[node].send_signal(number)

    @contextlib.contextmanager
    def paused(self, node, seconds=60):
        """Suspends a node until the block ends, or for at most this long."""
        timer = threading.Timer(seconds, self.signal, (node, signal.SIGCONT))
        self.signal(node, signal.SIGSTOP)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            self.signal(node, signal.SIGCONT)


@pytest.fixture(scope="module")
def region(tmp_path_factory):
    with deployed(tmp_path_factory.mktemp("region"), len(NODES), start=False) as own:
        own.configure("[consistency]\nmax_staleness_ms = 3000", PATIENT)
        own.start(*NODES)
        yield Region(own)


def encryption(caller, key):
    return caller.sign("kms", "Encrypt", KeyId=key, Plaintext=b"x")


def succeed(*calls):
    """Sends the calls again while a busy machine makes them fail."""
    for call in calls:
        wait_until(lambda call=call: call.send().is_one_of(OK), f"{call.operation} to succeed")


def assert_refused(connection, what):
    with contextlib.closing(connection):
        assert connection.getresponse().status != 200, f"the old access was honored: {what}"


@pytest.mark.parametrize("rounds", [200, pytest.param(10_000, marks=pytest.mark.long)])
def test_no_node_uses_a_disabled_key(region, rounds):
    region.lead(1)
    key = region.on(1).new_key()
    for number in range(rounds):
        caller = region.on(1 if number % 3 else 3)
        uses = [encryption(region.on(node), key) for node in NODES]
        succeed(caller.sign("kms", "EnableKey", KeyId=key), *uses)

        # Usually node 2 is only slow. Now and then it is gone for longer than its lease.
        with region.paused(2, 60 if number % 200 == 100 else 0.002 * (number % 16)):
            succeed(caller.sign("kms", "DisableKey", KeyId=key))
            pending = [use.begin() for use in uses]
        for node, connection in zip(NODES, pending, strict=True):
            assert_refused(connection, f"round {number} on node {node}")


def denial(**elements):
    statement = {"Effect": "Deny", "Action": "*", "Resource": "*"} | elements
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    return {"PolicyName": "denial", "PolicyDocument": document}


def revocations(region, node, name):
    """Yields names, with a call to `node` that works, and a function after which it must not."""
    admin, there = region.on(1), region.on(node)

    def calling(service, operation, **members):
        return lambda: succeed(admin.sign(service, operation, **members))

    def user(suffix):
        return region.on(node, admin.new_user(f"{name}-{suffix}").key)

    def session():
        issued = admin.call("sts", "GetSessionToken")["Credentials"]
        return region.on(
            node, [issued[it] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        )

    def key_with(*statements):
        root = {"AWS": f"arn:aws:iam::{region.account}:root"}
        allow = {"Effect": "Allow", "Principal": root, "Action": "kms:*", "Resource": "*"}
        return admin.new_key(Policy=json.dumps({"Statement": [allow, *statements]}))

    key = admin.new_key()
    deletion = calling("kms", "ScheduleKeyDeletion", KeyId=key)
    yield "ScheduleKeyDeletion", encryption(there, key), deletion

    key, tags = admin.new_key(), [{"TagKey": "locked", "TagValue": "yes"}]
    use = encryption(user("tags"), key)
    if_locked = denial(Condition={"StringEquals": {"aws:ResourceTag/locked": "yes"}})
    admin.call("iam", "PutUserPolicy", UserName=f"{name}-tags", **if_locked)
    yield "TagResource", use, calling("kms", "TagResource", KeyId=key, Tags=tags)

    deny = {"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"}
    alias, denying = f"alias/{name}", key_with(deny)
    admin.call("kms", "CreateAlias", AliasName=alias, TargetKeyId=admin.new_key())
    move = calling("kms", "UpdateAlias", AliasName=alias, TargetKeyId=denying)
    yield "UpdateAlias", encryption(there, alias), move

    key = admin.new_key()
    policy = admin.call("kms", "GetKeyPolicy", KeyId=denying)["Policy"]
    yield (
        "PutKeyPolicy",
        encryption(there, key),
        calling("kms", "PutKeyPolicy", KeyId=key, Policy=policy),
    )

    key = admin.new_key()
    forbid = calling("iam", "PutUserPolicy", UserName=f"{name}-denied", **denial())
    yield "PutUserPolicy", encryption(user("denied"), key), forbid

    for number, (service, operation) in enumerate(
        [("sts", "GetCallerIdentity"), ("cloudwatch", "ListMetrics"), (CONSOLE, "DescribeCaller")]
    ):
        caller = user(number)
        deletion = calling(
            "iam", "DeleteAccessKey", UserName=f"{name}-{number}", AccessKeyId=caller.key[0]
        )
        yield f"DeleteAccessKey before {operation}", caller.sign(service, operation), deletion

    def operating(*command):
        return lambda: region.own.command("region", *command, "--yes")

    command = {"slow": "renew-session-keys", "gone": "end-sessions"}[name]
    yield command, encryption(session(), key), operating(command, "--region=us-east-1")


def test_a_slow_node_honors_no_revoked_access(region):
    region.lead(1)
    for name, use, revoke in revocations(region, 2, "slow"):
        succeed(use)
        with region.paused(2, 0.2):
            revoke()
            pending = use.begin()
        assert_refused(pending, name)


def test_a_paused_node_honors_no_revoked_access(region):
    region.lead(1)
    cases = list(revocations(region, 2, "gone"))
    succeed(*(use for _, use, _ in cases))
    seconds = []
    with region.paused(2):
        for _, _, revoke in cases:
            began = time.monotonic()
            revoke()
            seconds.append(time.monotonic() - began)
        pending = {name: use.begin() for name, use, _ in cases}
    for name, connection in pending.items():
        assert_refused(connection, name)
    assert statistics.median(seconds) < LEASE_SECONDS / 2, "only the first call may wait for it"


def test_a_new_leader_waits_for_the_lease_of_the_paused_one(region):
    region.lead(PATIENT)
    key = region.on(1).new_key()
    use = encryption(region.on(PATIENT), key)
    succeed(use)
    with region.paused(PATIENT):
        eventually(lambda: region.own.kms(1).disable_key(KeyId=key))
        pending = use.begin()
    assert_refused(pending, "on the former leader")


def test_nodes_that_have_all_restarted_wait_for_the_longer_lease_of_a_paused_one(tmp_path):
    with deployed(tmp_path, len(NODES), start=False) as own:
        own.configure("[consistency]\nmax_staleness_ms = 6000", PATIENT)
        own.start(*NODES)
        region = Region(own)
        region.lead(1)
        key = region.on(1).new_key()
        use = encryption(region.on(PATIENT), key)
        succeed(use)
        with region.paused(PATIENT):
            own.kill(1, 2)
            own.start(1, 2)
            succeed(region.on(1).sign("kms", "DisableKey", KeyId=key))
            pending = use.begin()
        assert_refused(pending, "on the node with the longer lease")


def test_a_retry_that_finds_the_change_made_waits_too(region):
    region.lead(1)
    admin = region.on(1)
    admin.call("kms", "CreateAlias", AliasName="alias/retried", TargetKeyId=admin.new_key())
    use = encryption(region.on(PATIENT), "alias/retried")
    succeed(use)
    deletion = admin.sign("kms", "DeleteAlias", AliasName="alias/retried")
    lookup = admin.sign("kms", "DescribeKey", KeyId="alias/retried")
    with region.paused(PATIENT), contextlib.closing(deletion.begin()):
        wait_until(lambda: lookup.send().is_one_of("NotFound"), "the first attempt")
        deletion.expect("NotFound")
        pending = use.begin()
    assert_refused(pending, "after the retry")
