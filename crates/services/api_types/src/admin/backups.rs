//! The state of a Region's continuous backup.

use serde::{Deserialize, Serialize};

/// What a Region would lose together with all its disks, according to its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContinuousBackup {
    /// The age of the oldest change that no destination is known to have, or 0 if there is none.
    pub at_risk_ms: u64,
    /// The most keys that would lose key material.
    pub keys_at_risk: usize,
    /// Why no destination keeps up with the changes; `None` if one does.
    pub problem: Option<String>,
    /// The places to which the leader writes.
    pub destinations: Vec<BackupDestination>,
}

/// A node of another Region, a directory or a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupDestination {
    /// Its description.
    pub name: String,
    /// Why it doesn't keep up with the changes; `None` if it does.
    pub problem: Option<String>,
    /// True if no other risk, such as a link that is down, explains the problem.
    pub needs_operator: bool,
}
