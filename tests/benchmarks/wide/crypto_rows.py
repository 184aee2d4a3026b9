"""Rows for the cryptographic operations, with every key spec."""

from collections.abc import Iterator

from own_deployment import Json
from signed_calls import model
from wide import key_specs, openssl_cases, vault_cases
from wide.api_cases import (
    ENCRYPT,
    MESSAGE,
    Parameters,
    adding,
    after,
    api_case,
    encryption,
    no_parameters,
    shared_key,
)
from wide.key_specs import SYMMETRIC, region_for
from wide.meter import REPEATED, key_generation_load
from wide.rows import OPENSSL, READ, SAME_WORK, VAULT, VAULT_COMMON, Case, Row
from wide.servers import Meridian, china_region

decryption = after("Encrypt", encryption, "CiphertextBlob")
DECRYPT = api_case("Decrypt", decryption)


def key_of(spec: str, usage: str = "") -> Parameters:
    return lambda meridian: {"KeyId": meridian.key(spec, usage or key_specs.usage(spec))}


def spec_case(operation: str, spec: str, parameters: Parameters, variant: str = "") -> Case:
    return api_case(f"{operation} {spec} {variant}".strip(), parameters, start=region_for(spec))


def re_encryption(meridian: Meridian) -> Json:
    return decryption(meridian) | {"DestinationKeyId": meridian.new_key()}


def symmetric_rows() -> Iterator[Row]:
    data_key = adding(shared_key, KeySpec="AES_256")
    yield Row(ENCRYPT, VAULT_COMMON, vault_cases.encrypt(SYMMETRIC))
    yield Row(DECRYPT, VAULT_COMMON, vault_cases.with_ciphertext("decrypt", SYMMETRIC))
    yield Row(
        api_case("GenerateDataKey", data_key), VAULT_COMMON, vault_cases.data_key("plaintext")
    )
    wrapped = api_case("GenerateDataKeyWithoutPlaintext", data_key)
    yield Row(wrapped, VAULT, vault_cases.data_key("wrapped"))
    re_encrypt = api_case("ReEncrypt", re_encryption)
    yield Row(re_encrypt, VAULT, vault_cases.with_ciphertext("rewrap", SYMMETRIC))
    random = api_case("GenerateRandom", adding(no_parameters, NumberOfBytes=32))
    yield Row(random, VAULT, vault_cases.random())
    yield Row(api_case("Encrypt SM4", encryption, start=china_region), READ, ENCRYPT)
    yield Row(api_case("Decrypt SM4", decryption, start=china_region), READ, ENCRYPT)


def mac_rows(spec: str) -> Iterator[Row]:
    algorithm = spec.replace("HMAC_", "HMAC_SHA_")
    generation = adding(key_of(spec), Message=MESSAGE, MacAlgorithm=algorithm)
    verification = after("GenerateMac", generation, "KeyId", "Message", "MacAlgorithm", "Mac")
    vault_hmac, vault_verify = vault_cases.hmac_and_verify(spec)
    yield Row(spec_case("GenerateMac", spec, generation), VAULT, vault_hmac)
    yield Row(spec_case("VerifyMac", spec, verification), VAULT, vault_verify)


def sign_and_verify(
    spec: str, algorithm: str, message_type: str = "RAW", message: bytes = MESSAGE
) -> tuple[Case, Case]:
    members = {"Message": message, "MessageType": message_type, "SigningAlgorithm": algorithm}
    signing = adding(key_of(spec), **members)
    verification = after("Sign", signing, "KeyId", "Signature", *members)
    variant = algorithm if message_type == "RAW" else message_type
    if message_type == "RAW" and message != MESSAGE:
        variant = f"{len(message)} bytes"
    sign = spec_case("Sign", spec, signing, variant)
    return sign, spec_case("Verify", spec, verification, variant)


