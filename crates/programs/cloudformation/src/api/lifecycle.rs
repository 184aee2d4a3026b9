//! The operations that create, update, roll back and delete a stack.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::input::Input;
use super::proposals::read_role;
use super::{Context, Reply};
use crate::error::{ApiError, Result, validation};
use crate::stacks::deployment::Deployment;
use crate::stacks::status::Status;
use crate::stacks::{Change, OnFailure, Operation, Stack};

const USER_INITIATED: &str = "User Initiated";
pub(super) const ON_FAILURE: [(&str, OnFailure); 3] = [
    ("ROLLBACK", OnFailure::RollBack),
    ("DO_NOTHING", OnFailure::DoNothing),
    ("DELETE", OnFailure::Delete),
];

pub(super) fn create(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.required("StackName")?;
    let on_failure = input.choice("OnFailure", &ON_FAILURE)?;
    let mut operation = read_deployment_settings(context, input, on_failure)?;
    let new_stack;
    let stack = match context.stacks.find(&name) {
        Some(stack) if is_retry(stack, &operation) => return Ok(repeat(stack, input)),
        Some(stack) if stack.status == Status::ReviewInProgress => stack,
        Some(_) => {
            let message = format!("Stack [{name}] already exists");
            return Err(ApiError::bad_request("AlreadyExistsException", message));
        }
        None => {
            new_stack = context.new_stack(&name)?;
            &new_stack
        }
    };
    if let Some(minutes) = input.text("TimeoutInMinutes") {
        let minutes = minutes.parse::<std::num::NonZeroU32>();
        let minutes = minutes.map_err(|_| validation("TimeoutInMinutes must be at least 1."))?;
        operation.deadline = Some(context.now.plus(Duration::from_mins(minutes.get().into())));
    }
    let is_protected = input.flag("EnableTerminationProtection")?;
    let (plan, _) = context.read_plan(stack, input)?;
    let mut changes = begin_deployment(stack, operation, plan.deployment);
    changes.extend(is_protected.map(Change::Protect));
    Ok(Reply::changing(stack, changes, stack_id(stack)))
}

pub(super) fn update(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    let operation = read_deployment_settings(context, input, None)?;
    if is_retry(stack, &operation) {
        return Ok(repeat(stack, input));
    }
    require_updatable(stack)?;
    let (plan, has_changes) = context.read_plan(stack, input)?;
    if !has_changes {
        return Err(validation("No updates are to be performed."));
    }
    Ok(Reply::changing(stack, begin_deployment(stack, operation, plan.deployment), stack_id(stack)))
}

pub(super) fn delete(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.required("StackName")?;
    input.only("DeletionMode", "STANDARD")?;
    read_role(input)?;
    let skipped = BTreeSet::from_iter(input.list("RetainResources"));
    let operation = Operation { skipped, ..read_operation(context, input)? };
    let is_gone =
        |it: &&Stack| matches!(it.status, Status::DeleteInProgress | Status::DeleteComplete);
    let Some(stack) = context.stacks.find(&name).filter(|stack| !is_gone(stack)) else {
        return Ok(json!({}).into());
    };
    if stack.status.is_running() {
        return Err(validation(format!(
            "Stack [{name}] cannot be deleted while in status {}",
            stack.status
        )));
    }
    if stack.is_protected {
        let message =
            format!("Stack [{name}] cannot be deleted while TerminationProtection is enabled");
        return Err(validation(message));
    }
    if !operation.skipped.is_empty() && stack.status != Status::DeleteFailed {
        return Err(validation(
            "RetainResources is valid only for a stack in DELETE_FAILED state.",
        ));
    }
    for (export, _) in stack.exports() {
        if let Some(user) = context.stacks.others(&stack.place).find(|it| it.imports(export)) {
            let user = &user.place.stack_name;
            let export = stack.redact(export);
            return Err(validation(format!(
                "Export {export} cannot be deleted as it is in use by {user}"
            )));
        }
    }
    require_known(stack, &operation.skipped)?;
    let changes =
        vec![Change::Begin(operation), Change::Release, initiated(Status::DeleteInProgress)];
    Ok(Reply::changing(stack, changes, json!({})))
}

pub(super) fn roll_back(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    read_role(input)?;
    let operation = read_deployment_settings(context, input, None)?;
    let changes = match stack.status {
        _ if is_retry(stack, &operation) => return Ok(repeat(stack, input)),
        Status::CreateFailed => {
            vec![Change::Begin(operation), Change::Revert, initiated(Status::RollbackInProgress)]
        }
        Status::UpdateFailed => {
            vec![Change::Begin(operation), initiated(Status::UpdateRollbackInProgress)]
        }
        _ => return Err(wrong_status(context, stack)),
    };
    Ok(Reply::changing(stack, changes, stack_id(stack)))
}

