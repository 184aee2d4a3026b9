//! Changes of identities, as they are proposed. New variants go to the end: the position is part of
//! the encoding.
//!
//! Names, paths, tags and documents were validated before the proposal. Conditions that a
//! concurrent change can break are checked when a change is applied: existence, uniqueness, quotas,
//! and dependencies of an entity.

use std::collections::BTreeSet;

use meridian_crypto::{SealedSecret, SessionKeyId};
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, EntityName, EntityPath, PolicyArn, Region, UniqueId,
};
use meridian_policy::StoredPolicy;
use serde::{Deserialize, Serialize};

use crate::records::accounts::{AccountChange, UNIT_POLICY_FORMAT};
use crate::records::identities::{AccessKeyStatus, PROVIDER_FORMAT, Tags};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::set_aside::{SET_ASIDE_FORMAT, SetAsideChoice};

/// A change of identities. Only the home Region accepts changes, except
/// [`IdentityChange::SetRegions`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityChange {
    /// Sets the Regions of the cluster and the home of identities. The home Region sends all
    /// identities to new Regions.
    SetRegions {
        /// The home: the Region in which identities are changed.
        home: Region,
        /// All Regions, including the home Region and this one.
        regions: BTreeSet<Region>,
    },
    /// Creates a user.
    CreateUser(NewUser),
    /// Creates a group.
    CreateGroup(NewGroup),
    /// Creates a role.
    CreateRole(NewRole),
    /// Deletes a user, group or role that has no dependencies. Service-linked roles are refused.
    DeleteEntity(Entity),
    /// Deletes a service-linked role together with its policies.
    DeleteServiceLinkedRole {
        /// The account.
        account: AccountId,
        /// The role.
        role: EntityName,
    },
    /// Adds a user to a group.
    AddUserToGroup(Membership),
    /// Removes a user from a group.
    RemoveUserFromGroup(Membership),
    /// Changes the description or the maximum session duration of a role; `None` keeps the current
    /// value.
    UpdateRole {
        /// The account.
        account: AccountId,
        /// The role.
        role: EntityName,
        /// See [`RoleRecord::description`](crate::records::identities::RoleRecord).
        description: Option<String>,
        /// See [`RoleRecord::session_seconds_max`](crate::records::identities::RoleRecord).
        session_seconds_max: Option<u32>,
    },
    /// Replaces the trust policy of a role.
    UpdateAssumeRolePolicy {
        /// The account.
        account: AccountId,
        /// The role.
        role: EntityName,
        /// The new trust policy.
        document: StoredPolicy,
    },
    /// Creates or replaces an inline policy.
    PutInlinePolicy {
        /// The user, group or role.
        entity: Entity,
        /// Name of the policy.
        policy: EntityName,
        /// The policy document.
        document: StoredPolicy,
    },
    /// Deletes an inline policy.
    DeleteInlinePolicy {
        /// The user, group or role.
        entity: Entity,
        /// Name of the policy.
        policy: EntityName,
    },
    /// Attaches a managed policy. Has no effect if it is already attached.
    AttachPolicy {
        /// The user, group or role.
        entity: Entity,
        /// The policy: of the same account, or an AWS managed policy.
        policy: PolicyArn,
    },
    /// Detaches a managed policy.
    DetachPolicy {
        /// The user, group or role.
        entity: Entity,
        /// The policy.
        policy: PolicyArn,
    },
    /// Sets the permissions boundary of a user or role, or removes it.
    SetBoundary {
        /// The user or role; groups have no permissions boundary.
        entity: Entity,
        /// The policy; `None` to remove it.
        boundary: Option<PolicyArn>,
    },
    /// Creates a managed policy with its first version.
    CreatePolicy(NewPolicy),
    /// Deletes a managed policy that has only one version and is not attached.
    DeletePolicy {
        /// The account.
        account: AccountId,
        /// The policy.
        policy: EntityName,
    },
    /// Adds a version to a managed policy.
    CreatePolicyVersion {
        /// The account.
        account: AccountId,
        /// The policy.
        policy: EntityName,
        /// The policy document of the version.
        document: StoredPolicy,
        /// True if it becomes the default version.
        set_as_default: bool,
    },
    /// Deletes a version of a managed policy; the default version is refused.
    DeletePolicyVersion {
        /// The account.
        account: AccountId,
        /// The policy.
        policy: EntityName,
        /// The version.
        version: u32,
    },
    /// Sets the default version of a managed policy.
    SetDefaultPolicyVersion {
        /// The account.
        account: AccountId,
        /// The policy.
        policy: EntityName,
        /// The version.
        version: u32,
    },
    /// Adds or replaces tags.
    Tag {
        /// The resource.
        resource: Tagged,
        /// The tags.
        tags: Tags,
    },
    /// Removes tags; unknown tag keys are ignored.
    Untag {
        /// The resource.
        resource: Tagged,
        /// The keys of the tags.
        keys: BTreeSet<String>,
    },
    /// Creates an access key in the status `Active`.
    CreateAccessKey(NewAccessKey),
    /// Changes the status of an access key.
    UpdateAccessKey {
        /// The account.
        account: AccountId,
        /// The unique id of the user; `None` for the root user.
        user: Option<UniqueId>,
        /// The access key.
        id: AccessKeyId,
        /// The new status.
        status: AccessKeyStatus,
    },
    /// Deletes an access key.
    DeleteAccessKey {
        /// The account.
        account: AccountId,
        /// The unique id of the user; `None` for the root user.
        user: Option<UniqueId>,
        /// The access key.
        id: AccessKeyId,
    },
    /// Adds a key that seals session tokens. Of the existing keys only the newest is kept, because
    /// valid tokens are sealed with it.
    AddSessionKey(NewSessionKey),
    /// Changes the path or name of a user or group; `None` keeps the current value.
    UpdateEntity {
        /// The user or group; the name of a role never changes.
        entity: Entity,
        /// The new path.
        path: Option<EntityPath>,
        /// The new name.
        name: Option<EntityName>,
    },
    /// Creates the first administrator of an account: a user with an AWS managed policy and an
    /// access key. Refused if the account has users or had users before.
    CreateAdministrator {
        /// The user.
        user: NewUser,
        /// The managed policy with the permissions of an administrator.
        policy: PolicyArn,
        /// The access key of the user.
        key: NewAccessKey,
    },
    /// Adds a key that seals session tokens and removes all others, which ends every session.
    /// Format 5.
    ReplaceSessionKeys(NewSessionKey),
    /// Creates an instance profile without a role. Format 7, as all following changes.
    CreateInstanceProfile(NewInstanceProfile),
    /// Deletes an instance profile that has no role.
    DeleteInstanceProfile {
        /// The account.
        account: AccountId,
        /// The instance profile.
        profile: EntityName,
    },
    /// Adds a role to an instance profile that has none.
    AddRoleToInstanceProfile {
        /// The account of both.
        account: AccountId,
        /// The instance profile.
        profile: EntityName,
        /// The role.
        role: EntityName,
    },
    /// Removes the role of an instance profile.
    RemoveRoleFromInstanceProfile {
        /// The account of both.
        account: AccountId,
        /// The instance profile.
        profile: EntityName,
        /// The role.
        role: EntityName,
    },
    /// Sets the alias of an account, in place of the former one.
    CreateAccountAlias {
        /// The account.
        account: AccountId,
        /// The alias.
        alias: String,
    },
    /// Deletes the alias of an account.
    DeleteAccountAlias {
        /// The account.
        account: AccountId,
        /// The alias.
        alias: String,
    },
    /// Creates an OpenID Connect provider.
    CreateOidcProvider(NewOidcProvider),
    /// Changes an OpenID Connect provider.
    UpdateOidcProvider {
        /// The account.
        account: AccountId,
        /// See [`OidcProviderRecord::url`](crate::records::identities::OidcProviderRecord).
        url: String,
        /// The change.
        update: OidcProviderUpdate,
    },
    /// Deletes an OpenID Connect provider.
    DeleteOidcProvider {
        /// The account.
        account: AccountId,
        /// See [`OidcProviderRecord::url`](crate::records::identities::OidcProviderRecord).
        url: String,
    },
    /// Attaches an AWS managed policy that Meridian doesn't include. Only a local cluster that
    /// works with an emulator proposes this.
    AttachUnknownPolicy {
        /// The user, group or role.
        entity: Entity,
        /// The policy.
        policy: PolicyArn,
    },
    /// An operator's change to an account. Format 15.
    Account(AccountChange),
    /// An operator's decision about set-aside rows. Format 16.
    DecideSetAside(SetAsideChoice),
}

