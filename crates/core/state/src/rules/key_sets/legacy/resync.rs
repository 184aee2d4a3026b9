//! Sends everything about one key again.

use std::collections::BTreeSet;

use meridian_model::{KeyMaterialId, KeyState, OriginType, Region};

use crate::draft::Draft;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus, created};
use crate::records::messages::{HandOver, Holdings, Message, SharedRotation, membership};
use crate::rules::deletion;
use crate::rules::key_sets::legacy::fencing::is_rotatable;
use crate::rules::key_sets::legacy::membership::{answer, ask_to_join, send_materials};
use crate::rules::key_sets::legacy::primary::exchange;
use crate::rules::key_sets::legacy::rejoining;
use crate::rules::key_sets::legacy::shared_rotation::{confirm, join, shared_rotation};
use crate::tables::rotation::rotation_of;
use crate::tables::sums::named_versions;

/// Sends everything about one key that `to` needs.
///
/// A primary sends the membership, the rotation settings and the list of versions, so that the
/// replica can request the missing ones. It requests reserved replicas again. A former primary
/// repeats the offer of its role. A replica reports that it exists, and confirms the pending
/// version.
pub(crate) fn send_key(draft: &mut Draft<'_>, key: &KeyRecord, to: &Region) {
    let Some(set) = &key.multi_region else { return };
    if &set.primary == draft.state.region() {
        match set.replicas.get(to) {
            Some(ReplicaStatus::Reserved) => {
                ask_to_join(draft, key, to);
                join(draft, key, to);
            }
            Some(ReplicaStatus::Created) => send_key_as_primary(draft, key, set, to),
            None => rejoining::announce(draft, key, set, to),
        }
    } else if &set.primary == to {
        if key.state == KeyState::Updating {
            send_key_as_former_primary(draft, key, set, to);
            let membership = membership(key.key_id, set);
            // The requester of the change is not stored.
            draft.send(
                to,
                Message::HandOver(HandOver {
                    membership,
                    account: key.account,
                    request: Vec::new(),
                }),
            );
            return;
        }
        answer(draft, to, &membership(key.key_id, set), None);
        if let Some(pending) = draft.state.pending_version(key.key_id) {
            confirm(draft, key, pending);
        }
    } else if key.state == KeyState::Updating {
        rejoining::announce(draft, key, &before_hand_over(set, draft.state.region()), to);
    } else {
        // The role may be on its way to a Region that has sent its keys already.
        rejoining::announce(draft, key, set, to);
    }
}

/// Returns the set as it was before `former` offered its role.
fn before_hand_over(set: &MultiRegion, former: &Region) -> MultiRegion {
    let mut before = MultiRegion {
        epoch: set.epoch.saturating_sub(1),
        version: set.version.saturating_sub(1),
        ..set.clone()
    };
    exchange(&mut before, former, &set.primary);
    before
}

fn send_key_as_primary(draft: &mut Draft<'_>, key: &KeyRecord, set: &MultiRegion, to: &Region) {
    draft.send_signed_promotions(to, key.key_id, set.epoch);
    draft.send(to, Message::PrimaryChanged(membership(key.key_id, set)));
    if is_rotatable(key) {
        let shared = shared_rotation(draft.state, key, &rotation_of(draft.state, key.key_id), None);
        draft.send(to, Message::SetRotation(shared));
    }
    if key.origin != OriginType::External {
        let materials = draft.state.materials_of(key.key_id).map(|row| row.material_id).collect();
        draft
            .send(to, Message::Holds(Holdings { key_id: key.key_id, epoch: set.epoch, materials }));
    }
}

/// Sends the set and the rotation settings of the epoch before the hand-over, which the Region
/// needs before it can accept the role.
pub(super) fn send_key_as_former_primary(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    to: &Region,
) {
    let former = before_hand_over(set, draft.state.region());
    draft.send_signed_promotions(to, key.key_id, former.epoch);
    draft.send(to, Message::PrimaryChanged(membership(key.key_id, &former)));
    if is_rotatable(key) {
        let rotation = rotation_of(draft.state, key.key_id);
        let shared = shared_rotation(draft.state, key, &rotation, None);
        draft.send(to, Message::SetRotation(SharedRotation { epoch: former.epoch, ..shared }));
    }
}

/// Requests versions from the primary in `from` that it has and that are missing here.
pub(crate) fn holds(draft: &mut Draft<'_>, from: &Region, held: &Holdings) {
    let Some(key) = draft.state.key(held.key_id) else { return };
    let is_by_primary = |set: &&MultiRegion| &set.primary == from && set.epoch == held.epoch;
    let Some(set) = key.multi_region.as_ref().filter(is_by_primary) else { return };
    let is_lost = |id: &KeyMaterialId| !held.materials.contains(id);
    if set.missing_materials.iter().any(is_lost) && rejoining::is_abandoned(draft, key, from) {
        return deletion::delete(draft, key.key_id);
    }
    rejoining::give_up_materials(draft, key, from, is_lost);
    let named = named_versions(draft.state, key);
    let is_named = |id: &KeyMaterialId| named.contains(id) || set.missing_materials.contains(id);
    let is_here = |id: &KeyMaterialId| draft.state.material(key.key_id, *id).is_some();
    let materials: Vec<_> =
        held.materials.iter().copied().filter(|id| is_named(id) && !is_here(id)).collect();
    if key.origin == OriginType::External {
        return;
    }
    // Versions that were offered to a former primary and have not reached the current one.
    let unknown_there: Vec<_> =
        named.iter().copied().filter(|id| is_here(id) && !held.materials.contains(id)).collect();
    send_materials(draft, key, set.epoch, unknown_there, from);
    if !materials.is_empty() {
        draft.send(from, Message::Wants(Holdings { materials, ..held.clone() }));
    }
}

/// Sends the versions that a replica lacks, then the rotation settings, which it can apply now.
pub(crate) fn wants(draft: &mut Draft<'_>, from: &Region, wanted: &Holdings) {
    let Some(key) = draft.state.key(wanted.key_id).filter(|key| key.origin != OriginType::External)
    else {
        return;
    };
    let here = draft.state.region();
    let is_primary = |set: &&MultiRegion| &set.primary == here && set.epoch == wanted.epoch;
    let Some(set) = key.multi_region.as_ref().filter(is_primary) else { return };
    if !created(set).any(|region| region == from) {
        return;
    }
    let requested: BTreeSet<KeyMaterialId> = wanted.materials.iter().copied().collect();
    let held: Vec<_> = draft
        .state
        .materials_of(key.key_id)
        .map(|row| row.material_id)
        .filter(|id| requested.contains(id))
        .collect();
    if held.is_empty() {
        return;
    }
    send_materials(draft, key, set.epoch, held, from);
    if let Some(rotation) = draft.state.rotation(key.key_id) {
        let shared = shared_rotation(draft.state, key, rotation, None);
        draft.send(from, Message::SetRotation(shared));
    }
}
