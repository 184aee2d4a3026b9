//! The structures in responses.
//!
//! Their fields, and the messages of common errors, follow the responses of AWS that the LocalStack
//! project has recorded in `tests/aws/services/cloudformation/api`. Clients skip the fields that a
//! structure's summary doesn't have.

use meridian_model::Timestamp;
use meridian_system::time_text::iso_millis;
use serde_json::{Value, json};

use crate::plan::needed_capability;
use crate::stacks::deployment::{
    ChangeSet, Effect, Execution, Output, PropertyChange, Proposal, ResourceChange,
};
use crate::stacks::resource::Resource;
use crate::stacks::status::Status;
use crate::stacks::{Event, OnFailure, Stack};
use crate::template::error::Result;
use crate::template::parameters::HIDDEN;
use crate::template::source::{LANGUAGE_EXTENSIONS, Source};

/// The AWS CLI and the CDK recognize an empty change set by this text.
const NO_CHANGES: &str = "The submitted information didn't contain changes. Submit different \
                          information to create a change set.";

pub(super) fn stack_summary(stack: &Stack) -> Value {
    let description = stack.deployment.as_ref().and_then(|it| it.description.as_ref());
    merged(stack_fields(stack), json!({"TemplateDescription": description}))
}

pub(super) fn stack(stack: &Stack) -> Value {
    let deployment = stack.deployment.as_ref();
    let is_deleted = stack.status == Status::DeleteComplete;
    let shown_outputs = stack.outputs.iter().filter(|output| output.missing_value().is_none());
    let details = json!({
        "ChangeSetId": stack.operation.change_set_id,
        "Description": deployment.and_then(|it| it.description.as_ref()),
        "DisableRollback": stack.operation.on_failure == OnFailure::DoNothing,
        "EnableTerminationProtection": (!is_deleted).then_some(stack.is_protected),
        "NotificationARNs": [],
        "Outputs": unless_empty(shown_outputs.map(output)),
        "RoleARN": deployment.and_then(|it| it.proposal.role_arn.as_ref()),
        "RollbackConfiguration": {},
        "Tags": [],
    });
    let settings = deployment.map(|it| proposal(&it.proposal)).unwrap_or_default();
    merged(merged(stack_fields(stack), details), settings)
}

pub(super) fn event(stack: &Stack, event: &Event) -> Value {
    let Event { logical_id, status, at, number, .. } = event;
    let fields = json!({
        "EventId": format!("{logical_id}-{status}-{}-{number}", time(*at)),
        "ClientRequestToken": event.client_token,
        "LogicalResourceId": event.logical_id,
        "PhysicalResourceId": event.physical_id,
        "ResourceStatus": event.status,
        "ResourceStatusReason": event.reason,
        "ResourceType": event.type_name,
        "Timestamp": time(event.at),
    });
    merged(names(stack), fields)
}

/// The operations differ in the name of the `time_field`.
pub(super) fn resource(stack: &Stack, resource: &Resource, time_field: &str) -> Value {
    let fields = json!({
        "DriftInformation": {"StackResourceDriftStatus": "NOT_CHECKED"},
        "LogicalResourceId": resource.logical_id,
        "PhysicalResourceId": resource.physical_id(&stack.place),
        "ResourceStatus": resource.status,
        "ResourceStatusReason": resource.reason,
        "ResourceType": resource.type_name,
        time_field: time(resource.updated_at),
    });
    merged(names(stack), fields)
}

pub(super) fn change_set_summary(stack: &Stack, change_set: &ChangeSet) -> Value {
    let is_empty = change_set.execution == Execution::Unavailable;
    let fields = json!({
        "ChangeSetId": change_set.id,
        "ChangeSetName": change_set.name,
        "CreationTime": time(change_set.created_at),
        "Description": change_set.description,
        "ExecutionStatus": change_set.execution,
        "IncludeNestedStacks": false,
        "Status": if is_empty { "FAILED" } else { "CREATE_COMPLETE" },
        "StatusReason": is_empty.then_some(NO_CHANGES),
    });
    merged(names(stack), fields)
}

pub(super) fn change_set(stack: &Stack, change_set: &ChangeSet) -> Value {
    let details = json!({
        "Capabilities": change_set.proposal.capabilities,
        "Changes": change_set.changes.iter().map(resource_change).collect::<Value>(),
        "NotificationARNs": [],
        "RollbackConfiguration": {},
    });
    merged(merged(change_set_summary(stack, change_set), details), proposal(&change_set.proposal))
}

