"""Recreates AWS KMS keys in Meridian with their settings, policies, tags and aliases.

The copies have NEW KEY MATERIAL and can't decrypt your existing ciphertexts. The script only
reads from AWS. A rerun reports changed policies and tags, but never overwrites them.
See docs/guides/migration.md.
"""

import argparse
import hashlib
import json
import pathlib
import re
import sys
from collections.abc import Iterator

from migration_changes import Changes, all_or_nothing
from migration_support import (
    CHECK_MESSAGE,
    EXPIRY_TAG,
    MATERIAL_TAG,
    SOURCE_TAG,
    Client,
    Json,
    Meridian,
    NotMoved,
    Report,
    as_list,
    check_alias,
    connect,
    fingerprint,
    list_all,
    new_parser,
    read_alias_names,
    read_policy,
    read_policy_file,
    read_tags,
    replica_regions,
    tag_list,
)

# Condition keys that depend only on the request, or on names and settings that the copy keeps.
# Any other key may have a different value in Meridian, or none, which could switch off a Deny.
PORTABLE_CONDITION = re.compile(
    r"aws:(PrincipalArn|PrincipalAccount|RequestedRegion|SecureTransport|CurrentTime)"
    r"|kms:(EncryptionContext:.+|EncryptionContextKeys|CallerAccount|KeySpec|KeyUsage|KeyOrigin"
    r"|(Encryption|Signing|Mac|KeyAgreement)Algorithm|MessageType|GrantOperations"
    r"|GrantConstraintType|ScheduleKeyDeletionPendingWindowInDays)",
    re.IGNORECASE,
)
# Key ARNs, the unique IDs of users and roles, and policy variables.
CHANGING_VALUE = re.compile(r':key/[^"]*|\b(?:AIDA|AROA)[A-Z0-9]{12,}|\$\{[^}]*\}')


def parts_to_review(policy: str) -> Iterator[str]:
    """Yields the parts of a key policy that may mean something else in Meridian."""
    document = json.loads(policy)
    yield from CHANGING_VALUE.findall(json.dumps(document))
    for statement in as_list(document["Statement"]):
        if as_list(statement.get("Resource")) != ["*"]:
            yield 'a Resource other than "*"'
        for conditions in statement.get("Condition", {}).values():
            yield from (name for name in conditions if not PORTABLE_CONDITION.fullmatch(name))


def read_rotation_days(kms: Client, key: Json) -> int | None:
    if (key["KeySpec"], key["Origin"]) != ("SYMMETRIC_DEFAULT", "AWS_KMS"):
        return None
    status = kms.get_key_rotation_status(KeyId=key["Arn"])
    return status.get("RotationPeriodInDays", 365) if status["KeyRotationEnabled"] else None


def is_replica(key: Json) -> bool:
    return bool(key.get("MultiRegionConfiguration", {}).get("MultiRegionKeyType") == "REPLICA")


