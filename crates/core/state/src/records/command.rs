//! Commands: the deterministic changes that go through Raft, and their versioned encoding.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::{SealedMaterial, WrappedDomainKey};
use meridian_model::{
    AccountId, AliasName, GrantId, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region,
    RotationType, Timestamp,
};
use meridian_policy::GrantTerms;
use serde::{Deserialize, Serialize};

use crate::records::credential_usage::{CREDENTIAL_USAGE_FORMAT, UsageChange};
use crate::records::groups::{GroupChange, GroupId};
use crate::records::identity_changes::IdentityChange;
use crate::records::key_sets::Ticket;
use crate::records::key_stores::KeyStoreCommand;
use crate::records::last_copies::{LAST_COPY_FORMAT, Verdicts};
use crate::records::messages::Delivered;
use crate::records::monitoring::MonitoringChange;
use crate::records::ownership::{CONVERTED_FORMAT, OWNERSHIP_FORMAT};
use crate::records::plans::PlanChange;
use crate::records::quorum::QuorumChange;
use crate::records::recovery::{
    BackupPosition, Incarnation, LastBackup, RECOVERY_FORMAT, RecoveryRecipient, SAFEGUARD_FORMAT,
};
use crate::records::signed_promotions::SignedPromotion;
use crate::records::usage::UsageRecord;

/// The newest version of the encoding of commands. Each command is encoded in the oldest version
/// that supports it, so that the previous release can read it during a rolling upgrade.
pub const COMMAND_FORMAT: u8 = 16;

/// Reason why bytes cannot be decoded as a command or a row.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// Written by a newer build; upgrade this node.
    #[error("encoding version {0} is unknown to this version of Meridian; upgrade this node")]
    UnknownVersion(u8),
    /// Written by a newer build; upgrade this node.
    #[error("table {0} is unknown to this version of Meridian; upgrade this node")]
    UnknownTable(u8),
    /// The value does not belong to the row ID.
    #[error("a row is stored under the ID of another row")]
    MisplacedRow,
    /// The input is empty.
    #[error("the data is truncated")]
    Truncated,
    /// The bytes are damaged.
    #[error("the data is damaged")]
    Damaged(#[from] postcard::Error),
}

/// A change proposed to the Raft group of a Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The proposing leader's time.
    pub at: Timestamp,
    /// The operation.
    pub op: Op,
}

impl Command {
    /// Returns the encoded command: the version, then its postcard form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![self.op.format()])
            .expect("commands hold nothing that postcard cannot encode")
    }

    /// The inverse of [`Command::encode`].
    ///
    /// # Errors
    /// If the version is unknown or the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        match bytes.split_first() {
            Some((1..=COMMAND_FORMAT, body)) => Ok(postcard::from_bytes(body)?),
            Some((version, _)) => Err(DecodeError::UnknownVersion(*version)),
            None => Err(DecodeError::Truncated),
        }
    }
}

