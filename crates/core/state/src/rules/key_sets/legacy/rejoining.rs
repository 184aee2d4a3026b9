//! Keys that their sets do not know any more after a restore.
//!
//! A primary removes a replica that is missing in a restored Region. A second restore, from a newer
//! backup, brings the key back, perhaps as a primary. And a restored primary lacks its newer
//! replicas. So after a restore, a primary also announces itself to Regions without a replica. A
//! key there follows the higher epoch, and asks to rejoin.
//!
//! Always true: a Region becomes a member in this way only if one of the two was restored, and if
//! it proves to have material of the key. The link checks the proof.

use meridian_model::{KeyId, KeyMaterialId, KeyState, Region};

use crate::draft::Draft;
use crate::records::keys::{KeyRecord, MultiRegion};
use crate::records::messages::{MaterialReference, Membership, Message, membership};
use crate::records::plans::PLAN_FORMAT;
use crate::records::promotion::{Dispute, DisputeKind};
use crate::records::rows::{Change, Row};
use crate::rules::deletion;
use crate::rules::key_sets::legacy::fencing::add_member;
use crate::rules::key_sets::legacy::signed_promotions::report_current_primary;

/// Requests that one command repeats.
const REQUESTS_MAX: usize = 1_000;

/// Returns whether this Region or `other` was restored.
pub(crate) fn follows_restore(draft: &Draft<'_>, other: &Region) -> bool {
    draft.state.has_safeguards()
        && (draft.has_admitted(other) || draft.state.last_restore().is_some())
}

/// Returns whether `key` is a replica that has never been usable, and that a restore has left
/// without the rest of its material. Users can request it again once it is deleted.
pub(crate) fn is_abandoned(draft: &Draft<'_>, key: &KeyRecord, primary: &Region) -> bool {
    key.state == KeyState::Creating && follows_restore(draft, primary)
}

/// Returns whether the primary of `key` announces other members within the same epoch, with a
/// version that is not higher. A restore has set its versions back.
pub(crate) fn is_correction(
    draft: &Draft<'_>,
    key: &KeyRecord,
    from: &Region,
    announced: &Membership,
) -> bool {
    let is_same_primary = |set: &MultiRegion| {
        (set.epoch, &set.primary) == (announced.epoch, from) && announced.version <= set.version
    };
    &announced.primary == from
        && key.multi_region.as_ref().is_some_and(is_same_primary)
        && follows_restore(draft, from)
}

/// Announces the set to a Region that hears of it in no other way, if a restore may have separated
/// their keys.
pub(crate) fn announce(draft: &mut Draft<'_>, key: &KeyRecord, set: &MultiRegion, to: &Region) {
    if follows_restore(draft, to) {
        draft.send_signed_promotions(to, key.key_id, set.epoch);
        draft.send(to, Message::PrimaryChanged(membership(key.key_id, set)));
    }
}

/// Announces a set whose replica the restored Region `from` has lost. That replica may have been
/// the only link to keys in other Regions.
pub(crate) fn announce_to_outsiders(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    let state = draft.state;
    let set = state.key(key_id).and_then(|key| key.multi_region.as_ref());
    let loses_replica =
        |set: &&MultiRegion| &set.primary == state.region() && set.replicas.contains_key(from);
    let Some(set) = set.filter(loses_replica).filter(|_| follows_restore(draft, from)) else {
        return;
    };
    for region in state.other_regions().filter(|region| !set.replicas.contains_key(*region)) {
        draft.send_signed_promotions(region, key_id, set.epoch);
        draft.send(region, Message::PrimaryChanged(membership(key_id, set)));
    }
}

/// Records that `primary` does not know the key, unless its owner wants it deleted. After a
/// restore, asks to make it a replica.
pub(crate) fn request(draft: &mut Draft<'_>, key: &KeyRecord, primary: &Region) {
    let state = draft.state;
    let is_wanted = key.state != KeyState::PendingDeletion && primary != state.region();
    if !is_wanted || !state.has_safeguards() {
        return;
    }
    let epoch = key.multi_region.as_ref().map_or(0, |set| set.epoch);
    let kind = DisputeKind::UnknownReplica;
    // A primary that has just refused the claim is not a replica.
    let key_id = key.key_id;
    let is_refusal =
        |it: &Change| matches!(it, Change::Put(Row::Dispute(of)) if of.key_id == key_id);
    if !draft.changes.iter().any(is_refusal) {
        draft.put(Row::Dispute(Dispute { key_id, region: primary.clone(), epoch, kind }));
    }
    if !follows_restore(draft, primary) {
        return;
    }
    // The oldest version is the one that a primary is most likely to have.
    let became_current = |id| {
        let rotation = state.version(key.key_id, id).and_then(|version| version.rotation);
        (state.pending_version(key.key_id) == Some(id), rotation.map(|rotated| rotated.at))
    };
    let versions = state.materials_of(key.key_id).map(|row| row.material_id);
    let Some(material_id) = versions.min_by_key(|id| became_current(*id)) else { return };

    let reference =
        MaterialReference { account: key.account, key_id: key.key_id, material_id, epoch };
    draft.send(primary, Message::Rejoin { reference, proof: Vec::new() });
}

/// Asks `other` about the disputes with it, and repeats requests that it has not answered, for
/// example during a hand-over.
pub(crate) fn repeat_requests(draft: &mut Draft<'_>, other: &Region) {
    let state = draft.state;
    for dispute in state.disputes().filter(|it| &it.region == other).take(REQUESTS_MAX) {
        let is_outside = dispute.kind == DisputeKind::UnknownReplica;
        if let Some(key) = state.key(dispute.key_id).filter(|_| is_outside) {
            request(draft, key, other);
        }
        // A Region without the key cannot check a proof, but it answers this.
        draft.send(other, Message::WhoLeads(dispute.key_id));
    }
}

