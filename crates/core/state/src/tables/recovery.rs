//! Queries about backups and restores.

use std::sync::Arc;

use meridian_crypto::WrappedDomainKey;
use meridian_model::{KeyId, OriginType, Region};

use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::recovery::{
    BackupPosition, Incarnation, LastBackup, RecoveryRecipient, Restore, SAFEGUARD_FORMAT,
};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the newest restore of this Region.
    #[must_use]
    pub fn last_restore(&self) -> Option<&Restore> {
        self.tables.restore.as_ref()
    }

    /// Returns the current incarnation of this Region.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.last_restore().map(|restore| restore.incarnation).unwrap_or_default()
    }

    /// Returns a number by which this Raft group outranks those that it has replaced, whether by a
    /// restore or because an operator has resumed it. It is 0 for a group that has replaced none.
    #[must_use]
    pub fn rank_among_groups(&self) -> u64 {
        let doubled = |incarnation: Incarnation| 2 * u64::from(incarnation.0);
        let dismissed = self.tables.successor.filter(|successor| successor.is_dismissed);
        let resumed = dismissed.map_or(0, |successor| doubled(successor.group.incarnation) + 1);
        doubled(self.incarnation()).max(resumed)
    }

    /// Returns whether a backup of another Raft group, which ends at `end`, may have changes that
    /// no operator has been told about.
    #[must_use]
    pub fn has_overlooked(&self, end: BackupPosition) -> bool {
        self.tables.known_backups < Some(end)
    }

    /// Returns the newest backup of this incarnation.
    #[must_use]
    pub fn last_backup(&self) -> Option<LastBackup> {
        self.tables.last_backup
    }

    /// Returns whether commands follow the rules of [`SAFEGUARD_FORMAT`].
    pub(crate) fn has_safeguards(&self) -> bool {
        self.format() >= SAFEGUARD_FORMAT
    }

    /// Returns the recipient of backups, once the Region has stored one.
    #[must_use]
    pub fn recovery_recipient(&self) -> Option<&RecoveryRecipient> {
        self.tables.recovery_recipient.as_deref()
    }

    /// Returns whether the recovery key with this fingerprint is the recipient of backups, or was.
    #[must_use]
    pub fn knows_recovery_key(&self, fingerprint: &str) -> bool {
        self.recovery_recipient()
            .is_some_and(|it| it.fingerprint == fingerprint || it.replaced.contains(fingerprint))
    }

    /// Returns whether a new recovery key in the nodes' files may become the recipient. Under an
    /// operator quorum, only an approved command stores one.
    #[must_use]
    pub fn takes_recovery_key_from_files(&self) -> bool {
        self.quorum() == 0
    }

    /// Returns numbers and descriptions of the changes that restores have lost, until an operator
    /// acknowledges them.
    #[must_use]
    pub fn missing_changes(&self) -> impl ExactSizeIterator<Item = &(u64, String)> {
        self.tables.missing_changes.values()
    }

    /// Returns all domain keys.
    pub fn domain_keys(&self) -> impl Iterator<Item = &Arc<WrappedDomainKey>> {
        self.tables.domain_keys.rows.values()
    }

    /// Returns the first domain key of the Region. The root key that opens it is the Region's.
    #[must_use]
    pub fn oldest_domain_key(&self) -> Option<&Arc<WrappedDomainKey>> {
        self.domain_keys().min_by_key(|key| key.created_at)
    }

    /// Returns whether the key is a multi-Region key of which other Regions may have a newer state
    /// than this one.
    #[must_use]
    pub fn may_be_outdated(&self, key_id: KeyId) -> bool {
        self.set_blocker(key_id).is_some()
    }

    /// Returns whether this Region must promote the keys of a restored Region before it admits it.
    /// Only the legacy rules need that.
    #[must_use]
    pub fn outdates_sets_of(&self, restored: &Region) -> bool {
        !self.has_set_records() && (self.format() < OWNERSHIP_FORMAT || !self.awaits(restored))
    }

    /// Returns whether this Region was restored, and has not yet received all generated material
    /// that was current in other Regions.
    pub(crate) fn lacks_versions_since_restore(&self, key_id: KeyId) -> bool {
        let mut used = self.versions_of(key_id).filter(|version| version.rotation.is_some());
        self.last_restore().is_some()
            && self.key(key_id).is_some_and(|key| key.origin == OriginType::AwsKms)
            && used.any(|version| self.material(key_id, version.material_id).is_none())
    }

    /// Returns whether this Region was restored, and `region` has not sent its state yet.
    #[must_use]
    pub fn awaits(&self, region: &Region) -> bool {
        self.last_restore().is_some_and(|restore| restore.awaited.contains(region))
    }

    /// Returns whether this Region was restored, and still lacks the state of any other.
    pub(crate) fn awaits_admission(&self) -> bool {
        self.last_restore().is_some_and(|restore| !restore.awaited.is_empty())
    }

    /// Returns the other Regions with which messages were exchanged.
    pub(crate) fn linked_regions(&self) -> impl Iterator<Item = &Region> {
        self.tables.cursors.keys().filter(|region| *region != self.region())
    }
}
