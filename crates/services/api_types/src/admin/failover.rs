//! Promotions after the loss of a Region, and the changes that they have lost.

use std::collections::BTreeSet;

use meridian_model::Region;
use meridian_state::records::ownership::Record;
use serde::{Deserialize, Serialize};

/// Selection of the keys to promote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub enum PromotedKeys {
    /// The keys with these key IDs.
    Sets(Vec<String>),
    /// Replicas whose primary is in this Region.
    From(Region),
    /// All replicas in the Region that receives the request.
    All,
    /// Replicas whose primary is missing from a restored Region.
    Orphans,
}

/// Results for some of the keys that an operator wants to promote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PromotedPage {
    /// The results, ordered by key ID.
    pub keys: Vec<PromotedKey>,
    /// The key ID after which the next page starts; `None` on the last page.
    pub next: Option<String>,
    /// Data that an operator needs to sign for these keys. Present only in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing: Option<Signing>,
    /// The Regions that may have newer copies of these keys, because they didn't answer or aren't
    /// trusted. `None` if copies can't be compared yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_have_newer: Option<BTreeSet<Region>>,
}

/// The result for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PromotedKey {
    /// The key ID of the set.
    pub key_id: String,
    /// The Region of the primary before the promotion; `None` if the key is not a multi-Region
    /// key.
    pub former: Option<Region>,
    /// The epoch in which this Region has the primary; `None` if the promotion was refused, and in
    /// a dry run.
    pub epoch: Option<u64>,
    /// The reason for a refusal.
    pub refused: Option<String>,
    /// The generation that an operator signs. Present only in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
}

/// Data that an operator needs to sign a promotion of this Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Signing {
    /// The name of the cluster. It is part of the signed text.
    pub cluster_id: String,
    /// The generation in which the next identity home is to have its term.
    pub identity_home_generation: u32,
}

/// Roles that the Region may take over, signed by one operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SignedRoles {
    /// The operator's certificate, DER in base64.
    pub certificate: String,
    /// The time of the signatures, in milliseconds since 1970.
    pub signed_at_ms: u64,
    /// The roles, at most [`SIGNED_ROLES_MAX`].
    pub roles: Vec<SignedRole>,
}

/// A role and the operator's signature for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct SignedRole {
    /// The key ID of the set whose primary moves to the Region; `None` for the home of identities.
    #[serde(default)]
    pub key_id: Option<String>,
    /// The generation that begins with the change.
    pub generation: u32,
    /// The signature in base64.
    pub signature: String,
}

/// Maximum number of signed roles in one request, so that it stays below
/// [`REQUEST_BYTES_MAX`](crate::admin::REQUEST_BYTES_MAX).
pub const SIGNED_ROLES_MAX: usize = 250;

/// Progress of the removal of a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Removal {
    /// Number of sets whose replica in that Region was removed by this request.
    pub changed: usize,
    /// True if more sets have a replica there. The operator must repeat the request.
    pub remaining: bool,
    /// Number of replicas here whose primary is in the removed Region. They must be promoted.
    pub orphans: usize,
}

/// The Region in which identities are changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IdentityHome {
    /// The Region.
    pub home: Region,
    /// The Regions that may have changes which the promotion discards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_have_newer: Vec<Region>,
}

/// A Region's copy of the identities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IdentityStatus {
    /// Its owner and rank; `None` until the cluster has switched to ownership records.
    pub record: Option<Record>,
    /// The number of the home's last message in a copy without a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unranked_sequence: Option<u64>,
    /// The time of that message, by the clock of the home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unranked_as_of_ms: Option<u64>,
    /// True if the Region has never received the identities.
    pub is_missing: bool,
    /// True if the Region is the home, and accepts changes now.
    pub accepts_changes: bool,
    /// True if the Raft group that owned the identities has been replaced or removed.
    pub lacks_owner: bool,
    /// The Regions whose copy has another history after a rollback. It takes a promotion to choose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts_with: Vec<Region>,
}

impl IdentityStatus {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How far a Region agrees with the others about its key sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeySetProgress {
    /// True once the key sets follow ownership records.
    pub has_records: bool,
    /// The Regions whose copies must arrive before the primaries here accept changes.
    pub awaited: Vec<Region>,
    /// True while the Region has more pages of its copies to send.
    pub is_sending: bool,
    /// The number of replicas that an admission has to promote.
    pub orphans: usize,
    /// The number of keys with a risk in the status, unless they are being created or deleted.
    pub disputed: usize,
}

impl KeySetProgress {
    /// Returns whether nothing is left for an admission to do.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.awaited.is_empty() && self.disputed == 0
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A change of shared key properties that was lost in a forced failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostKeyChange {
    /// Number of the lost change. The Region counts them from 1.
    pub number: u64,
    /// The key ID of the set.
    pub key_id: String,
    /// The owner of the key.
    pub account: String,
    /// The epoch in which the change was made.
    pub epoch: u64,
    /// Description of the change.
    pub what: String,
    /// The time at which this Region detected the loss, in milliseconds since 1970.
    pub at_ms: u64,
}

/// A change of identities that was lost when their home was moved by force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostIdentity {
    /// Number of the lost change of identities. The Region counts them from 1.
    pub number: u64,
    /// The ARN of the user, group, role or policy, or the ID of the access key.
    pub identity: String,
    /// The account.
    pub account: String,
    /// Description of the change.
    pub what: String,
    /// The time at which this Region detected the loss, in milliseconds since 1970.
    pub at_ms: u64,
}
