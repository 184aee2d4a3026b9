//! Copies of multi-Region key sets, and the messages and rows with which Regions compare them.
//!
//! New variants go to the end: the position is part of the encoding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_model::time::days;
use meridian_model::{
    AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsageType, OriginType, Region, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::records::groups::GroupId;
use crate::records::keys::{ReplicaStatus, Rotated, RotationRecord};
use crate::records::messages::Message;
use crate::records::ownership::{CONVERTED_FORMAT, Groups, OWNERSHIP_FORMAT, Rank, Record};

/// Everything that the keys of a set share, as one Region has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetCopy {
    /// The primary, and the rank of this copy. Position 0 is a hand-over that its recipient has
    /// not answered yet.
    pub record: Record,
    /// The other members.
    pub replicas: BTreeMap<Region, ReplicaStatus>,
    /// The Regions whose replicas a primary has removed.
    pub departed: BTreeSet<Region>,
    /// The first version, if the key material is imported.
    pub first_import: Option<KeyMaterialId>,
    /// The version that encrypts.
    pub current: Option<KeyMaterialId>,
    /// The rotation schedule and the pending version.
    pub rotation: RotationRecord,
    /// The change that set the rotation period, unless that happened before the first record.
    pub period_set: Option<Rank>,
    /// The completed rotations.
    pub versions: BTreeMap<KeyMaterialId, Rotated>,
    /// The versions whose key material this Region has.
    pub held: BTreeSet<KeyMaterialId>,
    /// The versions that a new replica is still waiting for.
    pub missing: BTreeSet<KeyMaterialId>,
    /// Who asked for the hand-over in progress, for the recipient's audit trail.
    pub requester: Vec<u8>,
}

impl SetCopy {
    /// Returns the key ID.
    #[must_use]
    pub const fn key_id(&self) -> KeyId {
        self.rotation.key_id
    }

    pub(crate) const fn primary(&self) -> &Region {
        &self.record.owner().region
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Region> {
        std::iter::once(self.primary()).chain(self.replicas.keys())
    }

    pub(crate) fn lists(&self, region: &Region) -> bool {
        self.primary() == region || self.replicas.contains_key(region)
    }

    pub(crate) const fn is_handed_over(&self) -> bool {
        self.record.rank.position == 0
    }

    pub(crate) fn pending(&self) -> Option<KeyMaterialId> {
        self.rotation.pending.as_ref().map(|pending| pending.material_id)
    }

    pub(crate) fn period_days(&self) -> Option<u32> {
        self.rotation.automatic.map(|automatic| automatic.period_days)
    }

    /// Returns whether a completed or pending rotation leads to this version.
    pub(crate) fn rotates_to(&self, id: KeyMaterialId) -> bool {
        self.versions.contains_key(&id) || self.pending() == Some(id)
    }

    /// Returns the versions of the completed and pending rotations.
    pub(crate) fn rotations(&self) -> impl Iterator<Item = KeyMaterialId> {
        self.versions.keys().copied().chain(self.pending())
    }

    /// Orders copies whose ranks didn't count rotations. Turning rotation off leaves no trace, so a
    /// copy with a period counts as the later one.
    pub(crate) fn progress(&self) -> (usize, usize, Option<Duration>) {
        let scheduled_at = self.rotation.automatic.map(|automatic| {
            automatic.next.since(Timestamp::default().plus(days(automatic.period_days)))
        });
        (self.versions.len(), self.rotations().count(), scheduled_at)
    }

    /// Compares what a primary decides. Only the primary tracks who has the pending version.
    pub(crate) fn has_same_data(&self, other: &Self) -> bool {
        let settings = |copy: &Self| {
            (copy.current, copy.pending(), copy.rotation.automatic, copy.rotation.on_demand)
        };
        let is_completed = |(id, _): &(&KeyMaterialId, &Rotated)| self.pending() != Some(**id);
        let other_versions = other.versions.iter().filter(is_completed);
        self.replicas == other.replicas
            && settings(self) == settings(other)
            && self.versions.iter().filter(is_completed).eq(other_versions)
    }
}

/// A message about key sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetMessage {
    /// The sender's copy. It follows any key material that the receiver is known to lack.
    Report(Box<SetReport>),
    /// The sender has no key of this set.
    Absent {
        /// The set.
        key_id: KeyId,
        /// The newest copy that the sender has seen, which shows whether this is out of date.
        seen: Option<Rank>,
        /// What the sender knows about the reason.
        cause: Absence,
    },
    /// A member vouches for a Region that has a key, but that the primary doesn't list.
    Introduce(KeyId, Region),
    /// The sender has reported all its sets since it last accepted a restored group.
    AllSent(Groups),
}

impl SetMessage {
    /// Returns the version of the encoding of messages that can express this one.
    pub(crate) fn format(&self) -> u8 {
        match self {
            Self::Report(report)
                if matches!(report.intent, Intent::GiveUpVersions | Intent::Offer(..)) =>
            {
                CONVERTED_FORMAT
            }
            Self::Report(_) | Self::Absent { .. } | Self::Introduce(..) | Self::AllSent(_) => {
                OWNERSHIP_FORMAT
            }
        }
    }

