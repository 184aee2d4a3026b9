//! Changes of the members of a group, one member at a time.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::NodeId;
use meridian_model::nodes::Joining;
use meridian_storage::raft_types::Member;
use openraft::ChangeMembers;
use openraft::errors::{ClientWriteError, RaftError};
use tokio::sync::MutexGuard;

use crate::group::reports::NodeReport;
use crate::group::{Group, MemberStatus};
use crate::proto::DescribeReply;
use crate::transport::peers::CallError;

/// A reason why the members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node does not lead; nothing was changed.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The change is not possible, for example because another one is in progress.
    #[error("the members cannot be changed: {0}")]
    Refused(String),
    /// The change may or may not take effect.
    #[error("it is not known whether the change takes effect")]
    Unknown,
    /// The group has stopped on this node.
    #[error("the group has stopped on this node")]
    Stopped,
}

/// With more members, changes are slow and no safer.
const MEMBERS_MAX: usize = 9;

impl Group {
    /// Takes the next step to add a member, which first gets all entries and then votes. Repeat it
    /// until the result is [`Joining::Voter`]. For a member, it changes the stored address.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn add_member(
        &self,
        node: NodeId,
        address: String,
    ) -> Result<Joining, MembershipError> {
        let _changing = self.begin_change().await?;
        let members = self.status().members;
        let Some(member) = members.iter().find(|member| member.node == node) else {
            if members.len() >= MEMBERS_MAX {
                return refused(format!("a Region can have at most {MEMBERS_MAX} nodes"));
            }
            return self.add_learner(node, address).await;
        };
        if member.address != address {
            if let Err(error) = self.describe_at(node, &address).await {
                return Ok(Joining::Unreachable(error.to_string()));
            }
            // Certificates ensure that no other node answers at the new address.
            let change = ChangeMembers::SetNodes(BTreeMap::from([(node.0, Member { address })]));
            self.engine().change_membership(change, false).await.map_err(error)?;
        }
        if !self.can_vote(member) {
            return Ok(Joining::CatchingUp);
        }
        // Also for a voter, because a former leader may have left the change half done.
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([node.0]));
        self.engine().change_membership(change, false).await.map_err(error)?;
        Ok(Joining::Voter)
    }

    /// Waits for other changes to end. Refuses if they have removed this node, because the engine
    /// would still accept a change from it until it has stepped down.
    async fn begin_change(&self) -> Result<MutexGuard<'_, ()>, MembershipError> {
        let changing = self.core().changing_members.lock().await;
        let is_member = self.core().stored_members().contains(&self.name().node.0);
        if is_member { Ok(changing) } else { Err(MembershipError::NotLeader { leader: None }) }
    }

    async fn add_learner(&self, node: NodeId, address: String) -> Result<Joining, MembershipError> {
        let remedy = "stop it, run `meridian node reset` there, and start it";
        match self.describe_at(node, &address).await {
            Err(CallError::Refused(status)) => refused(format!(
                "node {node} refuses the leader ({}). Its [[members]] must list the current \
                 nodes. If it has data, {remedy}",
                status.message()
            )),
            Err(error) => Ok(Joining::Unreachable(error.to_string())),
            Ok(reply) if !reply.is_new => refused(format!("node {node} has data; {remedy}")),
            Ok(reply)
                if reply.format < self.state().format().into()
                    || self.core().peers.old_nodes.contains(node) =>
            {
                refused(format!("node {node} runs an earlier version; upgrade it"))
            }
            Ok(_) => {
                self.core().reports.forget(node);
                self.engine()
                    .add_learner(node.0, Member { address }, false)
                    .await
                    .map_err(error)?;
                Ok(Joining::CatchingUp)
            }
        }
    }

    async fn describe_at(&self, node: NodeId, address: &str) -> Result<DescribeReply, CallError> {
        let peers = &self.core().peers;
        peers.describe(&*peers.peer(node, Some(address))?).await
    }

    /// Returns whether a member responds, has caught up, and shares this history.
    fn can_vote(&self, member: &MemberStatus) -> bool {
        let is_intact = |report: &NodeReport| report.catching_up.is_none() && !report.has_diverged;
        member.last_contact.is_some_and(|silence| silence < self.core().timing.election_max)
            && member.report.as_ref().is_some_and(is_intact)
    }

    /// Waits briefly, because a new leader may not have heard from all members yet.
    async fn await_majority_without(&self, node: NodeId) -> Result<(), MembershipError> {
        let timing = &self.core().timing;
        let deadline = tokio::time::Instant::now() + timing.election_max;
        loop {
            let mut remaining = self.status().members;
            remaining.retain(|member| member.is_voter && member.node != node);
            let all = remaining.len();
            let working = remaining.iter().filter(|member| self.can_vote(member)).count();
            if working * 2 > all {
                return Ok(());
            }
            if tokio::time::Instant::now() >= deadline {
                return refused(format!("only {working} of the {all} remaining nodes are working"));
            }
            tokio::time::sleep(timing.heartbeat).await;
        }
    }

    /// Replaces the configured addresses of the nodes.
    pub fn set_addresses(&self, addresses: BTreeMap<NodeId, String>) {
        *self.core().peers.configured() = addresses;
    }

    /// Returns the nodes in the configuration.
    #[must_use]
    pub fn configured_members(&self) -> BTreeSet<NodeId> {
        self.core().peers.configured().keys().copied().collect()
    }

    /// Removes a member, which need not be running. Can be repeated safely.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembershipError> {
        let _changing = self.begin_change().await?;
        self.await_majority_without(node).await?;
        let members = BTreeSet::from([node.0]);
        let change = ChangeMembers::RemoveVoters(members.clone());
        self.engine().change_membership(change, false).await.map_err(error)?;
        let is_learner = self.status().members.iter().any(|member| member.node == node);
        if !is_learner {
            return Ok(());
        }
        let change = ChangeMembers::RemoveNodes(members);
        self.engine().change_membership(change, false).await.map(drop).map_err(error)
    }
}

fn refused<T>(reason: String) -> Result<T, MembershipError> {
    Err(MembershipError::Refused(reason))
}

type Refusal = RaftError<
    meridian_storage::raft_types::TypeConfig,
    ClientWriteError<meridian_storage::raft_types::TypeConfig>,
>;

fn error(error: Refusal) -> MembershipError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
            MembershipError::NotLeader { leader: to.leader_id.map(NodeId) }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => MembershipError::Unknown,
        RaftError::APIError(error) => MembershipError::Refused(error.to_string()),
        RaftError::Fatal(_) => MembershipError::Stopped,
    }
}
