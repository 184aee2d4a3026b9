//! Tables of keys, aliases and domain keys, with their indexes.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use meridian_crypto::{DomainKeyId, WrappedDomainKey};
use meridian_model::{AccountId, AliasName, KeyId};

use crate::records::keys::{AliasRecord, KeyRecord};
use crate::tables::storage::{Rows, Table};

/// KMS keys, by id and by account.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyTable {
    pub(crate) rows: OrdMap<KeyId, Arc<KeyRecord>>,
    pub(crate) by_account: OrdSet<(AccountId, KeyId)>,
    pub(crate) counts: OrdMap<AccountId, usize>,
}

impl Table for KeyTable {
    type Id = KeyId;
    type Row = Arc<KeyRecord>;

    fn get(&self, id: &KeyId) -> Option<Arc<KeyRecord>> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, key_id: KeyId, row: Arc<KeyRecord>) {
        let account = row.account;
        if self.rows.insert(key_id, row).is_none() {
            self.by_account.insert((account, key_id));
            *self.counts.entry(account).or_default() += 1;
        }
    }

    fn delete(&mut self, key_id: &KeyId) {
        let Some(former) = self.rows.remove(key_id) else { return };
        self.by_account.remove(&(former.account, *key_id));
        let count = self.counts.entry(former.account).or_default();
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&former.account);
        }
    }

    fn rows(&self) -> Rows<'_, Arc<KeyRecord>> {
        Table::rows(&self.rows)
    }
}

/// Aliases, by name and by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct AliasTable {
    pub(crate) rows: OrdMap<(AccountId, AliasName), Arc<AliasRecord>>,
    pub(crate) by_key: OrdMap<(KeyId, AliasName), AccountId>,
}

impl Table for AliasTable {
    type Id = (AccountId, AliasName);
    type Row = Arc<AliasRecord>;

    fn get(&self, id: &(AccountId, AliasName)) -> Option<Arc<AliasRecord>> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: (AccountId, AliasName), row: Arc<AliasRecord>) {
        self.delete(&id);
        self.by_key.insert((row.target, row.name.clone()), row.account);
        self.rows.insert(id, row);
    }

    fn delete(&mut self, id: &(AccountId, AliasName)) {
        if let Some(former) = self.rows.remove(id) {
            self.by_key.remove(&(former.target, former.name.clone()));
        }
    }

    fn rows(&self) -> Rows<'_, Arc<AliasRecord>> {
        Table::rows(&self.rows)
    }
}

/// Domain keys, and the newest of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct DomainKeyTable {
    pub(crate) rows: OrdMap<DomainKeyId, Arc<WrappedDomainKey>>,
    pub(crate) newest: Option<Arc<WrappedDomainKey>>,
}

impl Table for DomainKeyTable {
    type Id = DomainKeyId;
    type Row = Arc<WrappedDomainKey>;

    fn get(&self, id: &DomainKeyId) -> Option<Arc<WrappedDomainKey>> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: DomainKeyId, row: Arc<WrappedDomainKey>) {
        let age = |key: &WrappedDomainKey| (key.created_at, key.id);
        if self.newest.as_ref().is_none_or(|newest| age(newest) <= age(&row)) {
            self.newest = Some(Arc::clone(&row));
        }
        self.rows.insert(id, row);
    }

    /// No command deletes a domain key.
    fn delete(&mut self, id: &DomainKeyId) {
        self.rows.remove(id);
    }

    fn rows(&self) -> Rows<'_, Arc<WrappedDomainKey>> {
        Table::rows(&self.rows)
    }
}
