//! Queries for the rotation of a key.

use std::sync::Arc;

use meridian_model::{KeyId, MultiRegionKeyType, Region};

use crate::records::keys::{KeyRecord, MaterialRecord, RotationRecord};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the material that the next rotation of a key must use, if one was prepared.
    #[must_use]
    pub fn prepared_material(&self, key_id: KeyId) -> Option<&Arc<MaterialRecord>> {
        self.tables.prepared_materials.get(&key_id)
    }

    pub(crate) fn prepared_materials(&self) -> impl Iterator<Item = &Arc<MaterialRecord>> {
        self.tables.prepared_materials.values()
    }
}

/// Returns the rotation settings of a key, or empty ones if the key has no such row.
pub(crate) fn rotation_of(state: &RegionState, key_id: KeyId) -> RotationRecord {
    let none = || RotationRecord { key_id, automatic: None, on_demand: 0, pending: None };
    state.rotation(key_id).map_or_else(none, |rotation| RotationRecord::clone(rotation))
}

/// Returns whether the key is a replica. Only the primary changes the rotation settings.
pub(crate) fn is_replica(state: &RegionState, key: &KeyRecord) -> bool {
    key.multi_region
        .as_ref()
        .is_some_and(|set| set.role(state.region()) == MultiRegionKeyType::Replica)
}

/// Returns the Regions of the replicas, if the key of this Region is the primary.
pub(crate) fn replicas_of(state: &RegionState, key: &KeyRecord) -> Vec<Region> {
    let set = key
        .multi_region
        .as_ref()
        .filter(|set| set.role(state.region()) == MultiRegionKeyType::Primary);
    set.map(|set| set.replicas.keys().cloned().collect()).unwrap_or_default()
}
