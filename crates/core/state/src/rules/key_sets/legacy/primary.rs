//! Planned change of the primary of a multi-Region set: the old primary hands over its role, and
//! takes it back only after a refusal.
//!
//! The old primary commits to the next epoch with the other Region as its primary. From then on it
//! is a replica, in the state `Updating`. The other Region becomes the primary only by applying the
//! hand-over. It announces this to all Regions, which ends `Updating`. If it cannot become the
//! primary, it refuses, and the old primary takes the next epoch itself.
//!
//! Always true: an epoch has at most one primary, and no Region acts as the primary while another
//! one may.

use std::sync::Arc;

use meridian_model::{KeyId, KeyState, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::command::UpdatePrimaryRegion;
use crate::records::epoch::Epoch;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus, created};
use crate::records::lost_changes::PrimacyNote;
use crate::records::messages::{HandOver, Membership, Message, NewPrimary, membership};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::plans::PLAN_FORMAT;
use crate::rules::deletion;
use crate::rules::import::state_after_updating;
use crate::rules::key_sets::legacy::fencing::{follow, member_unknown};
use crate::rules::key_sets::legacy::rejoining;
use crate::rules::key_sets::legacy::resync::send_key_as_former_primary;
use crate::rules::key_sets::legacy::shared_rotation::{
    is_complete, record_synchronized, take_over,
};
use crate::rules::key_sets::legacy::signed_promotions::{
    is_accepted, report_current_primary, request_current_primary, request_resync,
};
use crate::tables::region_state::RegionState;

/// Hands over the role of the primary to the replica in another Region.
pub(crate) fn update(
    draft: &mut Draft<'_>,
    key: &KeyRecord,
    set: &MultiRegion,
    update: &UpdatePrimaryRegion,
) -> CommandResult {
    let mut handed_over =
        MultiRegion { epoch: Epoch(set.epoch).next().0, version: set.version + 1, ..set.clone() };
    exchange(&mut handed_over, &update.region, draft.state.region());
    let hand_over = HandOver {
        membership: membership(key.key_id, &handed_over),
        account: key.account,
        request: update.request.clone(),
    };
    if draft.state.resync(&update.region).is_some() && draft.state.format() >= PLAN_FORMAT {
        // The page with this key may not have been sent yet.
        send_key_as_former_primary(draft, key, &handed_over, &update.region);
    }
    draft.send(&update.region, Message::HandOver(hand_over));
    let multi_region = Some(handed_over);
    draft.put_key(KeyRecord { state: KeyState::Updating, multi_region, ..KeyRecord::clone(key) })
}

/// Makes `new` the primary and `former` a replica.
pub(crate) fn exchange(set: &mut MultiRegion, new: &Region, former: &Region) {
    set.replicas.remove(new);
    set.replicas.insert(former.clone(), ReplicaStatus::Created);
    set.primary = new.clone();
}

/// Accepts the role of the primary from the former one in `from`, or refuses it.
pub(crate) fn accept_role(draft: &mut Draft<'_>, from: &Region, hand_over: &HandOver) {
    let offered = &hand_over.membership;
    let known = draft.state.key(offered.key_id);
    if known.is_some_and(|key| is_mutual_offer(key, from, offered)) {
        return draft
            .send(from, Message::HandOverRefused { key_id: offered.key_id, epoch: offered.epoch });
    }
    if let Some(set) =
        known.and_then(|key| key.multi_region.as_ref()).filter(|set| is_settled(set, offered))
    {
        return repeat_answer(draft, from, set, offered);
    }
    if known.is_some_and(|key| is_late(key, offered)) && draft.state.format() >= PLAN_FORMAT {
        // After a refusal, the sender would take back a role that has moved on.
        return report_current_primary(draft, from, offered.key_id);
    }
    let Some(key) = known.filter(|key| can_accept_role(draft.state, key, from, offered)) else {
        let set = known.and_then(|key| key.multi_region.as_ref());
        if set.is_some_and(|set| set.regions().any(|member| member == from)) {
            let note = draft.state.primacy_note(offered.key_id);
            draft.put_note(PrimacyNote { refused: note.refused.max(offered.epoch), ..note });
        }
        let refusal = Message::HandOverRefused { key_id: offered.key_id, epoch: offered.epoch };
        draft.send(from, refusal);
        if draft.state.lacks_versions_since_restore(offered.key_id) {
            // The primary ignores requests for versions while it offers its role.
            draft.send(from, Message::WhoLeads(offered.key_id));
        }
        return;
    };
    let set =
        MultiRegion { version: offered.version.saturating_add(1), ..MultiRegion::from(offered) };
    announce_role(draft, &KeyRecord { multi_region: Some(set), ..KeyRecord::clone(key) });
    let here = draft.state.region().clone();
    let event =
        NewPrimary { account: key.account, key_id: key.key_id, request: hand_over.request.clone() };
    draft.send(&here, Message::PrimaryUpdated(event));
}

