//! Effects of a forced failover on the other Regions of a set.
//!
//! Every Region follows the new primary. A former primary becomes a replica and records each change
//! of shared properties that the new primary does not know: as a row for operators, and as an event
//! for the audit trail. It sends all material that was ever current to the new primary, so that
//! every Region can decrypt what was encrypted with it. Regions also report members of the set that
//! the new primary does not know.

use meridian_model::{
    KeyId, KeyMaterialId, KeySpec, KeyState, MultiRegionKeyType, OriginType, Region,
};

use crate::draft::Draft;
use crate::quotas::VERSIONS_FOUND;
use crate::records::epoch::Epoch;
use crate::records::keys::{
    AutomaticRotation, Deletion, KeyRecord, MultiRegion, ReplicaStatus, Rotated,
};
use crate::records::lost_changes::{LostChangeKind, PrimacyNote};
use crate::records::messages::{MaterialReference, Membership, Message, SharedRotation};
use crate::records::plans::PLAN_FORMAT;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::import::{state_after_updating, state_without_deletion};
use crate::rules::key_sets::legacy::membership::ask_to_join;
use crate::rules::key_sets::legacy::rejoining::follows_restore;
use crate::rules::key_sets::legacy::shared_rotation;
use crate::rules::key_sets::losses::record_lost_change;
use crate::rules::key_sets::sending::send_pending;
use crate::rules::rotation::put_version;
use crate::tables::rotation::rotation_of;

/// Returns the key after it has applied `announced`, which is newer. The key is not stored yet.
///
/// After a forced failover, each Region reports the members that it knows and the primary does not,
/// and a former primary is fenced.
pub(crate) fn follow(draft: &mut Draft<'_>, key: &KeyRecord, announced: &Membership) -> KeyRecord {
    let Some(set) = &key.multi_region else { return key.clone() };
    let missing_materials = set.missing_materials.clone();
    let multi_region = Some(MultiRegion { missing_materials, ..MultiRegion::from(announced) });
    let followed = KeyRecord { multi_region, ..key.clone() };
    draft.forget_role(key.key_id);
    // A primary that has not handed over its role has lost it by force.
    let is_forced = announced.is_forced_over(set) || &set.primary == draft.state.region();
    // After a forced failover, a primary may not know the replicas that a lost primary had
    // requested, and may remove them by mistake. So each Region reports missing members. If a
    // replica was really deleted, its Region answers that.
    if !is_forced && Epoch(announced.epoch).generation() == 0 {
        return followed;
    }
    // A reserved replica may not know the new primary as a member, and may have asked this Region
    // about it too early. So the former primary has it asked to join again.
    let was_primary = &set.primary == draft.state.region() || key.state == KeyState::Updating;
    let doubts_reserved = was_primary && draft.state.format() >= PLAN_FORMAT;
    let is_known = |region: &Region| match announced.replicas.get(region) {
        Some(ReplicaStatus::Created) => true,
        Some(ReplicaStatus::Reserved) => !doubts_reserved,
        None => &announced.primary == region,
    };
    for region in set.regions().filter(|region| !is_known(region)) {
        let key_id = key.key_id;
        let region = region.clone();
        draft.send(&announced.primary, Message::MemberUnknown { key_id, region, hops: 0 });
    }
    if is_forced {
        return step_down(draft, key, set, followed);
    }
    // The new primary may have accepted the role from another Region that was promoted at the same
    // time, and not from this one.
    if key.state == KeyState::Updating && draft.state.has_rules_of_format_5() {
        compare_next_rotation(draft, key, set);
    }
    followed
}

/// Records the unfinished changes of a fenced primary. `followed` is the key after the change of
/// the primary.
fn step_down(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    mut followed: KeyRecord,
) -> KeyRecord {
    let here = draft.state.region().clone();
    let was_primary = set.role(&here) == MultiRegionKeyType::Primary;
    if key.state == KeyState::Updating {
        record_lost_change(draft, key, LostChangeKind::HandOver(set.primary.clone()));
        followed.state = state_after_updating(draft.state, key);
    } else if !was_primary {
        return followed;
    }
    if let (KeyState::PendingReplicaDeletion, Some(Deletion { window_days, .. })) =
        (key.state, key.deletion)
    {
        record_lost_change(draft, key, LostChangeKind::Deletion(window_days));
        followed.state = state_without_deletion(draft.state, key);
        followed.deletion = None;
    }
    let is_known = |region: &Region| {
        followed.multi_region.as_ref().is_some_and(|set| set.regions().any(|known| known == region))
    };
    let unknown = set
        .replicas
        .iter()
        .filter(|(region, status)| **status == ReplicaStatus::Reserved && !is_known(region));
    for (region, _) in unknown {
        record_lost_change(draft, key, LostChangeKind::Replica(region.clone()));
    }
    compare_next_rotation(draft, key, set);
    followed
}

