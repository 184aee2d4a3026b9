//! Membership of multi-Region sets: creation and deletion of replicas, and key material that
//! arrives.
//!
//! Only the primary changes the membership. Every change has a higher (epoch, version) and is
//! announced to all Regions of the set.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_crypto::SealedMaterial;
use meridian_model::{
    ErrorCode, KeyArn, KeyId, KeyMaterialId, KeyState, MultiRegionKeyType, OriginType, Region,
    ServiceError,
};

use crate::draft::{Draft, Outcome};
use crate::records::command::{NewMaterial, ReserveReplica};
use crate::records::epoch::Epoch;
use crate::records::keys::{KeyRecord, MultiRegion, PolicyRecord, ReplicaStatus, VersionRecord};
use crate::records::lost_changes::LostChangeKind;
use crate::records::messages::{
    ImportedVersion, MaterialReference, Membership, Message, NewReplica, ReplicaAnswer, membership,
};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::Row;
use crate::rules::deletion::start_window;
use crate::rules::import::state_after_updating;
use crate::rules::key_sets::FIRST_EPOCH;
use crate::rules::key_sets::legacy::cancellations::give_up_deletion;
use crate::rules::key_sets::legacy::fencing::follow;
use crate::rules::key_sets::legacy::resync::send_key;
use crate::rules::key_sets::legacy::signed_promotions::{is_accepted, request_current_primary};
use crate::rules::key_sets::legacy::{fencing, primary, rejoining, shared_rotation};
use crate::rules::key_states::Requirement;
use crate::tables::region_state::RegionState;

/// Reserves a replica in another Region and requests it there.
///
/// Repeating the command before the other Region has answered succeeds and changes nothing.
pub(crate) fn reserve_replica(draft: &mut Draft<'_>, reserve: &ReserveReplica) -> Outcome {
    let key = draft.key(reserve.key_id)?;
    let here = draft.state.region();
    let Some(set) =
        key.multi_region.as_ref().filter(|set| set.role(here) == MultiRegionKeyType::Primary)
    else {
        return Err(ServiceError::not_a_primary_key(draft.state.key_arn(key)));
    };
    draft.require(reserve.key_id, Requirement::Replicable)?;
    match set.replicas.get(&reserve.region) {
        Some(ReplicaStatus::Reserved) => {
            if draft.state.requires_signed_promotions() {
                send_key(draft, key, &reserve.region); // it may have rejected the first request
            }
            return Ok(crate::draft::CommandResult::Key(Arc::clone(key)));
        }
        Some(ReplicaStatus::Created) => return Err(replica_exists(draft, key, &reserve.region)),
        None if &reserve.region == here => return Err(replica_exists(draft, key, here)),
        None => {}
    }
    let mut changed = set.clone();
    changed.replicas.insert(reserve.region.clone(), ReplicaStatus::Reserved);
    changed.version += 1;
    send_replica(draft, key, &changed, reserve);
    Ok(draft.put_key(KeyRecord { multi_region: Some(changed), ..KeyRecord::clone(key) }))
}

/// Returns the error for a second key of a set in the same Region.
fn replica_exists(draft: &Draft<'_>, key: &KeyRecord, region: &Region) -> ServiceError {
    let arn = KeyArn { region: region.clone(), ..draft.state.key_arn(key) };
    ServiceError::key_exists(&arn)
}

/// Sends the shared properties, then every version of the material. Of imported material, only the
/// IDs are sent, because its owner imports it in each Region.
fn send_replica(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    reserve: &ReserveReplica,
) {
    let replica = NewReplica {
        created_at: reserve.created_at,
        description: reserve.description.clone(),
        policy: reserve.policy.clone(),
        tags: reserve.tags.clone(),
        ..described(draft, key, set)
    };
    let materials = replica.materials.clone();
    let message = if key.origin == OriginType::External {
        Message::CreateImportedReplica { replica, versions: imported_versions(draft, key) }
    } else {
        Message::CreateReplica(replica)
    };
    draft.send_signed_promotions(&reserve.region, key.key_id, set.epoch);
    draft.send(&reserve.region, message);
    let primary = KeyRecord { multi_region: Some(set.clone()), ..key.clone() };
    shared_rotation::join(draft, &primary, &reserve.region);
    send_materials(draft, key, set.epoch, materials, &reserve.region);
}

