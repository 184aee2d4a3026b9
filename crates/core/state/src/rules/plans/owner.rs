//! The steps of the Region that a plan is for.

use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::key_sets::Doubt;
use crate::records::links::OutboxRow;
use crate::records::messages::Message;
use crate::records::plans::{
    Consent, Decision, Move, Offer, OwnPlan, OwnerChange, Phase, Plan, PlanMessage, PlanStep,
    Verdict,
};
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::home;
use crate::rules::key_sets::primary;
use crate::rules::plans::{invalid, mandates, overtaken, record, resume_later, standby};
use crate::tables::identity_home::HomeBlocker;
use crate::tables::region_state::RegionState;
use crate::tables::sums;

pub(super) fn apply(draft: &mut Draft<'_>, change: &OwnerChange) -> Outcome {
    let own = draft.state.active_plan().ok_or_else(overtaken);
    match change {
        OwnerChange::Enable(plan) => enable(draft, plan)?,
        OwnerChange::Disable(serial, consent) => disable(draft, own?, *serial, *consent)?,
        OwnerChange::Offer(pairing) => offer(draft, own?, *pairing)?,
        OwnerChange::Learn(decision) => learn(draft, own?, decision),
        OwnerChange::Return(pairing) => finish_return(draft, own?, *pairing),
        OwnerChange::Release(role) => {
            draft.send(&own?.plan.terms.standby, PlanMessage::Releasing(*role).into());
        }
        OwnerChange::MoveReleased { offers, moved } => {
            return move_released(draft, own?, *offers, moved);
        }
        OwnerChange::Interrupt(serial, consent) => interrupt(draft, own?, *serial, *consent)?,
        OwnerChange::Resume(plan) => resume(draft, plan)?,
        OwnerChange::Abandon => draft.changes.push(Change::Delete(RowId::InterruptedPlan)),
        OwnerChange::Exempt(roles) => exempt(draft, roles),
    }
    Ok(CommandResult::Nothing)
}

/// Checks that this Region can be a party of the plan.
///
/// # Errors
/// The first reason why it cannot.
pub fn check_party(state: &RegionState, plan: &Plan) -> Result<(), ServiceError> {
    let here = state.region();
    plan.terms
        .check()
        .map_err(|mistake| invalid(format!("The failover plan is not valid: {mistake}.")))?;
    let mut regions = [&plan.terms.owner, &plan.terms.standby].into_iter();
    if let Some(unknown) = regions.find(|region| !state.is_region(region)) {
        return Err(invalid(format!("{here} does not know the Region {unknown}.")));
    }
    if state.other_regions().any(|region| state.awaits(region)) {
        return Err(invalid(format!("{here} was restored; run `meridian region admit` first.")));
    }
    // The former plan is the only note of who may have taken over.
    if let Some(former) = doubted_standby(state)
        && plan.terms.owner == *here
        && plan.terms.standby != *former
    {
        return Err(invalid(format!(
            "{former} may have taken over before it was restored. Finish `meridian region admit` \
             in all Regions before you choose another standby."
        )));
    }
    if state.requires_signed_promotions() && plan.signed.is_none() {
        let message = format!("{here} requires an operator's signature. Pass --operator.");
        return Err(ServiceError::new(ErrorCode::AccessDenied, message));
    }
    Ok(())
}

fn doubted_standby(state: &RegionState) -> Option<&Region> {
    let standby = &state.own_plan()?.plan.terms.standby;
    let doubts_home = state.identities().is_home(state.region())
        && matches!(state.home_blocker(), Some(HomeBlocker::PossiblyReplaced(_)));
    let doubts_keys = matches!(state.set_doubt(), Some(Doubt::Standby(_)));
    let is_doubted = doubts_home || doubts_keys || has_heard_of_takeover(state, standby);
    (state.is_region(standby) && is_doubted).then_some(standby)
}

/// Returns whether this Region has heard of a newer copy that its former standby owns.
fn has_heard_of_takeover(state: &RegionState, standby: &Region) -> bool {
    let identities = state.other_regions().filter_map(|region| state.newer_identities_in(region));
    let notes = state.disputes().filter_map(|dispute| state.set_notes(dispute.key_id));
    let sets = notes.flat_map(|notes| notes.open.newer.values()).map(|newer| &newer.rank);
    let mut ranks = identities.map(|record| &record.rank).chain(sets);
    state.is_standby_in_doubt(standby) && ranks.any(|rank| rank.term.owner.region == *standby)
}

