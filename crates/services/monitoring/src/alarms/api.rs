//! The operations of CloudWatch on alarms.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use meridian_aws_protocol::documents::Time;
use meridian_model::{ErrorCode, ServiceError};
use meridian_state::quotas::{ALARM_STATE_BYTES, HISTORY_AGE};
use meridian_state::records::monitoring::{
    Alarm, AlarmState, AlarmValue, Body, Definition, Edit, HistoryItem, Kind, MonitoringChange,
};
use serde_json::{Value, json};

use crate::Result;
use crate::alarms::transition::{Transition, history_item};
use crate::alarms::{STATES, Stored, name_of, stored};
use crate::events::Router;
use crate::input::{Input, contradiction, invalid};
use crate::metrics::queries::{read_period, read_unit};
use crate::operations::{Context, SUSPENDED};
use crate::plan::Plan;
use crate::resources::{Tags, read_tags};
use crate::scope::Reply;
use crate::shapes::cloudwatch::{
    AlarmHistory, AlarmHistoryItem, AlarmList, AlarmSettings, Metric, MetricAlarm,
};

const PER_PAGE: u32 = 100;
/// The memory of an alarm's description for each stored byte, with all copies.
const DESCRIPTION_FACTOR: usize = 20;
/// The longest settings, so that the row also has room for tags and a state.
const SETTINGS_BYTES_MAX: usize = 24_000;

fn read_names(input: &mut Input) -> Result<BTreeSet<String>> {
    Ok(input.texts("AlarmNames", 100, 1..=255)?.into_iter().collect())
}

fn read_state(input: &mut Input, name: &str) -> Result<Option<AlarmValue>> {
    let given = input.choice(name, &STATES.map(|(name, _)| name))?;
    Ok(STATES.iter().find(|(name, _)| Some(*name) == given).map(|(_, value)| *value))
}

/// Takes `AlarmTypes`. Returns whether it includes metric alarms, which all alarms are.
fn read_types(input: &mut Input) -> Result<bool> {
    let types = input.texts("AlarmTypes", 3, 1..=32)?;
    Ok(types.is_empty() || types.iter().any(|kind| kind == "MetricAlarm"))
}

/// Returns those of the named alarms that exist, if the caller is allowed for all names.
fn open_all<'a>(context: &Context<'a>, names: &BTreeSet<String>) -> Result<Vec<Stored<'a>>> {
    if names.is_empty() {
        context.allow(&context.arn(Kind::Alarm, "*"))?;
    }
    let rows = names.iter().map(|name| context.open(Kind::Alarm, name, &Tags::new()));
    Ok(rows.collect::<Result<Vec<_>>>()?.into_iter().flatten().filter_map(stored).collect())
}

fn configuration_item(context: &Context<'_>, row: &Definition, kind: &str) -> HistoryItem {
    let summary = format!("Alarm \"{}\" {}d", row.name, kind.to_ascii_lowercase());
    history_item(
        row,
        context.now,
        "ConfigurationUpdate",
        &summary,
        &json!({"version": "1.0", "type": kind}),
    )
}

pub(crate) fn put(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.required_text("AlarmName", 1..=255)?;
    if name.chars().any(char::is_control) {
        return Err(ServiceError::validation("An AlarmName must not have control characters."));
    }
    let tags = read_tags(input)?;
    let former = context.open(Kind::Alarm, &name, &tags)?.and_then(stored);
    context.refuse_if_suspended()?;
    let settings = json!(AlarmSettings::read(context, input)?).to_string();
    if settings.len() > SETTINGS_BYTES_MAX {
        return Err(invalid(format!(
            "The settings of an alarm must not exceed {SETTINGS_BYTES_MAX} bytes."
        )));
    }
    let initial = || AlarmState {
        value: AlarmValue::InsufficientData,
        reason: "Unchecked: Initial alarm creation".to_owned(),
        reason_data: None,
        since: context.now,
    };
    let body = Body::Alarm(Alarm {
        settings,
        configured_at: context.now,
        has_actions_enabled: input.flag("ActionsEnabled")?.unwrap_or(true),
        state: former.map_or_else(initial, |(_, alarm)| alarm.state.clone()),
    });
    let (row, kind) = match former {
        Some((row, _)) => (row.with(body), "Update"),
        None => (Definition { tags, ..context.new_definition(&name, body) }, "Create"),
    };
    let history = vec![configuration_item(context, &row, kind)];
    Ok(Reply::change(MonitoringChange { history, ..Edit::Put(row).into() }, ()))
}