/// Returns the properties of `key`, the primary, that a replica shares, and the versions of the
/// material that will be sent. Independent properties are empty.
fn described(draft: &Draft<'_>, key: &KeyRecord, set: &MultiRegion) -> NewReplica {
    let travels = key.origin != OriginType::External;
    let materials = draft.state.materials_of(key.key_id).map(|row| row.material_id);
    NewReplica {
        account: key.account,
        spec: key.spec,
        usage: key.usage,
        origin: key.origin,
        materials: materials.filter(|_| travels).collect(),
        current_material: key.current_material,
        created_at: key.created_at,
        membership: membership(key.key_id, set),
        description: String::new(),
        policy: None,
        tags: BTreeMap::new(),
    }
}

/// Sends versions of the material, marked with `epoch`.
pub(crate) fn send_materials(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    epoch: u64,
    materials: Vec<KeyMaterialId>,
    to: &Region,
) {
    for material_id in materials {
        let reference =
            MaterialReference { account: key.account, key_id: key.key_id, material_id, epoch };
        draft.send(to, Message::TransferMaterial(reference));
    }
}

fn imported_versions(draft: &Draft<'_>, key: &KeyRecord) -> Vec<ImportedVersion> {
    let version = |row: &Arc<VersionRecord>| ImportedVersion {
        material_id: row.material_id,
        rotation: row.rotation,
    };
    draft.state.permanent_versions(key.key_id).map(version).collect()
}

/// Asks a Region that may have a replica of `key`, the primary, to join its set, and sends every
/// version of the material. This does not create a replica, because only the requester of a replica
/// knows its policy. The caller then sends the rotation settings.
pub(crate) fn ask_to_join(draft: &mut Draft<'_>, key: &KeyRecord, region: &Region) {
    let Some(set) = &key.multi_region else { return };
    let replica = described(draft, key, set);
    let materials = replica.materials.clone();
    let is_imported = key.origin == OriginType::External;
    let versions = if is_imported { imported_versions(draft, key) } else { Vec::new() };
    draft.send_signed_promotions(region, key.key_id, set.epoch);
    draft.send(region, Message::Adopt { replica, versions });
    send_materials(draft, key, set.epoch, materials, region);
}

/// Adds the key of this Region, if it exists, to the set of a primary that may not know it.
pub(crate) fn join_set(
    draft: &mut Draft<'_>,
    from: &Region,
    replica: &NewReplica,
    versions: &[ImportedVersion],
) {
    let announced = &replica.membership;
    let key_id = announced.key_id;
    let Some(key) = draft.state.key(key_id) else {
        draft.forget_signed_promotions(key_id);
        return answer(draft, from, announced, Some(ErrorCode::NotFound));
    };
    let is_alike = (key.account, key.spec, key.usage, key.origin)
        == (replica.account, replica.spec, replica.usage, replica.origin);
    let Some(set) = key.multi_region.as_ref().filter(|_| is_alike) else {
        return answer(draft, from, announced, Some(ErrorCode::AlreadyExists));
    };
    if rejoining::is_set_back(draft, key, from, announced) {
        rejoining::note_missing(draft, from, key_id);
        if rejoining::is_abandoned(draft, key, from) {
            answer(draft, from, announced, Some(ErrorCode::NotFound));
        }
        return;
    }
    let is_newer = announced.is_newer_than(set);
    let is_current = set.epoch == announced.epoch && &set.primary == from;
    if &announced.primary != from || !(is_newer || is_current) {
        // It is from a lost primary; its successor announces the set.
        return rejoining::correct_outsider(draft, key, announced);
    }
    if !is_accepted(draft.state, key, from, announced) {
        return request_current_primary(draft, key, announced);
    }
    let is_taken =
        draft.state.has_rules_of_format_5() && primary::is_offer_accepted(key, set, announced);
    let follows = is_newer || is_taken;
    let mut joined = if follows { follow(draft, key, announced) } else { KeyRecord::clone(key) };
    let is_here = |id: &KeyMaterialId| draft.state.material(key_id, *id).is_some();
    let missing: BTreeSet<_> =
        replica.materials.iter().copied().filter(|id| !is_here(id)).collect();
    let is_complete = missing.is_empty();
    if let Some(set) = joined.multi_region.as_mut() {
        set.missing_materials = missing;
    }
    joined.state = match joined.state {
        KeyState::Creating if is_complete => KeyState::Enabled,
        KeyState::Updating => state_after_updating(draft.state, key),
        other => other,
    };
    for version in
        versions.iter().filter(|version| draft.state.version(key_id, version.material_id).is_none())
    {
        let ImportedVersion { material_id, rotation } = *version;
        draft.put(Row::Version(Arc::new(VersionRecord {
            key_id,
            material_id,
            rotation,
            import: None,
        })));
    }
    draft.put_key(joined);
    answer(draft, from, announced, None);
}

