//! Signatures and their certificates: `authority` has those of Regions, the other modules those of
//! operators.

pub(crate) mod authority;
pub(crate) mod plans;
pub(crate) mod signed_action;
pub(crate) mod signed_promotions;
