//! Messages between Regions.
//!
//! A message is in the outbox from the commit that caused it until the other Region has applied it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_crypto::{SealedMaterial, SealedSecret};
use meridian_model::{
    AccountId, ErrorCode, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region,
    RotationType, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::quotas::{CHANGES_MISSED, FAILOVERS_MISSED};
use crate::records::digests::{Differences, Digest, Divergence, KeyDigest};
use crate::records::epoch::Epoch;
use crate::records::identities::ForcedHome;
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::identity_transfers::{Purpose, Report};
use crate::records::key_sets::SetMessage;
use crate::records::keys::{
    AutomaticRotation, MultiRegion, PendingRotation, ReplicaStatus, Rotated,
};
use crate::records::lost_changes::{LostChange, LostIdentity};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::plans::{PLAN_FORMAT, PlanMessage};
use crate::records::recovery::SAFEGUARD_FORMAT;
use crate::records::revocations::{Revocation, RevocationOwner};
use crate::records::signed_promotions::{SIGNED_PROMOTION_FORMAT, SignedPromotion};
use crate::records::timeline::TimelinePage;

impl Membership {
    /// Returns whether this membership is newer than `known`. Two Regions that are promoted at the
    /// same time have the same epoch; then the names of the Regions decide.
    pub(crate) fn is_newer_than(&self, known: &MultiRegion) -> bool {
        self.is_plausible(known)
            && (self.epoch, &self.primary, self.version)
                > (known.epoch, &known.primary, known.version)
    }

    /// Returns whether missed changes can explain the difference between the numbers. Without this
    /// check, one forged announcement could use up all remaining epochs and versions.
    pub(crate) fn is_plausible(&self, known: &MultiRegion) -> bool {
        let generation = |epoch| Epoch(epoch).generation();
        generation(self.epoch) <= generation(known.epoch).saturating_add(FAILOVERS_MISSED)
            && self.version <= known.version.saturating_add(CHANGES_MISSED)
    }

    /// Returns whether another Region took over the role from the primary of `known` by force.
    pub(crate) fn is_forced_over(&self, known: &MultiRegion) -> bool {
        let generation = Epoch(self.epoch).generation();
        let known_generation = Epoch(known.epoch).generation();
        // If two Regions were promoted at the same time, the one that had to step down may already
        // have changed the primary.
        generation > known_generation || (generation > 0 && self.primary != known.primary)
    }
}

/// A message to another Region, or an audit event of this Region. New variants go to the end: the
/// position is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Request of the primary to create a replica.
    CreateReplica(NewReplica),
    /// One version of the material. The message does not contain the bytes: the sender opens them
    /// and seals them again for each delivery attempt.
    TransferMaterial(MaterialReference),
    /// The current membership of a set, from its primary.
    SetMembership(Membership),
    /// The requested replica was created.
    ReplicaCreated(KeyId),
    /// The requested replica cannot be created.
    ReplicaRefused {
        /// The key.
        key_id: KeyId,
        /// The reason.
        code: ErrorCode,
    },
    /// The replica of the sender was deleted. Only for the first epoch of a set; see
    /// [`Message::ReplicaMissing`].
    ReplicaDeleted(KeyId),
    /// Audit event of this Region: a key was deleted at the end of its waiting period.
    KeyDeleted {
        /// Owner of the key.
        account: AccountId,
        /// The key.
        key_id: KeyId,
    },
    /// Rotation settings and versions of a key, from its primary.
    SetRotation(SharedRotation),
    /// The replica of the sender has the pending version.
    MaterialInstalled(MaterialReference),
    /// Audit event of this Region: the material of a key was rotated.
    KeyRotated(RotatedKey),
    /// Audit event of this Region: shared properties of a primary were sent to its replicas.
    KeySynchronized {
        /// Owner of the key.
        account: AccountId,
        /// The key.
        key_id: KeyId,
    },
    /// Offer of the primary to hand over its role to the receiver.
    HandOver(HandOver),
    /// Refusal of a hand-over: the key is deleted, not enabled, or lacks key material.
    HandOverRefused {
        /// The key.
        key_id: KeyId,
        /// The offered epoch.
        epoch: u64,
    },
    /// Announcement of a new primary, usually by the new primary itself.
    PrimaryChanged(Membership),
    /// The sender has no key of the set any more.
    ReplicaMissing {
        /// The key.
        key_id: KeyId,
        /// The epoch in which the key was deleted, or the epoch of the announcement that this
        /// message answers.
        epoch: u64,
    },
    /// Audit event of this Region: its key became the primary.
    PrimaryUpdated(NewPrimary),
    /// Request of the primary to create a replica of a key with imported material. It contains the
    /// IDs of the versions; imported material is never sent.
    CreateImportedReplica {
        /// The replica; its list of expected versions is empty.
        replica: NewReplica,
        /// Every version of the material, in the order of their IDs.
        versions: Vec<ImportedVersion>,
    },
    /// Audit event of this Region: imported material expired.
    ImportedMaterialExpired {
        /// Owner of the key.
        account: AccountId,
        /// The key.
        key_id: KeyId,
        /// The version.
        material_id: KeyMaterialId,
    },
    /// A message about identities.
    Identity(Box<IdentityMessage>),
    /// Answer to a request for a replica in a set that had a forced failover, and to
    /// [`Message::Adopt`].
    ReplicaAnswer(ReplicaAnswer),
    /// A Region has, or will have, a replica that is missing in the set of the primary, because the
    /// replica was created before the Region received the announcement of that primary.
    MemberUnknown {
        /// The key.
        key_id: KeyId,
        /// Region of the replica.
        region: Region,
        /// Number of times that this message was forwarded.
        hops: u8,
    },
    /// Request of the primary to a Region that may have a replica of this key. An existing replica
    /// joins the set; none is created.
    Adopt {
        /// The replica; its description, policy and tags are empty, because the existing replica
        /// has its own.
        replica: NewReplica,
        /// Every version of imported material.
        versions: Vec<ImportedVersion>,
    },
    /// A version that was current at the sender while it was the primary, and that the receiver
    /// does not know. Its material follows in a [`Message::TransferMaterial`].
    VersionFound {
        /// The version.
        reference: MaterialReference,
        /// The rotation that made it current.
        rotated: Rotated,
    },
    /// Audit event of this Region: its key became the primary by a forced failover.
    PrimaryForced(ForcedPrimary),
    /// Audit event of this Region: a change of shared properties that this Region made is no longer
    /// valid.
    ChangeLost(LostChange),
    /// Start of a resynchronization: earlier messages that were not delivered are dropped, and the
    /// state is sent again. Also sent for a page that has no other messages.
    Resync {
        /// 0 for the start. Only that message may follow a gap in the sequence numbers.
        page: u32,
    },
    /// The versions that the primary has. The receiver requests the missing ones.
    Holds(Holdings),
    /// Request for missing versions.
    Wants(Holdings),
    /// Digests that the replicas of the sender's primaries are expected to have.
    Digest(Digest),
    /// Reply to digests: the replicas of the sender differ.
    Differs(Differences),
    /// Expected digests of single keys.
    KeyDigests(Vec<KeyDigest>),
    /// Audit event of this Region: a key differed from its primary.
    Diverged(Divergence),
    /// The home of identities was moved by force.
    HomeMoved(ForcedHome),
    /// Audit event of this Region: a replica was created here.
    KeyReplicated {
        /// Owner of the key.
        account: AccountId,
        /// The key.
        key_id: KeyId,
    },
    /// The home of identities did not accept a change of the receiver.
    IdentityRefused(LostIdentity),
    /// Audit event of this Region: a change of identities that was made here is no longer valid.
    IdentityLost(LostIdentity),
    /// A signed promotion: a forced change that one of the next messages announces.
    SignedPromotion(Box<SignedPromotion>),
    /// Request for the Region of the primary of this key.
    WhoLeads(KeyId),
    /// Deleted access keys. The message also shows that the sender reads such messages, so it may
    /// be empty.
    Revoked(Vec<Revocation>),
    /// Request of a restored Region to make its key a replica of the set again.
    Rejoin {
        /// A version of the material that the sender has.
        reference: MaterialReference,
        /// Shows that the sender has it. The link adds it, and removes it after the check.
        proof: Vec<u8>,
    },
    /// A message or an audit event about a plan for automatic failover.
    Plan(Box<PlanMessage>),
    /// Describes the sender's copy of the identities.
    IdentityReport(Box<(Report, Purpose)>),
    /// Ends the transfer that a [`Message::IdentityReport`] has announced.
    IdentitiesComplete,
    /// The sender was restored from a backup that lacks its replica of this key.
    ReplicaLost(KeyId),
    /// A message about key sets that have ownership records.
    KeySet(Box<SetMessage>),
    /// Part of a whole copy of the identities.
    TimelinePage(Arc<TimelinePage>),
    /// Like [`Message::Revoked`], for revocations whose owner the sender knows.
    RevokedFor(RevocationOwner, Vec<Revocation>),
}

