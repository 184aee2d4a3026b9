//! Commands, messages and rows: everything that is stored, sent or proposed, with its encoding.
//!
//! Types only. The rules that read and change them are in [`crate::rules`].

pub mod accounts;
pub(crate) mod class;
pub mod command;
pub mod credential_usage;
pub mod digests;
pub mod epoch;
pub mod grants;
pub mod groups;
pub mod identities;
pub mod identity_changes;
pub mod identity_messages;
pub mod identity_transfers;
mod in_force;
pub mod key_sets;
pub mod key_stores;
pub mod keys;
pub mod last_copies;
pub mod links;
pub mod lost_changes;
pub mod messages;
pub mod monitoring;
pub mod offers;
pub mod ownership;
pub mod plans;
pub mod promotion;
pub mod quorum;
pub mod recovery;
pub mod restore_proofs;
pub mod resync;
pub mod revocations;
pub mod rows;
pub mod set_aside;
pub mod signed_promotions;
pub mod survival;
pub(crate) mod table_list;
pub mod timeline;
pub mod usage;
