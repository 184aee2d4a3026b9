//! The root key of a Region: the ways to seal it, and the keys and secrets that it protects.

pub mod hierarchy;
pub mod identity_secret;
pub mod passphrase;
pub mod sealed_region_key;
pub mod slot_key;
