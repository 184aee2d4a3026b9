//! Rotation of key material: schedule, versions, and the time at which each version became current.
//!
//! Generated versions are kept until the key is deleted. All of them decrypt; only the current one
//! encrypts. The part of the rotation that concerns other Regions of a set is in
//! [`crate::rules::key_sets::primary`].
//!
//! A leader [prepares](prepare) each rotation, and waits for a backup destination before it rotates.
//!
//! Always true: a key rotates only while it is enabled, and only to a version that every Region of
//! its set has.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::time::days;
use meridian_model::{
    KeyId, KeyMaterialId, KeySpec, KeyState, OriginType, Region, RotationType, ServiceError,
    Timestamp,
};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::{ON_DEMAND_ROTATIONS, ROTATION_CONFLICT};
use crate::records::command::{NewMaterial, RotateKey};
use crate::records::keys::{
    AutomaticRotation, KeyRecord, MaterialRecord, PendingRotation, Rotated, RotationRecord,
    VersionRecord,
};
use crate::records::messages::{Message, RotatedKey};
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_sets::sending::{send_pending, share, share_period_choice};
use crate::rules::key_states::Requirement;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::{is_replica, rotation_of};
use crate::tables::schedule::due_rotation;

/// Enables automatic rotation, or changes its period. A repeated request does not change the due
/// time of the next rotation.
pub(crate) fn enable(draft: &mut Draft<'_>, key_id: KeyId, period_days: u32) -> Outcome {
    let key = rotatable(draft, key_id, Kinds::Generated)?;
    share_period_choice(draft, key);
    let rotation = rotation_of(draft.state, key_id);
    if rotation.automatic.is_some_and(|automatic| automatic.period_days == period_days) {
        return Ok(CommandResult::Key(Arc::clone(key)));
    }
    // AWS KMS Developer Guide, "Enable automatic key rotation": the period counts from the day of
    // the request.
    let next = draft.now.plus(days(period_days));
    store(
        draft,
        key,
        RotationRecord { automatic: Some(AutomaticRotation { period_days, next }), ..rotation },
    );
    Ok(CommandResult::Key(Arc::clone(key)))
}

/// Disables automatic rotation. A rotation that has started is completed.
pub(crate) fn disable(draft: &mut Draft<'_>, key_id: KeyId) -> Outcome {
    let key = rotatable(draft, key_id, Kinds::Generated)?;
    share_period_choice(draft, key);
    let rotation = rotation_of(draft.state, key_id);
    if rotation.automatic.is_some() {
        store(draft, key, RotationRecord { automatic: None, ..rotation });
    }
    Ok(CommandResult::Key(Arc::clone(key)))
}

/// Stores the material of a rotation where nothing uses it yet. Imported material is stored already.
pub(crate) fn prepare(draft: &mut Draft<'_>, rotate: &RotateKey) -> Outcome {
    let key_id = rotate.key_id;
    match rotate.kind {
        RotationType::Automatic => drop(draft.key(key_id)?),
        RotationType::OnDemand => drop(rotatable_on_demand(draft, key_id)?),
    }
    let Some(material) = &rotate.material else { return Ok(CommandResult::Nothing) };
    require_unused(draft, key_id, material)?;
    match draft.state.prepared_material(key_id) {
        Some(prepared) if prepared.material_id == material.id => {}
        // Another request may be about to rotate to that material, so it has to stay.
        Some(_) => return Err(ServiceError::rotation_in_progress()),
        None => draft.put(Row::PreparedMaterial(Arc::new(MaterialRecord {
            key_id,
            material_id: material.id,
            created_at: draft.now,
            sealed: material.sealed.clone(),
        }))),
    }
    Ok(CommandResult::Nothing)
}

/// Two requests can find the same prepared material, but only one may rotate to it.
fn require_unused(
    draft: &Draft<'_>,
    key_id: KeyId,
    material: &NewMaterial,
) -> Result<(), ServiceError> {
    let state = draft.state;
    if state.has_rules_of_format_16() && state.material(key_id, material.id).is_some() {
        return Err(ServiceError::rotation_in_progress());
    }
    Ok(())
}

fn add_version(draft: &mut Draft<'_>, key_id: KeyId, material: &NewMaterial) {
    draft.put_material(key_id, material);
    if draft.state.prepared_material(key_id).is_some_and(|row| row.material_id == material.id) {
        draft.changes.push(Change::Delete(RowId::PreparedMaterial(key_id)));
    }
}

/// Makes prepared material decrypt in a restored Region. The rotation may have followed after the
/// end of the backup.
pub(crate) fn keep_prepared(draft: &mut Draft<'_>) {
    for prepared in draft.state.prepared_materials() {
        draft.put(Row::Material(Arc::clone(prepared)));
        draft.changes.push(Change::Delete(RowId::PreparedMaterial(prepared.key_id)));
    }
}

