//! The status and the audit trail of a Region, and reads in other Regions.

use std::collections::BTreeMap;

use meridian_audit::search::Term;
use meridian_model::{Region, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Describes the nodes and links of the Region, even without a leader. It needs
/// `meridian:DescribeCluster`, and an account in `[console] cluster_accounts`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct DescribeCluster {}

/// Searches the audit records of the caller's account, newest first. It needs
/// `cloudtrail:LookupEvents`. The response names the nodes whose records are missing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct SearchAudit {
    /// The earliest time. Records are found for 90 days.
    pub since: Option<Timestamp>,
    /// The latest time.
    pub until: Option<Timestamp>,
    /// At most 10 conditions, which must all hold. A key may also be named by an alias.
    pub terms: Vec<Term>,
    /// The positions of the previous page.
    pub positions: Option<BTreeMap<u64, u64>>,
    /// The most records; 50 if it is left out, and at most 1,000.
    pub limit: Option<usize>,
}

/// Has another Region execute a request that changes nothing. That Region verifies the signature,
/// and authorizes and records the request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct ReadInRegion {
    /// The other Region.
    pub region: Region,
    /// The name of the service in signatures, such as `kms`.
    pub service: String,
    /// The operation.
    pub operation: String,
    /// Its parameters.
    pub parameters: Map<String, Value>,
}
