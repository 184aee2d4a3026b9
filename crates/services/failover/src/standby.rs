//! The standby: it confirms changes, listens to the owner, and takes over.

use std::time::Duration;

use futures::future::join_all;
use meridian_model::{Clock, ErrorCode, KeyId, Region, ServiceError};
use meridian_replication::LinkProblem;
use meridian_state::RegionState;
use meridian_state::records::groups::{DataLoss, GroupChange};
use meridian_state::records::plans::{
    Plan, PlanChange, PlanId, StandbyChange, Verdict, Watch, WatchPhase,
};
use meridian_state::records::signed_promotions::Role;
use meridian_state::rules::plans::owner::check_party;
use tokio::time::{Instant, sleep, timeout};

use crate::failure_detector::TICK;
use crate::health::{StandbyHealth, identity_conflict};
use crate::leader::{HEARTBEAT, check_sender, commit, note_delay, wait_for_state};
use crate::node::{Failover, WitnessAnswer, WitnessView};
use crate::peer_status::Contact;
use crate::protocol::{
    self, Answer, PeerCall, PlanRequest, StandbyQuestion, StandbyReport, WitnessReport, invalid,
};

/// The next page of a takeover waits while a connected Region lacks more messages. Changes of
/// clients wait behind them for their confirmation.
const BACKLOG_MAX: u64 = 500;
/// How long a takeover waits if it can't commit the next page.
const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// Time for which a fail-back waits for the pairing; less than the limit of a relayed request.
const RETURN_TIME: Duration = Duration::from_millis(1_500);

impl Failover {
    pub(crate) async fn answer_as_standby(
        &self,
        from: &Region,
        question: StandbyQuestion,
    ) -> Answer {
        let id = |serial| PlanId { owner: from.clone(), serial };
        match question {
            StandbyQuestion::Heartbeat { serial, echo } => {
                let report = self.report(&id(serial), echo);
                let health = report.map(|_| self.health(from)).unwrap_or_default();
                return Ok(protocol::answer_with_health(&report, &health));
            }
            StandbyQuestion::Confirm { serial, pairing, through } => {
                return Ok(protocol::answer(&self.confirms(&id(serial), pairing, through).await));
            }
            StandbyQuestion::Plan(PlanRequest::Check(plan)) => {
                self.check_watch(from, &plan).await?;
            }
            StandbyQuestion::Plan(PlanRequest::Store(plan)) => {
                self.check_watch(from, &plan).await?;
                self.failure_detector.restart(from);
                commit(&self.group, StandbyChange::Watch(plan)).await?;
            }
            StandbyQuestion::Plan(PlanRequest::Forget(serial)) => {
                self.end_watch(&id(serial), PlanChange::Forget(id(serial))).await?;
            }
            StandbyQuestion::Dismiss { serial, pairing } => {
                self.require_memory_of(from)?;
                let dismissal = PlanChange::Standby(StandbyChange::Dismiss(id(serial), pairing));
                self.end_watch(&id(serial), dismissal).await?;
            }
            StandbyQuestion::DismissAfterTakeover { serial, sum } => {
                return Ok(protocol::answer(&self.dismiss_after_takeover(id(serial), sum).await?));
            }
        }
        Ok(protocol::answer(&()))
    }

    async fn check_watch(&self, from: &Region, plan: &Plan) -> Result<(), ServiceError> {
        check_sender(&self.group, from, plan, &plan.terms.standby)?;
        self.check_plan(plan)?;
        // Shows that this Region can reach the witness too.
        let call = PeerCall { id: plan.id(), pairing: 0, wants_decision: false, echo: None };
        self.call(&plan.terms, call).await.map(drop).map_err(|error| {
            let message = format!("The standby cannot use the witness: {}", error.message);
            ServiceError::new(error.code, message)
        })
    }

    pub(crate) fn check_plan(&self, plan: &Plan) -> Result<(), ServiceError> {
        check_party(&self.group.state(), plan)?;
        if plan.signed.is_none() || self.is_validly_signed(plan) {
            return Ok(());
        }
        let message = "The signature doesn't come from one of this cluster's operators.";
        Err(ServiceError::new(ErrorCode::AccessDenied, message))
    }

    fn require_memory_of(&self, owner: &Region) -> Result<(), ServiceError> {
        let state = self.group.state();
        if !state.may_have_forgotten_plan(owner) {
            return Ok(());
        }
        Err(invalid(format!(
            "{} has lost data, and may have taken over before that. Restore it if necessary, and \
             run `meridian region admit`, which also disables the failover plan.",
            state.region()
        )))
    }

    async fn end_watch(&self, id: &PlanId, change: PlanChange) -> Result<(), ServiceError> {
        if self.group.state().watch(id).is_none() {
            return Ok(());
        }
        commit(&self.group, change).await
    }

    async fn dismiss_after_takeover(&self, id: PlanId, sum: u64) -> Result<bool, ServiceError> {
        let state = self.group.state();
        let is_over = state.watch(&id).is_some_and(|watch| watch.phase == WatchPhase::TookOver);
        if !is_over || state.sum_of(&id.owner) != sum {
            return Ok(false);
        }
        commit(&self.group, PlanChange::Forget(id)).await.map(|()| true)
    }

