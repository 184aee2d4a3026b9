//! The nodes that this node serves.
//!
//! These are the members in its log, or the configured ones while the log is empty. The log of a
//! node that was down may lack the current leader. So after a request of an unknown node, it asks
//! the known ones for their members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_model::{NodeId, NodeName, Timestamp};
use meridian_pki::tls::PeerTls;
use meridian_state::RegionState;
use meridian_storage::raft_types::{LeaderId, LogId, Member, TypeConfig};
use meridian_storage::{CatchUpReason, Generations};
use meridian_system::fault_gate::NoFaults;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::group::core::{Core, Engine};
use crate::group::founding::Founding;
use crate::group::reports::NodeReport;
use crate::proto::{Address, DescribeReply};
use crate::transport::group_name::{GroupName, OtherGroup, OwnGroup, relation};
use crate::transport::peers::{CallError, Peers, presents_certificate};
use crate::transport::wire;

/// Minimum time between two searches.
const PAUSE: Duration = Duration::from_millis(200);

/// Members that other nodes have reported.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// They count until this node has applied the last entry of the reporting node.
    reported: Mutex<(Option<LogId>, BTreeMap<NodeId, String>)>,
    wanted: Notify,
}

impl Discovery {
    /// Has the known nodes asked again soon.
    pub(crate) fn request(&self) {
        self.wanted.notify_one();
    }
}

/// What a node says about its data.
#[derive(Clone, Debug)]
pub(crate) struct Description {
    /// `None` if it has no log.
    pub(crate) last: Option<LogId>,
    /// The newest entry that it knows to be committed, unless its history is in doubt.
    pub(crate) committed: Option<LogId>,
    pub(crate) vote: Option<LeaderId>,
    /// The members in its log.
    pub(crate) members: BTreeMap<NodeId, String>,
    /// The way in which it has lost data, if it has not caught up since.
    pub(crate) loss: Option<CatchUpReason>,
    /// True if nothing keeps it from being a candidate.
    pub(crate) is_electable: bool,
    pub(crate) group: GroupName,
    pub(crate) generations: Generations,
    pub(crate) founding: Founding,
}

impl Description {
    pub(crate) fn from_wire(reply: DescribeReply) -> Self {
        let last = reply.last.map(wire::log_id_in);
        let vote = wire::vote_in(reply.vote).ok().map(|vote| vote.leader_id);
        let report = reply.report.map(NodeReport::from_wire).unwrap_or_default();
        let is_intact = !report.has_diverged && report.catching_up.is_none();
        let addresses = reply.addresses.into_iter().map(|one| (NodeId(one.node), one.address));
        Self {
            last,
            committed: reply.committed.map(wire::log_id_in).filter(|_| is_intact),
            vote: vote.max(last.map(|id| id.leader_id)),
            members: addresses.collect(),
            loss: report.loss(),
            is_electable: reply.is_voter && report.may_be_candidate(),
            group: reply.group.map(GroupName::from_wire).unwrap_or_default(),
            generations: reply.generations.map(wire::generations_in).unwrap_or_default(),
            founding: report.facts.founding,
        }
    }

    /// Returns the entry that a starting node waits for. Waiting for the rest of an unelectable
    /// node's log could block the others for good, but every leader has the committed part.
    pub(crate) const fn awaited_entry(&self) -> Option<LogId> {
        if self.is_electable { self.last } else { self.committed }
    }

    /// Returns whether this is possibly the description of a leader, whose number is `node`.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        self.last.is_some_and(|last| last.leader_id.node_id == node.0)
    }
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
        let (last, members) = &*self.reported();
        let is_reported = *last > metrics.last_applied && members.contains_key(&name.node);
        if !is_reported {
            self.discovery.request();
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

    /// Returns the address of `node` according to another member.
    pub(crate) fn reported_address(&self, node: NodeId) -> Option<String> {
        self.reported().1.get(&node).cloned()
    }

    fn reported(&self) -> MutexGuard<'_, (Option<LogId>, BTreeMap<NodeId, String>)> {
        self.discovery.reported.lock()
    }

    /// Returns what this node says about its data.
    pub(crate) async fn description(
        &self,
        engine: &Engine,
    ) -> Result<DescribeReply, Fatal<TypeConfig>> {
        // Read first, so that a node that calls itself intact has the entries that make it so.
        let report = self.report();
        let (last, committed, vote, members) = engine
            .with_raft_state(|state| {
                let members = Arc::clone(state.membership_state.effective());
                let committed = state.local_committed().copied();
                (state.log_ids.last().copied(), committed, *state.vote_ref(), members)
            })
            .await?;
        let address = |(node, member): (&u64, &Member)| Address {
            node: *node,
            address: member.address.clone(),
        };
        Ok(DescribeReply {
            is_new: last.is_none(),
            last: last.as_ref().map(wire::log_id_out),
            committed: committed.as_ref().map(wire::log_id_out),
            format: report.format.into(),
            // Only a leader uses the clock in a report.
            report: Some(report.to_wire(Timestamp::default())),
            vote: Some(wire::vote_out(&vote)),
            is_voter: members.voter_ids().any(|node| node == self.name.node.0),
            addresses: members.nodes().map(address).collect(),
            group: Some(self.peers.group.name().to_wire()),
            generations: Some(wire::generations_out(&self.storage.generations())),
        })
    }

    /// Returns the description of another node; `None` if it does not respond, or is too old.
    pub(crate) async fn describe(&self, node: NodeId) -> Option<Description> {
        let reply = self.peers.describe(&*self.peer(node).ok()?).await;
        let log = |error: &_| tracing::debug!(%node, %error, "a node isn't responding");
        let reply = reply.inspect_err(log).ok()?;
        if self.peers.old_nodes.contains(node) {
            return None;
        }
        let description = Description::from_wire(reply);
        self.check_own_generation(node, &description.generations).await;
        Some(description)
    }

    /// Asks all known nodes, and then the further members in the newest log among them. Waits for
    /// each node at most `within`.
    pub(crate) async fn describe_all(
        &self,
        within: Duration,
    ) -> BTreeMap<NodeId, Option<Description>> {
        let ask = async |node| (node, timeout(within, self.describe(node)).await.ok().flatten());
        let mut answers = BTreeMap::new();
        let mut unasked = self.known_peers();
        while !unasked.is_empty() {
            answers.extend(join_all(unasked.into_iter().map(ask)).await);
            let newest = answers.values().flatten().max_by_key(|answer| answer.last);
            let Some(newest) = newest else { break };
            *self.reported() = (newest.last, newest.members.clone());
            let is_unasked = |node: &NodeId| *node != self.name.node && !answers.contains_key(node);
            unasked = newest.members.keys().copied().filter(is_unasked).collect();
        }
        answers
    }
}

