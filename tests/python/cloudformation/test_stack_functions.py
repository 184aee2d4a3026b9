"""Functions that read other stacks, and those of the language extensions."""

import json

from aws_clients import client, session_key
from stack_client import Stack, alias, allow, key, key_states, policy, refusal, resource

AWAY = "eu-west-1"


def output_of(stack_name, **more):
    return {"Fn::GetStackOutput": {"StackName": stack_name, "OutputName": "Value", **more}}


def with_output(value):
    return {"Outputs": {"Value": {"Value": value}}}


def test_a_replica_finds_its_primary_in_another_region(stack, aws, kms, account):
    stack.create({"K": key(MultiRegion=True)}, sections=with_output({"Fn::GetAtt": "K.Arn"}))

    def resources(primary):
        document = policy(allow("kms:*", Principal={"AWS": account}))
        replica = resource("KMS::ReplicaKey", PrimaryKeyArn=primary, KeyPolicy=document)
        return {"R": replica, "A": alias("alias/orders", "R")}

    replica = Stack(aws("cloudformation", AWAY), "replica")
    message = refusal("ValidationError", replica.create, resources=resources(output_of("test")))
    assert f"There is no stack test in {AWAY}" in message
    linked = resources(output_of("test", Region="us-east-1"))
    assert replica.create(linked) == "CREATE_COMPLETE"
    blob = kms.encrypt(KeyId=stack["K"], Plaintext=b"hello")["CiphertextBlob"]
    assert aws("kms", AWAY).decrypt(KeyId="alias/orders", CiphertextBlob=blob)["Plaintext"] == b"hello"
    assert "No updates" in refusal("ValidationError", replica.update, resources=linked)

    # The reference is weak, so it holds up neither deletion.
    assert stack.delete() == "DELETE_COMPLETE"
    assert "There is no stack" in refusal("ValidationError", replica.update, resources=linked)
    assert replica.delete() == "DELETE_COMPLETE"


def test_an_update_gets_the_current_output(stack):
    stack.create({"K": key()}, sections=with_output("first"))
    reader = Stack(stack.client, "reader")
    reader.create({"K": key()}, sections=with_output(output_of("test")))
    stack.update({"K": key()}, sections=with_output("second"))
    assert reader.outputs() == {"Value": "first"}
    assert reader.update({"K": key()}, sections=with_output(output_of("test"))) == "UPDATE_COMPLETE"
    assert reader.outputs() == {"Value": "second"}


def test_reading_an_output_needs_the_permission_to_describe_its_stack(stack, user, kms):
    stack.create({"K": key()}, sections=with_output("private"))
    reader = Stack(user(allow("cloudformation:*", "arn:aws:cloudformation:*:*:stack/own/*"), allow("kms:*")), "own")
    # Neither the value in another error nor the absence of a stack may show.
    for value in (output_of("test"), {"Fn::ImportValue": output_of("test")}, output_of("absent")):
        message = refusal("AccessDenied", reader.create, resources={"K": key(Description=value)})
        assert "cloudformation:DescribeStacks" in message and "private" not in message
    assert key_states(kms) == ["Enabled"]


def test_a_role_reads_an_output_of_another_account(cluster, client_for, aws, account):
    other = f"7{account[1:]}"
    producer = Stack(client_for(other, service="cloudformation"))
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}})
    reading = {"PolicyName": "p", "PolicyDocument": policy(allow("cloudformation:DescribeStacks"))}
    roles = {
        "Reader": resource("IAM::Role", RoleName="reader", AssumeRolePolicyDocument=trust, Policies=[reading]),
        "Idle": resource("IAM::Role", RoleName="idle", AssumeRolePolicyDocument=trust),
    }
    assert producer.create(roles, sections=with_output("shared")) == "CREATE_COMPLETE"
    iam = aws("iam")
    iam.create_user(UserName="u")
    iam.attach_user_policy(UserName="u", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    access_key = session_key(iam.create_access_key(UserName="u")["AccessKey"])
    stack = Stack(client(cluster.gateway, key=access_key, service="cloudformation"), "reader")

    def sections(role):
        return with_output(output_of("test", RoleArn=f"arn:aws:iam::{other}:role/{role}"))

    refusal("AccessDenied", stack.create, resources={"K": key()}, sections=sections("idle"))
    message = refusal("ValidationError", stack.create, resources={"K": key()}, sections=sections("absent"))
    assert "sts:AssumeRole" in message
    assert stack.create({"K": key()}, sections=sections("reader")) == "CREATE_COMPLETE"
    assert stack.outputs() == {"Value": "shared"}


def test_a_loop_follows_its_parameter(stack, kms):
    each = {
        "Key&{Team}": key(Description={"Ref": "Team"}),
        "Alias&{Team}": resource(
            "KMS::Alias",
            AliasName={"Fn::Sub": "alias/${Team}"},
            TargetKeyId={"Ref": {"Fn::Sub": "Key&{Team}"}},
        ),
    }
    resources = {"Fn::ForEach::Teams": ["Team", {"Ref": "Teams"}, each]}
    parameter = {"Type": "CommaDelimitedList", "AllowedPattern": "^(?!aws/)[a-z/]+$"}
    sections = {"Transform": "AWS::LanguageExtensions", "Parameters": {"Teams": parameter}}

    def teams(value):
        return {"sections": sections, "Parameters": [{"ParameterKey": "Teams", "ParameterValue": value}]}

    summary = stack.client.get_template_summary(TemplateBody=json.dumps({"Resources": resources, **sections}))
    assert summary["DeclaredTransforms"] == ["AWS::LanguageExtensions"]
    assert "must match" in refusal("ValidationError", stack.create, resources=resources, **teams("a,aws/b"))
    assert stack.create(resources, **teams("web/shop,data")) == "CREATE_COMPLETE"
    shop = kms.describe_key(KeyId="alias/web/shop")["KeyMetadata"]
    assert (shop["KeyId"], shop["Description"]) == (stack["Keywebshop"], "web/shop")
    assert stack.update(resources, **teams("web/shop")) == "UPDATE_COMPLETE"
    assert stack["Keywebshop"] == shop["KeyId"]
    assert key_states(kms) == ["Enabled", "PendingDeletion"]