/// Makes a note to compare the rotation settings of this Region in `set` with the next ones that
/// the new primary sends.
fn compare_next_rotation(draft: &mut Draft<'_>, key: &KeyRecord, set: &MultiRegion) {
    // Settings of a restored Region differ because they are old, not because they were lost.
    if is_rotatable(key) && !draft.state.may_be_outdated(key.key_id) {
        let note = draft.state.primacy_note(key.key_id);
        draft.put_note(PrimacyNote { fenced: Some(set.epoch), ..note });
    }
}

/// Returns whether a primary always sends rotation settings of the key after a forced failover.
pub(crate) fn is_rotatable(key: &KeyRecord) -> bool {
    key.spec == KeySpec::SymmetricDefault
}

/// Compares the changes of a fenced primary with the rotation settings of the new one, and sends
/// the versions that the new one does not know.
pub(crate) fn compare_rotation(draft: &mut Draft<'_>, key: &KeyRecord, shared: &SharedRotation) {
    let note = draft.state.primacy_note(key.key_id);
    let is_fenced = note.fenced.is_some();
    let here = rotation_of(draft.state, key.key_id);
    let is_generated = key.origin == OriginType::AwsKms;
    let is_pending = |id: KeyMaterialId| {
        shared.pending.as_ref().is_some_and(|pending| pending.material_id == id)
    };
    let is_known = |id: KeyMaterialId| {
        shared.versions.contains_key(&id) || shared.current_material == Some(id)
    };
    // Generated material that is pending at the new primary becomes current without a further
    // request. A rotation to imported material has to be requested again.
    let unknown: Vec<(KeyMaterialId, Rotated)> = draft
        .state
        .versions_of(key.key_id)
        .filter(|version| {
            !(is_known(version.material_id) || is_generated && is_pending(version.material_id))
        })
        .filter_map(|version| Some((version.material_id, version.rotation?)))
        .collect();
    for (material_id, rotated) in unknown {
        if is_fenced {
            record_lost_change(draft, key, LostChangeKind::Rotation(material_id));
        }
        if is_generated {
            offer_version(draft, key, material_id, rotated, shared.epoch);
        }
    }
    if !is_fenced {
        return;
    }
    let pending = here.pending.map(|pending| pending.material_id);
    if let Some(material_id) = pending.filter(|id| !is_known(*id) && !is_pending(*id)) {
        record_lost_change(draft, key, LostChangeKind::PendingRotation(material_id));
    }
    let period =
        |automatic: Option<AutomaticRotation>| automatic.map(|automatic| automatic.period_days);
    if period(here.automatic) != period(shared.automatic) {
        record_lost_change(draft, key, LostChangeKind::AutomaticRotation(period(here.automatic)));
    }
    draft.put_note(PrimacyNote { fenced: None, ..note });
}

/// Sends a version that was current before to the primary, if it is here.
fn offer_version(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    material_id: KeyMaterialId,
    rotated: Rotated,
    epoch: u64,
) {
    let Some(set) = key
        .multi_region
        .as_ref()
        .filter(|_| draft.state.material(key.key_id, material_id).is_some())
    else {
        return;
    };
    let reference =
        MaterialReference { account: key.account, key_id: key.key_id, material_id, epoch };
    let primary = set.primary.clone();
    draft.send(&primary, Message::VersionFound { reference, rotated });
    draft.send(&primary, Message::TransferMaterial(reference));
}

