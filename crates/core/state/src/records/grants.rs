//! Rows of grants.

use meridian_model::{AccountId, GrantId, KeyId, Timestamp};
use meridian_policy::GrantTerms;
use serde::{Deserialize, Serialize};

/// A grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRecord {
    /// The key.
    pub key_id: KeyId,
    /// Grant ID, unique within the key.
    pub grant_id: GrantId,
    /// Grant name, 1 to 256 characters. A request with the name and terms of an existing grant
    /// returns that grant.
    pub name: Option<String>,
    /// Creation time.
    pub created_at: Timestamp,
    /// The account that created the grant.
    pub issuing_account: AccountId,
    /// Principals, operations and constraints.
    pub terms: GrantTerms,
}
