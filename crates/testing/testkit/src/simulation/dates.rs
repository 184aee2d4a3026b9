//! The dates of deletions and expiries. Checks that nothing is destroyed before its date, measured
//! in true time.

use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::tables::schedule::Due;
use meridian_state::{Command, Op, RegionState};

use super::Violation;
use super::clocks::Clocks;
use super::group::Group;

/// A key or imported key material with the date on which it is destroyed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dated {
    pub(crate) what: Due,
    date: Timestamp,
}

/// Returns the keys and materials that `command` may destroy, by the clock of `state`.
pub(crate) fn due_for_destruction(state: &RegionState, command: &Command) -> Vec<Dated> {
    if command.op != Op::Tick {
        return Vec::new();
    }
    let dated = |what: Due| date_of(state, what).map(|date| Dated { what, date });
    state.due(state.clock().max(command.at)).filter_map(dated).collect()
}

/// Returns those of `due_for_destruction` that no longer exist in `state`.
pub(crate) fn destroyed(state: &RegionState, mut at_stake: Vec<Dated>) -> Vec<Dated> {
    at_stake.retain(|dated| date_of(state, dated.what).is_none());
    at_stake
}

/// Checks that nothing in `destroyed` was destroyed before its date.
pub(crate) fn check(destroyed: &[Dated], clocks: &Clocks) -> Result<(), Violation> {
    let now = clocks.true_time().now();
    let latest = now.plus(clocks.early_max());
    match destroyed.iter().find(|dated| dated.date > latest) {
        Some(Dated { what, date }) => {
            let found = format!("{what:?} happened {:?} too early", date.since(now));
            Err(Violation::new("nothing is destroyed before its date", found))
        }
        None => Ok(()),
    }
}

/// Checks, after all faults were repaired, that the clock of a Region is right and that all due
/// work was done.
pub(crate) fn check_converged(group: &Group) -> Result<(), Violation> {
    let now = group.clocks.true_time().now();
    let state = group.state();
    for clock in [group.now(), state.clock()] {
        let wrong_by = now.since(clock).max(clock.since(now));
        if wrong_by > WRONG_MAX {
            let found = format!("the clock of {} is wrong by {wrong_by:?}", group.region);
            return Err(Violation::new("clocks are right at the end", found));
        }
    }
    match state.due(now).find(Due::is_done_by_tick) {
        Some(due) => Err(Violation::new(
            "due work is done",
            format!("{due:?} did not happen in {}", group.region),
        )),
        None => Ok(()),
    }
}

/// Returns the date on which `what` happens. `None` if it is not scheduled, or if it needs more
/// than the passing of time.
fn date_of(state: &RegionState, what: Due) -> Option<Timestamp> {
    match what {
        Due::Deletion(key_id) => state.key(key_id)?.deletion?.due,
        Due::Expiry(key_id, material_id) => {
            state.material(key_id, material_id)?;
            state.version(key_id, material_id)?.import.as_ref()?.valid_to
        }
        Due::Rotation(_) => None,
    }
}

/// Maximum error of a clock at the end. Smaller differences are not corrected.
const WRONG_MAX: Duration = Duration::from_secs(5);
