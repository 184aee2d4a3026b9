//! Read barriers, which make a read of the local state linearizable, on any node.
//!
//! The leader confirms with one round of messages to a quorum that it still leads. Its committed
//! index at that time is the read index. A follower requests the read index from the leader. In
//! both cases the node then waits until it has applied that index. Concurrent callers share one
//! round.
//!
//! If two nodes are a quorum, as in a group of three, the vote of one follower is the confirmation:
//! neither node had voted for a newer leader when the read began. A follower sends its vote with
//! its request, and a leader asks for that of one follower. Neither waits for a disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::NodeId;
use meridian_storage::raft_types::Vote;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::ReadPolicy;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::group::Leadership;
use crate::group::core::Core;
use crate::group::elections::newest_vote;
use crate::group::shared_requests::SharedRequests;
use crate::proto::Confirmation;
use crate::transport::peers::CallError;
use crate::transport::wire;

/// A reason why a linearizable read is not possible now. It can always be tried again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// This node knows no leader, or the leader that it knows does not lead any more.
    #[error("no leader is known")]
    NoLeader,
    /// The leader could not reach a quorum.
    #[error("the leader can't reach a quorum")]
    NoQuorum,
    /// The state of this node differs from that of the others.
    #[error("this node's state differs from the other nodes'")]
    Diverged,
    /// The deadline passed.
    #[error("the deadline passed")]
    Timeout,
    /// The group has stopped on this node.
    #[error("the group has stopped on this node")]
    Stopped,
}

type Index = Result<u64, Unavailable>;

/// Gets read indexes for this node and, while it leads, for its followers.
#[derive(Debug)]
pub(crate) struct Barrier {
    own: SharedRequests<Index>,
    leaders: SharedRequests<Index>,
}

impl Barrier {
    /// Starts the tasks that request read indexes. They end when the barrier is dropped.
    pub(crate) fn start(core: &Arc<Core>, leadership: watch::Receiver<Leadership>) -> Self {
        let for_own = Arc::clone(core);
        let for_leaders = Arc::clone(core);
        Self {
            own: SharedRequests::start(move || {
                let core = Arc::clone(&for_own);
                async move { confirm_own_index(&core).await }
            }),
            leaders: SharedRequests::start(move || {
                let core = Arc::clone(&for_leaders);
                let mut leadership = leadership.clone();
                leadership.mark_unchanged();
                async move {
                    // Later reads must not wait for the response of a leader that was replaced.
                    tokio::select! {
                        index = request_read_index(&core) => index,
                        _ = leadership.changed() => Err(Unavailable::NoLeader),
                    }
                }
            }),
        }
    }

    /// Returns the read index for `follower`, which had `vote` after its reads began.
    pub(crate) async fn index_for(
        &self,
        core: &Core,
        follower: NodeId,
        vote: Option<Vote>,
    ) -> Index {
        match index_confirmed_by(core, follower, vote).await {
            Some(index) => Ok(index),
            None => self.confirmed_index().await,
        }
    }

    /// Commits a new entry for a node that has lost data, and returns its index. The confirmation
    /// keeps a leader without a quorum from filling its log with such entries.
    pub(crate) async fn index_for_rejoining(&self, core: &Core) -> Index {
        self.confirmed_index().await?;
        let written = core.engine().ok_or(Unavailable::Stopped)?.write_blank().await;
        written.map(|written| written.log_id.index).map_err(|_| Unavailable::NoQuorum)
    }

    /// Returns the read index if this node leads.
    async fn confirmed_index(&self) -> Index {
        self.own.ask().await.unwrap_or(Err(Unavailable::Stopped))
    }

    /// Returns the read index, from the leader if this node does not lead.
    pub(crate) async fn index(&self, core: &Core) -> Index {
        let leads =
            core.engine().is_some_and(|engine| engine.metrics().borrow_watched().state.is_leader());
        if leads {
            self.confirmed_index().await
        } else {
            self.leaders.ask().await.unwrap_or(Err(Unavailable::Stopped))
        }
    }
}

/// Returns whether `nodes` are a majority of each set of voters.
fn is_quorum(voters: &[BTreeSet<u64>], nodes: [u64; 2]) -> bool {
    voters.iter().all(|set| set.iter().filter(|it| nodes.contains(it)).count() * 2 > set.len())
}

