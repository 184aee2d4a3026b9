//! The witness: it listens to the owner, and decides once for each pairing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::Group;
use meridian_model::{Region, ServiceError};
use meridian_pki::Notary;
use meridian_replication::{AskHandler, CannotAnswer};
use meridian_state::records::plans::{
    Case, Decision, Plan, PlanChange, PlanId, Verdict, WitnessChange,
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::failure_detector::FailureDetector;
use crate::health::WitnessHealth;
use crate::leader::{CALL_TIME, check_sender, commit, note_delay, wait_for_state, while_leader};
use crate::protocol::{
    self, Answer, PeerCall, PlanRequest, Question, WitnessQuestion, WitnessReport, invalid,
};

/// A heartbeat waits this long for the disk. It must get its answer even if the disk hangs.
const STORING_TIME: Duration = Duration::from_millis(250);

/// The part of one node in the plans whose witness its group is.
pub struct Witness {
    group: Group,
    failure_detector: FailureDetector,
    /// For each owner, the serial number of its plan and the last message that its standby has
    /// acknowledged. With that, a standby can tell that it has lost data after the owner is gone.
    /// The Raft state has these numbers too, but not while the disk is full.
    acknowledged: Mutex<BTreeMap<Region, (u64, u64)>>,
}

impl Witness {
    /// Returns the part of the node of `group`.
    #[must_use]
    pub fn new(group: Group) -> Self {
        Self { group, failure_detector: FailureDetector::default(), acknowledged: Mutex::default() }
    }

    /// Measures the silence of the owners, until the future is dropped.
    pub async fn run(&self) {
        let listen = |term| async move {
            self.failure_detector.begin(term);
            wait_for_state(&self.group, |state| state.cases().next().is_some()).await;
            self.failure_detector.count_time(|| self.group.is_confirmed_leader()).await;
        };
        while_leader(&self.group, listen).await;
    }

    pub(crate) async fn answer(
        &self,
        from: &Region,
        question: WitnessQuestion,
        acknowledged: Option<u64>,
        notary: &Notary,
    ) -> Answer {
        match question {
            WitnessQuestion::Plan(request) => self.handle(from, request).await?,
            WitnessQuestion::Call(call) => {
                let report = self.report(from, &call, notary).await?;
                let is_dedicated = self.group.state().identities().regions().is_none();
                let told = acknowledged.filter(|_| report.is_some() && *from == call.id.owner);
                if let Some(told) = told {
                    self.note_acknowledged(&call.id, told).await;
                }
                let acknowledged = self.last_acknowledged(&call.id);
                let health = WitnessHealth::of(&self.group, notary, is_dedicated, acknowledged);
                return Ok(protocol::answer_with_health(&report, &health));
            }
        }
        Ok(protocol::answer(&()))
    }

    /// Stores what the owner has `told`. If that fails, the next heartbeat retries.
    async fn note_acknowledged(&self, id: &PlanId, told: u64) {
        self.acknowledged.lock().insert(id.owner.clone(), (id.serial, told));
        if self.group.state().standby_progress(id) < Some(told) {
            let storing = commit(&self.group, WitnessChange::NoteAcknowledged(id.clone(), told));
            if let Ok(stored) = timeout(STORING_TIME, storing).await {
                note_delay(stored);
            }
        }
    }

    fn last_acknowledged(&self, id: &PlanId) -> Option<u64> {
        let heard = self.acknowledged.lock().get(&id.owner).copied();
        let heard = heard.filter(|(serial, _)| *serial == id.serial).map(|(_, last)| last);
        heard.max(self.group.state().standby_progress(id))
    }

    async fn handle(&self, from: &Region, request: PlanRequest) -> Result<(), ServiceError> {
        match request {
            PlanRequest::Check(plan) => self.check(from, &plan),
            PlanRequest::Store(plan) => {
                self.check(from, &plan)?;
                self.failure_detector.restart(from);
                // The signature is of no use here.
                commit(&self.group, WitnessChange::Attend(Plan { signed: None, ..plan })).await
            }
            PlanRequest::Forget(serial) => {
                let id = PlanId { owner: from.clone(), serial };
                if self.group.state().case(&id).is_none() {
                    return Ok(());
                }
                commit(&self.group, PlanChange::Forget(id)).await
            }
        }
    }

    fn check(&self, from: &Region, plan: &Plan) -> Result<(), ServiceError> {
        check_sender(&self.group, from, plan, &plan.terms.witness)
    }

    async fn report(
        &self,
        from: &Region,
        call: &PeerCall,
        notary: &Notary,
    ) -> Result<Option<WitnessReport>, ServiceError> {
        let state = self.group.state();
        let Some(case) = state.case(&call.id) else { return Ok(None) };
        let echo = call.echo.filter(|_| *from == call.id.owner);
        let token = echo.map(|echo| self.failure_detector.hear(from, echo)).unwrap_or_default();
        if let Some(change) =
            next_change(case, from, call, self.failure_detector.silence(&call.id.owner))
        {
            // If this fails, the report shows the pairing unchanged, and the health shows why.
            note_delay(commit(&self.group, change).await);
        }
        let report = |case: &Case| {
            let verdict = case.verdict.filter(|_| case.pairing == call.pairing);
            let terms = case.plan.terms.clone();
            let decision =
                verdict.map(|verdict| Decision { terms, pairing: case.pairing, verdict });
            let decision = decision.and_then(|decision| notary.sign_decision(decision));
            WitnessReport { token, pairing: case.pairing, decision }
        };
        Ok(self.group.state().case(&call.id).map(report))
    }
}

/// Returns the command that a call causes. `silence` is that of the owner.
fn next_change(
    case: &Case,
    from: &Region,
    call: &PeerCall,
    silence: Duration,
) -> Option<WitnessChange> {
    let terms = &case.plan.terms;
    if *from == terms.owner && call.pairing > case.pairing {
        return Some(WitnessChange::Open(call.id.clone(), call.pairing));
    }
    let verdict = if *from == terms.owner {
        Verdict::Alone
    } else if *from == terms.standby && silence >= terms.after() {
        Verdict::Replaced
    } else {
        return None;
    };
    let is_open = call.pairing == case.pairing && case.verdict.is_none();
    (call.wants_decision && is_open)
        .then(|| WitnessChange::Decide(call.id.clone(), call.pairing, verdict))
}

/// Answers the Regions in a group that is only a witness.
pub struct DedicatedWitness {
    /// The part of the node.
    pub witness: Arc<Witness>,
    /// Signs its decisions.
    pub notary: Notary,
}

impl AskHandler for DedicatedWitness {
    fn answer<'a>(
        &'a self,
        from: &'a Region,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        Box::pin(async move {
            let barrier = self.witness.group.read_barrier(Instant::now() + CALL_TIME);
            barrier.await.map_err(|_| CannotAnswer)?;
            let answer = match protocol::decode_question(&question) {
                Some((Question::Witness(question), acknowledged)) => {
                    self.witness.answer(from, question, acknowledged, &self.notary).await
                }
                Some((Question::Standby(_) | Question::Format, _)) | None => {
                    let name = &self.witness.group.name().region;
                    Err(invalid(format!("{name} is only a witness, and has no keys.")))
                }
            };
            Ok(answer.unwrap_or_else(|error| protocol::refusal(&error)))
        })
    }
}

