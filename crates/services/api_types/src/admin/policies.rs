//! Simulated authorization, and the check of stored policies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admin::listed::Listed;

/// The request to simulate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Simulation {
    /// The ARN of a user, a role or the root of an account.
    pub principal: String,
    /// The action, for example `kms:Decrypt`.
    pub action: String,
    /// The identifier of the key, as in requests; `None` for actions without a key.
    #[serde(default)]
    pub key: Option<String>,
    /// The alias, for actions on an alias.
    #[serde(default)]
    pub alias: Option<String>,
    /// The ID of the grant, for `RetireGrant`.
    #[serde(default)]
    pub grant: Option<String>,
    /// The policy of the VPC endpoint that the request uses, if any.
    #[serde(default)]
    pub endpoint_policy: Option<String>,
    /// Condition keys of the request with their values, for example `aws:SourceIp` or
    /// `kms:EncryptionContext:app`.
    #[serde(default)]
    pub context: BTreeMap<String, Vec<String>>,
}

/// The result of a simulation, with the reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Simulated {
    /// True if every decision allows the request.
    pub allowed: bool,
    /// The decisions that the action needs in this Region.
    pub decisions: Vec<SimulatedDecision>,
    /// Permissions that are also needed in another Region.
    pub elsewhere: Option<String>,
    /// Condition keys, of the policies or of the simulation, that never have a value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The decision about one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SimulatedDecision {
    /// The ARN of a key or an alias; `*` if the action has no resource.
    pub resource: String,
    /// True if the action is allowed on the resource.
    pub allowed: bool,
    /// The error message that the caller would receive.
    pub message: Option<String>,
    /// All statements of the policies that apply to the caller and the resource.
    pub statements: Vec<SimulatedStatement>,
    /// The grants on the key, at most 1,000. Those that allow the request come first.
    pub grants: Vec<SimulatedGrant>,
}

/// A policy statement, and its effect on the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SimulatedStatement {
    /// The policy that contains the statement.
    pub policy: String,
    /// Position of the statement in the policy, from 1.
    pub statement: usize,
    /// The `Sid` of the statement.
    pub sid: Option<String>,
    /// `Allow` or `Deny`.
    pub effect: String,
    /// True if the statement applies to the request.
    pub applies: bool,
    /// The reason why it applies or not.
    pub reason: String,
}

/// A grant, and its effect on the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SimulatedGrant {
    /// The ID of the grant.
    pub grant_id: String,
    /// Its name.
    pub name: Option<String>,
    /// True if the grant allows the request.
    pub applies: bool,
    /// The reason why it allows the request or not.
    pub reason: String,
}

/// Result of the search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicyCheck {
    /// Number of documents that were checked.
    pub checked: usize,
    /// Number of documents that would be refused.
    pub refused: usize,
    /// The first refused documents, at most [`LISTED_MAX`](crate::admin::LISTED_MAX).
    pub listed: Vec<RefusedPolicy>,
    /// The ARNs of the keys whose policy nobody seems to be allowed to change.
    #[serde(default, skip_serializing_if = "Listed::is_empty")]
    pub locked_out: Listed<String>,
    /// Documents with an action that doesn't exist, once for each such action.
    #[serde(default, skip_serializing_if = "Listed::is_empty")]
    pub unknown_actions: Listed<RefusedPolicy>,
    /// Condition keys that never have a value.
    #[serde(default, skip_serializing_if = "Listed::is_empty")]
    pub without_value: Listed<KeyInPolicy>,
    /// Condition keys that have a value for actions for which they had none in version 0.2.0.
    #[serde(default, skip_serializing_if = "Listed::is_empty")]
    pub newly_evaluated: Listed<KeyInPolicy>,
}

impl PolicyCheck {
    /// Returns whether a policy needs to be corrected.
    #[must_use]
    pub fn has_problems(&self) -> bool {
        self.refused > 0
            || !self.locked_out.is_empty()
            || !self.unknown_actions.is_empty()
            || !self.without_value.is_empty()
    }
}

/// A condition key in a statement of a stored document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyInPolicy {
    /// The ARN of the resource that the policy is attached to, or of the managed policy.
    pub resource: String,
    /// The name of an inline policy, or the version of a managed one.
    pub name: Option<String>,
    /// Position of the statement in the policy, from 1.
    pub statement: usize,
    /// The key as it is written.
    pub key: String,
    /// The reason why it has no value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A stored document with a mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RefusedPolicy {
    /// The ARN of the resource that the policy is attached to, or of the managed policy.
    pub resource: String,
    /// The name of an inline policy, or the version of a managed one.
    pub name: Option<String>,
    /// The mistake, such as a validation error.
    pub problem: String,
}
