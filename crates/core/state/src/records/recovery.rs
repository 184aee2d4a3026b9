//! Rows about backups and restores.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::WrappedDomainKey;
use meridian_model::{Region, Timestamp};
use serde::{Deserialize, Serialize};

/// The version of the encodings that introduced backups, restores and quorums.
pub const RECOVERY_FORMAT: u8 = 9;

/// The version of the encodings that introduced revocations, the names of groups, and the other
/// safeguards against mistakes of operators.
pub const SAFEGUARD_FORMAT: u8 = 11;

/// Distinguishes the Raft groups that a Region has had: 0 for the first one, otherwise the time of
/// the restore in seconds since 1970.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u32);

impl Incarnation {
    /// Returns the incarnation that a restore at `now` begins.
    #[must_use]
    pub fn next(self, now: Timestamp) -> Self {
        let seconds = u32::try_from(now.as_millis() / 1_000).unwrap_or(u32::MAX);
        Self(seconds.max(self.0.saturating_add(1)))
    }

    /// Returns the incarnation that sends a message with this sequence number.
    #[must_use]
    pub const fn of_sequence(sequence: u64) -> Self {
        Self((sequence >> 32) as u32)
    }

    /// Returns the sequence number before the first message of this incarnation.
    #[must_use]
    pub const fn sequence_base(self) -> u64 {
        (self.0 as u64) << 32
    }

    /// Returns the text that operators pass to other Regions. Its check digits detect typing
    /// errors and tickets of another Region.
    #[must_use]
    pub fn ticket(self, region: &Region) -> String {
        let add = |sum: u64, byte: u8| (sum * 256 + u64::from(byte)) % 9_973;
        format!("{}-{:04}", self.0, region.as_str().bytes().fold(self.0.into(), add))
    }

    /// The inverse of [`Self::ticket`].
    #[must_use]
    pub fn from_ticket(ticket: &str, region: &Region) -> Option<Self> {
        let incarnation = Self(ticket.split_once('-')?.0.parse().ok()?);
        (incarnation.ticket(region) == ticket).then_some(incarnation)
    }
}

/// The newest restore of a Region, from a backup or from a surviving node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The incarnation that it began.
    pub incarnation: Incarnation,
    /// Changes after this time may be missing.
    pub complete_until: Timestamp,
    /// The other Regions that have not sent their shared state yet.
    pub awaited: BTreeSet<Region>,
}

/// The input of [`crate::restore`].
#[derive(Clone, Debug)]
pub struct RestorePlan {
    /// The current time.
    pub now: Timestamp,
    /// See [`Restore::complete_until`].
    pub complete_until: Timestamp,
    /// The other Regions of the cluster.
    pub peers: BTreeSet<Region>,
    /// Nothing is deleted or expires before this time.
    pub deletions_held_until: Timestamp,
    /// All domain keys under another root key; empty if the root key stays the same.
    pub domain_keys: Vec<WrappedDomainKey>,
    /// The first node of the new group.
    pub node: u64,
    /// The addresses of the other nodes, which join as soon as they run without data.
    pub expected_nodes: BTreeMap<u64, String>,
    /// Descriptions of the changes that the new group lacks.
    pub missing_changes: Vec<String>,
    /// The last moment in any backup that the restore has seen.
    pub known_backups: Option<BackupPosition>,
}

/// The newest backup of a Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// It contains all changes that were acknowledged before this time.
    pub at: Timestamp,
    /// The node that wrote it.
    pub node: u64,
}

/// A moment in any of a Region's Raft groups, ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupPosition {
    /// The Region's time.
    pub at: Timestamp,
    /// The log entry.
    pub index: u64,
}

/// The public key to which backups are encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRecipient {
    /// The public half of the recovery key.
    pub key: Vec<u8>,
    /// Its fingerprint.
    pub fingerprint: String,
    /// The fingerprints of the keys that it has replaced. Files with one of them are not used.
    pub replaced: BTreeSet<String>,
}
