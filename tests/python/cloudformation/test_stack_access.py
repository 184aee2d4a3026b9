"""Who may use CloudFormation, with whose permissions a stack acts, and what stays secret."""

import json
import pathlib


from aws_clients import client, session_key
from own_regions import US, linked
from gateway_process import gateway, http
from processes import wait_until
from stack_client import Stack, allow, key, key_states, policy, refusal, resource


def test_requests_are_authenticated_and_stay_in_their_account(stack, client_for, account):
    stack.create({"K": key()})
    forged = client_for(account, service="cloudformation", secret="wrong")
    refusal("SignatureDoesNotMatch", forged.delete_stack, StackName="test")
    stranger = client_for("999999999999", service="cloudformation")
    refusal("ValidationError", stranger.describe_stacks, StackName=stack.id)
    stranger.delete_stack(StackName=stack.id)
    assert stack.describe()["StackStatus"] == "CREATE_COMPLETE"


def test_policies_name_stacks_and_denials_are_recorded(stack, user, aws, account):
    limited = user(
        allow("cloudformation:*", f"arn:aws:cloudformation:*:{account}:stack/own-*/*"),
        allow("kms:*"),
    )
    assert Stack(limited, "own-1").create({"K": key()}) == "CREATE_COMPLETE"
    refusal("AccessDenied", Stack(limited, "test").create, resources={"K": key()})
    stack.create({"K": key()})
    body = json.dumps({"Resources": {"Other": key()}})
    change_set = stack.client.create_change_set(
        StackName="test", ChangeSetName="c", TemplateBody=body
    )["Id"]
    refusal("AccessDenied", limited.execute_change_set, ChangeSetName=change_set)
    refusal(
        "ChangeSetNotFound", limited.execute_change_set, ChangeSetName=change_set, StackName="own-1"
    )
    refusal("AccessDenied", limited.describe_stacks)

    def records(name):
        attribute = {"AttributeKey": "EventName", "AttributeValue": name}
        found = aws("cloudtrail").lookup_events(LookupAttributes=[attribute])["Events"]
        return [json.loads(it["CloudTrailEvent"]) for it in found if it["Username"] == "u"]

    outcomes = {
        (it["requestParameters"]["stackName"], it.get("errorCode")) for it in records("CreateStack")
    }
    assert outcomes == {("own-1", None), ("test", "AccessDeniedException")}
    (creation,) = records("CreateKey")
    assert creation["userAgent"] == "cloudformation.amazonaws.com"
    assert creation["userIdentity"]["invokedBy"] == "cloudformation.amazonaws.com"
    assert "sessionCredentialFromConsole" not in creation


def test_a_stack_has_only_the_permissions_of_its_caller(user, aws, kms, account):
    stack = Stack(user(allow("cloudformation:*"), allow("kms:*")))
    bootstrap_role = f"arn:aws:iam::{account}:role/cdk-hnb659fds-cfn-exec-role-{account}-us-east-1"
    escalation = {"A": key(), "User": resource("IAM::User", UserName="admin")}
    assert stack.create(escalation, RoleARN=bootstrap_role) == "ROLLBACK_COMPLETE"
    assert "user/u is not authorized to perform: iam:" in stack.failure()
    assert [it["UserName"] for it in aws("iam").list_users()["Users"]] == ["u"]
    assert key_states(kms) == ["PendingDeletion"]


def service_role(iam, name, service="cloudformation.amazonaws.com"):
    """Returns the ARN of a role that may do everything with keys."""
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": service}})
    arn = iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=json.dumps(policy(allow("kms:*"))))
    return arn


def test_a_stack_acts_as_the_role_that_its_caller_may_pass(user, aws, kms, account):
    iam = aws("iam")
    passable, other = service_role(iam, "passable"), service_role(iam, "other")
    untrusting = service_role(iam, "passable-to-ec2", "ec2.amazonaws.com")
    limited = user(allow("cloudformation:*"), allow("iam:PassRole", f"{passable}*"))
    stack = Stack(limited)
    assert "iam:PassRole" in refusal("AccessDenied", stack.create, resources={"K": key()}, RoleARN=other)
    for unusable in (untrusting, f"{passable}-absent"):
        refusal("ValidationError", stack.create, resources={"K": key()}, RoleARN=unusable)
    assert stack.create({"K": key()}, RoleARN=passable) == "CREATE_COMPLETE"

    # The stack keeps its role, and gets nothing beyond it.
    assert stack.update({"K": key(Enabled=False)}) == "UPDATE_COMPLETE"
    assert key_states(kms) == ["Disabled"]
    more = {"K": key(Enabled=False), "G": resource("IAM::Group")}
    assert stack.update(more) == "UPDATE_ROLLBACK_COMPLETE"
    assert f"{account}:assumed-role/passable/AWSCloudFormation is not authorized" in stack.failure()

    # Nobody borrows a role from someone else's stack or change set.
    foreign = Stack(aws("cloudformation"), "foreign")
    foreign.create({"K": key()}, RoleARN=other)
    names = {"StackName": "foreign", "ChangeSetName": "c"}
    foreign.client.create_change_set(**names, TemplateBody=json.dumps({"Resources": {"L": key()}}))
    refusal("AccessDenied", Stack(limited, "foreign").update, resources={"L": key()})
    refusal("AccessDenied", limited.execute_change_set, **names)
    refusal("AccessDenied", limited.delete_stack, StackName="foreign")


