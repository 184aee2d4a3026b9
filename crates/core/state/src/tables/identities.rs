//! Table of identities, by account and name, with its indexes.
//!
//! Names are compared exactly: a lookup with other case finds nothing, although a new entity cannot
//! use that name either.

mod accounts;
mod indexes;
mod providers;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use imbl::{OrdMap, OrdSet};
use meridian_crypto::{SealedSecret, SessionKeyId};
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, EntityName, PolicyArn, Region, Timestamp, UniqueId,
};
use meridian_policy::{StoredPolicy, managed};

use crate::records::identities::{
    AccessKeyRecord, ClusterRegions, GroupRecord, ManagedPolicyRecord, Policies,
    PolicyVersionRecord, RoleRecord, SessionKeyRecord, UserRecord,
};
use crate::records::identity_changes::Entity;
use crate::records::identity_messages::SecretReference;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::records::set_aside::SetAsideId;
use crate::tables::storage::{IdentityTables, Rows};
use crate::tables::sums::IdentitySums;

impl IdentityTable {
    /// Returns the sealed secret of a row; `None` if the row was deleted or replaced.
    #[must_use]
    pub fn sealed_secret(&self, reference: &SecretReference) -> Option<&SealedSecret> {
        match reference {
            // The access key of the first administrator has another user after each empty start.
            SecretReference::AccessKey { id, account, user, .. } => {
                let row = self.access_key(id.as_str())?;
                (row.account == *account && row.user == *user).then_some(&row.sealed)
            }
            SecretReference::SessionKey { id, .. } => self.session_key(*id).map(|row| &row.sealed),
            SecretReference::SetAside(key) => {
                self.set_aside_keys.get(&key.set_aside_id()).map(|row| &row.sealed)
            }
        }
    }
}

impl IdentityTable {
    /// Returns whether `region` is the home of identities.
    #[must_use]
    pub fn is_home(&self, region: &Region) -> bool {
        self.regions().is_some_and(|known| known.home == *region)
    }
}

/// Time before a new session key seals tokens, so that all Regions have received it.
const SEALING_DELAY: Duration = Duration::from_hours(1);

/// Returns whether all Regions have had enough time to receive the key.
pub(crate) fn has_reached_all_regions(key: &SessionKeyRecord, now: Timestamp) -> bool {
    now.since(key.created_at) >= SEALING_DELAY
}

/// All identities in a Region.
#[derive(Clone, Debug, Default)]
pub struct IdentityTable {
    tables: IdentityTables,
    // Indexes, derived from the tables above. Names are in lower case. Each entry contains the ID
    // of its row, so that rows with the same name can be added and removed in any order.
    by_name: OrdSet<(AccountId, Kind, EntityName, UniqueId)>,
    members: OrdSet<(UniqueId, EntityName, UniqueId)>,
    keys_of_owners: OrdSet<(AccountId, Option<UniqueId>, AccessKeyId)>,
    uses_of_policies: OrdSet<(PolicyArn, PolicyUse, UniqueId)>,
    counts: OrdMap<(AccountId, Kind), usize>,
    pub(super) sums: IdentitySums,
    changes: u64,
    /// Not part of the identities. The links look up all secrets in one place.
    pub(super) set_aside_keys: OrdMap<SetAsideId, Arc<AccessKeyRecord>>,
}

/// Use of a managed policy by an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyUse {
    /// The policy is attached.
    Attached,
    /// The policy is the permissions boundary.
    Boundary,
}

/// Kinds of resources with a name in an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    User,
    Group,
    Role,
    Policy,
    InstanceProfile,
}

/// The identity policies that apply to a principal, and its permissions boundary.
#[derive(Clone, Debug, Default)]
pub struct PrincipalPolicies<'a> {
    /// Inline and attached policies of the principal and of its groups.
    pub identity: Vec<AttachedPolicy<'a>>,
    /// The permissions boundary.
    pub boundary: Option<AttachedPolicy<'a>>,
}

