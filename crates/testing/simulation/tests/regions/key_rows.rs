//! The rows of a key in one Region, and what a single command may do to its material and state.
//!
//! - Material disappears only with its key, at the end of a countdown. Imported material also
//!   disappears when it is deleted or expires, or is withdrawn before it has encrypted here.
//! - A key becomes unusable only if a user asks for that, or if it lacks imported key material.
//! - Only a user enables a key, schedules its deletion or cancels that.
//!
//! [`crate::last_copies`] says when a countdown may end.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::time::days;
use meridian_model::{KeyId, KeyMaterialId, KeyState, OriginType, Region, Timestamp};
use meridian_state::records::keys::{KeyRecord, Rotated};
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::{Command, MultiRegion, Op, RegionState};

use crate::key_sets::WINDOW_DAYS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rows {
    pub(crate) key: Arc<KeyRecord>,
    pub(crate) period: Option<u32>,
    pub(crate) pending: Option<KeyMaterialId>,
    pub(crate) materials: Vec<KeyMaterialId>,
    pub(crate) on_demand: u32,
    pub(crate) rotations: Vec<(KeyMaterialId, Rotated)>,
    expiries: Vec<(KeyMaterialId, Timestamp)>,
    lacks_import: bool,
    pub(crate) has_switched: bool,
}

impl Rows {
    pub(crate) fn of(state: &RegionState, key_id: KeyId) -> Option<Self> {
        let key = state.key(key_id)?;
        let versions = || state.versions_of(key_id);
        Some(Self {
            key: Arc::clone(key),
            period: state.rotation(key_id).and_then(|row| Some(row.automatic?.period_days)),
            pending: state.pending_version(key_id),
            materials: state.materials_of(key_id).map(|row| row.material_id).collect(),
            on_demand: state.rotation(key_id).map_or(0, |row| row.on_demand),
            rotations: versions()
                .filter_map(|row| Some((row.material_id, row.rotation?)))
                .collect(),
            expiries: versions()
                .filter_map(|row| Some((row.material_id, row.import.as_ref()?.valid_to?)))
                .collect(),
            lacks_import: key.origin == OriginType::External
                && state
                    .permanent_versions(key_id)
                    .any(|row| state.material(key_id, row.material_id).is_none()),
            has_switched: state.has_set_records(),
        })
    }

    pub(crate) fn set(&self) -> &MultiRegion {
        self.key.multi_region.as_ref().unwrap()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.key.state != KeyState::Creating && self.set().missing_materials.is_empty()
    }

    pub(crate) fn is_imported(&self) -> bool {
        self.key.origin == OriginType::External
    }

    /// Returns the version with which this key can encrypt now.
    pub(crate) fn encrypting(&self) -> Option<KeyMaterialId> {
        self.key.current_material.filter(|id| self.is_usable() && self.materials.contains(id))
    }

    pub(crate) fn is_usable(&self) -> bool {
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
    /// The Region's time.
    pub(crate) now: Timestamp,
    pub(crate) is_upgraded: bool,
    pub(crate) checks_last_copy: bool,
    pub(crate) before: &'a Rows,
    pub(crate) after: Option<&'a Rows>,
    pub(crate) listed: Vec<LostChangeKind>,
}

impl Transition<'_> {
    pub(crate) fn gains_role(&self) -> bool {
        self.before.set().primary != *self.region && self.ends_as_primary()
    }

    fn undoes_rotation(&self, id: KeyMaterialId) -> bool {
        let has_it = |rows: &Rows| rows.rotations.iter().any(|(version, _)| *version == id);
        has_it(self.before) && self.after.is_some_and(|after| !has_it(after))
    }

    fn ends_as_primary(&self) -> bool {
        self.after.is_some_and(|after| after.set().primary == *self.region)
    }

    fn may_remove_import(&self, id: KeyMaterialId, used: &BTreeSet<KeyMaterialId>) -> bool {
        let has_expired =
            self.before.expiries.iter().any(|(version, end)| *version == id && *end <= self.now);
        match self.command.op {
            Op::DeleteImportedMaterial { material_id, .. } => material_id == Some(id),
            Op::Tick => has_expired,
            _ if !self.is_upgraded && self.undoes_rotation(id) => self.before.is_imported(),
            _ => {
                self.before.is_imported() && self.before.pending == Some(id) && !used.contains(&id)
            }
        }
    }

    const fn may_make_unusable(&self, after: &Rows) -> bool {
        matches!(self.command.op, Op::DisableKey(_)) || after.lacks_import
    }

    /// `used` has the versions that have encrypted in this Region.
    pub(crate) fn check_material(
        &self,
        is_strict: bool,
        used: &BTreeSet<KeyMaterialId>,
    ) -> Result<(), String> {
        let before = self.before;
        if self.after.is_none() && before.due().is_some_and(|due| due <= self.now) {
            return Ok(());
        }
        let is_kept = |id| self.after.is_some_and(|after| after.materials.contains(id));
        let is_protected = |id| is_strict || (before.is_complete() && before.pending != Some(id));
        match before
            .materials
            .iter()
            .find(|id| !is_kept(id) && is_protected(**id) && !self.may_remove_import(**id, used))
        {
            Some(id) => Err(format!("destroys the material {id}")),
            None => Ok(()),
        }
    }

    pub(crate) fn check_state(&self) -> Result<(), String> {
        let before = self.before;
        let Some(after) = self.after else { return Ok(()) };
        if let Op::EnableKey(_)
        | Op::ImportMaterial(_)
        | Op::ScheduleKeyDeletion { .. }
        | Op::CancelKeyDeletion(_) = self.command.op
        {
            return Ok(());
        }
        let from = before.key.state;
        let to = after.key.state;
        let is_cancelled = before.key.deletion.is_some() && after.key.deletion.is_none();
        let is_listed = self.listed.iter().any(|loss| matches!(loss, LostChangeKind::Deletion(_)));
        let earliest = before.due().unwrap_or_else(|| self.command.at.plus(days(WINDOW_DAYS)));
        let fault = if before.is_complete() && !before.is_usable() && after.is_usable() {
            "enables the key unasked"
        } else if before.is_usable() && !after.is_usable() && !self.may_make_unusable(after) {
            "makes the key unusable unasked"
        } else if before.key.deletion.is_none() && after.key.deletion.is_some() {
            "schedules a deletion unasked"
        } else if after.due().is_some_and(|due| due < earliest) {
            "shortens the countdown"
        } else if is_cancelled || is_listed {
            "cancels an acknowledged deletion"
        } else {
            return Ok(());
        };
        Err(format!("{fault}: {from} becomes {to}"))
    }
}