impl IdentityChange {
    /// Returns the version of the encoding of commands that introduced this change.
    #[must_use]
    pub const fn format(&self) -> u8 {
        match self {
            Self::DecideSetAside(_) => SET_ASIDE_FORMAT,
            Self::Account(
                AccountChange::AttachUnitPolicy(_) | AccountChange::DetachUnitPolicy(..),
            ) => UNIT_POLICY_FORMAT,
            Self::Account(_) => OWNERSHIP_FORMAT,
            Self::AttachUnknownPolicy { .. } => 14,
            Self::ReplaceSessionKeys(_) => 5,
            Self::CreateInstanceProfile(_)
            | Self::DeleteInstanceProfile { .. }
            | Self::AddRoleToInstanceProfile { .. }
            | Self::RemoveRoleFromInstanceProfile { .. }
            | Self::CreateAccountAlias { .. }
            | Self::DeleteAccountAlias { .. }
            | Self::CreateOidcProvider(_)
            | Self::UpdateOidcProvider { .. }
            | Self::DeleteOidcProvider { .. }
            | Self::Tag {
                resource: Tagged::InstanceProfile(..) | Tagged::OidcProvider(..), ..
            }
            | Self::Untag {
                resource: Tagged::InstanceProfile(..) | Tagged::OidcProvider(..),
                ..
            } => PROVIDER_FORMAT,
            Self::SetRegions { .. }
            | Self::CreateUser(_)
            | Self::CreateGroup(_)
            | Self::CreateRole(_)
            | Self::DeleteEntity(_)
            | Self::DeleteServiceLinkedRole { .. }
            | Self::AddUserToGroup(_)
            | Self::RemoveUserFromGroup(_)
            | Self::UpdateRole { .. }
            | Self::UpdateAssumeRolePolicy { .. }
            | Self::PutInlinePolicy { .. }
            | Self::DeleteInlinePolicy { .. }
            | Self::AttachPolicy { .. }
            | Self::DetachPolicy { .. }
            | Self::SetBoundary { .. }
            | Self::CreatePolicy(_)
            | Self::DeletePolicy { .. }
            | Self::CreatePolicyVersion { .. }
            | Self::DeletePolicyVersion { .. }
            | Self::SetDefaultPolicyVersion { .. }
            | Self::Tag { .. }
            | Self::Untag { .. }
            | Self::CreateAccessKey(_)
            | Self::UpdateAccessKey { .. }
            | Self::DeleteAccessKey { .. }
            | Self::AddSessionKey(_)
            | Self::UpdateEntity { .. }
            | Self::CreateAdministrator { .. } => 3,
        }
    }
}

