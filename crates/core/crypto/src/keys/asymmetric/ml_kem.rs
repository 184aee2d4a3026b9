//! ML-KEM-512, ML-KEM-768 and ML-KEM-1024 (FIPS 203).
//!
//! The key material is the seed of 64 bytes (d, then z). Decapsulation succeeds for every
//! ciphertext of the right length. If the ciphertext was not created for the key, the result is a
//! pseudorandom secret (implicit rejection), and the time is the same.
//!
//! AWS-LC encapsulates and decapsulates. aws-lc-rs takes neither seeds nor DER, so `ml-kem` converts
//! those.

use aws_lc_rs::kem;
use meridian_model::KeySpec;
#[allow(deprecated)] // the only form in which aws-lc-rs takes a private key
use ml_kem::ExpandedKeyEncoding as _;
use ml_kem::kem::KeyExport as _;
use ml_kem::pkcs8::{DecodePublicKey as _, EncodePrivateKey as _, EncodePublicKey as _};
use ml_kem::{DecapsulationKey, EncapsulationKey, MlKem512, MlKem768, MlKem1024, Seed};
use zeroize::{Zeroize as _, Zeroizing};

use crate::keys::key_errors::KeyUseError;
use crate::keys::prepared::Encapsulated;
use crate::primitives::secret::{SecretBytes, on_wiped_stack};

/// Length of a seed in bytes.
pub(crate) const SEED_LEN: usize = 64;

/// Evaluates `$body` with `$set` as the type of the parameter set of `$spec`. `ml-kem` keeps the
/// trait private that a generic function would need.
macro_rules! with_parameters {
    ($spec:expr, $set:ident => $body:expr) => {
        match $spec {
            KeySpec::MlKem512 => {
                type $set = MlKem512;
                $body
            }
            KeySpec::MlKem768 => {
                type $set = MlKem768;
                $body
            }
            KeySpec::MlKem1024 => {
                type $set = MlKem1024;
                $body
            }
            _ => None,
        }
    };
}

/// Returns the private key as PKCS#8, in the form that contains the seed (RFC 9935).
pub(crate) fn private_der(spec: KeySpec, seed: &[u8]) -> Option<SecretBytes> {
    with_seed(seed, |seed| {
        let der = with_parameters!(spec, Set => {
            DecapsulationKey::<Set>::from_seed(*seed).to_pkcs8_der().ok()
        })?;
        Some(SecretBytes::copy_from(der.as_bytes()))
    })
}

/// Returns the `SubjectPublicKeyInfo` (RFC 9935) of the private key `seed`.
pub(crate) fn public_der(spec: KeySpec, seed: &[u8]) -> Option<Vec<u8>> {
    with_seed(seed, |seed| {
        let der = with_parameters!(spec, Set => {
            DecapsulationKey::<Set>::from_seed(*seed).encapsulation_key().to_public_key_der().ok()
        })?;
        Some(der.into_vec())
    })
}

/// Calls `work` with a copy of `seed`, and then wipes the copy and the stack.
fn with_seed<T>(seed: &[u8], work: impl FnOnce(&Seed) -> Option<T>) -> Option<T> {
    on_wiped_stack::<KEM_STACK, _>(|| {
        let mut seed = Seed::try_from(seed).ok()?;
        let result = work(&seed);
        seed.zeroize();
        result
    })
}

/// A private key for decapsulation.
pub(crate) struct Decapsulator(kem::DecapsulationKey);

impl Decapsulator {
    #[allow(deprecated)] // see the import
    pub(crate) fn new(spec: KeySpec, seed: &[u8]) -> Option<Self> {
        let algorithm = algorithm(spec)?;
        with_seed(seed, |seed| {
            with_parameters!(spec, Set => {
                let key = DecapsulationKey::<Set>::from_seed(*seed);
                let expanded = Zeroizing::new(key.to_expanded_bytes());
                kem::DecapsulationKey::new(algorithm, &expanded).ok().map(Self)
            })
        })
    }

    /// Returns the shared secret of 32 bytes. Fails only if the length of the ciphertext is wrong.
    pub(crate) fn decapsulate(&self, ciphertext: &[u8]) -> Result<SecretBytes, KeyUseError> {
        let shared = self.0.decapsulate(ciphertext.into());
        Ok(SecretBytes::copy_from(shared.or(Err(KeyUseError::InvalidCiphertext))?.as_ref()))
    }
}

/// A public key for encapsulation.
pub(crate) struct Public(kem::EncapsulationKey);

impl Public {
    pub(crate) fn new(spec: KeySpec, der: &[u8]) -> Option<Self> {
        let algorithm = algorithm(spec)?;
        with_parameters!(spec, Set => {
            let checked = EncapsulationKey::<Set>::from_public_key_der(der).ok()?;
            kem::EncapsulationKey::new(algorithm, &checked.to_bytes()).ok().map(Self)
        })
    }

    pub(crate) fn encapsulate(&self) -> Result<Encapsulated, KeyUseError> {
        let (ciphertext, shared) = self.0.encapsulate().or(Err(KeyUseError::Engine))?;
        let shared_secret = SecretBytes::copy_from(shared.as_ref());
        Ok(Encapsulated { ciphertext: ciphertext.as_ref().to_vec(), shared_secret })
    }
}

const fn algorithm(spec: KeySpec) -> Option<&'static kem::Algorithm> {
    match spec {
        KeySpec::MlKem512 => Some(&kem::ML_KEM_512),
        KeySpec::MlKem768 => Some(&kem::ML_KEM_768),
        KeySpec::MlKem1024 => Some(&kem::ML_KEM_1024),
        _ => None,
    }
}

/// Stack bytes that `ml-kem` uses in unoptimised builds.
const KEM_STACK: usize = 128 * 1024;
