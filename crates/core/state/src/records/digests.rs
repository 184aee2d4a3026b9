//! Messages with digests of the data that Regions share.

use meridian_model::{AccountId, KeyId, Region};
use serde::{Deserialize, Serialize};

/// Number of buckets that keys are divided into.
pub const BUCKETS: usize = 256;

/// Expected digests of the replicas whose primaries are in the sending Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// For each of the [`BUCKETS`], the sum of the digests of its keys.
    pub buckets: Vec<u64>,
    /// Digest of all identities; `None` if the sender is not their home.
    pub identities: Option<u64>,
}

/// Differences that the receiver of a digest reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Differences {
    /// Buckets with another sum. The answer is the digests of their keys.
    Buckets(Vec<u8>),
    /// Keys with another digest.
    Keys(Vec<KeyId>),
}

/// Expected digest of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDigest {
    /// The key.
    pub key_id: KeyId,
    /// The epoch of its set.
    pub epoch: u64,
    /// Digest of all properties that the set shares.
    pub digest: u64,
}

/// A key that differed from its primary, for the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// Owner of the key.
    pub account: AccountId,
    /// The key.
    pub key_id: KeyId,
    /// The other Region.
    pub with: Region,
}
