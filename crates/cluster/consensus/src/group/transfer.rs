//! Transfer of the leadership to another node.

use std::time::Duration;

use futures::future::join_all;
use meridian_model::NodeId;
use meridian_storage::raft_types::{LeaderId, Vote};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::Group;
use super::elections::{adopt_vote, newest_vote};

/// A reason why leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This node does not lead.
    #[error("this node is not the leader")]
    NotLeader,
    /// No other voter can become the leader.
    #[error("there is no other voter to take over")]
    NoSuccessor,
    /// The group has no such member.
    #[error("there is no node {0}")]
    NotAMember(NodeId),
    /// The requested successor cannot serve as a leader.
    #[error("node {0} cannot become the leader: {1}")]
    Unfit(NodeId, &'static str),
    /// The successor did not become the leader in time.
    #[error("the successor did not take over in time; another node may have been elected")]
    Timeout,
}

impl Group {
    /// Transfers leadership to `to`, or to the follower with the most complete log, and waits until
    /// it leads. First waits until `to` can lead, because it may be catching up, and a new leader
    /// may not have a response from it yet. Does nothing if `to` is this node and leads already.
    ///
    /// # Errors
    /// [`TransferError`]; this node then still leads, or an election decides.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        if to == Some(self.name().node) && self.0.leadership.borrow().is_leader {
            return Ok(self.name().node);
        }
        let successor = self.await_successor(to).await?;
        let own_vote = newest_vote(&self.0.engine).await.map_err(|_| TransferError::NotLeader)?;
        let timing = &self.0.core.timing;
        let until = Instant::now() + timing.transfer;
        let mut leadership = self.leadership();
        while Instant::now() < until {
            // The request may get lost, or arrive before the successor has synced all entries.
            self.0
                .engine
                .trigger()
                .transfer_leader(successor.0)
                .await
                .map_err(|_| TransferError::NotLeader)?;
            let moved = leadership.wait_for(|now| now.leader == Some(successor));
            if tokio::time::timeout(timing.election_min, moved)
                .await
                .is_ok_and(|moved| moved.is_ok())
            {
                return Ok(successor);
            }
        }
        self.abandon_transfer(own_vote, successor).await;
        Err(TransferError::Timeout)
    }

    /// Steps down, unless another node has been elected since `own_vote`.
    ///
    /// The engine cannot cancel a transfer, and accepts no proposal until the term ends. If no
    /// other node can become a candidate, only a new election of this node ends it.
    async fn abandon_transfer(&self, own_vote: Vote, successor: NodeId) {
        let engine = &self.0.engine;
        if newest_vote(engine).await.is_ok_and(|vote| vote == own_vote) {
            let next = LeaderId { term: own_vote.leader_id.term + 1, node_id: successor.0 };
            // This fails only if the engine has stopped.
            let _ = adopt_vote(engine, next).await;
        }
    }

    /// Transfers leadership if this node leads. Gives up as soon as too few nodes run to elect a
    /// successor, as when the whole Region is being stopped.
    pub(super) async fn transfer_before_stop(&self) {
        if !self.0.leadership.borrow().is_leader {
            return;
        }
        let transferred = tokio::select! {
            biased;
            transferred = self.transfer_leadership(None) => transferred,
            () = self.await_loss_of_majority() => Err(TransferError::NoSuccessor),
        };
        if let Err(error) = transferred {
            tracing::debug!(%error, "leadership was not transferred");
        }
    }

    async fn await_loss_of_majority(&self) {
        let core = self.core();
        loop {
            let others = core.other_voters();
            let peers: Vec<_> = others.iter().filter_map(|node| core.peer(*node).ok()).collect();
            let pings = peers.iter().map(|peer| core.peers.responds(peer, core.timing.transfer));
            let running = join_all(pings).await.into_iter().filter(|responds| *responds).count();
            if (running + 1) * 2 <= others.len() + 1 {
                return;
            }
            tokio::time::sleep(core.timing.heartbeat / 4).await;
        }
    }

    async fn await_successor(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let timing = &self.0.core.timing;
        let began = Instant::now();
        let until = began + timing.transfer;
        let mut metrics = self.0.engine.metrics();
        loop {
            // A voter that has not responded during the last lease is probably down. A requested
            // one must respond anew, because it may have restarted since.
            let silence_max = if to.is_some() { began.elapsed() } else { timing.election_max };
            let successor = self.choose_successor(to, silence_max);
            // `to` may be able to lead soon, for example if it is a new member that is catching up.
            if to.is_none()
                || !matches!(successor, Err(TransferError::NoSuccessor | TransferError::Unfit(..)))
            {
                return successor;
            }
            match tokio::time::timeout_at(until, metrics.changed()).await {
                Ok(Ok(())) => {}
                _ => return successor,
            }
        }
    }

    fn choose_successor(
        &self,
        to: Option<NodeId>,
        silence_max: Duration,
    ) -> Result<NodeId, TransferError> {
        let metrics = self.0.engine.metrics().borrow_watched().clone();
        let replication = metrics.replication.as_ref().filter(|_| metrics.state.is_leader());
        let matched = replication.ok_or(TransferError::NotLeader)?;
        let own = self.0.core.name.node.0;
        let last_response = |voter: &u64| metrics.heartbeat.as_ref()?.get(voter).copied().flatten();
        let is_responsive =
            |voter: &u64| last_response(voter).is_some_and(|at| at.elapsed() < silence_max);
        if let Some(to) = to {
            if metrics.membership_config.membership().get_node(&to.0).is_none() {
                return Err(TransferError::NotAMember(to));
            }
            if let Some(reason) = self.unfit_to_lead(to) {
                return Err(TransferError::Unfit(to, reason));
            }
        }
        let is_fit = |voter: &u64| self.unfit_to_lead(NodeId(*voter)).is_none();
        let voters = metrics
            .membership_config
            .voter_ids()
            .filter(|voter| *voter != own && is_responsive(voter) && is_fit(voter));
        let mut candidates =
            voters.filter(|voter| to.is_none_or(|to| to.0 == *voter)).collect::<Vec<_>>();
        // Of two equal logs, the one with the later response is less likely to have just stopped.
        candidates
            .sort_by_key(|voter| (matched.get(voter).copied().flatten(), last_response(voter)));
        candidates.last().copied().map(NodeId).ok_or(TransferError::NoSuccessor)
    }

    fn unfit_to_lead(&self, node: NodeId) -> Option<&'static str> {
        self.report(node)?.unfit_to_lead()
    }
}
