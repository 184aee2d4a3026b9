//! Steps that the leader of each party takes in the same way.

use std::time::Duration;

use meridian_consensus::{Group, ProposeError};
use meridian_model::{Clock, Region, ServiceError};
use meridian_state::records::plans::Plan;
use meridian_state::{Command, Op, RegionState};

use crate::protocol::{invalid, unavailable};

/// Interval between two heartbeats.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(1);
/// Time limit of a call.
pub(crate) const CALL_TIME: Duration = Duration::from_secs(2);

/// Runs `work` for each term in which this node leads, until the node stops.
pub(crate) async fn while_leader<F: Future>(group: &Group, work: impl Fn(u64) -> F) {
    let mut leadership = group.leadership();
    while let Ok(term) = leadership.wait_for(|now| now.is_leader).await.map(|now| now.term) {
        tokio::select! {
            _ = work(term) => return,
            _ = leadership.wait_for(|now| !now.is_leader || now.term != term) => {}
        }
    }
}

/// Waits until the state meets `condition`. Never returns if the node stops before that.
pub(crate) async fn wait_for_state(group: &Group, condition: impl Fn(&RegionState) -> bool) {
    let is_met = group.applied().wait_for(|_| condition(&group.state())).await.is_ok();
    if !is_met {
        std::future::pending::<()>().await;
    }
}

/// Commits a command, and waits until this node has applied it.
pub(crate) async fn commit(group: &Group, op: impl Into<Op>) -> Result<(), ServiceError> {
    match group.propose(&Command { at: group.clock().now(), op: op.into() }).await {
        Ok(committed) => committed.outcome.map(drop),
        Err(ProposeError::NoSpace) => Err(ServiceError::disks_full()),
        Err(error) => Err(unavailable(format!("{}: {error}. Try again.", group.name()))),
    }
}

/// Checks that `from` is the owner of a plan, and that `party` is this group.
pub(crate) fn check_sender(
    group: &Group,
    from: &Region,
    plan: &Plan,
    party: &Region,
) -> Result<(), ServiceError> {
    if plan.terms.owner != *from || *party != group.name().region || plan.terms.check().is_err() {
        return Err(invalid(format!(
            "This is not a valid failover plan between {from} and {}.",
            group.name().region
        )));
    }
    Ok(())
}

/// Logs a step that is tried again later.
pub(crate) fn note_delay(result: Result<(), ServiceError>) {
    if let Err(error) = result {
        tracing::debug!(%error, "an automatic failover step is delayed");
    }
}
