//! Creation, description and status of keys.

use std::sync::Arc;

use meridian_model::{KeyId, KeyState, ServiceError};

use crate::draft::{Draft, Outcome};
use crate::quotas::{ResourceQuota, TAGS_PER_KEY};
use crate::records::command::{CreateKey, NewMaterial};
use crate::records::key_sets::SetNotes;
use crate::records::keys::{KeyRecord, MaterialRecord, MultiRegion, PolicyRecord};
use crate::records::rows::Row;
use crate::rules::key_sets::FIRST_EPOCH;
use crate::rules::key_states::Requirement;
use crate::rules::rotation;

/// Creates a key: `Enabled`, or `PendingImport` if its material is to be imported.
pub(crate) fn create(draft: &mut Draft<'_>, create: &CreateKey) -> Outcome {
    require_quota(draft, create)?;
    insert(draft, create)
}

/// Stores a new key, without the check of the quotas.
pub(crate) fn insert(draft: &mut Draft<'_>, create: &CreateKey) -> Outcome {
    let key_id = create.key_id;
    if draft.state.key(key_id).is_some() {
        // The random 122-bit ID exists already. The leader retries with a new one.
        return Err(ServiceError::internal());
    }
    if let Some(policy) = &create.policy {
        draft.put(Row::Policy(Arc::new(PolicyRecord { key_id, policy: policy.as_str().into() })));
    }
    draft.put_tags(key_id, create.tags.clone());
    if let Some(material) = &create.material {
        draft.put_material(key_id, material);
    }
    let state = if create.material.is_some() { KeyState::Enabled } else { KeyState::PendingImport };
    if key_id.is_multi_region() && draft.state.has_set_records() {
        let group = draft.state.set_owner(draft.state.region()).group;
        draft.put_set_notes(key_id, SetNotes { group, ..SetNotes::default() });
    }
    let multi_region = key_id.is_multi_region().then(|| MultiRegion {
        epoch: FIRST_EPOCH,
        version: 1,
        primary: draft.state.region().clone(),
        replicas: std::collections::BTreeMap::new(),
        missing_materials: std::collections::BTreeSet::new(),
    });
    Ok(draft.put_key(KeyRecord {
        key_id,
        account: create.account,
        created_at: draft.now,
        description: create.description.clone(),
        spec: create.spec,
        usage: create.usage,
        origin: create.origin,
        state,
        deletion: None,
        current_material: create.material.as_ref().map(|material| material.id),
        multi_region,
    }))
}

/// Replaces the description.
pub(crate) fn update_description(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    description: &str,
) -> Outcome {
    let key = draft.require(key_id, Requirement::Editable)?;
    Ok(draft.put_key(KeyRecord { description: description.to_owned(), ..KeyRecord::clone(key) }))
}

/// Enables the key. Has no effect if it is already enabled.
///
/// If the deletion of a replica is cancelled while the replica is being created, it is disabled. It
/// stays so until it has every version of the material.
pub(crate) fn enable(draft: &mut Draft<'_>, key_id: KeyId) -> Outcome {
    let key = draft.key(key_id)?;
    if key.multi_region.as_ref().is_some_and(|set| !set.missing_materials.is_empty()) {
        return Err(ServiceError::key_state(&draft.state.key_arn(key), KeyState::Creating));
    }
    switch(draft, key_id, KeyState::Enabled)
}

/// Disables the key. Has no effect if it is already disabled.
pub(crate) fn disable(draft: &mut Draft<'_>, key_id: KeyId) -> Outcome {
    switch(draft, key_id, KeyState::Disabled)
}

fn switch(draft: &mut Draft<'_>, key_id: KeyId, state: KeyState) -> Outcome {
    let key = draft.require(key_id, Requirement::Switchable)?;
    if state == KeyState::Enabled {
        rotation::resume(draft, key);
    }
    Ok(draft.put_key(KeyRecord { state, ..KeyRecord::clone(key) }))
}

fn require_quota(draft: &Draft<'_>, create: &CreateKey) -> Result<(), ServiceError> {
    if create.tags.len() > TAGS_PER_KEY {
        return Err(ServiceError::too_many_tags());
    }
    if draft.state.is_key_quota_reached(create.account) {
        return Err(ServiceError::key_quota(
            draft.state.quota(create.account, ResourceQuota::KEYS),
        ));
    }
    Ok(())
}

impl Draft<'_> {
    pub(crate) fn put_material(&mut self, key_id: KeyId, material: &NewMaterial) {
        self.put(Row::Material(Arc::new(MaterialRecord {
            key_id,
            material_id: material.id,
            created_at: self.now,
            sealed: material.sealed.clone(),
        })));
    }
}
