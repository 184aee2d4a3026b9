//! Custom key stores: their IDs, and the interface that both kinds implement.

use std::fmt;
use std::pin::Pin;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::parse_error;
use crate::{Operation, ParseIdError, ServiceError};

/// The ID of a key store: `cks-` and 17 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyStoreId(u128);

impl KeyStoreId {
    /// Creates an ID from the first 68 bits of `random`.
    #[must_use]
    pub const fn new(random: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(random) >> 60)
    }
}

impl fmt::Display for KeyStoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cks-{:017x}", self.0)
    }
}

impl FromStr for KeyStoreId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.strip_prefix("cks-")
            .filter(|digits| digits.len() == 17)
            .and_then(|digits| u128::from_str_radix(digits, 16).ok())
            .map(Self)
            .filter(|id| id.to_string() == text)
            .ok_or_else(|| parse_error("key store ID", text))
    }
}

impl Operation {
    /// Returns whether this is one of the six operations on key stores.
    #[must_use]
    pub const fn is_about_key_stores(self) -> bool {
        matches!(
            self,
            Self::CreateCustomKeyStore
                | Self::DescribeCustomKeyStores
                | Self::UpdateCustomKeyStore
                | Self::ConnectCustomKeyStore
                | Self::DisconnectCustomKeyStore
                | Self::DeleteCustomKeyStore
        )
    }
}

/// The KMS request that causes a request to a key store, with the names of the XKS proxy API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestMetadata {
    /// The caller; absent in health checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aws_principal_arn: Option<String>,
    /// The network of the private endpoint, if the caller is in the account of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aws_source_vpc: Option<String>,
    /// The private endpoint, if the caller is in the account of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aws_source_vpce: Option<String>,
    /// The KMS key, if it exists already.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms_key_arn: Option<String>,
    /// The KMS operation.
    pub kms_operation: String,
    /// The request ID in the audit trail.
    pub kms_request_id: String,
    /// The service that calls on behalf of the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms_via_service: Option<String>,
}

/// One use of a backing key.
#[derive(Debug)]
pub struct BackingKeyUse {
    /// The ID of an external key, or the label of a key in an HSM.
    pub key: String,
    /// Data that the tag authenticates.
    pub associated_data: [u8; 32],
    /// The KMS operation.
    pub operation: Operation,
    /// The KMS request.
    pub metadata: RequestMetadata,
}

/// The result of AES-GCM in a key store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encrypted {
    /// 12 or 16 bytes.
    pub iv: Vec<u8>,
    /// Up to 20 bytes that the key store needs for decryption.
    pub metadata: Vec<u8>,
    /// 16 bytes.
    pub tag: Vec<u8>,
    /// As long as the plaintext.
    pub ciphertext: Vec<u8>,
}

impl Encrypted {
    /// Returns whether the IV, the metadata and the tag have allowed lengths.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        matches!(self.iv.len(), 12 | 16) && self.metadata.len() <= 20 && self.tag.len() == 16
    }
}

/// The future result of a key store, or the error for the client.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, ServiceError>> + Send + 'a>>;

/// The AES keys in an HSM cluster or an external key manager. They only get data that key material
/// of the Region has encrypted before.
pub trait BackingKeys: Send + Sync {
    /// Encrypts `data`. The result is well-formed.
    fn encrypt(&self, usage: BackingKeyUse, data: Vec<u8>) -> Pending<'_, Encrypted>;

    /// Decrypts a result of [`BackingKeys::encrypt`].
    fn decrypt(&self, usage: BackingKeyUse, encrypted: Encrypted) -> Pending<'_, Vec<u8>>;
}

#[cfg(test)]
mod tests {
    use super::KeyStoreId;

    #[test]
    fn an_id_has_one_spelling() {
        let id = KeyStoreId::new([0x0a; 16]);
        assert_eq!(id.to_string(), "cks-0a0a0a0a0a0a0a0a0");
        assert_eq!("cks-0a0a0a0a0a0a0a0a0".parse().ok(), Some(id));
        for other in ["", "cks-a", "cks-0A0a0a0a0a0a0a0a0", "cks-+a0a0a0a0a0a0a0a0"] {
            assert!(other.parse::<KeyStoreId>().is_err(), "{other}");
        }
    }
}
