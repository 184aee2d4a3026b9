//! Faults for the tests of users: their description, their effect, and their HTTP API.
//!
//! A [`Fault`] comes from a command line, from JSON or from a scenario. [`Faults`] has those of one
//! process, and decides about the messages between nodes. [`links`] simulates delay and loss.
//! [`FaultClient`] talks to a gateway, with the bodies of [`api`], [`traffic`] and [`recovery`].
//! [`FaultyNode`] serves that API on a node.
//!
//! Always true: every fault ends by itself, and without an active fault a request or message costs
//! one atomic read.

pub mod api;
mod client;
mod failover;
mod fault;
mod faulty_node;
pub mod links;
mod percent;
pub mod recovery;
pub mod serving;
mod table;
mod target;
pub mod traffic;

pub use client::{FaultClient, FaultError};
pub use failover::fail_over;
pub use fault::{Fault, FaultKind, InvalidFault};
pub use faulty_node::FaultyNode;
pub use percent::Percent;
pub use table::{ActiveFault, Faults};
pub use target::{Nodes, Target};
