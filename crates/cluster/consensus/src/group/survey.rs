//! The nodes of a group without a leader, asked one by one.

use std::collections::BTreeMap;

use futures::future::join_all;
use meridian_model::{NodeId, NodeName};
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::group::core::Core;
use crate::group::reports::NodeReport;
use crate::group::{Group, bootstrap};
use crate::transport::peers::CallError;

const CURRENT_MEMBERS: &str = "meridian-current-members";

/// The response of one node to [`Group::survey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Surveyed {
    /// It does not respond.
    Silent,
    /// It does not count the asking node as a member of its group.
    Refuses {
        /// True if it is in contact with a leader, so that its list of members is up to date.
        is_current: bool,
    },
    /// It responds.
    Answers {
        /// Term and index of its last entry; `None` if it has no log.
        last: Option<(u64, u64)>,
        /// Its report, with the storage format that it reads.
        report: Option<Box<NodeReport>>,
    },
}

impl Core {
    /// Returns the response to a node that is not a member.
    pub(crate) fn refusal_of(&self, name: &NodeName) -> Status {
        let text = format!("{name} is not a member of the group of {}", self.name.region);
        let mut refusal = Status::permission_denied(text);
        if self.state_age().is_some_and(|age| age < self.timing.election_max) {
            refusal.metadata_mut().insert(CURRENT_MEMBERS, MetadataValue::from_static("true"));
        }
        refusal
    }
}

impl Group {
    /// Asks all nodes in the log and in the configuration, for at most a second. The result
    /// includes this node.
    pub async fn survey(&self) -> BTreeMap<NodeId, Surveyed> {
        let core = self.core();
        let ask = async |node: NodeId| (node, self.ask(node).await);
        let others = join_all(core.known_peers().into_iter().map(ask)).await;
        let last = bootstrap::last_entry(self.engine()).await.ok().flatten();
        let own = Surveyed::Answers {
            last: last.map(|id| (id.leader_id.term, id.index)),
            report: Some(Box::new(core.report())),
        };
        others.into_iter().chain([(core.name.node, own)]).collect()
    }

    async fn ask(&self, node: NodeId) -> Surveyed {
        let core = self.core();
        let Ok(peer) = core.peer(node) else { return Surveyed::Silent };
        match core.peers.describe(&peer).await {
            Ok(reply) => Surveyed::Answers {
                last: reply.last.map(|last| (last.term, last.index)),
                report: reply.report.map(NodeReport::from_wire).map(Box::new),
            },
            Err(CallError::Refused(status)) if status.code() == tonic::Code::PermissionDenied => {
                Surveyed::Refuses { is_current: status.metadata().contains_key(CURRENT_MEMBERS) }
            }
            Err(_) => Surveyed::Silent,
        }
    }
}
