//! Sealed keys and secrets: the only forms in which key bytes may be stored, written to the Raft
//! log, backed up or sent to other nodes.

use std::fmt;

use meridian_model::Timestamp;
use serde::{Deserialize, Serialize};

use crate::primitives::aead::NotAuthentic;

/// Id of a domain key: 16 random bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DomainKeyId(pub [u8; 16]);

impl fmt::Display for DomainKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for DomainKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A domain key wrapped by the Region's root key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedDomainKey {
    /// The id of the domain key.
    pub id: DomainKeyId,
    /// The time of creation. The newest domain key seals new material.
    pub created_at: Timestamp,
    /// AES-256-GCM nonce of the wrapping.
    pub nonce: [u8; 12],
    /// The wrapped key and its tag.
    pub ciphertext: Vec<u8>,
}

/// Key material sealed by a domain key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedMaterial {
    /// The domain key that seals it.
    pub domain_key_id: DomainKeyId,
    /// AES-256-GCM nonce of the sealing.
    pub nonce: [u8; 12],
    /// The sealed material and its tag.
    pub ciphertext: Vec<u8>,
}

/// A secret of an identity sealed by a domain key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSecret {
    /// The domain key that seals it.
    pub domain_key_id: DomainKeyId,
    /// AES-256-GCM nonce of the sealing.
    pub nonce: [u8; 12],
    /// The sealed secret and its tag.
    pub ciphertext: Vec<u8>,
}

/// A wrapped or sealed value cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    /// The value is damaged, or was sealed by another key or with another binding.
    #[error("not sealed by this key with this binding, or damaged")]
    NotAuthentic,
    /// The key material was sealed by a domain key with another id.
    #[error("sealed by domain key {sealed_by}, not by {opened_by}")]
    OtherDomainKey {
        /// The domain key named by the sealed material.
        sealed_by: DomainKeyId,
        /// The domain key that was used to open it.
        opened_by: DomainKeyId,
    },
    /// The value is authentic, but this version does not know its kind.
    #[error("key material of kind {kind} and {len} bytes is not known to this version")]
    UnknownMaterial {
        /// The kind byte.
        kind: u8,
        /// Length of the material in bytes.
        len: usize,
    },
}

impl From<NotAuthentic> for UnsealError {
    fn from(_: NotAuthentic) -> Self {
        Self::NotAuthentic
    }
}
