//! Requests about accounts, their organizations and their service control policies.

use meridian_model::{AccessKeyId, AccountId, EntityName, OrganizationPath, Unit};
use serde::{Deserialize, Serialize};

use crate::admin::{AdminCall, Administration, Passphrase, Request};

/// Creates an account with its first administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct CreateAccount {
    /// The ID of the new account.
    pub account_id: AccountId,
}

impl AdminCall for CreateAccount {
    type Response = NewAccount;

    fn into_request(self) -> Request {
        Request::Region(Administration::CreateAccount(self))
    }
}

/// The first administrator of a new account. The secret can't be read again.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewAccount {
    /// The account.
    pub account_id: AccountId,
    /// The administrator's ARN.
    pub arn: String,
    /// The administrator's access key.
    pub access_key_id: AccessKeyId,
    /// Its secret.
    pub secret_access_key: Passphrase,
}

/// Lists or changes accounts. The response has the accounts that the request concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ManageAccounts {
    /// Returns all accounts, or one account with the documents of its policies.
    List(Option<AccountId>),
    /// Puts an account into an organization, or moves it.
    JoinOrganization {
        /// The account.
        account_id: AccountId,
        /// Its place in the organization.
        organization_path: OrganizationPath,
    },
    /// Takes an account out of its organization.
    LeaveOrganization {
        /// The account.
        account_id: AccountId,
    },
    /// Attaches a service control policy, or replaces the one with the same name.
    AttachPolicy {
        /// The account.
        account_id: AccountId,
        /// The policy's name.
        policy_name: EntityName,
        /// The policy.
        policy_document: String,
    },
    /// Detaches a service control policy.
    DetachPolicy {
        /// The account.
        account_id: AccountId,
        /// The policy's name.
        policy_name: EntityName,
    },
}

impl ManageAccounts {
    /// The event name in the audit trail.
    pub(super) const fn event_name(&self) -> &'static str {
        match self {
            Self::List(_) => "ListAccounts",
            Self::JoinOrganization { .. } => "JoinOrganization",
            Self::LeaveOrganization { .. } => "LeaveOrganization",
            Self::AttachPolicy { .. } => "AttachServiceControlPolicy",
            Self::DetachPolicy { .. } => "DetachServiceControlPolicy",
        }
    }
}

impl AdminCall for ManageAccounts {
    type Response = Vec<AccountStatus>;

    fn into_request(self) -> Request {
        Request::Region(Administration::Accounts(self))
    }
}

/// Lists or changes the service control policies of organizations and their units.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ManageUnits {
    /// Returns a unit, or an organization with all its units.
    List(Unit),
    /// Attaches a service control policy, or replaces the one with the same name.
    AttachPolicy {
        /// The organization or unit.
        unit: Unit,
        /// The policy's name.
        policy_name: EntityName,
        /// The policy.
        policy_document: String,
    },
    /// Detaches a service control policy.
    DetachPolicy {
        /// The organization or unit.
        unit: Unit,
        /// The policy's name.
        policy_name: EntityName,
    },
}

impl ManageUnits {
    /// The event name in the audit trail.
    pub(super) const fn event_name(&self) -> &'static str {
        match self {
            Self::List(_) => "ListOrganizationalUnits",
            Self::AttachPolicy { .. } => "AttachServiceControlPolicy",
            Self::DetachPolicy { .. } => "DetachServiceControlPolicy",
        }
    }
}

impl AdminCall for ManageUnits {
    type Response = Vec<UnitStatus>;

    fn into_request(self) -> Request {
        Request::Region(Administration::Units(self))
    }
}

/// An organization, or one of its units.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UnitStatus {
    /// Its name.
    pub unit: Unit,
    /// The number of accounts in and below it.
    pub accounts: usize,
    /// The service control policies that are attached to it.
    pub policies: Vec<ControlPolicy>,
}

/// An account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AccountStatus {
    /// Its ID.
    pub account_id: AccountId,
    /// Its alias in IAM.
    pub alias: Option<String>,
    /// The number of its users and roles.
    pub principals: usize,
    /// Its place in an organization.
    pub organization_path: Option<OrganizationPath>,
    /// The number of other accounts in that organization. A list of all accounts leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_members: Option<usize>,
    /// Its unit, if no other account is in or below that unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_unit: Option<Unit>,
    /// The service control policies that are attached to it.
    pub policies: Vec<ControlPolicy>,
    /// The levels above it that have policies of their own, beginning with its organization.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<UnitStatus>,
}

/// A service control policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPolicy {
    /// Its name.
    pub name: String,
    /// The policy. A list of all accounts leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
    /// The parts of the document that have no effect, such as misspelled actions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
