//! The rows of a key in one Region, and what a single command may do to its material and state.
//!
//! - Material disappears only with its key, at the end of a countdown.
//! - Only a user enables a key, schedules its deletion or cancels that. The exception is a primary
//!   that waits for its replicas: after any restore, it may be disabled and list the deletion.
//!   So may a replica when the Region of its primary says that it has no key.
//! - Such a primary must do so if it gives up a replica in a Region where no user ever deleted one.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::time::days;
use meridian_model::{KeyId, KeyMaterialId, KeyState, Region, Timestamp};
use meridian_state::records::key_sets::SetMessage;
use meridian_state::records::keys::KeyRecord;
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::messages::{Delivered, Message};
use meridian_state::{Command, MultiRegion, Op, RegionState};

use crate::key_sets::WINDOW_DAYS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rows {
    pub(crate) key: Arc<KeyRecord>,
    pub(crate) period: Option<u32>,
    pub(crate) pending: Option<KeyMaterialId>,
    pub(crate) materials: Vec<KeyMaterialId>,
    pub(crate) has_switched: bool,
}

impl Rows {
    pub(crate) fn of(state: &RegionState, key_id: KeyId) -> Option<Self> {
        Some(Self {
            key: Arc::clone(state.key(key_id)?),
            period: state.rotation(key_id).and_then(|row| Some(row.automatic?.period_days)),
            pending: state.pending_version(key_id),
            materials: state.materials_of(key_id).map(|row| row.material_id).collect(),
            has_switched: state.has_set_records(),
        })
    }

    pub(crate) fn set(&self) -> &MultiRegion {
        self.key.multi_region.as_ref().unwrap()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.key.state != KeyState::Creating
    }

    fn is_usable(&self) -> bool {
        matches!(self.key.state, KeyState::Enabled | KeyState::Updating)
    }

    fn due(&self) -> Option<Timestamp> {
        self.key.deletion?.due
    }
}

/// What one command has done to a key.
pub(crate) struct Transition<'a> {
    pub(crate) region: &'a Region,
    pub(crate) command: &'a Command,
    pub(crate) before: &'a Rows,
    pub(crate) after: Option<&'a Rows>,
    pub(crate) listed: Vec<LostChangeKind>,
}

impl Transition<'_> {
    pub(crate) fn gains_role(&self) -> bool {
        self.before.set().primary != *self.region && self.ends_as_primary()
    }

    fn loses_primary(&self) -> bool {
        let Op::ApplyMessage { from, message: Delivered::Plain(Message::KeySet(message)), .. } =
            &self.command.op
        else {
            return false;
        };
        *from == self.before.set().primary && matches!(**message, SetMessage::Absent { .. })
    }

    fn ends_as_primary(&self) -> bool {
        self.after.is_some_and(|after| after.set().primary == *self.region)
    }

    pub(crate) fn check_material(&self, is_strict: bool) -> Result<(), String> {
        let before = self.before;
        if self.after.is_none() && before.due().is_some_and(|due| due <= self.command.at) {
            return Ok(());
        }
        let is_kept = |id| self.after.is_some_and(|after| after.materials.contains(id));
        let is_protected = |id| is_strict || (before.is_complete() && before.pending != Some(id));
        match before.materials.iter().find(|id| !is_kept(id) && is_protected(**id)) {
            Some(id) => Err(format!("destroys the material {id}")),
            None => Ok(()),
        }
    }

    pub(crate) fn check_state(
        &self,
        was_deleted: &BTreeMap<Region, bool>,
        has_seen_restore: bool,
    ) -> Result<(), String> {
        let (before, Some(after)) = (self.before, self.after) else { return Ok(()) };
        if let Op::EnableKey(_) | Op::ScheduleKeyDeletion { .. } | Op::CancelKeyDeletion(_) =
            self.command.op
        {
            return Ok(());
        }
        let (from, to) = (before.key.state, after.key.state);
        let was_waiting = from == KeyState::PendingReplicaDeletion && self.ends_as_primary();
        let is_cancelled = before.key.deletion.is_some() && after.key.deletion.is_none();
        let is_listed = self.listed.iter().any(|loss| matches!(loss, LostChangeKind::Deletion(_)));
        let is_given_up = |region: &Region| {
            was_deleted.get(region) == Some(&false)
                && (after.due().is_some() || !after.set().replicas.contains_key(region))
        };
        let earliest = before.due().unwrap_or_else(|| self.command.at.plus(days(WINDOW_DAYS)));
        let fault = if before.is_complete() && !before.is_usable() && after.is_usable() {
            "enables the key unasked"
        } else if before.key.deletion.is_none() && after.key.deletion.is_some() {
            "schedules a deletion unasked"
        } else if after.due().is_some_and(|due| due < earliest) {
            "shortens the countdown"
        } else if is_cancelled && !((was_waiting || self.loses_primary()) && has_seen_restore) {
            "cancels an acknowledged deletion"
        } else if is_cancelled != is_listed {
            "must list a deletion exactly when it cancels one"
        } else if was_waiting && !is_cancelled && before.set().replicas.keys().any(is_given_up) {
            "takes a lost replica for a deleted one"
        } else {
            return Ok(());
        };
        Err(format!("{fault}: {from} becomes {to}"))
    }
}
