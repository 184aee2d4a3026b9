//! The key ID that Kubernetes stores: `arn:PARTITION:kms:*:ACCOUNT:key/KEY#MATERIAL`.
//!
//! It is the same in all Regions of a multi-Region key, so a failover does not look like a
//! rotation. `MATERIAL` is the key material ID, or empty if the KMS reports none. A version that
//! is used again after another one gets `#2`, `#3` and so on at the end. This format is stored in
//! etcd and must stay readable.

use meridian_model::{KeyArn, Region};

/// Returns the key ID for the key `arn` and one version of its material.
pub(super) fn of(arn: &KeyArn, material_id: &str) -> String {
    format!("{}#{material_id}", in_region(&arn.to_string(), "*"))
}

/// Returns the key ID for a result of [`of`] that has been replaced `former_uses` times.
pub(super) fn after_uses(version: &str, former_uses: usize) -> String {
    if former_uses == 0 { version.to_owned() } else { format!("{version}#{}", former_uses + 1) }
}

/// Returns the key that `key_id` names in `region`; `None` if it is not from [`of`].
pub(super) fn key_arn(key_id: &str, region: &Region) -> Option<KeyArn> {
    in_region(key_id.split_once('#')?.0, region.as_str()).parse().ok()
}

/// Replaces the Region of an ARN. Other identifiers have none, and stay the same.
pub(super) fn in_region(identifier: &str, region: &str) -> String {
    let mut parts: Vec<&str> = identifier.splitn(5, ':').collect();
    if let Some(part) = parts.get_mut(3) {
        *part = region;
    }
    parts.join(":")
}
