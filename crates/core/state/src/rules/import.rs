//! Imported key material: import, repeated import, expiry and deletion.
//!
//! The ID of imported material is derived from the key and the bytes. The first version and each
//! version that the key was rotated to belong to the key permanently: if one of them is missing,
//! the key stays in the state `PendingImport` until the same material is imported again. A new
//! version that waits for its rotation does not belong to the key yet; if it is deleted or expires,
//! its records are deleted as well.
//!
//! Imported material is never sent to other Regions. The keys of a set only share the list of
//! versions: new material is imported into the primary first, then the owner imports the same
//! material into every replica, and only then the key can be rotated to it. If the primary deletes
//! a pending version, the replicas delete it as well. A replica that loses a pending version does
//! not report this.
//!
//! Not here: wrapping, import tokens and the validation of the bytes, which are done before
//! (`crypto`, `service`).

use std::sync::Arc;

use meridian_model::{KeyId, KeyMaterialId, KeySpec, KeyState, OriginType, ServiceError};

use crate::draft::{Draft, Outcome};
use crate::records::command::{ImportKind, ImportMaterial};
use crate::records::keys::{Imported, KeyRecord, PendingRotation, RotationRecord, VersionRecord};
use crate::records::messages::Message;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_sets::sending::confirm_import;
use crate::rules::key_states::Requirement;
use crate::rules::rotation::store;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::{is_replica, rotation_of};

/// Relation of imported material to the versions of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// The first version of the key.
    First,
    /// A version that the key had before, or that is pending.
    Known,
    /// A new version besides the existing ones. It is pending until the key is rotated to it.
    Next,
}

/// Imports key material. The key becomes usable once all its permanent versions are here.
pub(crate) fn import(draft: &mut Draft<'_>, given: &ImportMaterial) -> Outcome {
    let key = require(draft, given.key_id, Requirement::Importable)?;
    let key_id = key.key_id;
    let material_id = given.material.id;
    let place = place_of(draft, key, given)?;
    let former = draft.state.version(key_id, material_id);
    let kept = former
        .and_then(|version| version.import.as_ref())
        .and_then(|import| import.description.clone());
    let imported =
        Imported { description: given.description.clone().or(kept), valid_to: given.valid_to };
    let rotation = former.and_then(|version| version.rotation);
    draft.put_material(key_id, &given.material);
    draft.put(Row::Version(Arc::new(VersionRecord {
        key_id,
        material_id,
        rotation,
        import: Some(imported),
    })));
    if place == Place::Next {
        let waiting_for = draft.state.regions_to_confirm(key);
        put_pending(draft, key, Some(PendingRotation { material_id, started: None, waiting_for }));
    } else if draft.state.pending_version(key_id) == Some(material_id)
        && is_replica(draft.state, key)
    {
        confirm_import(draft, key, material_id);
    }
    let is_here = |version: &Arc<VersionRecord>| {
        version.material_id == material_id
            || draft.state.material(key_id, version.material_id).is_some()
    };
    let is_complete = draft.state.permanent_versions(key_id).all(is_here);
    let state = if key.state == KeyState::PendingImport && is_complete {
        KeyState::Enabled
    } else {
        key.state
    };
    let current_material = key.current_material.or(Some(material_id));
    Ok(draft.put_key(KeyRecord { state, current_material, ..KeyRecord::clone(key) }))
}

fn place_of(
    draft: &Draft<'_>,
    key: &Arc<KeyRecord>,
    given: &ImportMaterial,
) -> Result<Place, ServiceError> {
    let arn = draft.state.key_arn(key);
    let is_known = is_known(draft.state, key.key_id, given.material.id);
    let mut versions = draft.state.versions_of(key.key_id).peekable();
    let is_first = versions.peek().is_none();
    // The import type does not matter for the first import into a replica: its primary already has
    // the material.
    let is_first_here = !is_first && versions.all(|version| version.import.is_none());
    let kind = given.kind.filter(|_| !is_first_here);
    match kind.unwrap_or(if is_first { ImportKind::New } else { ImportKind::Existing }) {
        ImportKind::Existing if is_known => Ok(Place::Known),
        ImportKind::Existing => Err(ServiceError::not_the_imported_material(arn)),
        ImportKind::New if is_first => Ok(Place::First),
        ImportKind::New if is_known => Err(ServiceError::material_is_not_new(arn)),
        ImportKind::New => require_room(draft, key, given.material.id).map(|()| Place::Next),
    }
}

/// Returns whether a version belongs to the key or is pending.
fn is_known(state: &RegionState, key_id: KeyId, material_id: KeyMaterialId) -> bool {
    state.version(key_id, material_id).is_some()
        || state.pending_version(key_id) == Some(material_id)
}

/// Checks that the key can get the new version `material_id` besides its existing versions.
fn require_room(
    draft: &Draft<'_>,
    key: &Arc<KeyRecord>,
    material_id: KeyMaterialId,
) -> Result<(), ServiceError> {
    let arn = draft.state.key_arn(key);
    if key.spec != KeySpec::SymmetricDefault {
        return Err(ServiceError::only_first_material(arn));
    }
    if is_replica(draft.state, key) {
        return Err(ServiceError::not_a_primary_key(&arn));
    }
    if let Some(pending) = draft.state.pending_version(key.key_id) {
        return Err(ServiceError::other_material_pending_rotation(material_id, arn, pending));
    }
    Ok(())
}

