//! The operations of EventBridge on its one bus and on rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_aws_protocol::documents::parse_json;
use meridian_event_patterns::{EVENT_DEPTH_MAX, Pattern};
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::records::monitoring::{Body, Definition, Edit, Kind, Rule, RuleState};
use serde_json::Value;

use crate::Result;
use crate::events::kinds;
use crate::events::router::STEPS_PER_EVENT;
use crate::input::{Input, invalid, unsupported};
use crate::operations::Context;
use crate::resources::{Tags, is_name, read_tags};
use crate::scope::Reply;
use crate::shapes::events::{self, EventBus, EventBusList, PatternResult, RuleArn, RuleList};

const BUS: &str = "default";
pub(super) const PER_PAGE: u32 = 100;
const STATES: [(&str, RuleState); 3] = [
    ("ENABLED", RuleState::Enabled),
    ("DISABLED", RuleState::Disabled),
    ("ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS", RuleState::EnabledWithReads),
];

/// A rule with its row.
pub(super) type Stored<'a> = (&'a Definition, &'a Rule);

fn stored(row: &Arc<Definition>) -> Option<Stored<'_>> {
    if let Body::Rule(rule) = &row.body { Some((row, rule)) } else { None }
}

fn bus_arn(context: &Context<'_>) -> String {
    context.arn(Kind::Rule, BUS).replace(":rule/", ":event-bus/")
}

/// Takes the name or ARN of a bus, which must be the default one.
fn read_bus(context: &Context<'_>, input: &mut Input, name: &str) -> Result<()> {
    match input.text(name, 1..=1600)? {
        Some(other) if other != BUS && other != bus_arn(context) => {
            let message =
                format!("Event bus {other} does not exist. Meridian has only the bus default.");
            Err(ServiceError::new(ErrorCode::NotFound, message))
        }
        Some(_) | None => Ok(()),
    }
}

/// Takes a name of a rule or an ID of a target.
pub(super) fn read_name(input: &mut Input, parameter: &str) -> Result<String> {
    let name = input.required_text(parameter, 1..=64)?;
    if !is_name(&name, ".-_") {
        return Err(
            input.violation(parameter, r"satisfy regular expression pattern: [\.\-_A-Za-z0-9]+")
        );
    }
    Ok(name)
}

/// Takes the name and the bus of a rule, and returns the rule if the caller is allowed.
pub(super) fn open<'a>(
    context: &Context<'a>,
    input: &mut Input,
    parameter: &str,
) -> Result<Stored<'a>> {
    let name = read_name(input, parameter)?;
    read_bus(context, input, "EventBusName")?;
    let missing = || {
        ServiceError::new(
            ErrorCode::NotFound,
            format!("Rule {name} does not exist on EventBus default."),
        )
    };
    context.open(Kind::Rule, &name, &Tags::new())?.and_then(stored).ok_or_else(missing)
}

fn parse_pattern(text: &str) -> Result<Pattern> {
    Pattern::parse(text)
        .map_err(|error| ServiceError::new(ErrorCode::InvalidEventPattern, error.to_string()))
}

/// Refuses a pattern that no event can match. A development cluster accepts rules for other
/// services, so that a whole stack can be deployed there.
fn require_possible(context: &Context<'_>, pattern: &Pattern) -> Result<()> {
    let place = kinds::Place { state: context.state, account: context.account };
    let accepts_others = context.settings.is_for_development;
    if accepts_others && !kinds::has_own_source(pattern, place) {
        return Ok(());
    }
    let is_local = pattern.may_match_field("region", context.state.region().as_str())
        && pattern.may_match_field("account", &context.account.to_string());
    let mistake = kinds::mistake(pattern, place)
        .filter(|_| !(accepts_others && kinds::may_match_missing_call(pattern)));
    let reason = match mistake {
        Some(mistake) => mistake,
        None if is_local => return Ok(()),
        None => "a rule gets only the events of its own account and Region".to_owned(),
    };
    Err(ServiceError::new(
        ErrorCode::InvalidEventPattern,
        format!("The rule would never match: {reason}."),
    ))
}

pub(crate) fn put(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = read_name(input, "Name")?;
    read_bus(context, input, "EventBusName")?;
    let tags = read_tags(input)?;
    let former = context.open(Kind::Rule, &name, &tags)?.and_then(stored);
    context.refuse_if_suspended()?;
    if input.text("ScheduleExpression", 0..=256)?.is_some_and(|it| !it.is_empty()) {
        return Err(unsupported("A rule with a ScheduleExpression"));
    }
    let pattern = input.required_text("EventPattern", 1..=4096)?;
    require_possible(context, &parse_pattern(&pattern)?)?;
    let state = input.choice("State", &STATES.map(|(name, _)| name))?;
    let body = Body::Rule(Rule {
        pattern,
        state: STATES.iter().find(|it| Some(it.0) == state).map_or(RuleState::Enabled, |it| it.1),
        description: input.text("Description", 0..=512)?,
        role_arn: input.text("RoleArn", 1..=1600)?,
        targets: former.map_or_else(BTreeMap::new, |(_, rule)| rule.targets.clone()),
    });
    let row = match former {
        Some((row, _)) => row.with(body),
        None => Definition { tags, ..context.new_definition(&name, body) },
    };
    Ok(Reply::edit(Edit::Put(row), RuleArn { rule_arn: context.arn(Kind::Rule, &name) }))
}

