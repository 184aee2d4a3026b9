"""The AWS half of docs/guides/migration.md. A second Meridian cluster stands in for AWS."""

import base64
import json
import os
import re

import meridian_kms
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

import aws_clients
from key_import import external, import_material, in_days, new_material, pkcs8
from kms_checks import refused, wait_for_state
from migration_scripts import (
    EU,
    GUIDE,
    Migration,
    b64,
    block,
    delete_for_good,
    deny,
    new_aliased_key,
    small_cluster,
)
from operated_regions import allow_account, policy

TENANT = {"tenant": "acme"}
COPY = 'python copy_aws_keys.py "${from_aws[@]}" "${to_meridian[@]}"'
IMPORT = 'python import_key_material.py "${to_meridian[@]}"'


@pytest.fixture(scope="module")
def urls(tmp_path_factory):
    with (
        small_cluster(tmp_path_factory.mktemp("meridian")) as here,
        small_cluster(tmp_path_factory.mktemp("aws")) as there,
    ):
        yield here, there


@pytest.fixture
def migration(tmp_path, account, urls):
    return Migration(tmp_path, account, *urls)


@pytest.fixture
def aws(migration):
    return migration.client(url=migration.aws_url)


def settings(kms, name):
    key = kms.describe_key(KeyId=name)["KeyMetadata"]
    request = {"KeyId": key["KeyId"]}
    tags = kms.list_resource_tags(**request)["Tags"]
    return {
        **{it: key[it] for it in ("Description", "KeySpec", "KeyUsage", "Origin", "MultiRegion")},
        "policy": kms.get_key_policy(**request)["Policy"],
        "days": kms.get_key_rotation_status(**request).get("RotationPeriodInDays"),
        "tags": [tag for tag in tags if tag["TagKey"] != "migrated-from"],
        "aliases": [alias["AliasName"] for alias in kms.list_aliases(**request)["Aliases"]],
    }


def use_read_only_profile(migration):
    """Gives the AWS profile only the permissions that the guide lists."""
    from_guide = re.search(r"The AWS profile needs (.*?)\n\n", GUIDE.read_text(), re.DOTALL)[1]
    actions = re.findall(r"kms:\w+", from_guide)
    iam = migration.client("iam", url=migration.aws_url)
    iam.create_user(UserName="reader")
    allowed = policy({"Effect": "Allow", "Action": actions, "Resource": "*"})
    iam.put_user_policy(UserName="reader", PolicyName="read", PolicyDocument=allowed)
    key = aws_clients.session_key(iam.create_access_key(UserName="reader")["AccessKey"])
    migration.write_profiles(meridian=migration.account)
    with (migration.directory / ".aws/credentials").open("a") as file:
        file.write("[aws]\naws_access_key_id = {}\naws_secret_access_key = {}\n".format(*key))


def test_a_copy_has_the_same_settings_and_enforces_the_same_deny(migration, aws, account):
    blocked = deny(Condition={"StringEquals": {"kms:EncryptionContext:tenant": "acme"}})
    key = new_aliased_key(
        aws,
        "alias/orders",
        Description="Orders",
        Policy=policy(allow_account(account), blocked),
        Tags=[{"TagKey": "team", "TagValue": "shop"}],
    )
    aws.create_alias(AliasName="alias/shop", TargetKeyId=key["KeyId"])
    aws.enable_key_rotation(KeyId=key["KeyId"], RotationPeriodInDays=120)
    original = settings(aws, "alias/orders")
    use_read_only_profile(migration)
    output = migration.follow_guide("copy_aws_keys.py")
    copy = migration.key("alias/orders")
    assert output == f"{key['Arn']} -> {copy['Arn']}\n"
    assert settings(migration.kms, "alias/orders") == original == settings(aws, "alias/orders")
    migration.kms.encrypt(KeyId="alias/orders", Plaintext=b"x")
    with refused("AccessDeniedException"):
        migration.kms.encrypt(KeyId="alias/orders", Plaintext=b"x", EncryptionContext=TENANT)

    # This is what an interruption right after CreateKey leaves behind.
    migration.kms.disable_key_rotation(KeyId=copy["KeyId"])
    for alias in original["aliases"]:
        migration.kms.delete_alias(AliasName=alias)
    assert migration.follow_guide("copy_aws_keys.py") == output
    assert settings(migration.kms, "alias/orders") == original
    assert migration.key_count() == 1

    aws.tag_resource(KeyId=key["KeyId"], Tags=[{"TagKey": "team", "TagValue": "other"}])
    assert "has different tags" in migration.run(COPY, fails=True)
    stricter = policy(allow_account(account), blocked, deny("kms:Decrypt"))
    aws.put_key_policy(KeyId=key["KeyId"], Policy=stricter)
    assert "has a different policy" in migration.run(COPY, fails=True)
    assert settings(migration.kms, "alias/orders") == original


