//! Plans for automatic failover. The standby confirms each shared change of the owner. If the two
//! lose contact, the witness decides once for their pairing which one continues.
//!
//! | module | content |
//! |---|---|
//! | [`owner`] | the beginning and end of a plan, offers, releases, exemptions |
//! | `standby` | joining a pairing, and the takeover |
//! | `witness` | decisions |
//! | `mandates` | takeovers in clusters that require signatures |
//!
//! Always true: a takeover contains every change that the owner has acknowledged, unless an
//! operator has forced a promotion. No rule depends on time. The module `failover` of the crate
//! `meridian-protocol-model` specifies this; "model:" names the action there.

pub(crate) mod mandates;
pub mod owner;
pub(crate) mod standby;
mod witness;

use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::plans::{
    OwnPlan, Phase, PlanChange, PlanEvent, PlanId, PlanMessage, PlanStep, Terms, WatchPhase,
};
use crate::records::rows::Row;

pub(crate) fn apply(draft: &mut Draft<'_>, change: &PlanChange) -> Outcome {
    match change {
        PlanChange::Owner(change) => return owner::apply(draft, change),
        PlanChange::Standby(change) => standby::apply(draft, change)?,
        PlanChange::Witness(change) => witness::apply(draft, change),
        PlanChange::Forget(id) => forget(draft, id),
    }
    Ok(CommandResult::Nothing)
}

pub(crate) fn receive(draft: &mut Draft<'_>, from: &Region, message: &PlanMessage) {
    match message {
        PlanMessage::Pair { serial, pairing, sum } => {
            if *sum == draft.state.sum_of(from) {
                standby::join(draft, &PlanId { owner: from.clone(), serial: *serial }, *pairing);
            }
        }
        PlanMessage::Offer(offer) => standby::consider(draft, from, offer),
        PlanMessage::Vouch(plan) => mandates::note_vouched(draft, from, plan),
        PlanMessage::Releasing(role) => standby::unsettle(draft, from, *role),
        PlanMessage::Mandate(mandate) => mandates::receive(draft, mandate),
        PlanMessage::KnownMandate(mandate) => mandates::keep(draft, mandate),
        PlanMessage::Closed { pairing, sum } => {
            if *sum == draft.state.sum_of(from) && !mandates::may_need_chain(draft.state, from) {
                mandates::close(draft, from, *pairing);
            }
        }
        PlanMessage::Event(_) => {} // events stay in their Region
    }
}

fn forget(draft: &mut Draft<'_>, id: &PlanId) {
    if draft.state.watch(id).is_some_and(|it| !matches!(it.phase, WatchPhase::TakingOver(_))) {
        standby::remove_watch(draft, &id.owner);
    }
    if draft.state.case(id).is_some() {
        witness::remove_case(draft, &id.owner);
    }
}

/// Ends the plans of a Region that was restored or removed, and a plan with it as the standby.
///
/// A plan with it as the witness stays, because the standby may have got a decision.
pub(crate) fn end_plans_with(draft: &mut Draft<'_>, region: &Region) {
    let state = draft.state;
    if state.watch_of(region).is_some() {
        standby::remove_watch(draft, region);
    }
    if state.cases().any(|case| case.plan.terms.owner == *region) {
        witness::remove_case(draft, region);
    }
    if let Some(own) = state.active_plan().filter(|own| own.plan.terms.standby == *region) {
        record(draft, &own.plan.terms, own.pairing, PlanStep::Entered(Phase::Disabled));
        end_in_doubt(draft, own, Phase::Disabled);
    }
}

/// Drops all plans of a Region that continues from an older state.
pub(crate) fn restore(draft: &mut Draft<'_>) {
    let state = draft.state;
    for watch in state.watches() {
        standby::remove_watch(draft, &watch.plan.terms.owner);
    }
    for case in state.cases() {
        witness::remove_case(draft, &case.plan.terms.owner);
    }
    owner::end_exemptions(draft);
    if let Some(own) = state.active_plan() {
        end_in_doubt(draft, own, Phase::Restored);
        resume_later(draft, own);
    }
}

/// Notes that no operator has asked for the end of this plan.
pub(crate) fn resume_later(draft: &mut Draft<'_>, own: &OwnPlan) {
    if draft.state.format() >= OWNERSHIP_FORMAT {
        draft.put(Row::InterruptedPlan(own.plan.serial));
    }
}

fn end_in_doubt(draft: &mut Draft<'_>, own: &OwnPlan, phase: Phase) {
    draft.put(Row::OwnPlan(Arc::new(OwnPlan { phase, is_in_doubt: true, ..own.clone() })));
}

fn record(draft: &mut Draft<'_>, terms: &Terms, pairing: u64, step: PlanStep) {
    let here = draft.state.region().clone();
    draft.send(&here, PlanMessage::Event(PlanEvent { terms: terms.clone(), pairing, step }).into());
}

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::Validation, message)
}

/// Returns the refusal of a step that another one has overtaken.
fn overtaken() -> ServiceError {
    let message = "The state of the failover plan has changed. Try the request again.";
    ServiceError::new(ErrorCode::KmsInternal, message)
}