/// Rotates a key, automatically or on demand.
pub(crate) fn rotate(draft: &mut Draft<'_>, rotate: &RotateKey) -> Outcome {
    match rotate.kind {
        RotationType::Automatic => Ok(rotate_if_due(draft, rotate)),
        RotationType::OnDemand => rotate_on_demand(draft, rotate),
    }
}

/// Executes an automatic rotation that is still due. The leader may propose it twice, or too late;
/// then it has no effect.
fn rotate_if_due(draft: &mut Draft<'_>, rotate: &RotateKey) -> CommandResult {
    let Some((key, material)) = draft.state.key(rotate.key_id).zip(rotate.material.as_ref()) else {
        return CommandResult::Nothing;
    };
    let is_due = due_rotation(draft.state, key).is_some_and(|due| due <= draft.now);
    let mut rotation = rotation_of(draft.state, key.key_id);
    let Some(automatic) = rotation.automatic.filter(|_| is_due) else {
        return CommandResult::Nothing;
    };
    let next = draft.now.plus(days(automatic.period_days));
    rotation.automatic = Some(AutomaticRotation { next, ..automatic });
    add_version(draft, key.key_id, material);
    begin(draft, key, rotation, material.id, RotationType::Automatic)
}

fn rotate_on_demand(draft: &mut Draft<'_>, rotate: &RotateKey) -> Outcome {
    let key = rotatable_on_demand(draft, rotate.key_id)?;
    let mut rotation = rotation_of(draft.state, rotate.key_id);
    let material_id = match (&rotate.material, key.origin) {
        (Some(material), OriginType::AwsKms) => {
            require_unused(draft, key.key_id, material)?;
            add_version(draft, key.key_id, material);
            material.id
        }
        _ => pending_imported_version(draft, key, &rotation)?,
    };
    rotation.on_demand += 1;
    Ok(begin(draft, key, rotation, material_id, RotationType::OnDemand))
}

/// Returns the key if it can be rotated on demand now. The checks are the same for generated and
/// imported material.
fn rotatable_on_demand<'a>(
    draft: &Draft<'a>,
    key_id: KeyId,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let key = rotatable(draft, key_id, Kinds::GeneratedOrImported)?;
    let rotation = rotation_of(draft.state, key_id);
    let is_under_way = rotation.pending.as_ref().is_some_and(|pending| pending.started.is_some());
    let is_near =
        |automatic: AutomaticRotation| automatic.next.since(draft.now) <= ROTATION_CONFLICT;
    if is_under_way {
        return Err(ServiceError::rotation_in_progress());
    }
    if rotation.automatic.is_some_and(is_near) {
        return Err(ServiceError::automatic_rotation_soon());
    }
    if rotation.on_demand >= ON_DEMAND_ROTATIONS {
        return Err(ServiceError::on_demand_rotation_quota(draft.state.key_arn(key)));
    }
    Ok(key)
}

/// Returns the imported version that waits for a rotation, if every Region of the set has it.
fn pending_imported_version(
    draft: &Draft<'_>,
    key: &KeyRecord,
    rotation: &RotationRecord,
) -> Result<KeyMaterialId, ServiceError> {
    let arn = draft.state.key_arn(key);
    let Some(pending) = &rotation.pending else {
        return Err(ServiceError::no_material_pending_rotation(arn));
    };
    if !pending.waiting_for.is_empty() {
        return Err(ServiceError::pending_material_missing_in_replica(arn));
    }
    if draft.state.material(key.key_id, pending.material_id).is_none() {
        return Err(ServiceError::pending_material_missing(arn));
    }
    Ok(pending.material_id)
}

/// Starts a rotation to a version that is in this Region. It is completed immediately, unless other
/// Regions have to receive the version first.
fn begin(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    mut rotation: RotationRecord,
    material_id: KeyMaterialId,
    kind: RotationType,
) -> CommandResult {
    let is_generated = key.origin == OriginType::AwsKms;
    // An imported version was confirmed before its rotation could be requested.
    let waiting_for =
        if is_generated { draft.state.regions_to_confirm(key) } else { BTreeSet::new() };
    let is_complete = waiting_for.is_empty();
    let started = Some(Rotated { at: draft.now, kind });
    rotation.pending = Some(PendingRotation { material_id, started, waiting_for });
    if is_complete {
        let rotated = complete(draft, key, rotation);
        return draft.put_key(rotated);
    }
    store(draft, key, rotation);
    send_pending(draft, key, material_id);
    CommandResult::Key(Arc::new(key.clone()))
}

/// Makes the pending version of `rotation` the current one. Returns the changed key, which is not
/// stored yet.
pub(crate) fn complete(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    mut rotation: RotationRecord,
) -> KeyRecord {
    let Some(pending) = rotation.pending.take() else { return key.clone() };
    let Some(Rotated { kind, .. }) = pending.started else { return key.clone() };
    let rotated = KeyRecord { current_material: Some(pending.material_id), ..key.clone() };
    let done = Rotated { at: draft.now, kind };
    put_version(draft, key.key_id, pending.material_id, done);
    draft.put(Row::Rotation(Arc::new(rotation.clone())));
    share(draft, &rotated, &rotation, Some((pending.material_id, done)));
    record_event(draft, key, kind, pending.material_id);
    rotated
}

