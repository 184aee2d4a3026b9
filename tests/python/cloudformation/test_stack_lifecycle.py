"""Creation, update, rollback and deletion of stacks, judged by what KMS then has."""

import json

import pytest

from stack_client import Stack, alias, allow, key, key_states, policy, refusal, resource

BROKEN = {"ZBroken": key(KeyPolicy={"Statement": "nonsense"})}


def metadata(kms, key_id):
    return kms.describe_key(KeyId=key_id)["KeyMetadata"]


def tags(kms, key_id):
    return {it["TagKey"]: it["TagValue"] for it in kms.list_resource_tags(KeyId=key_id)["Tags"]}


def test_every_property_of_a_key_is_set_changed_and_reset(stack, kms, account):
    own_policy = policy(allow("kms:*", Sid="Own", Principal={"AWS": int(account)}))
    full = key(
        Description="<a> & é",
        Enabled="false",
        EnableKeyRotation=True,
        RotationPeriodInDays="90",
        KeyPolicy=own_policy,
        Tags=[{"Key": "a", "Value": 1}],
    )

    def settings():
        found, rotation = metadata(kms, stack["K"]), kms.get_key_rotation_status(KeyId=stack["K"])
        sid = json.loads(kms.get_key_policy(KeyId=stack["K"])["Policy"])["Statement"][0]["Sid"]
        period = rotation.get("RotationPeriodInDays")
        return found["Description"], found["KeyState"], period, sid, tags(kms, stack["K"])

    stack_tags = [{"Key": "a", "Value": "of the stack"}, {"Key": "b", "Value": "2"}]
    assert stack.create({"K": full}, Tags=stack_tags) == "CREATE_COMPLETE"
    assert settings() == ("<a> & é", "Disabled", 90, "Own", {"a": "1", "b": "2"})
    assert stack.update({"K": key(PendingWindowInDays=7)}, Tags=[]) == "UPDATE_COMPLETE"
    assert settings() == ("", "Enabled", None, "Enable IAM User Permissions", {})
    refusal("ValidationError", stack.update, resources={"K": key(PendingWindowInDays=7)})

    key_id = stack["K"]
    assert stack.delete() == "DELETE_COMPLETE"
    found = metadata(kms, key_id)
    assert (found["DeletionDate"] - found["CreationDate"]).days == 7
    error = refusal("ValidationError", stack.client.describe_stacks, StackName="test")
    assert "Stack with id test does not exist" in error


@pytest.mark.parametrize(
    "change",
    [
        {"KeySpec": "HMAC_256"},
        {"KeyUsage": "SIGN_VERIFY"},
        {"MultiRegion": True},
        {"Origin": "EXTERNAL"},
    ],
)
def test_an_update_never_replaces_a_key(stack, kms, change):
    stack.create({"K": key()})
    assert stack.update({"K": key(**change)}) == "UPDATE_ROLLBACK_COMPLETE"
    assert "can't be changed" in stack.failure()
    assert key_states(kms) == ["Enabled"]


def test_a_failed_creation_removes_what_it_made_and_nothing_else(stack, kms):
    foreign = kms.create_key()["KeyMetadata"]["KeyId"]
    kms.create_alias(AliasName="alias/taken", TargetKeyId=foreign)
    same_alias = resource(
        "KMS::Alias", {"DependsOn": "K"}, AliasName="alias/taken", TargetKeyId=foreign
    )
    assert stack.create({"K": key(), "A": same_alias}) == "ROLLBACK_COMPLETE"
    assert "alias/taken already exists" in stack.failure()
    assert key_states(kms) == ["Enabled", "PendingDeletion"]
    refusal("ValidationError", stack.update, resources={"K": key()})
    assert stack.delete() == "DELETE_COMPLETE"
    assert metadata(kms, "alias/taken")["KeyState"] == "Enabled"


def test_a_failed_update_restores_replaced_changed_and_removed_resources(stack, kms):
    before = {"K": key(Description="old"), "Gone": key(), "A": alias("alias/old", "K")}
    after = {"K": key(Description="new"), "New": key(), "A": alias("alias/new", "New")}

    def aliases():
        return [it["AliasName"] for it in kms.list_aliases()["Aliases"] if "TargetKeyId" in it]

    stack.create(before)
    assert stack.update(after | BROKEN) == "UPDATE_ROLLBACK_COMPLETE"
    assert (aliases(), metadata(kms, "alias/old")["Description"]) == (["alias/old"], "old")
    assert key_states(kms) == ["Enabled", "Enabled", "PendingDeletion"]
    assert stack.client.get_template(StackName="test")["TemplateBody"] == {"Resources": before}

    gone = stack["Gone"]
    assert stack.update(after) == "UPDATE_COMPLETE"
    assert (aliases(), metadata(kms, "alias/new")["KeyId"]) == (["alias/new"], stack["New"])
    assert metadata(kms, gone)["KeyState"] == "PendingDeletion"


