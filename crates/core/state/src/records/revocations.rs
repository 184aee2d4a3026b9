//! Deleted access keys and retired session keys, which every Region remembers.

use meridian_crypto::SessionKeyId;
use meridian_model::{AccessKeyId, Timestamp};
use serde::{Deserialize, Serialize};

/// The deletion of a key. IDs are never used again, so it is final.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revocation {
    /// The time of the deletion. The oldest revocations are dropped first.
    pub at: Timestamp,
    /// The access key, or the name that stands for a session key.
    pub id: AccessKeyId,
}

/// Returns the name under which a session key is revoked. It has the form of an access key ID, so
/// that every released version can store it and pass it on.
pub(crate) fn name_of_session_key(id: SessionKeyId) -> AccessKeyId {
    format!("SESSIONKEY{id}").parse().expect("42 letters and digits")
}