def test_an_alias_that_was_deleted_in_aws_is_reported(migration, aws):
    """IAM policies can grant access by alias, so deleting one may revoke access."""
    new_aliased_key(aws, "alias/partner")
    migration.run(COPY)
    aws.delete_alias(AliasName="alias/partner")
    assert "alias/partner" in migration.run(COPY, fails=True)


def test_everything_that_stays_behind_is_reported(migration, aws, account):
    def new_key(**request):
        return aws.create_key(**request)["KeyMetadata"]["Arn"]

    def with_statement(statement):
        return new_key(Policy=policy(allow_account(account), statement))

    iam = migration.client("iam", url=migration.aws_url)
    user = iam.create_user(UserName="only-on-aws")["User"]
    migration.client("iam").create_user(UserName="only-in-meridian")
    disabled, deleted, by_arn, granted = (new_key() for _ in range(4))
    aws.disable_key(KeyId=disabled)
    aws.schedule_key_deletion(KeyId=deleted)
    aws.put_key_policy(KeyId=by_arn, Policy=policy(allow_account(account), deny(Resource=by_arn)))
    grant = aws.create_grant(KeyId=granted, GranteePrincipal=user["Arn"], Operations=["Decrypt"])
    taken = new_aliased_key(migration.kms, "alias/taken")
    service = aws_clients.client(migration.aws_url, key=(f"{account}@s3.amazonaws.com", "test"))
    signing = new_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    expected = {
        disabled: "state is Disabled",
        deleted: "state is PendingDeletion",
        by_arn: 'a Resource other than "*"',
        granted: grant["GrantId"],
        signing: "--accept-new-material",
        service.generate_data_key(KeyId="alias/aws/s3", NumberOfBytes=32)["KeyId"]: "AWS managed",
        new_aliased_key(aws, "alias/taken")["Arn"]: "already points to another key",
        with_statement(deny(Principal={"AWS": user["Arn"]})): "MalformedPolicyDocument",
        with_statement(deny(Condition={"StringLike": {"aws:userid": user["UserId"]}})): "AIDA",
        with_statement(deny(Condition={"StringEquals": {"aws:SourceVpce": "v"}})): "aws:SourceVpce",
    }
    lines = migration.run(COPY, fails=True).splitlines()
    problems = dict(it.removeprefix("NOT MOVED ").split(": ", 1) for it in lines if "MOVED" in it)
    assert problems.keys() == expected.keys()
    assert [problems[arn] for arn in expected if expected[arn] not in problems[arn]] == []
    assert migration.key("alias/taken") == taken
    assert migration.key_count() == 2  # the owner of alias/taken, and the key with a grant
    assert signing in migration.run(f"{COPY} {signing} --accept-new-material")


def test_a_failed_copy_is_discarded(migration, aws, account):
    key = new_aliased_key(aws, "alias/orders")
    aws.put_key_policy(KeyId=key["Arn"], Policy=policy(allow_account(account), deny("kms:*Alias")))
    output = migration.run(COPY, fails=True)
    assert "CreateAlias" in output and "NOT UNDONE" not in output
    assert (migration.key_states(), migration.records()) == (["PendingDeletion"], [])
    aws.put_key_policy(KeyId=key["Arn"], Policy=policy(allow_account(account)))
    migration.run(COPY)


