//! A specification of the protocol between Regions: replicas, staged rotation, changes of the
//! primary and forced failover of one multi-Region set, small enough to be checked in every order
//! of events.
//!
//! The specification is independent of the state machine. It has no ids, sealed bytes or time, and
//! defines the effect of each command and each message. The functions of the state machine name the
//! actions of this model that they implement.
//!
//! Not included: Raft (a Region is a single process that never loses state), deletion, and
//! independent properties, which no other Region reads.
//!
//! A link is a queue that never loses, repeats or reorders messages, because sequence numbers and
//! cursors guarantee that. It can delay messages for any time. This is how the model represents a
//! Region that has crashed, is lost or is disconnected.
//!
//! [`failover`] is a model of its own: automatic failover of one role, without key material.
//! [`ownership`] is another, and the only one that calls functions of the state machine.

pub mod failover;
pub mod ownership;
pub mod protocol;
pub mod set;

pub use protocol::{Bounds, Careless, Cluster, Event, Protocol, Restores, Safeguards, Trust};
