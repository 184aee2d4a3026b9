//! Irreversible actions, and their approval by a quorum of operators.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use meridian_model::{KeyId, Region, Timestamp};
use serde::{Deserialize, Serialize};

/// Longest time for which an approval is valid.
pub const VALIDITY_MAX: Duration = Duration::from_hours(24);

/// An action that needs approval. Operators sign its text form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Forced promotions of keys and identities in this Region.
    Promote,
    /// The removal of another Region.
    RemoveRegion(Region),
    /// `ScheduleKeyDeletion` for a protected key.
    DeleteKey(KeyId),
    /// The end of the protection of a key.
    UnprotectKey(KeyId),
    /// A new size of the quorum.
    SetQuorum(u8),
    /// A new Raft group from the data of this node.
    Recover(u64),
    /// The restore of the backup with this checksum.
    Restore(String),
    /// The export of a key for the public key with this fingerprint.
    ExportKey(KeyId, String),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote => f.write_str("promote"),
            Self::RemoveRegion(region) => write!(f, "remove-region:{region}"),
            Self::DeleteKey(key_id) => write!(f, "delete-key:{key_id}"),
            Self::UnprotectKey(key_id) => write!(f, "unprotect-key:{key_id}"),
            Self::SetQuorum(size) => write!(f, "set-quorum:{size}"),
            Self::Recover(node) => write!(f, "recover:{node}"),
            Self::Restore(checksum) => write!(f, "restore:{checksum}"),
            Self::ExportKey(key_id, receiver) => write!(f, "export-key:{key_id}:{receiver}"),
        }
    }
}

/// A text that names no [`Action`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("not an action; a command that lacks approvals prints the one to approve")]
pub struct UnknownAction;

impl FromStr for Action {
    type Err = UnknownAction;

    fn from_str(text: &str) -> Result<Self, UnknownAction> {
        let hash = |text: &str| {
            let is_hash = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
            is_hash.then(|| text.to_ascii_lowercase())
        };
        let action = match text.splitn(3, ':').collect::<Vec<_>>()[..] {
            ["promote"] => Some(Self::Promote),
            ["remove-region", region] => region.parse().ok().map(Self::RemoveRegion),
            ["delete-key", key_id] => key_id.parse().ok().map(Self::DeleteKey),
            ["unprotect-key", key_id] => key_id.parse().ok().map(Self::UnprotectKey),
            ["set-quorum", size] => size.parse().ok().map(Self::SetQuorum),
            ["recover", node] => node.parse().ok().map(Self::Recover),
            ["restore", checksum] => hash(checksum).map(Self::Restore),
            ["export-key", key_id, receiver] => key_id
                .parse()
                .ok()
                .zip(hash(receiver))
                .map(|(key_id, to)| Self::ExportKey(key_id, to)),
            _ => None,
        };
        action.ok_or(UnknownAction)
    }
}

/// An action that at least one operator has approved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionRequest {
    /// The text of the [`Action`].
    pub action: String,
    /// The names of the operators, each with the expiry of the approval. The signatures are in the
    /// audit trail.
    pub approvals: BTreeMap<String, Timestamp>,
}

impl ActionRequest {
    /// Returns the operators whose approvals are valid at `now`.
    pub fn operators(&self, now: Timestamp) -> impl Iterator<Item = &String> {
        self.approvals.iter().filter(move |(_, until)| **until > now).map(|(name, _)| name)
    }
}

/// A change of approvals, or of the rules for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuorumChange {
    /// Stores an approval whose signature the leader has verified.
    Approve {
        /// The text of the [`Action`].
        action: String,
        /// The name in the certificate.
        operator: String,
        /// The expiry.
        until: Timestamp,
    },
    /// Sets the number of operators who must approve; 0 for none.
    SetSize(u8),
    /// Makes the deletion of a key need approval.
    Protect(KeyId),
    /// Ends that.
    Unprotect(KeyId),
}
