//! Deleted access keys, which every Region remembers.

use meridian_model::{AccessKeyId, Timestamp};
use serde::{Deserialize, Serialize};

/// The deletion of an access key. IDs are never used again, so it is final.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revocation {
    /// The time of the deletion. The oldest revocations are dropped first.
    pub at: Timestamp,
    /// The access key.
    pub id: AccessKeyId,
}
