"""The AWS CDK: deploys a new project's key, role and replica, bootstraps, updates and destroys."""

import json
import os
import pathlib
import shutil
import subprocess

import boto3

HOME, AWAY = "us-east-1", "eu-west-1"

os.environ.update(
    AWS_CDK_CLI_USE_SYSTEM_NODE="1",
    CDK_DISABLE_CLI_TELEMETRY="true",
    CDK_DISABLE_VERSION_CHECK="true",
)


def cdk(*arguments):
    """Returns the output of a command, which must succeed."""
    command = ["cdk", "--no-notices", *arguments]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def deploy(purpose):
    cdk("synth", "--quiet", f"--context=purpose={purpose}")
    return cdk("deploy", "--app=cdk.out", "--all", "--require-approval=never")


def of_all_keys(field):
    """The field of every key in both Regions."""
    return [
        kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"][field]
        for kms in (here, there)
        for key in kms.list_keys()["Keys"]
    ]


def keys_of(credentials):
    return {
        "aws_access_key_id": credentials["AccessKeyId"],
        "aws_secret_access_key": credentials["SecretAccessKey"],
        "aws_session_token": credentials.get("SessionToken"),
    }


def new_pipeline_user():
    """Returns the access key of a user who may do nothing but assume roles."""
    iam.create_user(UserName="pipeline")
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.put_user_policy(UserName="pipeline", PolicyName="assume", PolicyDocument=document)
    return iam.create_access_key(UserName="pipeline")["AccessKey"]


iam = boto3.client("iam")
here, there = (boto3.client("kms", region) for region in (HOME, AWAY))
account = boto3.client("sts").get_caller_identity()["Account"]
pipeline = new_pipeline_user()

app = pathlib.Path(__file__).resolve().with_name("app.py")
pathlib.Path("project").mkdir()
os.chdir("project")
cdk("init", "app", "--language=python", "--generate-only")
shutil.copy(app, "app.py")

deploy("orders")
assert "Fn::GetStackOutput" in pathlib.Path("cdk.out/Replica.template.json").read_text()
session = boto3.client("sts", **keys_of(pipeline)).assume_role(
    RoleArn=f"arn:aws:iam::{account}:role/writer", RoleSessionName="test"
)
writer = boto3.client("kms", HOME, **keys_of(session["Credentials"]))
blob = writer.encrypt(KeyId="alias/orders", Plaintext=b"hello")["CiphertextBlob"]
assert there.decrypt(KeyId="alias/orders", CiphertextBlob=blob)["Plaintext"] == b"hello"

assert cdk("bootstrap", "--app=cdk.out").count("bootstrapped") == 2
assert "no changes" in cdk("bootstrap", "--app=cdk.out", f"aws://{account}/{HOME}")

# From here on, the CDK can only get anywhere through the roles that it has just created.
os.environ.update(
    AWS_ACCESS_KEY_ID=pipeline["AccessKeyId"], AWS_SECRET_ACCESS_KEY=pipeline["SecretAccessKey"]
)
assert "could not be used to assume" not in deploy("invoices")
assert of_all_keys("Description") == ["invoices", "invoices"]
assert there.decrypt(KeyId="alias/invoices", CiphertextBlob=blob)["Plaintext"] == b"hello"
assert "stacks with differences: 0" in cdk("diff", "--app=cdk.out")
assert cdk("deploy", "--app=cdk.out", "--all", "--force").count("(no changes)") == 3

cdk("destroy", "--app=cdk.out", "--all", "--force")
assert of_all_keys("KeyState") == ["PendingReplicaDeletion", "PendingDeletion"]
assert "writer" not in [role["RoleName"] for role in iam.list_roles()["Roles"]]
