//! The owner: its heartbeats, its offers, and the decisions that it learns.

use std::time::Duration;

use meridian_model::{Clock, ServiceError};
use meridian_state::RegionState;
use meridian_state::records::ownership::Term;
use meridian_state::records::plans::{OwnPlan, OwnerChange, Phase, Plan};
use meridian_system::pace::poll_pause;
use tokio::time::{Instant, timeout_at};

use crate::health::StandbyHealth;
use crate::leader::{CALL_TIME, HEARTBEAT, commit, note_delay, wait_for_state};
use crate::node::{Failover, WitnessAnswer, home_term};
use crate::peer_status::OwnerCommand;
use crate::protocol::{
    PeerCall, PlanRequest, Question, StandbyQuestion, StandbyReport, WitnessQuestion,
    WitnessReport, unavailable,
};

/// No pairing is offered behind more messages, because changes would wait for all of them.
const BACKLOG_MAX: usize = 2_000;
const IDLE_PAUSE: Duration = Duration::from_millis(50);

/// The parts of the state whose change calls for a heartbeat at once.
#[derive(PartialEq, Eq)]
struct Stage {
    /// The serial number, the pairing and the phase.
    plan: Option<(u64, u64, Phase)>,
    home_term: Option<Term>,
}

impl Stage {
    fn of(state: &RegionState) -> Self {
        let plan = state.own_plan().map(|own| (own.plan.serial, own.pairing, own.phase));
        Self { plan, home_term: plan.and_then(|_| home_term(state)) }
    }
}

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
        let mut last_blocker = None;
        let mut blocked_since = Instant::now();
        loop {
            let started = Instant::now();
            let stage = Stage::of(&self.group.state());
            let mut pause = self.idle_pause();
            if let Some(own) = self.working_plan() {
                let token = self.send_heartbeat(&own, echo.unwrap_or_default()).await;
                pause = pause_after(std::mem::replace(&mut echo, token), token);
                self.take_step(&own).await;
                // Only an answer shows the progress of a pairing, so ask often while there is some.
                let blocker = self.blocker();
                if blocker != last_blocker {
                    last_blocker = blocker;
                    blocked_since = Instant::now();
                }
                if last_blocker.is_some() {
                    pause = pause.min(poll_pause(blocked_since.elapsed(), HEARTBEAT));
                }
            }
            let ended =
                self.group.state().own_plan().filter(|it| it.phase == Phase::Disabled).cloned();
            if let Some(OwnPlan { plan, .. }) = ended.filter(|it| Some(it.plan.serial) != forgotten)
            {
                forgotten = self.ask_to_forget(&plan).await.then_some(plan.serial);
            }
            self.rest(started + pause, &stage).await;
        }
    }

    /// Waits `until` the next heartbeat is due, or the state has left `stage`.
    async fn rest(&self, until: Instant, stage: &Stage) {
        let moved_on = wait_for_state(&self.group, |state| Stage::of(state) != *stage);
        let _ = timeout_at(until, moved_on).await;
    }

    /// Returns the token of the answer.
    async fn send_heartbeat(&self, own: &OwnPlan, echo: u64) -> Option<u64> {
        let question =
            Question::Standby(StandbyQuestion::Heartbeat { serial: own.plan.serial, echo });
        let standby = &own.plan.terms.standby;
        let asked_in = home_term(&self.group.state());
        let acknowledged = self.group.state().acknowledged_by(standby);
        let (mut report, health): (Option<StandbyReport>, StandbyHealth) =
            self.ask_with_health(standby, &question, CALL_TIME).await.ok()?;
        // The standby doesn't know about exempt roles, but they need another offer just the same.
        if let Some(report) = &mut report {
            report.has_unsettled_roles |= self.group.state().has_exempt_roles();
        }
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

    /// Commits the next step, if there is one. The next heartbeat shows its result.
    async fn take_step(&self, own: &OwnPlan) {
        let step = self.peer_status(own).paced_step(own, Instant::now());
        let result = match step {
            Some(OwnerCommand::Offer) => self.offer(own).await,
            Some(OwnerCommand::Return) => {
                commit(&self.group, OwnerChange::Return(own.pairing)).await
            }
            None => return,
        };
        note_delay(result);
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
            let stage = Stage::of(&self.group.state());
            let mut pause = self.idle_pause();
            if let Some(own) = self.working_plan() {
                let token = self.send_to_witness(&own, echo.unwrap_or_default()).await;
                pause = pause_after(std::mem::replace(&mut echo, token), token);
            }
            tokio::select! {
                () = self.rest(started + pause, &stage) => {}
                () = self.impatience.notified() => {}
            }
        }
    }

    /// Asks for a decision only after an answer: one that the owner cannot learn would stop the
    /// standby too. Returns the token of the last answer.
    async fn send_to_witness(&self, own: &OwnPlan, echo: u64) -> Option<u64> {
        let token = self.consult(own, false, Some(echo)).await?;
        let has_waited = self.peer_status(own).wants_alone_in.take() == Some(own.pairing);
        // Changes of exempt roles don't wait, but a standby that misses them must not take over.
        let is_ahead = own.phase == Phase::Paired
            && self.group.state().has_exempt_roles()
            && self.peer_status(own).standby.is_useless(Instant::now());
        if !has_waited && !is_ahead {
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