pub(super) fn continue_rollback(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    read_role(input)?;
    let operation = Operation {
        skipped: BTreeSet::from_iter(input.list("ResourcesToSkip")),
        retains_except_on_create: stack.operation.retains_except_on_create,
        ..read_operation(context, input)?
    };
    if is_retry(stack, &operation) {
        return Ok(repeat(stack, input));
    }
    if stack.status != Status::UpdateRollbackFailed {
        return Err(wrong_status(context, stack));
    }
    require_known(stack, &operation.skipped)?;
    let changes = vec![Change::Begin(operation), initiated(Status::UpdateRollbackInProgress)];
    Ok(Reply::changing(stack, changes, json!({})))
}

pub(super) fn protect(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    let is_protected = input.flag("EnableTerminationProtection")?;
    let missing = || validation("EnableTerminationProtection must be specified.");
    if matches!(stack.status, Status::DeleteInProgress | Status::DeleteComplete) {
        return Err(wrong_status(context, stack));
    }
    let change = Change::Protect(is_protected.ok_or_else(missing)?);
    Ok(Reply::changing(stack, vec![change], stack_id(stack)))
}

/// Takes the settings of an operation that may fail and roll back.
pub(super) fn read_deployment_settings(
    context: &Context<'_>,
    input: &mut Input,
    on_failure: Option<OnFailure>,
) -> Result<Operation> {
    let on_failure = match (input.flag("DisableRollback")?, on_failure) {
        (Some(true), Some(_)) => {
            return Err(validation("DisableRollback can't be combined with an action on failure."));
        }
        (Some(true), None) => OnFailure::DoNothing,
        (_, on_failure) => on_failure.unwrap_or_default(),
    };
    let retains_except_on_create = input.flag("RetainExceptOnCreate")? == Some(true);
    Ok(Operation { on_failure, retains_except_on_create, ..read_operation(context, input)? })
}

pub(super) fn begin_deployment(
    stack: &Stack,
    operation: Operation,
    deployment: Deployment,
) -> Vec<Change> {
    let is_new = stack.status == Status::ReviewInProgress;
    let status = if is_new { Status::CreateInProgress } else { Status::UpdateInProgress };
    let operation = Operation { is_deployment: true, ..operation };
    vec![Change::Begin(operation), Change::Deploy(Box::new(deployment)), initiated(status)]
}

pub(super) fn require_updatable(stack: &Stack) -> Result<()> {
    let (id, status) = (&stack.place.stack_id, stack.status);
    let is_stopped = matches!(status, Status::CreateFailed | Status::UpdateFailed);
    let advice = if is_stopped { " Run rollback-stack or delete-stack first." } else { "" };
    let refusal =
        || validation(format!("Stack:{id} is in {status} state and can not be updated.{advice}"));
    status.allows_update().then_some(()).ok_or_else(refusal)
}

/// Returns whether a request repeats the one that began the stack's latest operation.
pub(super) fn is_retry(stack: &Stack, operation: &Operation) -> bool {
    let latest = &stack.operation;
    operation.client_token.is_some()
        && (&latest.name, &latest.client_token) == (&operation.name, &operation.client_token)
}

/// Answers a repeated request without acting again.
pub(super) fn repeat(stack: &Stack, input: &mut Input) -> Reply {
    input.discard();
    stack_id(stack).into()
}

fn read_operation(context: &Context<'_>, input: &mut Input) -> Result<Operation> {
    let client_token = input.token("ClientRequestToken")?;
    Ok(Operation { name: context.operation.to_owned(), client_token, ..Operation::default() })
}

fn require_known(stack: &Stack, logical_ids: &BTreeSet<String>) -> Result<()> {
    let is_known = |id: &&String| stack.resources.values().any(|it| it.logical_id == **id);
    let unknown = logical_ids.iter().find(|id| !is_known(id));
    unknown.map_or(Ok(()), |id| Err(validation(format!("The stack has no resource {id}."))))
}

fn wrong_status(context: &Context<'_>, stack: &Stack) -> ApiError {
    let (operation, status) = (context.operation, stack.status);
    validation(format!("{operation} cannot be called from current stack status {status}"))
}

pub(super) fn initiated(status: Status) -> Change {
    Change::Status(status, Some(USER_INITIATED.to_owned()))
}

fn stack_id(stack: &Stack) -> Value {
    json!({"StackId": stack.place.stack_id})
}
