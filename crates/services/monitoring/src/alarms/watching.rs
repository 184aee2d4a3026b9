//! The values that alarms need. The store gives them up last.

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::monitoring::Kind;

use crate::alarms::{due_minute, stored};
use crate::metrics::{Watched, minute_of};
use crate::scope::Settings;
use crate::shapes::cloudwatch::AlarmSettings;

/// The minutes after which every node has noticed a new alarm.
const NOTICE_MINUTES: u64 = 3;

/// Returns the series that the Region's alarms read. Nodes must ask again each minute.
#[must_use]
pub fn watched(state: &RegionState, settings: &Settings, now: Timestamp) -> Watched {
    let mut watched = Watched::default();
    for (row, alarm) in state.all_definitions(Kind::Alarm).filter_map(stored) {
        let own = AlarmSettings::of(alarm).unwrap_or_default();
        let Ok(prepared) = own.prepare(row.account, settings) else { continue };
        let window = prepared.window(due_minute(now));
        let first = window.minutes.start.max(minute_of(alarm.configured_at) + NOTICE_MINUTES);
        for wanted in prepared.queries.wanted(&window) {
            watched.add(wanted.series.id(), first);
        }
    }
    watched
}