/// A message as it is applied: as [`Message`], but with the sealed material or secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivered {
    /// A message without material or secret.
    Plain(Message),
    /// A version of the material, sealed by a domain key of the receiving Region.
    Material {
        /// The version.
        reference: MaterialReference,
        /// The sealed material.
        sealed: SealedMaterial,
    },
    /// A row of an identity, its secret sealed by a domain key of the receiving Region.
    Secret {
        /// The row.
        reference: SecretReference,
        /// The sealed secret.
        sealed: SealedSecret,
    },
}

impl Message {
    /// A message without effect. It replaces one that fails a check, so that the sequence has no
    /// gap.
    pub const NOTHING: Self = Self::Resync { page: u32::MAX };

    /// The page of [`Message::Resync`] that ends a resynchronization with a restored Region.
    pub(crate) const LAST_PAGE: u32 = u32::MAX - 1;

    /// Returns the version of the encodings of commands, rows and envelopes that introduced this
    /// message.
    #[must_use]
    pub fn format(&self) -> u8 {
        match self {
            Self::CreateReplica(_)
            | Self::TransferMaterial(_)
            | Self::SetMembership(_)
            | Self::ReplicaCreated(_)
            | Self::ReplicaRefused { .. }
            | Self::ReplicaDeleted(_)
            | Self::KeyDeleted { .. } => 1,
            Self::SetRotation(_)
            | Self::MaterialInstalled(_)
            | Self::KeyRotated(_)
            | Self::KeySynchronized { .. }
            | Self::HandOver(_)
            | Self::HandOverRefused { .. }
            | Self::PrimaryChanged(_)
            | Self::ReplicaMissing { .. }
            | Self::PrimaryUpdated(_)
            | Self::CreateImportedReplica { .. }
            | Self::ImportedMaterialExpired { .. } => 2,
            Self::Identity(message) => message.format(),
            Self::ReplicaAnswer(_)
            | Self::MemberUnknown { .. }
            | Self::Adopt { .. }
            | Self::VersionFound { .. }
            | Self::PrimaryForced(_)
            | Self::ChangeLost(_)
            | Self::Resync { .. }
            | Self::Holds(_)
            | Self::Wants(_)
            | Self::Digest(_)
            | Self::Differs(_)
            | Self::KeyDigests(_)
            | Self::Diverged(_)
            | Self::HomeMoved(_)
            | Self::KeyReplicated { .. }
            | Self::IdentityRefused(_)
            | Self::IdentityLost(_) => 4,
            Self::SignedPromotion(_) | Self::WhoLeads(_) => SIGNED_PROMOTION_FORMAT,
            Self::Revoked(_) | Self::Rejoin { .. } => SAFEGUARD_FORMAT,
            Self::Plan(message)
                if matches!(**message, PlanMessage::Offer(_) | PlanMessage::Vouch(_)) =>
            {
                OWNERSHIP_FORMAT
            }
            Self::Plan(_) => PLAN_FORMAT,
            Self::IdentityReport(_)
            | Self::IdentitiesComplete
            | Self::TimelinePage(_)
            | Self::RevokedFor(..)
            | Self::ReplicaLost(_) => OWNERSHIP_FORMAT,
            Self::KeySet(message) => message.format(),
        }
    }
}