def test_a_rerun_does_not_bring_back_a_revoked_copy(tmp_path, account, urls):
    with meridian_kms.Cluster() as cluster:
        migration = Migration(tmp_path, account, cluster.endpoint_url, urls[1])
        new_aliased_key(migration.client(url=urls[1]), "alias/orders")
        migration.run(COPY)
        key_id = migration.key("alias/orders")["KeyId"]
        migration.kms.disable_key(KeyId=key_id)
        migration.kms.delete_alias(AliasName="alias/orders")
        assert "Disabled" in migration.run(COPY, fails=True)
        assert migration.aliases() == {}
        delete_for_good(cluster, migration, key_id)
        assert "has been deleted" in migration.run(COPY, fails=True)
        assert migration.key_count() == 0


def test_a_reviewed_policy_counts_only_until_the_original_changes(migration, aws, account):
    key = new_aliased_key(aws, "alias/orders")
    statements = [allow_account(account), deny(Resource=key["Arn"])]
    aws.put_key_policy(KeyId=key["Arn"], Policy=policy(*statements))
    file = migration.directory / re.search(r"save it as (\S+)", migration.run(COPY, fails=True))[1]
    file.parent.mkdir()
    file.write_text(policy(*statements))
    assert "still names the AWS key" in migration.run(COPY, fails=True)
    assert migration.key_count() == 0
    # Meridian stores this principal and this action in a different form.
    reviewed = policy(statements[0] | {"Principal": {"AWS": account}}, deny(["kms:Encrypt"]))
    file.write_text(reviewed, encoding="utf-16")
    migration.run(COPY)
    with refused("AccessDeniedException"):
        migration.kms.encrypt(KeyId="alias/orders", Plaintext=b"x")
    aws.put_key_policy(KeyId=key["Arn"], Policy=policy(*statements, deny("kms:Decrypt")))
    assert "Review the policy" in migration.run(COPY, fails=True)


def test_the_wrong_destination_gets_no_keys(migration, aws):
    aws.create_key()
    assert "same service" in migration.run(
        f"{COPY} --meridian-endpoint {migration.aws_url}", fails=True
    )
    assert len(aws.list_keys()["Keys"]) == 1
    migration.write_profiles(aws=migration.account, meridian="999999999999")
    assert "in account 999999999999" in migration.run(COPY, fails=True)
    assert aws_clients.client(migration.url, key=("999999999999", "test")).list_keys()["Keys"] == []


def test_a_replica_keeps_its_own_policy(migration, aws, account):
    key = new_aliased_key(aws, "alias/orders", MultiRegion=True)
    stricter = policy(allow_account(account), deny())
    aws.replicate_key(KeyId=key["Arn"], ReplicaRegion=EU, Policy=stricter)
    aws_eu = migration.client(region=EU, url=migration.aws_url)
    wait_for_state(aws_eu, key["KeyId"], "Enabled")
    assert f"run the script for {EU} too" in migration.run(COPY, fails=True)
    migration.run(f"{COPY} --region {EU}")
    copy, eu = migration.key("alias/orders")["KeyId"], migration.client(region=EU)
    assert settings(eu, copy) == settings(aws_eu, key["KeyId"])
    blob = migration.kms.encrypt(KeyId=copy, Plaintext=b"kept")["CiphertextBlob"]
    assert eu.decrypt(CiphertextBlob=blob)["Plaintext"] == b"kept"