/// Returns whether this Region and `from` have offered each other the same epoch. This happens only
/// if both were promoted at the same time. Both take back their offers, and then the names of the
/// Regions decide.
fn is_mutual_offer(key: &KeyRecord, from: &Region, offered: &Membership) -> bool {
    let is_same = |set: &MultiRegion| set.epoch == offered.epoch && &set.primary == from;
    key.state == KeyState::Updating
        && &offered.primary != from
        && key.multi_region.as_ref().is_some_and(is_same)
}

/// Returns whether the offer was already answered: it was accepted, or a later change followed.
/// Only this Region can take the offered epoch, so if the epoch is known here, the offer must not
/// be refused any more. After two forced failovers at the same time, the same epoch may exist
/// twice; then the names of the Regions decide.
fn is_settled(set: &MultiRegion, offered: &Membership) -> bool {
    let generation = |epoch| Epoch(epoch).generation();
    let is_known = (set.epoch, &set.primary) >= (offered.epoch, &offered.primary);
    generation(set.epoch) == generation(offered.epoch) && is_known
}

/// Returns whether a forced failover has followed the offer.
fn is_late(key: &KeyRecord, offered: &Membership) -> bool {
    let generation = Epoch(offered.epoch).generation();
    key.multi_region.as_ref().is_some_and(|set| Epoch(set.epoch).generation() > generation)
}

/// Repeats the announcement that this Region is the primary, if it still is. A later primary sends
/// its own announcement.
fn repeat_answer(draft: &mut Draft<'_>, from: &Region, set: &MultiRegion, offered: &Membership) {
    if &set.primary == draft.state.region() && set.replicas.contains_key(from) {
        draft.send(from, Message::PrimaryChanged(membership(offered.key_id, set)));
    }
}

/// Returns whether the key can become the primary: the former primary offers the role, and the key
/// is enabled and has every version.
fn can_accept_role(
    state: &RegionState,
    key: &KeyRecord,
    from: &Region,
    offered: &Membership,
) -> bool {
    let is_offered_by_primary = |set: &MultiRegion| {
        &set.primary == from && offered.is_newer_than(set) && &offered.primary == state.region()
    };
    let is_offered = key.multi_region.as_ref().is_some_and(is_offered_by_primary);
    let was_refused = state.primacy_note(key.key_id).refused >= offered.epoch;
    is_offered
        && is_accepted(state, key, from, offered)
        && !state.awaits_rotation_settings(key.key_id)
        && !was_refused
        && !state.may_be_outdated(key.key_id)
        && !state.lacks_versions_since_restore(key.key_id)
        && key.state == KeyState::Enabled
        && is_complete(state, key.key_id)
}

/// Stores `key` as the primary of its epoch, and sends every replica the membership, the rotation
/// settings and the pending version.
pub(crate) fn announce_role(draft: &mut Draft<'_>, key: &KeyRecord) {
    let Some(set) = &key.multi_region else { return };
    for region in created(set) {
        draft.send_signed_promotions(region, key.key_id, set.epoch);
        draft.send(region, Message::PrimaryChanged(membership(key.key_id, set)));
    }
    take_over(draft, key);
    draft.record_rotation_received(key.key_id);
    record_synchronized(draft, key);
    draft.put_key(key.clone());
}

/// Takes back the role that the other Region has refused, in a new epoch.
pub(crate) fn reclaim_role(draft: &mut Draft<'_>, from: &Region, key_id: KeyId, epoch: u64) {
    let Some(key) = draft.state.key(key_id).filter(|key| key.state == KeyState::Updating) else {
        return;
    };
    let is_refused = |set: &&MultiRegion| set.epoch == epoch && &set.primary == from;
    let Some(set) = key.multi_region.as_ref().filter(is_refused) else { return };
    let mut taken_back =
        MultiRegion { epoch: Epoch(epoch).next().0, version: set.version + 1, ..set.clone() };
    exchange(&mut taken_back, draft.state.region(), from);
    let multi_region = Some(taken_back);
    let state = state_after_updating(draft.state, key);
    announce_role(draft, &KeyRecord { state, multi_region, ..KeyRecord::clone(key) });
}