fn enable(draft: &mut Draft<'_>, plan: &Plan) -> Result<(), ServiceError> {
    check_party(draft.state, plan)?;
    let former = draft.state.own_plan();
    if former.is_some_and(|it| it.is_active() || it.pairing >= plan.serial) {
        return Err(overtaken());
    }
    let own = OwnPlan {
        plan: plan.clone(),
        pairing: plan.serial,
        phase: Phase::Alone,
        replaced_in: former.map_or(0, |it| it.replaced_in),
        offers: former.map_or(0, |it| it.offers),
        was_signed: plan.signed.is_some() || former.is_some_and(|it| it.was_signed),
        is_in_doubt: former.is_some_and(|it| it.is_in_doubt),
    };
    end_exemptions(draft);
    enter(draft, own);
    Ok(())
}

/// (model: `end`)
fn disable(
    draft: &mut Draft<'_>,
    own: &OwnPlan,
    serial: u64,
    consent: Consent,
) -> Result<(), ServiceError> {
    let is_safe = match consent {
        Consent::Alone => own.phase == Phase::Alone,
        Consent::OfStandby => !own.is_replaced(),
        Consent::Forced | Consent::AfterTakeover => true,
    };
    if own.plan.serial != serial || !is_safe {
        return Err(overtaken());
    }
    let is_in_doubt = own.is_in_doubt || consent == Consent::Forced;
    // Changes that wait for their confirmation must not be acknowledged then.
    let replaced_in = if consent == Consent::AfterTakeover { own.pairing } else { own.replaced_in };
    enter(draft, OwnPlan { phase: Phase::Disabled, is_in_doubt, replaced_in, ..own.clone() });
    Ok(())
}

fn interrupt(
    draft: &mut Draft<'_>,
    own: &OwnPlan,
    serial: u64,
    consent: Consent,
) -> Result<(), ServiceError> {
    if consent == Consent::Forced {
        return Err(invalid("Only an operator can disable a failover plan by force."));
    }
    disable(draft, own, serial, consent)?;
    resume_later(draft, own);
    Ok(())
}

/// Operators have approved these terms before.
fn resume(draft: &mut Draft<'_>, plan: &Plan) -> Result<(), ServiceError> {
    let is_same = |former: &Plan| former.terms == plan.terms && former.signed == plan.signed;
    if !draft.state.interrupted_plan().is_some_and(is_same) {
        return Err(overtaken());
    }
    enable(draft, plan)
}

/// Lets promoted roles change without the standby. Their new generation outranks any takeover from
/// the copies that the standby had before the promotion, and a standby that gets a promoted copy
/// skips it until the next offer.
fn exempt(draft: &mut Draft<'_>, roles: &[Role]) {
    let here = draft.state.region();
    // An offer ends all exemptions, so none can have been sent since an earlier one.
    if !draft.state.has_exempt_roles() {
        withdraw_offers(draft);
    }
    for role in roles {
        draft.put(Row::Unsettled((here.clone(), *role)));
    }
}

/// A promoted copy can reach the standby through a third Region, ahead of an older offer. The
/// standby would take that offer for the end of the exemption.
fn withdraw_offers(draft: &mut Draft<'_>) {
    let state = draft.state;
    let Some(own) = state.own_plan() else { return };
    for row in state.outbox_for(&own.plan.terms.standby) {
        if matches!(&row.message, Message::Plan(it) if matches!(**it, PlanMessage::Offer(_))) {
            let withdrawn = OutboxRow { message: Message::NOTHING, ..OutboxRow::clone(row) };
            draft.put(Row::Outbox(Arc::new(withdrawn)));
        }
    }
}

pub(super) fn end_exemptions(draft: &mut Draft<'_>) {
    let state = draft.state;
    standby::settle(draft, state.region());
}

