//! The caller and its permissions.

use crate::admin::Simulation;
use meridian_model::{AccountId, Region, Timestamp};
use serde::{Deserialize, Serialize};

/// Describes the caller and the node that answers. It needs no permission and no leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct DescribeCaller {}

/// The caller, and the node that has answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CallerDescription {
    /// The ARN of the caller.
    pub arn: String,
    /// The ARN of its user or role.
    pub entity_arn: String,
    /// Its account.
    pub account: AccountId,
    /// True if the caller may describe the cluster.
    pub sees_cluster: bool,
    /// All Regions of the cluster, sorted.
    pub regions: Vec<Region>,
    /// The node.
    pub node: u64,
    /// True if the node knows a leader.
    pub has_leader: bool,
    /// The time of the Region.
    pub now: Timestamp,
}

/// Asks the policy engine what the caller may do, without trying it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct CheckPermissions {
    /// At most 100.
    pub permissions: Vec<Permission>,
}

/// An action on a resource.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct Permission {
    /// The action, such as `kms:DisableKey`.
    pub action: String,
    /// The ID or ARN of a key, the ARN of another resource, or `*`. An ARN that ends with `*`
    /// stands for a name that is not known yet.
    pub resource: String,
}

/// The decisions, in the order of the request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Permissions {
    /// False if the caller lacks the permission. True if it has it, or if that depends on the
    /// parameters of the request.
    pub allowed: Vec<bool>,
}

/// Explains the decision about a principal of the caller's account. It needs
/// `iam:SimulatePrincipalPolicy`. Statements of the key policy need `kms:GetKeyPolicy`, and grants
/// `kms:ListGrants`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct ExplainAccess {
    /// The request to decide about.
    pub simulation: Simulation,
}
