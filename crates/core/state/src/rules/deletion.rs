//! Deletion of keys: only on request, after a waiting period, and with all data of the key.

use meridian_model::time::days;
use meridian_model::{KeyId, KeyState, MultiRegionKeyType};

use crate::draft::{Draft, Outcome};
use crate::records::key_sets::SetNotes;
use crate::records::keys::{Deletion, KeyRecord};
use crate::records::lost_changes::PrimacyNote;
use crate::records::messages::Message;
use crate::records::rows::{Change, RowId};
use crate::rules::key_sets::{last_copies, sending};
use crate::rules::key_states::Requirement;
use crate::rules::key_stores;

/// Starts the waiting period. A primary with replicas waits for their deletion first.
pub(crate) fn schedule(draft: &mut Draft<'_>, key_id: KeyId, window_days: u32) -> Outcome {
    let key = draft.require(key_id, Requirement::Deletable)?;
    let waits_for_replicas = key.multi_region.as_ref().is_some_and(|set| {
        set.role(draft.state.region()) == MultiRegionKeyType::Primary && !set.replicas.is_empty()
    });
    let scheduled = if waits_for_replicas {
        let deletion = Some(Deletion { window_days, due: None });
        KeyRecord { state: KeyState::PendingReplicaDeletion, deletion, ..KeyRecord::clone(key) }
    } else {
        start_window(draft, key, window_days)
    };
    last_copies::note_scheduling(draft, key_id);
    Ok(draft.put_key(scheduled))
}

/// Returns the key with its waiting period starting now.
pub(crate) fn start_window(draft: &Draft<'_>, key: &KeyRecord, window_days: u32) -> KeyRecord {
    let deletion = Some(Deletion { window_days, due: Some(draft.now.plus(days(window_days))) });
    KeyRecord { state: KeyState::PendingDeletion, deletion, ..key.clone() }
}

/// Cancels the deletion. The key stays disabled, or in the state `PendingImport` if its imported
/// material is missing.
pub(crate) fn cancel(draft: &mut Draft<'_>, key_id: KeyId) -> Outcome {
    let key = draft.require(key_id, Requirement::PendingDeletion)?;
    let state = crate::rules::import::state_without_deletion(draft.state, key);
    last_copies::note_cancellation(draft, key_id);
    Ok(draft.put_key(KeyRecord { state, deletion: None, ..KeyRecord::clone(key) }))
}

/// Deletes the key with all its data. A replica reports its deletion to the primary.
pub(crate) fn delete(draft: &mut Draft<'_>, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id) else { return };
    let aliases =
        draft.state.aliases_of(key_id).map(|alias| RowId::Alias(alias.account, alias.name.clone()));
    let materials =
        draft.state.materials_of(key_id).map(|row| RowId::Material(key_id, row.material_id));
    let versions =
        draft.state.versions_of(key_id).map(|row| RowId::Version(key_id, row.material_id));
    let mut rows: Vec<RowId> = aliases.chain(materials).chain(versions).collect();
    rows.extend(draft.state.rotation(key_id).map(|_| RowId::Rotation(key_id)));
    rows.extend(draft.state.prepared_material(key_id).map(|_| RowId::PreparedMaterial(key_id)));
    rows.extend(draft.state.tags(key_id).map(|_| RowId::Tags(key_id)));
    rows.extend(draft.state.policy(key_id).map(|_| RowId::Policy(key_id)));
    rows.extend(
        draft.state.grants().of_key(key_id, None).map(|grant| RowId::Grant(key_id, grant.grant_id)),
    );
    rows.extend(draft.state.last_use(key_id).map(|_| RowId::Usage(key_id)));
    rows.extend(draft.state.is_managed_key(key_id).then_some(RowId::ManagedKey(key_id)));
    rows.extend(draft.state.is_protected(key_id).then_some(RowId::ProtectedKey(key_id)));
    if draft.state.primacy_note(key_id) != PrimacyNote::empty(key_id) {
        rows.push(RowId::PrimacyNote(key_id));
    }
    draft.forget_signed_promotions(key_id);
    draft.record_rotation_received(key_id);
    draft.forget_role(key_id);
    draft.put_set_notes(key_id, SetNotes::default());
    rows.push(RowId::Key(key_id));
    draft.changes.extend(rows.into_iter().map(Change::Delete));
    let here = draft.state.region().clone();
    sending::report_deletion(draft, key);
    let is_recorded_later = key_stores::release_key(draft, key);
    if !is_recorded_later {
        draft.send(&here, Message::KeyDeleted { account: key.account, key_id });
    }
}