pub(crate) fn delete(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let mut change = MonitoringChange::default();
    for (row, _) in open_all(context, &read_names(input)?)? {
        change.edits.push(Edit::Delete(row.account, Kind::Alarm, row.name.clone()));
        change.history.push(configuration_item(context, row, "Delete"));
    }
    Ok(Reply::change(change, ()))
}

pub(crate) fn enable_actions(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    set_actions(context, input, true)
}

pub(crate) fn disable_actions(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    set_actions(context, input, false)
}

fn set_actions(
    context: &Context<'_>,
    input: &mut Input,
    has_actions_enabled: bool,
) -> Result<Reply> {
    let mut change = MonitoringChange::default();
    for (row, alarm) in open_all(context, &read_names(input)?)? {
        let changed = Alarm { has_actions_enabled, configured_at: context.now, ..alarm.clone() };
        change.edits.push(Edit::Put(row.with(Body::Alarm(changed))));
        change.history.push(configuration_item(context, row, "Update"));
    }
    Ok(Reply::change(change, ()))
}

pub(crate) fn set_state(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.required_text("AlarmName", 1..=255)?;
    let new = AlarmState {
        value: input.required("StateValue", read_state)?,
        reason: input.required_text("StateReason", 0..=1023)?,
        reason_data: input.text("StateReasonData", 0..=4000)?.filter(|data| !data.is_empty()),
        since: context.now,
    };
    if new.reason_data.as_ref().is_some_and(|data| serde_json::from_str::<Value>(data).is_err()) {
        return Err(invalid("The parameter StateReasonData must be JSON."));
    }
    if new.bytes() > ALARM_STATE_BYTES {
        return Err(invalid(format!("The reasons must not exceed {ALARM_STATE_BYTES} bytes.")));
    }
    let alarm = context.open(Kind::Alarm, &name, &Tags::new())?.and_then(stored);
    let missing =
        || ServiceError::new(ErrorCode::NotFound, format!("The alarm {name} does not exist."));
    let alarm = alarm.ok_or_else(missing)?;
    context.refuse_if_suspended()?;
    let mut plan = Plan::default();
    if alarm.1.state.value != new.value {
        let (state, settings) = (context.state, &AlarmSettings::of(alarm.1)?);
        let router = Router::new(context.rules, state, context.account, context.budget)?;
        Transition { state, alarm, settings, new }.add_to(&mut plan, &router);
    }
    Ok(Reply::change(plan, ()))
}

/// An alarm that nobody evaluates must not look healthy.
fn shown_state<'a>(context: &Context<'_>, alarm: &'a Alarm) -> Cow<'a, AlarmState> {
    if !context.is_suspended {
        return Cow::Borrowed(&alarm.state);
    }
    Cow::Owned(AlarmState {
        value: AlarmValue::InsufficientData,
        reason: SUSPENDED.to_owned(),
        reason_data: None,
        since: alarm.state.since,
    })
}

fn description(context: &Context<'_>, (row, alarm): Stored<'_>) -> MetricAlarm {
    let state = shown_state(context, alarm);
    MetricAlarm {
        alarm_name: row.name.clone(),
        alarm_arn: context.arn(Kind::Alarm, &row.name),
        alarm_configuration_updated_timestamp: Time(alarm.configured_at),
        actions_enabled: alarm.has_actions_enabled,
        state_value: name_of(state.value).to_owned(),
        state_reason: state.reason.clone(),
        state_reason_data: state.reason_data.clone(),
        state_updated_timestamp: Time(alarm.state.since),
        state_transitioned_timestamp: Time(alarm.state.since),
        settings: AlarmSettings::of(alarm).unwrap_or_default(),
    }
}

