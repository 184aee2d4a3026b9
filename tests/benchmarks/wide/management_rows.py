"""Rows for the KMS operations that create, describe and change keys."""

from collections.abc import Iterator

import key_import
from operated_regions import allow_account, policy
from own_deployment import Json
from own_regions import EU
from processes import wait_until
from signed_calls import Caller
from wide import burst, key_specs, openssl_cases, vault_cases
from wide.api_cases import (
    CREATE_KEY,
    ENCRYPT,
    Parameters,
    adding,
    after,
    api_case,
    new_key,
    no_parameters,
    shared_key,
)
from wide.key_specs import SYMMETRIC, region_for
from wide.meter import DISTINCT, REPEATED, Load, key_generation_load
from wide.rows import (
    OPENSSL,
    READ,
    TEN_AT_ONCE,
    TWO_REGIONS,
    VAULT,
    VAULT_COMMON,
    WRITE,
    Case,
    Row,
    Timing,
)
from wide.servers import Meridian, Servers, new_name, one_region, two_regions

#: Preparing each of these requests generates an RSA wrapping key.
IMPORTS = Load(6, 12, is_distinct=True)
WRAPPING_ALGORITHM = "RSA_AES_KEY_WRAP_SHA_256"


def new_alias(meridian: Meridian) -> Json:
    return {"AliasName": f"alias/{new_name()}", "TargetKeyId": meridian.new_key()}


existing_alias = after("CreateAlias", new_alias, "AliasName")


def alias_update(meridian: Meridian) -> Json:
    return existing_alias(meridian) | {"TargetKeyId": meridian.new_key()}


def grant_on(meridian: Meridian, key_id: str) -> Json:
    return {
        "KeyId": key_id,
        "GranteePrincipal": meridian.principal,
        "RetiringPrincipal": meridian.principal,
        "Operations": ["Decrypt"],
        "Constraints": {"EncryptionContextSubset": {"tenant": new_name()}},
    }


def new_grant(meridian: Meridian) -> Json:
    return grant_on(meridian, meridian.caller.new_key())


def new_policy(meridian: Meridian) -> Json:
    statement = allow_account(meridian.caller.account) | {"Sid": new_name()}
    return new_key(meridian) | {"Policy": policy(statement)}


def tags(count: int) -> list[Json]:
    return [{"TagKey": f"tag-{number}", "TagValue": "value"} for number in range(count)]


def key_with_tags(count: int) -> Parameters:
    return lambda meridian: {"KeyId": meridian.new_key(Tags=tags(count))}


GET_KEY_POLICY = api_case("GetKeyPolicy", shared_key)
LIST_TAGS = api_case("ListResourceTags", key_with_tags(1))
PUT_KEY_POLICY = api_case("PutKeyPolicy", new_policy, DISTINCT)
TAG_RESOURCE = api_case("TagResource", adding(new_key, Tags=tags(1)), DISTINCT)


def read_rows() -> Iterator[Row]:
    yield Row(api_case("DescribeKey", shared_key), VAULT_COMMON, vault_cases.read_key(SYMMETRIC))
    reads = {
        "DescribeCustomKeyStores": no_parameters,
        "GetKeyLastUsage": shared_key,
        "GetKeyRotationStatus": shared_key,
        "ListKeyPolicies": shared_key,
        "ListKeyRotations": after("RotateKeyOnDemand", new_key, "KeyId"),
    }
    cases = [api_case(name, parameters) for name, parameters in reads.items()]
    for case in (GET_KEY_POLICY, LIST_TAGS, *cases):
        yield Row(case, READ, ENCRYPT)


def change_rows() -> Iterator[Row]:
    """Each request gets its own key, so that none is a change without an effect."""
    existing_grant = after("CreateGrant", new_grant, "KeyId", "GrantId")
    changes = {
        "CreateAlias": new_alias,
        "UpdateAlias": alias_update,
        "DeleteAlias": existing_alias,
        "CreateGrant": new_grant,
        "RetireGrant": existing_grant,
        "RevokeGrant": existing_grant,
        "UntagResource": adding(key_with_tags(1), TagKeys=["tag-0"]),
        "DisableKey": new_key,
        "EnableKey": after("DisableKey", new_key, "KeyId"),
        "ScheduleKeyDeletion": new_key,
        "CancelKeyDeletion": after("ScheduleKeyDeletion", new_key, "KeyId"),
    }
    cases = [api_case(name, parameters, DISTINCT) for name, parameters in changes.items()]
    for case in (PUT_KEY_POLICY, TAG_RESOURCE, *cases):
        yield Row(case, WRITE, ENCRYPT)
    settings = {
        "UpdateKeyDescription": adding(new_key, Description="changed"),
        "EnableKeyRotation": new_key,
        "DisableKeyRotation": after("EnableKeyRotation", new_key, "KeyId"),
    }
    vault_config = vault_cases.change_key("config", {"auto_rotate_period": "8760h"})
    for name, parameters in settings.items():
        yield Row(api_case(name, parameters, DISTINCT), VAULT, vault_config)
    rotate = api_case("RotateKeyOnDemand", new_key, DISTINCT)
    yield Row(rotate, VAULT, vault_cases.change_key("rotate", {}))


