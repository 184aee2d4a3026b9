//! Later key material. Users may have encrypted with any of it, even if it was deleted again.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_crypto::{DomainKeyId, WrappedDomainKey};
use meridian_model::{AccountId, KeyId, KeyMaterialId, KeyState, KeyStoreId, OriginType};

use crate::draft::Draft;
use crate::records::key_stores::{Connection, KeyStoreRecord, StoreKeyRecord};
use crate::records::keys::{AliasRecord, KeyRecord, MaterialRecord, VersionRecord};
use crate::records::rows::{Change, Row};

#[derive(Debug, Default)]
pub(super) struct LaterKeys {
    keys: BTreeMap<KeyId, LaterKey>,
    domain_keys: BTreeMap<DomainKeyId, Arc<WrappedDomainKey>>,
    stores: BTreeMap<(AccountId, KeyStoreId), Arc<KeyStoreRecord>>,
    /// Counts the clock's row, which separates the rows of one command or base from the next.
    moment: u64,
}

/// The later rows of one key.
#[derive(Debug, Default)]
struct LaterKey {
    record: Option<Arc<KeyRecord>>,
    /// The moment of its first record.
    first_seen: Option<u64>,
    materials: BTreeMap<KeyMaterialId, Arc<MaterialRecord>>,
    versions: BTreeMap<KeyMaterialId, Arc<VersionRecord>>,
    /// The policy and the tags that it was created with. Later ones may be the intruder's.
    first_rows: Vec<Row>,
    rotation: Option<Row>,
    set_notes: Option<Row>,
    store_key: Option<Arc<StoreKeyRecord>>,
    /// The alias of an AWS managed key.
    reserved_alias: Option<Arc<AliasRecord>>,
}

impl LaterKeys {
    pub(super) fn note(&mut self, row: &Row) {
        match row {
            Row::Meta(_) => self.moment += 1,
            Row::DomainKey(key) => {
                self.domain_keys.insert(key.id, Arc::clone(key));
            }
            Row::KeyStore(store) => {
                self.stores.insert((store.account, store.id), Arc::clone(store));
            }
            Row::Key(record) => {
                let key = self.keys.entry(record.key_id).or_default();
                key.first_seen.get_or_insert(self.moment);
                key.record = Some(Arc::clone(record));
            }
            Row::Material(material) | Row::PreparedMaterial(material) => {
                let key = self.key(material.key_id);
                key.materials.insert(material.material_id, Arc::clone(material));
            }
            Row::Version(version) => {
                self.key(version.key_id).versions.insert(version.material_id, Arc::clone(version));
            }
            Row::Policy(policy) => self.note_if_first(policy.key_id, row),
            Row::Tags(tags) => self.note_if_first(tags.key_id, row),
            Row::Rotation(rotation) => self.key(rotation.key_id).rotation = Some(row.clone()),
            Row::SetNotes(notes) => self.key(notes.0).set_notes = Some(row.clone()),
            Row::StoreKey(link) => self.key(link.key_id).store_key = Some(Arc::clone(link)),
            Row::Alias(alias) if alias.name.is_reserved() => {
                self.key(alias.target).reserved_alias = Some(Arc::clone(alias));
            }
            _ => {}
        }
    }

    fn key(&mut self, key_id: KeyId) -> &mut LaterKey {
        self.keys.entry(key_id).or_default()
    }

    fn note_if_first(&mut self, key_id: KeyId, row: &Row) {
        let moment = self.moment;
        let key = self.key(key_id);
        if key.first_seen.is_none_or(|first| first == moment) {
            key.first_rows.push(row.clone());
        }
    }

    pub(super) fn keep(self, draft: &mut Draft<'_>) -> Vec<String> {
        let state = draft.state;
        for key in self.domain_keys.into_values().filter(|key| state.domain_key(key.id).is_none()) {
            draft.put(Row::DomainKey(key));
        }
        let mut descriptions = Vec::new();
        for (key_id, mut later) in self.keys {
            later.materials.retain(|id, _| state.material(key_id, *id).is_none());
            if later.materials.is_empty() {
                continue;
            }
            descriptions.extend(match state.key(key_id) {
                Some(key) if has_got_its_material(key) => Some(later.keep_versions(draft, key)),
                Some(_) => later.keep_key(draft),
                None => {
                    draft.changes.extend(later.first_rows.drain(..).map(Change::Put));
                    later.keep_store(draft, &self.stores);
                    later.keep_key(draft)
                }
            });
        }
        descriptions
    }
}

