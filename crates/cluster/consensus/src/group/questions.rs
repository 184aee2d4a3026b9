//! Questions to any member, about data that are not in the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_model::NodeId;

use crate::group::Group;
use crate::group::forward::ForwardHandler;
use crate::proto::Question;

impl Group {
    /// Sets the handler that answers the questions of other members.
    pub fn set_question_handler(&self, handler: Arc<dyn ForwardHandler>) {
        *self.core().questions.write() = Some(handler);
    }

    /// Returns the other members of the group.
    #[must_use]
    pub fn other_members(&self) -> Vec<NodeId> {
        let members = self.core().stored_members().into_iter().map(NodeId);
        members.filter(|node| *node != self.name().node).collect()
    }

    /// Returns the answer of another member. Returns `None` if it does not answer `within` that
    /// time.
    pub async fn ask_member(&self, node: NodeId, body: Bytes, within: Duration) -> Option<Bytes> {
        let core = self.core();
        let peer = core.peer(node).ok()?;
        let mut client = peer.bulk();
        let answer = core.peers.call(&peer.name, within, client.ask(Question { body })).await;
        let log = |error: &_| tracing::debug!(%node, %error, "a node didn't respond to a query");
        answer.inspect_err(log).ok().map(|answer| answer.body)
    }
}
