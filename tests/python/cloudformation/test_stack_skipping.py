"""What a stack leaves out of a template that needs more than Meridian has."""

import json

import pytest

from stack_client import Stack, alias, allow, key, policy, refusal, resource

BUCKET_ARN = {"Fn::GetAtt": ["Bucket", "Arn"]}
TRUST = policy(
    {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}}
)


def deny(action, target="*", **more):
    return allow(action, target, **more) | {"Effect": "Deny"}


def metric_filter(pattern):
    metric = {"MetricName": "m", "MetricNamespace": "n", "MetricValue": "1"}
    return resource(
        "Logs::MetricFilter",
        LogGroupName={"Ref": "Group"},
        FilterPattern=pattern,
        MetricTransformations=[metric],
    )


def test_skipped_resources_are_reported(lenient):
    stack = Stack(lenient.client("cloudformation", aws_access_key_id="anyone"), "skipping")
    resources = {
        "Bucket": resource("S3::Bucket", Anything={"Ref": "K"}),
        "K": key(),
        "A": alias("alias/kept", "K") | {"DependsOn": "Bucket"},
        "Reading": resource(
            "IAM::ManagedPolicy", PolicyDocument=policy(allow("s3:Get*", BUCKET_ARN))
        ),
        "Topic": resource("SNS::Topic", DisplayName={"Ref": "Bucket"}),
    }
    outputs = {"Outputs": {"Key": {"Value": {"Ref": "K"}}, "Lost": {"Value": BUCKET_ARN}}}
    assert stack.create(resources, sections=outputs) == "CREATE_COMPLETE"
    assert [it[0] for it in stack.events() if it[2].startswith("Skipped:")] == ["Bucket", "Topic"]
    reason = stack.describe()["StackStatusReason"]
    assert reason == "Skipped resources: [Bucket, Topic]. Skipped outputs: [Lost]."
    assert stack.outputs() == {
        "Key": lenient.kms().describe_key(KeyId="alias/kept")["KeyMetadata"]["KeyId"]
    }
    existing = resources | {"Reading": resource("IAM::ManagedPolicy", PolicyDocument={"Ref": "Bucket"})}
    assert "needs a value of Bucket" in refusal("ValidationError", stack.update, resources=existing)
    assert stack.delete() == "DELETE_COMPLETE"


def test_a_key_deploys_beside_settings_that_meridian_lacks(lenient):
    stack = Stack(lenient.client("cloudformation"), "beside")
    email = {"Protocol": "email", "Endpoint": "ops@example.com"}
    without_tls = {"Bool": {"aws:SecureTransport": "false"}}
    function = {"Id": "f", "Arn": "arn:aws:lambda:us-east-1:000000000000:function:f"}
    resources = {
        "K": key(Tags=[{"Key": "table", "Value": "{{resolve:ssm:/app/table}}"}]),
        "Topic": resource("SNS::Topic", Subscription=[email]),
        "OnlyTls": resource(
            "SNS::TopicPolicy",
            Topics=[{"Ref": "Topic"}],
            PolicyDocument=policy(deny("sns:*", Principal="*", Condition=without_tls)),
        ),
        "Email": resource("SNS::Subscription", TopicArn={"Ref": "Topic"}, **email),
        "Daily": resource("Events::Rule", ScheduleExpression="rate(1 day)"),
        "ToFunction": resource("Events::Rule", EventPattern={"source": ["aws.kms"]}, Targets=[function]),
        "Group": resource("Logs::LogGroup"),
        "Errors": metric_filter("ERROR"),
        "AfterErrors": resource("SNS::Topic", DisplayName={"Ref": "Errors"}),
        "Role": resource(
            "IAM::Role",
            AssumeRolePolicyDocument=TRUST,
            ManagedPolicyArns=["arn:aws:iam::aws:policy/AmazonS3FullAccess"],
        ),
    }
    notice = (
        "Skipped resources: [AfterErrors, Daily, Email, Errors, ToFunction]. "
        "Skipped parts: [K/Tags/0, Role/ManagedPolicyArns/0, Topic/Subscription/0]."
    )
    assert stack.create(resources) == "CREATE_COMPLETE"
    assert stack.describe()["StackStatusReason"] == notice
    assert any(name == "Errors" and "only JSON patterns" in why for name, _, why in stack.events())
    assert lenient.client("events").list_rules()["Rules"] == []
    assert "No updates" in refusal("ValidationError", stack.update, resources=resources)

    supported = resources | {"Errors": metric_filter("{ $.eventName = DisableKey }")}
    assert stack.update(supported) == "UPDATE_COMPLETE"
    assert stack.describe()["StackStatusReason"] == notice.replace("AfterErrors, ", "").replace(
        "Errors, ", ""
    )
    assert stack.update(resources) == "UPDATE_ROLLBACK_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE"


