"""Vault: auto-unseal, also through a replica while the first Region is down; login with IAM."""

import contextlib
import json
import os
import pathlib

import boto3
from targets import each, run

from gateway_process import http
from local_cluster import free_ports
from processes import running, wait_until


@contextlib.contextmanager
def server(target, key_id, region):
    port = free_ports(2)
    settings = {
        "storage": {"file": {"path": "vault-data"}},
        "listener": [{"tcp": {"address": f"127.0.0.1:{port}", "tls_disable": True}}],
        "seal": [{"awskms": {"kms_key_id": key_id, "region": region, "endpoint": target.url}}],
        "disable_mlock": True,
    }
    pathlib.Path("vault.json").write_text(json.dumps(settings))
    os.environ["VAULT_ADDR"] = f"http://127.0.0.1:{port}"
    # These variables would overrule the file.
    command = [
        "env",
        "-uAWS_REGION",
        "-uAWS_DEFAULT_REGION",
        "vault",
        "server",
        "-config=vault.json",
    ]
    with running("vault.log", *command) as process:
        wait_until(lambda: process.poll() or status(), "Vault", 60)
        yield


def status():
    answer = http(f"{os.environ['VAULT_ADDR']}/v1/sys/health")
    return answer and answer[0]


def log_in(target, iam):
    """Returns the token of an IAM user."""
    arn = iam.create_user(UserName="app")["User"]["Arn"]
    key = iam.create_access_key(UserName="app")["AccessKey"]
    endpoints = [f"{name}_endpoint={target.url}" for name in ("iam", "sts")]
    run("vault", "auth", "enable", "aws")
    run("vault", "write", "auth/aws/config/client", *endpoints, "sts_region=us-east-1")
    role = ["auth_type=iam", f"bound_iam_principal_arn={arn}", "policies=app"]
    run("vault", "write", "auth/aws/role/app", *role)
    login = ["vault", "login", "-method=aws", "-format=json", "-no-store", "role=app"]
    assert "does not belong to the role" in run(*login, fails=True)
    own = {"AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"]}
    return json.loads(run(*login, env=os.environ | own))["auth"]


def test(target):
    session = boto3.Session()
    kms = session.client("kms")
    key_id = kms.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    kms.replicate_key(KeyId=key_id, ReplicaRegion="eu-west-1")
    with server(target, key_id, "us-east-1"):
        keys = json.loads(run("vault", "operator", "init", "-format=json"))
        os.environ["VAULT_TOKEN"] = keys["root_token"]
        wait_until(lambda: status() == 200, "an unsealed Vault")
        run("vault", "write", "cubbyhole/secret", "word=kept")
        assert "app" in log_in(target, session.client("iam"))["policies"]
    for region in ("us-east-1", "eu-west-1"):
        if region == "eu-west-1":
            target.stop_first_region()
        with server(target, key_id, region):
            wait_until(lambda: status() == 200, f"a Vault that {region} has unsealed")
            assert run("vault", "read", "-field=word", "cubbyhole/secret").strip() == "kept"


each(test)
