//! Rotation of multi-Region keys: settings and versions are shared, and new material encrypts only
//! after every Region has it.
//!
//! The primary sends a new version to every replica, where it is pending. Each replica confirms it.
//! Only then the primary makes it current and announces this. A replica makes no decisions; it
//! stores what the primary of its epoch sends.
//!
//! Always true: a pending version can decrypt in every Region that has it, and does not encrypt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_crypto::SealedMaterial;
use meridian_model::{KeyId, KeyMaterialId, KeyState, OriginType, Region, RotationType};

use crate::draft::Draft;
use crate::records::command::NewMaterial;
use crate::records::epoch::Epoch;
use crate::records::keys::{
    KeyRecord, MultiRegion, PendingRotation, Rotated, RotationRecord, VersionRecord,
};
use crate::records::messages::{Holdings, MaterialReference, Message, SharedRotation};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::Row;
use crate::rules::import::{forget, state_without_material};
use crate::rules::key_sets::legacy::fencing::{compare_rotation, is_rotatable};
use crate::rules::key_sets::legacy::imports::require_current_version;
use crate::rules::key_sets::sending::send_pending;
use crate::rules::rotation::{complete, put_version, store};
use crate::tables::region_state::RegionState;
use crate::tables::rotation::{replicas_of, rotation_of};

/// Sends the rotation settings of the key to every replica. `newest` is a version that the current
/// command makes current.
pub(crate) fn share(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    rotation: &RotationRecord,
    newest: Option<(KeyMaterialId, Rotated)>,
) {
    send_rotation(draft, key, rotation, newest);
    record_synchronized(draft, key);
}

fn send_rotation(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    rotation: &RotationRecord,
    newest: Option<(KeyMaterialId, Rotated)>,
) {
    let shared = shared_rotation(draft.state, key, rotation, newest);
    for region in replicas_of(draft.state, key) {
        draft.send(&region, Message::SetRotation(shared.clone()));
    }
}

/// Records in the audit trail that shared properties of `key` are sent to its replicas, if it has
/// any.
pub(crate) fn record_synchronized(draft: &mut Draft<'_>, key: &KeyRecord) {
    if !replicas_of(draft.state, key).is_empty() {
        let here = draft.state.region().clone();
        draft.send(&here, Message::KeySynchronized { account: key.account, key_id: key.key_id });
    }
}

/// Returns the rotation settings and versions that the primary sends.
pub(crate) fn shared_rotation(
    state: &RegionState,
    key: &KeyRecord,
    rotation: &RotationRecord,
    newest: Option<(KeyMaterialId, Rotated)>,
) -> SharedRotation {
    let known = state
        .versions_of(key.key_id)
        .filter_map(|version| Some((version.material_id, version.rotation?)));
    SharedRotation {
        key_id: key.key_id,
        epoch: key.multi_region.as_ref().map_or(0, |set| set.epoch),
        current_material: key.current_material,
        automatic: rotation.automatic,
        on_demand: rotation.on_demand,
        pending: rotation.pending.clone(),
        versions: known.chain(newest).collect(),
    }
}

/// Applies the rotation settings that the primary in `from` sends.
pub(crate) fn set_rotation(draft: &mut Draft<'_>, from: &Region, shared: &SharedRotation) {
    let Some(key) = draft.state.key(shared.key_id) else { return };
    let is_by_primary = |set: &MultiRegion| &set.primary == from && set.epoch == shared.epoch;
    if !key.multi_region.as_ref().is_some_and(is_by_primary) {
        return; // not from the current primary
    }
    for (material_id, rotated) in &shared.versions {
        let known =
            draft.state.version(shared.key_id, *material_id).and_then(|version| version.rotation);
        if known != Some(*rotated) {
            put_version(draft, shared.key_id, *material_id, *rotated);
        }
    }
    compare_rotation(draft, key, shared);
    draft.record_rotation_received(shared.key_id);
    draft.put(Row::Rotation(Arc::new(RotationRecord {
        key_id: shared.key_id,
        automatic: shared.automatic,
        on_demand: shared.on_demand,
        pending: shared.pending.clone(),
    })));
    if let Some(pending) = &shared.pending {
        confirm(draft, key, pending.material_id);
    }
    let current_material = if can_encrypt_with(draft.state, key, shared.current_material) {
        shared.current_material
    } else {
        let materials = shared.current_material.into_iter().collect();
        let lacking = Holdings { key_id: shared.key_id, epoch: shared.epoch, materials };
        draft.send(from, Message::Wants(lacking));
        key.current_material
    };
    let is_imported = key.origin == OriginType::External;
    let pending = shared.pending.as_ref().map(|pending| pending.material_id);
    let state =
        if is_imported { follow_primary(draft, key, &shared.versions, pending) } else { key.state };
    let key = KeyRecord { state, current_material, ..KeyRecord::clone(key) };
    draft.put_key(key.clone());
    // After a rotation, no message names the first version any more.
    if is_imported && shared.versions.is_empty() && draft.state.format() >= OWNERSHIP_FORMAT {
        require_current_version(draft, &key);
    }
}