/// A policy that applies to a principal, and its origin.
#[derive(Clone, Debug)]
pub struct AttachedPolicy<'a> {
    /// The origin.
    pub origin: PolicyOrigin<'a>,
    /// The policy document; `None` if it has not arrived in this Region yet.
    pub document: Option<&'a StoredPolicy>,
}

/// Origin of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyOrigin<'a> {
    /// Inline policy: the kind and name of the entity, then the name of the policy.
    Inline(EntityKind, &'a EntityName, &'a EntityName),
    /// A managed policy.
    Managed(&'a PolicyArn),
}

impl IdentityTable {
    /// Returns the Regions of the cluster; `None` until the leader has proposed them.
    #[must_use]
    pub fn regions(&self) -> Option<&Arc<ClusterRegions>> {
        self.tables.regions.as_ref()
    }

    /// Returns the number of rows that were added or removed since the table was created. The
    /// number differs after every change.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns whether the same policies certainly apply to each principal in `other`, because
    /// both tables share their memory. Does not read the rows.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.tables.users.ptr_eq(&other.tables.users)
            && self.tables.groups.ptr_eq(&other.tables.groups)
            && self.tables.roles.ptr_eq(&other.tables.roles)
            && self.tables.policies.ptr_eq(&other.tables.policies)
            && self.tables.versions.ptr_eq(&other.tables.versions)
            && self.tables.control_policies.ptr_eq(&other.tables.control_policies)
            && self.tables.unit_policies.ptr_eq(&other.tables.unit_policies)
            && self.tables.memberships.ptr_eq(&other.tables.memberships)
    }

    /// A user.
    #[must_use]
    pub fn user(&self, account: AccountId, name: &EntityName) -> Option<&Arc<UserRecord>> {
        self.of_name(account, Kind::User, name)
            .filter_map(|id| self.tables.users.get(id))
            .find(|row| row.name == *name)
    }

    /// A user, by its unique id.
    #[must_use]
    pub fn user_by_id(&self, id: &str) -> Option<&Arc<UserRecord>> {
        self.tables.users.get(id)
    }

    /// A group.
    #[must_use]
    pub fn group(&self, account: AccountId, name: &EntityName) -> Option<&Arc<GroupRecord>> {
        self.of_name(account, Kind::Group, name)
            .filter_map(|id| self.tables.groups.get(id))
            .find(|row| row.name == *name)
    }

    /// A role.
    #[must_use]
    pub fn role(&self, account: AccountId, name: &EntityName) -> Option<&Arc<RoleRecord>> {
        self.of_name(account, Kind::Role, name)
            .filter_map(|id| self.tables.roles.get(id))
            .find(|row| row.name == *name)
    }

    /// A role, by its unique id.
    #[must_use]
    pub fn role_by_id(&self, id: &str) -> Option<&Arc<RoleRecord>> {
        self.tables.roles.get(id)
    }

    /// A managed policy of an account.
    #[must_use]
    pub fn policy(
        &self,
        account: AccountId,
        name: &EntityName,
    ) -> Option<&Arc<ManagedPolicyRecord>> {
        self.of_name(account, Kind::Policy, name)
            .filter_map(|id| self.tables.policies.get(id))
            .find(|row| row.name == *name)
    }

    /// Returns the ID of the row with this name. There are two IDs if a new row with the name has
    /// arrived from another Region before the new name of the old row.
    pub(crate) fn of_name(
        &self,
        account: AccountId,
        kind: Kind,
        name: &EntityName,
    ) -> impl Iterator<Item = &UniqueId> + use<'_> {
        let start = (account, kind, name.to_lower_case(), LOWEST_ID.clone());
        let same = start.clone();
        self.by_name
            .range(start..)
            .take_while(move |(owner, of, name, _)| {
                (owner, of, name) == (&same.0, &same.1, &same.2)
            })
            .map(|(_, _, _, id)| id)
    }

    /// Returns the managed policy of an account with this ARN, including the path; `None` for AWS
    /// managed policies.
    #[must_use]
    pub fn policy_by_arn(&self, arn: &PolicyArn) -> Option<&Arc<ManagedPolicyRecord>> {
        let row = self.policy(arn.owner()?, &arn.name())?;
        (arn.path() == row.path.as_str()).then_some(row)
    }

    /// One version of a managed policy.
    #[must_use]
    pub fn policy_version(
        &self,
        policy: &ManagedPolicyRecord,
        version: u32,
    ) -> Option<&Arc<PolicyVersionRecord>> {
        self.tables.versions.get(&(policy.id.clone(), version))
    }

    /// The versions of a managed policy, oldest first.
    pub fn policy_versions(
        &self,
        policy: &ManagedPolicyRecord,
    ) -> impl Iterator<Item = &Arc<PolicyVersionRecord>> + use<'_> {
        let id = policy.id.clone();
        self.tables
            .versions
            .range((id.clone(), 0)..)
            .take_while(move |((owner, _), _)| *owner == id)
            .map(|(_, row)| row)
    }

    /// The users of `account` whose names come after `after`, in the order of their names in lower
    /// case.
    pub fn users(
        &self,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<UserRecord>> + '_ {
        self.named(Kind::User, account, after).filter_map(|id| self.tables.users.get(id))
    }

    /// The groups of `account`, as [`IdentityTable::users`].
    pub fn groups(
        &self,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<GroupRecord>> + '_ {
        self.named(Kind::Group, account, after).filter_map(|id| self.tables.groups.get(id))
    }

    /// The roles of `account`, as [`IdentityTable::users`].
    pub fn roles(
        &self,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<RoleRecord>> + '_ {
        self.named(Kind::Role, account, after).filter_map(|id| self.tables.roles.get(id))
    }

    /// The managed policies of `account`, as [`IdentityTable::users`].
    pub fn policies(
        &self,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<ManagedPolicyRecord>> + '_ {
        self.named(Kind::Policy, account, after).filter_map(|id| self.tables.policies.get(id))
    }

    /// Returns the IDs of resources of one kind, in the order of their names.
    fn named(
        &self,
        kind: Kind,
        account: AccountId,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &UniqueId> + use<'_> {
        let after = after.map(EntityName::to_lower_case);
        let start =
            (account, kind, after.clone().unwrap_or_else(EntityName::lowest), LOWEST_ID.clone());
        self.by_name
            .range(start..)
            .take_while(move |(owner, of, _, _)| *owner == account && *of == kind)
            .filter(move |(_, _, name, _)| after.as_ref() != Some(name))
            .map(|(_, _, _, id)| id)
    }

    /// The users in a group whose names come after `after`, in the order of their names in lower
    /// case.
    pub fn users_in(
        &self,
        group: &GroupRecord,
        after: Option<&EntityName>,
    ) -> impl Iterator<Item = &Arc<UserRecord>> + use<'_> {
        let id = group.id.clone();
        let after = after.map(EntityName::to_lower_case);
        let start =
            (id.clone(), after.clone().unwrap_or_else(EntityName::lowest), LOWEST_ID.clone());
        self.members
            .range(start..)
            .take_while(move |(group, _, _)| *group == id)
            .filter(move |(_, name, _)| after.as_ref() != Some(name))
            .filter_map(|(_, _, user)| self.tables.users.get(user))
    }

    /// The groups that a user is in, in the order of their ids.
    pub fn groups_of<'a>(
        &'a self,
        user: &'a UserRecord,
    ) -> impl Iterator<Item = &'a Arc<GroupRecord>> + 'a {
        user.groups.iter().filter_map(|id| self.tables.groups.get(id))
    }

    /// Returns an access key of any account.
    #[must_use]
    pub fn access_key(&self, id: &str) -> Option<&Arc<AccessKeyRecord>> {
        self.tables.access_keys.get(id)
    }

    /// Returns the access keys of the user with a unique ID, or of the root user of `account` for
    /// `None`; at most two, in the order of their IDs.
    pub fn access_keys_of(
        &self,
        account: AccountId,
        user: Option<&UniqueId>,
    ) -> impl Iterator<Item = &Arc<AccessKeyRecord>> + use<'_> {
        let user = user.cloned();
        self.keys_of_owners
            .range((account, user.clone(), AccessKeyId::lowest())..)
            .take_while(move |(owner, name, _)| *owner == account && *name == user)
            .filter_map(|(_, _, id)| self.tables.access_keys.get(id))
    }

    /// A key that seals session tokens.
    #[must_use]
    pub fn session_key(&self, id: SessionKeyId) -> Option<&Arc<SessionKeyRecord>> {
        self.tables.session_keys.get(&id)
    }

    /// Every key that seals session tokens, in the order of their ids.
    pub fn session_keys(&self) -> impl Iterator<Item = &Arc<SessionKeyRecord>> + '_ {
        self.tables.session_keys.values()
    }

    /// Returns the key that seals new session tokens: the newest one that has had enough time to
    /// reach all Regions, or the oldest one if there is none.
    #[must_use]
    pub fn sealing_session_key(&self, now: Timestamp) -> Option<&Arc<SessionKeyRecord>> {
        let age = |key: &&Arc<SessionKeyRecord>| (key.created_at, key.id);
        let settled = self
            .tables
            .session_keys
            .values()
            .filter(|key| has_reached_all_regions(key, now))
            .max_by_key(age);
        settled.or_else(|| self.tables.session_keys.values().min_by_key(age))
    }

    /// Returns the user, group or role with a unique ID.
    #[must_use]
    pub fn by_unique_id(&self, id: &str) -> Option<Entity> {
        let entity =
            |kind, account, name: &EntityName| Entity { account, kind, name: name.clone() };
        let user =
            self.tables.users.get(id).map(|row| entity(EntityKind::User, row.account, &row.name));
        let group = || {
            self.tables.groups.get(id).map(|row| entity(EntityKind::Group, row.account, &row.name))
        };
        let role = || {
            self.tables.roles.get(id).map(|row| entity(EntityKind::Role, row.account, &row.name))
        };
        user.or_else(group).or_else(role)
    }

    /// Returns whether a user, group or role exists.
    #[must_use]
    pub fn exists(&self, entity: &Entity) -> bool {
        self.policies_within(entity).is_some()
    }

    /// Returns the policies of a user, group or role itself.
    #[must_use]
    pub fn policies_within(&self, Entity { account, kind, name }: &Entity) -> Option<&Policies> {
        match kind {
            EntityKind::User => self.user(*account, name).map(|row| &row.policies),
            EntityKind::Group => self.group(*account, name).map(|row| &row.policies),
            EntityKind::Role => self.role(*account, name).map(|row| &row.policies),
        }
    }

    /// Returns the entities that use a managed policy, either attached or as permissions boundary.
    pub fn users_of_policy(
        &self,
        arn: &PolicyArn,
    ) -> impl Iterator<Item = (PolicyUse, Entity)> + use<'_> {
        let arn = arn.clone();
        let start = (arn.clone(), PolicyUse::Attached, LOWEST_ID.clone());
        self.uses_of_policies
            .range(start..)
            .take_while(move |(used, _, _)| *used == arn)
            .filter_map(|(_, policy_use, id)| Some((*policy_use, self.by_unique_id(id.as_str())?)))
    }

    /// Returns the policies that apply to a user: its own and those of its groups.
    #[must_use]
    pub fn policies_of_user<'a>(&'a self, user: &'a UserRecord) -> PrincipalPolicies<'a> {
        let own = self.attached(EntityKind::User, &user.name, &user.policies);
        let groups = self
            .groups_of(user)
            .flat_map(|group| self.attached(EntityKind::Group, &group.name, &group.policies));
        PrincipalPolicies {
            identity: own.chain(groups).collect(),
            boundary: self.boundary(user.boundary.as_ref()),
        }
    }

    /// Returns the policies that apply to a role.
    #[must_use]
    pub fn policies_of_role<'a>(&'a self, role: &'a RoleRecord) -> PrincipalPolicies<'a> {
        let identity = self.attached(EntityKind::Role, &role.name, &role.policies).collect();
        PrincipalPolicies { identity, boundary: self.boundary(role.boundary.as_ref()) }
    }

    /// Returns a managed policy in its default version.
    #[must_use]
    pub fn managed<'a>(&'a self, arn: &'a PolicyArn) -> AttachedPolicy<'a> {
        let document = if arn.owner().is_none() {
            managed::document_of(arn).or_else(|| Some(managed::unknown_document()))
        } else {
            let row = self.policy_by_arn(arn);
            row.and_then(|row| self.policy_version(row, row.default_version))
                .map(|version| &version.document)
        };
        AttachedPolicy { origin: PolicyOrigin::Managed(arn), document }
    }

    fn boundary<'a>(&'a self, arn: Option<&'a PolicyArn>) -> Option<AttachedPolicy<'a>> {
        arn.map(|arn| self.managed(arn))
    }

    fn attached<'a>(
        &'a self,
        kind: EntityKind,
        name: &'a EntityName,
        policies: &'a Policies,
    ) -> impl Iterator<Item = AttachedPolicy<'a>> + 'a {
        let inline = policies.inline.iter().map(move |(policy, document)| AttachedPolicy {
            origin: PolicyOrigin::Inline(kind, name, policy),
            document: Some(document),
        });
        inline.chain(policies.attached.iter().map(|arn| self.managed(arn)))
    }
}

