//! Status of one node, as its own process reports it.

use std::path::PathBuf;
use std::time::Duration;

use meridian_model::time::days;
use serde::{Deserialize, Serialize};

/// Status of the node that received the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// The node ID.
    pub node: u64,
    /// The version of the program.
    pub version: String,
    /// True if the node can serve every request.
    pub is_ready: bool,
    /// True if the node has no root key.
    pub is_sealed: bool,
    /// True if the node can write its audit trail.
    pub is_audit_writable: bool,
    /// Bytes of secret memory that are not locked, so that the system may write them to swap
    /// space.
    pub unlocked_secret_bytes: usize,
    /// Its certificates.
    pub certificates: Vec<CertificateStatus>,
}

/// A certificate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateStatus {
    /// `ca`, `node`, `region` or `api`.
    pub certificate: String,
    /// The path of the certificate.
    pub file: PathBuf,
    /// Expiry time, in milliseconds since 1970.
    pub expires_at_ms: u64,
}

impl CertificateStatus {
    /// A certificate that expires within this time is logged, and is a risk.
    pub const WARN_BEFORE: Duration = days(30);
}