    /// Returns the set that this message is about.
    #[must_use]
    pub fn key_id(&self) -> Option<KeyId> {
        match self {
            Self::Report(report) => Some(report.copy.key_id()),
            Self::Absent { key_id, .. } | Self::Introduce(key_id, _) => Some(*key_id),
            Self::AllSent(_) => None,
        }
    }
}

impl From<SetMessage> for Message {
    fn from(message: SetMessage) -> Self {
        Self::KeySet(Box::new(message))
    }
}

/// Why a Region has no key of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Absence {
    /// The key was deleted, or never created.
    Deleted,
    /// The key was gone when a hand-over first arrived, so it never became the primary.
    BeforeHandOver,
    /// The key may have existed before a restore, and so may have become the primary. A Region in
    /// storage format 15 also cancels its own deletion when it hears this.
    PossiblyLost,
}

/// A copy on its way to another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetReport {
    /// The copy.
    pub copy: SetCopy,
    /// Why it is sent.
    pub intent: Intent,
    /// How many replies may still follow. This ends an exchange in which neither side gives way.
    pub replies_left: u8,
    /// True if the copy comes from a backup without records, whose ranks leave out some changes.
    pub is_from_old_backup: bool,
}

/// What the sender of a copy wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// A reply only if the receiver has something to add.
    Inform,
    /// A reply in any case.
    Inquire,
    /// The receiver is to become the primary. This is sent once per hand-over.
    HandOver,
    /// The receiver is to create a replica.
    Create(Box<ReplicaRequest>),
    /// The receiver's replica waits for versions that a restore has lost, and that no other Region
    /// has either. It is to take this copy instead.
    GiveUpVersions,
    /// The receiver is to create a replica if it authorizes the caller. Only the outbox holds this:
    /// the link sends [`Self::Create`] with the caller's request, or else [`Self::Inquire`].
    Offer(Box<ReplicaRequest>, Ticket),
}

/// Names a caller's signed request. Anyone could replay that request, so it is never stored, and
/// only the leader that received it can find it under this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket(pub [u8; 16]);

/// The properties of a new replica that are not in a [`SetCopy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRequest {
    /// The account.
    pub account: AccountId,
    /// The key spec.
    pub spec: KeySpec,
    /// The key usage.
    pub usage: KeyUsageType,
    /// The origin of the key material.
    pub origin: OriginType,
    /// The creation date.
    pub created_at: Timestamp,
    /// The description.
    pub description: String,
    /// The key policy; `None` for the default one.
    pub policy: Option<String>,
    /// The tags.
    pub tags: BTreeMap<String, String>,
}

/// The parts of a set that the other rows of its key have no field for. Most keys need none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetNotes {
    /// The owner's Raft group.
    pub group: GroupId,
    /// See [`Record::history`].
    pub history: Vec<Rank>,
    /// See [`SetCopy::departed`].
    pub departed: BTreeSet<Region>,
    /// See [`SetCopy::period_set`].
    pub period_set: Option<Rank>,
    /// See [`SetCopy::requester`].
    pub requester: Vec<u8>,
    /// What is unsettled between this Region and others.
    pub open: OpenQuestions,
}

/// What a Region has heard about a set, beyond its own copy. This is never sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenQuestions {
    /// Regions that may have a key, although the copy doesn't list them.
    pub strays: BTreeSet<Region>,
    /// The newer copies that this Region could not take.
    pub newer: BTreeMap<Region, NewerCopy>,
    /// True if the primary's Region has said that it has no key.
    pub lacks_primary: bool,
    /// Imported versions that have encrypted here, but whose rotation was undone.
    pub undone: BTreeSet<KeyMaterialId>,
}

/// A newer copy in another Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewerCopy {
    /// Its rank.
    pub rank: Rank,
    /// True if it will be taken as soon as its key material is here.
    pub is_trusted: bool,
    /// The doubt in which this Region first heard of it.
    pub doubt: Option<Doubt>,
}

/// Present once a Region's key sets follow ownership records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSurvey {
    /// Why this Region has to hear from all others before it changes its primaries.
    pub doubt: Option<Doubt>,
    /// The restored groups that this Region had accepted when it last began to send all sets.
    pub sent_after: Option<Groups>,
}

/// A reason why other Regions may have newer copies that aren't on their way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// This Region was restored.
    Restored,
    /// This Region was restored from data without records.
    OldBackup,
    /// Its standby was restored, and may have taken over before that.
    Standby(Region),
    /// Its standby was removed at this time, and may have taken over before that.
    RemovedStandby(Timestamp),
}

/// The progress of the exchange with another Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetExchange {
    /// The last message before this Region asked for a new round.
    pub asked_after: Option<u64>,
    /// The groups in that Region's last [`SetMessage::AllSent`].
    pub received_under: Option<Groups>,
    /// If this Region has taken over from that one, the last message that says so.
    pub takeover_ends_at: Option<u64>,
}