/// An operation of a command. New variants go to the end: the position is part of the encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Creates a key.
    CreateKey(CreateKey),
    /// Replaces the description of a key.
    UpdateKeyDescription {
        /// The key.
        key_id: KeyId,
        /// 0 to 8,192 characters.
        description: String,
    },
    /// Enables a key.
    EnableKey(KeyId),
    /// Disables a key.
    DisableKey(KeyId),
    /// Starts the waiting period of a deletion.
    ScheduleKeyDeletion {
        /// The key.
        key_id: KeyId,
        /// 7 to 30 days.
        window_days: u32,
    },
    /// Cancels a scheduled deletion; the key stays disabled.
    CancelKeyDeletion(KeyId),
    /// Creates an alias.
    CreateAlias(AliasTarget),
    /// Changes the target key of an alias.
    UpdateAlias(AliasTarget),
    /// Removes an alias.
    DeleteAlias {
        /// Owner.
        account: AccountId,
        /// Name.
        name: AliasName,
    },
    /// Adds or replaces tags.
    TagResource {
        /// The key.
        key_id: KeyId,
        /// Tag key to value.
        tags: BTreeMap<String, String>,
    },
    /// Removes tags.
    UntagResource {
        /// The key.
        key_id: KeyId,
        /// Tag keys; unknown ones are ignored.
        tag_keys: BTreeSet<String>,
    },
    /// Replaces the key policy.
    PutKeyPolicy {
        /// The key.
        key_id: KeyId,
        /// The document, verbatim.
        policy: String,
    },
    /// Adds a domain key; the newest one seals new material.
    AddDomainKey(WrappedDomainKey),
    /// Executes the deletions and expiries that are due at the time of the command.
    Tick,
    /// Reserves a replica in another Region and requests it there.
    ReserveReplica(ReserveReplica),
    /// Applies one message of another Region. Links propose [`Self::ApplyMessageOf`] instead.
    ApplyMessage {
        /// The Region that sent it.
        from: Region,
        /// Sequence number within the link.
        sequence: u64,
        /// Commit time in the sending Region.
        committed_at: Timestamp,
        /// The message. Its material or secret, if any, is sealed for this Region.
        message: Delivered,
    },
    /// Removes messages from the outbox that the other Region has applied.
    AcknowledgeOutbox {
        /// The other Region, or this Region for published events.
        to: Region,
        /// The newest applied sequence number.
        through: u64,
    },
    /// Switches automatic rotation on, or changes its period.
    EnableKeyRotation {
        /// The key.
        key_id: KeyId,
        /// 90 to 2,560 days.
        period_days: u32,
    },
    /// Switches automatic rotation off.
    DisableKeyRotation(KeyId),
    /// Rotates the material of a key.
    RotateKey(RotateKey),
    /// Hands the role of the primary of a set over to another Region.
    UpdatePrimaryRegion(UpdatePrimaryRegion),
    /// Creates a grant. If a request with a grant name is repeated, returns the existing grant.
    CreateGrant(CreateGrant),
    /// Removes a grant that is retired or revoked.
    EndGrant {
        /// The key.
        key_id: KeyId,
        /// The grant.
        grant_id: GrantId,
    },
    /// Records the last uses of keys that a node has collected.
    RecordUsage(Vec<UsageRecord>),
    /// Imports a version of the material of a key.
    ImportMaterial(ImportMaterial),
    /// Removes a version of imported material; the key stays.
    DeleteImportedMaterial {
        /// The key.
        key_id: KeyId,
        /// The version; `None` for the current one.
        material_id: Option<KeyMaterialId>,
    },
    /// Changes identities.
    Identity(Box<IdentityChange>),
    /// Promotes replicas of this Region to primaries, because the Region of their primaries is
    /// lost.
    Promote(Promote),
    /// Drops all messages for a Region that has not confirmed any for too long, and starts a
    /// resynchronization from the state.
    TrimOutbox {
        /// The other Region.
        to: Region,
        /// The command has no effect unless a message with this or a lower sequence number is
        /// waiting.
        through: u64,
    },
    /// Sends digests of the primaries of this Region to another Region, so that it can compare its
    /// replicas.
    SendDigests {
        /// The other Region.
        to: Region,
    },
    /// Removes a Region that will not return.
    RemoveRegion {
        /// The Region.
        region: Region,
    },
    /// Makes this Region the home of identities, because the home is lost.
    MoveIdentityHome {
        /// This Region.
        to: Region,
    },
    /// Sets the clock of the Region to the time of this command, which may be earlier than the
    /// clock. Needed after time was skipped or was wrong.
    SetClock {
        /// No key is deleted and no imported material expires before this time.
        deletions_held_until: Timestamp,
    },
    /// Makes the Region use a newer storage format, which earlier versions cannot read.
    RaiseFormat(u8),
    /// Stores signed promotions. The leader has verified the signatures.
    KeepSignedPromotions(Vec<SignedPromotion>),
    /// Sets whether forced changes of other Regions require an operator's signature.
    RequireSignedPromotions(bool),
    /// Creates an AWS managed key and its alias. Returns the existing key if there is one.
    CreateManagedKey(CreateManagedKey),
    /// Changes a custom key store, or creates a key in it.
    KeyStore(Box<KeyStoreCommand>),
    /// Records that a backup is complete.
    RecordBackup(LastBackup),
    /// Continues the links with a Region that was restored. Only old logs have this command.
    AdmitRegion {
        /// The restored Region.
        region: Region,
        /// Its new incarnation.
        incarnation: Incarnation,
    },
    /// Changes approvals, or the rules for them.
    Quorum(QuorumChange),
    /// Changes the knowledge about the groups of this Region or of another one.
    Groups(Box<GroupChange>),
    /// Refuses all session tokens that were issued until now, in this Region.
    EndSessions,
    /// Makes another Region the home of identities, without the loss of a change.
    HandOverIdentityHome {
        /// The new home.
        to: Region,
    },
    /// Removes changes from the list of those that a restore has lost.
    AcknowledgeMissingChanges {
        /// The number of the last one.
        through: u64,
    },
    /// Gives a key the default key policy again.
    ResetKeyPolicy(KeyId),
    /// Replaces the policy of a protected key without the lockout safety check.
    PutUncheckedKeyPolicy {
        /// The key.
        key_id: KeyId,
        /// The document, verbatim.
        policy: String,
    },
    /// Replaces the recipient of backups on the request of an operator.
    SetRecoveryRecipient(Box<RecoveryRecipient>),
    /// Replaces the recipient of backups by the one in the files of all nodes.
    AdoptRecoveryRecipient(Box<RecoveryRecipient>),
    /// Takes a step of a plan for automatic failover.
    Plan(Box<PlanChange>),
    /// Changes alarms, topics, rules, quotas or the queues of notifications.
    Monitoring(Box<MonitoringChange>),
    /// Asks all Regions which copy of the identities they have. A newer one is then fetched.
    AskForIdentityReports,
    /// Fetches any newer copies of these key sets, before they are promoted.
    AskForKeySets(Vec<KeyId>),
    /// Like [`Self::ApplyMessage`], unless another group of that Region has been admitted since.
    ApplyMessageOf(GroupId, Arrival),
    /// Changes what is known about the last uses of access keys and roles.
    CredentialUsage(UsageChange),
    /// Checks a rotation and stores its material, so that a backup has it before anything is
    /// encrypted with it. [`Self::RotateKey`] follows.
    PrepareRotation(RotateKey),
    /// Destroys multi-Region keys whose date has come, or notes why they have to wait.
    ApplyVerdicts(Verdicts),
    /// Lists a backup of another Raft group among the lost changes, unless it is known already.
    ListOverlookedBackup {
        /// How far it reaches.
        end: BackupPosition,
        /// The entry for the list.
        description: String,
    },
    /// Has the same effect as one [`Self::ApplyMessageOf`] for each message.
    ApplyMessagesOf(GroupId, Vec<Arrival>),
    /// Like [`Self::ReserveReplica`], before the other Region has authorized the caller.
    OfferReplica(ReserveReplica, Ticket),
}

