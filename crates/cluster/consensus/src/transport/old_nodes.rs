//! Nodes of this Region that run a version before 0.4.0. They take no part in the group.

use std::collections::BTreeSet;

use meridian_model::{NodeId, NodeName};
use parking_lot::Mutex;

/// The nodes whose last message was from such a version.
#[derive(Debug, Default)]
pub(crate) struct OldNodes(Mutex<BTreeSet<NodeId>>);

impl OldNodes {
    /// Notes a message from an old node. Only the first one is logged.
    pub(crate) fn add(&self, name: &NodeName) {
        if self.0.lock().insert(name.node) {
            tracing::error!("{}", advice(name));
        }
    }

    /// Notes that `node` has been upgraded, if it was old.
    pub(crate) fn remove(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.0.lock().contains(&node)
    }
}

/// Returns what an operator has to do about an old node.
pub(crate) fn advice(name: &NodeName) -> String {
    format!(
        "{name} runs a version before 0.4.0, which can't work with this one. Stop all nodes in {}, \
         upgrade them, and start them again",
        name.region
    )
}
