//! Queries for key stores, and the table of their keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use meridian_model::{AccountId, KeyId, KeyState, KeyStoreId, OriginType};

use crate::records::key_stores::{BackingKey, DeletedHsmKey, KeyStoreRecord, StoreKeyRecord};
use crate::records::keys::KeyRecord;
use crate::tables::region_state::RegionState;
use crate::tables::storage::{Rows, Table};

/// Keys in key stores, by ID and by backing key.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreKeyTable {
    rows: OrdMap<KeyId, Arc<StoreKeyRecord>>,
    /// The key ID is `None` only in the bounds of searches.
    by_store: OrdSet<(KeyStoreId, BackingKey, Option<KeyId>)>,
}

impl StoreKeyTable {
    /// Returns the first backing key of `store` that is not before `start`.
    fn first_from(&self, store: KeyStoreId, start: BackingKey) -> Option<&BackingKey> {
        let (found, key, _) = self.by_store.range((store, start, None)..).next()?;
        (*found == store).then_some(key)
    }
}

impl Table for StoreKeyTable {
    type Id = KeyId;
    type Row = Arc<StoreKeyRecord>;

    fn get(&self, id: &KeyId) -> Option<Self::Row> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: KeyId, row: Self::Row) {
        self.delete(&id);
        self.by_store.insert((row.store, row.backing_key.clone(), Some(id)));
        self.rows.insert(id, row);
    }

    fn delete(&mut self, id: &KeyId) {
        if let Some(former) = self.rows.remove(id) {
            self.by_store.remove(&(former.store, former.backing_key.clone(), Some(*id)));
        }
    }

    fn rows(&self) -> Rows<'_, Self::Row> {
        Table::rows(&self.rows)
    }
}

/// Returns the IDs of the rows in `before` that have been changed or deleted.
fn changed<'a, Id: Ord + Clone, Row: PartialEq + Clone>(
    before: &'a OrdMap<Id, Row>,
    now: &'a OrdMap<Id, Row>,
) -> impl Iterator<Item = &'a Id> {
    before.diff(now).filter_map(|difference| match difference {
        DiffItem::Add(..) => None,
        DiffItem::Update { old: (id, _), .. } | DiffItem::Remove(id, _) => Some(id),
    })
}

impl RegionState {
    /// Returns a key store of `account`.
    #[must_use]
    pub fn key_store(&self, account: AccountId, id: KeyStoreId) -> Option<&Arc<KeyStoreRecord>> {
        self.tables.key_stores.get(&(account, id))
    }

    /// Returns all key stores of the Region.
    pub fn key_stores(&self) -> impl Iterator<Item = &Arc<KeyStoreRecord>> {
        self.tables.key_stores.values()
    }

    /// Returns the key stores of `account`, in the order of their IDs.
    pub fn key_stores_of(&self, account: AccountId) -> impl Iterator<Item = &Arc<KeyStoreRecord>> {
        let bound = |byte| (account, KeyStoreId::new([byte; 16]));
        self.tables.key_stores.range(bound(0)..=bound(u8::MAX)).map(|(_, store)| store)
    }

    /// Returns the key store and the backing key of `key`, if it is in a key store.
    #[must_use]
    pub fn store_of(&self, key: &KeyRecord) -> Option<(&Arc<KeyStoreRecord>, &BackingKey)> {
        if matches!(key.origin, OriginType::AwsKms | OriginType::External) {
            return None;
        }
        self.store_of_id(key.account, key.key_id)
    }

    /// Like [`RegionState::store_of`], for a key of `account` that may not exist.
    #[must_use]
    pub fn store_of_id(
        &self,
        account: AccountId,
        key_id: KeyId,
    ) -> Option<(&Arc<KeyStoreRecord>, &BackingKey)> {
        let row = self.tables.store_keys.rows.get(&key_id)?;
        Some((self.key_store(account, row.store)?, &row.backing_key))
    }

    /// Returns the key state that clients see: `Unavailable` while the key store of the key is not
    /// connected, unless the key is pending deletion.
    #[must_use]
    pub fn key_state(&self, key: &KeyRecord) -> KeyState {
        let is_cut_off = self.store_of(key).is_some_and(|(store, _)| !store.is_connected());
        if is_cut_off && key.deletion.is_none() { KeyState::Unavailable } else { key.state }
    }

    /// Returns the keys of `earlier` whose state or key material may be different now. It takes time
    /// in proportion to the changes, because the two states share all other rows.
    #[must_use]
    pub fn keys_affected_since(&self, earlier: &Self) -> BTreeSet<KeyId> {
        let before = &earlier.tables;
        let now = &self.tables;
        let mut keys: BTreeSet<KeyId> =
            self.keys_changed_since(earlier).map(|(key, _)| key.key_id).collect();
        keys.extend(changed(&before.materials, &now.materials).map(|(key_id, _)| *key_id));
        if changed(&before.key_stores, &now.key_stores).next().is_some() {
            keys.extend(before.store_keys.rows.keys());
        }
        keys
    }

    /// Returns the deleted keys whose backing keys are still to be removed.
    pub fn deleted_hsm_keys(&self) -> impl Iterator<Item = &Arc<DeletedHsmKey>> {
        self.tables.deleted_hsm_keys.values()
    }

    pub(crate) fn has_keys_in(&self, store: KeyStoreId) -> bool {
        self.tables.store_keys.first_from(store, BackingKey::Hsm(0)).is_some()
    }

    pub(crate) fn uses_backing_key(&self, store: KeyStoreId, key: &BackingKey) -> bool {
        self.tables.store_keys.first_from(store, key.clone()) == Some(key)
    }
}