/// Returns whether the key may encrypt with a version: the version is here, or the key waits for it
/// and is not usable before. Other versions occur if a replica joined its set while the primary
/// changed. It then keeps its current version until the primary has sent the new one.
fn can_encrypt_with(
    state: &RegionState,
    key: &KeyRecord,
    material_id: Option<KeyMaterialId>,
) -> bool {
    let is_awaited = |id| {
        key.state != KeyState::Enabled
            && key.multi_region.as_ref().is_some_and(|set| set.missing_materials.contains(&id))
    };
    let is_imported = key.origin == OriginType::External;
    material_id
        .is_none_or(|id| is_imported || state.material(key.key_id, id).is_some() || is_awaited(id))
}

/// Returns whether an arriving version is the one that the primary has announced.
pub(crate) fn is_pending(state: &RegionState, reference: &MaterialReference) -> bool {
    let pending = state.rotation(reference.key_id).and_then(|rotation| rotation.pending.as_ref());
    pending.is_some_and(|pending| {
        pending.material_id == reference.material_id && pending.started.is_some()
    })
}

/// Confirms a version to the primary, if it is already here.
pub(crate) fn confirm(draft: &mut Draft<'_>, key: &KeyRecord, material_id: KeyMaterialId) {
    if draft.state.material(key.key_id, material_id).is_some() {
        confirm_installed(draft, key, material_id);
    }
}

/// Reports to the primary that this Region has a version.
pub(crate) fn confirm_installed(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    material_id: KeyMaterialId,
) {
    let Some(set) = &key.multi_region else { return };
    let reference = MaterialReference {
        account: key.account,
        key_id: key.key_id,
        material_id,
        epoch: set.epoch,
    };
    draft.send(&set.primary, Message::MaterialInstalled(reference));
}

/// Stores the version that the primary has announced, and confirms it. An existing version is
/// confirmed as well: a former primary may have sent it after the new one had announced it.
pub(crate) fn install_pending(
    draft: &mut Draft<'_>,
    primary: &Region,
    reference: &MaterialReference,
    sealed: &SealedMaterial,
) {
    if draft.state.material(reference.key_id, reference.material_id).is_none() {
        let material = NewMaterial { id: reference.material_id, sealed: sealed.clone() };
        draft.put_material(reference.key_id, &material);
    }
    draft.send(primary, Message::MaterialInstalled(*reference));
}

/// Records that the replica in `from` has the pending version. The last confirmation completes the
/// rotation.
pub(crate) fn material_installed(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &MaterialReference,
) {
    let Some(key) = draft.state.key(reference.key_id) else { return };
    let here = draft.state.region();
    let is_current = |set: &MultiRegion| &set.primary == here && set.epoch == reference.epoch;
    let pending =
        draft.state.rotation(reference.key_id).and_then(|rotation| rotation.pending.as_ref());
    let is_awaited = pending.is_some_and(|pending| pending.material_id == reference.material_id);
    if !key.multi_region.as_ref().is_some_and(is_current) || !is_awaited {
        return; // for a former primary, or for another rotation
    }
    let rotated = stop_waiting_for(draft, key, from);
    draft.put_key(rotated);
}

/// Stops waiting for `region`, which has confirmed the pending version or was removed from the set.
/// Returns the key, which is not stored yet.
pub(crate) fn stop_waiting_for(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    region: &Region,
) -> KeyRecord {
    let mut rotation = rotation_of(draft.state, key.key_id);
    let Some(pending) = rotation.pending.as_mut() else { return key.clone() };
    if !pending.waiting_for.remove(region) {
        return key.clone();
    }
    match (pending.waiting_for.is_empty(), pending.started) {
        (true, Some(_)) => return complete(draft, key, rotation),
        // Imported into every Region: all of them can show that it is ready.
        (true, None) => store(draft, key, rotation),
        // Replicas do not need the confirmations of other replicas; only the primary evaluates
        // them.
        (false, _) => draft.put(Row::Rotation(Arc::new(rotation))),
    }
    key.clone()
}

