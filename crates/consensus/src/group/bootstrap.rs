//! Bootstrap of a new group, and the return of a member that must catch up, for example because it
//! lost its disk.
//!
//! The configured node with the lowest number forms the group, once, and only after every
//! configured node has reported an empty log. A node that lost its disk therefore never forms a
//! second group. It must catch up before it votes (see [`meridian_storage::CatchUp`]), with
//! entries from a leader that a quorum has confirmed.
//!
//! The process of any node can end at any step of the bootstrap. Until the first leader is elected,
//! the lowest node must start the bootstrap again after a restart: members that restart with an
//! empty log must not vote, and would wait forever for a leader that no node may elect.

use std::sync::Arc;
use std::time::Duration;

use meridian_storage::CatchUpReason;
use meridian_storage::raft_types::{LogId, Member, TypeConfig};
use openraft::error::Fatal;
use tokio_util::sync::CancellationToken;

use crate::group::barrier::request_read_index;
use crate::group::core::{Core, Engine};
use crate::names::NodeId;
use crate::proto::FormRequest;
use crate::transport::peers::CallError;
use crate::transport::wire;

/// Timeout for the message that allows a member to vote.
const ANSWER: Duration = Duration::from_secs(1);
/// Pause before another attempt when members did not respond.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Interval at which a node checks whether it has caught up.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Forms the group if this is the lowest node, and allows this node to vote once it has caught up.
pub(crate) async fn run(core: Arc<Core>, engine: Engine, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = async {
            form(&core, &engine).await;
            settle_when_caught_up(&core, &engine).await;
        } => {}
    }
}

/// Allows this node to vote and to become a candidate.
pub(crate) async fn allow_voting(core: &Core) -> std::io::Result<()> {
    let newcomer = Arc::clone(core.storage.newcomer());
    if newcomer.must_catch_up() {
        core.storage.run_blocking(move || Ok(newcomer.finish()?)).await?;
    }
    Ok(())
}

async fn form(core: &Core, engine: &Engine) {
    if core.members.keys().next() != Some(&core.name.node) {
        return;
    }
    while let Ok(begun) = progress(engine).await {
        if begun == Progress::Formed {
            return;
        }
        let answers = futures::future::join_all(others(core).map(|node| is_new(core, node))).await;
        if answers.contains(&Some(false)) {
            if begun == Progress::Nothing {
                tracing::info!("the group exists already; this node rejoins it");
            }
            return;
        }
        if answers.iter().all(|answer| *answer == Some(true)) && allow_others_to_vote(core).await {
            if begun == Progress::Nothing {
                initialize(core, engine).await;
            } else {
                tracing::info!("the interrupted bootstrap of the group continues");
            }
            return;
        }
        tokio::time::sleep(ASK_AGAIN).await;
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

async fn is_new(core: &Core, node: NodeId) -> Option<bool> {
    Some(core.describe(node).await?.is_new)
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
    if let Err(error) = allow_voting(core).await {
        tracing::error!(%error, "the group cannot be formed");
        return;
    }
    let members: std::collections::BTreeMap<u64, Member> = core
        .members
        .iter()
        .map(|(node, address)| (node.0, Member { address: address.clone() }))
        .collect();
    match engine.initialize(members).await {
        Ok(()) => tracing::info!(region = %core.name.region, "the group is formed"),
        Err(error) => tracing::error!(%error, "the group cannot be formed"),
    }
}

async fn settle_when_caught_up(core: &Core, engine: &Engine) {
    while core.storage.newcomer().must_catch_up() {
        tokio::time::sleep(LOOK_AGAIN).await;
        if has_newest_entry(core, engine).await || has_caught_up(core).await {
            match allow_voting(core).await {
                Ok(()) => tracing::info!("this node has caught up and votes again"),
                Err(error) => tracing::error!(%error, "this node has caught up but cannot vote"),
            }
        }
    }
}

/// Returns whether this node has applied everything that was committed when it asked the leader.
/// This includes entries that the leader itself has not applied yet.
async fn has_caught_up(core: &Core) -> bool {
    let Ok(committed) = request_read_index(core).await else { return false };
    let mut applied = core.storage.reader().applied();
    let reached = applied.wait_for(|applied| *applied >= committed);
    tokio::time::timeout(core.timing.snapshot, reached).await.is_ok_and(|reached| reached.is_ok())
}

/// Returns whether no member has a newer entry than this node. Only a node with copied data, or one
/// without other members, can prove this. Also stores the newest entry of all members, which
/// decides for which candidates this node may vote: a Region whose nodes all run on copies needs
/// this to elect a leader.
async fn has_newest_entry(core: &Core, engine: &Engine) -> bool {
    let is_copy = core.storage.newcomer().reason() == Some(CatchUpReason::Copied);
    let Ok(Some(own)) = last_entry(engine).await else { return false };
    let others = core.known_peers();
    if !is_copy && !others.is_empty() {
        return false; // a single node has no other source of data, so it continues with its own
    }
    let answers =
        futures::future::join_all(others.into_iter().map(|node| newest_entry(core, node))).await;
    let Some(answers) = answers.into_iter().collect::<Option<Vec<LogId>>>() else { return false };
    let newest = answers.into_iter().fold(own, LogId::max);
    core.memory.set_newest(newest);
    newest == own
}

/// Returns the newest entry of another member, or `None` if it is unknown.
async fn newest_entry(core: &Core, node: NodeId) -> Option<LogId> {
    core.describe(node).await?.last.map(wire::log_id_in)
}
