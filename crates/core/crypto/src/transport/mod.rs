//! Encryption of key material for another Region: HPKE (RFC 9180) in base mode, with short-lived
//! transport keys.
//!
//! The algorithms are X-Wing (X25519 combined with ML-KEM-768, so that breaking one of them is not
//! enough), HKDF-SHA-256 and AES-256-GCM. The receiving Region generates a [`TransportKeyPair`] and
//! publishes its public half, signed with its Region identity. It drops the key pair after a short
//! time, so recorded envelopes cannot be decrypted later. Base mode does not authenticate the
//! sender. The sending Region therefore signs each envelope with its own Region identity; see
//! [`crate::transport::region_identity`].
//!
//! Always true: an envelope can be opened only with exactly the binding it was sealed with.

pub mod possession;
pub mod region_identity;
pub mod secret;

use std::convert::Infallible;
use std::fmt;

use hpke::aead::AesGcm256;
use hpke::kdf::HkdfSha256;
use hpke::kem::XWing;
use hpke::rand_core::{TryCryptoRng, TryRng};
use hpke::{
    Deserializable, HpkeError, Kem, OpModeR, OpModeS, Serializable, single_shot_open,
    single_shot_seal_with_rng,
};
use meridian_model::{AccountId, KeyId, KeyMaterialId, Region};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::primitives::canonical::CanonicalEncoder;
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::{Secret, SecretBytes, on_wiped_stack};

/// Errors of sealing and opening envelopes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The bytes are not a public key of the KEM.
    #[error("not a transport public key")]
    MalformedPublicKey,
    /// The public key is well formed, but encapsulation fails.
    #[error("nothing can be sealed to this transport public key")]
    UnusablePublicKey,
    /// The envelope is damaged, or was sealed to another key or with another binding.
    #[error("not sealed to this transport key for this binding, or damaged")]
    NotAuthentic,
    /// The random number generator failed.
    #[error("no random bytes for sealing could be generated")]
    Random(#[source] RandomError),
}

/// The binding of one envelope: its content, its Regions, and its position on the link. Every field
/// is authenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransportBinding {
    /// Account that owns the multi-Region key.
    pub account: AccountId,
    /// The multi-Region key.
    pub key_id: KeyId,
    /// The id of the key material.
    pub material_id: KeyMaterialId,
    /// The sending Region.
    pub from: Region,
    /// The receiving Region.
    pub to: Region,
    /// The epoch of the multi-Region set, used for fencing.
    pub epoch: u64,
    /// The sequence number of the envelope on its link.
    pub sequence: u64,
}

impl TransportBinding {
    pub(crate) fn encode(&self, label: &[u8]) -> CanonicalEncoder {
        CanonicalEncoder::with_label(label)
            .field(self.account.to_string().as_bytes())
            .field(&self.key_id.to_bytes())
            .field(self.material_id.as_bytes())
            .field(self.from.as_str().as_bytes())
            .field(self.to.as_str().as_bytes())
            .field(&self.epoch.to_be_bytes())
            .field(&self.sequence.to_be_bytes())
    }
}

/// A transport key pair of the receiving Region. It opens envelopes until it is dropped; forward
/// secrecy depends on that.
#[derive(Debug)]
pub struct TransportKeyPair {
    seed: Secret<SEED_LEN>, // the private key is expanded for each use, and wiped afterwards
    public: TransportPublicKey,
}

impl TransportKeyPair {
    /// Generates a new key pair.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, RandomError> {
        Secret::random().map(Self::from_seed)
    }

    pub(crate) const fn seed(&self) -> &Secret<SEED_LEN> {
        &self.seed
    }

    pub(crate) fn from_seed(seed: Secret<SEED_LEN>) -> Self {
        let encoded =
            on_wiped_stack::<KEM_STACK, _>(|| XWing::sk_to_pk(&expand(&seed)).to_bytes().to_vec());
        Self { seed, public: TransportPublicKey(encoded) }
    }

    /// The public half, which the receiving Region publishes.
    #[must_use]
    pub const fn public(&self) -> &TransportPublicKey {
        &self.public
    }

    /// Expands the private key. Must be called and used on a wiped stack.
    pub(crate) fn private(&self) -> <XWing as Kem>::PrivateKey {
        expand(&self.seed)
    }

    pub(crate) fn open_bound(
        &self,
        envelope: &SealedEnvelope,
        bound: &[u8],
    ) -> Result<SecretBytes, TransportError> {
        let not_authentic = |_| TransportError::NotAuthentic;
        let encapsulated =
            EncapsulatedKey::from_bytes(&envelope.encapsulated_key).map_err(not_authentic)?;
        let mode = OpModeR::Base;
        let sealed = &envelope.ciphertext;
        on_wiped_stack::<KEM_STACK, _>(|| {
            let private = self.private();
            single_shot_open::<AesGcm256, HkdfSha256, XWing>(
                &mode,
                &private,
                &encapsulated,
                bound,
                sealed,
                bound,
            )
            .map(SecretBytes::take)
            .map_err(not_authentic)
        })
    }
}

