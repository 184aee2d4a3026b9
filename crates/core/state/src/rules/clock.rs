//! The clock of a Region, and the protection of keys against a wrong clock.
//!
//! Each command carries the time on which a majority of the nodes agrees. Time is skipped when the
//! Region was off or when the clocks of a majority were changed. After that, no key is deleted and
//! no imported material expires for a while, so that operators can correct the clocks and owners
//! can cancel deletions.

use std::time::Duration;

use meridian_model::Timestamp;

use crate::draft::{CommandResult, Draft};
use crate::records::command::Op;
use crate::records::rows::{Change, Row, RowId};
use crate::tables::region_state::RegionState;

/// Holds deletions and expiries until `held_until`, or ends the hold if that time has passed. The
/// clock itself was set when the command was applied.
pub(crate) fn set_clock(draft: &mut Draft<'_>, held_until: Timestamp) -> CommandResult {
    if held_until > draft.now {
        draft.put(Row::DeletionHold(held_until));
    } else if draft.state.deletion_hold().is_some() {
        draft.changes.push(Change::Delete(RowId::DeletionHold));
    }
    CommandResult::Nothing
}

/// Returns the command that a new leader must propose first if the clock of the Region is wrong or
/// time was skipped.
///
/// `now` is the time on which the nodes agree. The leader has observed it advance without a gap
/// since `observed_since`. `grace` is the duration of the deletion hold after the correction.
#[must_use]
pub fn correction(
    state: &RegionState,
    now: Timestamp,
    observed_since: Timestamp,
    grace: Duration,
) -> Option<Op> {
    let clock = state.clock();
    let is_ahead = clock > now.plus(AHEAD_MAX);
    let was_skipped = observed_since > clock.plus(SKIPPED_MAX);
    let is_new = clock == Timestamp::default();
    let is_needed = (is_ahead || was_skipped) && !is_new;
    is_needed.then(|| Op::SetClock { deletions_held_until: now.plus(grace) })
}

/// Maximum time between the commands of an idle leader. A longer gap can only be caused by an
/// outage.
pub const IDLE_MAX: Duration = Duration::from_mins(30);

/// Maximum time by which the clock of the Region may be ahead of its nodes. The clock of a new
/// leader may be slightly behind.
const AHEAD_MAX: Duration = Duration::from_secs(5);

/// A longer time without commands counts as skipped, unless the leader has observed it. The
/// shortest waiting period of a deletion is seven days.
const SKIPPED_MAX: Duration = Duration::from_hours(2);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::command::COMMAND_FORMAT;
    use crate::{Command, apply, convert};

    const DAY: Duration = Duration::from_hours(24);

    fn at(days: u32) -> Timestamp {
        Timestamp::from_millis(1_700_000_000_000).plus(DAY * days)
    }

    fn state() -> RegionState {
        let mut state =
            RegionState::new("us-east-1".parse().unwrap(), meridian_model::Partition::Aws);
        convert(&mut state, at(0));
        state
    }

    #[test]
    fn a_clock_that_was_ahead_is_set_back_and_deletions_wait() {
        let mut state = state();
        drop(apply(&mut state, &Command { at: at(31), op: Op::Tick }));
        assert_eq!(state.clock(), at(31));
        let op = correction(&state, at(1), at(0), DAY).expect("30 days ahead");
        drop(apply(&mut state, &Command { at: at(1), op }));
        assert_eq!(state.clock(), at(1));
        assert_eq!(state.deletions_held_until(at(1)), Some(at(2)));
        assert_eq!(state.deletions_held_until(at(2)), None);
        assert_eq!(correction(&state, at(1), at(0), DAY), None);
    }

    #[test]
    fn time_that_nobody_observed_is_a_reason_to_wait() {
        let state = state();
        let expected = Some(Op::SetClock { deletions_held_until: at(15) });
        assert_eq!(correction(&state, at(14), at(14), DAY), expected);
        assert_eq!(
            correction(&state, at(14), at(0), DAY),
            None,
            "the leader has observed the whole time"
        );
    }

    #[test]
    fn a_hold_ends_with_a_correction_that_asks_for_none() {
        let mut state = state();
        for until in [at(3), at(1)] {
            drop(apply(
                &mut state,
                &Command { at: at(1), op: Op::SetClock { deletions_held_until: until } },
            ));
        }
        assert_eq!(state.deletion_hold(), None);
        let rows: Vec<_> = state.rows().collect();
        let loaded =
            RegionState::from_rows(state.region().clone(), state.partition(), rows).unwrap();
        assert_eq!(loaded.format(), COMMAND_FORMAT);
    }
}
