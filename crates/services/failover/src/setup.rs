//! The beginning and the end of a plan, on the leader of its owner.
//!
//! Always true: a plan ends for good only when an operator disables it or removes its standby.

use std::time::Duration;

use meridian_model::{Clock, ErrorCode, Region, ServiceError};
use meridian_state::records::plans::{Consent, OwnPlan, OwnerChange, Phase, Plan, Terms};
use meridian_state::records::quorum::Action;
use meridian_state::records::signed_promotions::OperatorSignature;
use tokio::time::Instant;

use crate::leader::{CALL_TIME, commit};
use crate::node::Failover;
use crate::peer_status::enable_command;
use crate::protocol::{PlanRequest, Question, StandbyQuestion, invalid, unavailable};

/// Time limit for the check of a plan, in which the standby calls the witness.
const CHECK_TIME: Duration = Duration::from_secs(3);

impl Failover {
    /// Stores a plan in its three parties, instead of the current one. Repeating the request
    /// changes nothing while all of them have the plan.
    ///
    /// # Errors
    /// If the plan is not valid, or a party is unknown or unreachable.
    pub async fn enable(
        &self,
        terms: Terms,
        signed: Option<OperatorSignature>,
    ) -> Result<(), ServiceError> {
        let _one_at_a_time = self.setup.lock().await;
        let state = self.group.state();
        if terms.owner != *state.region() {
            return Err(invalid(format!(
                "The failover plan for {} must be sent to that Region.",
                terms.owner
            )));
        }
        let now = self.group.clock().now();
        let plan = Plan { terms, serial: self.next_serial(), signed };
        self.check_plan(&plan)?;
        if state.active_plan().is_some_and(|own| self.is_in_force(own, &plan)) {
            return Ok(());
        }
        state.require_quorum(&Action::ChangePlan, now)?;
        self.replace_in_parties(&plan).await?;
        commit(&self.group, OwnerChange::Enable(plan)).await
    }

    /// Resumes a plan that a restore has interrupted or that a party has lost. If the Region has
    /// never had a plan, begins `first`. Keeps the reason of a refusal for the status.
    pub async fn keep_plan(&self, first: Option<Terms>) {
        let result = match first {
            Some(terms) if self.group.state().own_plan().is_none() => {
                self.enable(terms, None).await
            }
            Some(_) | None => self.resume().await,
        };
        let refusal = result.err().map(|error| error.message);
        let former = std::mem::replace(&mut *self.last_refusal.lock(), refusal.clone());
        if let Some(reason) = refusal.filter(|reason| Some(reason) != former.as_ref()) {
            tracing::info!(reason, "the failover plan hasn't taken effect yet");
        }
    }

    async fn resume(&self) -> Result<(), ServiceError> {
        let _one_at_a_time = self.setup.lock().await;
        let Some(former) = self.plan_to_resume() else { return Ok(()) };
        let plan = Plan { serial: self.next_serial(), ..former };
        let command = enable_command(&plan.terms);
        self.check_plan(&plan).map_err(|error| match error.code {
            ErrorCode::AccessDenied => {
                invalid(format!("It has no valid signature; run `{command}` with --operator."))
            }
            _ => error,
        })?;
        self.replace_in_parties(&plan).await?;
        commit(&self.group, OwnerChange::Resume(plan)).await
    }

    /// Returns the plan of this Region if it has to be stored in its parties again.
    pub(crate) fn plan_to_resume(&self) -> Option<Plan> {
        let state = self.group.state();
        let is_forgotten =
            |own: &&OwnPlan| self.peer_status(own).party_without_plan(&own.plan.terms).is_some();
        let forgotten = || state.active_plan().filter(is_forgotten).map(|own| &own.plan);
        state.interrupted_plan().or_else(forgotten).cloned()
    }

    /// The time keeps the numbers growing if the Region has lost its data.
    fn next_serial(&self) -> u64 {
        let lowest = self.group.state().own_plan().map_or(0, |own| own.pairing + 2);
        self.group.clock().now().as_millis().max(lowest)
    }

    /// Ends the current plan, and stores `plan` in its standby and its witness. If that stops half
    /// way, the current plan is resumed.
    async fn replace_in_parties(&self, plan: &Plan) -> Result<(), ServiceError> {
        self.ask_both(plan, PlanRequest::Check(plan.clone()), CHECK_TIME).await?;
        self.require_link(&plan.terms.standby)?;
        self.end_by_consent(OwnerChange::Interrupt).await?;
        let stored = self.ask_both(plan, PlanRequest::Store(plan.clone()), CHECK_TIME).await;
        if stored.is_err() {
            self.ask_to_forget(plan).await;
        }
        stored
    }

