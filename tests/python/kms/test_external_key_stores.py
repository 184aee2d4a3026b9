"""External key stores against a proxy that records requests and fails on demand."""

import base64
import concurrent.futures
import contextlib
import json
import ssl
import threading
from collections.abc import Iterator

import botocore.exceptions
import pytest

import scripted_proxy as script
from external_store import Store
from key_store_support import (
    ACCOUNT,
    INVALID_STATE,
    INVALID_STORE_STATE,
    Json,
    Region,
    check_operations,
    client,
    connect,
    describe,
    disconnect,
    eventually,
    fails,
)
from kms_checks import key_state, pages
from local_cluster import free_ports
from processes import wait_until
from scripted_proxy import CREDENTIAL, NEXT_CREDENTIAL, ScriptedProxy
from tls_files import certificate

SERVICE = "com.amazonaws.vpce.us-east-1.vpce-svc-0123"
UNREACHABLE = "XksProxyUriUnreachableException"
INVALID_RESPONSE = "XksProxyInvalidResponseException"
INVALID_CONFIGURATION = "XksProxyInvalidConfigurationException"
INVALID_KEY = "XksKeyInvalidConfigurationException"
NOT_INTERPRETED = "cannot interpret the response"


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> ScriptedProxy:
    file = tmp_path_factory.mktemp("proxy") / "proxy.pem"
    return ScriptedProxy(certificate(file, "*.xks.test", common_name='the "proxy"'))


@pytest.fixture(scope="module")
def region(tmp_path_factory: pytest.TempPathFactory, proxy: ScriptedProxy) -> Iterator[Region]:
    folder = tmp_path_factory.mktemp("xks")
    expired = ScriptedProxy(certificate(folder / "expired.pem", "*.xks.test", days=-1))
    old_tls = ScriptedProxy(proxy.section["ca"], ssl.TLSVersion.TLSv1_2)
    closed = [f"127.0.0.9:{free_ports(1)}"]
    hosts = {
        "a": {},
        "b": {},
        "slow": {"timeout_ms": 500},
        "quota": {"requests_per_second": 2},
        "reserved": {"accounts": [ACCOUNT]},
        "private": {"vpc_endpoint_service": SERVICE},
        "down": {"addresses": closed},
        "half-down": {"addresses": closed + proxy.section["addresses"]},
        "tls12": old_tls.section,
        "expired": expired.section | {"vpc_endpoint_service": f"{SERVICE}4"},
        "untrusted": {"ca": certificate(folder / "other.pem", "*.xks.test")},
        "other.name": {},
    }
    # A long timeout, so that a busy machine causes no retries.
    proxies = [
        {"host": f"{host}.xks.test", "timeout_ms": 20_000} | proxy.section | more
        for host, more in hosts.items()
    ]
    with Region(
        folder, xks_proxies=[*proxies, {"host": "default.xks.test"} | proxy.section]
    ) as region:
        yield region
        assert not region.has_written(CREDENTIAL["RawSecretAccessKey"])


@pytest.fixture
def store(region: Region, proxy: ScriptedProxy, account: str) -> Store:
    return Store(region, proxy, account)


def private(service: str = SERVICE) -> Json:
    return {
        "XksProxyConnectivity": "VPC_ENDPOINT_SERVICE",
        "XksProxyVpcEndpointServiceName": service,
    }


def test_a_new_key_store(store: Store, region: Region) -> None:
    entry = describe(store.kms, store.create())
    assert entry.pop("CreationDate")
    assert entry == {
        "CustomKeyStoreId": store.id,
        "CustomKeyStoreName": "store",
        "ConnectionState": "DISCONNECTED",
        "CustomKeyStoreType": "EXTERNAL_KEY_STORE",
        "XksProxyConfiguration": {
            "Connectivity": "PUBLIC_ENDPOINT",
            "AccessKeyId": CREDENTIAL["AccessKeyId"],
            "UriEndpoint": "https://a.xks.test",
            "UriPath": store.path,
        },
    }
    [seen] = store.tenant.requests
    request_id = region.record("CreateCustomKeyStore", store.id)["requestID"]
    assert seen.path == f"{store.path}/health"
    assert seen.body == {
        "requestMetadata": {"kmsOperation": "CreateCustomKeyStore", "kmsRequestId": request_id}
    }
    with fails("CustomKeyStoreNotFoundException"):
        region.kms.connect_custom_key_store(CustomKeyStoreId=store.id)  # another account
    store.kms.delete_custom_key_store(CustomKeyStoreId=store.id)
    record = region.record("DeleteCustomKeyStore", store.id)
    assert (
        record["additionalEventData"] == {"customKeyStoreName": "store"}
        and "resources" not in record
    )
    assert store.kms.describe_custom_key_stores()["CustomKeyStores"] == []


