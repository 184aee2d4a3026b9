"""The changes that the migration scripts make in Meridian, and how each one is undone.

A script checks all that it can before its first change. If something fails nevertheless, or the
user interrupts the script, the changes are undone in reverse order.
"""

import contextlib
import functools
import signal
import sys
from collections.abc import Callable, Iterator

from migration_support import (
    FAILURES,
    RECORD_PREFIX,
    RECORD_TAG,
    SOURCE_TAG,
    Json,
    Meridian,
    account_policy,
)

# Nobody can use a discarded key, but administrators can still inspect and delete it.
DISCARDED_KEY_ACTIONS = [
    "kms:CancelKeyDeletion",
    "kms:Delete*",
    "kms:DescribeKey",
    "kms:GetKey*",
    "kms:List*",
    "kms:PutKeyPolicy",
    "kms:ScheduleKeyDeletion",
    "kms:UntagResource",
]
STOP_SIGNALS = [it for it in signal.Signals if it.name in ("SIGINT", "SIGTERM", "SIGHUP")]


class Changes:
    """Makes changes, and remembers how to undo them."""

    def __init__(self) -> None:
        self.undo_steps: list[tuple[str, Callable[[], object]]] = []
        self.new_keys: set[str] = set()
        self.is_interrupted = False

    def on_failure(self, description: str, call: Callable[..., object], **request: object) -> None:
        self.undo_steps.append((description, functools.partial(call, **request)))

    def stop_if_interrupted(self) -> None:
        if self.is_interrupted:
            raise SystemExit("NOT MOVED: the script was interrupted")

    def undo(self) -> None:
        for description, step in reversed(self.undo_steps):
            try:
                step()
            except FAILURES as error:
                print(f"NOT UNDONE: couldn't {description}: {error}", file=sys.stderr)

    def create_key(self, target: Meridian, request: Json) -> Json:
        self.stop_if_interrupted()
        key: Json = target.kms.create_key(**request)["KeyMetadata"]
        self.new_keys.add(key["KeyId"])
        self.discard_on_failure(target, key)
        return key

    def replicate_key(self, home: Meridian, primary: Json, target: Meridian, request: Json) -> Json:
        self.stop_if_interrupted()
        request = request | {"KeyId": primary["Arn"], "ReplicaRegion": target.region}
        replica = home.kms.replicate_key(**request)["ReplicaKeyMetadata"]
        # The replica of an older key stays for the rerun. If it were pending deletion, that key
        # couldn't get another replica in the Region for a week.
        if primary["KeyId"] in self.new_keys:
            self.discard_on_failure(target, replica)
        return target.await_replica(primary["KeyId"])

    def discard_on_failure(self, target: Meridian, key: Json) -> None:
        """No key can be deleted in less than a week, so the key is also made useless."""
        kms, arn = target.kms, key["Arn"]
        on_failure = functools.partial(self.on_failure, KeyId=arn)
        # These steps run from last to first. The policy begins, because it may deny the others.
        on_failure(f"delete {arn}", kms.schedule_key_deletion, PendingWindowInDays=7)
        on_failure(f"untag {arn}", kms.untag_resource, TagKeys=[SOURCE_TAG])
        if key["Origin"] == "EXTERNAL":
            on_failure(f"delete the material of {arn}", kms.delete_imported_key_material)
        policy = account_policy(key["AWSAccountId"], DISCARDED_KEY_ACTIONS)
        on_failure(f"block {arn}", kms.put_key_policy, PolicyName="default", Policy=policy)

    def record_copy(self, target: Meridian, source: str, key_id: str, tags: dict[str, str]) -> None:
        """Lets later runs know about the copy even after its deletion."""
        if key_id in target.find_records(source):
            return
        name = RECORD_PREFIX + key_id
        target.logs.create_log_group(logGroupName=name, tags=tags | {RECORD_TAG: source})
        if key_id in self.new_keys:
            self.on_failure(f"delete {name}", target.logs.delete_log_group, logGroupName=name)

    def point_alias(self, target: Meridian, alias: str, old_id: str | None, new_id: str) -> None:
        self.stop_if_interrupted()
        kms = target.kms
        if old_id is None:
            kms.create_alias(AliasName=alias, TargetKeyId=new_id)
            self.on_failure(f"delete {alias}", kms.delete_alias, AliasName=alias)
        elif old_id != new_id:
            kms.update_alias(AliasName=alias, TargetKeyId=new_id)
            self.on_failure(
                f"point {alias} to {old_id}", kms.update_alias, AliasName=alias, TargetKeyId=old_id
            )


@contextlib.contextmanager
def all_or_nothing() -> Iterator[Changes]:
    changes = Changes()

    # Stopping in the middle of a request would leave a change that nobody knows about.
    def stop_before_next_change(*_: object) -> None:
        changes.is_interrupted = True

    # A signal that is ignored, as under nohup, stays ignored.
    numbers = [it for it in STOP_SIGNALS if signal.getsignal(it) != signal.SIG_IGN]
    handlers = {number: signal.signal(number, stop_before_next_change) for number in numbers}
    try:
        yield changes
        changes.stop_if_interrupted()
    except BaseException:
        changes.undo()
        changes.stop_if_interrupted()
        raise
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
