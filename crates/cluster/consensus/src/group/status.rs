//! The status of the group and its members, for operators.

use std::time::Duration;

use meridian_model::{NodeId, NodeName};
use meridian_storage::StorageError;
use openraft::async_runtime::WatchReceiver;

use super::{Group, Leadership};
use crate::group::reports::NodeReport;

/// The status of the group on one node, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The node.
    pub name: NodeName,
    /// The current leader and term.
    pub leadership: Leadership,
    /// The last entry in the log.
    pub last_log_index: u64,
    /// The last entry that this node knows to be committed.
    pub committed_index: u64,
    /// The last applied entry.
    pub applied_index: u64,
    /// The last entry in the newest snapshot.
    pub snapshot_index: u64,
    /// True if the node must catch up before it votes.
    pub is_newcomer: bool,
    /// True if a majority has recently confirmed the leader.
    pub has_quorum: bool,
    /// True if the log has only the first of the two steps of a change of the voters.
    pub is_changing_voters: bool,
    /// The members of the group.
    pub members: Vec<MemberStatus>,
}

/// The status of one member, according to the node that reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member.
    pub node: NodeId,
    /// Its address when it was added.
    pub address: String,
    /// True if it votes.
    pub is_voter: bool,
    /// The last entry that is on its disk. Known only to the leader.
    pub matched_index: Option<u64>,
    /// Time since its last response to the leader. Zero for the reporting node itself; `None` if
    /// there was no response, or if the reporting node does not lead.
    pub last_contact: Option<Duration>,
    /// Difference of its clock from the time of the Region, in milliseconds. Negative if the clock
    /// is behind.
    pub clock_ahead_ms: Option<i64>,
    /// Its last report about itself, if there was one.
    pub report: Option<NodeReport>,
}

impl Group {
    /// Returns the status for operators.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        // Copies, because a second borrow of a channel deadlocks if a writer waits for the first.
        let leadership = *self.0.leadership.borrow();
        let metrics = self.0.engine.metrics().borrow_watched().clone();
        let has_quorum =
            self.freshness().is_some_and(|age| age < self.0.core.timing.election_max * 2);
        let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
        let matched = |node: &u64| {
            if *node == self.0.core.name.node.0 {
                return metrics.last_log_index;
            }
            metrics.replication.as_ref()?.get(node)?.as_ref().map(|id| id.index)
        };
        let members =
            metrics.membership_config.membership().nodes().map(|(node, member)| MemberStatus {
                node: NodeId(*node),
                address: member.address.clone(),
                is_voter: voters.contains(node),
                matched_index: matched(node),
                last_contact: self.last_contact(NodeId(*node)),
                clock_ahead_ms: self.clock_ahead_ms(NodeId(*node)),
                report: self.report(NodeId(*node)),
            });
        GroupStatus {
            name: self.0.core.name.clone(),
            leadership,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.as_ref().map_or(0, |id| id.index),
            applied_index: self.0.core.applied(),
            snapshot_index: metrics.snapshot.as_ref().map_or(0, |id| id.index),
            is_newcomer: self.0.core.storage.newcomer().must_catch_up(),
            has_quorum,
            is_changing_voters: metrics.membership_config.membership().get_joint_config().len() > 1,
            members: members.collect(),
        }
    }

    /// Returns what this node reports about itself.
    #[must_use]
    pub fn own_report(&self) -> NodeReport {
        self.0.core.report()
    }

    /// Waits until the state names its partition, and returns the error if this node is configured
    /// with another one. That happens only to a node that has started without data.
    pub async fn partition_refuted(&self) -> StorageError {
        let mut applied = self.applied();
        let is_named =
            applied.wait_for(|_| self.state().stored_partition().is_some()).await.is_ok();
        match self.0.core.storage.check_state() {
            Err(error @ StorageError::OtherPartition { .. }) if is_named => error,
            Ok(()) | Err(_) => std::future::pending().await,
        }
    }

    fn is_this_node(&self, node: NodeId) -> bool {
        node == self.0.core.name.node
    }

    fn last_contact(&self, node: NodeId) -> Option<Duration> {
        let leads = self.0.leadership.borrow().is_leader;
        if self.is_this_node(node) {
            Some(Duration::ZERO)
        } else {
            self.0.core.reports.last_contact(node).filter(|_| leads)
        }
    }

    fn clock_ahead_ms(&self, node: NodeId) -> Option<i64> {
        let clock = &self.0.core.clock;
        if self.is_this_node(node) { Some(clock.own_ahead_ms()) } else { clock.ahead_ms(node) }
    }

    pub(super) fn report(&self, node: NodeId) -> Option<NodeReport> {
        if self.is_this_node(node) {
            Some(self.0.core.report())
        } else {
            self.0.core.reports.report(node)
        }
    }
}