/// A message that has arrived from another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The Region that sent it.
    pub from: Region,
    /// Its sequence number within the link.
    pub sequence: u64,
    /// The commit time in the sending Region.
    pub committed_at: Timestamp,
    /// The message. Any key material or secret is sealed for this Region.
    pub message: Delivered,
}

impl From<KeyStoreCommand> for Op {
    fn from(command: KeyStoreCommand) -> Self {
        Self::KeyStore(Box::new(command))
    }
}

impl From<GroupChange> for Op {
    fn from(change: GroupChange) -> Self {
        Self::Groups(Box::new(change))
    }
}

impl Op {
    /// Returns the version of the encoding that introduced this operation.
    #[must_use]
    pub fn format(&self) -> u8 {
        match self {
            Self::CreateKey(_)
            | Self::UpdateKeyDescription { .. }
            | Self::EnableKey(_)
            | Self::DisableKey(_)
            | Self::ScheduleKeyDeletion { .. }
            | Self::CancelKeyDeletion(_)
            | Self::CreateAlias(_)
            | Self::UpdateAlias(_)
            | Self::DeleteAlias { .. }
            | Self::TagResource { .. }
            | Self::UntagResource { .. }
            | Self::PutKeyPolicy { .. }
            | Self::AddDomainKey(_)
            | Self::Tick
            | Self::ReserveReplica(_)
            | Self::AcknowledgeOutbox { .. } => 1,
            Self::ApplyMessage { message, .. } => message.format(),
            Self::EnableKeyRotation { .. }
            | Self::DisableKeyRotation(_)
            | Self::RotateKey(_)
            | Self::UpdatePrimaryRegion(_)
            | Self::CreateGrant(_)
            | Self::EndGrant { .. }
            | Self::RecordUsage(_)
            | Self::ImportMaterial(_)
            | Self::DeleteImportedMaterial { .. } => 2,
            Self::Identity(change) => change.format(),
            Self::Promote(_)
            | Self::TrimOutbox { .. }
            | Self::SendDigests { .. }
            | Self::RemoveRegion { .. }
            | Self::MoveIdentityHome { .. } => 4,
            // An old node must stop here. It would otherwise store the format, and diverge.
            Self::RaiseFormat(format @ CONVERTED_FORMAT..) => *format,
            Self::SetClock { .. } | Self::RaiseFormat(_) => 5,
            Self::KeepSignedPromotions(_) | Self::RequireSignedPromotions(_) => 6,
            Self::CreateManagedKey(_) => 7,
            Self::KeyStore(command) => command.change.format(),
            Self::RecordBackup(_) | Self::AdmitRegion { .. } => RECOVERY_FORMAT,
            Self::Quorum(change) => change.format(),
            Self::Groups(change) => change.format(),
            Self::EndSessions
            | Self::HandOverIdentityHome { .. }
            | Self::AcknowledgeMissingChanges { .. }
            | Self::ResetKeyPolicy(_)
            | Self::PutUncheckedKeyPolicy { .. }
            | Self::SetRecoveryRecipient(_)
            | Self::AdoptRecoveryRecipient(_) => SAFEGUARD_FORMAT,
            Self::Plan(change) => change.format(),
            Self::Monitoring(change) => change.format(),
            Self::AskForIdentityReports | Self::AskForKeySets(_) => OWNERSHIP_FORMAT,
            Self::ApplyMessageOf(_, arrival) => arrival.message.format().max(OWNERSHIP_FORMAT),
            Self::CredentialUsage(_) => CREDENTIAL_USAGE_FORMAT,
            Self::ApplyVerdicts(_) => LAST_COPY_FORMAT,
            Self::PrepareRotation(_)
            | Self::ListOverlookedBackup { .. }
            | Self::ApplyMessagesOf(..)
            | Self::OfferReplica(..) => CONVERTED_FORMAT,
        }
    }

