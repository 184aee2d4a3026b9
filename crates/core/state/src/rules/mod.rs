//! Rules: one module per resource decides which rows a command changes, or why it is refused.
//!
//! Multi-Region keys are in [`key_sets`], users, roles and their policies in [`identities`].

pub(crate) mod aliases;
pub mod clock;
pub(crate) mod conversion;
pub(crate) mod credential_usage;
pub(crate) mod deletion;
pub(crate) mod domain_keys;
pub mod grants;
pub(crate) mod groups;
pub mod identities;
pub(crate) mod import;
pub mod key_sets;
pub mod key_states;
pub(crate) mod key_stores;
pub(crate) mod keys;
pub(crate) mod later;
pub mod managed_keys;
pub(crate) mod monitoring;
pub mod plans;
pub(crate) mod policies;
pub(crate) mod quorum;
pub(crate) mod recovery;
pub(crate) mod removal;
pub(crate) mod rotation;
pub(crate) mod schedule;
pub(crate) mod tags;
pub(crate) mod usage;