/// Sends the result of a request for a replica to the primary. The first messages of this kind have
/// no epoch. They are used until the first forced failover, because the epoch does not matter
/// before. `NotFound` is only an answer to requests that do not create a replica.
pub(crate) fn answer(
    draft: &mut Draft<'_>,
    to: &Region,
    request: &Membership,
    refused: Option<ErrorCode>,
) {
    let Membership { key_id, epoch, version, .. } = *request;
    let message = match refused {
        _ if Epoch(epoch).generation() > 0 || refused == Some(ErrorCode::NotFound) => {
            Message::ReplicaAnswer(ReplicaAnswer { key_id, epoch, version, refused })
        }
        Some(code) => Message::ReplicaRefused { key_id, code },
        None => Message::ReplicaCreated(key_id),
    };
    draft.send(to, message);
}

/// Processes the answer to a request for a replica.
pub(crate) fn replica_answered(draft: &mut Draft<'_>, from: &Region, answer: &ReplicaAnswer) {
    let ReplicaAnswer { key_id, epoch, version, refused } = *answer;
    let Some(key) = draft.state.key(key_id) else { return };
    let Some(set) = &key.multi_region else { return };
    if set.epoch == epoch && &set.primary == draft.state.region() {
        return match (set.replicas.get(from), refused) {
            // The replica may have been requested again since. That request needs its own answer.
            (Some(ReplicaStatus::Reserved), Some(_)) if version < set.version => {
                ask_to_join(draft, key, from);
            }
            (_, Some(_)) => remove_replica(draft, from, key_id),
            // Refused before, but created since, because a lost primary had requested it as well.
            (None, None) if Epoch(epoch).generation() > 0 => {
                add_reported_replica(draft, key_id, from);
            }
            (_, None) => replica_created(draft, from, key_id),
        };
    }
    // This Region requested the replica while it was the primary, and the replica was created after
    // another Region had become the primary.
    if refused.is_none()
        && &set.primary != from
        && set.replicas.get(from) != Some(&ReplicaStatus::Created)
    {
        add_reported_replica(draft, key_id, from);
    }
}

/// Adds a Region to the set that reports a new replica. Since format 6, the report alone is not
/// sufficient: a user must have requested the replica here before this primary was fenced.
fn add_reported_replica(draft: &mut Draft<'_>, key_id: KeyId, region: &Region) {
    let request = LostChangeKind::Replica(region.clone());
    let was_requested =
        || draft.state.lost_changes().any(|lost| lost.key_id == key_id && lost.what == request);
    if !draft.state.has_rules_of_format_6() || was_requested() {
        fencing::member_unknown(draft, key_id, region, 0);
    }
}