def creation_rows(spec: str) -> Iterator[Row]:
    parameters = adding(no_parameters, KeySpec=spec, KeyUsage=key_specs.usage(spec))
    load = key_generation_load(spec, DISTINCT)
    case = api_case(f"CreateKey {spec}", parameters, load, region_for(spec))
    if spec in vault_cases.KEY_TYPES:
        yield Row(CREATE_KEY if spec == SYMMETRIC else case, VAULT, vault_cases.create_key(spec))
    if spec in key_specs.ASYMMETRIC:
        yield Row(case, OPENSSL, openssl_cases.case(openssl_cases.generate, spec), CREATE_KEY)


def create_ten_rsa_keys(servers: Servers) -> Timing:
    meridian = servers.meridian(one_region)
    request = meridian.sign("CreateKey", {"KeySpec": "RSA_4096", "KeyUsage": "SIGN_VERIFY"})
    return Timing(None, None, burst.send([request], count=10, clients=10).seconds)


def wrapping_request(spec: str, wrapping_spec: str = "RSA_2048") -> Parameters:
    def parameters(meridian: Meridian) -> Json:
        key_id = meridian.new_key(Origin="EXTERNAL", KeySpec=spec, KeyUsage=key_specs.usage(spec))
        algorithm = "SM2PKE" if wrapping_spec == "SM2" else WRAPPING_ALGORITHM
        return {"KeyId": key_id, "WrappingAlgorithm": algorithm, "WrappingKeySpec": wrapping_spec}

    return parameters


def import_request(spec: str) -> Parameters:
    wrapping_key = after(
        "GetParametersForImport", wrapping_request(spec), "KeyId", "ImportToken", "PublicKey"
    )

    def parameters(meridian: Meridian) -> Json:
        request = wrapping_key(meridian) | key_import.FOR_EVER
        material = key_import.new_material(spec)
        wrapped = key_import.wrap(WRAPPING_ALGORITHM, request.pop("PublicKey"), material)
        return request | {"EncryptedKeyMaterial": wrapped}

    return parameters


def import_rows() -> Iterator[Row]:
    for spec in (*key_specs.RSA, "SM2"):
        name, load = f"GetParametersForImport {spec}", key_generation_load(spec, REPEATED)
        case = api_case(name, wrapping_request(SYMMETRIC, spec), load, region_for(spec))
        yield Row(case, OPENSSL, openssl_cases.case(openssl_cases.generate, spec), ENCRYPT)
    unwrap = openssl_cases.case(openssl_cases.decrypt, "RSA_2048")
    first_import = api_case("ImportKeyMaterial", import_request(SYMMETRIC), IMPORTS)
    yield Row(first_import, OPENSSL, unwrap, CREATE_KEY)
    # Importing the same material again needs only one wrapping key for each spec.
    for spec in key_import.USAGES:
        reimport = api_case(
            f"ImportKeyMaterial {spec} again", import_request(spec), Load(20, 64, 8)
        )
        yield Row(reimport, OPENSSL, unwrap, CREATE_KEY)
    imported_key = after("ImportKeyMaterial", import_request(SYMMETRIC), "KeyId")
    yield Row(api_case("DeleteImportedKeyMaterial", imported_key, IMPORTS), WRITE, ENCRYPT)


def replication(meridian: Meridian) -> Json:
    return {"KeyId": meridian.new_key(MultiRegion=True), "ReplicaRegion": EU}


def primary_update(meridian: Meridian) -> Json:
    key = after("ReplicateKey", replication, "KeyId")(meridian)
    other = meridian.regions[1]
    describe = Caller(other.url(), "", other.access_key, EU).sign("kms", "DescribeKey", **key)
    wait_until(lambda: b'"KeyState":"Enabled"' in describe.send().body, "the replica")
    return key | {"PrimaryRegion": EU}


def multi_region_rows() -> Iterator[Row]:
    """The CPU time includes both Regions."""
    changes = {"ReplicateKey": replication, "UpdatePrimaryRegion": primary_update}
    for name, parameters in changes.items():
        yield Row(api_case(name, parameters, DISTINCT, two_regions), TWO_REGIONS, ENCRYPT)


def rows() -> Iterator[Row]:
    yield from read_rows()
    yield from change_rows()
    for spec in key_specs.ALL:
        yield from creation_rows(spec)
    ten_keys = Case("CreateKey RSA_4096, ten at once", create_ten_rsa_keys)
    yield Row(ten_keys, TEN_AT_ONCE, openssl_cases.case(openssl_cases.generate, "RSA_4096"))
    yield from import_rows()
    yield from multi_region_rows()