impl Message {
    pub(crate) fn revoked(owner: Option<RevocationOwner>, revocations: Vec<Revocation>) -> Self {
        match owner {
            Some(owner) => Self::RevokedFor(owner, revocations),
            None => Self::Revoked(revocations),
        }
    }
}

impl Message {
    /// Returns whether a Region that can't read this message may do without it. A Region that skips
    /// an identity row would take its copy for complete, and would never enforce that row.
    #[must_use]
    pub fn can_be_skipped(&self) -> bool {
        !matches!(self, Self::Identity(message) if message.changes_a_row())
    }
}

impl Delivered {
    /// Returns the version of the encoding of commands that introduced this message.
    pub(crate) fn format(&self) -> u8 {
        match self {
            Self::Plain(message) => message.format(),
            Self::Material { .. } => 1,
            Self::Secret { reference, .. } => reference.format(),
        }
    }
}

/// The shared properties of a set, and the initial independent properties of a new replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewReplica {
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsageType,
    /// Origin of the key material.
    pub origin: OriginType,
    /// Every version of the material; each follows in a message of its own.
    pub materials: Vec<KeyMaterialId>,
    /// The current version.
    pub current_material: Option<KeyMaterialId>,
    /// Creation date of the replica.
    pub created_at: Timestamp,
    /// The set, including the new replica.
    pub membership: Membership,
    /// Description of the replica.
    pub description: String,
    /// Policy of the replica; `None` for the default policy.
    pub policy: Option<String>,
    /// Tags of the replica.
    pub tags: BTreeMap<String, String>,
}