/// Does the same as [`replica_answered`] for messages without an epoch. They are used before the
/// first forced failover and answer the newest request.
pub(crate) fn on_first_epoch_answer(
    draft: &mut Draft<'_>,
    from: &Region,
    key_id: KeyId,
    refused: Option<ErrorCode>,
) {
    let Some(set) = draft.state.key(key_id).and_then(|key| key.multi_region.as_ref()) else {
        return;
    };
    let is_first_generation = Epoch(set.epoch).generation() == 0;
    let epoch = if is_first_generation { set.epoch } else { FIRST_EPOCH };
    replica_answered(draft, from, &ReplicaAnswer { key_id, epoch, version: set.version, refused });
}

/// Creates the replica of a key with imported material. It accepts only the material of its
/// primary.
pub(crate) fn create_imported_replica(
    draft: &mut Draft<'_>,
    from: &Region,
    replica: &NewReplica,
    versions: &[ImportedVersion],
) {
    if !create_replica(draft, from, replica, versions) {
        return;
    }
    let key_id = replica.membership.key_id;
    for ImportedVersion { material_id, rotation } in versions.iter().copied() {
        draft.put(Row::Version(Arc::new(VersionRecord {
            key_id,
            material_id,
            rotation,
            import: None,
        })));
    }
}

/// Creates the replica that the primary in `from` requests, or sends the reason of a refusal.
/// Returns whether the replica was created.
///
/// A promoted primary may request a replica that the lost primary has requested as well. If that
/// replica exists, it joins the set.
pub(crate) fn create_replica(
    draft: &mut Draft<'_>,
    from: &Region,
    replica: &NewReplica,
    versions: &[ImportedVersion],
) -> bool {
    let key_id = replica.membership.key_id;
    if draft.state.key(key_id).is_some() && Epoch(replica.membership.epoch).generation() > 0 {
        join_set(draft, from, replica, versions);
        return false;
    }
    let refusal = match draft.state.key(key_id) {
        Some(_) => Some(ErrorCode::AlreadyExists),
        None if draft.state.is_key_quota_reached(replica.account) => Some(ErrorCode::LimitExceeded),
        None => None,
    };
    if let Some(code) = refusal {
        answer(draft, from, &replica.membership, Some(code));
        return false;
    }
    if let Some(policy) = &replica.policy {
        draft.put(Row::Policy(Arc::new(PolicyRecord { key_id, policy: policy.as_str().into() })));
    }
    draft.put_tags(key_id, replica.tags.clone());
    // After the switch, the rotation settings that follow this request are skipped. So the copy
    // must rank just below the one that was sent.
    let position = replica.membership.version;
    let set = MultiRegion {
        missing_materials: replica.materials.iter().copied().collect(),
        version: if draft.state.has_set_records() {
            position.saturating_sub(1).max(1)
        } else {
            position
        },
        ..MultiRegion::from(&replica.membership)
    };
    let waits_for_import = replica.origin == OriginType::External && replica.materials.is_empty();
    draft.put_key(KeyRecord {
        key_id,
        account: replica.account,
        created_at: replica.created_at,
        description: replica.description.clone(),
        spec: replica.spec,
        usage: replica.usage,
        origin: replica.origin,
        state: if waits_for_import { KeyState::PendingImport } else { KeyState::Creating },
        deletion: None,
        current_material: replica.current_material,
        multi_region: Some(set),
    });
    let here = draft.state.region().clone();
    draft.send(&here, Message::KeyReplicated { account: replica.account, key_id });
    answer(draft, from, &replica.membership, None);
    true
}

