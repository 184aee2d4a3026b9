//! The organizations and service control policies of accounts.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{AccountId, EntityName, OrganizationPath, PolicyTarget, Unit};
use meridian_policy::StoredPolicy;

use crate::tables::identities::{IdentityTable, Kind};

/// The service control policies of one account, unit or organization, in the order of their names.
type ControlPolicies<'a> = Vec<(&'a EntityName, &'a StoredPolicy)>;

impl IdentityTable {
    /// Returns an account's place in its organization.
    #[must_use]
    pub fn organization_of(&self, account: AccountId) -> Option<&OrganizationPath> {
        self.tables.memberships.get(&account).map(|row| &row.path)
    }

    /// Returns the places of the other accounts in the organization of `path`.
    pub fn fellow_members<'a>(
        &'a self,
        account: AccountId,
        path: &'a OrganizationPath,
    ) -> impl Iterator<Item = &'a OrganizationPath> {
        let others = self.tables.memberships.values().filter(move |row| row.account != account);
        others.map(|row| &row.path).filter(|other| other.organization() == path.organization())
    }

    /// Returns whether any account belongs to an organization.
    #[must_use]
    pub fn has_organizations(&self) -> bool {
        !self.tables.memberships.is_empty()
    }

    /// Returns the service control policies that are attached to `target` itself. A target without
    /// any sets no limit.
    #[must_use]
    pub fn control_policies(&self, target: &PolicyTarget) -> ControlPolicies<'_> {
        match target {
            PolicyTarget::Account(account) => {
                let rows = self.tables.control_policies.range((*account, EntityName::lowest())..);
                let own = rows.take_while(|(_, row)| row.account == *account);
                own.map(|(_, row)| (&row.name, &row.document)).collect()
            }
            PolicyTarget::Unit(unit) => {
                let rows = self.tables.unit_policies.range((unit.clone(), EntityName::lowest())..);
                let own = rows.take_while(|(_, row)| row.unit == *unit);
                own.map(|(_, row)| (&row.name, &row.document)).collect()
            }
        }
    }

    /// Returns the levels that limit an account, from its organization down to the account itself.
    #[must_use]
    pub fn control_levels(&self, account: AccountId) -> Vec<(PolicyTarget, ControlPolicies<'_>)> {
        // Every request asks, and each lookup allocates.
        if self.tables.control_policies.is_empty() && self.tables.unit_policies.is_empty() {
            return Vec::new();
        }
        let units = self.organization_of(account).into_iter().flat_map(OrganizationPath::units);
        let mut levels = Vec::new();
        for target in units.map(PolicyTarget::Unit).chain([PolicyTarget::Account(account)]) {
            let policies = self.control_policies(&target);
            if !policies.is_empty() {
                levels.push((target, policies));
            }
        }
        levels
    }

    /// Returns the organizations and units that have accounts or policies, each with the number of
    /// accounts in and below it.
    #[must_use]
    pub fn units(&self) -> BTreeMap<Unit, usize> {
        let with_policies = self.tables.unit_policies.keys().map(|(unit, _)| (unit.clone(), 0));
        let mut units: BTreeMap<Unit, usize> = with_policies.collect();
        for unit in self.tables.memberships.values().flat_map(|row| row.path.units()) {
            *units.entry(unit).or_default() += 1;
        }
        units
    }

    /// Returns the number of users and roles in an account.
    #[must_use]
    pub fn principal_count(&self, account: AccountId) -> usize {
        self.count(account, Kind::User) + self.count(account, Kind::Role)
    }

    /// Returns the accounts that have identities, an organization or service control policies.
    #[must_use]
    pub fn accounts(&self) -> BTreeSet<AccountId> {
        let with_entities = self.counts.keys().map(|(account, _)| *account);
        let with_keys = self.keys_of_owners.iter().map(|(account, ..)| *account);
        let limited = self.tables.control_policies.keys().map(|(account, _)| *account);
        let members = self.tables.memberships.keys().copied();
        with_entities.chain(with_keys).chain(limited).chain(members).collect()
    }
}