/// A change of an OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OidcProviderUpdate {
    /// Replaces the thumbprints.
    Thumbprints(Vec<String>),
    /// Adds a client ID. Has no effect if the provider already has it.
    AddClientId(String),
    /// Removes a client ID. Has no effect if the provider does not have it.
    RemoveClientId(String),
}

/// A user, group or role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entity {
    /// The account.
    pub account: AccountId,
    /// The kind of entity.
    pub kind: EntityKind,
    /// Its name.
    pub name: EntityName,
}

/// A user and a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The account of both.
    pub account: AccountId,
    /// The user.
    pub user: EntityName,
    /// The group.
    pub group: EntityName,
}

/// A resource that can have tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tagged {
    /// A user.
    User(AccountId, EntityName),
    /// A role.
    Role(AccountId, EntityName),
    /// A managed policy.
    Policy(AccountId, EntityName),
    /// An instance profile. Format 7.
    InstanceProfile(AccountId, EntityName),
    /// An OpenID Connect provider, by its URL. Format 7.
    OidcProvider(AccountId, String),
}

/// A new user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewUser {
    /// The account.
    pub account: AccountId,
    /// The name, at most 64 characters.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AIDA…`, generated by the leader.
    pub id: UniqueId,
    /// Tags.
    pub tags: Tags,
    /// The permissions boundary.
    pub boundary: Option<PolicyArn>,
}

/// A new group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroup {
    /// The account.
    pub account: AccountId,
    /// The name.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AGPA…`, generated by the leader.
    pub id: UniqueId,
}

/// A new role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRole {
    /// The account.
    pub account: AccountId,
    /// The name, at most 64 characters.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AROA…`, generated by the leader.
    pub id: UniqueId,
    /// Tags.
    pub tags: Tags,
    /// The permissions boundary.
    pub boundary: Option<PolicyArn>,
    /// The trust policy.
    pub trust: StoredPolicy,
    /// 0 to 1,000 characters.
    pub description: String,
    /// Maximum duration of a session: 3,600 to 43,200 seconds.
    pub session_seconds_max: u32,
    /// The service of a service-linked role; `None` for an ordinary role.
    pub linked_service: Option<String>,
    /// Managed policies to attach on creation; used for service-linked roles.
    pub attached: BTreeSet<PolicyArn>,
}

/// A new managed policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPolicy {
    /// The account.
    pub account: AccountId,
    /// The name.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `ANPA…`, generated by the leader.
    pub id: UniqueId,
    /// 0 to 1,000 characters.
    pub description: String,
    /// Tags.
    pub tags: Tags,
    /// The policy document of its first version.
    pub document: StoredPolicy,
}

/// A new instance profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewInstanceProfile {
    /// The account.
    pub account: AccountId,
    /// The name.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AIPA…`, generated by the leader.
    pub id: UniqueId,
    /// Tags.
    pub tags: Tags,
}

/// A new OpenID Connect provider. The fields are those of
/// [`OidcProviderRecord`](crate::records::identities::OidcProviderRecord).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOidcProvider {
    /// The account.
    pub account: AccountId,
    /// The URL without `https://`.
    pub url: String,
    /// The client IDs.
    pub client_ids: BTreeSet<String>,
    /// The thumbprints.
    pub thumbprints: Vec<String>,
    /// Tags.
    pub tags: Tags,
}

/// A new access key, its secret sealed by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAccessKey {
    /// `AKIA…`, generated by the leader.
    pub id: AccessKeyId,
    /// The account.
    pub account: AccountId,
    /// The unique id of the user; `None` for the root user of the account.
    pub user: Option<UniqueId>,
    /// The secret.
    pub sealed: SealedSecret,
}

/// A new key that seals session tokens, sealed by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSessionKey {
    /// Its id.
    pub id: SessionKeyId,
    /// The key.
    pub sealed: SealedSecret,
}
