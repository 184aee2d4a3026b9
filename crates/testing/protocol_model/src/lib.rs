//! Models of the protocol between Regions, small enough to be checked in every order of events.
//!
//! [`ownership`] calls the real functions of the ownership record. [`failover`] is a separate
//! specification of pairings and witnesses. In both, a Region is one process without Raft.

pub mod failover;
pub mod ownership;
pub mod set;
