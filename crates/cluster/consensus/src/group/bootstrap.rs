//! Bootstrap of a new group.
//!
//! The configured node with the lowest number forms the group, once, and only after every
//! configured node has reported an empty log. A node that lost its disk therefore never forms a
//! second group, but rejoins the first one (see [`super::rejoin`]). If all nodes have lost
//! their disks, their reports keep it from forming one (see [`super::founding`]).
//!
//! The process of any node can end at any step of the bootstrap. Until the first leader is elected,
//! the lowest node keeps repeating it: members that restart with an empty log must not vote, and
//! would wait forever for a leader that no node may elect.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::NodeId;
use meridian_storage::raft_types::{LogId, Member, TypeConfig};
use meridian_system::pace::{paced, poll_pause};
use openraft::error::{Fatal, RaftError};
use tokio::time::{Instant, sleep};

use crate::group::core::{Core, Engine};
use crate::group::founding::Founding;
use crate::group::rejoin::found_group;
use crate::proto::FormRequest;
use crate::transport::peers::CallError;

/// Timeout for the message that allows a member to vote.
const ANSWER: Duration = Duration::from_secs(1);
/// The longest pause between two attempts.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// At most first starts, the nodes have decided by then.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// Forms the group if this is the lowest node.
pub(crate) async fn run(core: Arc<Core>, engine: Engine) {
    if core.members.keys().next() != Some(&core.name.node) {
        return;
    }
    let started = Instant::now();
    let mut logged = None;
    while let Ok(begun @ (Progress::Nothing | Progress::Alone)) = progress(&engine).await {
        let answers =
            futures::future::join_all(others(&core).map(|node| core.describe(node))).await;
        if answers.iter().flatten().any(|answer| answer.last.is_some()) {
            if begun == Progress::Nothing {
                tracing::info!("the Raft group already exists; this node is rejoining it");
            }
            return;
        }
        if answers.iter().all(Option::is_some) {
            let own = core.reports.facts().founding;
            let reported = answers.iter().flatten().map(|answer| &answer.founding);
            // A group that is founded already must still get its first leader.
            let obstacle = Founding::of_region(reported.chain([&own]))
                .obstacle()
                .filter(|_| begun == Progress::Nothing);
            if let Some(text) = &obstacle {
                if logged != obstacle && started.elapsed() >= paced(QUIET_TIME) {
                    tracing::warn!("{text}");
                    logged = obstacle;
                }
            } else if allow_others_to_vote(&core).await && begun == Progress::Nothing {
                initialize(&core, &engine).await;
            }
        }
        sleep(poll_pause(started.elapsed(), ASK_AGAIN)).await;
    }
}

/// Progress of the bootstrap, according to the log of this node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The log is empty, and the node has not voted.
    Nothing,
    /// The log contains only the entry of [`initialize`]: no leader has sent entries to this node
    /// yet.
    Alone,
    /// The group has had a leader, or is about to elect one.
    Formed,
}

async fn progress(engine: &Engine) -> Result<Progress, Fatal<TypeConfig>> {
    Ok(match last_entry(engine).await?.map(|id| id.index) {
        // This node has voted, so another node is about to lead.
        None if engine.is_initialized().await? => Progress::Formed,
        None => Progress::Nothing,
        Some(0) => Progress::Alone,
        Some(_) => Progress::Formed,
    })
}

/// Returns the last entry of this node's log, even if it was purged. A node without one has never
/// acknowledged an entry.
pub(crate) async fn last_entry(engine: &Engine) -> Result<Option<LogId>, Fatal<TypeConfig>> {
    engine.with_raft_state(|state| state.log_ids.last().copied()).await
}

fn others(core: &Core) -> impl Iterator<Item = NodeId> {
    core.members.keys().copied().filter(|node| *node != core.name.node)
}

/// Allows all other members to vote. Returns whether all of them have confirmed it.
async fn allow_others_to_vote(core: &Core) -> bool {
    let results =
        futures::future::join_all(others(core).map(|node| allow_to_vote(core, node))).await;
    results.iter().all(Result::is_ok)
}

async fn allow_to_vote(core: &Core, node: NodeId) -> Result<(), CallError> {
    let peer = core.peer(node)?;
    let mut client = peer.control();
    core.peers.call(&peer.name, ANSWER, client.form(FormRequest {})).await.map(drop)
}

async fn initialize(core: &Core, engine: &Engine) {
    if let Err(error) = found_group(core).await {
        tracing::error!(%error, "the Raft group cannot be formed");
        return;
    }
    let members: std::collections::BTreeMap<u64, Member> = core
        .members
        .iter()
        .map(|(node, address)| (node.0, Member { address: address.clone() }))
        .collect();
    match engine.initialize(members).await {
        Ok(()) => tracing::info!(region = %core.name.region, "the group is formed"),
        // The node is stopping, or `Group::stopped` reports why the engine has ended.
        Err(RaftError::Fatal(_)) => {}
        Err(RaftError::APIError(error)) => {
            tracing::error!(%error, "the Raft group cannot be formed");
        }
    }
}
