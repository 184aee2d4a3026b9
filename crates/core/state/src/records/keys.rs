//! Rows of KMS keys: properties, key material, rotation, aliases, tags and policies.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::SealedMaterial;
use meridian_model::{
    AccountId, AliasName, KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsageType,
    MultiRegionKeyType, OriginType, Region, RotationType, Timestamp,
};
use meridian_policy::StoredPolicy;
use serde::{Deserialize, Serialize};

/// Returns the Regions whose replicas exist.
pub(crate) fn created(set: &MultiRegion) -> impl Iterator<Item = &Region> {
    set.replicas
        .iter()
        .filter(|(_, status)| **status == ReplicaStatus::Created)
        .map(|(region, _)| region)
}

/// A KMS key of this Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Key ID.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Creation time of the key in this Region.
    pub created_at: Timestamp,
    /// Description, 0 to 8,192 characters.
    pub description: String,
    /// Key spec; never changes.
    pub spec: KeySpec,
    /// Key usage; never changes.
    pub usage: KeyUsageType,
    /// Origin of the key material; never changes.
    pub origin: OriginType,
    /// Key state.
    pub state: KeyState,
    /// Set only while the state is `PendingDeletion` or `PendingReplicaDeletion`.
    pub deletion: Option<Deletion>,
    /// The version of the material that encrypts; `None` until the key has material.
    pub current_material: Option<KeyMaterialId>,
    /// The set that the key belongs to; `None` for a single-Region key.
    pub multi_region: Option<MultiRegion>,
}

/// A scheduled deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// The waiting period, 7 to 30 days.
    pub window_days: u32,
    /// End of the period; `None` while a primary waits for the deletion of its replicas.
    pub due: Option<Timestamp>,
}

/// The multi-Region set of a key, as this Region knows it. Equal in every Region of the set once
/// all announcements have arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MultiRegion {
    /// Fencing number: increases with every change of the primary.
    pub epoch: u64,
    /// Increases with every change of the membership within an epoch.
    pub version: u64,
    /// The Region of the primary.
    pub primary: Region,
    /// The Regions of the replicas.
    pub replicas: BTreeMap<Region, ReplicaStatus>,
    /// Versions of the material that have not arrived yet.
    pub missing_materials: BTreeSet<KeyMaterialId>,
}

impl MultiRegion {
    /// Returns the role of the key of `region` in the set.
    #[must_use]
    pub fn role(&self, region: &Region) -> MultiRegionKeyType {
        if &self.primary == region {
            MultiRegionKeyType::Primary
        } else {
            MultiRegionKeyType::Replica
        }
    }

    /// Returns every Region that has a key of the set, the Region of the primary first.
    pub fn regions(&self) -> impl Iterator<Item = &Region> {
        std::iter::once(&self.primary).chain(self.replicas.keys())
    }
}

/// Progress of the creation of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaStatus {
    /// The primary has sent the request; the other Region has not confirmed it yet.
    Reserved,
    /// The other Region has the key.
    Created,
}

/// One version of a key's material, sealed by a domain key of this Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaterialRecord {
    /// The key.
    pub key_id: KeyId,
    /// The version.
    pub material_id: KeyMaterialId,
    /// Time at which this Region stored it.
    pub created_at: Timestamp,
    /// The sealed bytes.
    pub sealed: SealedMaterial,
}

/// Metadata of one version of a key's material. It is kept when the material is deleted: imported
/// material that was deleted or has expired can be imported again, but no other material in its
/// place.
///
/// Generated versions that did not become current by a rotation, such as the first one of a key,
/// have no such row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    /// The key.
    pub key_id: KeyId,
    /// The version.
    pub material_id: KeyMaterialId,
    /// The rotation that made the version current; `None` for the first version and for a pending
    /// one.
    pub rotation: Option<Rotated>,
    /// Details of the import; `None` for generated material, and for material that was imported
    /// only in other Regions of the set.
    pub import: Option<Imported>,
}

/// A completed rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotated {
    /// Time at which the version became current.
    pub at: Timestamp,
    /// Automatic or on demand.
    pub kind: RotationType,
}

/// Details of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// Description from the import request, 0 to 256 characters.
    pub description: Option<String>,
    /// Expiry of the material; `None` if it does not expire.
    pub valid_to: Option<Timestamp>,
}

/// Rotation settings and progress of one key. Only symmetric encryption keys have this row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationRecord {
    /// The key.
    pub key_id: KeyId,
    /// Automatic rotation; `None` while it is off.
    pub automatic: Option<AutomaticRotation>,
    /// Number of on-demand rotations so far, at most 25.
    pub on_demand: u32,
    /// The version that becomes current with the next rotation.
    pub pending: Option<PendingRotation>,
}

/// Settings of automatic rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutomaticRotation {
    /// 90 to 2,560 days.
    pub period_days: u32,
    /// Due time of the next rotation. The rotation is delayed while the key is not enabled.
    pub next: Timestamp,
}

/// A version of the material that waits to become current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRotation {
    /// The version.
    pub material_id: KeyMaterialId,
    /// Start and kind of the rotation; `None` for imported material whose rotation was not
    /// requested yet.
    pub started: Option<Rotated>,
    /// Regions of the set that have not confirmed that they have the version.
    pub waiting_for: BTreeSet<Region>,
}

/// An alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasRecord {
    /// Owner.
    pub account: AccountId,
    /// Name, including the prefix `alias/`.
    pub name: AliasName,
    /// The target key.
    pub target: KeyId,
    /// Creation time.
    pub created_at: Timestamp,
    /// Time of the last update.
    pub updated_at: Timestamp,
}

/// The tags of one key: at most 50, keys of 1 to 128 and values of 0 to 256 characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagsRecord {
    /// The key.
    pub key_id: KeyId,
    /// Tag key to tag value.
    pub tags: BTreeMap<String, String>,
}

/// The key policy of one key, verbatim; a key without this row has the default policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRecord {
    /// The key.
    pub key_id: KeyId,
    /// The document, at most 32,768 bytes.
    pub policy: StoredPolicy,
}
