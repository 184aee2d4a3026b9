//! Type parameters of the Raft engine (openraft), and short aliases for its generic types.
//!
//! None of these types is stored or sent in an encoding of openraft: see `codec.rs`.

use std::fmt;

use bytes::Bytes;
use meridian_state::Outcome;

/// The data of a normal log entry: one encoded [`meridian_state::Command`].
///
/// It stays encoded in the log and on the network, so that every node applies exactly the bytes
/// that were acknowledged.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal(pub Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry: the outcome of its command, or `None` for an entry without a
/// command.
#[derive(Debug)]
pub struct Response(pub Option<Outcome>);

/// A member of the group, as stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// `host:port` of the member's peer listener when it was added. An address in the
    /// configuration takes precedence.
    pub address: String,
}

openraft::declare_raft_types!(
    /// The type parameters of openraft.
    pub TypeConfig:
        D = Proposal,
        R = Response,
        NodeId = u64,
        Node = Member,
);

/// Term and leader that created an entry.
pub type LeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
/// Position of an entry and the leader that created it.
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// A vote: the leader or candidate that a node voted for or follows, with its term.
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
/// One entry of the log.
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// The payload of an entry.
pub type Payload = openraft::EntryPayload<Proposal, Membership>;
/// The members of the group.
pub type Membership = openraft::Membership<u64, Member>;
/// A membership with the position of the entry that set it.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// The last log id that a snapshot contains, and the membership at that position.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// Creates a log id from its parts.
#[must_use]
pub fn log_id(term: u64, node: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: node }, index)
}
