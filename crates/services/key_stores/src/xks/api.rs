//! Messages of the XKS proxy API, for its client and its server.
//!
//! Source: "AWS KMS External Key Store Proxy API Specification". Unknown members are ignored.

#![allow(missing_docs)] // the specification documents the members

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_model::key_stores::{Encrypted, RequestMetadata};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

/// The service in the scope of signatures.
pub const SERVICE: &str = "kms-xks-proxy";
pub const AES_GCM: &str = "AES_GCM";
pub const SHA_256: &str = "SHA_256";
pub const AES_256: &str = "AES_256";
pub const ENABLED: &str = "ENABLED";
/// The usages that an external key needs.
pub const USAGES: [&str; 2] = ["ENCRYPT", "DECRYPT"];

/// The operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Api {
    GetHealthStatus,
    GetKeyMetadata,
    Encrypt,
    Decrypt,
}

impl Api {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::GetHealthStatus => "GetHealthStatus",
            Self::GetKeyMetadata => "GetKeyMetadata",
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
        }
    }

    /// Returns the last segment of the path.
    #[must_use]
    pub const fn segment(self) -> &'static str {
        match self {
            Self::GetHealthStatus => "health",
            Self::GetKeyMetadata => "metadata",
            Self::Encrypt => "encrypt",
            Self::Decrypt => "decrypt",
        }
    }
}

/// Bytes, in JSON as base64. An absent member and `null` count as empty.
#[derive(Default)]
pub struct Base64(pub Vec<u8>);

impl Base64 {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
        STANDARD.decode(text).map(Self).map_err(|_| serde::de::Error::custom("invalid base64"))
    }
}

/// The request of any operation; each uses some of the members.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProxyRequest {
    pub request_metadata: RequestMetadata,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption_algorithm: Option<String>,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    pub additional_authenticated_data: Base64,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    pub plaintext: Base64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ciphertext_data_integrity_value_algorithm: Option<String>,
    #[serde(flatten)]
    pub encrypted: EncryptedMembers,
}

/// Members of the response of Encrypt, and of the request of Decrypt.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptedMembers {
    #[serde(skip_serializing_if = "Base64::is_empty")]
    ciphertext: Base64,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    ciphertext_metadata: Base64,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    initialization_vector: Base64,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    authentication_tag: Base64,
}

impl From<Encrypted> for EncryptedMembers {
    fn from(encrypted: Encrypted) -> Self {
        Self {
            ciphertext: Base64(encrypted.ciphertext),
            ciphertext_metadata: Base64(encrypted.metadata),
            initialization_vector: Base64(encrypted.iv),
            authentication_tag: Base64(encrypted.tag),
        }
    }
}

impl From<EncryptedMembers> for Encrypted {
    fn from(members: EncryptedMembers) -> Self {
        Self {
            iv: members.initialization_vector.0,
            metadata: members.ciphertext_metadata.0,
            tag: members.authentication_tag.0,
            ciphertext: members.ciphertext.0,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptResponse {
    #[serde(flatten)]
    pub encrypted: EncryptedMembers,
    #[serde(skip_serializing_if = "Base64::is_empty")]
    pub ciphertext_data_integrity_value: Base64,
}

#[derive(Serialize, Deserialize)]
pub struct DecryptResponse {
    pub plaintext: Base64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyMetadataResponse {
    pub key_spec: String,
    pub key_usage: Vec<String>,
    pub key_status: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthResponse {
    pub xks_proxy_fleet_size: u32,
    pub xks_proxy_vendor: String,
    pub xks_proxy_model: String,
    pub ekm_vendor: String,
    pub ekm_fleet_details: Vec<KeyManager>,
}

/// One instance of an external key manager.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyManager {
    pub id: String,
    pub model: String,
    pub health_status: Health,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Health {
    Active,
    Degraded,
    Unavailable,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ErrorResponse {
    pub error_name: Exception,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_message: Option<String>,
}

macro_rules! exceptions {
    ($($variant:ident = $name:literal, $status:literal;)+) => {
        /// The errors of a proxy.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Exception { $(#[serde(rename = $name)] $variant),+ }

        impl Exception {
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }

            #[must_use]
            pub const fn status(self) -> u16 {
                match self { $(Self::$variant => $status),+ }
            }
        }
    };
}

exceptions! {
    Validation = "ValidationException", 400;
    InvalidState = "InvalidStateException", 400;
    InvalidCiphertext = "InvalidCiphertextException", 400;
    InvalidKeyUsage = "InvalidKeyUsageException", 400;
    AuthenticationFailed = "AuthenticationFailedException", 401;
    AccessDenied = "AccessDeniedException", 403;
    KeyNotFound = "KeyNotFoundException", 404;
    InvalidUriPath = "InvalidUriPathException", 404;
    Throttling = "ThrottlingException", 429;
    Internal = "InternalException", 500;
    UnsupportedOperation = "UnsupportedOperationException", 501;
    DependencyTimeout = "DependencyTimeoutException", 503;
}

/// Returns the ciphertext data integrity value, with which a proxy promises that it can decrypt.
#[must_use]
pub fn integrity_value(associated_data: &[u8], encrypted: &Encrypted) -> [u8; 32] {
    let Encrypted { iv, metadata, tag, ciphertext } = encrypted;
    let parts = [associated_data, metadata, iv, ciphertext, tag];
    parts.into_iter().fold(Sha256::new(), Digest::chain_update).finalize().into()
}

/// Returns the printable ASCII among the first `len_max` characters that the other side has sent.
#[must_use]
pub fn printable(text: &str, len_max: usize) -> String {
    text.chars().take(len_max).filter(|character| (' '..='~').contains(character)).collect()
}
