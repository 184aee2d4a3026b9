//! The rules of 0.3.0 for identities. They are frozen, because old Raft logs must replay to the same
//! bytes.
//!
//! A converted Region still applies the messages that these rules have left in outboxes, and passes
//! on where they have moved the home. That ends with the first record: see [`super::home::settle`].

pub(crate) mod home;
mod lost;
pub(crate) mod messages;