/// Applies the announcement of a new primary in `from`. If this Region has no key of the set any
/// more, it reports that.
///
/// This report is necessary because the deletion was reported to a former primary. It is sent at
/// most once per epoch, because only the first announcement of a new primary is answered like this.
pub(crate) fn on_primary_changed(draft: &mut Draft<'_>, from: &Region, announced: &Membership) {
    let Some(key) = draft.state.key(announced.key_id) else {
        draft.forget_signed_promotions(announced.key_id);
        let was_member = announced.replicas.contains_key(draft.state.region());
        if was_member && draft.state.awaits(from) && draft.state.format() >= OWNERSHIP_FORMAT {
            draft.send(from, Message::ReplicaLost(announced.key_id));
        }
        let answer = Message::ReplicaMissing { key_id: announced.key_id, epoch: announced.epoch };
        return draft.send(from, answer);
    };
    if rejoining::is_set_back(draft, key, from, announced) {
        return rejoining::note_missing(draft, from, key.key_id);
    }
    rejoining::settle(draft, key, from, announced);
    let is_outside = !announced.replicas.contains_key(draft.state.region());
    let is_new_primary = |set: &MultiRegion| {
        &announced.primary == from
            && announced.is_newer_than(set)
            && is_accepted(draft.state, key, from, announced)
    };
    let is_by_primary =
        key.multi_region.iter().any(|set| &set.primary == from || is_new_primary(set));
    if is_outside && is_by_primary && rejoining::is_abandoned(draft, key, from) {
        return deletion::delete(draft, key.key_id);
    }
    follow_announcement(draft, from, key, announced);
    let is_member = key.multi_region.iter().flat_map(MultiRegion::regions).any(|it| it == from);
    if is_outside && (is_member || is_accepted(draft.state, key, from, announced)) {
        rejoining::request(draft, key, &announced.primary);
    }
}

/// Applies an announced membership, if it is newer. If this Region has offered its role to the
/// announced primary, the announcement shows that the offer was accepted.
pub(crate) fn follow_announcement(
    draft: &mut Draft<'_>,
    from: &Region,
    key: &Arc<KeyRecord>,
    announced: &Membership,
) {
    let may_name_others = draft.state.has_rules_of_format_6();
    let may_announce = |set: &&MultiRegion| {
        &announced.primary == from
            || may_name_others
            || is_announced_by_replica(draft.state, set, from, announced)
    };
    let Some(set) = key.multi_region.as_ref().filter(may_announce) else { return };
    if !is_accepted(draft.state, key, from, announced) {
        return request_current_primary(draft, key, announced);
    }
    // Before the first forced failover, only the primary itself decides about the members of its
    // set, because no other Region can take over the role.
    let is_authority = &set.primary == draft.state.region() && Epoch(set.epoch).generation() == 0;
    if is_authority && !set.replicas.contains_key(from) && !draft.state.awaits(from) {
        return rejoining::note_second_primary(draft, key, announced);
    }
    let is_newer =
        announced.is_newer_than(set) || rejoining::is_correction(draft, key, from, announced);
    if !is_newer && !is_offer_accepted(key, set, announced) {
        // The sender acts as the primary, but the current primary may not know it. Without this
        // report, the sender would never receive the current membership.
        if !set.regions().any(|member| member == from) {
            member_unknown(draft, key.key_id, from, 0);
        }
        return;
    }
    let follows = is_newer || draft.state.has_rules_of_format_5();
    let mut followed = if follows { follow(draft, key, announced) } else { KeyRecord::clone(key) };
    if followed.state == KeyState::Updating {
        followed.state = state_after_updating(draft.state, key);
    }
    if may_name_others && &announced.primary != from {
        request_resync(draft, key, &announced.primary);
    }
    let tells_others =
        draft.state.format() >= OWNERSHIP_FORMAT || draft.state.requires_signed_promotions();
    if key.state == KeyState::Updating && tells_others {
        announce_successor(draft, from, &followed);
    }
    draft.put_key(followed);
}

/// Announces the new primary to the Regions that accept this announcement only from the former
/// primary, because they require signatures or don't know the new one as a member yet.
fn announce_successor(draft: &mut Draft<'_>, from: &Region, followed: &KeyRecord) {
    let Some(set) = &followed.multi_region else { return };
    let here = draft.state.region().clone();
    for region in created(set).filter(|region| *region != from && **region != here) {
        draft.send_signed_promotions(region, followed.key_id, set.epoch);
        draft.send(region, Message::PrimaryChanged(membership(followed.key_id, set)));
    }
}

/// Returns whether a replica of this primary announces another Region that was promoted. An
/// operator could have promoted the replica itself, so accepting its announcement gives it no
/// additional rights.
fn is_announced_by_replica(
    state: &RegionState,
    set: &MultiRegion,
    from: &Region,
    announced: &Membership,
) -> bool {
    let is_former = &set.primary == state.region() && &announced.primary != state.region();
    let is_forced = Epoch(announced.epoch).generation() > Epoch(set.epoch).generation();
    let is_replica = set.replicas.get(from) == Some(&ReplicaStatus::Created);
    is_former
        && is_forced
        && is_replica
        && state.is_region(&announced.primary)
        && state.has_rules_of_format_5()
}

/// Returns whether the Region to which this one has offered the role is the primary now. It may
/// have accepted another offer: two Regions that were promoted at the same time may offer it the
/// same epoch. So its announcement is accepted even if its version is not higher than the offered
/// one.
pub(crate) fn is_offer_accepted(
    key: &KeyRecord,
    set: &MultiRegion,
    announced: &Membership,
) -> bool {
    key.state == KeyState::Updating
        && set.epoch == announced.epoch
        && set.primary == announced.primary
}