/// Records a version that a former primary has used. Its material follows and is forwarded to every
/// replica.
pub(crate) fn version_found(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &MaterialReference,
    rotated: Rotated,
) {
    let Some(key) =
        draft.state.key(reference.key_id).filter(|key| key.origin == OriginType::AwsKms)
    else {
        return;
    };
    let Some(set) = &key.multi_region else { return };
    let is_primary = &set.primary == draft.state.region() && set.epoch == reference.epoch;
    let is_member = set.replicas.get(from) == Some(&ReplicaStatus::Created)
        && (Epoch(set.epoch).generation() > 0 || follows_restore(draft, from));
    let has_room = draft.state.versions_of(key.key_id).count() < VERSIONS_FOUND;
    let known =
        draft.state.version(key.key_id, reference.material_id).and_then(|version| version.rotation);
    let is_pending = draft.state.pending_version(key.key_id) == Some(reference.material_id);
    if !is_primary || !is_member || !has_room || known.is_some() || is_pending {
        return;
    }
    put_version(draft, key.key_id, reference.material_id, rotated);
    let rotation = rotation_of(draft.state, key.key_id);
    shared_rotation::share(draft, key, &rotation, Some((reference.material_id, rotated)));
    if draft.state.material(key.key_id, reference.material_id).is_some() {
        send_pending(draft, key, reference.material_id);
    }
}

/// Asks the replica in `region` to join the set. If the primary is in another Region, forwards the
/// report to it.
pub(crate) fn member_unknown(draft: &mut Draft<'_>, key_id: KeyId, region: &Region, hops: u8) {
    let Some(key) = draft.state.key(key_id) else {
        return report_member_to_all(draft, key_id, region, hops);
    };
    let Some(set) = &key.multi_region else { return };
    // Before the first forced failover, the primary knows every member, and reports are ignored.
    if Epoch(set.epoch).generation() == 0 || !draft.state.is_region(region) {
        return;
    }
    let here = draft.state.region();
    if &set.primary != here {
        if hops < HOPS_MAX {
            let message = Message::MemberUnknown { key_id, region: region.clone(), hops: hops + 1 };
            draft.send(&set.primary, message);
        }
        return;
    }
    match set.replicas.get(region) {
        _ if region == here => {}
        Some(ReplicaStatus::Created) => {}
        // Its refusal may be on the way, sent before the replica was created.
        Some(ReplicaStatus::Reserved) => {
            ask_to_join(draft, key, region);
            // It may have ignored the settings, as it did not know this Region as a member.
            if draft.state.format() >= PLAN_FORMAT {
                shared_rotation::join(draft, key, region);
            }
        }
        None => add_member(draft, key, set, region),
    }
}

/// Reserves a replica in `region` for the primary `key`, and asks it to join the set.
pub(crate) fn add_member(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    region: &Region,
) {
    let mut extended = set.clone();
    extended.replicas.insert(region.clone(), ReplicaStatus::Reserved);
    super::count_change(draft.state, &mut extended);
    let mut changed = KeyRecord { multi_region: Some(extended), ..key.clone() };
    // A primary is deleted only after its replicas.
    if let (KeyState::PendingDeletion, Some(deletion)) = (key.state, key.deletion) {
        changed.state = KeyState::PendingReplicaDeletion;
        changed.deletion = Some(Deletion { due: None, ..deletion });
    }
    ask_to_join(draft, &changed, region);
    shared_rotation::join(draft, &changed, region);
    draft.put_key(changed);
}

/// Maximum number of times that former primaries forward a report about a member.
const HOPS_MAX: u8 = 8;

/// Reports with this number of hops or more were already sent to all Regions.
const HOPS_OF_BROADCAST: u8 = 4;

/// Sends the report about a member to every Region. This Region was the primary until its key was
/// deleted, so it does not know the current one.
fn report_member_to_all(draft: &mut Draft<'_>, key_id: KeyId, region: &Region, hops: u8) {
    let Some(known) =
        draft.state.identities().regions().filter(|_| draft.state.has_rules_of_format_5())
    else {
        return;
    };
    if hops >= HOPS_OF_BROADCAST || !known.regions.contains(region) {
        return;
    }
    for to in known.regions.iter().filter(|to| *to != draft.state.region() && *to != region) {
        draft.send(
            to,
            Message::MemberUnknown { key_id, region: region.clone(), hops: HOPS_OF_BROADCAST },
        );
    }
}

impl Draft<'_> {
    /// Stores the notes about a key, or deletes them if they are empty.
    pub(crate) fn put_note(&mut self, note: PrimacyNote) {
        if note == PrimacyNote::empty(note.key_id) {
            self.changes.push(Change::Delete(RowId::PrimacyNote(note.key_id)));
        } else {
            self.put(Row::PrimacyNote(note));
        }
    }
}
