"""Decrypts ciphertexts with AWS KMS or Vault, and encrypts them again with Meridian.

Each input line is a JSON object with an "id", a "ciphertext" and, optionally, an encryption
"context". The output repeats the line and adds "new_ciphertext" and "new_key". Plaintext exists
only in this process's memory. A rerun skips finished lines. See docs/guides/migration.md.
"""

import argparse
import base64
import dataclasses
import hashlib
import json
import os
import pathlib
import sys
from collections.abc import Callable, Iterable
from typing import BinaryIO

from migration_support import (
    Client,
    Json,
    Meridian,
    NotMoved,
    Report,
    Vault,
    connect,
    new_parser,
    open_json,
    to_base64,
)

# The optional input fields that Vault needs, with their names in Vault's API.
VAULT_FIELDS = {"vault_context": "context", "vault_associated_data": "associated_data"}
FIELDS = {"id", "ciphertext", "context", *VAULT_FIELDS}
OUTPUT_START = b'{"new_ciphertext": '
PLAINTEXT_BYTES_MAX = 4096

# What Vault says when an RSA ciphertext doesn't have the padding that the request names.
WRONG_PADDING = "failed to RSA decrypt"


@dataclasses.dataclass(frozen=True)
class Decrypted:
    plaintext: bytes = dataclasses.field(repr=False)
    # False for PKCS#1 v1.5, where one in a few hundred ciphertexts of other keys decrypts to noise.
    proves_key: bool = True


class ForeignCiphertext(NotMoved):
    """An RSA ciphertext that is damaged or belongs to another key."""


Decrypt = Callable[[Json], Decrypted]


def aws_decrypter(options: argparse.Namespace) -> Decrypt:
    aws = connect("kms", options.aws_profile, options.aws_endpoint, options.region)

    def decrypt(row: Json) -> Decrypted:
        try:
            blob = base64.b64decode(row["ciphertext"], validate=True)
        except ValueError:
            raise NotMoved("the ciphertext isn't base64") from None
        # KeyId keeps another key's data from ending up under the new key's policy.
        request = {"KeyId": options.from_key, "EncryptionAlgorithm": options.aws_algorithm}
        if options.aws_algorithm == "SYMMETRIC_DEFAULT":
            request["EncryptionContext"] = row.get("context", {})
        return Decrypted(aws.decrypt(CiphertextBlob=blob, **request)["Plaintext"])

    return decrypt


def vault_decrypter(options: argparse.Namespace) -> Decrypt:
    vault = Vault(options.vault_address, options.vault_mount)

    def decrypt(row: Json) -> Decrypted:
        request = {theirs: row[ours] for ours, theirs in VAULT_FIELDS.items() if ours in row}
        if request and not row.get("context"):
            raise NotMoved('add a "context", or the new ciphertext would be bound to nothing')
        request["ciphertext"] = row["ciphertext"]
        # An RSA ciphertext doesn't name its padding. Vault's default, OAEP, has to come first,
        # because an OAEP ciphertext can pass for PKCS#1 v1.5, but not the other way around.
        for padding in ({}, {"padding_scheme": "pkcs1v15"}):
            try:
                answer = vault.call("POST", f"decrypt/{options.from_key}", **request, **padding)
            except NotMoved as refusal:
                if WRONG_PADDING not in str(refusal):
                    raise
            else:
                return Decrypted(base64.b64decode(answer["plaintext"]), proves_key=not padding)
        raise ForeignCiphertext(f"{options.from_key} can't decrypt it with either RSA padding")

    return decrypt


def parse(line: str) -> Json:
    try:
        row = json.loads(line)
    except ValueError:
        raise NotMoved("it isn't JSON") from None
    if not isinstance(row, dict) or "id" not in row or not isinstance(row.get("ciphertext"), str):
        raise NotMoved('it needs an "id" and a "ciphertext"')
    if row.keys() - FIELDS:
        raise NotMoved(f"it may only have the fields {', '.join(sorted(FIELDS))}")
    return row


def identity(row: Json) -> bytes:
    """Changes with the ciphertext, so a rerun picks up a value that was updated in between."""
    fields = {name: value for name, value in row.items() if name in FIELDS}
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).digest()


def resume(output: BinaryIO, key_arn: str) -> set[bytes]:
    """Returns the finished rows, and removes a line that an interruption has cut short."""
    finished, length = set(), 0
    output.seek(0)
    for line in output:
        if line.isspace():
            length += len(line)
            continue
        if not OUTPUT_START.startswith(line[: len(OUTPUT_START)]):
            raise NotMoved("the output file contains something else")
        if not line.endswith(b"\n"):
            break
        row = json.loads(line)
        if row["new_key"] != key_arn:
            raise NotMoved(f"the output file was written for another key, {row['new_key']}")
        finished.add(identity(row))
        length += len(line)
    output.truncate(length)
    return finished


