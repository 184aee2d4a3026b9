//! Resynchronization: sends a Region everything that it needs from the state, instead of from the
//! outbox.
//!
//! Messages that a Region has not applied for a very long time are dropped ([`trim`]). The next
//! message of that link is [`Message::Resync`], the only one that the receiver accepts after a gap.
//! It is followed by everything that the state contains for the receiver: identities, if their home
//! is here, revocations, and each key. These messages are sent in pages, each after most of the
//! previous one has been acknowledged. The progress is stored in a row, so that a new leader can
//! continue. The receiver starts a resynchronization in the other direction as well, because
//! messages that it waits for may have been dropped.
//!
//! Always true: a repeated message has no further effect.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::{KeyMaterialId, KeyState, OriginType, Region};

use crate::draft::{CommandResult, Draft};
use crate::records::identity_messages::IdentityMessage;
use crate::records::keys::{KeyRecord, MultiRegion, ReplicaStatus, created};
use crate::records::links::{LinkHealth, OutboxRow};
use crate::records::messages::{HandOver, Holdings, Message, SharedRotation, membership};
use crate::records::plans::PLAN_FORMAT;
use crate::records::recovery::RECOVERY_FORMAT;
use crate::records::resync::{IdentityPart, RemainingKeys, ResyncProgress};
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::deletion;
use crate::rules::identities::legacy::{home, messages};
use crate::rules::identities::{revocations, sending};
use crate::rules::key_sets::fencing::is_rotatable;
use crate::rules::key_sets::membership::{answer, ask_to_join, send_materials};
use crate::rules::key_sets::primary::exchange;
use crate::rules::key_sets::rejoining;
use crate::rules::key_sets::shared_rotation::{confirm, join, shared_rotation};
use crate::rules::plans::mandates;
use crate::tables::region_state::RegionState;
use crate::tables::rotation::rotation_of;
use crate::tables::sums::named_versions;

/// Part of the state to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Identities,
    Everything,
}

/// Approximate number of messages per page; one key needs several. Each is far below 64 KiB.
const PAGE_MESSAGES: u64 = 500;

/// Maximum number of keys to read for one page.
const PAGE_KEYS: usize = 5_000;

/// The next page is sent once fewer messages than this are waiting.
const REFILL_BELOW: usize = 250;

/// Drops all messages for `to` if one with a number up to `through` is waiting, and starts a
/// resynchronization.
pub(crate) fn trim(draft: &mut Draft<'_>, to: &Region, through: u64) -> CommandResult {
    let waits = draft.state.outbox_for(to).next().is_some_and(|row| row.sequence <= through);
    if !waits || to == draft.state.region() {
        return CommandResult::Nothing; // already done; events of this Region are never dropped
    }
    if !holds_last_identities(draft.state, to) {
        restart(draft, to, None);
    }
    CommandResult::Nothing
}

/// Returns whether the outbox has changes of identities from before their home was handed to `to`.
/// No resynchronization would send them again.
fn holds_last_identities(state: &RegionState, to: &Region) -> bool {
    let is_change = |row: &Arc<OutboxRow>| {
        let Message::Identity(message) = &row.message else { return false };
        **message != IdentityMessage::Ask
    };
    let is_handed_over = state.identities().is_home(to)
        && state
            .outbox_for(to)
            .any(|row| matches!(&row.message, Message::HomeMoved(it) if it.home == *to));
    state.format() >= PLAN_FORMAT && is_handed_over && state.outbox_for(to).any(is_change)
}

pub(crate) fn drop_outbox(draft: &mut Draft<'_>, to: &Region) {
    let dropped: Vec<RowId> =
        draft.state.outbox_for(to).map(|row| RowId::Outbox(to.clone(), row.sequence)).collect();
    draft.changes.extend(dropped.into_iter().map(Change::Delete));
}

/// Drops all messages for `to`, and starts a resynchronization, with `first` before the state.
pub(crate) fn restart(draft: &mut Draft<'_>, to: &Region, first: Option<Message>) {
    drop_outbox(draft, to);
    draft.send(to, Message::Resync { page: 0 });
    if let Some(first) = first {
        draft.send(to, first);
    }
    mandates::send_known(draft, to);
    // The state does not contain these facts: the members that a former primary knew, and that the
    // home of identities was moved.
    let state = draft.state;
    let kept = state.outbox_for(to).map(|row| &row.message).filter(|message| {
        let signs_home =
            matches!(message, Message::SignedPromotion(it) if it.role == Role::IdentityHome);
        matches!(message, Message::MemberUnknown { .. } | Message::HomeMoved(_))
            || (signs_home && state.format() >= PLAN_FORMAT)
    });
    let mut sent: Vec<&Message> = Vec::new();
    for message in kept {
        if !sent.contains(&message) {
            draft.send(to, message.clone());
            sent.push(message);
        }
    }
    let health = draft.state.link_health(to);
    let trims = health.trims + 1;
    draft.put(Row::LinkHealth((to.clone(), LinkHealth { trims, ..health })));
    begin(draft, to, Scope::Everything);
}

