//! The state of a Region: its tables, and the indexes that are derived from them.
//!
//! The only writes are commits of changes that [`crate::rules`] have decided.

pub mod catching_up;
mod credential_usage;
mod grant_index;
pub mod grants;
mod groups;
pub mod identities;
pub mod identity_home;
mod imported_material;
pub mod key_sets;
mod key_stores;
mod keys;
mod last_copies;
pub mod log_position;
pub mod monitoring;
mod offers;
mod outbox;
pub mod plans;
pub(crate) mod promotion;
mod quorum;
mod recovery;
pub mod region_state;
mod restore_proofs;
mod revocations;
pub(crate) mod rotation;
pub mod schedule;
pub(crate) mod set_aside;
mod signed_promotions;
pub(crate) mod storage;
mod stored_bytes;
pub mod stored_policies;
pub(crate) mod sums;
mod timeline;
