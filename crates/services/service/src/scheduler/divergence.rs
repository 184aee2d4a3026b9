//! The audit records of a node whose state differs from its leader's.
//!
//! A rolled-back disk also loses its audit records, so these may be the only sign for an
//! operator that the Region had a second history.

use std::time::Duration;

use meridian_audit::{AuditRecord, UserIdentity};
use tokio::time::Instant;

use crate::audit::{EVENT_SOURCE, operators_account, own_record};
use crate::scheduler::Scheduler;

const DIVERGENCE: &str = "DetectDivergence";
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The record is written again, so that a search of the last hours finds it.
const RECORD_INTERVAL: Duration = Duration::from_hours(1);

impl Scheduler {
    /// Records a divergence for as long as it lasts. Runs until the future is dropped.
    pub(crate) async fn run_divergence_records(&self) {
        let mut recorded_at: Option<Instant> = None;
        loop {
            let is_due = recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL);
            if !self.node.group().has_diverged() {
                recorded_at = None;
            } else if is_due && self.record_own_divergence().await {
                recorded_at = Some(Instant::now());
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns whether the record was written.
    async fn record_own_divergence(&self) -> bool {
        let identity = UserIdentity::internal(operators_account());
        let region = &self.node.group().name().region;
        let record = AuditRecord {
            event_source: EVENT_SOURCE,
            ..own_record(&identity, region, DIVERGENCE, self.node.now(), operators_account())
        };
        self.node.write_record(&record).await.is_ok()
    }
}