class Copier:
    """Copies keys from one Region of an AWS account to the same Region and account in Meridian."""

    def __init__(self, options: argparse.Namespace, report: Report) -> None:
        self.options, self.report = options, report
        self.aws = connect("kms", options.aws_profile, options.aws_endpoint, options.region)
        self.target = Meridian(options, options.region)
        self.account = connect("sts", *self.target.place).get_caller_identity()["Account"]

    def copy_all(self) -> None:
        arns = [key["KeyArn"] for key in list_all(self.aws, "list_keys", "Keys")]
        if {key["KeyArn"] for key in list_all(self.target.kms, "list_keys", "Keys")} & set(arns):
            raise NotMoved("both endpoints have the same keys, so they must be the same service")
        for name in self.options.keys or arns:
            with self.report.attempt(name):
                self.copy(self.aws.describe_key(KeyId=name)["KeyMetadata"])

    def copy(self, key: Json) -> None:
        self.check_copyable(key)
        # Read everything first, so that a missing permission can't leave an incomplete copy.
        policy = self.choose_policy(key)
        days = read_rotation_days(self.aws, key)
        aliases = read_alias_names(self.aws, key["Arn"])
        material = self.describe_material(key)
        tags = read_tags(self.aws, key) | {SOURCE_TAG: key["Arn"]}
        for name in [name for name in tags if name.lower().startswith("aws:")]:
            self.report.problem(key["Arn"], f"the tag {name}, which only AWS can set")
            del tags[name]
        for grant in list_all(self.aws, "list_grants", "Grants", KeyId=key["Arn"]):
            grantee = grant.get("GranteePrincipal") or grant.get("GranteeServicePrincipal")
            self.report.problem(key["Arn"], f"the grant {grant['GrantId']} for {grantee}")

        copy = self.target.find_copy(key["Arn"])
        if copy:
            self.check_copy(copy, policy, tags, material)
        else:
            self.target.check_never_deleted(key["Arn"])
        existing = self.target.read_aliases()
        for alias in aliases:
            check_alias(alias, existing, [copy["KeyId"]] if copy else [])

        with all_or_nothing() as changes:
            copy = copy or self.create(changes, key, policy, tags)
            changes.record_copy(self.target, key["Arn"], copy["KeyId"], material)
            if days and not is_replica(copy) and read_rotation_days(self.target.kms, copy) != days:
                self.target.kms.enable_key_rotation(KeyId=copy["Arn"], RotationPeriodInDays=days)
            for alias in sorted(aliases):
                changes.point_alias(self.target, alias, existing.get(alias), copy["KeyId"])
        print(f"{key['Arn']} -> {copy['Arn']}")
        self.report_remaining_work(key, copy, aliases)

    def describe_material(self, key: Json) -> dict[str, str]:
        """Returns what import_key_material.py needs to know about imported material."""
        material = {EXPIRY_TAG: key["ValidTo"].isoformat()} if "ValidTo" in key else {}
        if key["Origin"] == "EXTERNAL" and key["KeySpec"] != "SYMMETRIC_DEFAULT":
            material[MATERIAL_TAG] = material_check(self.aws, key)
        return material

    def check_copy(
        self, copy: Json, policy: str, tags: dict[str, str], material: dict[str, str]
    ) -> None:
        """Keeps aliases from leading applications to a copy that is revoked or different."""
        kms = self.target.kms
        if copy["KeyState"] not in ("Enabled", "PendingImport"):
            raise NotMoved(f"the state of its copy is {copy['KeyState']}")
        if fingerprint(read_policy(kms, copy)) != fingerprint(policy):
            raise NotMoved(f"its copy {copy['KeyId']} has a different policy")
        if read_tags(kms, copy) != tags:
            raise NotMoved(f"its copy {copy['KeyId']} has different tags")
        is_comparable = MATERIAL_TAG in material and copy["Enabled"]
        if is_comparable and material_check(kms, copy) != material[MATERIAL_TAG]:
            raise NotMoved(f"its copy {copy['KeyId']} has different key material")

    def report_remaining_work(self, key: Json, copy: Json, aliases: set[str]) -> None:
        # An IAM policy may grant access by alias.
        for alias in sorted(read_alias_names(self.target.kms, copy["Arn"]) - aliases):
            self.report.problem(key["Arn"], f"only its copy has {alias}")
        for region in sorted(replica_regions(key) - replica_regions(copy) - {self.target.region}):
            self.report.problem(key["Arn"], f"its replica; run the script for {region} too")
        if copy["KeyState"] == "PendingImport":
            raise NotMoved(f"its key material; run import_key_material.py for {copy['KeyId']}")
        if key.get("ValidTo") != copy.get("ValidTo"):
            raise NotMoved(f"the expiry of its key material, {key.get('ValidTo', 'never')}")

    def check_copyable(self, key: Json) -> None:
        if key["AWSAccountId"] != self.account:
            raise NotMoved(f"its policy would mean something else in account {self.account}")
        if key["KeyManager"] != "CUSTOMER":
            raise NotMoved("it's an AWS managed key")
        if key["KeyState"] != "Enabled":
            raise NotMoved(f"its state is {key['KeyState']}, and only enabled keys are copied")
        if key["Origin"] not in ("AWS_KMS", "EXTERNAL"):
            raise NotMoved("it's in a custom key store")
        is_replaced = key["Origin"] == "AWS_KMS" and key["KeySpec"] != "SYMMETRIC_DEFAULT"
        if is_replaced and not self.options.accept_new_material:
            raise NotMoved(
                "a copy would have a different public key or produce different MACs. "
                "Pass --accept-new-material if you can live with that"
            )

    def choose_policy(self, key: Json) -> str:
        policy = read_policy(self.aws, key)
        # The name changes with the policy on AWS, so an old review can't hide a new statement.
        name = f"{key['KeyId']}.{fingerprint(policy)[:12]}.json"
        reviewed: pathlib.Path = self.options.reviewed_policies / name
        if reviewed.exists():
            policy = read_policy_file(reviewed)
            if key["KeyId"] in policy:
                raise NotMoved(f'{reviewed} still names the AWS key; use "Resource": "*"')
        elif parts := sorted(set(parts_to_review(policy))):
            raise NotMoved(
                f"its policy uses {', '.join(parts)}, which may mean something else in Meridian. "
                f"Review the policy and save it as {reviewed}"
            )
        return policy

    def create(self, changes: Changes, key: Json, policy: str, tags: dict[str, str]) -> Json:
        # The policy is part of this request, so the copy never has a more permissive one.
        request = {
            "Policy": policy,
            "Description": key["Description"],
            "Tags": tag_list(tags),
        }
        if not is_replica(key):
            request |= {it: key[it] for it in ("KeySpec", "KeyUsage", "Origin", "MultiRegion")}
            return changes.create_key(self.target, key["Arn"], request)
        original = key["MultiRegionConfiguration"]["PrimaryKey"]
        home = Meridian(self.options, original["Region"])
        primary = home.find_copy(original["Arn"])
        if not primary:
            raise NotMoved(f"it's a replica; run the script for {home.region} first")
        return changes.replicate_key(home, primary, self.target, key["Arn"], request)


def material_check(kms: Client, key: Json) -> str:
    """Returns a value that two keys share only if they have the same material."""
    if key["KeyUsage"] == "GENERATE_VERIFY_MAC":
        request = {"Message": CHECK_MESSAGE, "MacAlgorithm": key["MacAlgorithms"][0]}
        sample = kms.generate_mac(KeyId=key["Arn"], **request)["Mac"]
    else:
        sample = kms.get_public_key(KeyId=key["Arn"])["PublicKey"]
    return hashlib.sha256(sample).hexdigest()


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("keys", nargs="*", help="IDs or aliases (default: all keys in the Region)")
    parser.add_argument("--aws-endpoint", required=True, metavar="URL")
    parser.add_argument("--aws-profile", required=True)
    parser.add_argument("--reviewed-policies", type=pathlib.Path, default="reviewed-policies")
    parser.add_argument(
        "--accept-new-material", action="store_true", help="also replace asymmetric and HMAC keys"
    )
    options = parser.parse_args()
    report = Report()
    with report.attempt(f"the keys in {options.region}"):
        Copier(options, report).copy_all()
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
