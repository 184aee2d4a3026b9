//! The steps of a standby: it joins a pairing, notes the roles that it must not take, and takes
//! over the others.

use std::sync::Arc;

use meridian_model::{KeyId, OriginType, Region, ServiceError};

use crate::draft::Draft;
use crate::quotas::UNSETTLED_ROLES;
use crate::records::epoch::Epoch;
use crate::records::keys::KeyRecord;
use crate::records::plans::{
    Mandate, Offer, Plan, PlanId, PlanStep, SignedDecision, StandbyChange, Verdict, Watch,
    WatchPhase,
};
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::home;
use crate::rules::key_sets::promotion::promote_key;
use crate::rules::key_sets::survey;
use crate::rules::plans::owner::check_party;
use crate::rules::plans::{invalid, mandates, overtaken, record};
use crate::tables::region_state::RegionState;
use crate::tables::sums;

/// Keys that one command promotes. Requests of clients wait for it.
const PAGE_KEYS: usize = 500;
/// The same under the legacy rules, whose logs must replay unchanged.
const LEGACY_PAGE_KEYS: usize = 100;
/// Keys that one command reads.
const PAGE_READS: usize = 5_000;
/// Stands for the operator in the audit records of promotions.
const REQUESTER: &[u8] = b"automatic failover";

pub(super) fn apply(draft: &mut Draft<'_>, change: &StandbyChange) -> Result<(), ServiceError> {
    match change {
        StandbyChange::Watch(plan) => store(draft, plan)?,
        StandbyChange::Dismiss(id, pairing) => dismiss(draft, id, *pairing)?,
        StandbyChange::TakeOver(signed) => take_over(draft, signed)?,
        StandbyChange::TakeOverPage(owner) => take_over_page(draft, owner),
        StandbyChange::TakeOverKey(key_id) => drop(take_over_key(draft, *key_id)),
    }
    Ok(())
}

fn put(draft: &mut Draft<'_>, watch: Watch) {
    draft.put(Row::Watch(Arc::new(watch)));
}

fn store(draft: &mut Draft<'_>, plan: &Plan) -> Result<(), ServiceError> {
    check_party(draft.state, plan)?;
    let former = draft.state.watch_of(&plan.terms.owner);
    if let Some(running) = former.filter(|it| matches!(it.phase, WatchPhase::TakingOver(_))) {
        return Err(taken_over(running));
    }
    if draft.state.watch(&plan.id()).is_none() {
        let phase = WatchPhase::Waiting;
        put(draft, Watch { plan: plan.clone(), pairing: plan.serial, phase, takeovers: 0 });
    }
    Ok(())
}

/// (model: `end`)
fn dismiss(draft: &mut Draft<'_>, id: &PlanId, pairing: u64) -> Result<(), ServiceError> {
    let Some(watch) = draft.state.watch(id) else { return Ok(()) };
    match watch.phase {
        WatchPhase::TakingOver(_) => return Err(taken_over(watch)),
        WatchPhase::TookOver if watch.pairing >= pairing => return Err(taken_over(watch)),
        WatchPhase::Waiting | WatchPhase::Joined | WatchPhase::TookOver => {}
    }
    remove_watch(draft, &id.owner);
    Ok(())
}

fn taken_over(watch: &Watch) -> ServiceError {
    let terms = &watch.plan.terms;
    invalid(format!(
        "{} has taken over from {}. Wait until the two are paired again.",
        terms.standby, terms.owner
    ))
}

pub(super) fn remove_watch(draft: &mut Draft<'_>, owner: &Region) {
    settle(draft, owner);
    draft.changes.push(Change::Delete(RowId::Watch(owner.clone())));
}

pub(super) fn settle(draft: &mut Draft<'_>, owner: &Region) {
    let rows = draft.state.unsettled(owner).map(|role| RowId::Unsettled(owner.clone(), role));
    draft.changes.extend(rows.map(Change::Delete));
}

