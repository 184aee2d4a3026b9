"""The changes that the migration scripts make in Meridian, and how each one is undone.

A script checks all that it can before its first change. If something fails nevertheless, or the
user interrupts the script, the changes are undone in reverse order. A request can take effect
although it fails, so its undo step is noted first, and looks at what has happened.
"""

import contextlib
import dataclasses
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
    fingerprint,
    read_alias_names,
    read_policy,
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


@dataclasses.dataclass(frozen=True)
class UndoStep:
    description: str
    run: Callable[[], object]
    # True if the earlier changes must stay when this step fails, because something needs them.
    is_essential: bool = False


class Changes:
    """Makes changes, and remembers how to undo them."""

    def __init__(self) -> None:
        self.undo_steps: list[UndoStep] = []
        self.new_keys: set[str] = set()
        self.arns_to_discard: set[str] = set()
        self.is_interrupted = False

    def on_failure(self, description: str, call: Callable[..., object], **request: object) -> None:
        self.undo_steps.append(UndoStep(description, functools.partial(call, **request)))

    def stop_if_interrupted(self) -> None:
        if self.is_interrupted:
            raise SystemExit("NOT MOVED: the script was interrupted")

    def undo(self) -> None:
        for step in reversed(self.undo_steps):
            try:
                step.run()
            except FAILURES as error:
                print(f"NOT UNDONE: couldn't {step.description}: {error}", file=sys.stderr)
                if step.is_essential:
                    print("NOT UNDONE: the rest, which the next run can finish", file=sys.stderr)
                    return

    def create_key(self, target: Meridian, source: str, request: Json) -> Json:
        """The source must have no copy yet."""
        self.stop_if_interrupted()
        self.discard_strays_on_failure(target, source)
        response = target.kms.create_key(**request)
        key: Json = response["KeyMetadata"]
        self.new_keys.add(key["KeyId"])
        self.discard_on_failure(target, key)
        if response["ResponseMetadata"]["RetryAttempts"]:
            self.discard_strays(target, source)
        return key

    def replicate_key(
        self, home: Meridian, primary: Json, target: Meridian, source: str, request: Json
    ) -> Json:
        self.stop_if_interrupted()
        request = request | {"KeyId": primary["Arn"], "ReplicaRegion": target.region}
        # The replica of an older key stays for the rerun. If it were pending deletion, that key
        # couldn't get another replica in the Region for a week.
        is_discarded_on_failure = primary["KeyId"] in self.new_keys
        if is_discarded_on_failure:
            self.discard_strays_on_failure(target, source)
        replica = home.kms.replicate_key(**request)["ReplicaKeyMetadata"]
        if is_discarded_on_failure:
            self.discard_on_failure(target, replica)
        return target.await_replica(primary["KeyId"])

    def discard_strays_on_failure(self, target: Meridian, source: str) -> None:
        description = f"look for copies of {source} in {target.region}"
        discard = functools.partial(self.discard_strays, target, source)
        # A replica in a Region that is down can only be finished if its primary stays.
        self.undo_steps.append(UndoStep(description, discard, is_essential=True))

    def discard_strays(self, target: Meridian, source: str) -> None:
        """Discards the copies from requests whose responses were lost."""
        strays = Changes()
        for key in target.find_copies(source):
            if key["Arn"] not in self.arns_to_discard:
                strays.discard_on_failure(target, key)
        strays.undo()

    def discard_on_failure(self, target: Meridian, key: Json) -> None:
        """No key can be deleted in less than a week, so the key is also made useless."""
        kms, arn = target.kms, key["Arn"]
        self.arns_to_discard.add(arn)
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
        if key_id in self.new_keys:
            record = {"target": target, "source": source, "key_id": key_id}
            self.on_failure(f"delete {name}", delete_record, **record)
        target.logs.create_log_group(logGroupName=name, tags=tags | {RECORD_TAG: source})

    def point_alias(self, target: Meridian, alias: str, old_id: str | None, new_id: str) -> None:
        self.stop_if_interrupted()
        if old_id == new_id:
            return
        restore = functools.partial(restore_alias, target, alias, old_id, new_id)
        self.undo_steps.append(UndoStep(f"restore {alias}", restore, is_essential=True))
        point = target.kms.update_alias if old_id else target.kms.create_alias
        point(AliasName=alias, TargetKeyId=new_id)

    def replace_policy(self, target: Meridian, key: Json, old: str, new: str) -> None:
        restore = functools.partial(restore_policy, target, key, old)
        description = f"restore the policy of {key['Arn']}"
        self.undo_steps.append(UndoStep(description, restore, is_essential=True))
        target.kms.put_key_policy(KeyId=key["Arn"], PolicyName="default", Policy=new)


def delete_record(target: Meridian, source: str, key_id: str) -> None:
    if key_id in target.find_records(source):
        target.logs.delete_log_group(logGroupName=RECORD_PREFIX + key_id)


def restore_alias(target: Meridian, alias: str, old_id: str | None, new_id: str) -> None:
    if alias not in read_alias_names(target.kms, new_id):
        return
    if old_id:
        target.kms.update_alias(AliasName=alias, TargetKeyId=old_id)
    else:
        target.kms.delete_alias(AliasName=alias)


def restore_policy(target: Meridian, key: Json, policy: str) -> None:
    if fingerprint(read_policy(target.kms, key)) != fingerprint(policy):
        target.kms.put_key_policy(KeyId=key["Arn"], PolicyName="default", Policy=policy)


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
