//! Revocations, their effect on identities, and ended sessions.

use std::borrow::Cow;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use meridian_model::{AccessKeyId, Region, Timestamp, UniqueId};

use crate::records::identities::AccessKeyStatus;
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::{
    Revocation, RevocationOwner, StatusMark, name_of_session_cutoff, name_of_session_key,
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

/// Revocations by name, and by age for each owner.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnedRevocationTable {
    rows: OrdMap<AccessKeyId, (RevocationOwner, Revocation)>,
    by_age: OrdMap<RevocationOwner, OrdSet<Revocation>>,
}

impl Table for OwnedRevocationTable {
    type Id = AccessKeyId;
    type Row = (RevocationOwner, Revocation);

    fn get(&self, id: &AccessKeyId) -> Option<Self::Row> {
        self.rows.get(id).cloned()
    }

    fn put(&mut self, id: AccessKeyId, (owner, revocation): Self::Row) {
        self.delete(&id);
        self.by_age.entry(owner).or_default().insert(revocation.clone());
        self.rows.insert(id, (owner, revocation));
    }

    fn delete(&mut self, id: &AccessKeyId) {
        if let Some((owner, former)) = self.rows.remove(id) {
            self.by_age.entry(owner).or_default().remove(&former);
        }
    }

    fn rows(&self) -> Rows<'_, Self::Row> {
        Table::rows(&self.rows)
    }
}

/// Both tables as one. A revocation has the same effect in either.
pub(crate) struct Revocations<'a> {
    unowned: Cow<'a, RevocationTable>,
    owned: &'a OwnedRevocationTable,
}

impl Revocations<'_> {
    /// Adds revocations that aren't committed yet.
    pub(crate) fn with(mut self, new: &[Revocation]) -> Self {
        for revocation in new {
            self.unowned.to_mut().put(revocation.id.clone(), revocation.clone());
        }
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.owned.rows.is_empty() && self.unowned.rows.is_empty()
    }

    /// Returns the owner of each list.
    pub(crate) fn owners(&self) -> impl Iterator<Item = Option<RevocationOwner>> {
        self.owned.by_age.keys().copied().map(Some).chain([None])
    }

    /// Returns one owner's revocations. The copy shares its memory with the table.
    pub(crate) fn list_of(&self, owner: Option<RevocationOwner>) -> OrdSet<Revocation> {
        match owner {
            Some(owner) => self.owned.by_age.get(&owner).cloned().unwrap_or_default(),
            None => self.unowned.by_age.clone(),
        }
    }

    fn get(&self, name: &str) -> Option<&Revocation> {
        let owned = self.owned.rows.get(name).map(|(_, revocation)| revocation);
        owned.or_else(|| self.unowned.rows.get(name))
    }

    fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Returns what the revocations leave of a row. Group memberships and policies are part of a
    /// user's or role's row, so they disappear with it.
    pub(crate) fn restrict(&self, mut row: IdentityRow) -> Option<IdentityRow> {
        let is_deleted = |id: &UniqueId| self.contains(id.as_str());
        let is_revoked = match &mut row {
            IdentityRow::User(user) => is_deleted(&user.id),
            IdentityRow::Role(role) => is_deleted(&role.id),
            IdentityRow::AccessKey(key) => {
                if self.last_mark(&key.id).is_some_and(StatusMark::deactivates) {
                    Arc::make_mut(key).status = AccessKeyStatus::Inactive;
                }
                self.contains(key.id.as_str()) || key.user.as_ref().is_some_and(is_deleted)
            }
            IdentityRow::SessionKey(key) => {
                self.contains(name_of_session_key(key.id).as_str())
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
            | IdentityRow::Membership(_)
            | IdentityRow::ControlPolicy(_)
            | IdentityRow::UnitPolicy(_)
            | IdentityRow::OidcProvider(_) => false,
        };
        (!is_revoked).then_some(row)
    }

    pub(crate) fn last_mark(&self, key: &AccessKeyId) -> Option<StatusMark> {
        let first = StatusMark { at: EARLIEST, status: AccessKeyStatus::Active }.name(key);
        let last = StatusMark { at: LATEST, status: AccessKeyStatus::Inactive }.name(key);
        // The range can include keys whose ID begins with this one.
        let len = first.as_str().len();
        let is_mark = |name: &&AccessKeyId| {
            name.as_str().len() == len && StatusMark::from_name(name).is_some()
        };
        let names = first..=last;
        let owned = self.owned.rows.range(names.clone()).map(|(name, _)| name).rfind(is_mark);
        let unowned = self.unowned.rows.range(names).map(|(name, _)| name).rfind(is_mark);
        owned.max(unowned).and_then(StatusMark::from_name)
    }

    /// Returns the time before which all session keys are retired. It isn't read from the name,
    /// where another Region could put a time in the future.
    pub(crate) fn session_cutoff(&self) -> Timestamp {
        let names = name_of_session_cutoff(EARLIEST)..=name_of_session_cutoff(LATEST);
        let owned = self.owned.rows.range(names.clone()).map(|(_, (_, cutoff))| cutoff.at);
        let unowned = self.unowned.rows.range(names).map(|(_, cutoff)| cutoff.at);
        owned.chain(unowned).max().unwrap_or(EARLIEST)
    }
}

impl RegionState {
    pub(crate) fn revocation_table(&self) -> Revocations<'_> {
        let unowned = Cow::Borrowed(&self.tables.revocations);
        Revocations { unowned, owned: &self.tables.owned_revocations }
    }

    /// Returns the revocations, the oldest first.
    #[must_use]
    pub fn revocations(&self) -> impl ExactSizeIterator<Item = &Revocation> {
        let owned = self.tables.owned_revocations.by_age.values().flatten();
        let mut all: Vec<&Revocation> = owned.chain(&self.tables.revocations.by_age).collect();
        all.sort();
        all.into_iter()
    }

    /// Returns whether an access key was deleted, in any Region.
    #[must_use]
    pub fn is_revoked(&self, id: &AccessKeyId) -> bool {
        self.revocation_table().contains(id.as_str())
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
            SecretReference::SetAside(key) => key.id.clone(),
        };
        let revocation = self.revocation_table().get(name.as_str())?.clone();
        let owner = self.tables.owned_revocations.rows.get(&name).map(|(owner, _)| *owner);
        self.identity_record().map(|_| Message::revoked(owner, vec![revocation]))
    }

    /// Returns what may be stored of a row, under the revocations that this storage format knows.
    pub(crate) fn restrict(&self, row: IdentityRow) -> Option<IdentityRow> {
        if self.format() >= OWNERSHIP_FORMAT {
            return self.revocation_table().restrict(row);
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
