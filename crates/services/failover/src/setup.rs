//! The beginning and the end of a plan, on the leader of its owner.

use std::time::Duration;

use futures::future::try_join_all;
use meridian_model::{Clock, Region, ServiceError};
use meridian_state::records::plans::{Consent, OwnPlan, OwnerChange, Phase, Plan, Terms};
use meridian_state::records::quorum::Action;
use meridian_state::records::signed_promotions::OperatorSignature;
use tokio::time::Instant;

use crate::leader::{CALL_TIME, commit, require_format};
use crate::node::Failover;
use crate::protocol::{PlanRequest, Question, StandbyQuestion, invalid, unavailable};

/// Time limit for the check of a plan, in which the standby calls the witness.
const CHECK_TIME: Duration = Duration::from_secs(3);

impl Failover {
    /// Stores a plan in its three parties, instead of the current one. Repeating the request
    /// changes nothing while all of them have the plan.
    ///
    /// # Errors
    /// If the plan is not valid, or a party is unknown, unreachable or not upgraded.
    pub async fn enable(
        &self,
        terms: Terms,
        signed: Option<OperatorSignature>,
    ) -> Result<(), ServiceError> {
        let _one_at_a_time = self.setup.lock().await;
        let state = self.group.state();
        if terms.owner != *state.region() {
            return Err(invalid(format!(
                "The plan for {} must be sent to that Region.",
                terms.owner
            )));
        }
        let now = self.group.clock().now();
        // The time keeps the numbers growing if the Region has lost its data.
        let serial = now.as_millis().max(state.own_plan().map_or(0, |own| own.pairing + 2));
        let plan = Plan { terms, serial, signed };
        require_format(&self.group).await?;
        self.check_plan(&plan)?;
        if state.active_plan().is_some_and(|own| self.is_in_force(own, &plan)) {
            return Ok(());
        }
        state.require_quorum(&Action::ChangePlan, now)?;
        self.check_others(&plan).await?;
        self.require_link(&plan.terms.standby)?;
        self.end_by_consent().await?;
        if let Err(error) = self.ask_both(&plan, PlanRequest::Store(plan.clone()), CHECK_TIME).await
        {
            self.ask_to_forget(&plan).await;
            return Err(error);
        }
        commit(&self.group, OwnerChange::Enable(plan)).await
    }

    /// A link shows that the standby accepts this group. Otherwise a Region that has lost its data
    /// could replace the plan under which it is taken over.
    fn require_link(&self, standby: &Region) -> Result<(), ServiceError> {
        if self.can_work() && self.is_linked(standby) {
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

    async fn check_others(&self, plan: &Plan) -> Result<(), ServiceError> {
        let state = self.group.state();
        // Every Region must read the mandate of a signed plan.
        let readers: Vec<&Region> =
            state.other_regions().filter(|_| plan.signed.is_some()).collect();
        let formats =
            readers.into_iter().map(|it| self.ask::<()>(it, &Question::Format, CHECK_TIME));
        let parties = self.ask_both(plan, PlanRequest::Check(plan.clone()), CHECK_TIME);
        tokio::try_join!(parties, try_join_all(formats)).map(drop)
    }

    /// Ends the plan of this Region, if it has one.
    ///
    /// # Errors
    /// Without `force`, if the standby has taken over, or if neither it nor the witness answers.
    pub async fn disable(&self, force: bool) -> Result<(), ServiceError> {
        let _one_at_a_time = self.setup.lock().await;
        let Some(own) = self.group.state().active_plan().cloned() else { return Ok(()) };
        match self.end_by_consent().await {
            Err(_) if force => self.end(&own, Consent::Forced).await,
            ended => ended,
        }
    }

    async fn end_by_consent(&self) -> Result<(), ServiceError> {
        let current = || self.group.state().active_plan().cloned();
        let Some(own) = current() else { return Ok(()) };
        let Terms { standby, witness, .. } = &own.plan.terms;
        if own.phase == Phase::Paired {
            self.consult(&own, true, None).await;
        }
        let own = current().unwrap_or_else(|| own.clone());
        if own.phase == Phase::Alone {
            return self.end(&own, Consent::Alone).await;
        }
        if self.ask_to_end_takeover(&own).await {
            return self.end(&own, Consent::AfterTakeover).await;
        }
        let advice = "`meridian failover disable --force` ends the plan, and can lose changes.";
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
                "Neither {witness} nor {standby} has agreed to the end of the plan. {} {advice}",
                error.message
            ))
        })?;
        self.end(&own, Consent::OfStandby).await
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

    async fn end(&self, own: &OwnPlan, consent: Consent) -> Result<(), ServiceError> {
        commit(&self.group, OwnerChange::Disable(own.plan.serial, consent)).await?;
        if consent != Consent::Forced {
            self.ask_to_forget(&own.plan).await;
        }
        Ok(())
    }
}
