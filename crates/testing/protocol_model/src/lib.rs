//! Models of the protocol between Regions, small enough to be checked in every order of events.
//!
//! Both call the real functions of the ownership record. [`ownership`] adds restores and
//! promotions, and [`failover`] adds pairings and witnesses. A Region is one process without Raft.

pub mod failover;
mod names;
pub mod ownership;
pub mod set;
