//! Detection of nodes that have lost entries which they had acknowledged.
//!
//! A node that runs on an old copy of its data, or whose disk lost writes, looks like a node that
//! is only behind. Therefore each leader keeps the newest entry that every node has acknowledged,
//! and includes it in its messages to that node. If the node does not have this entry, it must
//! rejoin like one that knows of its loss (see [`super::rejoin`]).

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::NodeId;
use meridian_storage::CatchUpReason;
use meridian_storage::raft_types::LogId;
use openraft::async_runtime::WatchReceiver;
use parking_lot::{Mutex, MutexGuard};

use crate::group::core::{Core, Engine};
use crate::proto;
use crate::transport::wire;

/// Entries that nodes have acknowledged, as far as this node knows.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedEntries(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The newest entry that each peer has acknowledged to this node.
    acknowledged: BTreeMap<NodeId, LogId>,
    /// The peers whose information about this node was compared since it started.
    compared: BTreeSet<NodeId>,
}

impl AcknowledgedEntries {
    /// Stores that `node` has acknowledged `last`.
    pub(crate) fn record_acknowledged(&self, node: NodeId, last: Option<LogId>) {
        let Some(last) = last else { return };
        let mut known = self.lock();
        let newest = known.acknowledged.entry(node).or_insert(last);
        *newest = last.max(*newest);
    }

    /// Returns the newest entry that `node` has acknowledged, for messages to it.
    pub(crate) fn acknowledged_by(&self, node: NodeId) -> Option<proto::LogId> {
        self.lock().acknowledged.get(&node).map(wire::log_id_out)
    }

    fn is_first_contact(&self, from: NodeId) -> bool {
        self.lock().compared.insert(from)
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}

impl Core {
    /// Checks that this node still has `acknowledged`, the newest entry that it has acknowledged
    /// according to `from`. One check per peer is enough, because a running node does not lose
    /// entries.
    pub(crate) async fn check_lost_entries(
        &self,
        engine: &Engine,
        from: NodeId,
        acknowledged: Option<proto::LogId>,
    ) {
        let Some(acknowledged) = acknowledged.map(wire::log_id_in) else { return };
        if !self.memory.is_first_contact(from) || self.storage.newcomer().must_catch_up() {
            return;
        }
        // A later leader may have removed the entry, but only after this node has followed it.
        let has_lost = engine.with_raft_state(move |state| {
            state.log_ids.last() < Some(&acknowledged)
                && state.vote_ref().leader_id <= acknowledged.leader_id
        });
        if has_lost.await != Ok(true) {
            return;
        }
        tracing::error!(
            node = %self.name, told_by = %from, acknowledged = acknowledged.index,
            data = %self.storage.path().display(),
            "this node has lost entries that it had acknowledged; it must catch up before it votes"
        );
        self.rejoin(CatchUpReason::Behind).await;
    }

    /// Returns the current vote of this node, for a response that refuses a vote.
    pub(crate) fn own_vote(engine: &Engine) -> meridian_storage::raft_types::Vote {
        engine.metrics().borrow_watched().vote
    }
}
