//! The operations on change sets.

use http::StatusCode;
use serde_json::{Value, json};

use super::input::{Input, check_name};
use super::lifecycle::{
    ON_FAILURE, begin_deployment, initiated, is_retry, read_deployment_settings, repeat,
    require_updatable,
};
use super::{Context, Reply, views};
use crate::error::{ApiError, Result, validation};
use crate::stacks::deployment::{ChangeSet, Execution};
use crate::stacks::status::Status;
use crate::stacks::{Change, Operation, Stack};
use crate::template::source::Source;

const CHANGE_SETS_MAX: usize = 20;
/// The limit of AWS.
const DESCRIPTION_LENGTH_MAX: usize = 1_024;

pub(super) fn create(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (stack_name, name) = (input.required("StackName")?, input.required("ChangeSetName")?);
    check_name("ChangeSetName", &name)?;
    let client_token = input.token("ClientToken")?;
    let found = context.stacks.find(&stack_name);
    let is_same = |it: &&ChangeSet| it.name == name && it.client_token == client_token;
    let earlier = found.and_then(|stack| Some((stack, stack.change_sets.iter().find(is_same)?)));
    if let Some((stack, earlier)) = earlier.filter(|_| client_token.is_some()) {
        input.discard();
        return Ok(json!({"Id": earlier.id, "StackId": stack.place.stack_id}).into());
    }
    let is_creation = input.choice("ChangeSetType", &[("CREATE", true), ("UPDATE", false)])?;
    let new_stack;
    let stack = match (found, is_creation == Some(true)) {
        (Some(stack), true) if stack.status == Status::ReviewInProgress => stack,
        (Some(_), true) => {
            return Err(validation(format!(
                "Stack [{stack_name}] already exists and cannot be created again with the \
                 changeSet [{name}]."
            )));
        }
        (None, true) => {
            new_stack = context.new_stack(&stack_name)?;
            &new_stack
        }
        (Some(stack), false) => require_updatable(stack).map(|()| stack)?,
        (None, false) => return Err(validation(format!("Stack [{stack_name}] does not exist"))),
    };
    // `cdk bootstrap` always sets this. Nothing is imported, so a name that is taken still fails.
    input.flag("ImportExistingResources")?;
    input.flag("IncludeNestedStacks")?; // there are no nested stacks to include
    let (plan, has_changes) = context.read_plan(stack, input)?;
    let change_set = ChangeSet {
        id: stack
            .place
            .arn("cloudformation", &format!("changeSet/{name}/{}", uuid::Uuid::new_v4())),
        description: input.limited("Description", DESCRIPTION_LENGTH_MAX)?,
        client_token,
        created_at: context.now,
        proposal: plan.deployment.proposal,
        on_failure: input.choice("OnStackFailure", &ON_FAILURE)?,
        changes: plan.changes,
        execution: if has_changes { Execution::Available } else { Execution::Unavailable },
        name,
    };
    let mut changes = Vec::from_iter(make_room(stack, &change_set.name)?);
    changes.extend(found.is_none().then(|| initiated(Status::ReviewInProgress)));
    let result = json!({"Id": change_set.id, "StackId": stack.place.stack_id});
    changes.push(Change::AddChangeSet(Box::new(change_set)));
    Ok(Reply::changing(stack, changes, result))
}

/// Removes a change set that can't be executed any more, if its name or its place is needed.
fn make_room(stack: &Stack, name: &str) -> Result<Option<Change>> {
    let is_spent = |it: &&ChangeSet| it.execution != Execution::Available;
    let (spent, code, message) = match stack.change_sets.iter().find(|it| it.name == name) {
        Some(same) => {
            let message = format!("ChangeSet [{name}] already exists");
            (Some(same).filter(is_spent), "AlreadyExistsException", message)
        }
        None if stack.change_sets.len() < CHANGE_SETS_MAX => return Ok(None),
        None => {
            let message = format!("A stack can have at most {CHANGE_SETS_MAX} change sets.");
            (stack.change_sets.iter().find(is_spent), "LimitExceededException", message)
        }
    };
    let spent = spent.ok_or_else(|| ApiError::bad_request(code, message))?;
    Ok(Some(Change::RemoveChangeSet(spent.id.clone())))
}

pub(super) fn execute(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (stack, change_set) = find(context, input)?;
    let operation = read_deployment_settings(context, input, change_set.on_failure)?;
    if is_retry(stack, &operation) && stack.operation.change_set_id.as_ref() == Some(&change_set.id)
    {
        return Ok(repeat(stack, input));
    }
    if change_set.execution != Execution::Available {
        let state = match json!(change_set.execution).as_str() {
            Some("UNAVAILABLE") | None => "status of [FAILED]".to_owned(),
            Some(execution) => format!("execution status of [{execution}]"),
        };
        let message =
            format!("ChangeSet [{}] cannot be executed in its current {state}", change_set.id);
        return Err(ApiError::bad_request("InvalidChangeSetStatus", message));
    }
    if stack.status != Status::ReviewInProgress {
        require_updatable(stack)?;
    }
    // The outputs of other stacks may have changed since the change set was created.
    let proposal = &change_set.proposal;
    let plan = context.plan(stack, &Source::parse(&proposal.body)?, proposal)?;
    if plan.changes != change_set.changes {
        let message = "A value from another stack has changed since the change set was created.";
        return Err(ApiError::bad_request("InvalidChangeSetStatus", message));
    }
    let operation = Operation { change_set_id: Some(change_set.id.clone()), ..operation };
    Ok(Reply::changing(stack, begin_deployment(stack, operation, plan.deployment), json!({})))
}

pub(super) fn delete(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    match find(context, input) {
        Ok((_, change_set)) if change_set.execution == Execution::InProgress => {
            let message = "The change set cannot be deleted while it is being executed.";
            Err(ApiError::bad_request("InvalidChangeSetStatus", message))
        }
        Ok((stack, change_set)) => {
            let change = Change::RemoveChangeSet(change_set.id.clone());
            Ok(Reply::changing(stack, vec![change], json!({})))
        }
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(json!({}).into()),
        Err(error) => Err(error),
    }
}

pub(super) fn describe(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    // The CDK always asks for the values, and does without them.
    input.flag("IncludePropertyValues")?;
    let (stack, change_set) = find(context, input)?;
    Ok(views::change_set(stack, change_set).into())
}

pub(super) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    let pending = stack.change_sets.iter().filter(|it| it.execution != Execution::Complete);
    let summaries: Value = pending.map(|it| views::change_set_summary(stack, it)).collect();
    Ok(json!({"Summaries": summaries}).into())
}

/// Takes `ChangeSetName` and `StackName`, and returns that change set.
pub(super) fn find<'a>(
    context: &'a Context<'_>,
    input: &mut Input,
) -> Result<(&'a Stack, &'a ChangeSet)> {
    let stack = context.named_stack(input);
    let name = input.required("ChangeSetName")?;
    if input.peek("StackName").is_some() {
        context.stack(input)?;
    } else if !name.starts_with("arn:") {
        let message = "StackName must be specified if ChangeSetName is not specified as an ARN.";
        return Err(validation(message));
    }
    let is_named = |change_set: &&ChangeSet| change_set.is_named(&name);
    stack.and_then(|stack| Some((stack, stack.change_sets.iter().find(is_named)?))).ok_or_else(
        || {
            let message = format!("ChangeSet [{name}] does not exist");
            ApiError::new(StatusCode::NOT_FOUND, "ChangeSetNotFound", message)
        },
    )
}