def assert_changes_only_through_stacks(stack, kms, account):
    through_stack = {
        "ForAnyValue:StringEquals": {"aws:CalledVia": "cloudformation.amazonaws.com"},
        "StringEquals": {
            "aws:CalledViaFirst": "cloudformation.amazonaws.com",
            "aws:CalledViaLast": "cloudformation.amazonaws.com",
        },
        "Bool": {"aws:ViaAWSService": "true", "aws:PrincipalIsAWSService": "false"},
    }
    document = policy(allow("kms:*", Principal={"AWS": account}, Condition=through_stack))
    assert stack.create({"K": key(KeyPolicy=document)}) == "CREATE_COMPLETE"
    refusal("AccessDeniedException", kms.disable_key, KeyId=stack["K"])
    assert stack.update({"K": key(KeyPolicy=document, Enabled=False)}) == "UPDATE_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE"


def test_a_key_policy_can_allow_changes_only_through_stacks(stack, kms, account):
    assert_changes_only_through_stacks(stack, kms, account)


def test_a_service_role_makes_requests_of_its_own(stack, aws, account):
    direct = {
        "Null": {"aws:CalledVia": "true", "aws:CalledViaFirst": "true", "aws:CalledViaLast": "true"},
        "Bool": {"aws:ViaAWSService": "false"},
    }
    document = policy(allow("kms:*", Principal={"AWS": account}, Condition=direct))
    role = service_role(aws("iam"), "deploying")
    assert stack.create({"K": key(KeyPolicy=document)}, RoleARN=role) == "CREATE_COMPLETE"
    without_role = Stack(stack.client, "without-role")
    assert without_role.create({"K": key(KeyPolicy=document)}) == "ROLLBACK_COMPLETE"


def test_a_stack_is_recognized_with_made_up_credentials(lenient):
    made_up = {"aws_access_key_id": "anyone"}
    stack = Stack(lenient.client("cloudformation", **made_up), "via")
    assert_changes_only_through_stacks(stack, lenient.kms(**made_up), "000000000000")


def test_a_client_cannot_ask_for_the_session_of_a_stack(aws):
    s3 = aws("s3")
    s3.meta.events.register(
        "before-send.s3", lambda request, **_: request.headers.update({"x-meridian-question": "e30="})
    )
    assert "Only CloudFormation" in refusal("AccessDenied", s3.get_object, Bucket="other", Key="k")


def test_removing_a_tag_needs_the_permission_for_its_key(stack, user):
    stack.create({"K": key()}, Tags=[{"Key": "protected", "Value": "yes"}])
    only_team = {"ForAllValues:StringEquals": {"aws:TagKeys": ["team"]}}
    limited = user(allow("cloudformation:*", Condition=only_team), allow("kms:*"))
    refusal("AccessDenied", Stack(limited).update, resources={"K": key()}, Tags=[])


def test_executing_a_change_set_that_removes_a_tag_needs_the_permission(stack, user):
    stack.create({"K": key()}, Tags=[{"Key": "env", "Value": "prod"}])
    names = {"StackName": "test", "ChangeSetName": "untag"}
    stack.client.create_change_set(**names, UsePreviousTemplate=True, Tags=[])
    limited = user(allow("cloudformation:ExecuteChangeSet"), allow("kms:*"))
    assert "UntagResource" in refusal("AccessDenied", limited.execute_change_set, **names)


def test_a_removed_tag_does_not_count_as_requested(stack, user):
    stack.create({"K": key()}, Tags=[{"Key": "env", "Value": "prod"}])
    keeps_tag = {"StringEquals": {"aws:RequestTag/env": "prod"}}
    limited = user(
        allow("cloudformation:UpdateStack", Condition=keeps_tag), allow("cloudformation:UntagResource")
    )
    refusal("AccessDenied", Stack(limited).update, resources={"K": key()}, Tags=[])


