//! Alarms on metrics. The leader evaluates them once in a minute, and commits only changes of
//! state.

pub(crate) mod api;
mod decision;
mod evaluation;
mod settings;
mod transition;
mod watching;

pub use evaluation::{Evaluation, due_minute};
use meridian_state::records::monitoring::{Alarm, AlarmValue, Body, Definition};
pub use watching::watched;

/// The states with their names in the API.
const STATES: [(&str, AlarmValue); 3] = [
    ("OK", AlarmValue::Ok),
    ("ALARM", AlarmValue::Alarm),
    ("INSUFFICIENT_DATA", AlarmValue::InsufficientData),
];

fn name_of(value: AlarmValue) -> &'static str {
    STATES.iter().find(|(_, state)| *state == value).map_or("", |(name, _)| name)
}

/// An alarm with its row.
type Stored<'a> = (&'a Definition, &'a Alarm);

fn stored(row: &std::sync::Arc<Definition>) -> Option<Stored<'_>> {
    if let Body::Alarm(alarm) = &row.body { Some((row, alarm)) } else { None }
}