/// Deletes one version of the material, by default the current one. Has no effect if it is not in
/// this Region.
pub(crate) fn delete(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    material_id: Option<KeyMaterialId>,
) -> Outcome {
    let key = require(draft, key_id, Requirement::Emptiable)?;
    if let Some(unknown) = material_id.filter(|id| !is_known(draft.state, key_id, *id)) {
        return Err(ServiceError::unknown_key_material(unknown, draft.state.key_arn(key)));
    }
    let named = material_id.or(key.current_material);
    // A primary drops a pending version even if its material is already deleted.
    let is_dropped =
        |id| draft.state.pending_version(key_id) == Some(id) && !is_replica(draft.state, key);
    let removable =
        named.filter(|id| draft.state.material(key_id, *id).is_some() || is_dropped(*id));
    Ok(removable.map_or_else(
        || crate::draft::CommandResult::Key(Arc::clone(key)),
        |material_id| {
            forget_expiry(draft, key_id, material_id);
            remove(draft, key, material_id)
        },
    ))
}

/// Forgets when a permanent version expires, because it is deleted before.
fn forget_expiry(draft: &mut Draft<'_>, key_id: KeyId, material_id: KeyMaterialId) {
    let state = draft.state;
    let is_permanent = state.pending_version(key_id) != Some(material_id);
    let Some(version) =
        state.version(key_id, material_id).filter(|_| is_permanent && state.format() >= 7)
    else {
        return;
    };
    let import = version.import.clone().map(|import| Imported { valid_to: None, ..import });
    draft.put(Row::Version(Arc::new(VersionRecord { import, ..VersionRecord::clone(version) })));
}

/// Deletes a version that has expired, and records this in the audit trail.
pub(crate) fn expire(draft: &mut Draft<'_>, key_id: KeyId, material_id: KeyMaterialId) {
    let Some(key) = draft.state.key(key_id) else { return };
    remove(draft, key, material_id);
    let here = draft.state.region().clone();
    draft.send(
        &here,
        Message::ImportedMaterialExpired { account: key.account, key_id, material_id },
    );
}

/// Returns the state of a key after `Updating`: enabled, unless imported material is missing now.
pub(crate) fn state_after_updating(state: &RegionState, key: &KeyRecord) -> KeyState {
    if state.lacks_imported_material(key) { KeyState::PendingImport } else { KeyState::Enabled }
}

/// Returns the state of a key after its deletion is cancelled: disabled, or pending import if
/// imported material is missing.
pub(crate) fn state_without_deletion(state: &RegionState, key: &KeyRecord) -> KeyState {
    if state.lacks_imported_material(key) { KeyState::PendingImport } else { KeyState::Disabled }
}

fn remove(
    draft: &mut Draft<'_>,
    key: &Arc<KeyRecord>,
    material_id: KeyMaterialId,
) -> crate::draft::CommandResult {
    let key_id = key.key_id;
    if draft.state.pending_version(key_id) == Some(material_id) {
        forget(draft, key_id, material_id);
        if !is_replica(draft.state, key) {
            put_pending(draft, key, None);
        }
        return crate::draft::CommandResult::Key(Arc::clone(key));
    }
    // A version whose rotation was undone is kept only for decryption. The key works without it.
    let is_rotated =
        draft.state.version(key_id, material_id).is_some_and(|row| row.rotation.is_some());
    if !is_rotated && draft.state.open_questions(key_id).undone.contains(&material_id) {
        forget(draft, key_id, material_id);
        return crate::draft::CommandResult::Key(Arc::clone(key));
    }
    draft.changes.push(Change::Delete(RowId::Material(key_id, material_id)));
    draft.put_key(KeyRecord { state: state_without_material(key.state), ..KeyRecord::clone(key) })
}

/// Returns the state that follows `state` when a permanent version of the material is missing.
pub(crate) const fn state_without_material(state: KeyState) -> KeyState {
    match state {
        // Missing material is checked when one of these states ends.
        KeyState::PendingDeletion | KeyState::PendingReplicaDeletion | KeyState::Updating => state,
        _ => KeyState::PendingImport,
    }
}

pub(crate) fn forget(draft: &mut Draft<'_>, key_id: KeyId, material_id: KeyMaterialId) {
    for row in [RowId::Material(key_id, material_id), RowId::Version(key_id, material_id)] {
        draft.changes.push(Change::Delete(row));
    }
}

/// Stores the pending version and sends it to the replicas.
fn put_pending(draft: &mut Draft<'_>, key: &KeyRecord, pending: Option<PendingRotation>) {
    let rotation = RotationRecord { pending, ..rotation_of(draft.state, key.key_id) };
    store(draft, key, rotation);
}

/// Returns the key if its material is imported and its state meets `requirement`.
fn require<'a>(
    draft: &Draft<'a>,
    key_id: KeyId,
    requirement: Requirement,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let key = draft.key(key_id)?;
    if key.origin != OriginType::External {
        return Err(ServiceError::key_origin(&draft.state.key_arn(key), key.origin));
    }
    draft.require(key_id, requirement)
}