@pytest.mark.parametrize("host", ["A", "tls12", "half-down"])
def test_operations(store: Store, host: str) -> None:
    store.open(host)
    check_operations(store.kms, store.key)
    key = store.kms.describe_key(KeyId=store.key)["KeyMetadata"]
    assert (key["CustomKeyStoreId"], key["XksKeyConfiguration"]) == (store.id, {"Id": "first"})
    assert not key.keys() & {"CloudHsmClusterId", "CurrentKeyMaterialId"}
    with fails("UnsupportedOperationException"):
        store.kms.generate_random(NumberOfBytes=1, CustomKeyStoreId=store.id)


def test_neither_side_can_decrypt_alone(store: Store, region: Region, account: str) -> None:
    store.open()
    data_key = store.kms.generate_data_key(KeyId=store.key, KeySpec="AES_256")
    [seen] = store.tenant.requests
    record = region.record("GenerateDataKey", store.key)
    assert record["additionalEventData"] == {"customKeyStoreId": store.id, "xksKeyId": "first"}
    assert seen.path == f"{store.path}/keys/first/encrypt"
    assert seen.body["requestMetadata"] == {
        "awsPrincipalArn": f"arn:aws:iam::{account}:root",
        "kmsKeyArn": store.key,
        "kmsOperation": "GenerateDataKey",
        "kmsRequestId": record["requestID"],
    }
    inner = base64.b64decode(seen.body["plaintext"])
    assert data_key["Plaintext"] not in inner
    with fails("InvalidCiphertextException"):
        store.kms.decrypt(CiphertextBlob=inner)
    with fails("IncorrectKeyException"):
        store.kms.decrypt(
            CiphertextBlob=data_key["CiphertextBlob"], KeyId=store.create_key()["Arn"]
        )


def test_damaged_ciphertexts_and_wrong_keys(store: Store, region: Region) -> None:
    store.open()
    blob = store.encrypt()["CiphertextBlob"]
    inner_length = len(base64.b64decode(store.tenant.requests[0].body["plaintext"]))
    for members in (
        {"CiphertextBlob": blob[:-1] + bytes([blob[-1] ^ 1])},
        {"CiphertextBlob": blob, "EncryptionContext": {"a": "b"}},
    ):
        with fails(INVALID_STATE, "ciphertext or additional authenticated data is corrupted"):
            store.kms.decrypt(**members)
    record = region.record("Decrypt", store.key)
    assert (record["errorCode"], record["additionalEventData"]["xksKeyId"]) == (
        INVALID_STATE,
        "first",
    )
    for length, message in ((inner_length, "proxy submitted for decryption"), (3, NOT_INTERPRETED)):
        store.tenant.fault = script.changed(plaintext=script.b64(bytes(length)))
        with fails(INVALID_STATE, message):
            store.kms.decrypt(CiphertextBlob=blob)
    assert len(store.tenant.requests) == 5, "no request is repeated"