/// Result of a request for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaAnswer {
    /// The key.
    pub key_id: KeyId,
    /// Epoch of the set at the time of the request.
    pub epoch: u64,
    /// Version of the set at the time of the request.
    pub version: u64,
    /// Reason of a refusal; `None` if the replica exists.
    pub refused: Option<ErrorCode>,
}

/// A version of the imported material of a set. A replica accepts only these versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedVersion {
    /// The version.
    pub material_id: KeyMaterialId,
    /// The rotation that made it current; `None` for the first version.
    pub rotation: Option<Rotated>,
}

/// Reference to one version of the material of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaterialReference {
    /// Owner of the keys of the set.
    pub account: AccountId,
    /// The key.
    pub key_id: KeyId,
    /// The version.
    pub material_id: KeyMaterialId,
    /// Epoch of the set when the reference was sent.
    pub epoch: u64,
}

/// Versions of the material of a set that the sender has, or that it requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// The key.
    pub key_id: KeyId,
    /// Epoch of the set when the message was sent.
    pub epoch: u64,
    /// The versions.
    pub materials: Vec<KeyMaterialId>,
}

/// Rotation settings and versions that all keys of a set share. Every change sends all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRotation {
    /// The key ID of the set.
    pub key_id: KeyId,
    /// Epoch of the set when the message was sent.
    pub epoch: u64,
    /// The current version.
    pub current_material: Option<KeyMaterialId>,
    /// Automatic rotation; `None` while it is off.
    pub automatic: Option<AutomaticRotation>,
    /// Number of on-demand rotations so far.
    pub on_demand: u32,
    /// The version that becomes current with the next rotation.
    pub pending: Option<PendingRotation>,
    /// The rotation to each version. The first version of a key is not included.
    pub versions: BTreeMap<KeyMaterialId, Rotated>,
}

/// A completed rotation, for the audit trail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotatedKey {
    /// Owner of the key.
    pub account: AccountId,
    /// The key.
    pub key_id: KeyId,
    /// Origin of the key material.
    pub origin: OriginType,
    /// Automatic or on demand.
    pub kind: RotationType,
    /// The former current version.
    pub previous: Option<KeyMaterialId>,
    /// The new current version.
    pub current: KeyMaterialId,
}

/// Offer of the primary to hand over its role to another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The set after the hand-over, in its next epoch.
    pub membership: Membership,
    /// Owner of the keys of the set.
    pub account: AccountId,
    /// See [`UpdatePrimaryRegion::request`](crate::records::command::UpdatePrimaryRegion).
    pub request: Vec<u8>,
}

/// A key that became the primary, for the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPrimary {
    /// Owner of the key.
    pub account: AccountId,
    /// The key.
    pub key_id: KeyId,
    /// See [`UpdatePrimaryRegion::request`](crate::records::command::UpdatePrimaryRegion).
    pub request: Vec<u8>,
}

/// A key that became the primary by a forced failover, for the audit trail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedPrimary {
    /// Owner of the key.
    pub account: AccountId,
    /// The key.
    pub key_id: KeyId,
    /// The Region of the former primary.
    pub former: Region,
    /// The new epoch.
    pub epoch: u64,
    /// See [`Promote::request`](crate::records::command::Promote).
    pub request: Vec<u8>,
}

/// Members of a multi-Region set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The key ID of the set.
    pub key_id: KeyId,
    /// Epoch of primacy.
    pub epoch: u64,
    /// Number of the change within the epoch.
    pub version: u64,
    /// Region of the primary.
    pub primary: Region,
    /// Regions of the replicas.
    pub replicas: BTreeMap<Region, ReplicaStatus>,
}

pub(crate) fn membership(key_id: KeyId, set: &MultiRegion) -> Membership {
    Membership {
        key_id,
        epoch: set.epoch,
        version: set.version,
        primary: set.primary.clone(),
        replicas: set.replicas.clone(),
    }
}

impl From<&Membership> for MultiRegion {
    fn from(announced: &Membership) -> Self {
        Self {
            epoch: announced.epoch,
            version: announced.version,
            primary: announced.primary.clone(),
            replicas: announced.replicas.clone(),
            missing_materials: BTreeSet::new(),
        }
    }
}
