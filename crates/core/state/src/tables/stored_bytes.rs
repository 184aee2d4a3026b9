//! An index of how much memory each account's resources take. The quotas that count resources
//! don't limit this: 100,000 keys may have 50,000 grants each.
//!
//! Always true: a row counts while both it and its key or managed policy exist, whichever was
//! stored first. No rule reads the index, so its estimates can change without a new storage format.

use std::sync::Arc;

use imbl::OrdMap;
use meridian_model::{AccountId, KeyId};
use meridian_policy::StoredPolicy;
use serde::Serialize;

use crate::records::identities::Policies;
use crate::records::monitoring::{Body, Definition};
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::tables::region_state::RegionState;

/// The memory of a row and its index entries, besides its content.
const ROW_BYTES: usize = 300;
/// The further index entries of a grant.
const GRANT_INDEX_BYTES: usize = 1_000;
/// The first node of a map of strings, however few entries it has.
const MAP_BYTES: usize = 550;
/// The part of a compiled key policy that doesn't count, so that all 100,000 keys can have a short
/// policy of their own.
const FREE_POLICY_BYTES: usize = 2 << 10;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredBytes(OrdMap<AccountId, usize>);

impl RegionState {
    /// Returns the estimated size of an account's keys, identities, alarms, topics and rules.
    #[must_use]
    pub fn stored_bytes(&self, account: AccountId) -> usize {
        self.stored_bytes.0.get(&account).copied().unwrap_or_default()
    }

    /// Returns the same for all accounts together.
    #[must_use]
    pub fn total_stored_bytes(&self) -> usize {
        self.stored_bytes.0.values().sum()
    }

    /// Returns the size of the rows that a change with this result has stored. A managed policy
    /// and its newest version are stored together.
    #[must_use]
    pub fn bytes_stored_with(&self, result: &IdentityRow) -> usize {
        let companion = match result {
            IdentityRow::Policy(policy) => {
                Some(IdentityRowId::PolicyVersion(policy.id.clone(), policy.newest_version))
            }
            IdentityRow::PolicyVersion(version) => {
                Some(IdentityRowId::Policy(version.policy.clone()))
            }
            _ => None,
        };
        let companion = companion.and_then(|id| self.identities().row(&id));
        let rows = companion.into_iter().chain([result.clone()]);
        rows.filter_map(|row| size(&Row::Identity(row))).sum()
    }

    /// Updates the index for a change that is about to be stored.
    pub(super) fn count_bytes(&mut self, change: &Change) {
        let (former, new) = match change {
            Change::Put(row) => (self.tables.get(&row.id()), Some(row)),
            Change::Delete(id) => (self.tables.get(id), None),
        };
        let is_replacement = former.is_some() && new.is_some();
        let measure = |row: &Row| {
            let dependents = if is_replacement { 0 } else { self.size_of_dependents(row) };
            self.size_of(row).map(|(account, bytes)| (account, bytes + dependents))
        };
        let removed = former.as_ref().and_then(measure);
        let added = new.and_then(measure);
        if let Some((account, bytes)) = removed {
            let total = self.stored_bytes.0.entry(account).or_default();
            *total = total.saturating_sub(bytes);
        }
        if let Some((account, bytes)) = added {
            *self.stored_bytes.0.entry(account).or_default() += bytes;
        }
    }

    fn size_of(&self, row: &Row) -> Option<(AccountId, usize)> {
        let bytes = size(row)?;
        let of_key = |key_id: KeyId| self.key(key_id).map(|key| key.account);
        let account = match row {
            Row::Key(key) => key.account,
            Row::Alias(alias) => alias.account,
            Row::Definition(definition) => definition.account,
            Row::Material(material) => of_key(material.key_id)?,
            Row::Version(version) => of_key(version.key_id)?,
            Row::Tags(tags) => of_key(tags.key_id)?,
            Row::Policy(policy) => of_key(policy.key_id)?,
            Row::Grant(grant) => of_key(grant.key_id)?,
            Row::Identity(identity) => self.owner_of(identity)?,
            _ => return None,
        };
        Some((account, bytes))
    }

