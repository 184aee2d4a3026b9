//! Multi-Region keys. Each member of a key set has a copy of its shared properties, and a copy with
//! a higher [rank](crate::records::ownership) replaces one with a lower rank.
//!
//! | module | content |
//! |---|---|
//! | `set` | loading and storing a copy |
//! | [`primary`] | the changes that a primary makes |
//! | `promotion` | becoming the primary by force |
//! | `sending`, `receiving`, `imported` | the exchange of copies and key material |
//! | `trust`, `signed_promotions` | whose copies are accepted |
//! | `losses` | listing the changes that a newer copy discards |
//! | `lost_versions` | unfinished replicas whose primary was restored |
//! | `last_copies` | destroying a key once the other Regions have been asked |
//! | `survey` | the switch to records, and hearing from all Regions after a restore |
//! | `delivery`, `digests`, `resync` | message order, cross-checks and repair |
//! | `legacy` | the rules for old logs, and for the messages that they have left in outboxes |

pub(crate) mod delivery;
pub(crate) mod digests;
mod imported;
pub(crate) mod last_copies;
mod legacy;
pub(crate) mod losses;
mod lost_versions;
pub mod primary;
pub(crate) mod promotion;
mod receiving;
pub(crate) mod resync;
pub(crate) mod sending;
mod set;
pub(crate) mod signed_promotions;
pub(crate) mod survey;
mod trust;

pub(crate) use legacy::cancellations::is_cancelled_by_removal;

/// The first epoch of a set.
pub(crate) const FIRST_EPOCH: u64 = 1;
