//! Mandates: a signed plan and a decision of its witness, which together stand for the signed
//! promotions of all roles of the owner.
//!
//! A mandate must not be usable for a second takeover. So the owner closes it once it is paired
//! again. Another Region accepts that only if it has the same roles of the owner, because the
//! claims of the standby may still be on their way to it.

use std::sync::Arc;

use meridian_model::Region;

use crate::draft::Draft;
use crate::records::plans::{Mandate, Mandates, OwnPlan, Plan, PlanMessage, Verdict};
use crate::records::rows::Row;
use crate::tables::region_state::RegionState;

/// More bytes than a plan with its certificate needs.
const PLAN_LEN_MAX: usize = 16 * 1024;

/// Stores a mandate of this Region, and sends it before the claims that need it.
pub(super) fn announce(draft: &mut Draft<'_>, mandate: &Mandate) {
    keep(draft, mandate);
    for to in draft.state.other_regions() {
        draft.send(to, PlanMessage::Mandate(mandate.clone()).into());
    }
}

/// Stores the mandate of a takeover that has just begun, or counts it as outdated.
pub(super) fn receive(draft: &mut Draft<'_>, mandate: &Mandate) {
    let decision = &mandate.signed.decision;
    let known = draft.state.mandates_of(&decision.terms.owner);
    let is_outdated = decision.pairing <= known.closed_pairing || decision.pairing < newest(&known);
    // The owner's note that it is closed may have overtaken a mandate that is new here.
    let is_late = draft.state.has_set_records() && decision.pairing > newest(&known);
    if is_outdated && !is_late && draft.state.is_region(&known.owner) {
        let outdated = known.outdated + 1;
        return draft.put(Row::Mandates(Arc::new(Mandates { outdated, ..known })));
    }
    keep(draft, mandate);
}

/// Stores a mandate if it is the newest one, even if it is closed.
pub(super) fn keep(draft: &mut Draft<'_>, mandate: &Mandate) {
    let decision = &mandate.signed.decision;
    let known = draft.state.mandates_of(&decision.terms.owner);
    let is_valid = decision.verdict == Verdict::Replaced && draft.state.is_region(&known.owner);
    if is_valid && decision.pairing > newest(&known) {
        draft.put(Row::Mandates(Arc::new(Mandates { newest: Some(mandate.clone()), ..known })));
    }
}

fn newest(known: &Mandates) -> u64 {
    known.newest.as_ref().map_or(0, |newest| newest.signed.decision.pairing)
}

/// Returns whether this Region has yet to follow a takeover by `owner`. If `owner` was replaced
/// in turn, verifying its successor takes both mandates.
pub(super) fn may_need_chain(state: &RegionState, owner: &Region) -> bool {
    let mut ahead = state.disputes().flat_map(|dispute| state.newer_sets_in(dispute.key_id));
    state.has_open_mandate(owner)
        && (state.newer_identities_in(owner).is_some() || ahead.any(|region| region == owner))
}

pub(super) fn close(draft: &mut Draft<'_>, owner: &Region, pairing: u64) {
    let known = draft.state.mandates_of(owner);
    if pairing > known.closed_pairing {
        draft.put(Row::Mandates(Arc::new(Mandates { closed_pairing: pairing, ..known })));
    }
}

/// Tells `to` which mandates for the roles of this Region have ended, if there can be any.
pub(crate) fn send_closed(draft: &mut Draft<'_>, own: &OwnPlan, to: &Region) {
    if let Some(pairing) = own.closed_pairing().filter(|_| own.was_signed) {
        let sum = draft.state.sum_for(to);
        draft.send(to, PlanMessage::Closed { pairing, sum }.into());
    }
}

/// Sends this Region's signed plan, whose signature it verified when the plan began.
pub(crate) fn vouch(draft: &mut Draft<'_>, own: &OwnPlan, to: &Region) {
    if own.plan.signed.is_some() && draft.state.has_set_records() {
        draft.send(to, PlanMessage::Vouch(own.plan.clone()).into());
    }
}

/// An owner gains nothing by lying here, because it could hand its roles to the standby anyway.
pub(super) fn note_vouched(draft: &mut Draft<'_>, from: &Region, plan: &Plan) {
    let row = Row::VouchedPlan(Arc::new(plan.clone()));
    if plan.terms.owner == *from && plan.terms.check().is_ok() && row.encode().len() <= PLAN_LEN_MAX
    {
        draft.put(row);
    }
}

/// Sends all mandates before a resynchronization, whose claims may rest on them.
pub(crate) fn send_known(draft: &mut Draft<'_>, to: &Region) {
    if let Some(own) = draft.state.own_plan() {
        vouch(draft, own, to);
    }
    for mandate in draft.state.mandates().filter_map(|mandates| mandates.newest.as_ref()) {
        draft.send(to, PlanMessage::KnownMandate(mandate.clone()).into());
    }
}
