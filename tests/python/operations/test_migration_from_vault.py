"""The Vault half of docs/guides/migration.md, with a real Vault server."""

import base64
import contextlib
import json
import os
import re
import shutil
import signal
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

import meridian_kms
import pytest

from gateway_process import http
from kms_checks import refused
from local_cluster import free_ports
from migration_scripts import (
    EU,
    GUIDE,
    US,
    Migration,
    b64,
    block,
    delete_for_good,
    deny,
    new_aliased_key,
    small_cluster,
)
from operated_regions import allow_account, policy
from processes import running

pytestmark = pytest.mark.slow

MESSAGE = b"written before the move"
MOVE = 'python move_vault_key.py --vault-address "$VAULT_ADDR" "${to_meridian[@]}"'
TOKEN = "root-token"
PENDING = [{"TagKey": "migration-pending", "TagValue": "true"}]


class Vault:
    def __init__(self, url):
        self.url = url

    def call(self, path, method="POST", **body):
        data = json.dumps(body).encode() if method == "POST" else None
        headers = {"X-Vault-Token": TOKEN}
        request = urllib.request.Request(f"{self.url}/v1/{path}", data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            answer = json.loads(response.read() or "{}")
        return answer.get("auth") or answer.get("data")

    def create(self, name, kind, versions=1, exportable=True, **settings):
        self.call(f"transit/keys/{name}", type=kind, exportable=exportable, **settings)
        for _ in range(versions - 1):
            self.call(f"transit/keys/{name}/rotate")

    def sign(self, name, **request):
        answer = self.call(f"transit/sign/{name}", input=b64(MESSAGE), **request)
        return without_prefix(answer["signature"])

    def encrypt(self, name, plaintext=MESSAGE, **request):
        answer = self.call(f"transit/encrypt/{name}", plaintext=b64(plaintext), **request)
        return answer["ciphertext"]

    def keys(self):
        names = self.call("transit/keys", "LIST")["keys"]
        return {name: self.call(f"transit/keys/{name}", "GET") for name in names}


def without_prefix(value):
    return base64.b64decode(value.split(":")[2])


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    if not shutil.which("vault"):
        pytest.skip("install Vault, for example conda-forge's package vault")
    directory, address = tmp_path_factory.mktemp("vault"), f"127.0.0.1:{free_ports(2)}"
    flags = [f"-dev-listen-address={address}", f"-dev-root-token-id={TOKEN}", "-dev-no-store-token"]
    log, variables = directory / "vault.log", {"PATH": os.environ["PATH"], "HOME": str(directory)}

    def is_ready():
        return "Root Token" in log.read_text() and http(f"http://{address}/v1/sys/health")

    with (
        running(log, "vault", "server", "-dev", *flags, env=variables, until=is_ready),
        small_cluster(directory) as url,
    ):
        yield Vault(f"http://{address}"), url


@pytest.fixture
def vault(servers):
    servers[0].call("sys/mounts/transit", type="transit")
    yield servers[0]
    servers[0].call("sys/mounts/transit", "DELETE")


@pytest.fixture
def migration(tmp_path, account, servers, vault):
    return Migration(tmp_path, account, servers[1], VAULT_ADDR=vault.url, VAULT_TOKEN=TOKEN)


def verifies(kms, alias, signature, algorithm="ECDSA_SHA_256"):
    request = {"Message": MESSAGE, "Signature": signature, "SigningAlgorithm": algorithm}
    try:
        return kms.verify(KeyId=alias, **request)["SignatureValid"]
    except kms.exceptions.KMSInvalidSignatureException:
        return False


def test_every_version_moves_with_the_token_of_the_guide(migration, vault):
    vault.create("releases", "ecdsa-p256", versions=2, exportable=False)
    assert "isn't exportable" in migration.follow_guide("move_vault_key.py", fails=True)
    migration.follow_guide("exportable=true")
    vault.call("sys/policies/acl/move", policy=block(GUIDE, "hcl"))
    token = vault.call("auth/token/create", policies=["move"])["client_token"]
    before = vault.keys()
    output = migration.follow_guide("move_vault_key.py", VAULT_TOKEN=token)
    assert re.findall(r"Moved and verified releases (v\d)", output) == ["v1", "v2"]
    assert vault.keys() == before
    first = vault.sign("releases", key_version=1)
    assert verifies(migration.kms, "alias/releases/v1", first)
    assert not verifies(migration.kms, "alias/releases", first)
    assert verifies(migration.kms, "alias/releases", vault.sign("releases"))

    # An interruption has left a key without material and the temporary key. Vault has rotated.
    key_id = migration.key("alias/releases/v1")["KeyId"]
    migration.kms.delete_imported_key_material(KeyId=key_id)
    migration.kms.tag_resource(KeyId=key_id, Tags=PENDING)
    vault.create(f"meridian-import-{key_id}", "ed25519")
    vault.call("transit/keys/releases/rotate")
    migration.follow_guide("move_vault_key.py", VAULT_TOKEN=token)
    assert migration.key_count() == 3 and list(vault.keys()) == ["releases"]
    assert verifies(migration.kms, "alias/releases/v1", first)
    assert verifies(migration.kms, "alias/releases", vault.sign("releases"))


def test_versions_that_stay_behind_are_reported(migration, vault):
    vault.create("old", "ed25519", versions=4)
    vault.call("transit/keys/old/config", min_decryption_version=3, min_encryption_version=4)
    vault.call("transit/keys/old/trim", min_available_version=2)
    output = migration.run(f"{MOVE} old", fails=True)
    assert re.findall(r"NOT MOVED old (v\d)", output) == ["v2"], output
    assert re.findall(r"Moved and verified old (v\d)", output) == ["v3", "v4"]
    assert "trimmed the versions before v2" in output and "retired v3" in output
    vault.call("transit/keys/old/config", min_decryption_version=2)
    output = migration.run(f"{MOVE} old")
    assert re.findall(r"Moved and verified old (v\d)", output) == ["v2", "v4"]
    assert "Already moved the retired old v3" in output
    assert verifies(migration.kms, "alias/old", vault.sign("old"), "ED25519_SHA_512")


def test_a_copy_of_another_key_fails_the_check(migration, vault):
    vault.create("app", "ecdsa-p256")
    migration.run(f"{MOVE} app")
    vault.call("transit/keys/app/config", deletion_allowed=True)
    vault.call("transit/keys/app", "DELETE")
    vault.create("app", "ecdsa-p256")
    output = migration.run(f"{MOVE} app", fails=True)
    assert "different key material" in output and "Moved" not in output
    vault.call("transit/keys/app/rotate")
    vault.call("transit/keys/app/config", min_encryption_version=2)
    assert "different key material" in migration.run(f"{MOVE} app", fails=True)
    vault.call("transit/keys/app/config", min_decryption_version=2)
    assert "can't confirm" in migration.run(f"{MOVE} app", fails=True)
    assert migration.key_count() == 1 and sign(migration.kms, "alias/app")


def test_the_main_alias_keeps_working_after_a_failure(migration, vault):
    vault.create("app", "ecdsa-p256")
    migration.run(f"{MOVE} app")
    vault.call("transit/keys/app/rotate")
    vault.call("transit/keys/app/config", min_encryption_version=2)
    with meridian_kms.Faults(migration.url).during("lose-response", operations=["UpdateAlias"]):
        assert "NOT UNDONE" in migration.run(f"{MOVE} app", fails=True)
    assert sign(migration.kms, "alias/app")
    migration.kms.disable_key(KeyId=migration.key("alias/app/v2")["KeyId"])
    assert "would stop working" in migration.run(f"{MOVE} app", fails=True)
    assert sign(migration.kms, "alias/app")


def write_strict_policy(migration):
    no_grants = deny("kms:CreateGrant")
    strict = policy(allow_account(migration.account), no_grants)
    (migration.directory / "policy.json").write_text(strict, encoding="utf-8-sig")
    return no_grants


def test_a_rerun_with_fewer_flags_does_not_create_a_weaker_key(migration, vault):
    vault.create("app", "ecdsa-p256")
    no_grants = write_strict_policy(migration)
    migration.run(f"{MOVE} app --replica-regions {EU} --policy policy.json")
    vault.call("transit/keys/app/rotate")
    assert "pass --policy" in migration.run(f"{MOVE} app --replica-regions {EU}", fails=True)
    output = migration.run(f"{MOVE} app --policy policy.json", fails=True)
    assert f"add {EU} to --replica-regions" in output
    assert migration.key_count() == 1
    migration.run(f"{MOVE} app --replica-regions {EU} --policy policy.json")
    for kms in (migration.kms, migration.client(region=EU)):
        assert verifies(kms, "alias/app", vault.sign("app"))
        stored = kms.get_key_policy(KeyId=migration.key("alias/app")["KeyId"])["Policy"]
        assert no_grants in json.loads(stored)["Statement"]


@pytest.mark.parametrize(
    "revoke",
    [
        "delete_imported_key_material",
        "disable_key",
        pytest.param("schedule_key_deletion", marks=pytest.mark.long),
    ],
)
def test_a_rerun_does_not_bring_back_a_revoked_key(migration, vault, revoke):
    vault.create("app", "ecdsa-p256")
    migration.run(f"{MOVE} app --replica-regions {EU}")
    key_id = migration.key("alias/app")["KeyId"]
    clients = [migration.client(region=EU), migration.kms]
    for kms in clients:
        getattr(kms, revoke)(KeyId=key_id)
        for alias in ("alias/app", "alias/app/v1"):
            kms.delete_alias(AliasName=alias)
    output = migration.run(f"{MOVE} app --replica-regions {EU}", fails=True)
    assert output.count("may have been revoked") == 2
    for kms in clients:
        assert [key["KeyId"] for key in kms.list_keys()["Keys"]] == [key_id]
        assert not kms.describe_key(KeyId=key_id)["KeyMetadata"]["Enabled"]


def test_an_unfinished_replica_does_not_bring_back_a_revoked_key(migration, vault):
    vault.create("app", "ecdsa-p256")
    migration.run(f"{MOVE} app --replica-regions {EU}")
    key_id, eu = migration.key("alias/app")["KeyId"], migration.client(region=EU)
    eu.tag_resource(KeyId=key_id, Tags=PENDING)
    for kms in (eu, migration.kms):
        kms.delete_imported_key_material(KeyId=key_id)
    assert "no enabled copy" in migration.run(f"{MOVE} app --replica-regions {EU}", fails=True)
    assert eu.describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"] == "PendingImport"


def deny_signing(migration, alias):
    strict = policy(allow_account(migration.account), deny("kms:Sign"))
    migration.kms.put_key_policy(KeyId=migration.key(alias)["KeyId"], Policy=strict)


def test_a_retired_version_may_deny_signing(migration, vault):
    vault.create("app", "ecdsa-p256", versions=2)
    vault.call("transit/keys/app/config", min_encryption_version=2)
    migration.run(f"{MOVE} app")
    deny_signing(migration, "alias/app/v1")
    vault.call("transit/keys/app/rotate")
    migration.run(f"{MOVE} app")
    assert verifies(migration.kms, "alias/app", vault.sign("app"))


def create_unfinished_primary(migration, version, **request):
    """This is what a run with --replica-regions leaves behind if it's killed early."""
    source = f"vault:transit/app:v{version}:ECC_NIST_P256:SIGN_VERIFY"
    request |= {"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY", "Origin": "EXTERNAL"}
    tags = [{"TagKey": "migrated-from", "TagValue": source}, *PENDING]
    return migration.kms.create_key(MultiRegion=True, Tags=tags, **request)["KeyMetadata"]["KeyId"]


def test_a_blocked_version_gets_no_new_replica(migration, vault):
    vault.create("app", "ecdsa-p256", versions=2)
    vault.call("transit/keys/app/config", min_encryption_version=2)
    for version in (1, 2):
        create_unfinished_primary(migration, version)
    migration.run(f"{MOVE} app")
    deny_signing(migration, "alias/app/v1")
    output = migration.run(f"{MOVE} app --replica-regions {EU}", fails=True)
    assert re.findall(r"NOT MOVED app (v\d)", output) == ["v1"]
    replicas = migration.client(region=EU).list_keys()["Keys"]
    assert [key["KeyId"] for key in replicas] == [migration.key("alias/app")["KeyId"]]


def write_policy_that_denies_in_eu(migration, action):
    in_eu = deny(f"kms:{action}", Condition={"StringEquals": {"aws:RequestedRegion": EU}})
    (migration.directory / "policy.json").write_text(
        policy(allow_account(migration.account), in_eu)
    )


@pytest.mark.parametrize(
    "action", ["UntagResource", pytest.param("Sign", marks=pytest.mark.long), "CreateAlias"]
)
def test_a_failed_move_leaves_no_usable_key(migration, vault, action):
    vault.create("app", "ecdsa-p256")
    write_policy_that_denies_in_eu(migration, action)
    command = f"{MOVE} app --replica-regions {EU}"
    output = migration.run(f"{command} --policy policy.json", fails=True)
    assert action in output and "Moved" not in output and "NOT UNDONE" not in output
    assert migration.key_states() == ["PendingReplicaDeletion"]
    assert migration.key_states(EU) == ["PendingDeletion"]
    assert (migration.aliases(), migration.records(), list(vault.keys())) == ({}, [], ["app"])
    key_id = migration.kms.list_keys()["Keys"][0]["KeyId"]
    migration.kms.cancel_key_deletion(KeyId=key_id)
    assert migration.key(key_id)["KeyState"] == "PendingImport"
    migration.run(command)


def test_an_older_copy_and_its_replica_wait_for_the_next_run(migration, vault):
    vault.create("app", "ecdsa-p256")
    write_policy_that_denies_in_eu(migration, "Sign")
    strict = (migration.directory / "policy.json").read_text()
    key_id = create_unfinished_primary(migration, 1, Policy=strict)
    command = f"{MOVE} app --replica-regions {EU}"
    assert "Sign" in migration.run(f"{command} --policy policy.json", fails=True)
    for region in (US, EU):
        assert migration.key_states(region) == ["PendingImport"]
        kms = migration.client(region=region)
        kms.put_key_policy(KeyId=key_id, Policy=policy(allow_account(migration.account)))
    migration.run(command)
    assert migration.key("alias/app", EU)["KeyId"] == key_id


@contextlib.contextmanager
def signalling_proxy(vault, pid_file, number):
    """Yields an address for Vault, and signals the script while Vault is exporting v2."""

    class Handler(BaseHTTPRequestHandler):
        def forward(self):
            if self.path.endswith("/app/2") and "check" not in self.path:
                os.kill(int(pid_file.read_text()), number)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
            url, headers = vault.url + self.path, dict(self.headers)
            try:
                answer = urllib.request.urlopen(
                    urllib.request.Request(url, body, headers, method=self.command), timeout=60
                )
            except urllib.error.HTTPError as error:
                answer = error
            with answer:
                self.send_response(answer.status)
                self.end_headers()
                self.wfile.write(answer.read())

        do_GET = do_POST = do_DELETE = forward

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_move_is_undone(migration, vault, number):
    vault.create("app", "ecdsa-p256")
    migration.run(f"{MOVE} app")
    before = migration.aliases(), migration.records()
    for _ in range(2):
        vault.call("transit/keys/app/rotate")
    # Background jobs, which may include this test, inherit an ignored SIGINT.
    command = f"echo $$ > pid; exec env --default-signal {MOVE} app"
    with signalling_proxy(vault, migration.directory / "pid", number) as address:
        output = migration.run(command, fails=True, VAULT_ADDR=address)
    assert output == "NOT MOVED: the script was interrupted\n"
    assert migration.key_states() == ["Enabled", "PendingDeletion", "PendingDeletion"]
    assert (migration.aliases(), migration.records()) == before and list(vault.keys()) == ["app"]


def test_names_that_are_not_valid_aliases_move_side_by_side(migration, vault):
    for name, alias in [
        ("api.example.com", re.search(r"`(alias/api-example-com-\w+)`", GUIDE.read_text())[1]),
        ("api-example-com", "alias/api-example-com"),
        ("aws", "alias/aws-7d150728"),
    ]:
        vault.create(name, "ecdsa-p256")
        assert f"{alias} points to v1" in migration.run(f"{MOVE} {name}")
        assert verifies(migration.kms, alias, vault.sign(name))
        assert verifies(migration.kms, f"{alias}/v1", vault.sign(name))


def test_everything_is_checked_before_the_key_has_to_be_exportable(migration, vault):
    vault.create("releases", "ecdsa-p256", versions=2, exportable=False)
    for alias in ("alias/taken", "alias/partly/v2"):
        new_aliased_key(migration.kms, alias)
    (migration.directory / "policy.json").write_text("[]")
    without_verify = block(GUIDE, "hcl").replace("transit/verify", "transit/other")
    vault.call("sys/policies/acl/weak", policy=without_verify)
    weak_token = vault.call("auth/token/create", policies=["weak"])["client_token"]
    for flags, token, reason in [
        ("--alias alias/a.b", TOKEN, "isn't a valid alias"),
        ("--alias alias/aws", TOKEN, "isn't a valid alias"),
        ("--alias alias/taken", TOKEN, "already points to another key"),
        ("--alias alias/partly", TOKEN, "already points to another key"),
        ("--policy policy.json", TOKEN, "isn't a key policy"),
        ("--replica-regions ca-west-1", TOKEN, "ca-west-1"),
        ("", weak_token, "verify/releases with status 403"),
    ]:
        assert reason in migration.run(f"{MOVE} releases {flags}", fails=True, VAULT_TOKEN=token)
    assert migration.key_count() == 2


def test_a_rerun_does_not_bring_back_a_deleted_key(tmp_path, account, vault):
    vault.create("app", "ecdsa-p256")
    with meridian_kms.Cluster() as cluster:
        url = cluster.endpoint_url
        migration = Migration(tmp_path, account, url, VAULT_ADDR=vault.url, VAULT_TOKEN=TOKEN)
        migration.run(f"{MOVE} app")
        delete_for_good(cluster, migration, "alias/app")
        vault.call("transit/keys/app/rotate")
        output = migration.run(f"{MOVE} app", fails=True)
        assert re.findall(r"NOT MOVED app (v\d).*has been deleted", output) == ["v1"]
        assert migration.key_count() == 1 and "alias/app/v1" not in migration.aliases()
        record = re.search(r"delete the log group (\S+)", output)[1]
        migration.client("logs").delete_log_group(logGroupName=record)
        migration.run(f"{MOVE} app")


def sign(kms, alias):
    return kms.sign(KeyId=alias, Message=MESSAGE, SigningAlgorithm="ECDSA_SHA_256")


def test_copies_get_the_restrictions_of_their_versions(migration, vault):
    vault.create("app", "ecdsa-p256", versions=2)
    first, second = vault.sign("app", key_version=1), vault.sign("app")
    vault.call("transit/keys/app/config", min_encryption_version=2)
    command, clients = (
        f"{MOVE} app --replica-regions {EU}",
        [migration.kms, migration.client(region=EU)],
    )
    migration.run(command)
    for kms in clients:
        assert verifies(kms, "alias/app/v1", first) and sign(kms, "alias/app/v2")
        with refused("AccessDeniedException"):
            sign(kms, "alias/app/v1")

    vault.call("transit/keys/app/config", min_decryption_version=2)
    assert f"add {EU} to --replica-regions" in migration.run(f"{MOVE} app", fails=True)
    assert f"add {US} to" in migration.run(f"{MOVE} app --region {EU}", fails=True)
    vault.call("transit/keys/app/rotate")
    vault.call("transit/keys/app/config", min_encryption_version=3)
    migration.run(command)
    for kms in clients:
        assert verifies(kms, "alias/app/v2", second) and sign(kms, "alias/app")
        with refused("AccessDeniedException"):
            sign(kms, "alias/app/v2")
        with refused("AccessDeniedException"):
            verifies(kms, "alias/app/v1", first)

    vault.call("transit/keys/app/config", min_decryption_version=1)
    assert "remove the statement RevokedInVault" in migration.run(command, fails=True)


def test_starting_over_takes_every_region(migration, vault):
    vault.create("app", "ecdsa-p256")
    command = f"{MOVE} app --replica-regions {EU}"
    migration.run(command)
    old = migration.key("alias/app")["KeyId"]

    def let_go(kms):
        kms.untag_resource(KeyId=old, TagKeys=["migrated-from"])
        for alias in ("alias/app", "alias/app/v1"):
            kms.delete_alias(AliasName=alias)

    let_go(migration.kms)
    assert "start over here too" in migration.run(command, fails=True)
    eu = migration.client(region=EU)
    let_go(eu)
    migration.run(command)
    new = eu.describe_key(KeyId="alias/app")["KeyMetadata"]["KeyId"]
    assert new == migration.key("alias/app")["KeyId"] != old


def test_a_new_version_gets_no_weaker_policy_than_the_earlier_one(migration, vault):
    vault.create("app", "ecdsa-p256")
    write_strict_policy(migration)
    migration.run(f"{MOVE} app --policy policy.json")
    deny_signing(migration, "alias/app")
    vault.call("transit/keys/app/rotate")
    assert "different policy" in migration.run(f"{MOVE} app --policy policy.json", fails=True)
    vault.call("transit/keys/app/config", min_encryption_version=2)
    assert "pass --policy" in migration.run(f"{MOVE} app", fails=True)
    assert migration.key_count() == 1


@pytest.mark.parametrize(
    ("curve", "bits"), [pytest.param("p384", 384, marks=pytest.mark.long), ("p521", 512)]
)
def test_larger_curves_need_their_own_hash(migration, vault, curve, bits):
    vault.create("app", f"ecdsa-{curve}")
    assert f"only for sha2-{bits} signatures" in migration.run(f"{MOVE} app")
    matching = vault.sign("app", hash_algorithm=f"sha2-{bits}")
    assert verifies(migration.kms, "alias/app", matching, f"ECDSA_SHA_{bits}")
    assert not verifies(migration.kms, "alias/app", vault.sign("app"), f"ECDSA_SHA_{bits}")


@pytest.mark.parametrize(
    "bits", [2048, *(pytest.param(bits, marks=pytest.mark.long) for bits in (3072, 4096))]
)
def test_an_rsa_key_signs_or_decrypts(migration, vault, bits):
    vault.create("app", f"rsa-{bits}")
    assert "salt_length=hash" in migration.run(f"{MOVE} app --rsa-usage SIGN_VERIFY")
    for request, algorithm, is_valid in [
        ({"signature_algorithm": "pkcs1v15"}, "RSASSA_PKCS1_V1_5_SHA_256", True),
        ({"salt_length": "hash"}, "RSASSA_PSS_SHA_256", True),
        ({}, "RSASSA_PSS_SHA_256", False),
    ]:
        signature = vault.sign("app", **request)
        assert verifies(migration.kms, "alias/app", signature, algorithm) == is_valid
    ciphertext = vault.encrypt("app")
    vault.call("transit/keys/app/rotate")
    vault.call("transit/keys/app/config", min_encryption_version=2)
    output = migration.run(f"{MOVE} app --rsa-usage ENCRYPT_DECRYPT --alias alias/inbox")
    assert "v1 for OAEP ciphertexts only" in output and "Moved and verified" not in output
    with refused("AccessDeniedException"):
        migration.kms.encrypt(
            KeyId="alias/inbox/v1", Plaintext=MESSAGE, EncryptionAlgorithm="RSAES_OAEP_SHA_256"
        )
    answer = migration.kms.decrypt(
        KeyId="alias/inbox/v1",
        CiphertextBlob=without_prefix(ciphertext),
        EncryptionAlgorithm="RSAES_OAEP_SHA_256",
    )
    assert answer["Plaintext"] == MESSAGE


@pytest.mark.parametrize(("bits", "flag"), [(256, ""), (512, "--hmac-bits 512")])
def test_hmacs_stay_valid(migration, vault, bits, flag):
    vault.create("app", "hmac", versions=2, key_size=bits // 8)
    old = vault.call(f"transit/hmac/app/sha2-{bits}", input=b64(MESSAGE), key_version=1)["hmac"]
    vault.call("transit/keys/app/config", min_encryption_version=2)
    migration.run(f"{MOVE} app {flag}")
    request = {"KeyId": "alias/app/v1", "Message": MESSAGE, "MacAlgorithm": f"HMAC_SHA_{bits}"}
    assert migration.kms.verify_mac(Mac=without_prefix(old), **request)["MacValid"]
    with refused("AccessDeniedException"):
        migration.kms.generate_mac(**request)


@pytest.mark.parametrize(
    ("kind", "settings", "reason"),
    [
        ("aes256-gcm96", {}, "reencrypt.py"),
        ("ed25519", {"derived": True}, "can't derive"),
        ("hmac", {"key_size": 64}, "512 bits"),
        ("rsa-2048", {}, "--rsa-usage"),
    ],
)
def test_keys_that_would_not_work_are_refused(migration, vault, kind, settings, reason):
    vault.create("app", kind, **settings)
    assert reason in migration.run(f"{MOVE} app", fails=True)
    assert migration.key_count() == 0


def test_ciphertexts_of_all_versions_are_reencrypted(migration, vault):
    vault.create("orders", "aes256-gcm96", versions=2, exportable=False, derived=True)
    new_aliased_key(migration.kms, "alias/orders")

    def row(number, plaintext, version):
        binding = {"context": b64(b"acme"), "associated_data": b64(b"row")}
        ciphertext = vault.encrypt("orders", plaintext, key_version=version, **binding)
        fields = {f"vault_{name}": value for name, value in binding.items()}
        return {"id": number, "ciphertext": ciphertext, "context": {"tenant": "acme"}, **fields}

    unbound, too_long = row(3, b"secret", 2) | {"context": {}}, row(4, b"secret" * 700, 2)
    migration.write_rows([row(1, b"first", 1), row(2, b"second", 2), unbound, too_long])
    output = migration.follow_guide("reencrypt.py", "VAULT_ADDR", fails=True)
    assert re.findall(r"NOT MOVED line (\d)", output) == ["3", "4"]
    assert "secret" not in output and b64(b"secret") not in output
    assert migration.decrypt_results() == [(1, b"first"), (2, b"second")]


def test_rsa_ciphertexts_are_reencrypted_whatever_their_padding(migration, vault):
    vault.create("orders", "rsa-2048", exportable=False)
    new_aliased_key(migration.kms, "alias/orders")
    rows = [
        {"id": it, "ciphertext": vault.encrypt("orders", it.encode(), padding_scheme=it)}
        for it in ("pkcs1v15", "oaep")
    ]
    # If one line belongs to another key, so may a line that happens to pass for PKCS#1 v1.5.
    foreign = {"id": "foreign", "ciphertext": "vault:v1:" + b64(bytes(256))}
    migration.write_rows([*rows, foreign])
    output = migration.follow_guide("reencrypt.py", "VAULT_ADDR", fails=True)
    assert re.findall(r"NOT MOVED line (\d)", output) == ["3", "1"]
    assert migration.decrypt_results() == [("oaep", b"oaep")]
    migration.write_rows(rows)
    migration.follow_guide("reencrypt.py", "VAULT_ADDR")
    assert migration.decrypt_results() == [("oaep", b"oaep"), ("pkcs1v15", b"pkcs1v15")]