/// Asks the other nodes to describe themselves whenever an unknown node has sent a request, or the
/// engine wants to call one that was too old.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        core.discovery.wanted.notified().await;
        core.describe_all(core.timing.read_index).await;
        tokio::time::sleep(PAUSE).await;
    }
}

/// The data of a running node, as it reports them to a command for a stopped node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerData {
    /// It has no log.
    Empty,
    /// It runs, but has not answered. Usually one side rejects the other's certificate.
    Unknown,
    /// Term and index of its last entry.
    Until(u64, u64),
    /// It belongs to a group of which the asking node is not a member.
    OtherGroup,
    /// Its data is from another deployment or installation, or it has diverged.
    Unrelated,
}

/// Asks the other nodes in `addresses` for their data. Nodes that seem to be down are left out.
/// `own` is the state of the asking node, if it has one, and `cluster_id` is in its configuration.
pub async fn probe(
    tls: PeerTls,
    addresses: BTreeMap<NodeId, String>,
    own: Option<&RegionState>,
    cluster_id: &Arc<str>,
) -> BTreeMap<NodeId, PeerData> {
    let others: Vec<NodeId> =
        addresses.keys().copied().filter(|node| *node != tls.name().node).collect();
    let transport = Arc::new(tls.clone());
    let peers = Peers::new(transport, Arc::new(NoFaults), addresses.clone(), OwnGroup::new(None));
    let own = own.map(GroupName::of).unwrap_or_default();
    let ask = async |node: NodeId| {
        let peer = peers.peer(node, None).ok()?;
        let data = match peers.describe(&peer).await {
            Ok(reply) => peer_data(reply, &own, cluster_id),
            Err(CallError::Refused(_)) => PeerData::OtherGroup,
            Err(_) => {
                let runs = presents_certificate(&tls, &peer.name, &addresses[&node]).await;
                runs.then_some(PeerData::Unknown)?
            }
        };
        Some((node, data))
    };
    join_all(others.into_iter().map(ask)).await.into_iter().flatten().collect()
}

fn peer_data(reply: DescribeReply, own: &GroupName, cluster_id: &Arc<str>) -> PeerData {
    let theirs = reply.group.map(GroupName::from_wire).unwrap_or_default();
    let is_unrelated = relation(own, &theirs, Some(cluster_id)) == Some(OtherGroup::Unrelated)
        || reply.report.is_some_and(|report| report.has_diverged);
    if reply.is_new {
        PeerData::Empty
    } else if is_unrelated {
        PeerData::Unrelated
    } else {
        reply.last.map_or(PeerData::Unknown, |last| PeerData::Until(last.term, last.index))
    }
}

#[cfg(test)]
mod tests {
    use meridian_storage::raft_types::log_id;

    use super::*;
    use crate::proto;

    /// Returns the reply of a node that has entry 9, and knows that entry 7 is committed.
    fn reply(report: proto::NodeReport) -> DescribeReply {
        DescribeReply {
            last: Some(wire::log_id_out(&log_id(2, 1, 9))),
            committed: Some(wire::log_id_out(&log_id(2, 1, 7))),
            is_voter: true,
            report: Some(report),
            ..DescribeReply::default()
        }
    }

    fn diverged() -> proto::NodeReport {
        proto::NodeReport { has_diverged: true, ..Default::default() }
    }

    #[test]
    fn an_unelectable_node_is_awaited_only_for_committed_entries_that_are_not_in_doubt() {
        let awaited =
            |report| Description::from_wire(reply(report)).awaited_entry().map(|id| id.index);
        assert_eq!(awaited(proto::NodeReport::default()), Some(9));
        assert_eq!(awaited(proto::NodeReport { is_sealed: true, ..Default::default() }), Some(7));
        let catching_up = "it has lost data".to_owned();
        assert_eq!(awaited(proto::NodeReport { catching_up, ..Default::default() }), None);
        assert_eq!(awaited(proto::NodeReport { is_sealed: true, ..diverged() }), None);
    }

    #[test]
    fn a_diverged_node_is_not_a_copy() {
        let data = |report| peer_data(reply(report), &GroupName::default(), &"production".into());
        assert_eq!(data(proto::NodeReport::default()), PeerData::Until(2, 9));
        assert_eq!(data(diverged()), PeerData::Unrelated);
    }
}