/// Starts a resynchronization with `to` and sends the first page. If one is in progress, the part
/// in the scope starts again.
pub(crate) fn begin(draft: &mut Draft<'_>, to: &Region, scope: Scope) {
    let former = draft.state.resync(to);
    let keys = match scope {
        Scope::Everything => Some(RemainingKeys::All),
        Scope::Identities => former.and_then(|former| former.keys),
    };
    if let Some(forced) = home::announced(draft.state, to) {
        draft.send_home(to, forced); // otherwise `to` rejects the new home
    }
    sending::inform(draft, to);
    let is_home = draft.state.identities().is_home(draft.state.region());
    let identities = is_home.then_some(IdentityPart::FIRST);
    start(draft, ResyncProgress { to: to.clone(), page: 0, identities, keys });
}

/// Starts sending all identities to `to`, whether or not this Region is their home.
pub(crate) fn begin_identities(draft: &mut Draft<'_>, to: &Region) {
    let keys = draft.state.resync(to).and_then(|former| former.keys);
    start(
        draft,
        ResyncProgress { to: to.clone(), page: 0, identities: Some(IdentityPart::FIRST), keys },
    );
}

/// Sends the first page, unless too many messages are waiting. In that case the page is sent once
/// they have been acknowledged, even if the resynchronization is requested several times.
fn start(draft: &mut Draft<'_>, progress: ResyncProgress) {
    if draft.state.outbox_for(&progress.to).take(REFILL_BELOW).count() == REFILL_BELOW {
        return draft.put(Row::Resync(Arc::new(progress)));
    }
    send_page(draft, progress);
}

/// Continues the resynchronization with `to` if few messages after `through` are waiting.
pub(crate) fn send_next_page(draft: &mut Draft<'_>, to: &Region, through: u64) {
    let Some(progress) = draft.state.resync(to) else { return };
    if draft.state.outbox_after(to, through).take(REFILL_BELOW).count() < REFILL_BELOW {
        send_page(
            draft,
            ResyncProgress {
                page: progress.page.saturating_add(1),
                ..ResyncProgress::clone(progress)
            },
        );
    }
}

fn send_page(draft: &mut Draft<'_>, mut progress: ResyncProgress) {
    let to = progress.to.clone();
    let before = draft.cursor(&to).last_sent;
    if draft.state.identity_record().is_some() && progress.identities.take().is_some() {
        sending::send_copy(draft, &to);
    }
    while let Some(part) =
        progress.identities.take_if(|_| draft.cursor(&to).last_sent - before < PAGE_MESSAGES)
    {
        progress.identities = messages::send_part(draft, &to, part);
    }
    if progress.identities.is_none() {
        progress.keys = progress.keys.and_then(|from| send_keys(draft, &to, from, before));
    }
    let is_done = progress.identities.is_none() && progress.keys.is_none();
    if is_done {
        if draft.has_admitted(&to) && draft.state.format() >= RECOVERY_FORMAT {
            draft.send(&to, Message::Resync { page: Message::LAST_PAGE });
        }
        if draft.state.resync(&to).is_some() {
            draft.changes.push(Change::Delete(RowId::Resync(to)));
        }
        return;
    }
    if draft.cursor(&to).last_sent == before {
        // The page has no messages. One is needed, because its acknowledgement triggers the next
        // page.
        draft.send(&to, Message::Resync { page: progress.page.saturating_add(1) });
    }
    draft.put(Row::Resync(Arc::new(progress)));
}

/// Sends keys until the page is full. Returns the remaining ones.
fn send_keys(
    draft: &mut Draft<'_>,
    to: &Region,
    from: RemainingKeys,
    before: u64,
) -> Option<RemainingKeys> {
    let after = match from {
        RemainingKeys::All => None,
        RemainingKeys::After(key_id) => Some(key_id),
    };
    let state = draft.state;
    if after.is_none() && state.has_safeguards() {
        revocations::send_all(draft, to);
    }
    let mut last = None;
    for (reads, key) in state.keys_after(after).enumerate() {
        if reads == PAGE_KEYS || draft.cursor(to).last_sent - before >= PAGE_MESSAGES {
            return last.map(RemainingKeys::After).or(Some(from));
        }
        send_key(draft, key, to);
        last = Some(key.key_id);
    }
    None
}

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

/// Processes [`Message::Resync`]. Page 0 starts a resynchronization in the other direction.
pub(crate) fn resync(draft: &mut Draft<'_>, from: &Region, page: u32) {
    // A restored Region sends its own state only after it has received the newer one.
    let start = if draft.state.awaits(from) { Message::LAST_PAGE } else { 0 };
    if page == start {
        stop_awaiting(draft, from);
        mandates::send_known(draft, from);
        begin(draft, from, Scope::Everything);
    }
}

/// Records that this Region, if it was restored, needs nothing more from `region`.
pub(crate) fn stop_awaiting(draft: &mut Draft<'_>, region: &Region) {
    if let Some(mut restore) = draft.state.last_restore().cloned()
        && restore.awaited.remove(region)
    {
        draft.put(Row::Restore(restore));
        home::confirm_claim(draft, region);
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