def signature_rows(spec: str, algorithm: str) -> Iterator[Row]:
    sign, verify = sign_and_verify(spec, algorithm)
    yield Row(sign, OPENSSL, openssl_cases.case(openssl_cases.sign, spec), ENCRYPT)
    yield Row(verify, OPENSSL, openssl_cases.case(openssl_cases.verify, spec), ENCRYPT)
    if spec in vault_cases.KEY_TYPES and algorithm in vault_cases.SIGNING:
        vault_sign, vault_verify = vault_cases.sign_and_verify(spec, algorithm)
        yield Row(sign, VAULT, vault_sign)
        yield Row(verify, VAULT, vault_verify)
    if spec in key_specs.ML_DSA:
        sign_mu, verify_mu = sign_and_verify(spec, algorithm, "EXTERNAL_MU", bytes(64))
        yield Row(sign_mu, SAME_WORK, sign)
        yield Row(verify_mu, SAME_WORK, verify)


def asymmetric_encryption_rows(spec: str, algorithm: str) -> Iterator[Row]:
    key = key_of(spec, "ENCRYPT_DECRYPT")
    plaintext = adding(key, Plaintext=MESSAGE, EncryptionAlgorithm=algorithm)
    ciphertext = after("Encrypt", plaintext, "KeyId", "EncryptionAlgorithm", "CiphertextBlob")
    encrypt, decrypt = spec_case("Encrypt", spec, plaintext), spec_case("Decrypt", spec, ciphertext)
    if spec in key_specs.RSA:
        yield Row(encrypt, OPENSSL, openssl_cases.case(openssl_cases.encrypt, spec), ENCRYPT)
        yield Row(decrypt, OPENSSL, openssl_cases.case(openssl_cases.decrypt, spec), ENCRYPT)
        yield Row(encrypt, VAULT, vault_cases.encrypt(spec))
        yield Row(decrypt, VAULT, vault_cases.with_ciphertext("decrypt", spec))
    else:
        # Like a key agreement, SM2 encryption is mostly a point multiplication.
        for case in (encrypt, decrypt):
            yield Row(case, OPENSSL, openssl_cases.case(openssl_cases.derive, spec), ENCRYPT)


def key_agreement_row(spec: str) -> Row:
    own_public_key = after("GetPublicKey", key_of(spec, "KEY_AGREEMENT"), "KeyId", "PublicKey")
    agreement = adding(own_public_key, KeyAgreementAlgorithm="ECDH")
    case = spec_case("DeriveSharedSecret", spec, agreement)
    return Row(case, OPENSSL, openssl_cases.case(openssl_cases.derive, spec), ENCRYPT)


def encapsulation_rows(spec: str) -> Iterator[Row]:
    key = adding(key_of(spec), EncapsulationAlgorithm="ML_KEM")
    kept = ("KeyId", "EncapsulationAlgorithm", "SharedSecretCiphertextBlob")
    encapsulate = spec_case("Encapsulate", spec, key)
    decapsulate = spec_case("Decapsulate", spec, after("Encapsulate", key, *kept))
    yield Row(encapsulate, OPENSSL, openssl_cases.case(openssl_cases.encapsulate, spec), ENCRYPT)
    yield Row(decapsulate, OPENSSL, openssl_cases.case(openssl_cases.decapsulate, spec), ENCRYPT)


def public_key_row(spec: str) -> Row:
    case = spec_case("GetPublicKey", spec, key_of(spec))
    if spec in vault_cases.KEY_TYPES:
        return Row(case, VAULT, vault_cases.read_key(spec))
    return Row(case, READ, ENCRYPT)


def data_key_pair_rows(spec: str) -> Iterator[Row]:
    parameters = adding(shared_key, KeyPairSpec=spec)
    load = key_generation_load(spec, REPEATED)
    for operation in ("GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext"):
        case = api_case(f"{operation} {spec}", parameters, load, region_for(spec))
        yield Row(case, OPENSSL, openssl_cases.case(openssl_cases.generate, spec), ENCRYPT)


def rows() -> Iterator[Row]:
    yield from symmetric_rows()
    for spec in key_specs.HMAC:
        yield from mac_rows(spec)
    for spec, algorithm in key_specs.SIGNING:
        yield from signature_rows(spec, algorithm)
    for spec, algorithm in key_specs.ENCRYPTION:
        yield from asymmetric_encryption_rows(spec, algorithm)
    yield from map(key_agreement_row, key_specs.KEY_AGREEMENT)
    for spec in key_specs.ML_KEM:
        yield from encapsulation_rows(spec)
    yield from map(public_key_row, key_specs.ASYMMETRIC)
    for spec in model("kms").shape_for("DataKeyPairSpec").enum:
        yield from data_key_pair_rows(spec)
