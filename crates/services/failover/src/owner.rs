//! The owner: its heartbeats, its offers, and the decisions that it learns.

use std::time::Duration;

use meridian_model::{Clock, ServiceError};
use meridian_state::records::plans::{OwnPlan, OwnerChange, Phase, Plan};
use tokio::time::{Instant, sleep_until};

use crate::failure_detector::TICK;
use crate::health::StandbyHealth;
use crate::leader::{CALL_TIME, HEARTBEAT, commit, note_delay};
use crate::node::{Failover, WitnessAnswer};
use crate::peer_status::OwnerCommand;
use crate::protocol::{
    PeerCall, PlanRequest, Question, StandbyQuestion, StandbyReport, WitnessQuestion,
    WitnessReport, unavailable,
};

/// No pairing is offered behind more messages, because changes would wait for all of them.
const BACKLOG_MAX: usize = 2_000;
const IDLE_PAUSE: Duration = Duration::from_millis(50);

impl Failover {
    /// Returns the plan of this Region, if this node may send heartbeats for it.
    fn working_plan(&self) -> Option<OwnPlan> {
        self.group.state().active_plan().filter(|_| self.can_work()).cloned()
    }

    /// Returns the pause while there is no working plan. A new leader must be heard soon.
    fn idle_pause(&self) -> Duration {
        if self.group.state().active_plan().is_some() { IDLE_PAUSE } else { HEARTBEAT }
    }

    /// Sends heartbeats to the standby, and takes the steps that its answers allow.
    pub(crate) async fn call_standby(&self) {
        let mut echo = None;
        let mut forgotten = None;
        loop {
            let started = Instant::now();
            let mut pause = self.idle_pause();
            if let Some(own) = self.working_plan() {
                let token = self.send_heartbeat(&own, echo.unwrap_or_default()).await;
                pause = pause_after(std::mem::replace(&mut echo, token), token);
                if self.take_step(&own).await {
                    pause = pause.min(TICK);
                }
            }
            let ended =
                self.group.state().own_plan().filter(|it| it.phase == Phase::Disabled).cloned();
            if let Some(OwnPlan { plan, .. }) = ended.filter(|it| Some(it.plan.serial) != forgotten)
            {
                forgotten = self.ask_to_forget(&plan).await.then_some(plan.serial);
            }
            sleep_until(started + pause).await;
        }
    }

    /// Returns the token of the answer.
    async fn send_heartbeat(&self, own: &OwnPlan, echo: u64) -> Option<u64> {
        let question =
            Question::Standby(StandbyQuestion::Heartbeat { serial: own.plan.serial, echo });
        let standby = &own.plan.terms.standby;
        let asked_in = self.home_term();
        let acknowledged = self.group.state().acknowledged_by(standby);
        let (report, health): (Option<StandbyReport>, StandbyHealth) =
            self.ask_with_health(standby, &question, CALL_TIME).await.ok()?;
        let mut peer_status = self.peer_status(own);
        peer_status.standby.record(Instant::now(), report);
        peer_status.standby_health = health.checked(acknowledged, self.group.clock().now());
        peer_status.asked_in = asked_in;
        // Ending the pairing at the witness keeps the standby from taking over with what is left.
        if peer_status.standby_health.has_lost_data && own.phase == Phase::Paired {
            peer_status.wants_alone_in = Some(own.pairing);
            self.impatience.notify_one();
        }
        report.map(|report| report.token)
    }

    /// Returns true if it has committed a step, whose result the next heartbeat shows.
    async fn take_step(&self, own: &OwnPlan) -> bool {
        let step = self.peer_status(own).paced_step(own, Instant::now());
        let result = match step {
            Some(OwnerCommand::Offer) => self.offer(own).await,
            Some(OwnerCommand::Return) => {
                commit(&self.group, OwnerChange::Return(own.pairing)).await
            }
            None => return false,
        };
        let is_taken = result.is_ok();
        note_delay(result);
        is_taken
    }