/// The public half of a transport key, as published by the receiving Region: 1216 bytes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<u8>", into = "Vec<u8>")]
pub struct TransportPublicKey(Vec<u8>);

impl TransportPublicKey {
    /// Parses an encoded public key.
    ///
    /// # Errors
    /// [`TransportError::MalformedPublicKey`] if `bytes` are not an encoded X-Wing public key.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TransportError> {
        <XWing as Kem>::PublicKey::from_bytes(bytes)
            .map_err(|_| TransportError::MalformedPublicKey)?;
        Ok(Self(bytes.to_vec()))
    }

    /// The encoded public key.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn seal_bound(
        &self,
        bound: &[u8],
        secret: &SecretBytes,
    ) -> Result<SealedEnvelope, TransportError> {
        let public = <XWing as Kem>::PublicKey::from_bytes(&self.0)
            .map_err(|_| TransportError::MalformedPublicKey)?;
        let mut randomness = PregeneratedBytes::generate().map_err(TransportError::Random)?;
        let seal = || {
            single_shot_seal_with_rng::<AesGcm256, HkdfSha256, XWing>(
                &OpModeS::Base,
                &public,
                bound,
                secret.expose(),
                bound,
                &mut randomness,
            )
        };
        let (encapsulated_key, ciphertext) = on_wiped_stack::<KEM_STACK, _>(seal)
            .map_err(|_: HpkeError| TransportError::UnusablePublicKey)?;
        Ok(SealedEnvelope { encapsulated_key: encapsulated_key.to_bytes().to_vec(), ciphertext })
    }
}

impl TryFrom<Vec<u8>> for TransportPublicKey {
    type Error = TransportError;

    fn try_from(bytes: Vec<u8>) -> Result<Self, Self::Error> {
        Self::from_bytes(&bytes)
    }
}

impl From<TransportPublicKey> for Vec<u8> {
    fn from(key: TransportPublicKey) -> Self {
        key.0
    }
}

impl fmt::Debug for TransportPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TransportPublicKey(X-Wing)")
    }
}

/// A secret that is sealed to a public key in one HPKE message, such as the keys of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedEnvelope {
    /// The encapsulated key of the KEM: 1120 bytes.
    pub encapsulated_key: Vec<u8>,
    /// The sealed secret and its tag.
    pub ciphertext: Vec<u8>,
}

/// Random bytes that are generated before sealing begins, so that a failed generator results in an
/// error and not in a panic during sealing.
pub(crate) struct PregeneratedBytes {
    bytes: Zeroizing<[u8; ENCAPSULATION_RANDOMNESS_LEN]>,
    used: usize,
}

impl PregeneratedBytes {
    pub(crate) fn generate() -> Result<Self, RandomError> {
        Ok(Self { bytes: Zeroizing::new(random::random_bytes()?), used: 0 })
    }

    fn next<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill(&mut bytes);
        bytes
    }

    fn fill(&mut self, out: &mut [u8]) {
        let end = self.used + out.len();
        out.copy_from_slice(
            self.bytes
                .get(self.used..end)
                .expect("X-Wing encapsulates with exactly 64 random bytes"),
        );
        self.used = end;
    }
}

impl TryRng for PregeneratedBytes {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_le_bytes(self.next()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_le_bytes(self.next()))
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        self.fill(out);
        Ok(())
    }
}

impl TryCryptoRng for PregeneratedBytes {}

fn expand(seed: &Secret<SEED_LEN>) -> <XWing as Kem>::PrivateKey {
    Deserializable::from_bytes(seed.expose()).expect("any 32 bytes are an X-Wing private key")
}

pub(crate) type EncapsulatedKey = <XWing as Kem>::EncappedKey;

const SEED_LEN: usize = 32;
/// Stack bytes for operations of X-Wing. An expanded ML-KEM-768 key and its matrix need about 30
/// KiB, and unoptimised builds contain several copies.
pub(crate) const KEM_STACK: usize = 128 * 1024;
const ENCAPSULATION_RANDOMNESS_LEN: usize = 64;