fn description(context: &Context<'_>, (row, rule): Stored<'_>) -> events::Rule {
    let shown = if context.is_suspended { RuleState::Disabled } else { rule.state };
    let state = STATES.iter().find(|(_, state)| *state == shown);
    events::Rule {
        name: row.name.clone(),
        arn: context.arn(Kind::Rule, &row.name),
        event_pattern: rule.pattern.clone(),
        state: state.map(|(name, _)| (*name).to_owned()).unwrap_or_default(),
        description: rule.description.clone(),
        role_arn: rule.role_arn.clone(),
        event_bus_name: BUS.to_owned(),
        created_by: None,
    }
}

fn bus(context: &Context<'_>) -> EventBus {
    EventBus { name: BUS.to_owned(), arn: bus_arn(context) }
}

pub(crate) fn describe(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let rule = description(context, open(context, input, "Name")?);
    Ok(Reply::done(events::Rule { created_by: Some(context.account.to_string()), ..rule }))
}

pub(crate) fn list(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let prefix = input.text("NamePrefix", 1..=64)?.unwrap_or_default();
    read_bus(context, input, "EventBusName")?;
    let limit = input.integer("Limit", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first: String = context.pages.position(input, "NextToken")?.unwrap_or_default();
    context.allow(&context.arn(Kind::Rule, "*"))?;
    let rules = context.state.definitions(context.account, Kind::Rule, first.as_str().max(&prefix));
    let rules = rules.take_while(|row| row.name.starts_with(&prefix)).filter_map(stored);
    let rules = rules.filter(|(row, _)| context.may_list(Kind::Rule, &row.name));
    let (page, token) = context.pages.cut(rules, limit, |(row, _)| row.name.clone());
    let rules: Vec<_> = page.into_iter().map(|rule| description(context, rule)).collect();
    Ok(Reply::done(RuleList { rules, next_token: token }))
}

pub(crate) fn delete(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = read_name(input, "Name")?;
    read_bus(context, input, "EventBusName")?;
    // It matters only for the rules that services of AWS manage.
    input.flag("Force")?;
    let found = context.open(Kind::Rule, &name, &Tags::new())?.and_then(stored);
    if found.is_some_and(|(_, rule)| !rule.targets.is_empty()) {
        return Err(invalid("Rule can't be deleted since it has targets."));
    }
    Ok(Reply::edit(Edit::Delete(context.account, Kind::Rule, name), ()))
}

pub(crate) fn enable(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, rule) = open(context, input, "Name")?;
    context.refuse_if_suspended()?;
    let state = if rule.state == RuleState::Disabled { RuleState::Enabled } else { rule.state };
    Ok(Reply::edit(Edit::Put(row.with(Body::Rule(Rule { state, ..rule.clone() }))), ()))
}

pub(crate) fn disable(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let (row, rule) = open(context, input, "Name")?;
    let disabled = Rule { state: RuleState::Disabled, ..rule.clone() };
    Ok(Reply::edit(Edit::Put(row.with(Body::Rule(disabled))), ()))
}

pub(crate) fn test_pattern(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let pattern = input.required_text("EventPattern", 1..=4096)?;
    let event = input.required_text("Event", 1..=256 << 10)?;
    context.allow("*")?;
    let pattern = parse_pattern(&pattern)?;
    let event: Value = parse_json(event.as_bytes(), EVENT_DEPTH_MAX).unwrap_or_default();
    let required = ["id", "account", "source", "time", "region", "detail-type"];
    if let Some(missing) = required.iter().find(|field| event.get(field).is_none()) {
        return Err(invalid(format!(
            "Parameter Event is not valid. It must be JSON with the field {missing}."
        )));
    }
    let mut steps_left = STEPS_PER_EVENT;
    let too_complex = || invalid("The pattern is too complex to match against such a large event.");
    let result = pattern.matches_within(&event, &mut steps_left).ok_or_else(too_complex)?;
    Ok(Reply::done(PatternResult { result }))
}

pub(crate) fn describe_bus(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    read_bus(context, input, "Name")?;
    context.allow(&bus_arn(context))?;
    Ok(Reply::done(bus(context)))
}

pub(crate) fn list_buses(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let prefix = input.text("NamePrefix", 1..=256)?.unwrap_or_default();
    input.integer("Limit", 1..=PER_PAGE)?;
    context.pages.position::<()>(input, "NextToken")?;
    context.allow("*")?;
    let event_buses = Vec::from_iter(BUS.starts_with(&prefix).then(|| bus(context)));
    Ok(Reply::done(EventBusList { event_buses }))
}
