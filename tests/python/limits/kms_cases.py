"""The largest requests to KMS, on keys with the largest policy, description and tags."""

from key_import import FOR_EVER, new_material, wrap
from largest_requests import Cases
from own_regions import EU
from processes import wait_until
from scripted_proxy import CREDENTIAL
from signed_calls import OK
from worst_inputs import QUOTA_REACHED, largest_key, name, names

PROXY_HOST = "proxy.xks.test"
#: As many pairs as fit into 8,150 bytes.
CONTEXT = dict.fromkeys(names(800, 5), "v")
MESSAGE = bytes(4096)


def use_new_key(cases: Cases, **members: object) -> str:
    key = cases.run("CreateKey", **largest_key(cases.caller) | members)["KeyMetadata"]["Arn"]
    cases.defaults |= {"KeyId": key, "TargetKeyId": key}
    return key


def keys(cases: Cases) -> None:
    for _ in cases.page(1000):
        cases.caller.new_key()
    use_new_key(cases)
    cases.run("PutKeyPolicy", Policy=largest_key(cases.caller, 1)["Policy"])
    cases.run_each("UpdateKeyDescription", "UntagResource", "TagResource")
    cases.run("ListResourceTags", Limit=50)
    cases.run_each("DescribeKey", "GetKeyPolicy", "GetKeyLastUsage", "ListKeyPolicies", "ListKeys")
    cases.run("EnableKeyRotation", RotationPeriodInDays=2560)
    cases.run_each("RotateKeyOnDemand", "GetKeyRotationStatus", "ListKeyRotations")
    cases.run_each("DisableKeyRotation", "DisableKey", "ScheduleKeyDeletion")
    cases.run_each("CancelKeyDeletion", "EnableKey")


def aliases(cases: Cases) -> None:
    use_new_key(cases)
    for alias in names(50, 250):
        cases.run("CreateAlias", AliasName=f"alias/{alias}")
    cases.run("CreateAlias", QUOTA_REACHED, AliasName="alias/one-more")
    cases.run("ListAliases", Limit=100)
    use_new_key(cases)
    cases.run_each("UpdateAlias", "DeleteAlias", AliasName=f"alias/{name(250)}")


def grants(cases: Cases) -> None:
    use_new_key(cases)
    root = cases.caller.arn("iam", "root")
    cases.defaults |= {"GranteePrincipal": root, "RetiringPrincipal": root}
    grant = {
        "Operations": ["Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo", "RetireGrant"],
        "Constraints": {"EncryptionContextSubset": dict.fromkeys(names(8, 600), name(384))},
    }
    created = [cases.run("CreateGrant", Name=name(256, it), **grant) for it in cases.page(100)]
    cases.run_each("ListGrants", "ListRetirableGrants", Limit=100)
    cases.run("Encrypt", GrantTokens=[it["GrantToken"] for it in created[:10]])
    cases.run("RetireGrant", GrantId=created[0]["GrantId"])
    cases.run("RevokeGrant", GrantId=created[1]["GrantId"])


def symmetric_encryption(cases: Cases) -> None:
    key = use_new_key(cases)
    for side in ("", "Source", "Destination"):
        cases.defaults[f"{side}EncryptionContext"] = CONTEXT
    cases.defaults["CiphertextBlob"] = cases.run("Encrypt")["CiphertextBlob"]
    cases.run("ReEncrypt", DestinationKeyId=key)
    cases.run_each("Decrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext")
    cases.run("GenerateRandom")
    # The search for RSA primes takes a random time, so no fixed cap would hold for it.
    cases.defaults["KeyPairSpec"] = "ECC_NIST_P521"
    cases.run_each("GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext")


def signatures_and_macs(cases: Cases) -> None:
    cases.defaults |= {"Message": MESSAGE, "MacAlgorithm": "HMAC_SHA_512"}
    for spec, algorithm in [("ML_DSA_87", "ML_DSA_SHAKE_256"), ("ECC_NIST_P521", "ECDSA_SHA_512")]:
        use_new_key(cases, KeySpec=spec, KeyUsage="SIGN_VERIFY")
        cases.defaults["SigningAlgorithm"] = algorithm
        cases.run("Verify", Signature=cases.run("Sign")["Signature"])
    use_new_key(cases, KeySpec="HMAC_512", KeyUsage="GENERATE_VERIFY_MAC")
    cases.run("VerifyMac", Mac=cases.run("GenerateMac")["Mac"])