    fn owner_of(&self, row: &IdentityRow) -> Option<AccountId> {
        match row {
            IdentityRow::User(user) => Some(user.account),
            IdentityRow::Group(group) => Some(group.account),
            IdentityRow::Role(role) => Some(role.account),
            IdentityRow::Policy(policy) => Some(policy.account),
            IdentityRow::InstanceProfile(profile) => Some(profile.account),
            IdentityRow::OidcProvider(provider) => Some(provider.account),
            IdentityRow::PolicyVersion(version) => self
                .owner_of(&self.identities().row(&IdentityRowId::Policy(version.policy.clone()))?),
            // These are few and small, and a full account must be able to replace an access key.
            IdentityRow::AccessKey(_)
            | IdentityRow::AccountAlias(_)
            | IdentityRow::Membership(_)
            | IdentityRow::ControlPolicy(_)
            | IdentityRow::UnitPolicy(_)
            | IdentityRow::Regions(_)
            | IdentityRow::SessionKey(_) => None,
        }
    }

    /// Returns the size of the rows that get their account from `row`.
    fn size_of_dependents(&self, row: &Row) -> usize {
        let mut rows: Vec<Row> = Vec::new();
        if let Row::Key(key) = row {
            let ids = [RowId::Tags(key.key_id), RowId::Policy(key.key_id)];
            rows.extend(ids.iter().filter_map(|id| self.tables.get(id)));
            rows.extend(self.materials_of(key.key_id).cloned().map(Row::Material));
            rows.extend(self.versions_of(key.key_id).cloned().map(Row::Version));
            rows.extend(self.grants().of_key(key.key_id, None).cloned().map(Row::Grant));
        } else if let Row::Identity(IdentityRow::Policy(policy)) = row {
            let versions = self.identities().policy_versions(policy).map(Arc::clone);
            rows.extend(versions.map(IdentityRow::PolicyVersion).map(Row::Identity));
        }
        rows.iter().filter_map(size).sum()
    }
}

/// Leaves out the state of a key or an alarm, so that a full account can still change it.
fn size(row: &Row) -> Option<usize> {
    let content = match row {
        Row::Key(key) => key.description.len(),
        Row::Material(material) => encoded(material),
        Row::Version(version) => {
            let description =
                version.import.as_ref().and_then(|import| import.description.as_ref());
            description.map_or(0, String::len)
        }
        Row::Alias(alias) => 3 * alias.name.as_str().len(),
        Row::Tags(row) => encoded(row) + MAP_BYTES + 64 * row.tags.len(),
        Row::Policy(row) => {
            row.policy.text().len() + row.policy.compiled_bytes().saturating_sub(FREE_POLICY_BYTES)
        }
        Row::Grant(grant) => GRANT_INDEX_BYTES + 2 * encoded(grant) + context_bytes(grant),
        Row::Definition(definition) => definition_size(definition)?,
        Row::Identity(identity) => encoded(identity) + compiled_in(identity),
        _ => return None,
    };
    Some(ROW_BYTES + content)
}

fn context_bytes(grant: &crate::GrantRecord) -> usize {
    use meridian_policy::ContextConstraint::{Equals, Subset};
    let constraint = grant.terms.constraints.encryption_context.as_ref();
    constraint.map_or(0, |(Equals(pairs) | Subset(pairs))| MAP_BYTES + 128 * pairs.len())
}

fn definition_size(definition: &Definition) -> Option<usize> {
    let body = match &definition.body {
        Body::Alarm(alarm) => alarm.settings.len(),
        body @ (Body::Topic(_)
        | Body::Subscription(_)
        | Body::Rule(_)
        | Body::LogGroup(_)
        | Body::MetricFilter(_)) => encoded(body),
        Body::Quota(_) | Body::QuotaRequest(_) | Body::SignOut => return None,
    };
    Some(definition.name.len() + encoded(&definition.tags) + body)
}

fn compiled_in(row: &IdentityRow) -> usize {
    let inline = |policies: &Policies| -> usize {
        policies.inline.values().map(StoredPolicy::compiled_bytes).sum()
    };
    match row {
        IdentityRow::User(user) => inline(&user.policies),
        IdentityRow::Group(group) => inline(&group.policies),
        IdentityRow::Role(role) => inline(&role.policies) + role.trust.compiled_bytes(),
        IdentityRow::PolicyVersion(version) => version.document.compiled_bytes(),
        _ => 0,
    }
}

fn encoded(value: &impl Serialize) -> usize {
    postcard::experimental::serialized_size(value).expect("postcard can encode every row")
}