/// Joins a pairing, unless the owner may still believe in roles that this Region has taken.
pub(super) fn consider(draft: &mut Draft<'_>, owner: &Region, offer: &Offer) {
    let state = draft.state;
    let takeover_ends_at = state.set_exchange(owner).takeover_ends_at;
    let knows_takeover = state.resync(owner).is_none() && Some(offer.applied) >= takeover_ends_at;
    let is_informed = knows_takeover || !state.has_taken_over_from(owner);
    if is_informed && offer.identities == sums::of_home(state, owner) {
        join(draft, &PlanId { owner: owner.clone(), serial: offer.serial }, offer.pairing);
    }
}

pub(super) fn join(draft: &mut Draft<'_>, id: &PlanId, pairing: u64) {
    let Some(watch) = draft.state.watch(id) else { return };
    let is_open = match watch.phase {
        WatchPhase::Waiting | WatchPhase::Joined => pairing >= watch.pairing,
        WatchPhase::TakingOver(_) => false,
        WatchPhase::TookOver => pairing > watch.pairing,
    };
    if is_open {
        settle(draft, &id.owner);
        put(draft, Watch { pairing, phase: WatchPhase::Joined, ..watch.clone() });
    }
}

/// Leaves the pairing with a Region whose messages were discarded. (model: `leave`)
pub(crate) fn leave(draft: &mut Draft<'_>, owner: &Region) {
    if let Some(watch) = draft.state.watch_of(owner).filter(|it| it.phase == WatchPhase::Joined) {
        put(draft, Watch { phase: WatchPhase::Waiting, ..watch.clone() });
    }
}

fn may_take_over(state: &RegionState, owner: &Region) -> bool {
    state.watch_of(owner).is_some_and(|watch| match watch.phase {
        WatchPhase::Joined | WatchPhase::TakingOver(_) => true,
        WatchPhase::Waiting | WatchPhase::TookOver => false,
    })
}

/// Excludes a role from takeovers until the next matching offer of its owner.
pub(super) fn unsettle(draft: &mut Draft<'_>, owner: &Region, role: Role) {
    let state = draft.state;
    let exists = match role {
        Role::IdentityHome => true,
        Role::Primary(key_id) => state.key(key_id).is_some(),
    };
    // A key that was just deleted here counts too, because it can be back before it moves.
    if !may_take_over(state, owner) || !(exists || state.has_rules_of_format_16()) {
        return;
    }
    if exists || state.unsettled_count() < UNSETTLED_ROLES {
        draft.put(Row::Unsettled((owner.clone(), role)));
    } else {
        leave(draft, owner);
    }
}

/// Excludes the roles that the command has moved, because their state arrives in later messages,
/// and those that it shows in a new generation.
pub(crate) fn note_moves(draft: &mut Draft<'_>) {
    let state = draft.state;
    if state.watches().next().is_none() {
        return;
    }
    let is_joined = |(owner, _): &(Region, Role)| may_take_over(state, owner);
    let role_in = |change| moved_role(state, change).or_else(|| promoted_role(state, change));
    let moves = draft.changes.iter().filter_map(role_in);
    let rows: Vec<Row> = moves.filter(is_joined).map(Row::Unsettled).collect();
    draft.changes.extend(rows.into_iter().map(Change::Put));
}

/// An owner may acknowledge changes to a promoted role alone, until its next offer. A takeover from
/// the promoted copy would outrank those changes. A new generation doesn't show its cause, so one
/// that the owner has taken over counts too.
fn promoted_role(state: &RegionState, change: &Change) -> Option<(Region, Role)> {
    if !state.has_rules_of_format_16() {
        return None;
    }
    let (owner, role, generation) = match change {
        Change::Put(Row::IdentityRecord(record)) => {
            (&record.owner().region, Role::IdentityHome, record.generation())
        }
        Change::Put(Row::Key(key)) => {
            let set = key.multi_region.as_ref()?;
            (&set.primary, Role::Primary(key.key_id), Epoch(set.epoch).generation())
        }
        Change::Put(_) | Change::Delete(_) => return None,
    };
    (generation > state.generation(role)).then(|| (owner.clone(), role))
}

