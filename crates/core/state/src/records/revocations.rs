//! Withdrawals of access that every Region remembers, whichever copy of the identities it has.
//!
//! Each has a name in the form of an access key ID, so that every released version can store it and
//! pass it on. All but the first take effect from storage format 15.
//!
//! | name | meaning |
//! |---|---|
//! | an access key's ID | The access key is deleted. |
//! | a user's or role's unique ID | The user or role is deleted. |
//! | `SESSIONKEY`, ID | The session key is retired. |
//! | `SESSIONSBEFORE`, time | All older session keys are retired. |
//! | `STATUS`, ID, time, `I` | The access key's deactivation was repeated after a loss. |
//! | `STATUS`, ID, time, `A` | The access key was activated, which lifts earlier deactivations. |

use meridian_crypto::SessionKeyId;
use meridian_model::{AccessKeyId, AccountId, Timestamp, UniqueId};
use serde::{Deserialize, Serialize};

use crate::records::identities::AccessKeyStatus;

/// One entry in a set that merges in any order. IDs are never used again, so a deletion is final.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revocation {
    /// The time of the change. The oldest revocations are dropped first.
    pub at: Timestamp,
    /// The name, which says what is revoked.
    pub id: AccessKeyId,
}

/// Whose revocation it is. Each owner has a list of its own, so none can displace another's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RevocationOwner {
    /// The account that had the user, role or access key.
    Account(AccountId),
    /// The cluster, for its session keys.
    Cluster,
}

pub(crate) fn name_of_principal(id: &UniqueId) -> AccessKeyId {
    id.as_str().parse().expect("16 to 128 letters and digits")
}

pub(crate) fn name_of_session_key(id: SessionKeyId) -> AccessKeyId {
    format!("SESSIONKEY{id}").parse().expect("42 letters and digits")
}

pub(crate) fn name_of_session_cutoff(at: Timestamp) -> AccessKeyId {
    format!("SESSIONSBEFORE{:020}", at.as_millis()).parse().expect("34 letters and digits")
}

pub(crate) fn is_about_session_keys(name: &AccessKeyId) -> bool {
    ["SESSIONKEY", "SESSIONSBEFORE"].iter().any(|prefix| name.as_str().starts_with(prefix))
}

/// The status that an access key was given at some time.
#[derive(Clone, Copy)]
pub(crate) struct StatusMark {
    pub(crate) at: Timestamp,
    pub(crate) status: AccessKeyStatus,
}

impl StatusMark {
    /// The names for one key sort by time, and a deactivation wins a tie.
    pub(crate) fn name(self, key: &AccessKeyId) -> AccessKeyId {
        let letter = match self.status {
            AccessKeyStatus::Active => 'A',
            AccessKeyStatus::Inactive => 'I',
        };
        let name = format!("STATUS{:.101}{:020}{letter}", key.as_str(), self.at.as_millis());
        name.parse().expect("at most 128 letters and digits")
    }

    pub(crate) fn from_name(name: &AccessKeyId) -> Option<Self> {
        Self::with_key(name).map(|(mark, _)| mark)
    }

    /// Also returns the key's ID, of which a name has the first 101 characters.
    pub(crate) fn with_key(name: &AccessKeyId) -> Option<(Self, &str)> {
        let rest = name.as_str().strip_prefix("STATUS")?;
        let (key, mark) = rest.split_at(rest.len().checked_sub(21)?);
        let (millis, letter) = mark.split_at(20);
        let status = match letter {
            "A" => AccessKeyStatus::Active,
            "I" => AccessKeyStatus::Inactive,
            _ => return None,
        };
        Some((Self { at: Timestamp::from_millis(millis.parse().ok()?), status }, key))
    }

    pub(crate) fn deactivates(self) -> bool {
        self.status == AccessKeyStatus::Inactive
    }
}