def encrypt(kms: Client, key_arn: str, plaintext: bytes, row: Json) -> bytes:
    """Returns a ciphertext that Meridian has successfully decrypted again."""
    if not 1 <= len(plaintext) <= PLAINTEXT_BYTES_MAX:
        raise NotMoved(f"Encrypt takes 1 to {PLAINTEXT_BYTES_MAX} bytes, not {len(plaintext)}")
    request = {"KeyId": key_arn, "EncryptionContext": row.get("context", {})}
    blob: bytes = kms.encrypt(Plaintext=plaintext, **request)["CiphertextBlob"]
    if kms.decrypt(CiphertextBlob=blob, **request)["Plaintext"] != plaintext:
        raise NotMoved("the new ciphertext decrypts to something else")
    return blob


class Reencryption:
    """One run, which appends to the output file."""

    def __init__(
        self, decrypt: Decrypt, kms: Client, key_arn: str, output: BinaryIO, report: Report
    ) -> None:
        self.decrypt, self.kms, self.key_arn = decrypt, kms, key_arn
        self.output, self.report = output, report
        self.finished = resume(output, key_arn)
        self.written = self.skipped = 0
        self.saw_foreign_ciphertext = False
        self.postponed: list[tuple[int, str]] = []

    def convert_all(self, lines: Iterable[str]) -> None:
        for number, line in enumerate(lines, 1):
            if not line.isspace():
                self.convert_line(number, line, is_input_checked=False)
        for number, line in self.postponed:
            self.convert_line(number, line, is_input_checked=True)
        # The user may delete the old ciphertexts as soon as the script has reported success.
        os.fsync(self.output.fileno())

    def convert_line(self, number: int, line: str, is_input_checked: bool) -> None:
        blob = None
        with self.report.attempt(f"line {number}"):
            row = parse(line)
            if identity(row) in self.finished:
                self.skipped += 1
                return
            try:
                decrypted = self.decrypt(row)
            except ForeignCiphertext:
                self.saw_foreign_ciphertext = True
                raise
            # Only the other lines can show that the key is wrong, and this plaintext is noise.
            if not decrypted.proves_key and not is_input_checked:
                self.postponed.append((number, line))
                return
            if not decrypted.proves_key and self.saw_foreign_ciphertext:
                raise NotMoved(
                    "a pkcs1v15 ciphertext can decrypt to noise with the wrong key, and other "
                    "lines don't belong to this key. Check --from-key and your export"
                )
            blob = encrypt(self.kms, self.key_arn, decrypted.plaintext, row)
        # A failed write stops the script, so only the last line can be incomplete.
        if blob:
            result = {"new_ciphertext": to_base64(blob), "new_key": self.key_arn} | row
            self.output.write(json.dumps(result).encode() + b"\n")
            self.output.flush()
            self.finished.add(identity(row))
            self.written += 1


def reencrypt_all(options: argparse.Namespace, report: Report) -> None:
    decrypt = vault_decrypter(options) if options.vault_address else aws_decrypter(options)
    target = Meridian(options, options.region)
    key = target.describe(options.to_key)
    # Don't decrypt anything for a key that can't encrypt it again.
    if key["KeySpec"] != "SYMMETRIC_DEFAULT" or not key["Enabled"]:
        raise NotMoved(f"{options.to_key} isn't an enabled symmetric encryption key")
    with open_json(options.input) as lines, options.output.open("a+b") as output:
        run = Reencryption(decrypt, target.kms, key["Arn"], output, report)
        run.convert_all(lines)
    print(f"{run.written} re-encrypted, {run.skipped} already done, {report.problems} failed")


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("input", type=pathlib.Path)
    parser.add_argument("output", type=pathlib.Path)
    parser.add_argument("--from-key", required=True, help="AWS key or alias, or transit key")
    parser.add_argument("--to-key", required=True, help="symmetric Meridian key or alias")
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--aws-endpoint", metavar="URL")
    source.add_argument("--vault-address", metavar="URL")
    parser.add_argument("--aws-profile")
    parser.add_argument("--aws-algorithm", default="SYMMETRIC_DEFAULT")
    parser.add_argument("--vault-mount", default="transit")
    options = parser.parse_args()
    if options.aws_endpoint and not options.aws_profile:
        parser.error("--aws-endpoint needs --aws-profile")
    report = Report()
    with report.attempt(str(options.input)):
        reencrypt_all(options, report)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
