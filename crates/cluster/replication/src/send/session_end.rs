//! The ways in which a handshake or a session ends.

use meridian_model::NodeId;

use crate::link::status::LinkProblem;

/// Reason why a session ended or could not start.
#[derive(Debug)]
pub(crate) enum SessionEnd {
    /// The contacted node does not lead its Region. Contains the leader, if known.
    NotLeader(Option<NodeId>),
    /// See [`LinkProblem`].
    Problem(LinkProblem),
    /// This node no longer leads its Region, or the link was stopped.
    Stopped,
}

impl From<LinkProblem> for SessionEnd {
    fn from(problem: LinkProblem) -> Self {
        Self::Problem(problem)
    }
}