    /// Waits briefly until a Region that this one has replaced is paired again. Before that, it
    /// would refuse all changes of the roles that it gets back.
    ///
    /// # Errors
    /// If it is not paired in time.
    pub async fn await_return(&self, owner: &Region) -> Result<(), ServiceError> {
        let is_replaced = || self.group.state().watch_of(owner).is_some_and(Watch::has_taken_over);
        let mut applied = self.group.applied();
        if timeout(RETURN_TIME, applied.wait_for(|_| !is_replaced())).await.is_ok() {
            return Ok(());
        }
        Err(invalid(format!(
            "{owner} hasn't paired again since the takeover, and needs its witness to do so. Try \
             again, or run `meridian status` to see the reason."
        )))
    }

    fn report(&self, id: &PlanId, echo: u64) -> Option<StandbyReport> {
        let state = self.group.state();
        let watch = state.watch(id)?;
        Some(StandbyReport {
            token: self.failure_detector.hear(&id.owner, echo),
            pairing: watch.pairing,
            phase: watch.phase,
            has_unsettled_roles: state.unsettled(&id.owner).next().is_some(),
            reaches_witness: self.could_be_replaced(&id.owner).is_some(),
            lacks_signature: self.lacks_signature(watch),
        })
    }

    pub(crate) fn health(&self, owner: &Region) -> StandbyHealth {
        let witness = self.view_of_witness(owner);
        let state = self.group.state();
        let first_expiry = self.group.own_report().facts.certificate_expires_at;
        let now = self.group.clock().now();
        StandbyHealth {
            obstacle: self.obstacle().map(str::to_owned).or_else(|| identity_conflict(&state)),
            is_pairing_closed: witness.as_ref().is_some_and(|view| !view.is_open),
            witness_obstacle: witness.and_then(|view| view.obstacle),
            needs_owner: self.is_cut_off_without(owner),
            has_lost_data: self.has_lost_data(owner),
            has_expired_certificate: first_expiry.is_some_and(|expiry| expiry <= now),
            skips_identities: !state.identities().is_home(owner)
                || state.unsettled(owner).any(|role| role == Role::IdentityHome),
            applied: Some(state.cursor(owner).last_applied),
            time_ms: Some(now.as_millis()),
        }
    }

    /// Roles that this Region takes over fall under its own plan.
    fn is_cut_off_without(&self, lost: &Region) -> bool {
        let state = self.group.state();
        match state.active_plan() {
            Some(own) => self.peer_status(own).is_cut_off_without(Some(lost), own, Instant::now()),
            None => state.interrupted_plan().is_some_and(|plan| plan.terms.requires_standby),
        }
    }

    /// Returns whether a link, or the witness of `owner`, has shown that this Region runs on older
    /// data than it once had. The newest proofs may not be stored yet.
    fn has_lost_data(&self, owner: &Region) -> bool {
        let link_shows_loss = |peer: &Region| {
            self.links.watch_outgoing(peer).is_some_and(|link| {
                link.borrow().problem.as_ref().and_then(LinkProblem::own_data_loss).is_some()
            })
        };
        self.group.state().data_losses().next().is_some()
            || self.witness_shows_loss(owner)
            || self.links.peers().iter().any(link_shows_loss)
    }

    fn witness_shows_loss(&self, owner: &Region) -> bool {
        let acknowledged = self.view_of_witness(owner).and_then(|view| view.acknowledged);
        acknowledged > Some(self.group.state().cursor(owner).last_applied)
    }

    /// Waits for the messages, which the link delivers meanwhile.
    async fn confirms(&self, id: &PlanId, pairing: u64, through: u64) -> bool {
        let mut applied = self.group.applied();
        let arrived =
            applied.wait_for(|_| self.group.state().cursor(&id.owner).last_applied >= through);
        let has_arrived = timeout(HEARTBEAT, arrived).await.is_ok();
        has_arrived && self.group.state().confirms(id, pairing, through)
    }

    /// Returns whether the other Regions would refuse a takeover, which would split the cluster.
    pub(crate) fn lacks_signature(&self, watch: &Watch) -> bool {
        let state = self.group.state();
        let plan = &watch.plan;
        let is_vouched =
            plan.signed.as_ref().is_some_and(|signed| state.is_vouched(&plan.terms, signed));
        state.requires_signed_promotions() && !is_vouched && !self.is_validly_signed(plan)
    }

    /// A signature stops being valid when its CA is replaced.
    pub(crate) fn is_validly_signed(&self, plan: &Plan) -> bool {
        let signed = plan.signed.as_ref();
        signed.is_some_and(|signed| self.links.notary().check_plan(&plan.terms, signed).is_ok())
    }

    /// Returns whether the witness could replace `owner`; `None` if it does not answer.
    pub(crate) fn could_be_replaced(&self, owner: &Region) -> Option<bool> {
        self.view_of_witness(owner).map(|view| view.is_open)
    }

