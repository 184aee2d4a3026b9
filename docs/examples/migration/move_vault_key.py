"""Moves every version of a Vault transit key to Meridian, and proves that each copy works.

Vault wraps the key material for Meridian, so this script never sees it. The only change in Vault
is a temporary key with Meridian's public wrapping key. See docs/guides/migration.md.
"""

import argparse
import dataclasses
import enum
import json
import pathlib
import sys

from migration_changes import Changes, all_or_nothing
from migration_support import (
    SOURCE_TAG,
    Json,
    Meridian,
    NotMoved,
    Report,
    StaysBehind,
    account_policy,
    as_list,
    check_alias,
    connect,
    fingerprint,
    new_parser,
    normalize,
    read_policy,
    read_policy_file,
    read_tags,
    replica_regions,
    tag_list,
)
from transit_key import TransitKey, default_alias

# A new copy has this tag until its one import begins, so that no rerun restores deleted material.
PENDING_TAG = "migration-pending"

# These policy statements do in Meridian what min_encryption_version and min_decryption_version do
# in Vault.
RETIRED: Json = {
    "Sid": "RetiredInVault",
    "Effect": "Deny",
    "Principal": "*",
    "Action": ["kms:Sign", "kms:GenerateMac", "kms:Encrypt", "kms:ReEncryptTo"],
    "Resource": "*",
}
REVOKED: Json = RETIRED | {
    "Sid": "RevokedInVault",
    "Action": ["kms:Verify", "kms:VerifyMac", "kms:Decrypt", "kms:ReEncryptFrom"],
}


def with_restrictions(policy: str, restrictions: list[Json]) -> str:
    """Replaces the statements that this script has added."""
    document = json.loads(policy)
    own = (RETIRED["Sid"], REVOKED["Sid"])
    others = [it for it in as_list(document["Statement"]) if it.get("Sid") not in own]
    return json.dumps(document | {"Statement": others + restrictions})


def restrictions_in(policy: str) -> list[Json]:
    statements = [normalize(it) for it in as_list(json.loads(policy)["Statement"])]
    return [it for it in (RETIRED, REVOKED) if normalize(it) in statements]


def is_default_policy(policy: str, account: str) -> bool:
    statement = normalize(json.loads(policy))["Statement"]
    default = normalize(json.loads(account_policy(account, "kms:*")))["Statement"]
    return isinstance(statement, dict) and statement | {"Sid": ""} == default | {"Sid": ""}


class Step(enum.Enum):
    """What the checks have decided for a copy."""

    CREATE = enum.auto()
    FINISH_IMPORT = enum.auto()
    KEEP_VERIFIED = enum.auto()
    KEEP_RETIRED = enum.auto()
    LEAVE_BEHIND = enum.auto()


@dataclasses.dataclass
class Copy:
    """One version of the transit key in one Region. `key` is empty until the copy exists."""

    target: Meridian
    version: int
    key: Json
    policy: str
    step: Step = Step.LEAVE_BEHIND
    reason_to_stay: str = ""

    @property
    def key_id(self) -> str:
        return str(self.key.get("KeyId", ""))


