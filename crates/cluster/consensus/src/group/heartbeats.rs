//! The heartbeats of a leader, and the time since a majority has responded to it.
//!
//! A stalled disk must cause no election. A follower responds to heartbeats while it syncs entries,
//! but not while it stores generations or starts a log file, and version 0.4.0 waits for every
//! sync. If responses are overdue, the leader therefore also sends pings.
//!
//! A disk that hangs must not hold the Region up, because the other nodes may be a majority without
//! it. So a node that syncs nothing counts only for a while, whether it leads or follows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::NodeId;
use meridian_storage::raft_types::TypeConfig;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};

use crate::group::core::{Core, Engine};
use crate::timing::Timing;

/// The longest stall of a disk that causes no election, in multiples of `election_max`.
const STALL_ELECTIONS_MAX: u32 = 10;

/// The responses to this leader. Empty while this node does not lead.
#[derive(Debug, Default)]
pub(crate) struct Responses(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The last moment at which a majority had responded, or the begin of the term.
    majority: Option<Instant>,
    nodes: BTreeMap<NodeId, Instant>,
    /// The last response of each node that showed a working disk.
    synced: BTreeMap<NodeId, Instant>,
    /// The nodes that have entries to sync.
    syncing: BTreeSet<NodeId>,
}

impl Responses {
    /// Notes whether `node` has entries to sync.
    pub(crate) fn set_syncing(&self, node: NodeId, is_syncing: bool) {
        let syncing = &mut self.lock().syncing;
        if is_syncing {
            syncing.insert(node);
        } else {
            syncing.remove(&node);
        }
    }

    /// Notes a response of `node` to a heartbeat or to entries. While the node has entries to sync,
    /// it shows no more than the response to a ping.
    pub(crate) fn add(&self, node: NodeId, timing: &Timing) {
        let mut known = self.lock();
        if !known.syncing.contains(&node) {
            known.synced.insert(node, Instant::now());
        }
        drop(known);
        self.add_ping(node, timing);
    }

    /// Notes a response to a ping, unless the disk of `node` has stalled for too long.
    fn add_ping(&self, node: NodeId, timing: &Timing) {
        let mut known = self.lock();
        let synced = *known.synced.entry(node).or_insert_with(Instant::now);
        if synced.elapsed() < timing.election_max * STALL_ELECTIONS_MAX {
            known.nodes.insert(node, Instant::now());
        }
    }

    /// Returns the one of `nodes` that has responded last.
    pub(crate) fn newest_of(&self, nodes: &[NodeId]) -> Option<NodeId> {
        let known = self.lock();
        nodes.iter().copied().max_by_key(|node| known.nodes.get(node))
    }

    /// Returns the time since a majority has responded, as of the last heartbeat.
    pub(crate) fn unanswered(&self) -> Duration {
        self.lock().majority.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Forgets the responses of a term that has ended.
    pub(crate) fn clear(&self) {
        *self.lock() = Known::default();
    }

    fn count(&self, leader: NodeId, other_voters: &[NodeId]) {
        let mut known = self.lock();
        let response = |node| known.nodes.get(node).copied();
        let majority =
            response_of_majority(response(&leader), other_voters.iter().map(response).collect());
        known.majority = majority.max(known.majority.or_else(|| Some(Instant::now())));
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}

/// Sends heartbeats. Must be cancelled when this node does not lead any more. Ends only with the
/// engine.
pub(crate) async fn send(core: &Arc<Core>, engine: &Engine) -> Result<(), Fatal<TypeConfig>> {
    // The first heartbeat of an established leader tells the followers that their state is fresh.
    let _ = timeout(core.timing.heartbeat, core.wait_until_established()).await;
    let mut last_synced = None;
    loop {
        last_synced = respond_to_self(core, engine, last_synced);
        let others = core.other_voters();
        core.responses.count(core.name.node, &others);
        if core.responses.unanswered() > core.timing.overdue() {
            for node in others {
                tokio::spawn(ping(Arc::clone(core), node));
            }
        }
        if core.has_diverged() && !core.is_only_voter() && core.last_confirmation().is_some() {
            core.end_divergence().await;
        }
        engine.trigger().heartbeat().await?;
        sleep(core.timing.heartbeat).await;
    }
}

/// Notes the leader's own response, which counts like a ping if its disk has had entries to sync
/// but is still at the index `synced_before`. Returns the index that is synced now.
fn respond_to_self(core: &Core, engine: &Engine, synced_before: Option<u64>) -> Option<u64> {
    let appended = engine.metrics().borrow_watched().last_log_index;
    let synced = engine.watch_log_progress().get().and_then(|at| at.last_log_id).map(|id| id.index);
    core.responses.set_syncing(core.name.node, synced == synced_before && synced < appended);
    core.responses.add(core.name.node, &core.timing);
    synced
}

async fn ping(core: Arc<Core>, node: NodeId) {
    let Ok(peer) = core.peer(node) else { return };
    if core.peers.responds(&peer, core.timing.election_min).await {
        core.responses.add_ping(node, &core.timing);
    }
}

/// Returns the last moment since which a majority has responded.
fn response_of_majority(own: Option<Instant>, mut others: Vec<Option<Instant>>) -> Option<Instant> {
    others.push(own);
    others.sort_unstable();
    others[(others.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_counts_for_the_majority() {
        let now = Instant::now();
        let silence = |others: &[Option<u64>]| {
            let others = others.iter().map(|ms| ms.map(|ms| now - Duration::from_millis(ms)));
            response_of_majority(Some(now), others.collect()).map(|at| (now - at).as_millis())
        };
        assert_eq!(silence(&[]), Some(0));
        assert_eq!(silence(&[Some(5)]), Some(5));
        assert_eq!(silence(&[None, Some(5)]), Some(5));
        assert_eq!(silence(&[Some(900), Some(5)]), Some(5));
        assert_eq!(silence(&[Some(900), Some(5), None]), Some(900));
        assert_eq!(silence(&[Some(900), Some(5), None, Some(7)]), Some(7));
        assert_eq!(silence(&[None, None, None, Some(7)]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn pings_and_heartbeats_bridge_a_stalled_disk_but_not_one_that_hangs() {
        let timing = Timing::default();
        for respond in [Responses::add_ping, Responses::add] {
            let responses = Responses::default();
            let others = [NodeId(2), NodeId(3)];
            responses.add(NodeId(2), &timing);
            responses.set_syncing(NodeId(2), true);
            for unanswered_seconds in [0, 0, 0, 2, 4] {
                tokio::time::advance(Duration::from_secs(2)).await;
                responses.add(NodeId(1), &timing);
                respond(&responses, NodeId(2), &timing);
                responses.count(NodeId(1), &others);
                assert_eq!(responses.unanswered().as_secs(), unanswered_seconds);
            }
        }
    }
}