/// The lowest unique ID.
static LOWEST_ID: LazyLock<UniqueId> =
    LazyLock::new(|| "0000000000000000".parse().expect("sixteen digits"));

impl IdentityTable {
    /// Returns whether a resource of the kind has the name, ignoring case.
    pub(crate) fn is_taken(&self, kind: Kind, account: AccountId, name: &EntityName) -> bool {
        self.of_name(account, kind, name).next().is_some()
    }

    /// Returns whether an existing resource has the unique ID.
    pub(crate) fn is_id_taken(&self, id: &UniqueId) -> bool {
        self.by_unique_id(id.as_str()).is_some()
            || self.tables.policies.contains_key(id)
            || self.tables.profiles.contains_key(id)
    }

    /// Returns the number of resources of a kind in an account.
    pub(crate) fn count(&self, account: AccountId, kind: Kind) -> usize {
        self.counts.get(&(account, kind)).copied().unwrap_or_default()
    }

    /// Returns the number of rows that users and operators have created.
    pub(crate) fn size(&self) -> u64 {
        let tables = &self.tables;
        let entities = tables.users.len() + tables.groups.len() + tables.roles.len();
        let others =
            tables.profiles.len() + tables.account_aliases.len() + tables.oidc_providers.len();
        let of_accounts =
            tables.memberships.len() + tables.control_policies.len() + tables.unit_policies.len();
        (entities + tables.policies.len() + tables.access_keys.len() + others + of_accounts) as u64
    }