/// Notes in the audit trail that `key` is rotated to the version `current`.
pub(crate) fn record_event(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    kind: RotationType,
    current: KeyMaterialId,
) {
    let here = draft.state.region().clone();
    let event = RotatedKey {
        account: key.account,
        key_id: key.key_id,
        origin: key.origin,
        kind,
        previous: key.current_material,
        current,
    };
    draft.send(&here, Message::KeyRotated(event));
}

/// Records the rotation that made a version current.
pub(crate) fn put_version(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    material_id: KeyMaterialId,
    done: Rotated,
) {
    let import =
        draft.state.version(key_id, material_id).and_then(|version| version.import.clone());
    draft.put(Row::Version(Arc::new(VersionRecord {
        key_id,
        material_id,
        rotation: Some(done),
        import,
    })));
}

/// Stores the rotation settings of a key and sends them to its replicas.
pub(crate) fn store(draft: &mut Draft<'_>, key: &KeyRecord, rotation: RotationRecord) {
    share(draft, key, &rotation, None);
    draft.put(Row::Rotation(Arc::new(rotation)));
}

/// Waits for a restored Region to confirm the pending imported versions again. It may have lost
/// them, and only their owner can bring them back. Generated versions are sent to it anyway.
pub(crate) fn forget_confirmations_of(draft: &mut Draft<'_>, restored: &Region) {
    let state = draft.state;
    if !state.has_rules_of_format_16() {
        return;
    }
    let is_import = |pending: &PendingRotation| pending.started.is_none();
    for rotation in state.rotations().filter(|it| it.pending.as_ref().is_some_and(is_import)) {
        let set = state.key(rotation.key_id).and_then(|key| key.multi_region.as_ref());
        let is_own_replica = set.is_some_and(|set| {
            set.primary == *state.region() && set.replicas.contains_key(restored)
        });
        let mut changed = rotation.clone();
        if let Some(pending) = changed.pending.as_mut().filter(|_| is_own_replica) {
            pending.waiting_for.insert(restored.clone());
            draft.put(Row::Rotation(Arc::new(changed)));
        }
    }
}

/// Updates the schedule when a disabled key is enabled again. If the current version is older than
/// the rotation period, a rotation is due immediately; otherwise the schedule continues.
///
/// Source: AWS KMS Developer Guide, "Key rotation and key state": rotations that were missed while
/// the key was disabled are not made up one by one.
pub(crate) fn resume(draft: &mut Draft<'_>, key: &KeyRecord) {
    let rotation = rotation_of(draft.state, key.key_id);
    let resumes = key.state == KeyState::Disabled && !is_replica(draft.state, key);
    let Some(automatic) = rotation.automatic.filter(|_| resumes) else { return };
    let period = days(automatic.period_days);
    let mut next = automatic.next;
    if draft.now.since(current_since(draft.state, key)) >= period {
        next = next.min(draft.now);
    } else if next <= draft.now {
        let missed = draft.now.since(next).as_millis() / period.as_millis() + 1;
        next = next.plus(period.saturating_mul(u32::try_from(missed).unwrap_or(u32::MAX)));
    }
    if next != automatic.next {
        store(
            draft,
            key,
            RotationRecord { automatic: Some(AutomaticRotation { next, ..automatic }), ..rotation },
        );
    }
}

/// Returns the time at which the current version became current.
fn current_since(state: &RegionState, key: &KeyRecord) -> Timestamp {
    let current = key.current_material;
    let rotated =
        current.and_then(|id| state.version(key.key_id, id)).and_then(|version| version.rotation);
    rotated.map_or(key.created_at, |rotated| rotated.at)
}

/// Origins of key material that can be rotated (AWS KMS Developer Guide, "Rotate AWS KMS keys").
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kinds {
    Generated,
    GeneratedOrImported,
}

/// Returns the key if its origin, state, spec and role allow rotation, checked in the order of AWS
/// KMS.
fn rotatable<'a>(
    draft: &Draft<'a>,
    key_id: KeyId,
    kinds: Kinds,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let key = draft.key(key_id)?;
    let arn = draft.state.key_arn(key);
    match key.origin {
        OriginType::AwsKms => {}
        OriginType::External if kinds == Kinds::GeneratedOrImported => {}
        origin => return Err(ServiceError::key_origin(&arn, origin)),
    }
    draft.require(key_id, Requirement::Usable)?;
    if key.spec != KeySpec::SymmetricDefault {
        return Err(ServiceError::not_rotatable());
    }
    if is_replica(draft.state, key) { Err(ServiceError::not_a_primary_key(&arn)) } else { Ok(key) }
}
