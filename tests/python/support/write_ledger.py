"""A mixed write load on one Region, with a ledger of what the Region has acknowledged."""

import concurrent.futures
import contextlib
import dataclasses
import functools
import json
import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator

import botocore.exceptions

import aws_clients
from own_deployment import OwnDeployment, eventually
from own_regions import error_of

# Changes that don't wait for the backup may be lost if they are younger than this, in seconds.
GRACE = 1.0
FAILURES = (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError)


@dataclasses.dataclass
class Entry:
    what: str
    check: Callable[[], bool]
    must_survive: bool
    at: float = dataclasses.field(default_factory=time.monotonic)


class Ledger:
    """Each change concerns a key or user of its own, so no later change overwrites it."""

    def __init__(self, own: OwnDeployment, nodes: int, seed: int) -> None:
        self.own, self.entries, self.random = own, [], random.Random(seed)
        self.writers = [own.kms(node) for node in range(1, nodes + 1)]
        self.kms, self.iam = self.writers[0], own.node_client("iam")
        self.changes = [self.create, self.rotate, self.disable, self.deny, self.revoke_grant]
        self.changes += [self.delete_access_key, self.describe, self.add_alias]

    def note(self, what: str, check: Callable[[], bool], must_survive: bool = True) -> None:
        self.entries.append(Entry(what, check, must_survive))

    def encrypt(self, kms, key: str) -> None:
        blob = kms.encrypt(KeyId=key, Plaintext=b"kept")["CiphertextBlob"]
        self.note(f"a ciphertext of {key}", lambda: self.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"kept")

    def refusal(self, key: str) -> str | None:
        return error_of(lambda: self.kms.encrypt(KeyId=key, Plaintext=b"x"))

    def create(self, kms, key: str) -> None:
        self.encrypt(kms, key)

    def rotate(self, kms, key: str) -> None:
        """Another client encrypts meanwhile, and may get the new material before the response."""
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            rotation = pool.submit(kms.rotate_key_on_demand, KeyId=key)
            while not rotation.done():
                self.encrypt(self.kms, key)
            rotation.result()
        self.encrypt(kms, key)

    def disable(self, kms, key: str) -> None:
        kms.disable_key(KeyId=key)
        self.note(f"DisableKey {key}", lambda: self.refusal(key) == "DisabledException")

    def deny(self, kms, key: str) -> None:
        policy = json.loads(kms.get_key_policy(KeyId=key)["Policy"])
        policy["Statement"].append({"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"})
        kms.put_key_policy(KeyId=key, Policy=json.dumps(policy))
        self.note(f"the Deny on {key}", lambda: self.refusal(key) == "AccessDeniedException")

    def revoke_grant(self, kms, key: str) -> None:
        grantee = "arn:aws:iam::000000000000:root"
        grant = kms.create_grant(KeyId=key, GranteePrincipal=grantee, Operations=["Decrypt"])
        kms.revoke_grant(KeyId=key, GrantId=grant["GrantId"])
        self.note(f"RevokeGrant on {key}", lambda: not self.kms.list_grants(KeyId=key)["Grants"])

    def delete_access_key(self, _kms, _key: str) -> None:
        user = self.iam.create_user(UserName=uuid.uuid4().hex)["User"]["UserName"]
        key = aws_clients.session_key(self.iam.create_access_key(UserName=user)["AccessKey"])
        self.iam.delete_access_key(UserName=user, AccessKeyId=key[0])

        def is_refused() -> bool:
            sts = aws_clients.client(self.own.url(), self.own.region, key, "sts")
            return error_of(sts.get_caller_identity) == "InvalidClientTokenId"

        self.note(f"DeleteAccessKey {key[0]}", is_refused)

    def describe(self, kms, key: str) -> None:
        kms.update_key_description(KeyId=key, Description="new")
        described = functools.partial(self.kms.describe_key, KeyId=key)
        self.note(f"the description of {key}", lambda: described()["KeyMetadata"]["Description"] == "new", False)

    def add_alias(self, kms, key: str) -> None:
        kms.create_alias(AliasName=f"alias/{key}", TargetKeyId=key)
        self.note(f"the alias of {key}", lambda: self.refusal(f"alias/{key}") is None)

    def write(self, kms, stop: threading.Event) -> None:
        while not stop.is_set():
            with contextlib.suppress(*FAILURES):
                key = kms.create_key()["KeyMetadata"]["KeyId"]
                self.note(f"CreateKey {key}", functools.partial(self.kms.describe_key, KeyId=key))
                self.random.choice(self.changes)(kms, key)

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Writes through every node during the block."""
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(self.writers)) as pool:
            writing = [pool.submit(self.write, kms, stop) for kms in self.writers]
            try:
                yield
            finally:
                stop.set()
        for writer in writing:
            writer.result()

    def losses(self, wiped_at: float) -> list[str]:
        """Returns the changes that should have survived and didn't, and starts a new page."""
        eventually(self.kms.list_keys)
        entries, self.entries = self.entries, []

        def holds(entry: Entry) -> bool:
            with contextlib.suppress(botocore.exceptions.ClientError):
                return entry.check()

        due = [entry for entry in entries if entry.must_survive or entry.at < wiped_at - GRACE]
        return [entry.what for entry in due if not holds(entry)]
