//! Automatic failover in the background: its start, the plan of the configuration, and its records.

use std::time::Duration;

use meridian_audit::{AuditRecord, JsonText, Trail, TrailError, UserIdentity};
use meridian_failover::Failover;
use meridian_model::{Region, Timestamp};
use meridian_state::records::plans::{Phase, PlanEvent, PlanStep, Terms, Verdict};
use meridian_system::pace::{paced, poll_pause};
use tokio::time::Instant;

use crate::audit::{EVENT_SOURCE, operators_account, own_record};
use crate::scheduler::Scheduler;

const UNSEAL_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Scheduler {
    /// Takes part in automatic failover once the node is unsealed, until the future is dropped.
    pub(super) async fn run_failover(&self) {
        while self.node.ring().is_err() {
            tokio::time::sleep(paced(UNSEAL_PAUSE)).await;
        }
        let Ok(failover) = self.node.failover() else { return };
        tokio::join!(failover.run(), self.keep_plan(failover));
    }

    /// Begins the plan of the configuration, and resumes an interrupted one, as soon as its standby
    /// and its witness can take part.
    async fn keep_plan(&self, failover: &Failover) {
        let mut leadership = self.node.group().leadership();
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            // The other parties usually start at about the same time, so retry often at first.
            let elected = Instant::now();
            while leadership.borrow().is_leader {
                if self.node.is_leader() && self.node.state().identities().regions().is_some() {
                    failover.keep_plan(self.node.configuration().first_plan.clone()).await;
                }
                tokio::time::sleep(poll_pause(elected.elapsed(), RETRY_PAUSE)).await;
            }
        }
    }
}

/// Logs a step of a plan, and writes its audit record.
///
/// # Errors
/// Those of the trail.
pub async fn record_plan_event(
    trail: &Trail,
    region: &Region,
    at: Timestamp,
    PlanEvent { terms, pairing, step }: &PlanEvent,
) -> Result<(), TrailError> {
    let Terms { owner, standby, witness, .. } = terms;
    let (name, outcome) = describe(*step);
    if matches!(step, PlanStep::TakeoverBegan(_) | PlanStep::Entered(Phase::Replaced)) {
        tracing::warn!(%owner, %standby, pairing, "the standby takes over");
    } else {
        tracing::info!(%owner, %standby, pairing, outcome, "automatic failover: {name}");
    }
    let details = JsonText::object(|object| {
        object.unescaped("region", owner).unescaped("standby", standby);
        object.unescaped("witness", witness).unescaped("pairing", pairing);
        object.unescaped("outcome", outcome);
    });
    let identity = UserIdentity::internal(operators_account());
    let record = AuditRecord {
        event_source: EVENT_SOURCE,
        service_event_details: Some(&details),
        ..own_record(&identity, region, name, at, operators_account())
    };
    trail.record(&record).await
}

/// Returns the name of the event, and its outcome.
const fn describe(step: PlanStep) -> (&'static str, &'static str) {
    const STATE: &str = "ChangeFailoverState";
    match step {
        PlanStep::Entered(Phase::Alone) => (STATE, "alone"),
        PlanStep::Entered(Phase::Paired) => (STATE, "paired"),
        PlanStep::Entered(Phase::Replaced) => (STATE, "replaced"),
        PlanStep::Entered(Phase::Returning) => (STATE, "returning"),
        PlanStep::Entered(Phase::Disabled | Phase::Restored) => (STATE, "disabled"),
        PlanStep::Decided(Verdict::Alone) => ("DecideFailover", "alone"),
        PlanStep::Decided(Verdict::Replaced) => ("DecideFailover", "replaced"),
        PlanStep::TakeoverBegan(true) => ("BeginTakeover", "keys and identities"),
        PlanStep::TakeoverBegan(false) => ("BeginTakeover", "keys"),
        PlanStep::TakeoverEnded => ("EndTakeover", "complete"),
    }
}
