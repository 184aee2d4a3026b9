//! Results of promoting keys and of removing a Region.

use meridian_model::{KeyId, KeyState, Region};
use serde::{Deserialize, Serialize};

/// Result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The key.
    pub key_id: KeyId,
    /// The epoch in which the key is the primary, or the reason of the refusal.
    pub result: Result<u64, PromoteRefusal>,
}

/// Reason why a key was not promoted.
///
/// The texts must not change: they are keys in the JSON output of `region promote`, and released
/// versions of that command compare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PromoteRefusal {
    /// The key does not exist in this Region.
    #[error("the key does not exist in this Region")]
    NotFound,
    /// The key is a single-Region key.
    #[error("the key is not a multi-Region key")]
    NotMultiRegion,
    /// The key is already the primary.
    #[error("the key is the primary already")]
    AlreadyPrimary,
    /// The current version of the key material, or another version of the set, is missing.
    #[error("this Region does not hold all key material of the key")]
    Incomplete,
    /// The Region requires an operator's signature, and there is none for this generation.
    #[error("no operator has signed this: use --operator to give a signing key")]
    NotSigned,
    /// The key is scheduled for deletion. Cancel the deletion first.
    #[error("the key is in the state {0}")]
    WrongState(KeyState),
}

/// Result of a command that removes a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedRegion {
    /// Number of primaries that this command removed a replica from.
    pub changed: usize,
    /// True if more primaries have a replica there. Repeat the command.
    pub remaining: bool,
    /// Replicas whose primary is in the removed Region, at most 10,000.
    pub orphans: Vec<KeyId>,
}

/// A Region that disagrees with this one about the primary of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispute {
    /// The key.
    pub key_id: KeyId,
    /// The other Region.
    pub region: Region,
    /// The epoch of its primary.
    pub epoch: u64,
    /// The disagreement.
    pub kind: DisputeKind,
}

/// Kinds of disagreement. New variants go to the end: the position is part of the encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DisputeKind {
    /// This Region has not accepted the newer claim of the other one to the primary.
    SecondPrimary,
    /// The other Region lacks the primary that this one takes it to have.
    MissingPrimary,
    /// The primary in the other Region does not know the replica here.
    UnknownReplica,
}
