//! The errors of a group.

use meridian_model::NodeId;
use meridian_storage::StorageError;

use super::COMMAND_MAX;

/// A reason why a group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The time limits contradict each other.
    #[error("the Raft timeouts are not valid")]
    Timing(#[source] openraft::ConfigError),
    /// This node is not among the members.
    #[error("node {0} is not among the configured members")]
    NotAMember(NodeId),
    /// The data belongs to another deployment or group.
    #[error(transparent)]
    OtherData(StorageError),
    /// The engine refused the stored data.
    #[error("the stored log and state are inconsistent")]
    Engine(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// A reason why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead, or leads without a quorum; nothing was written.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The command is too long; nothing was written.
    #[error("a command of {bytes} bytes is longer than {COMMAND_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The disks of too many nodes are full; nothing was written.
    #[error("the disks of the Region's nodes are full")]
    NoSpace,
    /// The state has to be converted, which too many nodes couldn't follow; nothing was written.
    #[error(
        "this Region accepts no changes until a majority of its nodes run this version; upgrade \
         the other nodes"
    )]
    OldNodes,
    /// The command may or may not take effect: leadership was lost, or the time limit was exceeded.
    #[error("it is not known whether the command takes effect")]
    Unknown,
    /// The group has stopped on this node. The command may still take effect.
    #[error("the group has stopped on this node")]
    Stopped,
}
