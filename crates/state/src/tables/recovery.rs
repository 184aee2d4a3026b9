//! Queries about backups and restores.

use std::sync::Arc;

use meridian_crypto::WrappedDomainKey;
use meridian_model::{KeyId, OriginType, Region};

use crate::records::recovery::{Incarnation, LastBackup, Restore};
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

    /// Returns the newest backup of this incarnation.
    #[must_use]
    pub fn last_backup(&self) -> Option<LastBackup> {
        self.tables.last_backup
    }

    /// Returns all domain keys.
    pub fn domain_keys(&self) -> impl Iterator<Item = &Arc<WrappedDomainKey>> {
        self.tables.domain_keys.rows.values()
    }

    /// Returns whether the key is a multi-Region key of which other Regions may have a newer state
    /// than this restored Region.
    #[must_use]
    pub fn may_be_outdated(&self, key_id: KeyId) -> bool {
        self.last_restore().is_some_and(|restore| !restore.awaited.is_empty())
            && self.key(key_id).is_some_and(|key| key.multi_region.is_some())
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
    pub(crate) fn awaits(&self, region: &Region) -> bool {
        self.last_restore().is_some_and(|restore| restore.awaited.contains(region))
    }

    /// Returns the other Regions with which messages were exchanged.
    pub(crate) fn linked_regions(&self) -> impl Iterator<Item = &Region> {
        self.tables.cursors.keys().filter(|region| *region != self.region())
    }
}
