"""Imports key material that you hold into a Meridian key whose origin is EXTERNAL.

The material is read from standard input: raw bytes for symmetric and HMAC keys, or a private key
in PKCS#8 DER. It's wrapped before it leaves this process. See docs/guides/migration.md.
"""

import datetime
import hashlib
import hmac
import os
import sys

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from migration_support import (
    CHECK_MESSAGE,
    EXPIRY_TAG,
    MATERIAL_TAG,
    SOURCE_TAG,
    Json,
    Meridian,
    NotMoved,
    Report,
    new_parser,
    read_tags,
)


def wrap(material: bytes, public_key: bytes) -> bytes:
    """RSA_AES_KEY_WRAP_SHA_256: RSA wraps a temporary AES key, which wraps the material."""
    wrapping_key = serialization.load_der_public_key(public_key)
    assert isinstance(wrapping_key, rsa.RSAPublicKey)
    aes_key = os.urandom(32)
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    wrapped = keywrap.aes_key_wrap_with_padding(aes_key, material)
    return wrapping_key.encrypt(aes_key, oaep) + wrapped


def read_record(target: Meridian, key: Json) -> dict[str, str]:
    """Returns what copy_aws_keys.py has noted about the original's material, if anything."""
    source = read_tags(target.kms, key).get(SOURCE_TAG)
    return target.find_records(source).get(key["KeyId"], {}) if source else {}


def check_same_material(key: Json, material: bytes, expected: str) -> None:
    """A key keeps its first material forever, so the wrong file would ruin the copy."""
    if key["KeyUsage"] == "GENERATE_VERIFY_MAC":
        sample = hmac.digest(material, CHECK_MESSAGE, key["KeySpec"].replace("HMAC_", "sha"))
    else:
        try:
            public_key = serialization.load_der_private_key(material, None).public_key()
        except UnsupportedAlgorithm:
            return  # The next run of copy_aws_keys.py compares such keys.
        except (TypeError, ValueError):
            raise NotMoved("standard input isn't an unencrypted key in PKCS#8 DER") from None
        sample = public_key.public_bytes(
            serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        )
    if hashlib.sha256(sample).hexdigest() != expected:
        raise NotMoved("the key in AWS has different key material")


def import_material(target: Meridian, name: str, valid_to: datetime.datetime | None) -> None:
    material = sys.stdin.buffer.read()
    if not material:
        raise NotMoved("standard input is empty")
    key = target.describe(name)
    if key["KeyState"] == "Disabled":
        raise NotMoved("the key is disabled, and an import would enable it")
    record = read_record(target, key)
    if MATERIAL_TAG in record:
        check_same_material(key, material, record[MATERIAL_TAG])
    # The copy mustn't outlive the original, or its own earlier import, because a flag is missing.
    if EXPIRY_TAG in record and not valid_to:
        valid_to = key.get("ValidTo") or datetime.datetime.fromisoformat(record[EXPIRY_TAG])
    if "ValidTo" in key and not valid_to:
        raise NotMoved(f"its material expires at {key['ValidTo']}; pass --valid-to")
    parameters = target.kms.get_parameters_for_import(
        KeyId=key["Arn"], WrappingAlgorithm="RSA_AES_KEY_WRAP_SHA_256", WrappingKeySpec="RSA_3072"
    )
    expiry: Json = {"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE"}
    if valid_to:
        expiry = {"ExpirationModel": "KEY_MATERIAL_EXPIRES", "ValidTo": valid_to}
    # A rerun is harmless: Meridian accepts the same material again, and refuses any other.
    target.kms.import_key_material(
        KeyId=key["Arn"],
        ImportToken=parameters["ImportToken"],
        EncryptedKeyMaterial=wrap(material, parameters["PublicKey"]),
        **expiry,
    )
    print(f"Imported the key material of {key['Arn']}")


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("key", help="ID or alias of the Meridian key")
    parser.add_argument(
        "--valid-to",
        type=datetime.datetime.fromisoformat,
        help="when the material expires, such as 2030-01-31T12:00:00Z (default: as in AWS)",
    )
    options = parser.parse_args()
    report = Report()
    with report.attempt(options.key):
        import_material(Meridian(options, options.region), options.key, options.valid_to)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