pub(crate) fn describe(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let names = read_names(input)?;
    let prefix = input.text("AlarmNamePrefix", 1..=255)?.unwrap_or_default();
    let value = read_state(input, "StateValue")?;
    let action = input.text("ActionPrefix", 1..=1024)?;
    let wants_metric_alarms = read_types(input)?;
    let limit = input.integer("MaxRecords", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first: String = context.pages.position(input, "NextToken")?.unwrap_or_default();
    if !names.is_empty() && !prefix.is_empty() {
        return Err(contradiction("AlarmNames and AlarmNamePrefix cannot be combined."));
    }
    let chosen = open_all(context, &names)?;
    let all = context.state.definitions(context.account, Kind::Alarm, first.as_str().max(&prefix));
    let all = all
        .filter_map(stored)
        .take_while(|(row, _)| names.is_empty() && row.name.starts_with(&prefix));
    let has_action = |alarm: &Alarm, start: &String| {
        AlarmSettings::of(alarm).is_ok_and(|settings| {
            STATES
                .iter()
                .flat_map(|(_, it)| settings.actions(*it))
                .any(|arn| arn.starts_with(start))
        })
    };
    let found = context.budget.limit(chosen.into_iter().chain(all)).filter(|(row, alarm)| {
        wants_metric_alarms
            && row.name >= first
            && value.is_none_or(|value| shown_state(context, alarm).value == value)
            && action.as_ref().is_none_or(|start| has_action(alarm, start))
            && context.may_list(Kind::Alarm, &row.name)
    });
    let (page, next_token) = context.pages.cut(found, limit, |(row, _)| row.name.clone());
    let metric_alarms = page.into_iter().map(|alarm| description(context, alarm)).collect();
    Ok(Reply::done(AlarmList { metric_alarms, composite_alarms: Some(Vec::new()), next_token }))
}

pub(crate) fn describe_for_metric(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let metric = Metric::read(input)?;
    let statistic = input.text("Statistic", 1..=64)?;
    let extended = input.text("ExtendedStatistic", 1..=64)?;
    let (period, unit) = (read_period(input, "Period")?, read_unit(input)?);
    context.allow("*")?;
    let is_wanted = |own: AlarmSettings| {
        own.namespace.as_ref() == Some(&metric.namespace)
            && own.metric_name.as_ref() == Some(&metric.metric_name)
            && BTreeSet::from_iter(&own.dimensions) == BTreeSet::from_iter(&metric.dimensions)
            && (statistic.is_none() || statistic == own.statistic)
            && (extended.is_none() || extended == own.extended_statistic)
            && (period.is_none() || period == own.period)
            && (unit.is_none() || unit == own.unit)
    };
    let all = context.state.definitions(context.account, Kind::Alarm, "").filter_map(stored);
    let found: Vec<_> = context
        .budget
        .limit(all)
        .filter(|(_, alarm)| AlarmSettings::of(alarm).is_ok_and(is_wanted))
        .filter(|(row, _)| context.may_list(Kind::Alarm, &row.name))
        .collect();
    // This operation has no pages.
    let bytes = found.iter().map(|(_, alarm)| alarm.settings.len() + alarm.state.bytes());
    context.budget.allocate(DESCRIPTION_FACTOR * bytes.sum::<usize>())?;
    let metric_alarms = found.into_iter().map(|alarm| description(context, alarm)).collect();
    Ok(Reply::done(AlarmList { metric_alarms, ..AlarmList::default() }))
}

pub(crate) fn describe_history(context: &Context<'_>, input: &mut Input) -> Result<Reply> {
    let name = input.text("AlarmName", 1..=255)?;
    let kind =
        input.choice("HistoryItemType", &["ConfigurationUpdate", "StateUpdate", "Action"])?;
    let (start, end) = (input.time("StartDate")?, input.time("EndDate")?);
    let wants_metric_alarms = read_types(input)?;
    let order = input.choice("ScanBy", &["TimestampDescending", "TimestampAscending"])?;
    let limit = input.integer("MaxRecords", 1..=PER_PAGE)?.unwrap_or(PER_PAGE);
    let first: Option<u64> = context.pages.position(input, "NextToken")?;
    open_all(context, &name.iter().cloned().collect())?;
    let mut readable = BTreeMap::new();
    let found = context.state.alarm_history(context.account).filter(|(_, item)| {
        wants_metric_alarms
            && context.now.since(item.at) <= HISTORY_AGE
            && name.as_ref().is_none_or(|name| item.alarm == *name)
            && kind.is_none_or(|kind| item.kind == kind)
            && start.is_none_or(|start| item.at >= start)
            && end.is_none_or(|end| item.at <= end)
            && *readable
                .entry(&item.alarm)
                .or_insert_with(|| context.may_list(Kind::Alarm, &item.alarm))
    });
    let (page, token) = if order == Some("TimestampAscending") {
        context.pages.cut(found.filter(|it| it.0 >= first.unwrap_or(0)), limit, |it| it.0)
    } else {
        context
            .pages
            .cut(found.rev().filter(|it| it.0 <= first.unwrap_or(u64::MAX)), limit, |it| it.0)
    };
    let items = page.iter().map(|(_, item)| AlarmHistoryItem {
        alarm_name: item.alarm.clone(),
        alarm_type: "MetricAlarm".to_owned(),
        timestamp: Time(item.at),
        history_item_type: item.kind.clone(),
        history_summary: item.summary.clone(),
        history_data: item.data.clone(),
    });
    Ok(Reply::done(AlarmHistory { alarm_history_items: items.collect(), next_token: token }))
}
