//! ARNs of KMS resources.

use std::fmt;
use std::str::FromStr;

use super::{AccountId, KeyId, ParseIdError, Partition, Region, parse_error, serde_as_text};

/// `arn:<partition>:kms:<region>:<account>:key/<key id>`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyArn {
    /// Partition of the Region.
    pub partition: Partition,
    /// Region that holds the key.
    pub region: Region,
    /// Account that owns the key.
    pub account: AccountId,
    /// ID of the key.
    pub key_id: KeyId,
}

impl FromStr for KeyArn {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let arn = split_kms_arn(text).ok_or_else(|| parse_error("key ARN", text))?;
        let key_id = arn
            .resource
            .strip_prefix("key/")
            .ok_or_else(|| parse_error("key ARN", text))?
            .parse()?;
        Ok(Self { partition: arn.partition, region: arn.region, account: arn.account, key_id })
    }
}

impl fmt::Display for KeyArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "arn:{}:kms:{}:{}:key/{}", self.partition, self.region, self.account, self.key_id)
    }
}

impl fmt::Debug for KeyArn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

serde_as_text!(KeyArn);

/// Parts of the ARN of any KMS resource. The resource itself is not parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsArn<'a> {
    /// Partition.
    pub partition: Partition,
    /// Region.
    pub region: Region,
    /// Account.
    pub account: AccountId,
    /// `key/...` or `alias/...`.
    pub resource: &'a str,
}

/// Splits `arn:<partition>:kms:<region>:<account>:<resource>`. Returns `None` if the text does not
/// have this form.
#[must_use]
pub fn split_kms_arn(text: &str) -> Option<KmsArn<'_>> {
    let mut parts = text.splitn(6, ':');
    if parts.next()? != "arn" {
        return None;
    }
    let partition = parts.next()?.parse().ok()?;
    if parts.next()? != "kms" {
        return None;
    }
    let region = parts.next()?.parse().ok()?;
    let account = parts.next()?.parse().ok()?;
    Some(KmsArn { partition, region, account, resource: parts.next()? })
}
