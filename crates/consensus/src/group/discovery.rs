//! The nodes that this node serves.
//!
//! These are the members in its log, or the configured ones while the log is empty. The log of a
//! node that was down may lack the current leader. So after a request of an unknown node, it asks
//! the known ones for their members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use meridian_storage::raft_types::LogId;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::Notify;

use crate::group::core::Core;
use crate::names::{NodeId, NodeName};
use crate::proto::DescribeReply;
use crate::transport::faults::NoFaults;
use crate::transport::incarnation::OwnIncarnation;
use crate::transport::peers::Peers;
use crate::transport::tls::PeerTls;
use crate::transport::wire;

/// Minimum time between two searches.
const PAUSE: Duration = Duration::from_millis(200);

/// Members that other nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// They count until this node has applied the last entry of the reporting node.
    reported: Mutex<(Option<LogId>, BTreeSet<u64>)>,
    wanted: Notify,
}

impl Core {
    /// Returns whether `name` is a member of this group.
    pub(crate) fn is_member(&self, name: &NodeName) -> bool {
        let Some(engine) = self.engine().filter(|_| name.region == self.name.region) else {
            return false;
        };
        let receiver = engine.metrics();
        let metrics = receiver.borrow_watched();
        let in_log = metrics.membership_config.membership();
        let is_empty = in_log.nodes().next().is_none();
        if in_log.get_node(&name.node.0).is_some()
            || is_empty && self.members.contains_key(&name.node)
        {
            return true;
        }
        let (last, members) =
            &*self.discovery.reported.lock().unwrap_or_else(PoisonError::into_inner);
        let is_reported = *last > metrics.last_applied && members.contains(&name.node.0);
        if !is_reported {
            self.discovery.wanted.notify_one();
        }
        is_reported
    }

    /// Returns the members in the log.
    pub(crate) fn stored_members(&self) -> Vec<u64> {
        let Some(engine) = self.engine() else { return Vec::new() };
        let receiver = engine.metrics();
        let metrics = receiver.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(node, _)| *node).collect()
    }

    /// Returns all other nodes in the configuration or in the log.
    pub(crate) fn known_peers(&self) -> BTreeSet<NodeId> {
        let stored = self.stored_members().into_iter().map(NodeId);
        stored.chain(self.members.keys().copied()).filter(|node| *node != self.name.node).collect()
    }

    /// Returns the description of another node; `None` if it does not respond.
    pub(crate) async fn describe(&self, node: NodeId) -> Option<DescribeReply> {
        let reply = self.peers.describe(&*self.peer(node).ok()?).await;
        reply.inspect_err(|error| tracing::debug!(%node, %error, "a member does not respond")).ok()
    }
}

/// Asks other nodes for their members whenever an unknown node has sent a request.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        core.discovery.wanted.notified().await;
        let replies =
            join_all(core.known_peers().into_iter().map(|node| core.describe(node))).await;
        let reported = |reply: DescribeReply| {
            (reply.last.map(wire::log_id_in), reply.members.into_iter().collect())
        };
        if let Some(newest) = replies.into_iter().flatten().map(reported).max() {
            *core.discovery.reported.lock().unwrap_or_else(PoisonError::into_inner) = newest;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The data of a running node, as it reports them to a command for a stopped node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerData {
    /// It has no log.
    Empty,
    /// Term and index of its last entry.
    Until(u64, u64),
    /// It belongs to a group of which the asking node is not a member.
    OtherGroup,
}

/// Asks the other nodes in `addresses` for their data. Nodes that do not respond are left out.
pub async fn probe(
    tls: PeerTls,
    addresses: BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, PeerData> {
    let others: Vec<NodeId> =
        addresses.keys().copied().filter(|node| *node != tls.name().node).collect();
    let peers = Peers::new(Arc::new(tls), Arc::new(NoFaults), addresses, OwnIncarnation::new(None));
    let ask = async |node: NodeId| match peers.describe(&*peers.peer(node, None).ok()?).await {
        Ok(reply) if reply.is_new => Some((node, PeerData::Empty)),
        Ok(reply) => {
            let last = reply.last.unwrap_or_default(); // the first version does not send it
            Some((node, PeerData::Until(last.term, last.index)))
        }
        Err(crate::transport::peers::CallError::Refused(_)) => Some((node, PeerData::OtherGroup)),
        Err(_) => None,
    };
    join_all(others.into_iter().map(ask)).await.into_iter().flatten().collect()
}
