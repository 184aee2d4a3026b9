"""Moves every version of a Vault transit key to Meridian, and proves that each copy works.

Vault wraps the key material for Meridian, so this script never sees it. The only change in Vault
is a temporary key with Meridian's public wrapping key. See docs/guides/migration.md.
"""

import argparse
import base64
import json
import os
import pathlib
import sys
import textwrap

from migration_support import (
    SOURCE_TAG,
    Client,
    Json,
    Meridian,
    NotMoved,
    Report,
    Vault,
    fingerprint,
    new_parser,
    normalize,
    read_policy,
    read_policy_file,
    read_tags,
    replica_regions,
    to_base64,
)

# A new copy has this tag until its one import begins, so that no rerun restores deleted material.
PENDING_TAG = "migration-pending"

# For each type of signing key: the KeySpec, a signing algorithm, and Vault's name for its hash.
SIGNING_KEYS = {
    "rsa-2048": ("RSA_2048", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256"),
    "rsa-3072": ("RSA_3072", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256"),
    "rsa-4096": ("RSA_4096", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256"),
    "ecdsa-p256": ("ECC_NIST_P256", "ECDSA_SHA_256", "sha2-256"),
    "ecdsa-p384": ("ECC_NIST_P384", "ECDSA_SHA_384", "sha2-384"),
    "ecdsa-p521": ("ECC_NIST_P521", "ECDSA_SHA_512", "sha2-512"),
    "ed25519": ("ECC_NIST_EDWARDS25519", "ED25519_SHA_512", None),
}


def choose_spec(key: Json, options: argparse.Namespace) -> tuple[str, str]:
    """Returns the KeySpec and KeyUsage of the copy."""
    if key["derived"]:
        raise NotMoved("Meridian can't derive a key for each context")
    if key["type"] == "hmac":
        bits = 8 * key.get("key_size", 0)
        if bits and bits != options.hmac_bits:
            raise NotMoved(f"it has {bits} bits, but its hash (--hmac-bits) must be just as long")
        return f"HMAC_{options.hmac_bits}", "GENERATE_VERIFY_MAC"
    if key["type"] not in SIGNING_KEYS:
        raise NotMoved(
            f"Meridian can't read or verify the output of {key['type']} keys. "
            "Create a new key, and move your ciphertexts with reencrypt.py"
        )
    if not key["type"].startswith("rsa-"):
        return SIGNING_KEYS[key["type"]][0], "SIGN_VERIFY"
    if not options.rsa_usage:
        raise NotMoved("an RSA key either signs or encrypts in Meridian; choose with --rsa-usage")
    return SIGNING_KEYS[key["type"]][0], options.rsa_usage


def has_default_policy(kms: Client, key: Json) -> bool:
    statement = normalize(json.loads(read_policy(kms, key)))["Statement"]
    default = {"Sid": "", "Effect": "Allow", "Principal": {"AWS": key["AWSAccountId"]}}
    default |= {"Action": "kms:*", "Resource": "*"}
    return isinstance(statement, dict) and statement | {"Sid": ""} == default


class Move:
    """The move of one transit key."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.name = options.key
        self.alias = options.alias or f"alias/{self.name}"
        self.vault = Vault(options.vault_address, options.vault_mount)
        self.key = self.vault.call("GET", f"keys/{self.name}")
        if not self.key:
            raise NotMoved("Vault has no such key")
        self.spec, self.usage = choose_spec(self.key, options)
        if not self.key["exportable"]:
            raise NotMoved("it isn't exportable. Read the migration guide before you change that")
        self.primary = Meridian(options, options.region)
        self.checked_regions: set[str] = set()

    def source(self, version: int) -> str:
        return f"vault:{self.options.vault_mount}/{self.name}:v{version}:{self.spec}:{self.usage}"

    def move_all(self, target: Meridian, report: Report) -> None:
        first, latest = max(self.key["min_available_version"], 1), self.key["latest_version"]
        if first > 1:
            print(f"Vault has already trimmed the versions before v{first}.")
        copies: dict[int, str] = {}
        for version in range(first, latest + 1):
            with report.attempt(f"{self.name} v{version} in {target.region}"):
                copies[version] = self.move_version(target, version)
        if latest not in copies:
            return
        # After a rotation in Vault, the alias still points to an older version.
        if target.alias_target(self.alias) in [copies[it] for it in copies if it != latest]:
            target.kms.update_alias(AliasName=self.alias, TargetKeyId=copies[latest])
        target.add_alias(self.alias, copies[latest])

    def is_retired(self, version: int) -> bool:
        oldest: int = max(self.key["min_encryption_version"], self.key["min_decryption_version"])
        return version < oldest

    def move_version(self, target: Meridian, version: int) -> str:
        copy, alias = target.find_copy(self.source(version)), f"{self.alias}/v{version}"
        primary = self.primary.find_copy(self.source(version))
        if copy and (not primary or primary["KeyId"] != copy["KeyId"]):
            raise NotMoved(f"its copy {copy['KeyId']} belongs to another key; start over here too")
        if copy and self.is_retired(version) and target.alias_target(alias) == copy["KeyId"]:
            # The user may have blocked this copy since then, so it can't be checked again.
            print(f"Already moved the retired {self.name} v{version}: {copy['Arn']}")
            return str(copy["KeyId"])
        if version < self.key["min_decryption_version"]:
            raise NotMoved("Vault doesn't export versions below min_decryption_version")
        copy = copy or self.create(target, version)
        key_id: str = copy["KeyId"]
        if self.options.policy and not self.has_requested_policy(target, copy):
            raise NotMoved(f"its copy {key_id} has a different policy")
        wrapper = f"meridian-import-{key_id}"
        self.delete_wrapper(wrapper)  # An interrupted run may have left it behind.
        is_empty = copy["KeyState"] in ("Creating", "PendingImport")
        if is_empty and PENDING_TAG in read_tags(target.kms, copy):
            if target.region != self.primary.region:
                self.unrevoked_primary(version)
            target.await_replica(key_id)
            self.import_material(target.kms, key_id, version, wrapper)
        elif copy["KeyState"] != "Enabled":
            raise NotMoved(f"its copy {key_id} may have been revoked; it's {copy['KeyState']}")
        if not self.is_same_key(target.kms, key_id, version):
            raise NotMoved(f"its copy {key_id} has different key material")
        target.add_alias(alias, key_id)
        print(f"Moved and verified {self.name} v{version}: {copy['Arn']}")
        if self.is_retired(version):
            print(f"Vault has retired v{version}. Use its key policy to do the same in Meridian.")
        return key_id

    def has_requested_policy(self, target: Meridian, copy: Json) -> bool:
        if not self.options.policy:
            return has_default_policy(target.kms, copy)
        requested = fingerprint(read_policy_file(self.options.policy))
        return fingerprint(read_policy(target.kms, copy)) == requested

    def check_flags(self, target: Meridian) -> None:
        """Refuses flags that would give a new copy less protection than the existing ones have."""
        if target.region in self.checked_regions:
            return
        versions = range(1, self.key["latest_version"] + 1)
        copies = {it: copy for it in versions if (copy := target.find_copy(self.source(it)))}
        models = [copy for version, copy in copies.items() if not self.is_retired(version)]
        # A retired copy's policy may deny its use, so it can only show that --policy is missing.
        if not models and not self.options.policy:
            models = list(copies.values())
        for copy in models:
            if not self.has_requested_policy(target, copy):
                raise NotMoved(
                    f"the earlier copy {copy['Arn']} has a different policy; "
                    "pass --policy with the policy that versions in use should have"
                )
        regions = {self.primary.region, *self.options.replica_regions}
        for copy in copies.values():
            if missing := ",".join(sorted(replica_regions(copy) - regions)):
                raise NotMoved(f"earlier copies have replicas; add {missing} to --replica-regions")
        self.checked_regions.add(target.region)

    def unrevoked_primary(self, version: int) -> Json:
        """Keeps a new replica from bringing back a key that has been revoked."""
        primary = self.primary.find_copy(self.source(version))
        if not primary or primary["KeyState"] != "Enabled":
            raise NotMoved(f"it has no enabled copy in {self.primary.region}")
        if not self.has_requested_policy(self.primary, primary):
            raise NotMoved(f"its copy in {self.primary.region} has a different policy")
        return primary

    def create(self, target: Meridian, version: int) -> Json:
        self.check_flags(self.primary)
        self.check_flags(target)
        tags = {SOURCE_TAG: self.source(version), PENDING_TAG: "true"}
        request: Json = {"Tags": [{"TagKey": name, "TagValue": tags[name]} for name in tags]}
        if self.options.policy:
            request["Policy"] = read_policy_file(self.options.policy)
        if target.region == self.primary.region:
            request |= {"KeySpec": self.spec, "KeyUsage": self.usage, "Origin": "EXTERNAL"}
            request["MultiRegion"] = bool(self.options.replica_regions)
            return target.describe(target.kms.create_key(**request)["KeyMetadata"]["KeyId"])
        primary = self.unrevoked_primary(version)
        self.primary.kms.replicate_key(KeyId=primary["Arn"], ReplicaRegion=target.region, **request)
        return target.await_replica(primary["KeyId"])

    def import_material(self, kms: Client, key_id: str, version: int, wrapper: str) -> None:
        parameters = kms.get_parameters_for_import(
            KeyId=key_id, WrappingAlgorithm="RSA_AES_KEY_WRAP_SHA_256", WrappingKeySpec="RSA_3072"
        )
        lines = textwrap.fill(to_base64(parameters["PublicKey"]), 64)
        pem = f"-----BEGIN PUBLIC KEY-----\n{lines}\n-----END PUBLIC KEY-----\n"
        self.vault.call("POST", f"keys/{wrapper}/import", type="rsa-3072", public_key=pem)
        try:
            exported = self.vault.call("GET", f"byok-export/{wrapper}/{self.name}/{version}")
        finally:
            self.delete_wrapper(wrapper)
        if not exported:
            raise NotMoved("this version of Vault has no byok-export")
        kms.untag_resource(KeyId=key_id, TagKeys=[PENDING_TAG])
        kms.import_key_material(
            KeyId=key_id,
            ImportToken=parameters["ImportToken"],
            EncryptedKeyMaterial=base64.b64decode(exported["keys"][str(version)]),
            ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE",
        )

    def delete_wrapper(self, wrapper: str) -> None:
        if self.vault.call("GET", f"keys/{wrapper}"):
            self.vault.call("POST", f"keys/{wrapper}/config", deletion_allowed=True)
            self.vault.call("DELETE", f"keys/{wrapper}")

    def is_same_key(self, kms: Client, key_id: str, version: int) -> bool:
        """Has Vault check Meridian's work, because Vault won't sign with a retired version."""
        message, prefix = b"Meridian migration check " + os.urandom(16), f"vault:v{version}:"
        if self.usage == "ENCRYPT_DECRYPT":
            request = {"KeyId": key_id, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
            blob = kms.encrypt(Plaintext=message, **request)["CiphertextBlob"]
            path, ciphertext = f"decrypt/{self.name}", prefix + to_base64(blob)
            there = self.vault.call("POST", path, ciphertext=ciphertext)["plaintext"]
            here = kms.decrypt(CiphertextBlob=blob, **request)["Plaintext"]
            return bool(base64.b64decode(there) == here == message)
        proof: Json
        if self.usage == "GENERATE_VERIFY_MAC":
            bits = self.options.hmac_bits
            mac = kms.generate_mac(KeyId=key_id, Message=message, MacAlgorithm=f"HMAC_SHA_{bits}")
            proof = {"hmac": prefix + to_base64(mac["Mac"]), "algorithm": f"sha2-{bits}"}
        else:
            _, algorithm, digest = SIGNING_KEYS[self.key["type"]]
            signed = kms.sign(KeyId=key_id, Message=message, SigningAlgorithm=algorithm)
            proof = {"signature": prefix + to_base64(signed["Signature"])}
            if digest:
                proof |= {"hash_algorithm": digest, "signature_algorithm": "pkcs1v15"}
        path = f"verify/{self.name}"
        return self.vault.call("POST", path, input=to_base64(message), **proof)["valid"] is True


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
        for region in [options.region, *options.replica_regions]:
            with report.attempt(f"{options.key} in {region}"):
                move.move_all(Meridian(options, region), report)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