    /// Returns the sender and the message, if this command applies one.
    #[must_use]
    pub const fn delivery(&self) -> Option<(&Region, &Delivered)> {
        if let Self::ApplyMessage { from, message, .. }
        | Self::ApplyMessageOf(_, Arrival { from, message, .. }) = self
        {
            return Some((from, message));
        }
        None
    }
}

/// A new key, with its material sealed by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateKey {
    /// Key ID, generated by the leader; it shows whether the key is a multi-Region key.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsageType,
    /// Origin of the key material.
    pub origin: OriginType,
    /// Description.
    pub description: String,
    /// Policy, verbatim; `None` for the default policy.
    pub policy: Option<String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// The first version of the material; `None` for keys that wait for an import.
    pub material: Option<NewMaterial>,
}

/// A new AWS managed key, with the key policy of its service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateManagedKey {
    /// The key.
    pub key: CreateKey,
    /// Its alias: `alias/aws/<service>`.
    pub alias: AliasName,
}

/// A new version of key material.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMaterial {
    /// Its id.
    pub id: KeyMaterialId,
    /// Its sealed bytes.
    pub sealed: SealedMaterial,
}

/// A rotation of key material, automatic or on demand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateKey {
    /// The key.
    pub key_id: KeyId,
    /// An automatic rotation that is no longer due has no effect; an on-demand rotation may be
    /// refused.
    pub kind: RotationType,
    /// The new version; `None` for imported material, which is already in the state.
    pub material: Option<NewMaterial>,
}

/// A change of the primary Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePrimaryRegion {
    /// The primary.
    pub key_id: KeyId,
    /// The Region of the replica that becomes the primary.
    pub region: Region,
    /// Description of the requester for the audit trail of the other Region, encoded by the
    /// service. The state machine does not read it.
    pub request: Vec<u8>,
}

/// A forced failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promote {
    /// Replicas of this Region, at most
    /// [`PROMOTIONS_PER_COMMAND`](crate::quotas::PROMOTIONS_PER_COMMAND).
    pub keys: Vec<KeyId>,
    /// Description of the requester for the audit trail, encoded by the service. The state machine
    /// does not read it.
    pub request: Vec<u8>,
}

/// A new grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateGrant {
    /// The key.
    pub key_id: KeyId,
    /// Grant ID, generated by the leader.
    pub grant_id: GrantId,
    /// Grant name. A request with the name and terms of an existing grant returns that grant.
    pub name: Option<String>,
    /// The account that creates the grant.
    pub issuing_account: AccountId,
    /// Principals, operations and constraints.
    pub terms: GrantTerms,
}

/// Imported key material. The leader has unwrapped, checked and sealed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportMaterial {
    /// The key.
    pub key_id: KeyId,
    /// The material. Its ID is derived from the key and the bytes, so the same material always has
    /// the same ID.
    pub material: NewMaterial,
    /// Import type of the request; `None` means `New` if the key never had material, otherwise
    /// `Existing`.
    pub kind: Option<ImportKind>,
    /// Description; `None` keeps the existing one.
    pub description: Option<String>,
    /// Expiry; `None` if the material does not expire.
    pub valid_to: Option<Timestamp>,
}

/// Import type of ImportKeyMaterial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportKind {
    /// Material that the key never had: its first version, or the version for the next rotation.
    New,
    /// Material that was imported before.
    Existing,
}

/// An alias and its target key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasTarget {
    /// Owner of the alias and the key.
    pub account: AccountId,
    /// Name.
    pub name: AliasName,
    /// The key.
    pub target: KeyId,
}

/// A replica to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveReplica {
    /// The primary.
    pub key_id: KeyId,
    /// Region of the replica.
    pub region: Region,
    /// Creation date of the replica.
    pub created_at: Timestamp,
    /// Description of the replica.
    pub description: String,
    /// Policy of the replica, verbatim; `None` for the default policy.
    pub policy: Option<String>,
    /// Tags of the replica.
    pub tags: BTreeMap<String, String>,
}