    async fn offer(&self, own: &OwnPlan) -> Result<(), ServiceError> {
        let state = self.group.state();
        let standby = &own.plan.terms.standby;
        let is_ready = self.is_linked(standby)
            && state.outbox_for(standby).nth(BACKLOG_MAX).is_none()
            && state.resync(standby).is_none();
        if !is_ready || state.is_handing_over() {
            self.links.wake(standby);
            return Err(unavailable(format!(
                "{standby} is behind, or a key is being handed over."
            )));
        }
        let pairing = own.next_offer();
        if pairing != own.pairing {
            self.open(own, pairing).await?;
        }
        let _no_release = self
            .releases
            .try_write()
            .map_err(|_| unavailable("A primary key or the identity home is being moved."))?;
        commit(&self.group, OwnerChange::Offer(pairing)).await?;
        self.peer_status(own).note_offer(Instant::now());
        Ok(())
    }

    /// Has the witness open a pairing. Otherwise it could not decide about it.
    async fn open(&self, own: &OwnPlan, pairing: u64) -> Result<(), ServiceError> {
        let call = PeerCall { id: own.plan.id(), pairing, wants_decision: false, echo: None };
        let witness = &own.plan.terms.witness;
        let report = self.call(&own.plan.terms, call).await?.report;
        if report.is_some_and(|report| report.pairing == pairing) {
            return Ok(());
        }
        Err(unavailable(format!("{witness} has not opened the pairing.")))
    }

    /// Sends heartbeats to the witness, and asks it for a decision while a change waits.
    pub(crate) async fn call_witness(&self) {
        let mut echo = None;
        loop {
            let started = Instant::now();
            let mut pause = self.idle_pause();
            if let Some(own) = self.working_plan() {
                let token = self.send_to_witness(&own, echo.unwrap_or_default()).await;
                pause = pause_after(std::mem::replace(&mut echo, token), token);
            }
            tokio::select! {
                () = sleep_until(started + pause) => {}
                () = self.impatience.notified() => {}
            }
        }
    }

    /// Asks for a decision only after an answer: one that the owner cannot learn would stop the
    /// standby too. Returns the token of the last answer.
    async fn send_to_witness(&self, own: &OwnPlan, echo: u64) -> Option<u64> {
        let token = self.consult(own, false, Some(echo)).await?;
        if self.peer_status(own).wants_alone_in.take() != Some(own.pairing) {
            return Some(token);
        }
        self.consult(own, true, Some(token)).await
    }

    /// Calls the witness, and applies its decision. Returns the token of the answer.
    pub(crate) async fn consult(
        &self,
        own: &OwnPlan,
        wants_decision: bool,
        echo: Option<u64>,
    ) -> Option<u64> {
        let terms = &own.plan.terms;
        let call = PeerCall { id: own.plan.id(), pairing: own.pairing, wants_decision, echo };
        let WitnessAnswer { report, status, .. } = self.call(terms, call).await.ok()?;
        self.peer_status(own).witness.record(Instant::now(), report.as_ref().map(|_| status));
        let WitnessReport { token, decision, .. } = report?;
        let is_undecided = matches!(own.phase, Phase::Paired | Phase::Returning);
        if let Some(signed) =
            decision.filter(|it| is_undecided && self.is_valid(it, terms, own.pairing))
        {
            note_delay(commit(&self.group, OwnerChange::Learn(signed.decision)).await);
        }
        Some(token)
    }

    /// Tells standby and witness that a plan has ended. Returns whether both have answered.
    pub(crate) async fn ask_to_forget(&self, plan: &Plan) -> bool {
        self.ask_both(plan, PlanRequest::Forget(plan.serial), CALL_TIME).await.is_ok()
    }

    pub(crate) async fn ask_both(
        &self,
        plan: &Plan,
        request: PlanRequest,
        within: Duration,
    ) -> Result<(), ServiceError> {
        let for_standby = Question::Standby(StandbyQuestion::Plan(request.clone()));
        let for_witness = Question::Witness(WitnessQuestion::Plan(request));
        let (standby, witness) = tokio::join!(
            self.ask::<()>(&plan.terms.standby, &for_standby, within),
            self.ask(&plan.terms.witness, &for_witness, within),
        );
        standby.and(witness)
    }
}

/// Returns the pause after a heartbeat. One without an echo has not counted, so the next one
/// follows at once. Otherwise a few elections in a row would look like a lost Region.
const fn pause_after(echo: Option<u64>, token: Option<u64>) -> Duration {
    if echo.is_none() && token.is_some() { Duration::ZERO } else { HEARTBEAT }
}