def test_key_states_follow_the_connection(store: Store, region: Region) -> None:
    store.open()
    kms, blob, doomed = store.kms, store.encrypt()["CiphertextBlob"], store.create_key()["Arn"]
    kms.schedule_key_deletion(KeyId=doomed, PendingWindowInDays=7)
    disconnect(kms, store.id)
    store.tenant.requests.clear()
    for call in (store.encrypt, lambda: kms.decrypt(CiphertextBlob=blob)):
        with fails(INVALID_STATE, f"{store.key} is unavailable."):
            call()
    with fails(INVALID_STORE_STATE):
        store.create_key("third")
    with fails("CustomKeyStoreHasCMKsException"):
        kms.delete_custom_key_store(CustomKeyStoreId=store.id)
    kms.disable_key(KeyId=store.key)
    kms.create_grant(
        KeyId=store.key, GranteePrincipal=f"arn:aws:iam::{ACCOUNT}:root", Operations=["Decrypt"]
    )
    assert (key_state(kms, store.key), key_state(kms, doomed)) == ("Unavailable", "PendingDeletion")
    assert store.tenant.requests == []
    assert connect(kms, store.id) == "CONNECTED"
    with fails("DisabledException"):
        store.encrypt()
    kms.enable_key(KeyId=store.key)
    assert region.kms.decrypt(CiphertextBlob=blob)["Plaintext"] == b"hello", "by the grant"
    with fails("XksKeyAlreadyInUseException"):
        store.create_key()
    region.advance("8d")
    region.record("DeleteKey", doomed)
    assert store.create_key()["KeyState"] == "Enabled"


def test_updates(store: Store, region: Region) -> None:
    store.open()
    region.advance("2d")
    assert region.metric("xks_proxy_credential_age_days", store.id) == 2
    before = describe(store.kms, store.id)
    with fails("XksProxyIncorrectAuthenticationCredentialException"):
        store.update(
            NewCustomKeyStoreName="new",
            XksProxyAuthenticationCredential=CREDENTIAL | {"RawSecretAccessKey": "x" * 43},
        )
    with fails(INVALID_STORE_STATE):
        store.update(XksProxyUriEndpoint="https://b.xks.test")
    with fails("ValidationException", "KeyStorePassword"):
        store.update(KeyStorePassword="password")
    assert describe(store.kms, store.id) == before
    path = store.path.replace("v1", "v2")
    store.update(
        NewCustomKeyStoreName="new",
        XksProxyUriPath=path,
        XksProxyAuthenticationCredential=NEXT_CREDENTIAL,
    )
    store.encrypt()
    seen = store.tenant.requests[-1]
    assert seen.path.startswith(path) and NEXT_CREDENTIAL["AccessKeyId"] in seen.authorization
    assert store.kms.describe_custom_key_stores(CustomKeyStoreName="new")["CustomKeyStores"]
    assert region.metric("xks_proxy_credential_age_days", store.id) == 0


def test_vpc_endpoint_services(store: Store, account: str) -> None:
    with fails("XksProxyVpcEndpointServiceNotFoundException"):
        store.create("private", **private(f"{SERVICE}9"))
    with fails("XksProxyVpcEndpointServiceInvalidConfigurationException"):
        store.create("unknown", **private())
    store.create("private", **private())
    assert store.tenant.requests == []
    assert (
        describe(store.kms, store.id)["XksProxyConfiguration"]["VpcEndpointServiceOwner"] == account
    )
    with fails("XksProxyVpcEndpointServiceInUseException"):
        store.create("private", CustomKeyStoreName="second", **private())
    with fails("XksProxyUriEndpointInUseException"):
        store.create("private", CustomKeyStoreName="second")
    with fails("ValidationException", "XksProxyUriEndpoint is required"):
        store.update(XksProxyConnectivity="PUBLIC_ENDPOINT")
    store.update(XksProxyConnectivity="PUBLIC_ENDPOINT", XksProxyUriEndpoint="https://b.xks.test")
    assert "VpcEndpointServiceName" not in describe(store.kms, store.id)["XksProxyConfiguration"]
    store.update(XksProxyUriEndpoint="https://private.xks.test", **private())
    assert connect(store.kms, store.id) == "CONNECTED"


def test_unique_settings_the_quota_and_pages(store: Store) -> None:
    ids = [
        store.create(CustomKeyStoreName=f"s{n}", XksProxyUriPath=f"/{n}/kms/xks/v1")
        for n in range(10)
    ]
    with fails("LimitExceededException"):
        store.create()
    with fails("CustomKeyStoreNameInUseException"):
        store.update(NewCustomKeyStoreName="s0")
    with fails("XksProxyUriInUseException"):
        store.update(XksProxyUriPath="/0/kms/xks/v1")
    with fails("InvalidMarkerException"):
        store.kms.describe_custom_key_stores(Marker="x")
    listed = pages(store.kms.describe_custom_key_stores, "CustomKeyStores", Limit=3)
    assert [entry["CustomKeyStoreId"] for page in listed for entry in page] == sorted(ids)


