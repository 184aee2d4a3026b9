//! One Raft group per Region: proposals, linearizable reads on every node, membership, and TLS
//! between nodes.
//!
//! ```text
//! PeerListener --routes--> Group::service  (Raft, read index, forwarding: same Region only)
//!                     \--> links           (other Regions; added by `replication`)
//! Group --> engine (openraft) --> storage
//! ```
//!
//! Layers, the highest one first. A module uses only its own layer and those below.
//!
//! | layer | contents |
//! |---|---|
//! | `group` | the Raft group: start, proposals, reads, revocations, forwarding, membership |
//! | `clock`, `transport` | uptime, [`freshness`] and leases; listeners and calls of peers |
//! | `proto`, `timing` | generated messages, time limits |
//!
//! Using a [`Group`] requires no types of openraft, rustls or tonic's generated code.
//!
//! Not in this crate: the meaning of commands (`state`), and the permission to propose them
//! (`service`).

mod clock;
mod group;
mod timing;
mod transport;

/// The peer protocol, generated from `proto/raft.proto`.
// generated; documented in the .proto file
#[allow(missing_docs, clippy::pedantic, clippy::all, unreachable_pub)]
mod proto {
    tonic::include_proto!("meridian.raft.v1");
}

pub use clock::freshness;
pub use group::barrier::Unavailable;
pub use group::discovery::{PeerData, probe};
pub use group::forward::{Effects, ForwardError, ForwardHandler};
pub use group::founding::Founding;
pub use group::membership::MembershipError;
pub use group::raft_service::RaftService;
pub use group::reports::{NodeFacts, NodeReport, SlotFacts};
pub use group::survey::Surveyed;
pub use group::{
    COMMAND_MAX, Committed, Group, GroupConfig, GroupStatus, Leadership, MemberStatus,
    ProposeError, StartError, TransferError,
};
pub use timing::Timing;
pub use transport::group_name::OtherGroup;
pub use transport::listener::{PeerListener, PeerServer};
pub use transport::peers::{Connection, Transport, connect};