def test_a_refusal_names_the_flag_that_helps(stack, aws, account):
    resources = {"Group": resource("Logs::LogGroup"), "Errors": metric_filter("ERROR")}
    assert stack.create(resources) == "ROLLBACK_COMPLETE"
    assert stack.failure().endswith("--skip-unsupported-resources.")
    aws("iam").create_user(UserName="present")
    stack = Stack(stack.client, "unknown-role")
    absent = {"AWS": {"Fn::Sub": "arn:aws:iam::${AWS::AccountId}:role/absent"}}
    statements = [allow("kms:*", Principal={"AWS": account}), allow("kms:*", Principal=absent)]
    assert stack.create({"K": key(KeyPolicy=policy(*statements))}) == "ROLLBACK_COMPLETE"
    assert stack.failure().endswith("--any-credentials.")


def test_a_policy_in_one_string_keeps_its_deny(lenient):
    statements = [allow("*", ["${Bucket.Arn}/*", "${K.Arn}"]), deny("kms:Decrypt", "${K.Arn}")]

    def resources(*more):
        document = {"Fn::Sub": json.dumps(policy(*statements, *more))}
        return {
            "Bucket": resource("S3::Bucket"),
            "K": key(),
            "Role": resource("IAM::Role", AssumeRolePolicyDocument=TRUST),
            "Policy": resource("IAM::Policy", PolicyName="p", PolicyDocument=document, Roles=[{"Ref": "Role"}]),
        }

    stack = Stack(lenient.client("cloudformation"), "one-string")
    unknowable = deny("kms:Encrypt", "{{resolve:ssm:/key}}")
    assert "could drop a Deny" in refusal("ValidationError", stack.create, resources=resources(unknowable))
    assert stack.create(resources()) == "CREATE_COMPLETE"
    results = lenient.client("iam").simulate_principal_policy(
        PolicySourceArn=f"arn:aws:iam::000000000000:role/{stack['Role']}",
        ActionNames=["kms:Encrypt", "kms:Decrypt"],
        ResourceArns=[lenient.kms().describe_key(KeyId=stack["K"])["KeyMetadata"]["Arn"]],
    )["EvaluationResults"]
    assert [result["EvalDecision"] for result in results] == ["allowed", "explicitDeny"]


@pytest.mark.parametrize(
    "reference",
    [
        {"Fn::ImportValue": "bucket-a"},
        {"Fn::GetStackOutput": {"StackName": "data-b", "OutputName": "Arn"}},
    ],
)
def test_another_stack_does_without_a_skipped_output(lenient, reference):
    suffix = "a" if "Fn::ImportValue" in reference else "b"
    client = lenient.client("cloudformation")
    outputs = {"Outputs": {"Arn": {"Value": BUCKET_ARN, "Export": {"Name": f"bucket-{suffix}"}}}}
    Stack(client, f"data-{suffix}").create({"Bucket": resource("S3::Bucket")}, sections=outputs)
    assert client.list_exports()["Exports"] == []
    everyone = allow("kms:*", Principal={"AWS": "000000000000"})
    of_bucket = everyone | {"Condition": {"ArnEquals": {"aws:SourceArn": reference}}}
    stack = Stack(client, f"key-{suffix}")
    assert stack.create({"K": key(KeyPolicy=policy(everyone, of_bucket))}) == "CREATE_COMPLETE"
    assert stack.describe()["StackStatusReason"] == "Skipped parts: [K/KeyPolicy/Statement/1]."
    stored = lenient.kms().get_key_policy(KeyId=stack["K"])["Policy"]
    assert len(json.loads(stored)["Statement"]) == 1


def test_a_bootstrap_stack_needs_no_flag(stack, account):
    name = {"Fn::Sub": "cdk-${Qualifier}-assets-${AWS::AccountId}-${AWS::Region}"}
    template = {
        "Parameters": {"Qualifier": {"Type": "String", "Default": "own"}},
        "Resources": {
            "Bucket": resource("S3::Bucket", BucketName=name),
            "Version": resource("SSM::Parameter"),
            "Role": resource(
                "IAM::Role",
                AssumeRolePolicyDocument=TRUST,
                ManagedPolicyArns=["arn:aws:iam::aws:policy/AWSCloudFormationReadOnlyAccess"],
            ),
        },
        "Outputs": {"BootstrapVersion": {"Value": "32"}, "BucketName": {"Value": {"Ref": "Bucket"}}},
    }
    change_set = stack.client.create_change_set(
        StackName="test",
        ChangeSetName="c",
        ChangeSetType="CREATE",
        TemplateBody=json.dumps(template),
        Capabilities=["CAPABILITY_IAM"],
        ImportExistingResources=True,
    )
    stack.client.execute_change_set(ChangeSetName=change_set["Id"])
    assert stack.settled() == "CREATE_COMPLETE"
    assert stack.describe()["StackStatusReason"] == "Skipped resources: [Bucket, Version]."
    assert stack.outputs()["BucketName"] == f"cdk-own-assets-{account}-us-east-1"
