//! Repairs what these rules can leave behind in keys with imported key material.

use std::sync::Arc;

use meridian_model::{KeyId, OriginType};

use crate::draft::Draft;
use crate::records::key_sets::{OpenQuestions, SetNotes};
use crate::records::keys::{KeyRecord, VersionRecord};
use crate::records::rows::Row;
use crate::rules::import::state_without_material;

/// Runs once, at the switch to records.
pub(crate) fn repair(draft: &mut Draft<'_>) {
    let imported = draft.state.keys().filter(|key| key.origin == OriginType::External);
    for key in imported.filter(|key| key.key_id.is_multi_region()) {
        protect_pending_version(draft, key.key_id);
        require_current_version(draft, key);
    }
}

/// Undoing a rotation made its version pending again, with no note that it had encrypted.
fn protect_pending_version(draft: &mut Draft<'_>, key_id: KeyId) {
    let state = draft.state;
    let held = state.pending_version(key_id).filter(|id| state.material(key_id, *id).is_some());
    if let Some(id) = held.filter(|_| state.may_have_forked(key_id)) {
        let open = OpenQuestions { undone: [id].into(), ..OpenQuestions::default() };
        draft.put_set_notes(key_id, SetNotes { open, ..SetNotes::default() });
    }
}

/// A key that was restored from before its first import could become enabled without that import.
pub(super) fn require_current_version(draft: &mut Draft<'_>, key: &KeyRecord) {
    let key_id = key.key_id;
    let unknown = key.current_material.filter(|id| draft.state.version(key_id, *id).is_none());
    if let Some(material_id) = unknown {
        let row = VersionRecord { key_id, material_id, rotation: None, import: None };
        draft.put(Row::Version(Arc::new(row)));
        draft.put_key(KeyRecord { state: state_without_material(key.state), ..key.clone() });
    }
}
