//! The operating system's random number generator, the source of all random numbers that this crate
//! requests itself.
//!
//! It blocks until the system has gathered entropy after boot. There is no fallback to another
//! source.

use meridian_model::{GrantId, KeyId, KeyMaterialId};
use p256::elliptic_curve::rand_core::{TryCryptoRng, TryRng};

/// The operating system's random number generator failed, so no value was generated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the operating system's random number generator failed")]
pub struct RandomError(#[source] getrandom::Error);

/// Fills `bytes` with random bytes.
///
/// # Errors
/// If the random number generator fails. `bytes` may then be partly filled.
#[allow(clippy::disallowed_methods)] // the only permitted call
pub fn fill(bytes: &mut [u8]) -> Result<(), RandomError> {
    getrandom::fill(bytes).map_err(RandomError)
}

/// Returns `N` random bytes for salts, nonces and ids. For keys, use
/// [`Secret::random`](crate::Secret::random).
///
/// # Errors
/// If the random number generator fails.
pub fn random_bytes<const N: usize>() -> Result<[u8; N], RandomError> {
    let mut bytes = [0; N];
    fill(&mut bytes)?;
    Ok(bytes)
}

/// Returns a new key ID of a single-Region key.
///
/// # Errors
/// If the random number generator fails.
pub fn single_region_key_id() -> Result<KeyId, RandomError> {
    random_bytes().map(KeyId::single_region)
}

/// Returns a new key ID of a multi-Region key.
///
/// # Errors
/// If the random number generator fails.
pub fn multi_region_key_id() -> Result<KeyId, RandomError> {
    random_bytes().map(KeyId::multi_region)
}

/// Returns a new key material ID.
///
/// The id is random and not derived from the material, because it is public: ciphertexts and audit
/// records contain it. With a derived id, a reader could test guesses of the material, and see that
/// two keys have the same material.
///
/// # Errors
/// If the random number generator fails.
pub fn key_material_id() -> Result<KeyMaterialId, RandomError> {
    random_bytes().map(KeyMaterialId::from_bytes)
}

/// Returns a new grant ID.
///
/// # Errors
/// If the random number generator fails.
pub fn grant_id() -> Result<GrantId, RandomError> {
    random_bytes().map(GrantId::from_bytes)
}

/// The same generator, for libraries that request random numbers themselves.
pub(crate) struct SystemGenerator;

impl TryRng for SystemGenerator {
    type Error = RandomError;

    fn try_next_u32(&mut self) -> Result<u32, RandomError> {
        random_bytes().map(u32::from_le_bytes)
    }

    fn try_next_u64(&mut self) -> Result<u64, RandomError> {
        random_bytes().map(u64::from_le_bytes)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), RandomError> {
        fill(bytes)
    }
}

impl TryCryptoRng for SystemGenerator {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_values_differ() {
        assert_ne!(random_bytes::<16>(), random_bytes::<16>());
        assert_ne!(key_material_id(), key_material_id());
        assert!(multi_region_key_id().expect("random").is_multi_region());
        assert!(!single_region_key_id().expect("random").is_multi_region());
    }
}
