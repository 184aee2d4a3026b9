//! The rules for identities that have no ownership record yet.
//!
//! They are frozen: old Raft logs must replay to the same state, and Regions that run 0.3.0 expect
//! these messages. [`super::home::settle`] ends their use.

pub(crate) mod home;
mod lost;
pub(crate) mod messages;