/// Stores a version of the material. When the last missing version arrives, the replica becomes
/// usable.
pub(crate) fn install_material(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &MaterialReference,
    sealed: &SealedMaterial,
) {
    // the key was deleted
    let Some(key) = draft.state.key(reference.key_id) else { return };
    let Some(set) = &key.multi_region else { return };
    let is_pending = shared_rotation::is_pending(draft.state, reference);
    let is_by_primary = &set.primary == from && set.epoch == reference.epoch;
    if is_pending && is_by_primary {
        shared_rotation::install_pending(draft, from, reference, sealed);
    }
    // A former primary may still be sending versions that it announced while it was the primary.
    let is_older = (reference.epoch, from) < (set.epoch, &set.primary);
    let is_former = |region: &Region| region != &set.primary || draft.state.has_rules_of_format_6();
    let is_by_former = set.regions().any(|region| region == from && is_former(region)) && is_older;
    let is_missing = set.missing_materials.contains(&reference.material_id);
    if !is_missing && !is_pending && fills_gap(draft.state, key, set, from, reference) {
        return fill_gap(draft, key, set, from, reference, sealed);
    }
    if !is_missing || !(is_by_primary || is_by_former) {
        return; // not missing, or not from a primary
    }
    if !(is_pending && is_by_primary) {
        draft.put_material(
            reference.key_id,
            &NewMaterial { id: reference.material_id, sealed: sealed.clone() },
        );
    }
    let mut changed = set.clone();
    changed.missing_materials.remove(&reference.material_id);
    let complete = changed.missing_materials.is_empty() && key.state == KeyState::Creating;
    let state = if complete { KeyState::Enabled } else { key.state };
    draft.put_key(KeyRecord { state, multi_region: Some(changed), ..KeyRecord::clone(key) });
}

/// Returns whether an arriving version was current before and its material is missing here. It is
/// sent by the primary, or by a former primary to the current one.
fn fills_gap(
    state: &RegionState,
    key: &KeyRecord,
    set: &MultiRegion,
    from: &Region,
    reference: &MaterialReference,
) -> bool {
    let key_id = reference.key_id;
    let material_id = reference.material_id;
    let is_rotated =
        state.version(key_id, material_id).is_some_and(|version| version.rotation.is_some());
    let was_current = is_rotated || key.current_material == Some(material_id);
    let is_gap = was_current
        && key.origin == OriginType::AwsKms
        && state.material(key_id, material_id).is_none();
    let is_to_primary = &set.primary == state.region() && set.replicas.contains_key(from);
    is_gap && set.epoch == reference.epoch && (&set.primary == from || is_to_primary)
}

/// Stores such a version. The primary forwards it to every other replica.
fn fill_gap(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    from: &Region,
    reference: &MaterialReference,
    sealed: &SealedMaterial,
) {
    draft.put_material(
        key.key_id,
        &NewMaterial { id: reference.material_id, sealed: sealed.clone() },
    );
    if &set.primary == draft.state.region() {
        for region in set.replicas.keys().filter(|region| *region != from) {
            draft.send(region, Message::TransferMaterial(*reference));
        }
    }
}

/// Records that the replica in `from` exists, and announces it to every Region of the set.
pub(crate) fn replica_created(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id) else { return };
    change_membership(draft, key, None, |set| {
        let status =
            set.replicas.get_mut(from).filter(|status| **status == ReplicaStatus::Reserved);
        status.map(|status| *status = ReplicaStatus::Created).is_some()
    });
}

/// Records that the replica in `from` was deleted in `epoch`. Reports of an earlier epoch are
/// ignored, because each Region answers the announcement of a new primary. A reserved replica is
/// not changed: it was requested again, and its Region will answer that request.
pub(crate) fn replica_missing(draft: &mut Draft<'_>, from: &Region, key_id: KeyId, epoch: u64) {
    let set = draft.state.key(key_id).and_then(|key| key.multi_region.as_ref());
    if set.is_some_and(|set| {
        set.epoch == epoch && set.replicas.get(from) == Some(&ReplicaStatus::Created)
    }) {
        remove_replica(draft, from, key_id);
    }
}

/// Cancels a deletion that waits for the replica in `region`, which is gone although nobody has
/// deleted it. Its ciphertexts now depend on the primary, so the owner has to decide again.
pub(crate) fn replica_lost(draft: &mut Draft<'_>, region: &Region, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id) else { return };
    let is_member = key.multi_region.iter().any(|set| set.replicas.contains_key(region));
    if is_member && key.state == KeyState::PendingReplicaDeletion {
        let kept = give_up_deletion(draft, key);
        draft.put_key(kept);
    }
}

