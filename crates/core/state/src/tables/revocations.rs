//! Revocations, their effect on identities, and ended sessions.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use meridian_model::{AccessKeyId, Region, Timestamp, UniqueId};

use crate::records::identities::AccessKeyStatus;
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::{
    Revocation, StatusMark, name_of_session_cutoff, name_of_session_key,
};
use crate::records::rows::IdentityRow;
use crate::tables::region_state::RegionState;
use crate::tables::storage::{Rows, Table};

const EARLIEST: Timestamp = Timestamp::from_millis(0);
const LATEST: Timestamp = Timestamp::from_millis(u64::MAX);

/// Revocations by name and by age.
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

impl RevocationTable {
    /// Returns the table as it will be once `new` is committed.
    pub(crate) fn with(&self, new: &[Revocation]) -> Self {
        let mut table = self.clone();
        for revocation in new {
            table.put(revocation.id.clone(), revocation.clone());
        }
        table
    }

    /// Returns what the revocations leave of a row. Group memberships and policies are part of a
    /// user's or role's row, so they disappear with it.
    pub(crate) fn restrict(&self, mut row: IdentityRow) -> Option<IdentityRow> {
        let is_deleted = |id: &UniqueId| self.rows.contains_key(id.as_str());
        let is_revoked = match &mut row {
            IdentityRow::User(user) => is_deleted(&user.id),
            IdentityRow::Role(role) => is_deleted(&role.id),
            IdentityRow::AccessKey(key) => {
                if self.last_mark(&key.id).is_some_and(StatusMark::deactivates) {
                    Arc::make_mut(key).status = AccessKeyStatus::Inactive;
                }
                self.rows.contains_key(&key.id) || key.user.as_ref().is_some_and(is_deleted)
            }
            IdentityRow::SessionKey(key) => {
                self.rows.contains_key(&name_of_session_key(key.id))
                    || key.created_at < self.session_cutoff()
            }
            IdentityRow::InstanceProfile(profile) => {
                if profile.role.as_ref().is_some_and(is_deleted) {
                    Arc::make_mut(profile).role = None;
                }
                false
            }
            IdentityRow::Regions(_)
            | IdentityRow::Group(_)
            | IdentityRow::Policy(_)
            | IdentityRow::PolicyVersion(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::OidcProvider(_) => false,
        };
        (!is_revoked).then_some(row)
    }

    pub(crate) fn last_mark(&self, key: &AccessKeyId) -> Option<StatusMark> {
        let first = StatusMark { at: EARLIEST, status: AccessKeyStatus::Active }.name(key);
        let last = StatusMark { at: LATEST, status: AccessKeyStatus::Inactive }.name(key);
        // The range can include keys whose ID begins with this one.
        let len = first.as_str().len();
        let names = self.rows.range(first..=last).rev().map(|(name, _)| name);
        names.filter(|name| name.as_str().len() == len).find_map(StatusMark::from_name)
    }

    /// Returns the time before which all session keys are retired. It isn't read from the name,
    /// where another Region could put a time in the future.
    pub(crate) fn session_cutoff(&self) -> Timestamp {
        let names = name_of_session_cutoff(EARLIEST)..=name_of_session_cutoff(LATEST);
        self.rows.range(names).map(|(_, cutoff)| cutoff.at).max().unwrap_or(EARLIEST)
    }
}

impl RegionState {
    pub(crate) fn revocation_table(&self) -> &RevocationTable {
        &self.tables.revocations
    }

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

    /// Returns what a link sends in place of a secret that has been revoked meanwhile. Otherwise
    /// the receiver would lack the row without knowing why, and couldn't tell the other Regions.
    #[must_use]
    pub fn revocation_instead_of(&self, message: &Message) -> Option<Message> {
        let Message::Identity(message) = message else { return None };
        let IdentityMessage::Secret(reference) = &**message else { return None };
        let name = match reference {
            SecretReference::AccessKey { id, .. } => id.clone(),
            SecretReference::SessionKey { id, .. } => name_of_session_key(*id),
        };
        let revocation = self.tables.revocations.get(&name)?;
        self.identity_record().map(|_| Message::Revoked(vec![revocation]))
    }

    /// Returns what may be stored of a row, under the revocations that this storage format knows.
    pub(crate) fn restrict(&self, row: IdentityRow) -> Option<IdentityRow> {
        if self.format() >= OWNERSHIP_FORMAT {
            return self.tables.revocations.restrict(row);
        }
        let is_revoked = matches!(&row, IdentityRow::AccessKey(key) if self.is_revoked(&key.id));
        (!is_revoked).then_some(row)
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