    /// Returns the row with this ID.
    pub(crate) fn row(&self, id: &IdentityRowId) -> Option<IdentityRow> {
        self.tables.get(id)
    }

    /// Returns every row that all Regions share, in the order of their IDs.
    pub(crate) fn shared_rows(&self) -> impl Iterator<Item = IdentityRow> + Send + '_ {
        self.tables.rows().filter(|row| !matches!(row, IdentityRow::Regions(_)))
    }

    /// Returns the rows of each table with its number.
    pub(crate) fn rows_by_table(&self) -> Vec<(u8, Rows<'_, IdentityRow>)> {
        self.tables.rows_by_table()
    }

    /// Returns the account that a row belongs to.
    pub(crate) fn account_of(&self, row: &IdentityRow) -> Option<AccountId> {
        let IdentityRow::PolicyVersion(version) = row else { return row.account() };
        self.tables.policies.get(&version.policy).map(|policy| policy.account)
    }

    /// Stores a row, or deletes it for `None`.
    pub(crate) fn write(&mut self, id: &IdentityRowId, row: Option<IdentityRow>) {
        match row {
            Some(row) => self.put(row),
            None => self.delete(id),
        }
    }

    pub(crate) fn put(&mut self, row: IdentityRow) {
        self.delete(&row.id());
        self.index(&row, true);
        self.tables.put_row(row);
    }

    pub(crate) fn delete(&mut self, id: &IdentityRowId) {
        if let Some(former) = self.tables.get(id) {
            self.index(&former, false);
            self.tables.delete_row(id);
        }
    }
}