def shared_secrets(cases: Cases) -> None:
    use_new_key(cases, KeySpec="ECC_NIST_P521", KeyUsage="KEY_AGREEMENT")
    public_key = cases.run("GetPublicKey")["PublicKey"]
    cases.run("DeriveSharedSecret", KeyAgreementAlgorithm="ECDH", PublicKey=public_key)
    use_new_key(cases, KeySpec="ML_KEM_1024", KeyUsage="ENCAPSULATE_DECAPSULATE")
    cases.defaults["EncapsulationAlgorithm"] = "ML_KEM"
    blob = cases.run("Encapsulate")["SharedSecretCiphertextBlob"]
    cases.run("Decapsulate", SharedSecretCiphertextBlob=blob)


def import_rsa_key(cases: Cases, usage: str) -> None:
    use_new_key(cases, Origin="EXTERNAL", KeySpec="RSA_4096", KeyUsage=usage)
    algorithm = "RSA_AES_KEY_WRAP_SHA_256"
    given = cases.run(
        "GetParametersForImport", WrappingAlgorithm=algorithm, WrappingKeySpec="RSA_2048"
    )
    cases.run(
        "ImportKeyMaterial",
        ImportToken=given["ImportToken"],
        EncryptedKeyMaterial=wrap(algorithm, given["PublicKey"], new_material("RSA_4096")),
        KeyMaterialDescription=None,
        **FOR_EVER,
    )


def imported_rsa_keys(cases: Cases) -> None:
    import_rsa_key(cases, "SIGN_VERIFY")
    cases.defaults |= {"Message": MESSAGE, "SigningAlgorithm": "RSASSA_PSS_SHA_512"}
    cases.run("Verify", Signature=cases.run("Sign")["Signature"])
    import_rsa_key(cases, "ENCRYPT_DECRYPT")
    cases.defaults["EncryptionAlgorithm"] = "RSAES_OAEP_SHA_1"
    encrypted = cases.run("Encrypt", Plaintext=bytes(470))
    cases.run("Decrypt", CiphertextBlob=encrypted["CiphertextBlob"])
    cases.run("DeleteImportedKeyMaterial")


def replicas(cases: Cases) -> None:
    use_new_key(cases, MultiRegion=True)
    cases.run("ReplicateKey", ReplicaRegion=EU, **largest_key(cases.caller))

    def is_moved() -> bool:
        return cases.run("UpdatePrimaryRegion", OK, "InvalidState", PrimaryRegion=EU).is_one_of(OK)

    wait_until(is_moved, "the replica to become the primary key")


def key_stores(cases: Cases) -> None:
    def create(number: int, outcome: str) -> str | None:
        return cases.run(
            "CreateCustomKeyStore",
            outcome,
            CustomKeyStoreName=name(256, number),
            CustomKeyStoreType="EXTERNAL_KEY_STORE",
            XksProxyConnectivity="PUBLIC_ENDPOINT",
            XksProxyUriEndpoint=f"https://{PROXY_HOST}",
            XksProxyUriPath=f"/{cases.caller.account}{name(104, number)}/kms/xks/v1",
            XksProxyAuthenticationCredential=CREDENTIAL,
        ).members.get("CustomKeyStoreId")

    stores = [create(number, OK) for number in range(10)]
    create(10, QUOTA_REACHED)
    cases.run("DescribeCustomKeyStores")
    cases.defaults["CustomKeyStoreId"] = stores[0]
    cases.run("UpdateCustomKeyStore", NewCustomKeyStoreName=name(256, 10))
    cases.run("ConnectCustomKeyStore")
    wait_until(lambda: b'"CONNECTED"' in cases.run("DescribeCustomKeyStores").body, "a connection")
    cases.run_each("DisconnectCustomKeyStore", "DeleteCustomKeyStore")


KMS = [
    keys,
    aliases,
    grants,
    symmetric_encryption,
    signatures_and_macs,
    shared_secrets,
    imported_rsa_keys,
    replicas,
    key_stores,
]