/// Sends the offer behind all changes to the roles. (model: `offer`)
fn offer(draft: &mut Draft<'_>, own: &OwnPlan, pairing: u64) -> Result<(), ServiceError> {
    let state = draft.state;
    let standby = &own.plan.terms.standby;
    let serial = own.plan.serial;
    let has_unsent_sets = state.has_set_records() && state.resync(standby).is_some();
    // A new home accepts changes before it has a record, and the standby wouldn't receive them.
    let has_unsent_identities = state.owns_identities() && state.keeps_identities_back();
    let is_ready = !has_unsent_sets && !has_unsent_identities && !state.is_handing_over();
    if pairing != own.next_offer() || !is_ready {
        return Err(overtaken());
    }
    if state.has_forked() {
        return Err(invalid("This Region runs on a copy of older data."));
    }
    let message = if state.has_set_records() {
        let applied = state.cursor(standby).last_applied;
        let marked = if own.phase == Phase::Alone { home::mark_pairing(draft) } else { None };
        let identities = match marked {
            Some(rank) => sums::of_identities_at(state, &rank),
            None => sums::of_home(state, state.region()),
        };
        PlanMessage::Offer(Offer { serial, pairing, applied, identities })
    } else {
        PlanMessage::Pair { serial, pairing, sum: state.sum_for(standby) }
    };
    draft.send(standby, message.into());
    // A standby that joins has every change until now, and relies on confirming the later ones.
    end_exemptions(draft);
    let phase = if own.is_replaced() { Phase::Returning } else { Phase::Paired };
    let offered = OwnPlan { pairing, phase, offers: own.offers + 1, ..own.clone() };
    if phase == own.phase {
        draft.put(Row::OwnPlan(Arc::new(offered)));
    } else {
        enter(draft, offered);
    }
    Ok(())
}

/// (model: `learn`)
fn learn(draft: &mut Draft<'_>, own: &OwnPlan, decision: &Decision) {
    if decision.terms != own.plan.terms || decision.pairing != own.pairing {
        return;
    }
    match (own.phase, decision.verdict) {
        (Phase::Paired, Verdict::Alone) => {
            enter(draft, OwnPlan { phase: Phase::Alone, ..own.clone() });
        }
        (Phase::Paired | Phase::Returning, Verdict::Replaced) => {
            enter(
                draft,
                OwnPlan { phase: Phase::Replaced, replaced_in: own.pairing, ..own.clone() },
            );
        }
        (Phase::Returning, Verdict::Alone)
        | (Phase::Alone | Phase::Replaced | Phase::Disabled | Phase::Restored, _) => {}
    }
}

fn finish_return(draft: &mut Draft<'_>, own: &OwnPlan, pairing: u64) {
    if own.pairing == pairing && own.awaits_join() {
        enter(draft, OwnPlan { phase: Phase::Paired, is_in_doubt: false, ..own.clone() });
    }
}

/// Stores another phase, records it, and closes the mandates that it ends.
fn enter(draft: &mut Draft<'_>, own: OwnPlan) {
    let state = draft.state;
    record(draft, &own.plan.terms, own.pairing, PlanStep::Entered(own.phase));
    state.other_regions().for_each(|to| mandates::vouch(draft, &own, to));
    if let Some(pairing) = own.closed_pairing().filter(|_| own.was_signed) {
        mandates::close(draft, state.region(), pairing);
        state.other_regions().for_each(|to| mandates::send_closed(draft, &own, to));
    }
    draft.put(Row::OwnPlan(Arc::new(own)));
}

/// Refuses a move without a release, after which standby and recipient could both have the role.
pub(crate) fn require_no_release(
    state: &RegionState,
    role: Role,
    recipient: &Region,
) -> Result<(), ServiceError> {
    state.plan_to_release(role, recipient).map_or(Ok(()), |_| Err(overtaken()))
}

fn move_released(draft: &mut Draft<'_>, own: &OwnPlan, offers: u64, moved: &Move) -> Outcome {
    // After a later offer, the standby has forgotten the release.
    if own.is_replaced() || own.offers != offers {
        return Err(overtaken());
    }
    match moved {
        Move::Primary(update) => primary::update(draft, update),
        Move::Home(to) => home::hand_over(draft, to),
    }
}
