//! The operations of AWS KMS, by resource. Cryptographic operations are grouped by their result.

pub(crate) mod aliases;
pub(crate) mod cryptography;
pub(crate) mod data_key_pairs;
mod emulator_tags;
pub(crate) mod grants;
pub(crate) mod import;
pub(crate) mod key_stores;
pub(crate) mod key_use;
pub(crate) mod keys;
pub(crate) mod last_usage;
pub(crate) mod macs;
pub(crate) mod managed_keys;
pub(crate) mod multi_region;
pub(crate) mod policies;
pub(crate) mod primary_region;
pub(crate) mod recipients;
mod region_requests;
pub(crate) mod rotation;
pub(crate) mod seed;
pub(crate) mod shared_secrets;
pub(crate) mod signatures;
pub(crate) mod tags;
pub(crate) mod work;