/// Returns false before a key's first import, and while a replica is being created.
fn has_got_its_material(key: &KeyRecord) -> bool {
    key.current_material.is_some()
        && key.multi_region.as_ref().is_none_or(|set| set.missing_materials.is_empty())
}

impl LaterKey {
    /// Keeps a key with all its versions.
    fn keep_key(self, draft: &mut Draft<'_>) -> Option<String> {
        let record = self.record?;
        let KeyRecord { key_id, account, .. } = *record;
        let is_missing = |id: &KeyMaterialId| {
            !self.materials.contains_key(id) && draft.state.material(key_id, *id).is_none()
        };
        let lacks_import =
            record.origin == OriginType::External && self.versions.keys().any(is_missing);
        let state = match self.reserved_alias {
            // No user can change an AWS managed key, so none could enable it either.
            Some(alias) => {
                draft.put(Row::ManagedKey(key_id));
                if draft.state.alias(account, &alias.name).is_none() {
                    draft.put(Row::Alias(alias));
                }
                KeyState::Enabled
            }
            None if lacks_import => KeyState::PendingImport,
            None => KeyState::Disabled,
        };
        draft.put_key(KeyRecord { state, deletion: None, ..KeyRecord::clone(&record) });
        let materials = self.materials.into_values().map(Row::Material);
        let versions = self.versions.into_values().map(Row::Version);
        let rows = materials.chain(versions).chain(self.rotation).chain(self.set_notes);
        draft.changes.extend(rows.map(Change::Put));
        (state != KeyState::Enabled).then(|| {
            format!(
                "the key {key_id} in account {account} is newer, and was kept disabled, without \
                 later aliases, grants and policies; enable it if it is yours"
            )
        })
    }

    /// A later key store may be the intruder's, so no node connects to it unasked.
    fn keep_store(
        &self,
        draft: &mut Draft<'_>,
        stores: &BTreeMap<(AccountId, KeyStoreId), Arc<KeyStoreRecord>>,
    ) {
        let Some((link, record)) = self.store_key.as_ref().zip(self.record.as_ref()) else {
            return;
        };
        let is_new = draft.state.key_store(record.account, link.store).is_none();
        if let Some(store) = stores.get(&(record.account, link.store)).filter(|_| is_new) {
            let connection = Connection::Disconnected;
            let store = KeyStoreRecord { connection, ..KeyStoreRecord::clone(store) };
            draft.put(Row::KeyStore(Arc::new(store)));
        }
        draft.put(Row::StoreKey(Arc::clone(link)));
    }

    /// Keeps the later versions of `key` for decryption.
    fn keep_versions(mut self, draft: &mut Draft<'_>, key: &KeyRecord) -> String {
        let state = draft.state;
        let KeyRecord { key_id, account, .. } = *key;
        let mut notes = state.set_notes(key_id).cloned().unwrap_or_default();
        for (id, material) in &self.materials {
            draft.put(Row::Material(Arc::clone(material)));
            let Some(later) = self.versions.remove(id) else { continue };
            let rotation = match state.version(key_id, *id) {
                Some(known) => known.rotation,
                None if state.pending_version(key_id) == Some(*id) => None,
                // The key must go on working when this version expires.
                None if key.origin == OriginType::External => {
                    notes.open.undone.insert(*id);
                    None
                }
                None => later.rotation,
            };
            let version = VersionRecord { rotation, ..VersionRecord::clone(&later) };
            draft.put(Row::Version(Arc::new(version)));
        }
        draft.put_set_notes(key_id, notes);
        let is_here = |version: &Arc<VersionRecord>| {
            self.materials.contains_key(&version.material_id)
                || state.material(key_id, version.material_id).is_some()
        };
        if key.state == KeyState::PendingImport && state.permanent_versions(key_id).all(is_here) {
            draft.put_key(KeyRecord { state: KeyState::Disabled, ..key.clone() });
        }
        format!(
            "the key {key_id} in account {account} got new key material later, which was kept for \
             decryption only"
        )
    }
}
