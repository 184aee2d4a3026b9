//! The time after a restore or recovery: empty nodes join the new group, and a group that has met
//! its successor stops serving.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::nodes::Joining;
use meridian_model::{Clock as _, NodeId};
use meridian_state::Command;
use meridian_state::records::groups::{GroupChange, GroupId};
use meridian_system::pace::paced;

use crate::group::Group;
use crate::group::core::Core;
use crate::transport::group_name::OtherGroup;

/// Pause between two steps of the nodes that join.
const INTERVAL: Duration = Duration::from_millis(250);

impl Group {
    /// Returns the group of this Region for which this node must stop serving clients.
    #[must_use]
    pub fn successor(&self) -> Option<GroupId> {
        self.state().successor(self.core().peers.group.met.newest())
    }

    /// Records that another group of this Region exists. The caller must have proof of it.
    pub fn note_group(&self, group: GroupId) {
        self.core().peers.group.met.add(group);
    }

    /// Returns the nodes of this Region that run with the data of another group.
    #[must_use]
    pub fn nodes_of_other_groups(&self) -> BTreeMap<NodeId, OtherGroup> {
        self.core().peers.group.met.nodes()
    }

    /// Asks the other nodes, and returns those that run with the data of another group right now.
    pub async fn find_other_groups(&self) -> Vec<NodeId> {
        self.core().peers.group.met.forget_nodes();
        self.survey().await;
        self.nodes_of_other_groups().into_keys().collect()
    }

    /// Takes the next step to add a node. It is only added if it has no data.
    async fn add_expected_node(&self, node: NodeId, address: &str) {
        let member = self.status().members.into_iter().find(|member| member.node == node);
        let address = member.map_or_else(|| address.to_owned(), |member| member.address);
        let step = self.add_member(node, address).await;
        if step != Ok(Joining::Voter) {
            return tracing::debug!(%node, ?step, "an expected node does not vote yet");
        }
        tracing::info!(%node, "a node has joined the restored Region");
        let op = GroupChange::ForgetExpectedNode(node.0).into();
        // After a failure, the next step finds the node as a voter again.
        drop(self.propose(&Command { at: self.core().clock.now(), op }).await);
    }
}

/// Writes the deployment and group into the data directory once the state names them.
pub(super) async fn record_lineage(core: Arc<Core>) {
    while let Err(error) = core.storage.record_lineage().await {
        tracing::warn!(%error, "the data directory doesn't record its deployment yet");
        tokio::time::sleep(core.timing.snapshot).await;
    }
}

/// Adds the nodes that the restore has named, while this node leads, until the group stops.
pub(super) async fn add_expected_nodes(group: Group) {
    let stop = group.stop_token();
    let adding = async {
        let mut applied = group.applied();
        loop {
            applied.mark_unchanged();
            let expected: Vec<(u64, String)> = group.state().expected_nodes().cloned().collect();
            if expected.is_empty() && applied.changed().await.is_err() {
                return;
            }
            for (node, address) in &expected {
                let is_expected = group.state().expected_nodes().any(|(it, _)| it == node);
                if is_expected && group.is_established_leader() && group.successor().is_none() {
                    group.add_expected_node(NodeId(*node), address).await;
                }
            }
            tokio::time::sleep(paced(INTERVAL)).await;
        }
    };
    stop.run_until_cancelled(adding).await;
}
