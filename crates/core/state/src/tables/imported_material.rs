//! Queries for imported key material.

use std::sync::Arc;

use meridian_model::{KeyId, KeyMaterialId, OriginType, Timestamp};

use crate::records::keys::{KeyRecord, VersionRecord};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the version that becomes current with the next rotation.
    #[must_use]
    pub fn pending_version(&self, key_id: KeyId) -> Option<KeyMaterialId> {
        self.rotation(key_id)
            .and_then(|rotation| rotation.pending.as_ref())
            .map(|pending| pending.material_id)
    }

    /// Returns the versions that belong to a key of imported material permanently: all except the
    /// pending one.
    pub fn permanent_versions(
        &self,
        key_id: KeyId,
    ) -> impl Iterator<Item = &Arc<VersionRecord>> + '_ {
        let pending = self.pending_version(key_id);
        self.versions_of(key_id).filter(move |version| Some(version.material_id) != pending)
    }

    /// Returns whether a key uses imported material and lacks at least one of its permanent
    /// versions.
    #[must_use]
    pub fn lacks_imported_material(&self, key: &KeyRecord) -> bool {
        let is_missing =
            |version: &Arc<VersionRecord>| self.material(key.key_id, version.material_id).is_none();
        let mut versions = self.permanent_versions(key.key_id).peekable();
        key.origin == OriginType::External
            && (versions.peek().is_none() || versions.any(is_missing))
    }

    /// Returns the expiry of a key's imported material: `None` before the first import, otherwise
    /// the earliest expiry of its permanent versions, which is `Some(None)` if none expires.
    #[must_use]
    pub fn imported_material_expiry(&self, key_id: KeyId) -> Option<Option<Timestamp>> {
        let mut ends = self
            .permanent_versions(key_id)
            .filter_map(|version| version.import.as_ref())
            .peekable();
        ends.peek()?;
        Some(ends.filter_map(|import| import.valid_to).min())
    }
}
