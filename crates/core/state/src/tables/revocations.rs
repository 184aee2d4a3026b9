//! Deleted access keys and ended sessions.

use imbl::{OrdMap, OrdSet};
use meridian_model::{AccessKeyId, Region, Timestamp};

use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::{Revocation, name_of_session_key};
use crate::records::rows::IdentityRowId;
use crate::tables::region_state::RegionState;
use crate::tables::storage::{Rows, Table};

/// Revocations by their access key, and by their age.
#[derive(Clone, Debug, Default)]
pub(crate) struct RevocationTable {
    rows: OrdMap<AccessKeyId, Revocation>,
    by_age: OrdSet<Revocation>,
}

impl Table for RevocationTable {
    type Id = AccessKeyId;
    type Row = Revocation;

    fn get(&self, id: &AccessKeyId) -> Option<Revocation> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: AccessKeyId, row: Revocation) {
        self.delete(&id);
        self.by_age.insert(row.clone());
        self.rows.insert(id, row);
    }

    fn delete(&mut self, id: &AccessKeyId) {
        if let Some(former) = self.rows.remove(id) {
            self.by_age.remove(&former);
        }
    }

    fn rows(&self) -> Rows<'_, Revocation> {
        Table::rows(&self.rows)
    }
}

impl RegionState {
    /// Returns the revocations, the oldest first.
    #[must_use]
    pub fn revocations(&self) -> impl ExactSizeIterator<Item = &Revocation> {
        self.tables.revocations.by_age.iter()
    }

    /// Returns whether an access key was deleted, in any Region.
    #[must_use]
    pub fn is_revoked(&self, id: &AccessKeyId) -> bool {
        self.tables.revocations.rows.contains_key(id)
    }

    /// Returns whether a row is an access key or a session key that must never come back.
    pub(crate) fn is_revoked_row(&self, id: &IdentityRowId) -> bool {
        if let IdentityRowId::SessionKey(key) = id {
            return self.format() >= OWNERSHIP_FORMAT
                && self.is_revoked(&name_of_session_key(*key));
        }
        matches!(id, IdentityRowId::AccessKey(key) if self.is_revoked(key))
    }

    /// Returns whether all nodes of another Region are known to read revocations.
    pub(crate) fn reads_revocations(&self, region: &Region) -> bool {
        self.tables.revocation_readers.contains(region)
    }

    /// Returns whether an operator has ended the sessions that were issued at this time.
    #[must_use]
    pub fn has_ended_session(&self, issued_at: Timestamp) -> bool {
        self.tables.sessions_ended.is_some_and(|ended| issued_at <= ended)
    }
}
