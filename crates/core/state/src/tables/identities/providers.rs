//! Instance profiles, account aliases and OpenID Connect providers.

use std::sync::Arc;

use meridian_model::{AccountId, EntityName};

use crate::records::identities::{
    AccountAliasRecord, InstanceProfileRecord, OidcProviderRecord, RoleRecord,
};
use crate::tables::identities::{IdentityTable, Kind};

impl IdentityTable {
    /// An instance profile.
    #[must_use]
    pub fn instance_profile(
        &self,
        account: AccountId,
        name: &EntityName,
    ) -> Option<&Arc<InstanceProfileRecord>> {
        self.of_name(account, Kind::InstanceProfile, name)
            .filter_map(|id| self.tables.profiles.get(id))
            .find(|row| row.name == *name)
    }

    /// The instance profiles of `account`, as [`IdentityTable::users`].
    pub fn instance_profiles(
        &self,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<InstanceProfileRecord>> + '_ {
        self.named(Kind::InstanceProfile, account, after)
            .filter_map(|id| self.tables.profiles.get(id))
    }

    /// The instance profiles that contain a role, as [`IdentityTable::users`].
    pub fn instance_profiles_of<'a>(
        &'a self,
        role: &'a RoleRecord,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &'a Arc<InstanceProfileRecord>> + 'a {
        self.instance_profiles(role.account, after)
            .filter(|profile| profile.role.as_ref() == Some(&role.id))
    }

    /// The role of an instance profile.
    #[must_use]
    pub fn role_of_profile(&self, profile: &InstanceProfileRecord) -> Option<&Arc<RoleRecord>> {
        self.role_by_id(profile.role.as_ref()?.as_str())
    }

    /// The alias of an account.
    #[must_use]
    pub fn account_alias(&self, account: AccountId) -> Option<&Arc<AccountAliasRecord>> {
        self.tables.account_aliases.get(&account)
    }

    /// Returns the account with this alias.
    #[must_use]
    pub fn account_of_alias(&self, alias: &str) -> Option<AccountId> {
        self.accounts_with_alias(alias).next()
    }

    pub(crate) fn accounts_with_alias(&self, alias: &str) -> impl Iterator<Item = AccountId> {
        let rows = self.tables.account_aliases.values().filter(move |row| row.alias == alias);
        rows.map(|row| row.account)
    }

    /// The URLs of the OpenID Connect providers of all accounts.
    #[must_use]
    pub fn oidc_provider_urls(&self) -> Vec<&str> {
        self.tables.oidc_providers.values().map(|provider| provider.url.as_str()).collect()
    }

    /// An OpenID Connect provider, by its [URL](OidcProviderRecord::url).
    #[must_use]
    pub fn oidc_provider(&self, account: AccountId, url: &str) -> Option<&Arc<OidcProviderRecord>> {
        self.tables.oidc_providers.get(&(account, url.to_owned()))
    }

    /// The OpenID Connect providers of `account`, in the order of their URLs.
    pub fn oidc_providers(
        &self,
        account: AccountId,
    ) -> impl Iterator<Item = &Arc<OidcProviderRecord>> + '_ {
        self.tables
            .oidc_providers
            .range((account, String::new())..)
            .take_while(move |((owner, _), _)| *owner == account)
            .map(|(_, row)| row)
    }
}
