//! One Raft group per Region: proposals, linearizable reads on every node, membership, and TLS
//! between nodes.
//!
//! ```text
//! PeerListener --routes--> Group::service  (Raft, read index, forwarding: same Region only)
//!                     \--> links           (other Regions; added by `replication`)
//! Group --> engine (openraft) --> storage
//! ```
//!
//! Using a [`Group`] requires no types of openraft, rustls or tonic's generated code.
//!
//! Not in this crate: the meaning of commands (`state`), and the permission to propose them
//! (`service`).

mod acknowledgements;
mod barrier;
mod bootstrap;
mod check_quorum;
mod core;
mod discovery;
mod divergence;
mod faults;
mod forward;
mod forwarder;
pub mod freshness;
mod group;
mod incarnation;
mod leader_tasks;
mod listener;
mod membership;
mod names;
mod network;
mod peers;
mod raft_service;
mod region_clock;
mod reports;
mod shared_requests;
mod timing;
pub mod tls;
mod uptime;
mod wire;

/// The peer protocol, generated from `proto/raft.proto`.
// generated; documented in the .proto file
#[allow(missing_docs, clippy::pedantic, clippy::all, unreachable_pub)]
mod proto {
    tonic::include_proto!("meridian.raft.v1");
}

pub use barrier::Unavailable;
pub use discovery::{PeerData, probe};
pub use faults::{FaultGate, MessageDropped, NoFaults};
pub use forward::{ForwardError, ForwardHandler};
pub use group::{
    COMMAND_MAX, Committed, Group, GroupConfig, GroupStatus, Leadership, MemberStatus,
    ProposeError, StartError, TransferError,
};
pub use listener::{PeerListener, PeerServer};
pub use membership::{Joining, MembershipError};
pub use names::{NodeId, NodeName, operator_dns_name, operator_of_dns_name, region_dns_name};
pub use peers::connect;
pub use raft_service::RaftService;
pub use region_clock::RegionClock;
pub use reports::{NodeFacts, NodeReport};
pub use timing::Timing;
pub use uptime::uptime;