/// Sends the rotation settings to a replica that is being created. The pending rotation waits for
/// this replica as well.
pub(crate) fn join(draft: &mut Draft<'_>, key: &KeyRecord, region: &Region) {
    let Some(known) = draft.state.rotation(key.key_id) else { return };
    let mut rotation = RotationRecord::clone(known);
    if let Some(pending) = rotation.pending.as_mut() {
        pending.waiting_for.insert(region.clone());
        draft.put(Row::Rotation(Arc::new(rotation.clone())));
    }
    let shared = shared_rotation(draft.state, key, &rotation, None);
    draft.send(region, Message::SetRotation(shared));
}

/// Sends the rotation settings of a new primary to all replicas, and requests new confirmations of
/// the pending version.
pub(crate) fn take_over(draft: &mut Draft<'_>, key: &KeyRecord) {
    let Some(set) = &key.multi_region else { return };
    // After a forced failover, the settings are always sent: the lost primary may have changed them
    // without reaching this Region.
    let is_forced = Epoch(set.epoch).generation() > 0 && is_rotatable(key);
    if draft.state.rotation(key.key_id).is_none() && !is_forced {
        return; // no rotation settings
    }
    let rotation = rotation_of(draft.state, key.key_id);
    let waiting_for: BTreeSet<Region> = set.replicas.keys().cloned().collect();
    // A version that a lost primary had started to distribute and that is not here is dropped. It
    // has not encrypted anything.
    let is_here = |pending: &PendingRotation| {
        pending.started.is_none() || draft.state.material(key.key_id, pending.material_id).is_some()
    };
    let pending = rotation
        .pending
        .clone()
        .filter(is_here)
        .map(|pending| PendingRotation { waiting_for, ..pending });
    let started = pending
        .as_ref()
        .filter(|pending| pending.started.is_some())
        .map(|pending| pending.material_id);
    let shown =
        if draft.state.has_rules_of_format_5() { imported_on_demand(draft.state, key) } else { 0 };
    let on_demand = rotation.on_demand.max(shown);
    let rotation = RotationRecord { on_demand, pending, ..rotation };
    send_rotation(draft, key, &rotation, None);
    draft.put(Row::Rotation(Arc::new(rotation)));
    if let Some(material_id) = started {
        send_pending(draft, key, material_id);
    }
}

/// Returns the number of on-demand rotations that follows from the versions of an imported key. The
/// former primary sends the number as well, but a replica with imported material may be promoted
/// before it receives that.
fn imported_on_demand(state: &RegionState, key: &KeyRecord) -> u32 {
    let is_on_demand = |rotated: Rotated| rotated.kind == RotationType::OnDemand;
    let versions = state.versions_of(key.key_id).filter(|_| key.origin == OriginType::External);
    let counted = versions.filter(|version| version.rotation.is_some_and(is_on_demand)).count();
    u32::try_from(counted).unwrap_or(u32::MAX)
}

/// Returns whether the key of this Region has every version that it needs.
pub(crate) fn is_complete(state: &RegionState, key_id: KeyId) -> bool {
    let Some(key) = state.key(key_id) else { return false };
    let is_missing = key.multi_region.as_ref().is_some_and(|set| !set.missing_materials.is_empty());
    let pending = state.rotation(key_id).and_then(|rotation| rotation.pending.as_ref());
    let started =
        pending.filter(|pending| pending.started.is_some()).map(|pending| pending.material_id);
    let wanted = key.current_material.into_iter().chain(started);
    !is_missing
        && wanted.into_iter().all(|material_id| state.material(key_id, material_id).is_some())
}

/// Keeps only those versions of a replica that its primary has announced. Returns the state of the
/// key, which may lack one of them.
///
/// A version that this Region had rotated to while it was the primary, but that the new primary
/// does not have, can become pending again. Otherwise it is deleted, but only before format 15.
fn follow_primary(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    versions: &BTreeMap<KeyMaterialId, Rotated>,
    pending: Option<KeyMaterialId>,
) -> KeyState {
    let state = draft.state;
    let key_id = key.key_id;
    let waited = state.pending_version(key_id);
    let mut is_complete = versions.keys().all(|id| state.material(key_id, *id).is_some());
    for version in
        state.versions_of(key_id).filter(|version| !versions.contains_key(&version.material_id))
    {
        let material_id = version.material_id;
        if pending == Some(material_id) {
            draft.put(Row::Version(Arc::new(VersionRecord {
                rotation: None,
                ..VersionRecord::clone(version)
            })));
        } else if version.rotation.is_some() && state.format() >= OWNERSHIP_FORMAT {
            is_complete &= state.material(key_id, material_id).is_some();
        } else if version.rotation.is_some() || waited == Some(material_id) {
            forget(draft, key_id, material_id);
        } else {
            is_complete &= state.material(key_id, material_id).is_some(); // the first version
        }
    }
    match key.state {
        KeyState::PendingImport if is_complete => KeyState::Enabled,
        other if is_complete => other,
        other => state_without_material(other),
    }
}
