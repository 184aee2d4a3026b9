//! The evaluation of an account's alarms, some at a time.

use std::collections::BTreeMap;

use meridian_model::{AccountId, ServiceError, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Alarm, AlarmState, AlarmValue, Body, Edit, Kind};
use meridian_system::time_text::iso_millis;
use meridian_system::workload::Budget;
use serde_json::json;

use crate::Result;
use crate::alarms::decision::Condition;
use crate::alarms::settings::{COMPUTED_MAX, Prepared};
use crate::alarms::transition::Transition;
use crate::alarms::{Stored, stored};
use crate::events::{Router, RuleCache};
use crate::metrics::reader::{self, Values, Wanted};
use crate::metrics::series::start_of;
use crate::metrics::{MetricStore, minute_of};
use crate::plan::Plan;
use crate::scope::Settings;
use crate::shapes::cloudwatch::AlarmSettings;
use crate::text::shortened;

/// Time after a minute in which the nodes report its values.
const DELAY_MILLIS: u64 = 20_000;
/// Periods of all series that are read in one pass.
const PERIODS_PER_PASS: usize = 200_000;

/// It names no time, because each change of an alarm's reason is a write.
const DROPPED: &str =
    "Some values may be missing, because the account has more metrics than Meridian keeps.";

/// Values in the reason of a state.
const SHOWN_VALUES: usize = 5;

/// Returns the minute before which all values can be evaluated at `now`.
#[must_use]
pub const fn due_minute(now: Timestamp) -> u64 {
    minute_of(Timestamp::from_millis(now.as_millis().saturating_sub(DELAY_MILLIS)))
}

type Pending<'a> = (Stored<'a>, AlarmSettings, Result<Prepared>);

/// Everything that an evaluation reads.
pub struct Evaluation<'a> {
    /// The owner of the alarms.
    pub account: AccountId,
    /// The state of the Region.
    pub state: &'a RegionState,
    /// The metrics of the Region.
    pub metrics: &'a MetricStore,
    /// The compiled rules.
    pub rules: &'a RuleCache,
    /// The settings of the node.
    pub settings: &'a Settings,
    /// The memory and time for this pass.
    pub budget: &'a Budget,
    /// The time of the Region.
    pub now: Timestamp,
}

impl<'a> Evaluation<'a> {
    /// Evaluates up to `most` alarms from the name `first` on. Returns their changes, and the name
    /// with which the next pass begins. An alarm that can't be evaluated gets `INSUFFICIENT_DATA`.
    ///
    /// # Errors
    /// If the budget isn't enough to compile the rules, or to read the metrics of several alarms.
    pub fn pass(&self, first: &str, most: usize) -> Result<(Plan, Option<String>)> {
        let Self { state, now, budget, .. } = *self;
        let router = Router::new(self.rules, state, self.account, budget)?;
        let mut alarms = state.definitions(self.account, Kind::Alarm, first).filter_map(stored);
        let pending = self.take_pending(alarms.by_ref().take(most));
        let mut wanted: Vec<Wanted> = Vec::new();
        for prepared in pending.iter().flat_map(|(.., prepared)| prepared) {
            wanted.extend(prepared.queries.wanted(&prepared.window(due_minute(now))));
        }
        let mut values =
            reader::read(self.metrics, state, now, &wanted, budget).map(Vec::into_iter);
        if let (Err(overload), 2..) = (&values, pending.len()) {
            return Err((*overload).into());
        }
        let mut plan = Plan::default();
        for (index, (alarm, settings, prepared)) in pending.into_iter().enumerate() {
            let present = &alarm.1.state;
            let new = prepared.and_then(|prepared| {
                let all = values.as_mut().map_err(|overload| *overload)?;
                let own: Vec<Values> = all.take(prepared.queries.periods().count()).collect();
                budget.temporarily(|| self.new_state(&prepared, &own, present.value))
            });
            let is_out_of_time = index > 0 && budget.check().is_err();
            if is_out_of_time || plan.is_full(state) {
                return Ok((plan, Some(alarm.0.name.clone())));
            }
            match new.unwrap_or_else(|error| unknown_state(&error, present, now)) {
                Some(new) if new.value == present.value => {
                    let explained = Alarm { state: new, ..alarm.1.clone() };
                    plan.change.edits.push(Edit::Put(alarm.0.with(Body::Alarm(explained))));
                }
                Some(new) => {
                    Transition { state, alarm, settings: &settings, new }
                        .add_to(&mut plan, &router);
                }
                None => {}
            }
        }
        Ok((plan, alarms.next().map(|(row, _)| row.name.clone())))
    }

    fn take_pending(&self, alarms: impl Iterator<Item = Stored<'a>>) -> Vec<Pending<'a>> {
        let mut pending = Vec::new();
        let mut periods = 0;
        for alarm in alarms {
            let own = AlarmSettings::of(alarm.1).unwrap_or_default();
            let prepared = own.prepare(self.account, self.settings);
            // Parsed expressions take about as much memory per byte as a value does per period.
            periods += alarm.1.settings.len() / 2;
            if let Ok(prepared) = &prepared {
                periods += prepared.condition.range() * prepared.queries.periods().count();
            }
            pending.push((alarm, own, prepared));
            if periods >= PERIODS_PER_PASS {
                break;
            }
        }
        pending
    }

    /// Returns the state of an alarm if it differs from the `present` one.
    fn new_state(
        &self,
        prepared: &Prepared,
        values: &[Values],
        present: AlarmValue,
    ) -> Result<Option<AlarmState>> {
        let mut unpublished =
            prepared.queries.unpublished(self.state, self.settings.is_for_development);
        if unpublished.len() == values.len()
            && let Some(reason) = unpublished.pop()
        {
            return Err(reason);
        }
        let window = prepared.window(due_minute(self.now));
        let mut lines =
            prepared.queries.evaluate(self.state, &window, values, COMPUTED_MAX, self.budget)?;
        let points = lines.pop().map(|returned| returned.line.points).unwrap_or_default();
        let new = decide(prepared, points, present, self.now);
        // An alarm keeps firing on the values that exist, but can't tell that all is well.
        let is_ok = new.as_ref().map_or(present, |new| new.value) == AlarmValue::Ok;
        let dropped = || reader::incompleteness(values).map(|_| ServiceError::validation(DROPPED));
        unpublished.pop().or_else(dropped).filter(|_| is_ok).map_or(Ok(new), Err)
    }
}

/// Returns the state of an alarm that can't be evaluated, unless it has that state already.
fn unknown_state(error: &ServiceError, present: &AlarmState, now: Timestamp) -> Option<AlarmState> {
    let value = AlarmValue::InsufficientData;
    let since = if present.value == value { present.since } else { now };
    Some(AlarmState { value, reason: shortened(&error.message, 1_023), reason_data: None, since })
        .filter(|new| new != present)
}

fn decide(
    prepared: &Prepared,
    line: BTreeMap<u64, f64>,
    present: AlarmValue,
    now: Timestamp,
) -> Option<AlarmState> {
    let window = prepared.window(due_minute(now));
    let condition = prepared.condition;
    let mut points: Vec<_> =
        window.starts(prepared.period).map(|at| line.get(&at).copied()).collect();
    points.reverse();
    let value = condition.decide(&points).filter(|value| *value != present)?;
    let newest: Vec<_> = line.into_iter().rev().take(condition.periods).collect();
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
