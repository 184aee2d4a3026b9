//! The search of keys, and the facts about a key that KMS has no operation for.

use std::collections::BTreeMap;

use crate::admin::KeySetStatus;
use meridian_model::{KeyMetadata, Operation, Response, Timestamp};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

/// The most keys of one response.
pub const KEYS_PER_PAGE: usize = 50;

/// Searches the keys of the caller's account. It needs `kms:ListKeys` and `kms:ListAliases`.
///
/// A condition or an order finds only the keys of which the caller may read that value.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct SearchKeys {
    /// Part of an ID, an alias or a description, in any letter case; or an ARN.
    pub text: Option<String>,
    /// True for only AWS managed keys, false for only customer managed ones.
    pub is_managed: Option<bool>,
    /// True for only the keys with an alias.
    pub has_alias: bool,
    /// The key of a tag. It needs `tag:GetResources`.
    pub tag_key: Option<String>,
    /// The value of that tag.
    pub tag_value: Option<String>,
    /// The `KeyState`.
    pub state: Option<String>,
    /// The `KeySpec`.
    pub spec: Option<String>,
    /// The `KeyUsage`.
    pub usage: Option<String>,
    /// The `Origin`.
    pub origin: Option<String>,
    /// The role among Regions.
    pub regionality: Option<Regionality>,
    /// The ID of a custom key store.
    pub key_store: Option<String>,
    /// A property that deserves attention.
    pub finding: Option<Finding>,
    /// The order.
    pub order: KeyOrder,
    /// True to reverse it.
    pub is_descending: bool,
    /// The number of keys to skip.
    pub offset: usize,
    /// The most keys to return; [`KEYS_PER_PAGE`] if it is left out or higher.
    pub limit: Option<usize>,
    /// True to count the keys that are found by their state.
    pub with_counts: bool,
}

/// The role of a key among Regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Regionality {
    /// A key of one Region.
    Single,
    /// A primary key or a replica.
    Multi,
    /// A primary key.
    Primary,
    /// A replica.
    Replica,
}

/// A property of a key that deserves attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// Its policy allows something to everyone, without a condition.
    PublicPolicy,
    /// It is enabled and could rotate automatically, but does not.
    RotationOff,
    /// Its deletion is scheduled.
    PendingDeletion,
    /// Its imported material has an expiry time.
    Expires,
}

/// The order of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOrder {
    /// By the first alias; then the keys without one, by their ID.
    #[default]
    Alias,
    /// By the ID.
    KeyId,
    /// By the time of the creation.
    Created,
    /// By the name of the state.
    State,
    /// By the time of the last use.
    LastUse,
    /// By the time of the deletion or of the expiry.
    End,
}

/// One page of keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FoundKeys {
    /// The keys.
    pub keys: Vec<FoundKey>,
    /// True if another page follows.
    pub has_more: bool,
    /// The number of keys on all pages; `None` if it would take a decision about each of them.
    pub total: Option<usize>,
    /// The counts, if the request asks for them.
    pub counts: Option<KeyCounts>,
}

/// A key. A value is `None` if the caller may not read it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FoundKey {
    /// The ID.
    pub key_id: String,
    /// The ARN.
    pub arn: String,
    /// The names of its aliases, sorted.
    pub aliases: Vec<String>,
    /// The response of `DescribeKey`.
    #[serde(default, deserialize_with = "read_metadata")]
    pub metadata: Option<KeyMetadata>,
    /// Key and value of each tag.
    pub tags: Option<Vec<(String, String)>>,
    /// The last use.
    pub last_use: Option<LastUse>,
}

fn read_metadata<'de, D: Deserializer<'de>>(from: D) -> Result<Option<KeyMetadata>, D::Error> {
    let Some(metadata) = Option::<Value>::deserialize(from)? else { return Ok(None) };
    let body = json!({"KeyMetadata": metadata}).to_string();
    match Response::decode(Operation::DescribeKey, body.as_bytes()) {
        Ok(Response::DescribeKey(response)) => Ok(Some(response.key_metadata)),
        Ok(_) | Err(_) => Err(D::Error::custom("it is not the metadata of a key")),
    }
}

/// The last use of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastUse {
    /// None is known.
    Never,
    /// Its operation and its time.
    At(String, Timestamp),
}

/// Numbers of keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeyCounts {
    /// By `KeyState`, of the keys that the caller may describe.
    pub by_state: BTreeMap<String, usize>,
    /// True if only the first 10,000 keys are counted.
    pub is_partial: bool,
}

/// Describes the replication and the protection of a key. It needs `kms:DescribeKey`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct DescribeKeyStatus {
    /// The ID or ARN of the key.
    pub key_id: String,
}

/// The replication and the protection of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeyStatus {
    /// The status of its set, if it is a multi-Region key.
    pub set: Option<KeySetStatus>,
    /// The number of operators who must approve its deletion; 0 if it is not protected.
    pub approvals_needed: u8,
}
