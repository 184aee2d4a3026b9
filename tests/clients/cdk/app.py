"""A CDK application in three stacks: a multi-Region key, a role that uses it, and its replica."""

import os

import aws_cdk as cdk
from aws_cdk import aws_iam as iam
from aws_cdk import aws_kms as kms

app = cdk.App()
purpose = app.node.get_context("purpose")


def stack(name, region):
    environment = cdk.Environment(account=os.environ["CDK_DEFAULT_ACCOUNT"], region=region)
    return cdk.Stack(app, name, env=environment)


key = kms.Key(
    stack("Primary", "us-east-1"),
    "Key",
    multi_region=True,
    enable_key_rotation=True,
    alias=purpose,
    description=purpose,
    removal_policy=cdk.RemovalPolicy.DESTROY,
)

service = stack("Service", "us-east-1")
writer = iam.Role(service, "Writer", role_name="writer", assumed_by=iam.AccountRootPrincipal())
key.grant_encrypt(writer)

replica = stack("Replica", "eu-west-1")
everything = iam.PolicyStatement(
    actions=["kms:*"], resources=["*"], principals=[iam.AccountRootPrincipal()]
)
replica_key = kms.CfnReplicaKey(
    replica,
    "Key",
    primary_key_arn=key.key_arn,
    key_policy=iam.PolicyDocument(statements=[everything]),
    description=purpose,
)
kms.CfnAlias(replica, "Alias", alias_name=f"alias/{purpose}", target_key_id=replica_key.ref)
app.synth()
