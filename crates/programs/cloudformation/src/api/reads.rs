//! The operations that describe stacks and templates. Only events come in more than one page.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::input::Input;
use super::{Context, Reply, change_sets, views};
use crate::error::{Result, validation};
use crate::stacks::Stack;
use crate::stacks::resource::Resource;
use crate::template::missing;
use crate::template::source::Source;

const EVENTS_PER_PAGE: usize = 100;

pub(super) fn describe_stacks(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stacks = match input.peek("StackName") {
        Some(_) => vec![context.stack(input)?],
        None => newest_first(context.stacks.live()),
    };
    Ok(json!({"Stacks": stacks.into_iter().map(views::stack).collect::<Value>()}).into())
}

#[expect(clippy::unnecessary_wraps, reason = "all operations have the same signature")]
pub(super) fn list_stacks(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let statuses = input.list("StackStatusFilter");
    let is_wanted = |it: &&Stack| statuses.is_empty() || statuses.contains(&it.status.to_string());
    let stacks = newest_first(context.stacks.all().filter(is_wanted));
    let summaries: Value = stacks.into_iter().map(views::stack_summary).collect();
    Ok(json!({"StackSummaries": summaries}).into())
}

pub(super) fn describe_events(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    let newest = input.text("NextToken").map_or(Ok(u64::MAX), |token| token.parse());
    let newest = newest.map_err(|_| validation("NextToken is invalid."))?;
    let mut events = stack.events.iter().rev().skip_while(|event| event.number > newest);
    let page: Value =
        events.by_ref().take(EVENTS_PER_PAGE).map(|it| views::event(stack, it)).collect();
    Ok(json!({"StackEvents": page, "NextToken": events.next().map(|it| it.number)}).into())
}

pub(super) fn describe_resource(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (stack, logical_id) = (context.stack(input)?, input.required("LogicalResourceId")?);
    let resource = listed(stack).into_iter().find(|it| it.logical_id == logical_id);
    let name = &stack.place.stack_name;
    let missing = || validation(format!("Resource {logical_id} does not exist for stack {name}"));
    let detail = views::resource(stack, resource.ok_or_else(missing)?, "LastUpdatedTimestamp");
    Ok(json!({"StackResourceDetail": detail}).into())
}

pub(super) fn describe_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (stack, logical_id) = (context.stack(input)?, input.text("LogicalResourceId"));
    let mut resources = listed(stack);
    resources.retain(|it| logical_id.as_ref().is_none_or(|id| it.logical_id == *id));
    let resources: Value =
        resources.iter().map(|it| views::resource(stack, it, "Timestamp")).collect();
    Ok(json!({"StackResources": resources}).into())
}

pub(super) fn list_resources(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let stack = context.stack(input)?;
    let summary = |resource| views::resource(stack, resource, "LastUpdatedTimestamp");
    let summaries: Value = listed(stack).into_iter().map(summary).collect();
    Ok(json!({"StackResourceSummaries": summaries}).into())
}

#[expect(clippy::unnecessary_wraps, reason = "all operations have the same signature")]
pub(super) fn list_exports(context: &Context<'_>, _: &mut Input) -> Result<Reply> {
    let mut exports = Vec::new();
    for stack in context.stacks.live() {
        let id = &stack.place.stack_id;
        let export = |(name, value)| json!({"ExportingStackId": id, "Name": name, "Value": value});
        let shown =
            stack.exports().filter(|(name, value)| !missing::is_in(name) && !missing::is_in(value));
        exports.extend(shown.map(export));
    }
    Ok(json!({"Exports": exports}).into())
}

pub(super) fn list_imports(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.required("ExportName")?;
    let users = context.stacks.live().filter(|stack| stack.imports(&name));
    let names: Vec<_> = users.map(|stack| &stack.place.stack_name).collect();
    if names.is_empty() {
        return Err(validation(format!("Export '{name}' is not imported by any stack.")));
    }
    Ok(json!({"Imports": names}).into())
}

/// No stack has a policy, but tools such as OpenTofu ask for it.
pub(super) fn get_policy(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    context.stack(input).map(|_| json!({}).into())
}

pub(super) fn get_template(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    // Both stages have the template as it was sent.
    input.choice("TemplateStage", &[("Original", ()), ("Processed", ())])?;
    let body = match input.peek("ChangeSetName") {
        Some(_) => &change_sets::find(context, input)?.1.proposal.body,
        None => stored_body(context.stack(input)?),
    };
    Ok(json!({"TemplateBody": body, "StagesAvailable": ["Original", "Processed"]}).into())
}

pub(super) fn summarize_template(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let source = match context.template_body(input)? {
        Some(body) => Source::parse(&body)?,
        None => Source::parse(stored_body(context.stack(input)?))?,
    };
    Ok(views::template(&source)?.into())
}

pub(super) fn validate_template(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let body = context.template_body(input)?;
    let body = body.ok_or_else(|| validation("Specify either TemplateBody or TemplateURL."))?;
    Ok(views::template(&Source::parse(&body)?)?.into())
}

/// Returns the deployed template. A stack that has only change sets has none.
fn stored_body(stack: &Stack) -> &str {
    stack.deployment.as_ref().map_or("", |deployment| &deployment.proposal.body)
}

fn newest_first<'a>(stacks: impl Iterator<Item = &'a Stack>) -> Vec<&'a Stack> {
    let mut stacks: Vec<_> = stacks.collect();
    stacks.sort_by_key(|stack| Reverse(stack.created_at));
    stacks
}

/// Returns the current resources, and those that are left over and have no successor.
fn listed(stack: &Stack) -> Vec<&Resource> {
    let is_listed =
        |it: &&Resource| stack.is_current(it) || stack.current(&it.logical_id).is_none();
    let mut resources: Vec<_> = stack.resources.values().filter(is_listed).collect();
    resources.sort_by_key(|resource| &resource.logical_id);
    resources
}