def test_a_session_policy_limits_the_stack(aws, cluster, kms, account):
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}})
    iam = aws("iam")
    role = iam.create_role(RoleName="r", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName="r", PolicyName="p", PolicyDocument=json.dumps(policy(allow("*"))))
    iam.create_user(UserName="u")
    iam.put_user_policy(
        UserName="u", PolicyName="p", PolicyDocument=json.dumps(policy(allow("sts:*")))
    )
    sts = client(
        cluster.gateway,
        key=session_key(iam.create_access_key(UserName="u")["AccessKey"]),
        service="sts",
    )
    limit = json.dumps(policy(allow(["cloudformation:*", "kms:CreateKey"])))
    session = session_key(
        sts.assume_role(RoleArn=role, RoleSessionName="s1", Policy=limit)["Credentials"]
    )
    stack = Stack(client(cluster.gateway, key=session, service="cloudformation"))
    assert stack.create({"K": key()}) == "CREATE_COMPLETE"
    assert stack.update({"K": key(Enabled=False)}) == "UPDATE_ROLLBACK_COMPLETE"
    assert key_states(kms) == ["Enabled"]


def test_the_asset_bucket_holds_templates_of_its_own_account(aws, client_for, account, cluster):
    bucket = f"cdk-hnb659fds-assets-{account}-us-east-1"
    body = json.dumps({"Resources": {"K": key()}, "Metadata": {"Padding": "x" * 60_000}})
    aws("s3").put_object(Bucket=bucket, Key="t.json", Body=body)
    url = f"{cluster.gateway}/{bucket}/t.json"
    assert aws("cloudformation").get_template_summary(TemplateURL=url)["ResourceTypes"] == [
        "AWS::KMS::Key"
    ]
    refusal("ValidationError", aws("cloudformation").validate_template, TemplateBody=body)
    refusal(
        "AccessDenied",
        client_for("999999999999", service="s3").put_object,
        Bucket=bucket,
        Key="t.json",
    )
    refusal(
        "ValidationError",
        client_for("999999999999", service="cloudformation").validate_template,
        TemplateURL=url,
    )
    refusal("UnknownOperationException", aws("s3").put_object, Bucket="other", Key="t.json")
    refusal("UnknownOperationException", aws("ssm").get_parameter, Name="/other")


def test_hidden_parameters_stay_hidden(lenient):
    stack = Stack(lenient.client("cloudformation"), "hidden")
    secret = {"Parameters": [{"ParameterKey": "P", "ParameterValue": "swordfish"}]}
    sections = {"Parameters": {"P": {"Type": "String", "NoEcho": True}}}
    missing_key = resource("KMS::Alias", AliasName="alias/a", TargetKeyId={"Ref": "P"})
    assert stack.create({"A": missing_key}, sections=sections, **secret) == "ROLLBACK_COMPLETE"
    assert "****" in stack.failure()
    assert "swordfish" not in str([stack.describe(), stack.events()])
    encoded = resource("KMS::Alias", AliasName="alias/a", TargetKeyId={"Fn::Base64": {"Ref": "P"}})
    stack = Stack(stack.client, "encoded")
    assert stack.create({"A": encoded}, sections=sections, **secret) == "ROLLBACK_COMPLETE"
    assert "****" in stack.failure()
    assert "c3dvcmRmaXNo" not in str([stack.describe(), stack.events()])
    stack = Stack(stack.client, "reused")
    export = {"Outputs": {"O": {"Value": "v", "Export": {"Name": {"Ref": "P"}}}}}
    assert stack.create({"K": key()}, sections=sections | export, **secret) == "CREATE_COMPLETE"
    Stack(stack.client, "importing").create({"K": key(Description={"Fn::ImportValue": "swordfish"})})
    assert refusal("ValidationError", stack.delete).startswith("Export **** cannot be deleted")
    revealing = {"Parameters": {"P": {"Type": "String"}}, "Resources": {"Other": key()}}
    change_set = stack.client.create_change_set(
        StackName="reused",
        ChangeSetName="peek",
        TemplateBody=json.dumps(revealing),
        Parameters=[{"ParameterKey": "P", "UsePreviousValue": True}],
    )
    assert "swordfish" not in str(stack.client.describe_change_set(ChangeSetName=change_set["Id"]))
    files = list(pathlib.Path(lenient.data_dir, "stacks").glob("*.stack"))
    assert files and not any(b"swordfish" in it.read_bytes() for it in files)


def test_production_nodes_give_out_no_sessions(tmp_path, monkeypatch):
    monkeypatch.setenv("MERIDIAN_API__TRUSTED_GATEWAYS", "[127.0.0.1]")
    options = ["--danger-allow-faults", f"--stacks-dir={tmp_path}/stacks"]
    with (
        linked(tmp_path, [US]) as (region,),
        gateway(tmp_path, {US: [region.url()]}, *options) as url,
    ):
        wait_until(lambda: http(f"{url}/readyz")[0] == 200, "the gateway")
        refusal("UnknownOperationException", region.client("cloudformation").list_stacks)
        behind_gateway = client(url, key=region.access_key, service="cloudformation")
        assert "danger_allow_test_credentials" in refusal(
            "InvalidAction", behind_gateway.list_stacks
        )
