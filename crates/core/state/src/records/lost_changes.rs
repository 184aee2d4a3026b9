//! Changes of keys and identities that are no longer valid after a forced failover.

use std::fmt;

use meridian_model::{AccountId, KeyId, KeyMaterialId, Region, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::identities::AccessKeyStatus;

/// A change of shared properties that this Region made and that is no longer valid, because another
/// Region was promoted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostChange {
    /// Number of the lost change in this Region, from 1.
    pub number: u64,
    /// The key.
    pub key_id: KeyId,
    /// Its owner.
    pub account: AccountId,
    /// The epoch in which the change was made.
    pub epoch: u64,
    /// The change.
    pub what: LostChangeKind,
    /// Time at which this Region recorded the loss.
    pub at: Timestamp,
}

/// Type of a lost change. New variants go to the end: the position is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LostChangeKind {
    /// A completed rotation. The version still decrypts, but does not encrypt any more.
    Rotation(KeyMaterialId),
    /// A pending rotation, or new imported material that waited for a rotation. The version has not
    /// encrypted anything.
    PendingRotation(KeyMaterialId),
    /// The setting of automatic rotation: its period in days, `None` for off.
    AutomaticRotation(Option<u32>),
    /// A hand-over of the primary role to another Region.
    HandOver(Region),
    /// A scheduled deletion that waited for the deletion of the replicas: its waiting period in
    /// days. The key is disabled instead.
    Deletion(u32),
    /// A requested replica. It joins the set if it is created later.
    Replica(Region),
}

/// Notes about the earlier role of a key, needed to process messages about its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimacyNote {
    /// The key.
    pub key_id: KeyId,
    /// The epoch in which the key was the primary until it was fenced. Removed when the new
    /// primary has sent the rotation settings.
    pub fenced: Option<u64>,
    /// The newest epoch in which the key refused to become the primary; 0 if there is none. A
    /// repeated offer is refused again.
    pub refused: u64,
}

impl fmt::Display for LostChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rotation(material_id) => write!(f, "the rotation to key material {material_id}"),
            Self::PendingRotation(material_id) => {
                write!(f, "the pending rotation to key material {material_id}")
            }
            Self::AutomaticRotation(Some(days)) => {
                write!(f, "automatic rotation every {days} days")
            }
            Self::AutomaticRotation(None) => f.write_str("automatic rotation off"),
            Self::HandOver(region) => write!(f, "the change of the primary to {region}"),
            Self::Deletion(days) => {
                write!(f, "the scheduled deletion, with a waiting period of {days} days")
            }
            Self::Replica(region) => write!(f, "the requested replica in {region}"),
        }
    }
}

impl PrimacyNote {
    pub(crate) const fn empty(key_id: KeyId) -> Self {
        Self { key_id, fenced: None, refused: 0 }
    }
}

/// A change of an identity that is no longer valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostIdentity {
    /// The account.
    pub account: AccountId,
    /// The ARN of the user, group, role or policy, or the ID of the access key.
    pub name: String,
    /// The change.
    pub what: IdentityLoss,
}

/// Type of a change of an identity. New variants go to the end: the position is part of the
/// encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityLoss {
    /// The identity was created or changed.
    Put,
    /// The identity was deleted.
    Deleted,
    /// The access key was created, or its status was changed: the new status.
    AccessKey(AccessKeyStatus),
}

/// A lost change of an identity, as stored in the Region that made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostIdentityChange {
    /// Number of the lost change of an identity in this Region, from 1.
    pub number: u64,
    /// The change.
    pub lost: LostIdentity,
    /// Time at which this Region recorded the loss.
    pub at: Timestamp,
}

impl fmt::Display for IdentityLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put => "made or changed",
            Self::Deleted => "deleted",
            Self::AccessKey(AccessKeyStatus::Active) => "made active",
            Self::AccessKey(AccessKeyStatus::Inactive) => "made inactive",
        })
    }
}
