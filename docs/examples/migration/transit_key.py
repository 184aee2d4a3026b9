"""A key in Vault's transit engine: what it becomes in Meridian, its export, and its checks."""

import argparse
import base64
import dataclasses
import hashlib
import os
import textwrap

from migration_support import Client, Json, NotMoved, Vault, to_base64

WRAPPER_PREFIX = "meridian-import-"


@dataclasses.dataclass(frozen=True)
class SigningType:
    spec: str
    algorithm: str
    vault_hash: str | None
    # The signatures that Meridian can verify, if Vault's default ones aren't among them.
    limit: str | None = None


RSA_LIMIT = "pkcs1v15 signatures, and PSS signatures with salt_length=hash"
SIGNING_TYPES = {
    "rsa-2048": SigningType("RSA_2048", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256", RSA_LIMIT),
    "rsa-3072": SigningType("RSA_3072", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256", RSA_LIMIT),
    "rsa-4096": SigningType("RSA_4096", "RSASSA_PKCS1_V1_5_SHA_256", "sha2-256", RSA_LIMIT),
    "ecdsa-p256": SigningType("ECC_NIST_P256", "ECDSA_SHA_256", "sha2-256"),
    "ecdsa-p384": SigningType("ECC_NIST_P384", "ECDSA_SHA_384", "sha2-384", "sha2-384 signatures"),
    "ecdsa-p521": SigningType("ECC_NIST_P521", "ECDSA_SHA_512", "sha2-512", "sha2-512 signatures"),
    "ed25519": SigningType("ECC_NIST_EDWARDS25519", "ED25519_SHA_512", None),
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
    if key["type"] not in SIGNING_TYPES:
        raise NotMoved(
            f"Meridian can't read or verify the output of {key['type']} keys. "
            "Create a new key, and move your ciphertexts with reencrypt.py"
        )
    if not key["type"].startswith("rsa-"):
        return SIGNING_TYPES[key["type"]].spec, "SIGN_VERIFY"
    if not options.rsa_usage:
        raise NotMoved("an RSA key either signs or encrypts in Meridian; choose with --rsa-usage")
    return SIGNING_TYPES[key["type"]].spec, options.rsa_usage


def default_alias(name: str) -> str:
    # An alias can't contain dots, and alias/aws/v1 is reserved.
    if "." not in name and name != "aws":
        return f"alias/{name}"
    # The hash keeps a.b apart from a-b, which may be another key in Vault.
    return f"alias/{name.replace('.', '-')}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


class TransitKey:
    def __init__(self, options: argparse.Namespace) -> None:
        self.name: str = options.key
        self.mount: str = options.vault_mount
        self.vault = Vault(options.vault_address, self.mount)
        key = self.vault.call("GET", f"keys/{self.name}")
        if "latest_version" not in key:
            raise NotMoved("Vault has no such key")
        self.spec, self.usage = choose_spec(key, options)
        self.type: str = key["type"]
        self.is_exportable: bool = key["exportable"]
        self.latest: int = key["latest_version"]
        self.first_untrimmed: int = max(key["min_available_version"], 1)
        self.first_unrevoked: int = key["min_decryption_version"]
        self.first_unretired: int = max(key["min_encryption_version"], self.first_unrevoked)

    def source(self, version: int) -> str:
        return f"vault:{self.mount}/{self.name}:v{version}:{self.spec}:{self.usage}"

    def is_retired(self, version: int) -> bool:
        """Vault no longer signs or encrypts with such a version."""
        return version < self.first_unretired

    def is_revoked(self, version: int) -> bool:
        """Vault doesn't even verify or decrypt with such a version."""
        return version < self.first_unrevoked

    def check_can_export(self) -> None:
        wrapper, checker = f"{WRAPPER_PREFIX}check", "verify"
        if self.usage == "ENCRYPT_DECRYPT":
            checker = "decrypt"
        for method, path in [
            ("GET", f"keys/{wrapper}"),
            ("POST", f"keys/{wrapper}/import"),
            ("POST", f"keys/{wrapper}/config"),
            ("DELETE", f"keys/{wrapper}"),
            ("GET", f"byok-export/{wrapper}/{self.name}/{self.latest}"),
            ("POST", f"{checker}/{self.name}"),
        ]:
            self.vault.check_allowed(method, path)
        if not self.is_exportable:
            raise NotMoved(
                "it isn't exportable, but has passed every other check. "
                "Read the migration guide first, because Vault can't undo exportable=true"
            )

    def export(self, version: int, key_id: str, public_key: bytes) -> bytes:
        """Returns the key material, wrapped for the copy that has this ID and wrapping key."""
        lines = textwrap.fill(to_base64(public_key), 64)
        pem = f"-----BEGIN PUBLIC KEY-----\n{lines}\n-----END PUBLIC KEY-----\n"
        wrapper = WRAPPER_PREFIX + key_id
        self.delete_wrapper(key_id)  # A run that was killed may have left it behind.
        try:
            self.vault.call("POST", f"keys/{wrapper}/import", type="rsa-3072", public_key=pem)
            exported = self.vault.call("GET", f"byok-export/{wrapper}/{self.name}/{version}")
        finally:
            self.delete_wrapper(key_id)
        if not exported:
            raise NotMoved("this version of Vault has no byok-export")
        return base64.b64decode(exported["keys"][str(version)])

    def delete_wrapper(self, key_id: str) -> None:
        path = f"keys/{WRAPPER_PREFIX}{key_id}"
        if self.vault.call("GET", path):
            self.vault.call("POST", f"{path}/config", deletion_allowed=True)
            self.vault.call("DELETE", path)

    def check_same_key(self, kms: Client, key_id: str, version: int) -> None:
        """Has Vault check Meridian's work, because Vault won't sign with a retired version."""
        message, prefix = b"Meridian migration check " + os.urandom(16), f"vault:v{version}:"
        is_same = self.decrypts_alike if self.usage == "ENCRYPT_DECRYPT" else self.verifies_copy
        if not is_same(kms, key_id, message, prefix):
            raise NotMoved(f"the copy {key_id} of v{version} has different key material")

    def decrypts_alike(self, kms: Client, key_id: str, message: bytes, prefix: str) -> bool:
        request = {"KeyId": key_id, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
        blob = kms.encrypt(Plaintext=message, **request)["CiphertextBlob"]
        there = self.vault.call("POST", f"decrypt/{self.name}", ciphertext=prefix + to_base64(blob))
        here = kms.decrypt(CiphertextBlob=blob, **request)["Plaintext"]
        return bool(base64.b64decode(there["plaintext"]) == here == message)

    def verifies_copy(self, kms: Client, key_id: str, message: bytes, prefix: str) -> bool:
        proof: Json
        if self.usage == "GENERATE_VERIFY_MAC":
            bits = self.spec.removeprefix("HMAC_")
            mac = kms.generate_mac(KeyId=key_id, Message=message, MacAlgorithm=f"HMAC_SHA_{bits}")
            proof = {"hmac": prefix + to_base64(mac["Mac"]), "algorithm": f"sha2-{bits}"}
        else:
            signing = SIGNING_TYPES[self.type]
            signed = kms.sign(KeyId=key_id, Message=message, SigningAlgorithm=signing.algorithm)
            proof = {"signature": prefix + to_base64(signed["Signature"])}
            if signing.vault_hash:
                proof |= {"hash_algorithm": signing.vault_hash, "signature_algorithm": "pkcs1v15"}
        path = f"verify/{self.name}"
        return self.vault.call("POST", path, input=to_base64(message), **proof)["valid"] is True

    def describe_success(self, version: int, arn: str) -> str:
        """Claims no more than has been verified. Vault doesn't know how its keys were used."""
        if self.usage == "ENCRYPT_DECRYPT":
            return (
                f"Moved {self.name} v{version} for OAEP ciphertexts only: {arn} "
                "(convert pkcs1v15 ciphertexts with reencrypt.py)"
            )
        limit = SIGNING_TYPES[self.type].limit if self.usage == "SIGN_VERIFY" else None
        suffix = f" (only for {limit})" if limit else ""
        return f"Moved and verified {self.name} v{version}: {arn}{suffix}"
