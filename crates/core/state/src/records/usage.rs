//! Rows with the last cryptographic use of each key.

use meridian_model::{KeyId, KeyLastUsageTrackingOperation, Timestamp};
use serde::{Deserialize, Serialize};

/// The last successful cryptographic use of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRecord {
    /// The key.
    pub key_id: KeyId,
    /// Time of the operation, from the clock of the node that executed it.
    pub at: Timestamp,
    /// The operation.
    pub operation: KeyLastUsageTrackingOperation,
    /// The UUID of the audit record.
    pub event_id: [u8; 16],
    /// The UUID of the request.
    pub request_id: [u8; 16],
}

impl UsageRecord {
    /// Returns whether this use is later than `other`. If the times are equal, the IDs decide, so
    /// that the result does not depend on the order of arrival.
    #[must_use]
    pub fn is_later_than(&self, other: &Self) -> bool {
        (self.at, self.event_id, self.request_id) > (other.at, other.event_id, other.request_id)
    }
}
