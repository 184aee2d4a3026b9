//! Cryptography of the service: secrets in memory, the key hierarchy, the ciphertext format, and
//! transport of key material between Regions.
//!
//! All operations on key material are in this crate. It does no I/O and reads no clock. Random
//! numbers come from [`random`], except where AWS-LC uses its own generator. Not here:
//! authorization (`policy`), the states of keys (`state`), and storage of the root key (`storage`).
//!
//! Layers, the highest one first. A module uses only its own layer and those below.
//!
//! | layer | contents |
//! |---|---|
//! | [`restore_proof`] | the proof that a restore has used the recovery key |
//! | [`attestation`], [`backup`], [`import`] | responses for enclaves; keys of backups; import of material |
//! | [`transport`] | material for another Region (HPKE with X-Wing), and [`region_identity`] |
//! | `root_key` | the key [`hierarchy`]; seals by [`passphrase`] and [`slot_key`]; sealed secrets |
//! | `tokens` | [`grant_token`], [`session_token`], and [`token_signature`] for other parties |
//! | `keys` | [`material`], its [`sealed`] forms, [`prepared`] keys, [`algorithms`], [`ciphertext`] |
//! | `primitives` | [`secret`] bytes, [`random`], [`aead`], [`mac`], [`kdf`], [`shamir`], [`labels`] |
//!
//! The public modules in these folders are re-exported here.

pub mod attestation;
pub mod backup;
pub mod import;
mod keys;
mod primitives;
pub mod restore_proof;
mod root_key;
mod tokens;
pub mod transport;

pub use attestation::{AttestationError, AttestationRoots, AttestedRecipient};
pub use import::{ImportParameters, ImportToken, InvalidImportToken, UnwrapError, WrappingKey};
pub use keys::ciphertext::{CiphertextHeader, EncryptError, InvalidCiphertext, MaterialCipher};
pub use keys::data_key_pair::DataKeyPair;
pub use keys::key_errors::{KeyUseError, MaterialError};
pub use keys::material::{KeyMaterial, SpecMaterial};
pub use keys::prepared::{Encapsulated, PreparedKey};
pub use keys::public_key::PublicKey;
pub use keys::sealed::{DomainKeyId, SealedMaterial, SealedSecret, WrappedDomainKey};
pub use keys::{
    algorithms, ciphertext, data_key_pair, export, key_errors, material, prepared, public_key,
    sealed, store_ciphertext,
};
pub use primitives::locked::{LockingStatus, locking_status};
pub use primitives::random::RandomError;
pub use primitives::secret::{Secret, SecretBytes};
pub use primitives::{aead, kdf, labels, mac, process, random, secret, shamir};
pub use root_key::hierarchy::{DomainKey, MaterialBinding, RootKey, UnsealError};
pub use root_key::identity_secret::{SecretBinding, SecretTransportBinding};
pub use root_key::{hierarchy, identity_secret, passphrase, sealed_region_key, slot_key};
pub use tokens::grant_token::{GrantToken, GrantTokenKey};
pub use tokens::session_token::{
    InvalidSessionToken, SealTokenError, SessionKey, SessionKeyId, SessionToken,
};
pub use tokens::token_signature::{TokenAlgorithm, TokenKey};
pub use tokens::{grant_token, session_token, token_signature};
pub use transport::region_identity::{
    RegionKeyError, RegionSignatureError, RegionSigner, RegionVerifier,
};
pub use transport::secret::TransportSecret;
pub use transport::{
    SealedEnvelope, TransportBinding, TransportError, TransportKeyPair, TransportPublicKey,
};
pub use transport::{region_identity, secret as transport_secret};