#[cfg(test)]
mod tests {
    use meridian_state::records::plans::Terms;

    use super::*;

    #[test]
    fn only_the_owner_opens_pairings_and_only_its_silence_replaces_it() {
        let regions = ["us-east-1", "us-west-2", "eu-west-1"].map(|it| it.parse().unwrap());
        let [owner, standby, stranger] = &regions;
        let plan =
            Plan { terms: Terms::ring(&regions, None, 15).remove(0), serial: 1, signed: None };
        let id = plan.id();
        let open = Case { plan, pairing: 2, verdict: None };
        let decided = Case { verdict: Some(Verdict::Alone), ..open.clone() };
        let decide = |verdict| Some(WitnessChange::Decide(id.clone(), 2, verdict));
        for (case, from, pairing, wants_decision, seconds, expected) in [
            (&open, owner, 2, false, 0, None),
            (&open, owner, 2, true, 0, decide(Verdict::Alone)),
            (&open, owner, 1, true, 0, None),
            (&decided, owner, 3, false, 0, Some(WitnessChange::Open(id.clone(), 3))),
            (&open, standby, 2, true, 14, None),
            (&open, standby, 2, true, 15, decide(Verdict::Replaced)),
            (&open, standby, 2, false, 15, None),
            (&open, standby, 3, true, 15, None),
            (&decided, standby, 2, true, 15, None),
            (&open, stranger, 2, true, 15, None),
        ] {
            let call = PeerCall { id: id.clone(), pairing, wants_decision, echo: None };
            let change = next_change(case, from, &call, Duration::from_secs(seconds));
            assert_eq!(change, expected, "{from} {call:?} after {seconds} s");
        }
    }
}
