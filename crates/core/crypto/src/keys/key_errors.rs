//! Errors of creating, importing and preparing key material, and of using keys.

use meridian_model::{KeySpec, KeyUsageType, MessageType, SigningAlgorithmSpec};

use crate::primitives::random::RandomError;

/// Key material cannot be created, imported or prepared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaterialError {
    /// The spec exists in the API, but this function does not support it.
    #[error("keys of spec {0} are not offered")]
    UnsupportedSpec(KeySpec),
    /// A key of this spec cannot have this usage.
    #[error("a key of spec {spec} cannot be used for {usage}")]
    WrongUsage {
        /// Spec of the material.
        spec: KeySpec,
        /// The requested usage.
        usage: KeyUsageType,
    },
    /// The bytes are not a key of this spec.
    #[error("not a key of spec {0}")]
    Malformed(KeySpec),
    /// The operating system's generator failed.
    #[error("no key could be generated")]
    Random(#[source] RandomError),
    /// The cryptographic library could not generate a key. The only cause is a failed generator.
    #[error("no key of spec {0} could be generated")]
    NotGenerated(KeySpec),
}

impl From<RandomError> for MaterialError {
    fn from(source: RandomError) -> Self {
        Self::Random(source)
    }
}

/// A key could not be used. The errors reveal nothing else about the key or its material.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyUseError {
    /// The spec or the usage of the key does not support the algorithm
    /// (`InvalidKeyUsageException`).
    #[error("a key of spec {spec} does not support {algorithm}, or not with its usage")]
    WrongAlgorithm {
        /// Spec of the key.
        spec: KeySpec,
        /// The requested algorithm, as spelled in the API.
        algorithm: &'static str,
    },
    /// The algorithm does not accept messages of this type (`ValidationException`).
    #[error("{algorithm} does not accept messages of type {message_type}")]
    MessageType {
        /// The requested algorithm.
        algorithm: SigningAlgorithmSpec,
        /// The type of message.
        message_type: MessageType,
    },
    /// A digest or a message representative has the wrong length (`ValidationException`).
    #[error("{algorithm} requires {expected} bytes in place of a message, not {actual}")]
    DigestLength {
        /// The requested algorithm.
        algorithm: SigningAlgorithmSpec,
        /// The required length in bytes.
        expected: usize,
        /// The actual length in bytes.
        actual: usize,
    },
    /// The plaintext is longer than key and algorithm can encrypt (`ValidationException`).
    #[error("the plaintext is {actual} bytes long; at most {max} can be encrypted")]
    PlaintextTooLong {
        /// The limit in bytes.
        max: usize,
        /// The actual length in bytes.
        actual: usize,
    },
    /// The signature does not verify (`KMSInvalidSignatureException`).
    #[error("the signature does not verify")]
    InvalidSignature,
    /// The tag does not verify (`KMSInvalidMacException`).
    #[error("the MAC does not verify")]
    InvalidMac,
    /// The ciphertext cannot be decrypted (`InvalidCiphertextException`). The error must not reveal
    /// which step failed, because padding oracle attacks depend on that.
    #[error("the ciphertext does not decrypt")]
    InvalidCiphertext,
    /// The public key of the other party is not on the curve of this key (`ValidationException`).
    #[error("not a valid public key for this key")]
    InvalidPublicKey,
    /// The cryptographic library failed. The only causes are a failed generator and a lack of
    /// memory (`KMSInternalException`).
    #[error("the cryptographic library failed")]
    Engine,
}
