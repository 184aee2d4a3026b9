//! Requests that a node forwards to the leader. This crate does not interpret their bytes.

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_model::{NodeId, NodeName};

/// Version of the forwarded requests. A leader that does not know the version refuses all of them
/// without handling any.
pub(crate) const FORWARD_VERSION: u32 = 1;

tokio::task_local! {
    /// The term for which the request that this task handles was forwarded.
    static TERM: u64;
}

/// Runs a handler whose proposals are refused unless this node leads in `term`.
pub(crate) async fn in_term<T>(term: u64, handler: impl Future<Output = T>) -> T {
    TERM.scope(term, handler).await
}

/// Returns the only term in which the current task may propose commands.
pub(crate) fn required_term() -> Option<u64> {
    TERM.try_with(|term| *term).ok()
}

/// The effects that the handler of a request has on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effects {
    /// Nothing that matters happens before its own task has committed a proposal. If the leader
    /// fails, the log can then prove that the request had no effect.
    Proposals,
    /// It may transfer the leadership. A new leader is then no sign of a failure, so the sender
    /// keeps waiting for the response.
    Handover,
    /// Anything else.
    Any,
}

/// Handler for requests that other nodes of the Region forward to this node while it leads.
pub trait ForwardHandler: Send + Sync + 'static {
    /// Handles one request of `from` and returns the response, which may be an error response.
    fn handle<'a>(&'a self, from: &'a NodeName, body: Bytes) -> BoxFuture<'a, Bytes>;
}

/// A reason why a forwarded request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// This node knows no leader that responds. The request was not handled.
    #[error("no leader is known")]
    NoLeader,
    /// The node that received the request does not lead, or has no handler yet. The request has no
    /// effect.
    #[error("node {0} is not the leader")]
    NotLeader(NodeId),
    /// The request may or may not have been handled.
    #[error("it is not known whether node {node} handled the request: {reason}")]
    Unknown {
        /// The node that received the request.
        node: NodeId,
        /// The error.
        reason: String,
    },
}