fn moved_role(state: &RegionState, change: &Change) -> Option<(Region, Role)> {
    if let Change::Put(Row::Key(key)) = change {
        return moved_primary(state, key).map(|owner| (owner.clone(), Role::Primary(key.key_id)));
    }
    if let Change::Put(Row::ForcedHome(forced)) = change {
        return Some((forced.home.clone(), Role::IdentityHome));
    }
    let Change::Put(Row::Identity(IdentityRow::Regions(known))) = change else { return None };
    (!state.identities().is_home(&known.home)).then(|| (known.home.clone(), Role::IdentityHome))
}

fn moved_primary<'a>(state: &RegionState, key: &'a KeyRecord) -> Option<&'a Region> {
    // With records, a key set arrives whole.
    let set = key.multi_region.as_ref().filter(|_| !state.has_set_records())?;
    let has_moved = match state.key(key.key_id).and_then(|it| it.multi_region.as_ref()) {
        Some(former) => (former.epoch, &former.primary) != (set.epoch, &set.primary),
        // A new replica with generated material is `Creating` until its state is complete.
        None => key.origin == OriginType::External,
    };
    has_moved.then_some(&set.primary)
}

/// (model: `TakeOver`)
fn take_over(draft: &mut Draft<'_>, signed: &SignedDecision) -> Result<(), ServiceError> {
    let state = draft.state;
    let decision = &signed.decision;
    let owner = &decision.terms.owner;
    let is_decided = |watch: &&Watch| {
        (watch.phase, watch.pairing, &watch.plan.terms, Verdict::Replaced)
            == (WatchPhase::Joined, decision.pairing, &decision.terms, decision.verdict)
    };
    let watch = state.watch_of(owner).filter(is_decided).ok_or_else(overtaken)?;
    match watch.plan.signed.clone() {
        Some(operator) => mandates::announce(draft, &Mandate { operator, signed: signed.clone() }),
        None if state.requires_signed_promotions() => return Err(overtaken()),
        None => {}
    }
    let is_settled = !state.is_unsettled(owner, Role::IdentityHome);
    let home = state.identities().regions().filter(|known| known.home == *owner && is_settled);
    if let Some(known) = home {
        home::take_over(draft, known);
    }
    record(draft, &decision.terms, decision.pairing, PlanStep::TakeoverBegan(home.is_some()));
    let phase = WatchPhase::TakingOver(None);
    put(draft, Watch { phase, takeovers: watch.takeovers + 1, ..watch.clone() });
    Ok(())
}

/// (model: `finish_takeover`)
fn take_over_page(draft: &mut Draft<'_>, owner: &Region) {
    let state = draft.state;
    let Some(watch @ Watch { phase: WatchPhase::TakingOver(after), .. }) = state.watch_of(owner)
    else {
        return;
    };
    let page_keys = if state.has_set_records() { PAGE_KEYS } else { LEGACY_PAGE_KEYS };
    let mut promoted = 0;
    for (key, reads) in state.keys_after(*after).zip(1..) {
        if key.multi_region.as_ref().is_some_and(|set| set.primary == *owner) {
            promoted += usize::from(take_over_key(draft, key.key_id));
        }
        if promoted == page_keys || reads == PAGE_READS {
            let phase = WatchPhase::TakingOver(Some(key.key_id));
            return put(draft, Watch { phase, ..watch.clone() });
        }
    }
    record(draft, &watch.plan.terms, watch.pairing, PlanStep::TakeoverEnded);
    survey::note_takeover(draft, owner);
    put(draft, Watch { phase: WatchPhase::TookOver, ..watch.clone() });
}

/// Returns whether the key was promoted.
fn take_over_key(draft: &mut Draft<'_>, key_id: KeyId) -> bool {
    // One more outranks the replaced owner, but not an operator's promotion.
    let generation = draft.state.generation(Role::Primary(key_id)).saturating_add(1);
    draft.state.awaits_takeover(key_id) && promote_key(draft, key_id, generation, REQUESTER).is_ok()
}
