//! Gaps in the audit trails. Each node reports its own until an operator acknowledges it.

use std::time::Duration;

use meridian_audit::Trail;
use meridian_consensus::Group;
use meridian_model::{ErrorCode, NodeId, ServiceError};

use crate::monitoring::Monitoring;
use crate::monitoring::questions::Question;

const REPORT_INTERVAL: Duration = Duration::from_millis(250);
const ACKNOWLEDGE_TIME: Duration = Duration::from_secs(3);

/// Keeps a node's report about its audit trail up to date, until the future is dropped.
pub async fn run_trail_reports(group: &Group, trail: &Trail) {
    loop {
        report_trail(group, trail);
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

fn report_trail(group: &Group, trail: &Trail) {
    let cannot_record = !trail.is_healthy();
    group.change_facts(|facts| {
        facts.cannot_record = cannot_record;
        facts.audit_gap = trail.unacknowledged_gap();
        facts.audit_limit_bytes = trail.announced_limit();
        facts.throttled_account = trail.throttled_account();
    });
}

impl Monitoring {
    /// Makes `node` stop reporting `gap`.
    pub(crate) async fn acknowledge_gap(&self, node: NodeId, gap: u64) -> Result<(), ServiceError> {
        let problem = match self.ask(node, Question::AcknowledgeGap(gap), ACKNOWLEDGE_TIME).await {
            Some(true) => return Ok(()),
            Some(false) => "could not store the acknowledgement; check its log",
            None => "isn't responding; try again when it is running",
        };
        Err(ServiceError::new(ErrorCode::ServiceUnavailable, format!("Node {node} {problem}.")))
    }

    /// Returns whether the acknowledgement is stored.
    pub(super) async fn acknowledge_own_gap(&self, gap: u64) -> bool {
        let acknowledge = move |service: &Self| service.node.trail().acknowledge_gap(gap);
        let stored = self.node.blocking(self, acknowledge).await;
        report_trail(self.node.group(), self.node.trail());
        matches!(stored, Ok(Ok(())))
    }
}