def test_members_must_fit_the_type(store: Store) -> None:
    for missing in (
        "XksProxyConnectivity",
        "XksProxyUriEndpoint",
        "XksProxyUriPath",
        "XksProxyAuthenticationCredential",
    ):
        with fails("ValidationException", f"{missing} is required"):
            store.create(**{missing: None})
    for changes in (
        {"CustomKeyStoreType": None},
        {"TrustAnchorCertificate": "x"},
        {"XksProxyVpcEndpointServiceName": SERVICE},
    ):
        with fails("ValidationException", "is not valid"):
            store.create(**changes)


@pytest.mark.parametrize(
    ("host", "code", "message"),
    [
        ("unknown", UNREACHABLE, "An operator must allow"),
        ("reserved", UNREACHABLE, "An operator must allow"),
        ("down", UNREACHABLE, "transient network issue"),
        ("untrusted", INVALID_CONFIGURATION, "cannot establish a TLS connection"),
        ("other.name", INVALID_CONFIGURATION, "cannot establish a TLS connection"),
    ],
)
def test_hosts_that_cannot_be_used(store: Store, host: str, code: str, message: str) -> None:
    with fails(code, message):
        store.create(host)
    assert store.tenant.requests == []


def test_an_expired_certificate(store: Store) -> None:
    store.create("expired", **private(f"{SERVICE}4"))
    assert connect(store.kms, store.id) == "XKS_PROXY_INVALID_TLS_CONFIGURATION"


UNINTELLIGIBLE = (NOT_INTERPRETED, INVALID_RESPONSE, "XKS_PROXY_INVALID_RESPONSE")
FAULTS = {
    "denied": (
        script.error("AccessDeniedException", 403),
        "denied access",
        INVALID_CONFIGURATION,
        "XKS_PROXY_ACCESS_DENIED",
    ),
    "credential": (
        script.error("AuthenticationFailedException", 401),
        "could not authenticate",
        "XksProxyIncorrectAuthenticationCredentialException",
        "INVALID_CREDENTIALS",
    ),
    "dependency": (
        script.error("DependencyTimeoutException", 503),
        "time allotted",
        UNREACHABLE,
        "XKS_PROXY_TIMED_OUT",
    ),
    "internal": (
        script.error("InternalException", 500),
        "with the external key manager",
        INVALID_RESPONSE,
        "XKS_PROXY_INVALID_RESPONSE",
    ),
    "path": (
        script.error("InvalidUriPathException", 404),
        "invalid URI path",
        INVALID_CONFIGURATION,
        "XKS_PROXY_INVALID_CONFIGURATION",
    ),
    "throttled": (
        script.error("ThrottlingException", 429),
        "very high request rate",
        UNREACHABLE,
        "XKS_PROXY_NOT_REACHABLE",
    ),
    "unsupported": (
        script.error("UnsupportedOperationException", 501),
        "does not support",
        "UnsupportedOperationException",
        "XKS_PROXY_INVALID_RESPONSE",
    ),
    "closed": (script.raw(""), "cannot communicate", UNREACHABLE, "XKS_PROXY_NOT_REACHABLE"),
    "validation": (script.error("ValidationException", 400), *UNINTELLIGIBLE),
    "unknown error": (script.error("NewException", 400), *UNINTELLIGIBLE),
    "html": (script.raw("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>"), *UNINTELLIGIBLE),
    "redirect": (
        script.raw("HTTP/1.1 307 X\r\nLocation: /x/kms/xks/v1/health\r\nContent-Length: 0\r\n\r\n"),
        *UNINTELLIGIBLE,
    ),
    "truncated": (script.raw("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"), *UNINTELLIGIBLE),
    "not HTTP": (script.raw("220 mail server\r\n"), *UNINTELLIGIBLE),
    "endless": (script.endless, *UNINTELLIGIBLE),
}


