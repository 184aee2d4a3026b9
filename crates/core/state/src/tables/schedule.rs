//! Schedule of deletions, expiries and rotations.
//!
//! The schedule is an index that is derived from the rows of each key. Nothing is stored twice.

use meridian_model::{KeyId, KeyMaterialId, KeyState, Timestamp};

use crate::records::keys::KeyRecord;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::is_replica;

/// An action that is scheduled for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// Deletion of a key at the end of its waiting period.
    Deletion(KeyId),
    /// Expiry of imported material.
    Expiry(KeyId, KeyMaterialId),
    /// Automatic rotation of the material of a key.
    Rotation(KeyId),
}

/// Returns all scheduled actions of one key.
pub(crate) fn due_of(state: &RegionState, key_id: KeyId) -> Vec<(Timestamp, Due)> {
    let Some(key) = state.key(key_id) else { return Vec::new() };
    let deletion =
        key.deletion.and_then(|deletion| deletion.due).map(|at| (at, Due::Deletion(key_id)));
    let expiries = state.versions_of(key_id).filter_map(|version| {
        let at = version.import.as_ref()?.valid_to?;
        state.material(key_id, version.material_id)?; // expired or deleted already
        Some((at, Due::Expiry(key_id, version.material_id)))
    });
    let rotation = due_rotation(state, key).map(|at| (at, Due::Rotation(key_id)));
    deletion.into_iter().chain(expiries).chain(rotation).collect()
}

/// Returns the due time of the next automatic rotation. `None` if the key is not enabled, is a
/// replica or has a pending rotation.
pub(crate) fn due_rotation(state: &RegionState, key: &KeyRecord) -> Option<Timestamp> {
    let rotation = state.rotation(key.key_id)?;
    if key.state != KeyState::Enabled || rotation.pending.is_some() || is_replica(state, key) {
        return None;
    }
    rotation.automatic.map(|automatic| automatic.next)
}

impl RegionState {
    /// Returns the end of the deletion hold, if it is later than `now`.
    #[must_use]
    pub fn deletions_held_until(&self, now: Timestamp) -> Option<Timestamp> {
        self.deletion_hold().filter(|until| *until > now)
    }

    /// Returns whether [`Op::Tick`](crate::records::command::Op::Tick) has something to execute at
    /// `now`.
    #[must_use]
    pub fn is_tick_due(&self, now: Timestamp) -> bool {
        // A verdict needs a committed time that has reached the date, and the end of any hold.
        let was_held = self.deletions_held_until(self.clock()).is_some();
        let needs_tick = |due: Due| match due {
            Due::Deletion(key_id) if self.needs_verdict(key_id) => was_held || !self.is_due(key_id),
            Due::Deletion(_) | Due::Expiry(..) => true,
            Due::Rotation(_) => false,
        };
        self.deletions_held_until(now).is_none() && self.due(now).any(needs_tick)
    }

    /// Returns whether [`Op::Tick`](crate::records::command::Op::Tick) executes the action.
    pub(crate) fn is_done_by_tick(&self, due: Due) -> bool {
        match due {
            Due::Deletion(key_id) => !self.needs_verdict(key_id),
            Due::Expiry(..) => true,
            Due::Rotation(_) => false,
        }
    }
}
