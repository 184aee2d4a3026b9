//! Faults for the tests of users: their description, their effect, and their HTTP API.
//!
//! A [`Fault`] comes from a command line, from JSON or from a scenario. [`Faults`] has those of one
//! process, and decides about the messages between nodes. [`links`] simulates delay and loss.
//! [`FaultClient`] talks to a gateway, with the bodies of [`api`].
//!
//! Always true: every fault ends by itself, and without an active fault a request or message costs
//! one atomic read.

pub mod api;
mod client;
mod fault;
pub mod links;
mod percent;
mod table;
mod target;

pub use client::{FaultClient, FaultError};
pub use fault::{Fault, FaultKind, InvalidFault};
pub use percent::Percent;
pub use table::{ActiveFault, Faults};
pub use target::{Nodes, Target};