    /// A link shows that the standby accepts this group. Otherwise a Region that has lost its data
    /// could replace the plan under which it is taken over.
    fn require_link(&self, standby: &Region) -> Result<(), ServiceError> {
        if let Some(obstacle) = self.obstacle() {
            return Err(unavailable(format!(
                "This Region can't change its failover plan: {obstacle}."
            )));
        }
        if self.is_linked(standby) {
            return Ok(());
        }
        Err(unavailable(format!("The link to {standby} is down; see `meridian status`.")))
    }

    fn is_in_force(&self, own: &OwnPlan, plan: &Plan) -> bool {
        let now = Instant::now();
        let peer_status = self.peer_status(own);
        own.plan.terms == plan.terms
            && (self.is_validly_signed(&own.plan) || plan.signed.is_none())
            && peer_status.standby.report(now).is_some()
            && peer_status.witness.report(now).is_some()
    }

    /// Ends the plan of this Region, if it has one.
    ///
    /// # Errors
    /// If approvals are missing. Without `force`, also if the standby has taken over, or if neither
    /// it nor the witness answers.
    pub async fn disable(&self, force: bool) -> Result<(), ServiceError> {
        let _one_at_a_time = self.setup.lock().await;
        let state = self.group.state();
        if state.active_plan().is_none() && state.interrupted_plan().is_none() {
            return Ok(());
        }
        state.require_quorum(&Action::ChangePlan, self.group.clock().now())?;
        if let Err(error) = self.end_by_consent(OwnerChange::Disable).await {
            let own = state.active_plan().filter(|_| force).ok_or(error)?;
            let forced = OwnerChange::Disable(own.plan.serial, Consent::Forced);
            return commit(&self.group, forced).await;
        }
        commit(&self.group, OwnerChange::Abandon).await
    }

    /// Ends the current plan with the command `end`, once no takeover can follow.
    async fn end_by_consent(
        &self,
        end: fn(u64, Consent) -> OwnerChange,
    ) -> Result<(), ServiceError> {
        let Some(own) = self.group.state().active_plan().cloned() else { return Ok(()) };
        let consent = self.ask_for_consent(&own).await?;
        commit(&self.group, end(own.plan.serial, consent)).await?;
        self.ask_to_forget(&own.plan).await;
        Ok(())
    }

    async fn ask_for_consent(&self, own: &OwnPlan) -> Result<Consent, ServiceError> {
        let Terms { standby, witness, .. } = &own.plan.terms;
        if own.phase == Phase::Paired {
            self.consult(own, true, None).await;
        }
        let own = self.group.state().active_plan().unwrap_or(own).clone();
        if own.phase == Phase::Alone {
            return Ok(Consent::Alone);
        }
        if self.ask_to_end_takeover(&own).await {
            return Ok(Consent::AfterTakeover);
        }
        let advice = "`meridian failover disable --force` disables the failover plan anyway, but \
                      can lose changes.";
        if own.is_replaced() {
            return Err(invalid(format!(
                "{standby} has taken over. Wait until the two are paired again; {advice}"
            )));
        }
        let question = StandbyQuestion::Dismiss { serial: own.plan.serial, pairing: own.pairing };
        let dismissal = async {
            // The standby's old nodes could answer too, but they get no link.
            self.require_link(standby)?;
            self.ask::<()>(standby, &Question::Standby(question), CALL_TIME).await
        };
        dismissal.await.map_err(|error| {
            unavailable(format!(
                "Neither {witness} nor {standby} has agreed to disable the failover plan. {} \
                 {advice}",
                error.message
            ))
        })?;
        Ok(Consent::OfStandby)
    }

    /// Returns whether the standby has ended the plan. This needs no witness.
    async fn ask_to_end_takeover(&self, own: &OwnPlan) -> bool {
        let state = self.group.state();
        let standby = &own.plan.terms.standby;
        let sum = state.sum_for(standby);
        let question = StandbyQuestion::DismissAfterTakeover { serial: own.plan.serial, sum };
        !state.is_handing_over()
            && self.ask(standby, &Question::Standby(question), CALL_TIME).await == Ok(true)
    }
}