@pytest.mark.parametrize(
    ("deletion_policy", "after_rollback", "after_deletion"),
    [
        ("Delete", "PendingDeletion", "PendingDeletion"),
        ("Retain", "Enabled", "Enabled"),
        ("RetainExceptOnCreate", "PendingDeletion", "Enabled"),
    ],
)
def test_deletion_policies(stack, kms, deletion_policy, after_rollback, after_deletion):
    kept = {"K": resource("KMS::Key", {"DeletionPolicy": deletion_policy})}
    assert Stack(stack.client, "failing").create(kept | BROKEN) == "ROLLBACK_COMPLETE"
    assert key_states(kms) == [after_rollback]
    stack.create(kept | {"Removed": kept["K"]})
    key_ids = [stack["K"], stack["Removed"]]
    stack.update(kept)
    stack.delete()
    assert [metadata(kms, it)["KeyState"] for it in key_ids] == [after_deletion] * 2


def test_a_replaced_resource_can_be_retained(stack, kms):
    def template(name):
        return {"K": key(), "A": alias(name, "K") | {"UpdateReplacePolicy": "Retain"}}

    stack.create(template("alias/old"))
    stack.update(template("alias/new"))
    assert ("A", "DELETE_SKIPPED", "") in stack.events()
    assert metadata(kms, "alias/old")["KeyId"] == stack["K"]


def test_rollback_can_be_put_off(stack, kms):
    stack.create({"K": key()})
    assert (
        stack.update({"K": key(), "New": key()} | BROKEN, DisableRollback=True) == "UPDATE_FAILED"
    )
    assert key_states(kms) == ["Enabled", "Enabled"]
    stack.client.rollback_stack(StackName="test")
    assert stack.settled() == "UPDATE_ROLLBACK_COMPLETE"
    assert key_states(kms) == ["Enabled", "PendingDeletion"]
    assert Stack(stack.client, "other").create(BROKEN, OnFailure="DELETE") == "DELETE_COMPLETE"


def test_a_key_that_cannot_be_deleted_fails_the_deletion(stack, kms, account):
    reading = policy(allow("kms:DescribeKey", Principal={"AWS": account}))
    locked = key(KeyPolicy=reading, BypassPolicyLockoutSafetyCheck=True)
    stack.create({"Locked": locked, "Other": key()}, EnableTerminationProtection=True)
    refusal("ValidationError", stack.delete)
    stack.client.update_termination_protection(StackName="test", EnableTerminationProtection=False)
    assert stack.delete() == "DELETE_FAILED"
    assert "kms:ScheduleKeyDeletion" in stack.failure()
    assert stack.delete(RetainResources=["Locked"]) == "DELETE_COMPLETE"
    assert key_states(kms) == ["Enabled", "PendingDeletion"]


def test_a_rollback_that_fails_can_be_continued(stack, kms, account):
    reading = policy(allow("kms:DescribeKey", Principal={"AWS": account}))
    locked = key(KeyPolicy=reading, BypassPolicyLockoutSafetyCheck=True)
    stack.create({"K": key()})
    assert stack.update({"K": locked, "New": key()} | BROKEN) == "UPDATE_ROLLBACK_FAILED"
    assert "kms:PutKeyPolicy" in stack.failure()
    stack.client.continue_update_rollback(StackName="test", ResourcesToSkip=["K"])
    assert stack.settled() == "UPDATE_ROLLBACK_COMPLETE"
    assert key_states(kms) == ["Enabled", "PendingDeletion"]


def test_a_condition_adds_and_removes_a_resource(stack, kms):
    resources = {"K": key(), "Optional": key() | {"Condition": "IsWanted"}}
    sections = {
        "Parameters": {"Count": {"Type": "Number", "Default": 1}},
        "Conditions": {"IsWanted": {"Fn::Equals": [{"Ref": "Count"}, 2]}},
    }
    stack.create(resources, sections=sections)
    assert key_states(kms) == ["Enabled"]
    two = [{"ParameterKey": "Count", "ParameterValue": "2"}]
    stack.update(resources, sections=sections, Parameters=two)
    assert key_states(kms) == ["Enabled", "Enabled"]
    stack.client.update_stack(StackName="test", UsePreviousTemplate=True)
    assert stack.settled() == "UPDATE_COMPLETE"
    assert key_states(kms) == ["Enabled", "PendingDeletion"]


