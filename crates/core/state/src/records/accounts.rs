//! What operators decide about accounts: their organizations and service control policies.

use std::sync::Arc;

use meridian_model::{AccountId, EntityName, OrganizationPath, PolicyArn, PolicyTarget, Unit};
use meridian_policy::StoredPolicy;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::records::identity_changes::{NewAccessKey, NewUser};
use crate::records::quorum::Action;
use crate::records::rows::{IdentityRow, IdentityRowId};

/// The version of the encodings that introduced the policies of organizations and units.
pub const UNIT_POLICY_FORMAT: u8 = 16;

/// The service control policy that allows everything. As on AWS, every account, unit and
/// organization starts with it. It has a row only while its target has other policies too.
pub const FULL_ACCESS: &str = "FullAWSAccess";

/// The document of [`FULL_ACCESS`].
pub const FULL_ACCESS_DOCUMENT: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

/// An account's membership in an organization.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipRecord {
    /// The account.
    pub account: AccountId,
    /// Its place in the organization.
    pub path: OrganizationPath,
}

/// A service control policy of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPolicyRecord {
    /// The account.
    pub account: AccountId,
    /// The name, which is unique in the account.
    pub name: EntityName,
    /// The policy document.
    pub document: StoredPolicy,
}

/// A service control policy of an organization or an organizational unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitPolicyRecord {
    /// The organization or unit.
    pub unit: Unit,
    /// The name, which is unique there.
    pub name: EntityName,
    /// The policy document.
    pub document: StoredPolicy,
}

impl IdentityRow {
    /// Returns the row that attaches a service control policy.
    pub(crate) fn control_policy(
        target: &PolicyTarget,
        name: EntityName,
        document: StoredPolicy,
    ) -> Self {
        match target.clone() {
            PolicyTarget::Account(account) => {
                Self::ControlPolicy(Arc::new(ControlPolicyRecord { account, name, document }))
            }
            PolicyTarget::Unit(unit) => {
                Self::UnitPolicy(Arc::new(UnitPolicyRecord { unit, name, document }))
            }
        }
    }
}

impl IdentityRowId {
    /// Returns the ID of the row that attaches a service control policy.
    pub(crate) fn control_policy(target: &PolicyTarget, name: EntityName) -> Self {
        match target.clone() {
            PolicyTarget::Account(account) => Self::ControlPolicy(account, name),
            PolicyTarget::Unit(unit) => Self::UnitPolicy(unit, name),
        }
    }
}

/// An operator's change to an account. New variants go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountChange {
    /// Gives an unused account its first administrator.
    Create {
        /// The administrator.
        user: Box<NewUser>,
        /// The managed policy with an administrator's permissions.
        policy: PolicyArn,
        /// The administrator's access key.
        key: NewAccessKey,
    },
    /// Puts an account into an organization, or moves it.
    Join(MembershipRecord),
    /// Takes an account out of its organization.
    Leave(AccountId),
    /// Attaches a service control policy, or replaces the one with the same name.
    AttachPolicy(ControlPolicyRecord),
    /// Detaches the service control policy with this name.
    DetachPolicy(AccountId, EntityName),
    /// Like [`Self::AttachPolicy`], for an organization or unit.
    AttachUnitPolicy(UnitPolicyRecord),
    /// Like [`Self::DetachPolicy`], for an organization or unit.
    DetachUnitPolicy(Unit, EntityName),
}

impl AccountChange {
    /// Returns what a quorum must approve. Each of these changes can give someone access to keys.
    pub(crate) fn action(&self) -> Action {
        match self {
            Self::Create { user, .. } => Action::CreateAccount(user.account),
            Self::Join(MembershipRecord { account, path }) => {
                Action::JoinOrganization(*account, path.clone())
            }
            Self::Leave(account) => Action::LeaveOrganization(*account),
            Self::AttachPolicy(ControlPolicyRecord { account, name, document }) => {
                let target = PolicyTarget::Account(*account);
                Action::AttachControlPolicy(target, name.clone(), hash_of(document))
            }
            Self::DetachPolicy(account, name) => {
                Action::DetachControlPolicy(PolicyTarget::Account(*account), name.clone())
            }
            Self::AttachUnitPolicy(UnitPolicyRecord { unit, name, document }) => {
                let target = PolicyTarget::Unit(unit.clone());
                Action::AttachControlPolicy(target, name.clone(), hash_of(document))
            }
            Self::DetachUnitPolicy(unit, name) => {
                Action::DetachControlPolicy(PolicyTarget::Unit(unit.clone()), name.clone())
            }
        }
    }
}

fn hash_of(document: &StoredPolicy) -> String {
    hex::encode(Sha256::digest(document.text()))
}