class Move:
    """The move of one transit key. Only `carry_out` and the steps below it change anything."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.transit = TransitKey(options)
        self.alias: str = options.alias or default_alias(self.transit.name)
        self.policy = read_policy_file(options.policy) if options.policy else None
        self.regions = list(dict.fromkeys([options.region, *options.replica_regions]))
        self.targets = [Meridian(options, region) for region in self.regions]
        self.home = self.targets[0]
        self.caller: Json = connect("sts", *self.home.place).get_caller_identity()
        self.aliases = {target: target.read_aliases() for target in self.targets}
        versions = range(1, self.transit.latest + 1)
        self.copies = [self.find(target, it) for target in self.targets for it in versions]
        # True once Vault has confirmed that an earlier run's copy comes from this very key.
        self.is_same_source = False

    def find(self, target: Meridian, version: int) -> Copy:
        key = target.find_copy(self.transit.source(version))
        return Copy(target, version, key or {}, read_policy(target.kms, key) if key else "")

    def primary_of(self, copy: Copy) -> Copy:
        return self.copies[copy.version - 1]

    def version_alias(self, copy: Copy) -> str:
        return f"{self.alias}/v{copy.version}"

    def with_step(self, *steps: Step) -> list[Copy]:
        return [copy for copy in self.copies if copy.step in steps]

    def moving(self) -> list[Copy]:
        return [copy for copy in self.copies if copy.step is not Step.LEAVE_BEHIND]

    def restrictions_in_vault(self, version: int) -> list[Json]:
        if self.transit.is_revoked(version):
            return [RETIRED, REVOKED]
        return [RETIRED] if self.transit.is_retired(version) else []

    def lacks_restrictions(self, copy: Copy) -> bool:
        needed = self.restrictions_in_vault(copy.version) if copy.key else []
        return any(statement not in restrictions_in(copy.policy) for statement in needed)

    def check(self) -> None:
        for copy in self.copies:
            try:
                copy.step = self.choose_step(copy)
            except StaysBehind as reason:
                copy.reason_to_stay = str(reason)
        self.check_aliases()
        for copy in filter(self.lacks_restrictions, self.copies):
            self.check_may_restrict(copy)
        if self.with_step(Step.CREATE):
            self.check_policy_flag()
        if self.with_step(Step.CREATE) or any(map(self.lacks_restrictions, self.copies)):
            self.check_regions_flag()
        # This comes last, so that nobody makes a key exportable that can't move anyway.
        if self.with_step(Step.CREATE, Step.FINISH_IMPORT):
            self.transit.check_can_export()

    def choose_step(self, copy: Copy) -> Step:
        if copy.key and copy.key_id != self.primary_of(copy).key_id:
            # The primary's deletion explains the difference, and leaves this version behind.
            self.home.check_never_deleted(self.transit.source(copy.version))
            raise NotMoved(
                f"the copy {copy.key_id} of v{copy.version} in {copy.target.region} "
                "belongs to another key; start over here too"
            )
        step = self.check_existing(copy) if copy.key else Step.CREATE
        if step in (Step.CREATE, Step.FINISH_IMPORT):
            self.check_may_import(copy)
        return step

    def check_existing(self, copy: Copy) -> Step:
        """Verifies a copy that an earlier run has made."""
        kms, state = copy.target.kms, copy.key["KeyState"]
        restrictions = restrictions_in(copy.policy)
        # Only the user may lift a restriction, because the key in Vault may have been replaced.
        for statement in restrictions:
            if statement not in self.restrictions_in_vault(copy.version):
                raise StaysBehind(
                    f"Vault allows more than its copy {copy.key_id}. If you want the same, "
                    f"remove the statement {statement['Sid']} from the key policy"
                )
        has_alias = self.aliases[copy.target].get(self.version_alias(copy)) == copy.key_id
        # A copy gets its alias and its restrictions only after it has been verified.
        if self.transit.is_retired(copy.version) and (has_alias or restrictions):
            if not restrictions:
                self.check_before_retiring(copy)
            return Step.KEEP_RETIRED
        if self.policy and not self.has_requested_policy(copy):
            raise NotMoved(f"the copy {copy.key_id} of v{copy.version} has a different policy")
        if state in ("Creating", "PendingImport") and PENDING_TAG in read_tags(kms, copy.key):
            return Step.FINISH_IMPORT
        if state != "Enabled":
            raise StaysBehind(f"its copy {copy.key_id} may have been revoked; it's {state}")
        if self.transit.is_revoked(copy.version):
            raise StaysBehind("Vault can't verify a version below min_decryption_version")
        self.transit.check_same_key(kms, copy.key_id, copy.version)
        self.is_same_source = True
        return Step.KEEP_VERIFIED

    def check_before_retiring(self, copy: Copy) -> None:
        """Keeps another Vault's key of the same name from retiring a copy that is in use."""
        if self.transit.is_revoked(copy.version) or not copy.key["Enabled"]:
            return
        kms = copy.target.kms
        try:
            self.transit.check_same_key(kms, copy.key_id, copy.version)
            self.is_same_source = True
        except kms.exceptions.ClientError as error:
            # The user may already have blocked the copy.
            if error.response["Error"]["Code"] != "AccessDeniedException":
                raise

    def check_may_restrict(self, copy: Copy) -> None:
        """Keeps a restriction from stopping applications by mistake."""
        if not copy.key["Enabled"]:
            return
        # Vault can't check a revoked version, and another Vault may have a key of the same name.
        if self.transit.is_revoked(copy.version) and not self.is_same_source:
            raise NotMoved(
                f"Vault can't confirm that {copy.key_id} is a copy of its revoked v{copy.version}. "
                "If it is, disable that copy, or lower min_decryption_version for one run"
            )
        latest = [it for it in self.copies if it.target is copy.target][-1]
        keeps_main_alias = self.aliases[copy.target].get(self.alias) == copy.key_id
        if keeps_main_alias and latest.step is Step.LEAVE_BEHIND:
            raise NotMoved(
                f"{self.alias} would stop working, because v{copy.version} is retired and "
                f"v{latest.version} stays behind: {latest.reason_to_stay}. "
                f"Start over with v{latest.version}, or delete the alias"
            )

    def check_may_import(self, copy: Copy) -> None:
        """Keeps an import from bringing back a version that was revoked on either side."""
        if self.transit.is_revoked(copy.version):
            raise StaysBehind("Vault doesn't export versions below min_decryption_version")
        if not copy.key:
            copy.target.check_never_deleted(self.transit.source(copy.version))
        primary = self.primary_of(copy)
        if copy is primary or primary.step is Step.CREATE:
            return
        is_enabled = primary.step is not Step.LEAVE_BEHIND and primary.key["Enabled"]
        if not is_enabled and primary.step is not Step.FINISH_IMPORT:
            raise StaysBehind(f"it has no enabled copy in {self.home.region}")
        if not self.has_requested_policy(primary):
            raise StaysBehind(f"its copy in {self.home.region} has a different policy")
        if not primary.key["MultiRegion"]:
            raise NotMoved(f"the copy of v{copy.version} was created without --replica-regions")

    def check_aliases(self) -> None:
        for copy in self.moving():
            aliases = self.aliases[copy.target]
            check_alias(self.version_alias(copy), aliases, [copy.key_id])
            # After a rotation in Vault, the main alias still points to an older version.
            versions = [it.key_id for it in self.copies if it.target is copy.target]
            check_alias(self.alias, aliases, versions)

    def has_requested_policy(self, copy: Copy) -> bool:
        policy = with_restrictions(copy.policy, [])
        if self.policy:
            return fingerprint(policy) == fingerprint(with_restrictions(self.policy, []))
        return is_default_policy(policy, self.caller["Account"])

    def check_policy_flag(self) -> None:
        """Keeps a new copy from getting less protection than the existing ones have."""
        existing = [copy for copy in self.copies if copy.key]
        models = [copy for copy in existing if not self.transit.is_retired(copy.version)]
        # The user may have blocked a retired copy, so it can only show that --policy is missing.
        if not models and not self.policy:
            models = existing
        for copy in models:
            if not self.has_requested_policy(copy):
                raise NotMoved(
                    f"the earlier copy {copy.key['Arn']} has a different policy; "
                    "pass --policy with the policy that versions in use should have"
                )

    def check_regions_flag(self) -> None:
        """A new version or a new restriction must reach every Region that has the key."""
        for copy in self.copies:
            primary = copy.key.get("MultiRegionConfiguration", {}).get("PrimaryKey")
            regions = replica_regions(copy.key) | ({primary["Region"]} if primary else set())
            if missing := ",".join(sorted(regions - set(self.regions))):
                raise NotMoved(f"earlier copies have replicas; add {missing} to --replica-regions")

    def carry_out(self, changes: Changes) -> None:
        # The latest version gets the policy file as it is, so Meridian checks that first. Within a
        # version, the primary stays first, because it needs its material before it can replicate.
        for copy in sorted(self.copies, key=lambda it: -it.version):
            if copy.step is Step.CREATE:
                self.create(changes, copy)
            if copy.key:
                changes.record_copy(copy.target, self.transit.source(copy.version), copy.key_id, {})
            if copy.step in (Step.CREATE, Step.FINISH_IMPORT):
                self.import_material(changes, copy)
                self.transit.check_same_key(copy.target.kms, copy.key_id, copy.version)
        # The main alias leaves a version before that version stops signing.
        for copy in self.moving():
            self.add_aliases(changes, copy)
        for copy in filter(self.lacks_restrictions, self.copies):
            self.restrict(changes, copy)

    def create(self, changes: Changes, copy: Copy) -> None:
        source = self.transit.source(copy.version)
        request: Json = {"Tags": tag_list({SOURCE_TAG: source, PENDING_TAG: "true"})}
        if self.transit.is_retired(copy.version):
            # Only this script may use the copy until it has been verified.
            exception = {"Condition": {"StringNotEquals": {"aws:userid": self.caller["UserId"]}}}
            policy = self.policy or account_policy(self.caller["Account"], "kms:*")
            request["Policy"] = with_restrictions(policy, [RETIRED | exception])
        elif self.policy:
            request["Policy"] = self.policy
        if copy.target is self.home:
            request |= {"KeySpec": self.transit.spec, "KeyUsage": self.transit.usage}
            request |= {"Origin": "EXTERNAL", "MultiRegion": len(self.regions) > 1}
            copy.key = changes.create_key(self.home, source, request)
        else:
            primary = self.primary_of(copy).key
            copy.key = changes.replicate_key(self.home, primary, copy.target, source, request)
        copy.policy = read_policy(copy.target.kms, copy.key)

    def import_material(self, changes: Changes, copy: Copy) -> None:
        changes.stop_if_interrupted()
        kms, arn = copy.target.kms, copy.target.await_replica(copy.key_id)["Arn"]
        parameters = kms.get_parameters_for_import(
            KeyId=arn, WrappingAlgorithm="RSA_AES_KEY_WRAP_SHA_256", WrappingKeySpec="RSA_3072"
        )
        wrapped = self.transit.export(copy.version, copy.key_id, parameters["PublicKey"])
        kms.untag_resource(KeyId=arn, TagKeys=[PENDING_TAG])
        # A copy that a failure doesn't discard goes back to waiting for its material.
        if copy.key_id not in changes.new_keys:
            pending = tag_list({PENDING_TAG: "true"})
            changes.on_failure(f"tag {arn}", kms.tag_resource, KeyId=arn, Tags=pending)
            changes.on_failure(
                f"delete the material of {arn}", kms.delete_imported_key_material, KeyId=arn
            )
        kms.import_key_material(
            KeyId=arn,
            ImportToken=parameters["ImportToken"],
            EncryptedKeyMaterial=wrapped,
            ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
        )

    def add_aliases(self, changes: Changes, copy: Copy) -> None:
        if copy.step is Step.KEEP_RETIRED and not copy.key["Enabled"]:
            return
        names = [self.version_alias(copy)]
        if copy.version == self.transit.latest:
            names.append(self.alias)
        for name in names:
            changes.point_alias(copy.target, name, self.aliases[copy.target].get(name), copy.key_id)

    def restrict(self, changes: Changes, copy: Copy) -> None:
        """Denies what Vault denies, even for a copy that stays disabled for now."""
        policy = with_restrictions(copy.policy, self.restrictions_in_vault(copy.version))
        changes.replace_policy(copy.target, copy.key, copy.policy, policy)

    def print_results(self, report: Report) -> None:
        name, first = self.transit.name, self.transit.first_untrimmed
        if first > 1:
            print(f"Vault has already trimmed the versions before v{first}.")
        for copy in self.copies:
            version = copy.version
            if version < first:
                continue
            if copy.step is Step.LEAVE_BEHIND:
                report.problem(f"{name} v{version} in {copy.target.region}", copy.reason_to_stay)
                continue
            if copy.step is Step.KEEP_RETIRED:
                print(f"Already moved the retired {name} v{version}: {copy.key['Arn']}")
            else:
                print(self.transit.describe_success(version, copy.key["Arn"]))
            if self.transit.is_revoked(version):
                print(f"Vault has revoked v{version}, so its copy doesn't verify or decrypt.")
            elif self.transit.is_retired(version):
                print(f"Vault has retired v{version}, so its copy only verifies or decrypts.")
            elif version == self.transit.latest:
                print(f"{self.alias} points to v{version} in {copy.target.region}.")


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("key", help="name of the transit key")
    parser.add_argument("--vault-address", required=True, metavar="URL")
    parser.add_argument("--vault-mount", default="transit")
    parser.add_argument("--alias", help="alias of the latest version (default: alias/KEY)")
    parser.add_argument("--policy", type=pathlib.Path, help="key policy for new keys")
    parser.add_argument("--rsa-usage", choices=["SIGN_VERIFY", "ENCRYPT_DECRYPT"])
    parser.add_argument("--hmac-bits", type=int, choices=[224, 256, 384, 512], default=256)
    parser.add_argument("--replica-regions", type=lambda text: text.split(","), default=[])
    options = parser.parse_args()
    report = Report()
    with report.attempt(options.key):
        move = Move(options)
        move.check()
        with all_or_nothing() as changes:
            move.carry_out(changes)
        move.print_results(report)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