@pytest.mark.parametrize("name", FAULTS)
def test_errors_of_each_operation(store: Store, name: str) -> None:
    disconnected = store.create("b", CustomKeyStoreName="disconnected")
    store.open()
    store.tenant.fault, message, code, connection_code = FAULTS[name]
    with fails(INVALID_STATE, message):
        store.encrypt()
    with fails(INVALID_STORE_STATE, message):
        store.create_key()
    with fails(code, message):
        store.update(XksProxyUriPath=store.path)
    assert connect(store.kms, disconnected) == connection_code
    store.tenant.fault = None
    assert store.encrypt()["KeyId"] == store.key


def test_external_keys_that_cannot_be_used(store: Store) -> None:
    store.open()
    for store.tenant.fault, code, message in [
        (
            script.error("KeyNotFoundException", 404),
            "XksKeyNotFoundException",
            "could not find the external key",
        ),
        (script.error("InvalidStateException", 400), INVALID_KEY, "is not enabled"),
        (
            script.error("InvalidKeyUsageException", 400),
            INVALID_KEY,
            "external key does not support",
        ),
    ]:
        with fails(code, message):
            store.create_key()
        with fails(INVALID_STATE, message):
            store.encrypt()
    for member, value, shown in [
        ("keySpec", "AES_128", "AES_128"),
        ("keyStatus", "DISABLED", "DISABLED"),
        ("keyUsage", ["ENCRYPT"], "[ENCRYPT]"),
    ]:
        store.tenant.fault = script.changed(**{member: value})
        with fails(INVALID_KEY, f"specified external key is {shown}."):
            store.create_key()
    store.tenant.requests.clear()
    for changes, code in [
        ({"XksKeyId": ".."}, "XksKeyNotFoundException"),
        ({"MultiRegion": True}, "UnsupportedOperationException"),
        (
            {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"},
            "UnsupportedOperationException",
        ),
        ({"Origin": "AWS_KMS"}, "ValidationException"),
        ({"CustomKeyStoreId": "cks-1"}, "CustomKeyStoreNotFoundException"),
    ]:
        with fails(code):
            store.create_key(**changes)
    assert store.tenant.requests == [] and len(store.kms.list_keys()["Keys"]) == 1


def test_ciphertexts_with_wrong_parts(store: Store) -> None:
    store.open()
    store.encrypt()
    aad, inner = (
        base64.b64decode(store.tenant.requests[0].body[name])
        for name in ("additionalAuthenticatedData", "plaintext")
    )
    lengths = [
        (21, 12, len(inner), 16),
        (0, 13, len(inner), 16),
        (0, 12, len(inner) + 16, 16),
        (0, 12, len(inner), 12),
    ]
    wrong = [script.encrypted(aad, *map(bytes, parts)) for parts in lengths]
    for members in [
        *wrong,
        {"ciphertextDataIntegrityValue": None},
        {"authenticationTag": script.b64(bytes(16))},
    ]:
        store.tenant.fault = script.changed(**members)
        with fails(INVALID_STATE, NOT_INTERPRETED):
            store.encrypt()


def test_no_key_manager_is_available(store: Store) -> None:
    store.create()
    store.tenant.fault = script.changed(ekmFleetDetails=script.fleet("UNAVAILABLE"))
    with fails(UNREACHABLE, "unhealthy state"):
        store.update(XksProxyUriPath=store.path)
    assert connect(store.kms, store.id) == "XKS_PROXY_NOT_REACHABLE"


@pytest.mark.parametrize("fault", [script.never, script.half])
def test_the_default_timeout(store: Store, region: Region, fault: script.Fault) -> None:
    eventually(lambda: {"id": store.create("default")})
    store.tenant.fault = fault
    assert connect(store.kms, store.id) == "XKS_PROXY_TIMED_OUT"
    assert (
        region.metric(
            "xks_proxy_latency_seconds_sum", store.id, kms_operation="ConnectCustomKeyStore"
        )
        >= 0.5
    )


def test_one_retry_and_the_circuit_breaker(store: Store, region: Region) -> None:
    store.open("slow")
    faults = [script.Handler.reply, script.never]
    store.tenant.fault = lambda *request: faults.pop()(*request)
    store.encrypt()
    first, second = store.tenant.requests
    assert first.body == second.body

    def time_out(_: int) -> None:
        with fails(INVALID_STATE, "did not respond in time"):
            store.encrypt()

    store.tenant.fault = script.never
    with concurrent.futures.ThreadPoolExecutor(10) as threads:
        list(threads.map(time_out, range(30)))
    assert (
        region.metric(
            "xks_proxy_errors_total", store.id, error_type="Retryable", kms_operation="Encrypt"
        )
        == 30
    )
    assert (
        region.metric("xks_proxy_latency_seconds_count", store.id, kms_operation="Encrypt") < 30
    ), "some were not sent"
    store.tenant.fault = None
    eventually(store.encrypt)


def test_other_requests_run_while_a_proxy_hangs(store: Store) -> None:
    store.open()
    released = threading.Event()
    store.tenant.fault = lambda handler, correct: released.wait(30) and handler.reply(correct)
    with concurrent.futures.ThreadPoolExecutor(17) as threads:
        waiting = [threads.submit(call) for call in [store.create_key] + [store.encrypt] * 16]
        wait_until(lambda: len(store.tenant.requests) == 17, "all requests at the proxy")
        store.kms.encrypt(KeyId=store.kms.create_key()["KeyMetadata"]["Arn"], Plaintext=b"x")
        assert not any(call.done() for call in waiting)
        released.set()
    assert all(call.result()["KeyId"] for call in waiting)


def test_the_request_quota(store: Store, region: Region) -> None:
    store.open("quota")
    with fails("ThrottlingException"):
        for _ in range(1000):
            store.tenant.requests.clear()
            store.encrypt()
    assert store.tenant.requests == []
    assert (
        region.metric("external_key_store_throttle_total", store.id, kms_operation="Encrypt") == 1
    )


def test_metrics_and_reused_connections(store: Store, region: Region) -> None:
    store.open()
    for _ in range(5):
        store.encrypt()
    assert len({seen.client_port for seen in store.tenant.requests}) == 1
    store.tenant.fault = script.error("AuthenticationFailedException", 401)
    with contextlib.suppress(botocore.exceptions.ClientError):
        store.encrypt()
    for kind, name, count in (
        ("N/A", "None", 5),
        ("Non-retryable", "AuthenticationFailedException", 1),
    ):
        assert (
            region.metric(
                "xks_proxy_errors_total",
                store.id,
                xks_operation="Encrypt",
                error_type=kind,
                exception_name=name,
            )
            == count
        )
    assert (
        8.9
        < region.metric(
            "xks_proxy_certificate_days_to_expire", store.id, certificate_name=r"the \"proxy\""
        )
        < 9
    )
    assert region.metric("key_store_state", store.id, state="CONNECTED") == 1
    states = "xks_external_key_manager_states"
    wait_until(lambda: region.metric(states, store.id), "a health check")
    assert [
        region.metric(states, store.id, xks_external_key_manager_state=state)
        for state in ("Active", "Degraded", "Unavailable")
    ] == [0, 1, 1]


def test_the_condition_key_origin(store: Store, region: Region, account: str) -> None:
    store.open()
    iam = client(region.url, account, service="iam")
    arn = iam.create_user(UserName="app")["User"]["Arn"]
    condition = {"StringEquals": {"kms:KeyOrigin": "EXTERNAL_KEY_STORE"}}
    statement = {"Effect": "Allow", "Action": "kms:*", "Resource": "*", "Condition": condition}
    iam.put_user_policy(
        UserName="app",
        PolicyName="p",
        PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [statement]}),
    )
    access_key = iam.create_access_key(UserName="app")["AccessKey"]
    normal = store.kms.create_key()["KeyMetadata"]["Arn"]
    store.kms = client(region.url, access_key["AccessKeyId"], access_key["SecretAccessKey"])
    store.encrypt()
    store.create_key()
    for call in (
        store.kms.create_key,
        store.create,
        lambda: store.kms.encrypt(KeyId=normal, Plaintext=b"x"),
    ):
        with fails("AccessDeniedException"):
            call()
    assert [seen.body["requestMetadata"]["awsPrincipalArn"] for seen in store.tenant.requests] == [
        arn,
        arn,
    ]