pub(super) fn template(source: &Source) -> Result<Value> {
    let template = &source.outline()?;
    let parameters = template.parameters.iter().map(|(name, parameter)| {
        let default = parameter.default().map(|it| if parameter.is_hidden() { HIDDEN } else { it });
        json!({
            "DefaultValue": default,
            "Description": parameter.description,
            "NoEcho": parameter.is_hidden(),
            "ParameterKey": name,
            "ParameterType": parameter.type_name,
        })
    });
    let (capability, types) = needed_capability(template).unzip();
    let reason = types.map(|types| {
        let types = Vec::from_iter(types).join(", ");
        format!("The following resource(s) require capabilities: [{types}]")
    });
    let types = template.resources.values().map(|definition| &definition.type_name);
    let capability = capability.or(source.has_extensions.then_some("CAPABILITY_AUTO_EXPAND"));
    Ok(json!({
        "Capabilities": capability.map(|capability| [capability]),
        "CapabilitiesReason": reason,
        "DeclaredTransforms": source.has_extensions.then_some([LANGUAGE_EXTENSIONS]),
        "Description": template.description,
        "Metadata": template.metadata.as_ref().map(Value::to_string),
        "Parameters": parameters.collect::<Value>(),
        "ResourceTypes": types.collect::<std::collections::BTreeSet<_>>(),
        "Version": "2010-09-09",
    }))
}

fn names(stack: &Stack) -> Value {
    json!({"StackId": stack.place.stack_id, "StackName": stack.place.stack_name})
}

fn stack_fields(stack: &Stack) -> Value {
    let fields = json!({
        "CreationTime": time(stack.created_at),
        "DeletionTime": stack.deleted_at.map(time),
        "DriftInformation": {"StackDriftStatus": "NOT_CHECKED"},
        "LastUpdatedTime": stack.updated_at.map(time),
        "StackStatus": stack.status,
        "StackStatusReason": stack.reason,
    });
    merged(names(stack), fields)
}

fn proposal(proposal: &Proposal) -> Value {
    let parameters = proposal.arguments.iter().map(|(name, argument)| {
        let value = if argument.is_hidden { HIDDEN } else { &argument.value };
        json!({"ParameterKey": name, "ParameterValue": value, "ResolvedValue": argument.resolved})
    });
    let tags = proposal.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value}));
    json!({
        "Capabilities": unless_empty(proposal.capabilities.iter().map(|it| json!(it))),
        "Parameters": unless_empty(parameters),
        "Tags": unless_empty(tags),
    })
}

fn output(output: &Output) -> Value {
    json!({
        "Description": output.description,
        "ExportName": output.export_name,
        "OutputKey": output.name,
        "OutputValue": output.value,
    })
}

fn resource_change(change: &ResourceChange) -> Value {
    let (action, replacement) = match change.effect {
        Effect::Add => ("Add", None),
        Effect::Remove => ("Remove", None),
        Effect::Modify => ("Modify", Some("False")),
        Effect::Replace => ("Modify", Some("True")),
        Effect::MaybeReplace => ("Modify", Some("Conditional")),
    };
    let scope = change.properties.iter().map(attribute).collect::<std::collections::BTreeSet<_>>();
    let fields = json!({
        "Action": action,
        "Details": change.properties.iter().map(property_change).collect::<Value>(),
        "LogicalResourceId": change.logical_id,
        "PhysicalResourceId": change.physical_id,
        "Replacement": replacement,
        "ResourceType": change.type_name,
        "Scope": scope,
    });
    json!({"Type": "Resource", "ResourceChange": fields})
}

fn attribute(change: &PropertyChange) -> &'static str {
    if change.name == "Tags" { "Tags" } else { "Properties" }
}

fn property_change(change: &PropertyChange) -> Value {
    let target = json!({
        "Attribute": attribute(change),
        "Name": (change.name != "Tags").then_some(&change.name),
        "RequiresRecreation": if change.is_replacing { "Always" } else { "Never" },
    });
    let (evaluation, source) = if change.is_known {
        ("Static", "DirectModification")
    } else {
        ("Dynamic", "ResourceReference")
    };
    json!({"Target": target, "Evaluation": evaluation, "ChangeSource": source})
}

fn time(at: Timestamp) -> String {
    iso_millis(at, "Z")
}

fn unless_empty(items: impl Iterator<Item = Value>) -> Option<Vec<Value>> {
    Some(items.collect::<Vec<_>>()).filter(|items| !items.is_empty())
}

/// Adds the fields of `more` that aren't `null`.
fn merged(mut fields: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut fields, more) {
        fields.extend(more.into_iter().filter(|(_, value)| !value.is_null()));
    }
    fields
}
