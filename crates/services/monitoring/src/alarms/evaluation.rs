//! The evaluation of all alarms of a Region.

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::monitoring::{AlarmState, AlarmValue, Kind, MonitoringChange};
use meridian_system::time_text::iso_millis;
use serde_json::json;

use crate::alarms::decision::Condition;
use crate::alarms::settings::{COMPUTED_MAX, Prepared};
use crate::alarms::transition::Transition;
use crate::alarms::{Stored, stored};
use crate::events::Router;
use crate::metrics::reader::{self, Values, Wanted};
use crate::metrics::series::start_of;
use crate::metrics::{MetricStore, minute_of};
use crate::scope::Settings;
use crate::shapes::cloudwatch::AlarmSettings;

/// Time after a minute in which the nodes report its values.
const DELAY_MILLIS: u64 = 20_000;
/// Periods of all series that are read in one pass.
const PERIODS_PER_PASS: usize = 500_000;
/// Changes of state in one command. Each row has at most 60,000 bytes.
const TRANSITIONS_PER_CHANGE: usize = 40;
/// Values in the reason of a state.
const SHOWN_VALUES: usize = 5;

/// Returns the minute before which all values can be evaluated at `now`.
#[must_use]
pub const fn due_minute(now: Timestamp) -> u64 {
    minute_of(Timestamp::from_millis(now.as_millis().saturating_sub(DELAY_MILLIS)))
}

type Pending<'a> = (Stored<'a>, AlarmSettings, Prepared);

/// Evaluates all alarms, and returns the changes for those whose state differs. Blocks.
#[must_use]
pub fn evaluate(
    store: &MetricStore,
    state: &RegionState,
    settings: &Settings,
    now: Timestamp,
) -> Vec<MonitoringChange> {
    let end = due_minute(now);
    let mut alarms =
        state.all_definitions(Kind::Alarm).filter_map(stored).filter_map(|(row, alarm)| {
            let own = AlarmSettings::of(alarm).ok()?;
            let prepared = own.prepare(row.account, settings).ok()?;
            Some(((row, alarm), own, prepared))
        });
    let mut router = Router::new(state);
    let mut changes: Vec<MonitoringChange> = Vec::new();
    loop {
        let pass = next_pass(&mut alarms);
        if pass.is_empty() {
            return changes;
        }
        let mut wanted: Vec<Wanted> = Vec::new();
        for (.., prepared) in &pass {
            wanted.extend(prepared.queries.wanted(&prepared.window(end)));
        }
        let mut values = reader::read(store, state, now, &wanted).into_iter();
        for (alarm, own, prepared) in &pass {
            let values: Vec<Values> =
                values.by_ref().take(prepared.queries.periods().count()).collect();
            let Some(new) = new_state(state, prepared, &values, alarm.1.state.value, now) else {
                continue;
            };
            if changes.last().is_none_or(|last| last.edits.len() == TRANSITIONS_PER_CHANGE) {
                changes.push(MonitoringChange::default());
            }
            let change = changes.last_mut().expect("one was just added");
            Transition { state, alarm: *alarm, settings: own, new }.add_to(change, &mut router);
        }
    }
}

fn next_pass<'a>(alarms: &mut impl Iterator<Item = Pending<'a>>) -> Vec<Pending<'a>> {
    let (mut pass, mut periods) = (Vec::new(), 0);
    while periods < PERIODS_PER_PASS
        && let Some(alarm) = alarms.next()
    {
        periods += alarm.2.condition.range() * alarm.2.queries.periods().count();
        pass.push(alarm);
    }
    pass
}

/// Returns the state of an alarm if it differs from the `present` one.
fn new_state(
    state: &RegionState,
    prepared: &Prepared,
    values: &[Values],
    present: AlarmValue,
    now: Timestamp,
) -> Option<AlarmState> {
    let window = prepared.window(due_minute(now));
    let line = match prepared.queries.evaluate(state, &window, values, COMPUTED_MAX) {
        Ok(mut lines) => lines.pop()?.1,
        Err(error) => {
            let value = Some(AlarmValue::InsufficientData).filter(|value| *value != present)?;
            return Some(AlarmState {
                value,
                reason: error.message,
                reason_data: None,
                since: now,
            });
        }
    };
    let condition = prepared.condition;
    let mut points: Vec<_> =
        window.starts(prepared.period).map(|at| line.points.get(&at).copied()).collect();
    points.reverse();
    let value = condition.decide(&points).filter(|value| *value != present)?;
    let newest: Vec<_> = line.points.into_iter().rev().take(condition.periods).collect();
    let shown = &newest[..newest.len().min(SHOWN_VALUES)];
    let evaluated = |(at, value): &(u64, f64)| {
        json!({
            "timestamp": iso_millis(start_of(*at), "+0000"),
            "value": value,
        })
    };
    let data = json!({
        "version": "1.0",
        "queryDate": iso_millis(now, "+0000"),
        "period": prepared.period * 60,
        "recentDatapoints": shown.iter().rev().map(|(_, value)| value).collect::<Vec<_>>(),
        "threshold": condition.threshold,
        "evaluatedDatapoints": shown.iter().map(evaluated).collect::<Vec<_>>(),
    });
    let reason = reason(&condition, value, &newest);
    Some(AlarmState { value, reason, reason_data: Some(data.to_string()), since: now })
}

fn reason(condition: &Condition, value: AlarmValue, points: &[(u64, f64)]) -> String {
    let Condition { threshold, periods, .. } = *condition;
    if value == AlarmValue::InsufficientData {
        return format!("Insufficient Data: {periods} datapoints were unknown.");
    }
    let is_alarm = value == AlarmValue::Alarm;
    let deciding = points.iter().filter(|(_, value)| condition.is_breached_by(*value) == is_alarm);
    let text = |(at, value): &(u64, f64)| {
        format!("{value:?} ({})", meridian_system::time_text::iso_seconds(start_of(*at)))
    };
    let missing = match periods - points.len() {
        0 => String::new(),
        count => format!(" No datapoints were received for {count} periods."),
    };
    format!(
        "Threshold Crossed: {} out of the last {periods} datapoints [{}] were {}{} the threshold \
         ({threshold:?}).{missing}",
        deciding.clone().count(),
        deciding.take(SHOWN_VALUES).map(text).collect::<Vec<_>>().join(", "),
        if is_alarm { "" } else { "not " },
        condition.comparison.words(),
    )
}
