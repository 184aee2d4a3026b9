//! Multi-Region keys: sets of a primary and its replicas, which messages keep consistent.
//!
//! | module | content |
//! |---|---|
//! | [`delivery`] | messages of other Regions, in order |
//! | [`membership`] | replicas: requested, created, refused, deleted |
//! | [`shared_rotation`] | rotation, in every Region of the set |
//! | [`primary`] | planned change of the primary |
//! | [`failover`], [`fencing`] | forced change of the primary, and its effects |
//! | [`signed_promotions`] | Regions that may announce changes of a set |
//! | [`digests`], [`resync`] | comparison and repair of replicas |
//! | [`rejoining`] | keys of a restored Region that their sets do not know |
//!
//! The modules use each other: a change of the primary, for example, ends a rotation.

pub(crate) mod delivery;
pub(crate) mod digests;
pub(crate) mod failover;
pub(crate) mod fencing;
pub mod membership;
pub mod primary;
pub(crate) mod rejoining;
pub(crate) mod resync;
pub(crate) mod shared_rotation;
pub(crate) mod signed_promotions;
