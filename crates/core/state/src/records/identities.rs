//! Rows of identities: users, groups, roles, managed policies, access keys, keys that seal session
//! tokens, instance profiles, account aliases and OpenID Connect providers.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::{SealedSecret, SecretBinding, SessionKeyId};
use meridian_model::{
    AccessKeyId, AccountId, EntityKind, EntityName, EntityPath, Partition, PolicyArn, Region,
    Timestamp, UniqueId,
};
use meridian_policy::StoredPolicy;
use serde::{Deserialize, Serialize};

/// The home of identities after a forced move.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForcedHome {
    /// Number of forced moves.
    pub generation: u32,
    /// The Region in which identities are changed. If two Regions become the home at the same
    /// time, the one with the higher name is the home.
    pub home: Region,
}

impl AccessKeyRecord {
    /// Returns the binding that the secret is sealed with.
    #[must_use]
    pub fn secret_binding(&self) -> SecretBinding {
        SecretBinding::AccessKey {
            account: self.account,
            user: self.user.clone(),
            id: self.id.clone(),
        }
    }
}

/// Tag key to tag value; at most 50, keys of 1 to 128 and values of 0 to 256 characters.
pub type Tags = BTreeMap<String, String>;

/// The policies of a user, group or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policies {
    /// Inline policies by their names.
    pub inline: BTreeMap<EntityName, StoredPolicy>,
    /// Managed policies, at most 10.
    pub attached: BTreeSet<PolicyArn>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRecord {
    /// The account.
    pub account: AccountId,
    /// The name as given in the request; unique in the account, ignoring case.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AIDA…`
    pub id: UniqueId,
    /// Creation time.
    pub created_at: Timestamp,
    /// Tags.
    pub tags: Tags,
    /// The permissions boundary.
    pub boundary: Option<PolicyArn>,
    /// The policies of the user itself, without those of its groups.
    pub policies: Policies,
    /// The unique IDs of the user's groups, at most 10.
    pub groups: BTreeSet<UniqueId>,
}

/// A group of users. Its members are those with its ID in [`UserRecord::groups`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    /// The account.
    pub account: AccountId,
    /// The name as given in the request; unique in the account, ignoring case.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AGPA…`
    pub id: UniqueId,
    /// Creation time.
    pub created_at: Timestamp,
    /// The policies for all users of the group.
    pub policies: Policies,
}

/// A role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleRecord {
    /// The account.
    pub account: AccountId,
    /// The name as given in the request; unique in the account, ignoring case.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AROA…`
    pub id: UniqueId,
    /// Creation time.
    pub created_at: Timestamp,
    /// Tags.
    pub tags: Tags,
    /// The permissions boundary.
    pub boundary: Option<PolicyArn>,
    /// The policies of the role.
    pub policies: Policies,
    /// The trust policy.
    pub trust: StoredPolicy,
    /// 0 to 1,000 characters.
    pub description: String,
    /// Maximum duration of a session: 3,600 to 43,200 seconds.
    pub session_seconds_max: u32,
    /// The service of a service-linked role, such as `mrk.kms.amazonaws.com`; `None` for an
    /// ordinary role.
    pub linked_service: Option<String>,
}

/// A managed policy of an account. Each of its versions is a row of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedPolicyRecord {
    /// The account.
    pub account: AccountId,
    /// The name as given in the request; unique in the account, ignoring case.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `ANPA…`
    pub id: UniqueId,
    /// 0 to 1,000 characters.
    pub description: String,
    /// Creation time.
    pub created_at: Timestamp,
    /// Time of the last change of its versions or of the default version.
    pub updated_at: Timestamp,
    /// Tags.
    pub tags: Tags,
    /// The default version.
    pub default_version: u32,
    /// The newest version ever created; version numbers are not reused.
    pub newest_version: u32,
}

/// One version of a managed policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyVersionRecord {
    /// The unique id of the policy.
    pub policy: UniqueId,
    /// 1, 2, 3, ...; `v1`, `v2`, `v3` on the wire.
    pub version: u32,
    /// Creation time.
    pub created_at: Timestamp,
    /// The policy document.
    pub document: StoredPolicy,
}

/// Status of an access key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessKeyStatus {
    /// The key can be used.
    Active,
    /// The key cannot be used until it is activated again.
    Inactive,
}

