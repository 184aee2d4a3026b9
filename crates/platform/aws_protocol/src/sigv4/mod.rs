//! AWS Signature Version 4. Signatures in the `Authorization` header are created and verified here,
//! signatures in the query string (presigned requests) are only verified.
//!
//! Source: AWS IAM User Guide, "Create a signed AWS API request". Chunked uploads and the
//! asymmetric variant (SigV4A) are not supported.
//!
//! Always true: signing and verifying create the canonical request with the same code, a signature
//! covers the body, and ambiguous requests (a repeated header, two hosts) are refused.

use meridian_model::Region;

mod authorization;
mod canonical;
mod credentials;
mod date;
mod error;
mod presigned;
mod service;
mod sign;
mod signing_key;
mod target;
#[cfg(test)]
mod vectors;
mod verify;

pub use credentials::{ClientCredentials, SecretAccessKey};
pub use error::SignatureError;
pub use service::{MonitoringService, Service};
pub use sign::{SignError, sign};
pub use signing_key::SigningKeyCache;
pub use target::{TARGET, requested_operation};
pub use verify::{
    Accepted, Claim, ClaimedScope, SKEW_MAX, Signature, check_recent, claimed_scope, is_presigned,
    verify_for_service,
};

/// The name of the algorithm.
pub(crate) const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The Regions for which AWS SDKs sign requests to IAM, one per partition.
const SIGNING_REGIONS_OF_IAM: [&str; 3] = ["us-east-1", "cn-north-1", "us-gov-west-1"];

/// The Regions that requests to IAM may be signed for: those of the cluster, and those of AWS.
///
/// # Panics
/// Never: the constants are valid Regions.
#[must_use]
pub fn iam_signing_regions(cluster: impl IntoIterator<Item = Region>) -> Vec<Region> {
    let of_aws = SIGNING_REGIONS_OF_IAM.map(|region| region.parse().expect("a Region of AWS"));
    let mut regions: Vec<Region> = cluster.into_iter().chain(of_aws).collect();
    regions.sort();
    regions.dedup();
    regions
}

/// The last element of every credential scope.
pub(crate) const TERMINATOR: &str = "aws4_request";