    fn view_of_witness(&self, owner: &Region) -> Option<WitnessView> {
        self.witnesses().get(owner)?.report(Instant::now()).cloned()
    }

    /// Keeps in contact with the witnesses, and begins a takeover when an owner is silent.
    pub(crate) async fn watch_owners(&self) {
        loop {
            let state = self.group.state();
            join_all(state.watches().map(|watch| self.watch_owner(watch))).await;
            let known: Vec<u64> = pairings(&state).collect();
            drop(state);
            let paired = wait_for_state(&self.group, |now| pairings(now).ne(known.iter().copied()));
            let _ = timeout(TICK, paired).await;
        }
    }

    async fn watch_owner(&self, watch: &Watch) {
        let terms = &watch.plan.terms;
        // The witness's proof ends with the plan. A new leader may just be behind its own log.
        if self.group.is_established_leader()
            && self.witness_shows_loss(&terms.owner)
            && self.group.state().needs_data_loss_note(&terms.owner, DataLoss::Behind)
        {
            let note = GroupChange::NoteDataLoss(terms.owner.clone(), DataLoss::Behind);
            note_delay(commit(&self.group, note).await);
        }
        let wants_decision = watch.phase == WatchPhase::Joined
            && !self.has_lost_data(&terms.owner)
            // Only an earlier answer of the witness can show that messages are missing here.
            && self.view_of_witness(&terms.owner).is_some()
            && self.failure_detector.silence(&terms.owner) >= terms.after()
            && self.group.state().knows_roles_of(&terms.owner)
            && !self.lacks_signature(watch)
            && self.can_work();
        let may_decide = |view: WitnessView| view.is_open && view.obstacle.is_none();
        let is_urgent =
            wants_decision && self.view_of_witness(&terms.owner).is_some_and(may_decide);
        let silence = self.witnesses().get(&terms.owner).map(|it| it.silence(Instant::now()));
        // The owner isn't protected until the witness has confirmed the current pairing.
        let is_current =
            self.view_of_witness(&terms.owner).is_some_and(|view| view.pairing == watch.pairing);
        if !is_urgent && is_current && silence.is_some_and(|silence| silence < HEARTBEAT) {
            return;
        }
        let call =
            PeerCall { id: watch.plan.id(), pairing: watch.pairing, wants_decision, echo: None };
        let Ok(answer) = self.call(terms, call).await else { return };
        let WitnessAnswer { report, status, acknowledged } = answer;
        let now = Instant::now();
        let is_open = report.as_ref().map(|report| could_replace(report, watch.pairing));
        let obstacle = status.obstacle;
        let pairing = watch.pairing;
        let view = is_open.map(|is_open| WitnessView { pairing, is_open, obstacle, acknowledged });
        self.witnesses().entry(terms.owner.clone()).or_insert(Contact::new(now)).record(now, view);
        let signed =
            report.and_then(|it| it.decision).filter(|_| wants_decision && is_open == Some(true));
        if let Some(signed) = signed.filter(|it| self.is_valid(it, terms, watch.pairing)) {
            note_delay(commit(&self.group, StandbyChange::TakeOver(signed)).await);
        }
    }

    /// Promotes the keys of running takeovers, page by page.
    pub(crate) async fn take_over_keys(&self) {
        loop {
            wait_for_state(&self.group, |state| running_takeover(state).is_some()).await;
            let Some(owner) = running_takeover(&self.group.state()) else { continue };
            // A link to the owner has no answers, but may not have noticed that yet.
            let mut links = self.links.status().into_iter().filter(|link| link.peer != owner);
            if links.all(|link| !link.outgoing.connected || link.outbox <= BACKLOG_MAX) {
                let page = commit(&self.group, StandbyChange::TakeOverPage(owner.clone())).await;
                if page.is_ok() {
                    continue; // requests that arrived meanwhile are ahead of the next page
                }
                note_delay(page);
            }
            sleep(PAGE_PAUSE).await;
        }
    }

    /// Promotes a key that a running takeover has not reached, because a client needs it.
    ///
    /// # Errors
    /// If the command was not committed.
    pub async fn take_over_first(&self, key_id: KeyId) -> Result<(), ServiceError> {
        if !self.group.state().awaits_takeover(key_id) {
            return Ok(());
        }
        commit(&self.group, StandbyChange::TakeOverKey(key_id)).await
    }
}

fn pairings(state: &RegionState) -> impl Iterator<Item = u64> {
    state.watches().map(|watch| watch.pairing)
}

/// Returns an owner whose keys this Region is taking over.
fn running_takeover(state: &RegionState) -> Option<Region> {
    let watch = state.watches().find(|watch| matches!(watch.phase, WatchPhase::TakingOver(_)))?;
    Some(watch.plan.terms.owner.clone())
}

fn could_replace(report: &WitnessReport, pairing: u64) -> bool {
    let verdict = report.decision.as_ref().map(|signed| signed.decision.verdict);
    report.pairing == pairing && verdict != Some(Verdict::Alone)
}