/// An access key, its secret sealed by a domain key of this Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKeyRecord {
    /// `AKIA…`; unique among all accounts.
    pub id: AccessKeyId,
    /// The account.
    pub account: AccountId,
    /// The unique id of the user; `None` for the root user of the account.
    pub user: Option<UniqueId>,
    /// Status.
    pub status: AccessKeyStatus,
    /// Creation time.
    pub created_at: Timestamp,
    /// The secret.
    pub sealed: SealedSecret,
}

/// A key that seals session tokens, itself sealed by a domain key of this Region. All Regions have
/// the same keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionKeyRecord {
    /// The ID, which each token contains.
    pub id: SessionKeyId,
    /// Creation time.
    pub created_at: Timestamp,
    /// The key.
    pub sealed: SealedSecret,
}

/// The version of the encodings that introduced instance profiles, account aliases and OpenID
/// Connect providers.
pub const PROVIDER_FORMAT: u8 = 7;

/// An instance profile. It is stored for tools that create one with each role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceProfileRecord {
    /// The account.
    pub account: AccountId,
    /// The name as given in the request; unique in the account, ignoring case.
    pub name: EntityName,
    /// The path.
    pub path: EntityPath,
    /// `AIPA…`
    pub id: UniqueId,
    /// Creation time.
    pub created_at: Timestamp,
    /// The unique ID of its role.
    pub role: Option<UniqueId>,
    /// Tags.
    pub tags: Tags,
}

/// The alias of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountAliasRecord {
    /// The account.
    pub account: AccountId,
    /// The alias; unique among all accounts.
    pub alias: String,
}

/// An OpenID Connect provider, whose tokens can be exchanged for a session of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProviderRecord {
    /// The account.
    pub account: AccountId,
    /// The URL without `https://`: the host in lower case, then the path; unique in the account.
    pub url: String,
    /// The accepted audiences of tokens, at most 100.
    pub client_ids: BTreeSet<String>,
    /// SHA-1 hashes of certificates, in hexadecimal and in the order of the request; at most 5.
    pub thumbprints: Vec<String>,
    /// Creation time.
    pub created_at: Timestamp,
    /// Tags.
    pub tags: Tags,
}

/// The Regions of the cluster and the home of identities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRegions {
    /// The home: the Region in which identities are changed.
    pub home: Region,
    /// All Regions, including the home Region and this one.
    pub regions: BTreeSet<Region>,
}

macro_rules! entity {
    ($record:ty, $kind:expr) => {
        impl $record {
            /// The ARN.
            #[must_use]
            pub fn arn(&self, partition: Partition) -> String {
                $kind.arn(partition, self.account, &self.path, &self.name)
            }
        }
    };
}

entity!(UserRecord, EntityKind::User);

impl UserRecord {
    /// Returns whether `arn`, an earlier ARN of the user, is still correct: users can be renamed
    /// and moved. Allocates nothing.
    #[must_use]
    pub fn is_still_named(&self, arn: &str) -> bool {
        let resource = arn.split_once(":user").map(|(_, resource)| resource);
        resource.and_then(|path| path.strip_suffix(self.name.as_str())) == Some(self.path.as_str())
    }
}

entity!(GroupRecord, EntityKind::Group);

entity!(RoleRecord, EntityKind::Role);

impl ManagedPolicyRecord {
    /// The ARN.
    #[must_use]
    pub fn arn(&self, partition: Partition) -> PolicyArn {
        PolicyArn::customer(partition, self.account, &self.path, &self.name)
    }
}

impl InstanceProfileRecord {
    /// The ARN.
    #[must_use]
    pub fn arn(&self, partition: Partition) -> String {
        let Self { account, path, name, .. } = self;
        format!("arn:{partition}:iam::{account}:instance-profile{path}{name}")
    }
}

impl OidcProviderRecord {
    /// The ARN.
    #[must_use]
    pub fn arn(&self, partition: Partition) -> String {
        oidc_provider_arn(partition, self.account, &self.url)
    }
}

/// Returns the ARN of the OpenID Connect provider with this URL.
#[must_use]
pub fn oidc_provider_arn(partition: Partition, account: AccountId, url: &str) -> String {
    format!("arn:{partition}:iam::{account}:oidc-provider/{url}")
}
