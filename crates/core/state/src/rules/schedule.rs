//! Execution of scheduled deletions and expiries.
//!
//! The schedule is an index of the state ([`crate::tables::schedule`]).
//! [`Op::Tick`](crate::records::command::Op::Tick) executes deletions and expiries. The leader
//! proposes each rotation as a command of its own, because a rotation needs new key material.
//! Multi-Region keys are destroyed by [`last_copies`](crate::rules::key_sets::last_copies).

use std::collections::BTreeSet;

use crate::draft::{CommandResult, Draft};
use crate::quotas::{DUE_PER_TICK, ROWS_PER_TICK};
use crate::records::monitoring::BOUNDED_QUEUES_FORMAT;
use crate::rules::{deletion, import};
use crate::tables::schedule::Due;

/// Executes the actions that are due, the longest overdue first.
pub(crate) fn tick(draft: &mut Draft<'_>) -> CommandResult {
    if draft.state.deletions_held_until(draft.now).is_some() {
        return CommandResult::Nothing;
    }
    let state = draft.state;
    let due: Vec<Due> =
        state.due(draft.now).filter(|due| state.is_done_by_tick(*due)).take(DUE_PER_TICK).collect();
    let mut deleted = BTreeSet::new();
    for due in due {
        if draft.changes.len() >= ROWS_PER_TICK && draft.state.format() >= BOUNDED_QUEUES_FORMAT {
            break;
        }
        match due {
            Due::Deletion(key_id) => {
                deletion::delete(draft, key_id);
                deleted.insert(key_id);
            }
            Due::Expiry(key_id, _) if deleted.contains(&key_id) => {} // deleted with its key
            Due::Expiry(key_id, material_id) => import::expire(draft, key_id, material_id),
            Due::Rotation(_) => {}
        }
    }
    CommandResult::Nothing
}