/// Ends the dispute about a claim of `from`, which has lost it in a restore.
fn forget_claim(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    let is_claim = |it: &Dispute| it.kind == DisputeKind::SecondPrimary && &it.region == from;
    if draft.state.dispute(key_id).is_some_and(is_claim) {
        draft.forget_dispute(key_id);
    }
}

/// Processes [`Message::Rejoin`].
pub(crate) fn receive(draft: &mut Draft<'_>, from: &Region, reference: &MaterialReference) {
    let state = draft.state;
    let Some(key) = state.key(reference.key_id).filter(|_| follows_restore(draft, from)) else {
        return;
    };
    let Some(set) = &key.multi_region else { return };
    if &set.primary != state.region() {
        report_current_primary(draft, from, key.key_id);
    } else if !set.replicas.contains_key(from) {
        add_member(draft, key, set, from);
    }
}

/// Tells a Region that takes this one for the primary of a key that the key is not here.
pub(crate) fn report_missing(draft: &mut Draft<'_>, to: &Region, key_id: KeyId) {
    if draft.state.has_safeguards() && draft.state.key(key_id).is_none() {
        draft.send(to, Message::ReplicaMissing { key_id, epoch: 0 });
    }
}

/// Records that a key has no primary, if `from` should have it, but has no key or an older one.
pub(crate) fn note_missing(draft: &mut Draft<'_>, from: &Region, key_id: KeyId) {
    let Some(key) = draft.state.key(key_id).filter(|_| draft.state.has_safeguards()) else {
        return;
    };
    forget_claim(draft, from, key_id);
    let Some(set) = key.multi_region.as_ref().filter(|set| &set.primary == from) else { return };
    if is_abandoned(draft, key, from) {
        return deletion::delete(draft, key_id);
    }
    give_up_materials(draft, key, from, |_| true);
    let kind = DisputeKind::MissingPrimary;
    draft.put(Row::Dispute(Dispute { key_id, region: from.clone(), epoch: set.epoch, kind }));
}

/// Ends the wait for versions that a restore has taken from `primary`. They will never arrive, and
/// would keep the key from being promoted.
pub(crate) fn give_up_materials(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    primary: &Region,
    is_lost: impl Fn(&KeyMaterialId) -> bool,
) {
    let waits_in_vain = |set: &&MultiRegion| {
        set.missing_materials.iter().any(&is_lost) && follows_restore(draft, primary)
    };
    if let Some(mut set) = key.multi_region.as_ref().filter(waits_in_vain).cloned() {
        set.missing_materials.retain(|id| !is_lost(id));
        draft.put_key(KeyRecord { multi_region: Some(set), ..KeyRecord::clone(key) });
    }
}

/// Returns whether the primary of `key` names an earlier epoch, because a restore has set it back.
pub(crate) fn is_set_back(
    draft: &Draft<'_>,
    key: &KeyRecord,
    from: &Region,
    announced: &Membership,
) -> bool {
    let is_ahead = |set: &MultiRegion| &set.primary == from && announced.epoch < set.epoch;
    key.state != KeyState::Updating
        && key.multi_region.as_ref().is_some_and(is_ahead)
        && follows_restore(draft, from)
}

/// Ends the dispute about `key` if its primary confirms the set, with this Region as a member, or
/// if its rival no longer makes a newer claim.
pub(crate) fn settle(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    from: &Region,
    announced: &Membership,
) {
    let is_known = |set: &MultiRegion| (set.epoch, &set.primary) == (announced.epoch, from);
    if &announced.primary == from
        && announced.replicas.contains_key(draft.state.region())
        && key.multi_region.as_ref().is_some_and(is_known)
    {
        draft.forget_dispute(key.key_id);
    }
    if !key.multi_region.iter().any(|set| announced.is_newer_than(set)) {
        forget_claim(draft, from, key.key_id);
    }
}

/// Answers the older claim of a primary that `key` does not know, but that knows `key`.
pub(crate) fn correct_outsider(draft: &mut Draft<'_>, key: &KeyRecord, claim: &Membership) {
    let here = draft.state.region();
    let is_outdated = |set: &&MultiRegion| {
        &set.primary == here && claim.epoch < set.epoch && claim.replicas.contains_key(here)
    };
    if let Some(set) = key.multi_region.as_ref().filter(is_outdated) {
        announce(draft, key, set, &claim.primary);
    }
}

/// Records a newer claim that the primary `key` has not accepted. A replica records only a claim of
/// its own primary, which has got the role back after a promotion that the replica has missed.
pub(crate) fn note_second_primary(draft: &mut Draft<'_>, key: &KeyRecord, claim: &Membership) {
    let here = draft.state.region();
    let is_contested = |set: &&MultiRegion| {
        let has_returned = set.primary == claim.primary && draft.state.format() >= PLAN_FORMAT;
        (&set.primary == here || has_returned) && &claim.primary != here && claim.is_newer_than(set)
    };
    let set = key.multi_region.as_ref().filter(is_contested);
    let Some(set) = set.filter(|_| draft.state.has_safeguards()) else { return };
    let kind = DisputeKind::SecondPrimary;
    let region = claim.primary.clone();
    draft.put(Row::Dispute(Dispute { key_id: key.key_id, region, epoch: claim.epoch, kind }));
    if set.regions().all(|member| *member != claim.primary) {
        // Its claim counts once it has proved to be a member.
        announce(draft, key, set, &claim.primary);
    }
}