/// Returns the committed index if this node leads, and `vote` of `follower` confirms that.
async fn index_confirmed_by(core: &Core, follower: NodeId, vote: Option<Vote>) -> Option<u64> {
    let vote = vote?;
    let confirmed = core.engine()?.with_raft_state(move |state| {
        let voters = state.membership_state.effective().membership().get_joint_config();
        let is_confirmed = vote == *state.vote_ref()
            && state.server_state.is_leader()
            && is_quorum(voters, [vote.leader_id.node_id, follower.0]);
        // Before it commits an entry of its own, a leader may not know all committed ones.
        let committed = state.local_committed().filter(|id| id.leader_id == vote.leader_id);
        committed.filter(|_| is_confirmed).map(|id| id.index)
    });
    confirmed.await.ok()?
}

/// Returns the vote of this node, and the message that confirms its leader with it.
pub(crate) async fn confirmation(core: &Core) -> Result<(Vote, Confirmation), Unavailable> {
    let engine = core.engine().ok_or(Unavailable::Stopped)?;
    // Read first, because a node that has lost data counts only after it has adopted a vote.
    let counts = core.counts_for_leader();
    let vote = newest_vote(engine).await.map_err(|_| Unavailable::Stopped)?;
    let confirmation = Confirmation {
        vote: counts.then(|| wire::vote_out(&vote)),
        is_rejoining: false,
        checksum: core.storage.reader().checksums().newest().map(wire::checksum_out),
        progress: Some(core.own_progress()),
    };
    Ok((vote, confirmation))
}

/// Asks the follower that has responded last, if one is enough.
async fn ask_one_follower(core: &Core) -> Option<u64> {
    let others = Some(core.other_voters()).filter(|others| others.len() <= 2)?;
    let peer = core.peer(core.responses.newest_of(&others)?).ok()?;
    let reply = core.peers.call(&peer.name, core.timing.heartbeat, peer.confirm()).await;
    index_confirmed_by(core, peer.name.node, wire::vote_in(reply.ok()?.vote).ok()).await
}

async fn confirm_own_index(core: &Core) -> Index {
    let engine = core.engine().ok_or(Unavailable::Stopped)?;
    let sent_at = Instant::now();
    if let Some(index) = ask_one_follower(core).await {
        core.freshness.add_confirmation(sent_at, index);
        return Ok(index);
    }
    match engine.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => {
            let index = linearizer.read_log_id().index();
            core.freshness.add_confirmation(sent_at, index);
            Ok(index)
        }
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
            Err(Unavailable::NoLeader)
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
            Err(Unavailable::NoQuorum)
        }
        Err(RaftError::Fatal(_)) => Err(Unavailable::Stopped),
    }
}

/// Requests the read index from the leader.
async fn request_read_index(core: &Core) -> Index {
    let sent_at = Instant::now();
    let (vote, confirmation) = confirmation(core).await?;
    let leader = NodeId(vote.leader_id.node_id);
    if !vote.committed || leader == core.name.node {
        return Err(Unavailable::NoLeader);
    }
    let peer = core.peer(leader).map_err(|_| Unavailable::NoLeader)?;
    let call = peer.read_index(confirmation);
    match core.peers.call(&peer.name, core.timing.read_index, call).await {
        Ok(reply) => {
            if !reply.is_no_lease {
                core.freshness.add_confirmation(sent_at, reply.index);
            }
            Ok(reply.index)
        }
        Err(CallError::Timeout(_)) => Err(Unavailable::Timeout),
        Err(_) => Err(Unavailable::NoLeader),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_confirm_only_if_they_are_a_majority_of_all_sets_of_voters() {
        let confirm = |sets: &[&[u64]]| {
            let sets: Vec<_> = sets.iter().map(|set| set.iter().copied().collect()).collect();
            is_quorum(&sets, [1, 2])
        };
        assert!(confirm(&[&[1, 2, 3]]));
        assert!(confirm(&[&[1]]), "the follower is a learner");
        assert!(confirm(&[&[1, 2, 3], &[1, 2, 4]]));
        assert!(!confirm(&[&[1, 3, 4]]), "the follower is a learner");
        assert!(!confirm(&[&[1, 2, 3, 4]]));
        assert!(!confirm(&[&[1, 2, 3], &[1, 3, 4]]));
    }
}