/// Removes the replica of a Region that leaves the cluster; see [`replica_lost`].
pub(crate) fn remove_lost_replica(draft: &mut Draft<'_>, region: &Region, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id) else { return };
    if key.state == KeyState::PendingReplicaDeletion && draft.state.format() >= OWNERSHIP_FORMAT {
        let kept = give_up_deletion(draft, key);
        remove_member(draft, &kept, region);
    } else {
        remove_member(draft, key, region);
    }
}

/// Records that the replica in `from` was deleted or never created, and announces this to every
/// Region of the set.
fn remove_replica(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    if let Some(key) = draft.state.key(key_id) {
        remove_member(draft, key, from);
    }
}

fn remove_member(draft: &mut Draft<'_>, key: &KeyRecord, region: &Region) {
    rejoining::announce_to_outsiders(draft, region, key.key_id);
    change_membership(draft, key, Some(region), |set| set.replicas.remove(region).is_some());
}

/// Changes the membership if the primary is in this Region. `change` returns whether anything
/// changed. A pending rotation no longer waits for the Region `removed`.
fn change_membership(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    removed: Option<&Region>,
    change: impl FnOnce(&mut MultiRegion) -> bool,
) {
    let here = draft.state.region();
    let Some(mut set) = key.multi_region.clone().filter(|set| &set.primary == here) else { return };
    if !change(&mut set) {
        return;
    }
    super::count_change(draft.state, &mut set);
    for region in set.replicas.keys() {
        draft.send(region, Message::SetMembership(membership(key.key_id, &set)));
    }
    let is_last_removed = key.state == KeyState::PendingReplicaDeletion && set.replicas.is_empty();
    let mut changed = KeyRecord { multi_region: Some(set), ..KeyRecord::clone(key) };
    shared_rotation::record_synchronized(draft, &changed);
    if let Some(removed) = removed {
        changed = shared_rotation::stop_waiting_for(draft, &changed, removed);
    }
    match changed.deletion.filter(|_| is_last_removed) {
        Some(deletion) => draft.put_key(start_window(draft, &changed, deletion.window_days)),
        None => draft.put_key(changed),
    };
}

/// Applies the membership that the primary announces, if it is newer than the known one.
///
/// A promoted primary first announces itself. A key that has not received that announcement was
/// created later, for a primary that was already lost. It has only the material of the lost
/// primary, so it does not belong to the set before it is asked to join.
pub(crate) fn set_membership(draft: &mut Draft<'_>, from: &Region, announced: &Membership) {
    let key = draft
        .state
        .key(announced.key_id)
        .filter(|key| is_accepted(draft.state, key, from, announced));
    let Some(key) = key else { return };
    let is_unannounced = |set: &MultiRegion| {
        let is_known = (set.epoch, &set.primary) == (announced.epoch, &announced.primary);
        let is_promoted = &announced.primary == from && Epoch(announced.epoch).generation() > 0;
        is_promoted && !is_known && announced.is_newer_than(set)
    };
    if draft.state.has_rules_of_format_5() && key.multi_region.as_ref().is_some_and(is_unannounced)
    {
        let region = draft.state.region().clone();
        return draft.send(from, Message::MemberUnknown { key_id: key.key_id, region, hops: 0 });
    }
    primary::follow_announcement(draft, from, key, announced);
}

/// Tells the primary that this replica is being deleted.
pub(crate) fn report_deletion(draft: &mut Draft<'_>, key: &KeyRecord) {
    let (key_id, here) = (key.key_id, draft.state.region());
    if let Some(set) = key.multi_region.as_ref().filter(|set| set.primary != *here) {
        let primary = set.primary.clone();
        let epoch = set.epoch;
        // `ReplicaDeleted` contains no epoch and refers to the first one. In a later epoch, it
        // could arrive after the primary has changed and changed back.
        let message = if epoch == FIRST_EPOCH {
            Message::ReplicaDeleted(key_id)
        } else {
            Message::ReplicaMissing { key_id, epoch }
        };
        draft.send(&primary, message);
    }
}
