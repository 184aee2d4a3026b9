//! Table of grants, with its indexes.

use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use meridian_model::{GrantId, KeyId};
use meridian_policy::{GrantScope, GrantTerms, Party};

use crate::records::command::CreateGrant;
use crate::records::grants::GrantRecord;
use crate::tables::grant_index::GrantIndex;
use crate::tables::storage::{Rows, Table};

/// All grants of a Region, with indexes by key, grantee, retiring principal, name and scope.
#[derive(Clone, Debug, Default)]
pub struct GrantTable {
    rows: OrdMap<(KeyId, GrantId), Arc<GrantRecord>>,
    // Indexes, derived from the table above. The text is the name of a principal, or a fingerprint.
    by_grantee: OrdSet<(KeyId, Arc<str>, GrantId)>,
    by_retiring: OrdSet<(Arc<str>, KeyId, GrantId)>,
    by_name: OrdSet<(KeyId, Arc<str>, GrantId)>,
    by_scope: GrantIndex,
    counts: OrdMap<KeyId, usize>,
}

/// The lowest ID, where the grants of a key start.
pub(crate) const LOWEST: GrantId = GrantId::from_bytes([0; 32]);

impl GrantTable {
    /// A grant.
    #[must_use]
    pub fn get(&self, key_id: KeyId, grant_id: GrantId) -> Option<&Arc<GrantRecord>> {
        self.rows.get(&(key_id, grant_id))
    }

    /// Returns the number of grants of a key.
    #[must_use]
    pub fn count(&self, key_id: KeyId) -> usize {
        self.counts.get(&key_id).copied().unwrap_or_default()
    }

    /// Returns the grants of a key after `after`, in the order of their IDs.
    pub fn of_key(
        &self,
        key_id: KeyId,
        after: Option<GrantId>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> + '_ {
        let start = after
            .map_or(Bound::Included((key_id, LOWEST)), |after| Bound::Excluded((key_id, after)));
        let rows = self.rows.range((start, Bound::Unbounded));
        rows.take_while(move |((owner, _), _)| *owner == key_id).map(|(_, row)| row)
    }

    /// Returns the grants of a key with the grantee `grantee`, after `after`, in the order of their
    /// IDs.
    pub fn of_grantee(
        &self,
        key_id: KeyId,
        grantee: Arc<str>,
        after: Option<GrantId>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> + '_ {
        self.named(&self.by_grantee, key_id, grantee, after)
    }

    /// Returns the grants of a key that may allow `wanted` to a principal with any of the names
    /// `grantees`. Of several grants with the same scope, only one is returned. The search ends
    /// early if `spend` refuses steps.
    pub fn allowing(
        &self,
        key_id: KeyId,
        grantees: Vec<String>,
        wanted: GrantScope,
        spend: impl Fn(usize) -> bool + Copy,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> {
        let wanted = Arc::new(wanted);
        let of_grantee = move |name: String| {
            self.by_scope.allowing(key_id, name.into(), Arc::clone(&wanted), spend)
        };
        grantees
            .into_iter()
            .flat_map(of_grantee)
            .filter_map(move |grant_id| self.get(key_id, grant_id))
    }

    /// Returns the grants with the retiring principal `retiring`, after `after`, in the order of
    /// keys and IDs.
    pub fn of_retiring(
        &self,
        retiring: Arc<str>,
        after: Option<(KeyId, GrantId)>,
    ) -> impl Iterator<Item = &Arc<GrantRecord>> + '_ {
        let start = match after {
            Some((key_id, grant_id)) => Bound::Excluded((Arc::clone(&retiring), key_id, grant_id)),
            None => Bound::Included((Arc::clone(&retiring), KeyId::LOWEST, LOWEST)),
        };
        self.by_retiring
            .range((start, Bound::Unbounded))
            .take_while(move |(name, ..)| *name == retiring)
            .filter_map(|(_, key_id, grant_id)| self.get(*key_id, *grant_id))
    }

    /// Returns the existing grant that has the name and terms of `create`.
    pub(crate) fn same_as(&self, create: &CreateGrant) -> Option<&Arc<GrantRecord>> {
        let name = create.name.as_deref()?;
        let is_same = |row: &&Arc<GrantRecord>| {
            row.issuing_account == create.issuing_account && row.terms == create.terms
        };
        self.named(&self.by_name, create.key_id, fingerprint(name, &create.terms), None)
            .find(is_same)
    }

    fn named<'a>(
        &'a self,
        index: &'a OrdSet<(KeyId, Arc<str>, GrantId)>,
        key_id: KeyId,
        name: Arc<str>,
        after: Option<GrantId>,
    ) -> impl Iterator<Item = &'a Arc<GrantRecord>> + 'a {
        let start = match after {
            Some(after) => Bound::Excluded((key_id, Arc::clone(&name), after)),
            None => Bound::Included((key_id, Arc::clone(&name), LOWEST)),
        };
        index
            .range((start, Bound::Unbounded))
            .take_while(move |(owner, found, _)| *owner == key_id && *found == name)
            .filter_map(move |(_, _, grant_id)| self.get(key_id, *grant_id))
    }
}

impl Table for GrantTable {
    type Id = (KeyId, GrantId);
    type Row = Arc<GrantRecord>;

    fn get(&self, id: &(KeyId, GrantId)) -> Option<Arc<GrantRecord>> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: (KeyId, GrantId), row: Arc<GrantRecord>) {
        self.delete(&id);
        let (key_id, grant_id) = id;
        self.by_grantee.insert((key_id, row.terms.grantee.name().into(), grant_id));
        if let Some(retiring) = retiring_name(&row) {
            self.by_retiring.insert((retiring, key_id, grant_id));
        }
        if let Some(name) = row.name.as_deref() {
            self.by_name.insert((key_id, fingerprint(name, &row.terms), grant_id));
        }
        self.by_scope.insert(&row);
        *self.counts.entry(key_id).or_default() += 1;
        self.rows.insert(id, row);
    }

    fn delete(&mut self, id: &(KeyId, GrantId)) {
        let Some(former) = self.rows.remove(id) else { return };
        let (key_id, grant_id) = *id;
        self.by_grantee.remove(&(key_id, Arc::from(former.terms.grantee.name()), grant_id));
        if let Some(retiring) = retiring_name(&former) {
            self.by_retiring.remove(&(retiring, key_id, grant_id));
        }
        if let Some(name) = former.name.as_deref() {
            self.by_name.remove(&(key_id, fingerprint(name, &former.terms), grant_id));
        }
        self.by_scope.remove(&former);
        let count = self.counts.entry(key_id).or_default();
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&key_id);
        }
    }

    fn rows(&self) -> Rows<'_, Arc<GrantRecord>> {
        Table::rows(&self.rows)
    }
}

/// All grants of a key can have the same name, so the name alone would not narrow a search.
fn fingerprint(name: &str, terms: &GrantTerms) -> Arc<str> {
    let mut hasher = DefaultHasher::new();
    hasher.write(&postcard::to_stdvec(&(name, terms)).expect("postcard can encode every row"));
    format!("{:x}", hasher.finish()).into()
}

fn retiring_name(row: &GrantRecord) -> Option<Arc<str>> {
    row.terms.retiring.as_ref().map(Party::name).map(Arc::from)
}