def test_an_export_stays_while_it_is_imported(stack, kms):
    def exporting(logical_id):
        output = {"Value": {"Fn::GetAtt": [logical_id, "Arn"]}, "Export": {"Name": "arn"}}
        return {"Outputs": {"Arn": output}}

    keys = {"K": key(), "Other": key()}
    stack.create(keys, sections=exporting("K"))
    user = Stack(stack.client, "user")
    target = {"Fn::ImportValue": "arn"}
    user.create({"A": resource("KMS::Alias", AliasName="alias/a", TargetKeyId=target)})
    assert metadata(kms, "alias/a")["Arn"] == stack.outputs()["Arn"]
    assert stack.client.list_imports(ExportName="arn")["Imports"] == ["user"]
    assert stack.update(keys, sections=exporting("Other")) == "UPDATE_ROLLBACK_COMPLETE"
    assert Stack(stack.client, "twin").create(keys, sections=exporting("K")) == "ROLLBACK_COMPLETE"
    assert "in use by user" in refusal("ValidationError", stack.delete)
    assert (user.delete(), stack.delete()) == ("DELETE_COMPLETE", "DELETE_COMPLETE")
    assert stack.client.list_exports()["Exports"] == []


def test_a_change_set_shows_its_changes_and_makes_none(stack, kms):
    def propose(name, resources):
        body = json.dumps({"Resources": resources})
        created = stack.client.create_change_set(
            StackName="test", ChangeSetName=name, TemplateBody=body
        )
        return stack.client.describe_change_set(ChangeSetName=created["Id"])

    before = {"K": key(), "Gone": key(), "A": alias("alias/old", "K")}
    stack.create(before)
    empty = propose("empty", before)
    assert (empty["Status"], empty["ExecutionStatus"]) == ("FAILED", "UNAVAILABLE")
    execute = stack.client.execute_change_set
    refusal("InvalidChangeSetStatus", execute, ChangeSetName=empty["ChangeSetId"])

    proposed = propose(
        "real", {"K": key(Enabled=False), "New": key(), "A": alias("alias/new", "K")}
    )
    changes = [it["ResourceChange"] for it in proposed["Changes"]]
    assert {it["LogicalResourceId"]: (it["Action"], it.get("Replacement")) for it in changes} == {
        "A": ("Modify", "True"),
        "Gone": ("Remove", None),
        "K": ("Modify", "False"),
        "New": ("Add", None),
    }
    assert key_states(kms) == ["Enabled", "Enabled"]
    for _ in range(2):
        execute(StackName="test", ChangeSetName="real", ClientRequestToken="once")
    assert stack.settled() == "UPDATE_COMPLETE"
    assert key_states(kms) == ["Disabled", "Enabled", "PendingDeletion"]
    refusal("InvalidChangeSetStatus", execute, StackName="test", ChangeSetName="real")


@pytest.mark.parametrize(
    ("resources", "options", "message"),
    [
        ({"Z": key(Descripton="a")}, {}, "[/Resources/Z/Properties/Descripton] There is no such"),
        ({"Z": alias("alias/a", "X")}, {}, "TargetKeyId/Ref] Unresolved resource dependencies [X]"),
        ({"Z": alias("alias/a", "Z")}, {}, "Circular dependency between resources: [Z]"),
        ({"Z": resource("S3::Bucket")}, {}, "Unrecognized resource types: [AWS::S3::Bucket]"),
        ({"Z": resource("IAM::User")}, {"Capabilities": []}, "Requires capabilities"),
        ({}, {"Parameters": [{"ParameterKey": "P", "ParameterValue": ""}]}, "[P] do not exist"),
        ({}, {"NotificationARNs": ["arn"]}, "doesn't support the parameter NotificationARNs"),
        ({}, {"RoleARN": "arn:aws:iam::000000000000:role/admin"}, "cannot be assumed"),
    ],
)
def test_mistakes_are_refused_before_anything_is_created(stack, kms, resources, options, message):
    with pytest.raises(stack.client.exceptions.ClientError) as caught:
        stack.create({"K": key()} | resources, **options)
    assert message in str(caught.value)
    assert (key_states(kms), stack.client.list_stacks()["StackSummaries"]) == ([], [])


def test_a_failed_update_that_asks_to_retain_a_key_is_obeyed(stack, kms):
    stack.create({"K": key()})
    dangling = resource("KMS::Alias", {"DependsOn": "K"}, AliasName="alias/a", TargetKeyId="none")
    retained = {"K": key() | {"DeletionPolicy": "Retain"}, "A": dangling}
    assert stack.update(retained, DisableRollback=True) == "UPDATE_FAILED"
    assert stack.delete() == "DELETE_COMPLETE"
    assert key_states(kms) == ["Enabled"]
