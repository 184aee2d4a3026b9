//! Brings a key with imported key material in line with a newer copy of its set.

use std::sync::Arc;

use meridian_model::KeyState;

use crate::draft::Draft;
use crate::records::keys::VersionRecord;
use crate::records::rows::Row;
use crate::rules::import::{forget, state_without_material};
use crate::rules::key_sets::set::KeySet;

impl KeySet<'_> {
    /// Deletes a version that the copy has withdrawn, unless it has ever encrypted here.
    pub(super) fn follow_imports(&mut self, draft: &mut Draft<'_>) {
        let state = self.state;
        let key_id = self.key.key_id;
        for row in state.versions_of(key_id) {
            let id = row.material_id;
            if self.copy.versions.contains_key(&id) || self.copy.first_import == Some(id) {
                self.open.undone.remove(&id);
                continue;
            }
            let has_encrypted =
                state.pending_version(key_id) != Some(id) || self.open.undone.contains(&id);
            if has_encrypted && self.copy.held.contains(&id) {
                self.open.undone.insert(id);
            } else if self.copy.pending() != Some(id) {
                self.open.undone.remove(&id);
                self.copy.held.remove(&id);
                forget(draft, key_id, id);
                continue;
            }
            if row.rotation.is_some() {
                let unrotated = VersionRecord { rotation: None, ..VersionRecord::clone(row) };
                draft.put(Row::Version(Arc::new(unrotated)));
            }
        }
        // The key may have been disabled before its key material went missing.
        if self.key.state == KeyState::PendingImport && !self.lacks_imports() {
            self.key.state = KeyState::Disabled;
        }
        self.require_imports();
    }

    /// Makes the key wait for the versions in its copy that haven't been imported here.
    pub(super) fn require_imports(&mut self) {
        if self.lacks_imports() {
            self.key.state = state_without_material(self.key.state);
        }
    }

    fn lacks_imports(&self) -> bool {
        let mut needed = self.copy.versions.keys().chain(&self.copy.first_import);
        !self.shares_material()
            && (self.copy.current.is_none() || needed.any(|id| !self.copy.held.contains(id)))
    }
}