def test_imported_material_is_compared_with_the_original(migration, aws):
    materials = {}
    for name, spec, expiry in [
        ("tokens", "HMAC_256", {}),
        ("wrong", "ECC_NIST_P256", {}),
        ("signing", "ECC_NIST_P256", {}),
        ("orders", "SYMMETRIC_DEFAULT", {"ValidTo": in_days(30).replace(microsecond=0)}),
    ]:
        key_id, materials[name] = external(aws, spec)["KeyId"], new_material(spec)
        import_material(aws, key_id, materials[name], **expiry)
        aws.create_alias(AliasName=f"alias/{name}", TargetKeyId=key_id)
    use_read_only_profile(migration)
    assert migration.run(COPY, fails=True).count("run import_key_material.py") == 4
    file = migration.directory / "material.bin"
    for name, wrong in [("tokens", os.urandom(32)), ("signing", other_private_key())]:
        file.write_bytes(wrong)
        output = migration.run(f"{IMPORT} alias/{name} < material.bin", fails=True)
        assert "different key material" in output
    file.write_bytes(materials["tokens"])
    migration.follow_guide("import_key_material.py")
    for name in ("signing", "orders"):
        file.write_bytes(materials[name])
        migration.run(f"{IMPORT} alias/{name} < material.bin")
    assert migration.key("alias/orders")["ValidTo"] == expiry["ValidTo"]

    # Other tools don't compare anything.
    import_material(migration.kms, migration.key("alias/wrong")["KeyId"], other_private_key())
    import_material(migration.kms, migration.key("alias/orders")["KeyId"], materials["orders"])
    output = migration.run(COPY, fails=True)
    assert output.count("NOT MOVED") == 2
    assert "different key material" in output and "the expiry" in output
    valid_to = expiry["ValidTo"].isoformat()
    migration.run(f"{IMPORT} alias/orders --valid-to {valid_to} < material.bin")
    migration.run(f"{COPY} alias/tokens alias/signing alias/orders")

    request = {"KeyId": "alias/tokens", "Message": b"old", "MacAlgorithm": "HMAC_SHA_256"}
    assert migration.kms.verify_mac(Mac=aws.generate_mac(**request)["Mac"], **request)["MacValid"]
    migration.kms.disable_key(KeyId=migration.key("alias/orders")["KeyId"])
    assert "would enable it" in migration.run(f"{IMPORT} alias/orders < material.bin", fails=True)


def test_a_second_import_does_not_remove_the_expiry(migration):
    new_aliased_key(migration.kms, "alias/tokens", Origin="EXTERNAL")
    (migration.directory / "material.bin").write_bytes(os.urandom(32))
    valid_to = in_days(30).replace(microsecond=0)
    migration.run(f"{IMPORT} alias/tokens --valid-to {valid_to.isoformat()} < material.bin")
    assert "--valid-to" in migration.follow_guide("import_key_material.py", fails=True)
    assert migration.key("alias/tokens")["ValidTo"] == valid_to


def other_private_key():
    return pkcs8(ec.generate_private_key(ec.SECP256R1()))


