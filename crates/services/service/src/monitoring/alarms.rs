//! The evaluation of alarms on the leader, once in a minute.

use std::time::Duration;

use meridian_model::ErrorCode;
use meridian_monitoring::alarms::{due_minute, evaluate};
use meridian_state::records::monitoring::Kind;

use crate::changes::commit::Rejected;
use crate::monitoring::Monitoring;

/// Interval of the looks at the clock, which can jump.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time for which an evaluation waits for the values of another node.
const FETCH_TIME: Duration = Duration::from_secs(2);

impl Monitoring {
    /// Evaluates the alarms while this node leads, until the future is dropped.
    pub(crate) async fn run_alarms(&self) {
        let mut leadership = self.node.group().leadership();
        let mut evaluated = None;
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            tokio::time::sleep(INTERVAL).await;
            let due = Some(due_minute(self.node.now()));
            if due == evaluated || !self.node.is_leader() {
                continue;
            }
            match self.evaluate_alarms().await {
                Ok(()) => evaluated = due,
                // For example, a client has changed an alarm in the meantime.
                Err(rejected) => tracing::debug!(?rejected, "the alarms are evaluated again"),
            }
        }
    }

    async fn evaluate_alarms(&self) -> Result<(), Rejected> {
        if self.node.state().all_definitions(Kind::Alarm).next().is_none()
            || self.node.group().successor().is_some()
        {
            return Ok(());
        }
        self.fetch_metrics(FETCH_TIME).await;
        let started = std::time::Instant::now();
        let changes = self.node.blocking(self, |service| {
            let settings = &service.node.config().monitoring;
            evaluate(&service.local.store, &service.node.state(), settings, service.node.now())
        });
        let mut has_conflict = None;
        for change in changes.await? {
            match self.commit_monitoring(change).await {
                Ok(()) => {}
                Err(Rejected::Refused(error)) if error.code == ErrorCode::Conflict => {
                    has_conflict = Some(error);
                }
                Err(Rejected::Refused(error)) => {
                    tracing::warn!(%error, "states of alarms were not stored");
                }
                Err(Rejected::NotLeader) => return Err(Rejected::NotLeader),
            }
        }
        tracing::debug!(milliseconds = started.elapsed().as_millis(), "the alarms were evaluated");
        has_conflict.map_or(Ok(()), |error| Err(error.into()))
    }
}
