"""Rows that compare a large request, policy or tag set with the small case."""

import json
from collections.abc import Iterator

from operated_regions import allow, allow_account, policy
from own_deployment import Json
from wide.api_cases import ENCRYPT, MESSAGE, adding, after, api_case, encryption, new_key
from wide.crypto_rows import DECRYPT, sign_and_verify
from wide.management_rows import (
    GET_KEY_POLICY,
    LIST_TAGS,
    PUT_KEY_POLICY,
    TAG_RESOURCE,
    key_with_tags,
    tags,
)
from wide.meter import DISTINCT, Load
from wide.rows import LARGE, Row
from wide.servers import Meridian, new_name

LARGE_MESSAGE = bytes(4096)
LARGE_CONTEXT = {f"field-{number}": "v" * 100 for number in range(50)}
POLICY_BYTES = 32_000
#: Few enough to keep the policies well within the account's storage quota.
POLICY_CHANGES = Load(20, 64, is_distinct=True)


def large_policy(meridian: Meridian) -> Json:
    """Every statement applies to the caller, so each condition has to be evaluated."""

    def tenant_statement() -> Json:
        condition = {"StringEquals": {"kms:EncryptionContext:tenant": new_name()}}
        principal = {"AWS": meridian.principal}
        return allow(["kms:Encrypt", "kms:Decrypt"], Principal=principal, Condition=condition)

    count = POLICY_BYTES // len(f"{json.dumps(tenant_statement())}, ")
    statements = [tenant_statement() for _ in range(count)]
    document = policy(*statements, allow_account(meridian.caller.account))
    return new_key(meridian) | {"Policy": document}


def rows() -> Iterator[Row]:
    long_plaintext = adding(encryption, Plaintext=LARGE_MESSAGE)
    long_ciphertext = after("Encrypt", long_plaintext, "CiphertextBlob")
    yield Row(api_case("Encrypt 4 KiB", long_plaintext), LARGE, ENCRYPT)
    yield Row(api_case("Decrypt 4 KiB", long_ciphertext), LARGE, DECRYPT)

    with_context = adding(encryption, EncryptionContext=LARGE_CONTEXT)
    context_ciphertext = after("Encrypt", with_context, "CiphertextBlob", "EncryptionContext")
    yield Row(api_case("Encrypt 5 KB context", with_context), LARGE, ENCRYPT)
    yield Row(api_case("Decrypt 5 KB context", context_ciphertext), LARGE, DECRYPT)

    ecdsa = ("ECC_NIST_P256", "ECDSA_SHA_256")
    long_signatures = sign_and_verify(*ecdsa, message=LARGE_MESSAGE)
    for large, small in zip(long_signatures, sign_and_verify(*ecdsa), strict=True):
        yield Row(large, LARGE, small)

    guarded_key = after("PutKeyPolicy", large_policy, "KeyId")
    yield Row(api_case("PutKeyPolicy 32 KB", large_policy, POLICY_CHANGES), LARGE, PUT_KEY_POLICY)
    yield Row(api_case("GetKeyPolicy 32 KB", guarded_key), LARGE, GET_KEY_POLICY)
    guarded_encryption = adding(guarded_key, Plaintext=MESSAGE)
    yield Row(api_case("Encrypt 32 KB policy", guarded_encryption), LARGE, ENCRYPT)

    tagging = adding(new_key, Tags=tags(50))
    yield Row(api_case("TagResource 50 tags", tagging, DISTINCT), LARGE, TAG_RESOURCE)
    yield Row(api_case("ListResourceTags 50 tags", key_with_tags(50)), LARGE, LIST_TAGS)
    tagged_encryption = adding(key_with_tags(50), Plaintext=MESSAGE)
    yield Row(api_case("Encrypt 50 tags", tagged_encryption), LARGE, ENCRYPT)