def test_data_keys_are_reencrypted_with_their_context(migration, aws):
    new_aliased_key(aws, "alias/orders")
    new_aliased_key(aws, "alias/payroll")
    new_aliased_key(migration.kms, "alias/orders")
    use_read_only_profile(migration)
    secrets = [os.urandom(32) for _ in range(4)]

    def row(number, key="alias/orders"):
        answer = aws.encrypt(KeyId=key, Plaintext=secrets[number], EncryptionContext=TENANT)
        return {"id": number, "ciphertext": b64(answer["CiphertextBlob"]), "context": TENANT}

    good = [row(0), row(1), row(2)]
    bad = [row(3, "alias/payroll"), row(3) | {"context": {}}, row(3) | {"ciphertext": "?"}, [1]]
    migration.write_rows([good[0], *bad, *good[1:]])
    output = migration.follow_guide("reencrypt.py", "from_aws", fails=True)
    assert re.findall(r"NOT MOVED line (\d)", output) == ["2", "3", "4", "5"]
    assert migration.decrypt_results() == list(enumerate(secrets[:3]))
    file = migration.directory / "new.jsonl"
    written = file.read_text()
    for secret in secrets:
        assert all(it not in output + written for it in (b64(secret), secret.hex(), repr(secret)))
    blob = base64.b64decode(json.loads(written.splitlines()[0])["new_ciphertext"])
    with refused("InvalidCiphertextException"):
        migration.kms.decrypt(CiphertextBlob=blob)

    # The last line was cut short, and the application has updated row 0 since.
    file.write_text(written[:-40])
    migration.write_rows([row(3) | {"id": 0}, *good[1:]])
    output = migration.follow_guide("reencrypt.py", "from_aws")
    assert output == "2 re-encrypted, 1 already done, 0 failed\n"
    results = [(0, secrets[0]), (1, secrets[1]), (0, secrets[3]), (2, secrets[2])]
    assert migration.decrypt_results() == results

    file.write_text("someone's notes")
    assert "something else" in migration.follow_guide("reencrypt.py", "from_aws", fails=True)
    assert file.read_text() == "someone's notes"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_input_may_have_blank_lines_and_a_byte_order_mark(migration, aws, encoding):
    for kms in (aws, migration.kms):
        new_aliased_key(kms, "alias/orders")
    blob = b64(aws.encrypt(KeyId="alias/orders", Plaintext=b"kept")["CiphertextBlob"])
    text = "".join(f'{{"id": "{it}", "ciphertext": "{blob}"}}\r\n\r\n' for it in "aé")
    (migration.directory / "old.jsonl").write_bytes(text.encode(encoding))
    migration.follow_guide("reencrypt.py", "from_aws")
    assert migration.decrypt_results() == [("a", b"kept"), ("é", b"kept")]
    with (migration.directory / "new.jsonl").open("a") as file:
        file.write("\n")
    assert "2 already done" in migration.follow_guide("reencrypt.py", "from_aws")


def test_a_failed_write_stops_the_reencryption(migration, aws):
    """If there were space again later, the next line would be appended to half a line."""
    for kms in (aws, migration.kms):
        new_aliased_key(kms, "alias/orders")
    blob = aws.encrypt(KeyId="alias/orders", Plaintext=b"x" * 4096)["CiphertextBlob"]
    migration.write_rows({"id": it, "ciphertext": b64(blob)} for it in range(4))
    command = block(GUIDE, "sh", "reencrypt.py", "from_aws")
    output = migration.run(f"ulimit -f 12; {command}", fails=True)
    assert "File too large" in output and "NOT MOVED line" not in output
    migration.run(command)
    assert migration.decrypt_results() == [(it, b"x" * 4096) for it in range(4)]


def test_nothing_is_decrypted_for_a_key_that_cannot_encrypt(migration):
    new_aliased_key(migration.kms, "alias/orders", Origin="EXTERNAL")
    migration.write_rows([{"id": 1, "ciphertext": "AAAA"}])
    output = migration.follow_guide("reencrypt.py", "from_aws", fails=True)
    assert "isn't an enabled symmetric" in output
    assert not (migration.directory / "new.jsonl").exists()


def test_rsa_ciphertexts_are_reencrypted(migration, aws):
    new_aliased_key(aws, "alias/rsa", KeySpec="RSA_2048", KeyUsage="ENCRYPT_DECRYPT")
    new_aliased_key(migration.kms, "alias/orders")
    algorithm = "RSAES_OAEP_SHA_256"
    answer = aws.encrypt(KeyId="alias/rsa", Plaintext=b"kept", EncryptionAlgorithm=algorithm)
    migration.write_rows([{"id": 1, "ciphertext": b64(answer["CiphertextBlob"])}])
    command = block(GUIDE, "sh", "reencrypt.py", "from_aws").strip()
    migration.run(f"{command} --from-key alias/rsa --aws-algorithm {algorithm}")
    assert migration.decrypt_results() == [(1, b"kept")]


@pytest.mark.parametrize("operation", ["CreateKey", "CreateAlias"])
def test_a_lost_response_leaves_nothing_behind(migration, aws, operation):
    new_aliased_key(aws, "alias/orders")
    with meridian_kms.Faults(migration.url).during("lose-response", operations=[operation]):
        migration.run(COPY, fails=True)
    assert set(migration.key_states()) == {"PendingDeletion"}
    assert (migration.aliases(), migration.records()) == ({}, [])
    migration.run(COPY)
