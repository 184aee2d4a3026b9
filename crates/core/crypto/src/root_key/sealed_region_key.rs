//! The private key of a Region's identity, sealed by the root key of the Region for storage in a
//! file.
//!
//! | offset | bytes | format version 1 |
//! |---|---|---|
//! | 0 | 8 | `MRD-RKEY` |
//! | 8 | 1 | format version, 1 |
//! | 9 | 12 | nonce |
//! | 21 | n + 16 | encrypted key (PKCS#8 in PEM) and tag; the associated data is a label and the Region |

use meridian_model::Region;

use crate::primitives::aead::{AeadKey, NONCE_LEN};
use crate::primitives::labels;
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::{AEAD_STACK, SecretBytes, on_wiped_stack};
use crate::root_key::hierarchy::{RootKey, UnsealError};

impl RootKey {
    /// Seals `pem`, the private key of the identity of `region`.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal_region_key(
        &self,
        region: &Region,
        pem: &SecretBytes,
    ) -> Result<Vec<u8>, RandomError> {
        let nonce: [u8; NONCE_LEN] = random::random_bytes()?;
        let seal = || self.sealing_key().seal(&nonce, &binding(region), pem.expose());
        let ciphertext = on_wiped_stack::<AEAD_STACK, _>(seal);
        Ok([MAGIC.as_slice(), &[FORMAT_VERSION], &nonce, &ciphertext].concat())
    }

    /// Opens what [`RootKey::seal_region_key`] sealed for the same Region.
    ///
    /// # Errors
    /// [`UnsealError::NotAuthentic`] if it is damaged, or another root key or Region sealed it.
    pub fn open_region_key(
        &self,
        region: &Region,
        sealed: &[u8],
    ) -> Result<SecretBytes, UnsealError> {
        let body = sealed.strip_prefix(MAGIC).and_then(|rest| rest.strip_prefix(&[FORMAT_VERSION]));
        let parts = body.and_then(|body| body.split_first_chunk::<NONCE_LEN>());
        let (nonce, ciphertext) = parts.ok_or(UnsealError::NotAuthentic)?;
        let open = || self.sealing_key().open(nonce, &binding(region), ciphertext);
        Ok(on_wiped_stack::<AEAD_STACK, _>(open)?)
    }

    fn sealing_key(&self) -> AeadKey {
        AeadKey::new(&self.derive(labels::REGION_KEY_SEALING))
    }
}

/// True if the stored bytes of a private key are sealed by a root key.
#[must_use]
pub fn is_sealed_region_key(stored: &[u8]) -> bool {
    stored.starts_with(MAGIC)
}

fn binding(region: &Region) -> Vec<u8> {
    [labels::SEALED_REGION_KEY, region.as_str().as_bytes()].concat()
}

const MAGIC: &[u8; 8] = b"MRD-RKEY";
const FORMAT_VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::secret::Secret;

    fn root_key(byte: u8) -> RootKey {
        RootKey::from_seal(Secret::init(|key| key.fill(byte)))
    }

    #[test]
    fn only_the_root_key_of_the_region_opens() {
        let here: Region = "us-east-1".parse().expect("valid");
        let there: Region = "eu-west-1".parse().expect("valid");
        let pem = SecretBytes::copy_from(b"-----BEGIN PRIVATE KEY-----");
        let sealed = root_key(1).seal_region_key(&here, &pem).expect("random");
        assert!(is_sealed_region_key(&sealed) && !is_sealed_region_key(pem.expose()));
        let opened = root_key(1).open_region_key(&here, &sealed).expect("the same");
        assert_eq!(opened.expose(), pem.expose());
        assert!(root_key(2).open_region_key(&here, &sealed).is_err());
        assert!(root_key(1).open_region_key(&there, &sealed).is_err());
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert!(root_key(1).open_region_key(&here, &damaged).is_err(), "byte {at}");
            assert!(root_key(1).open_region_key(&here, &sealed[..at]).is_err(), "{at} bytes");
        }
    }

    /// Sealed by version 1 of the format. Every later version must be able to open it.
    #[test]
    fn format_1_stays_readable() {
        let sealed = hex::decode(SEALED).expect("hex");
        let opened = root_key(1).open_region_key(&"us-east-1".parse().expect("valid"), &sealed);
        assert_eq!(opened.expect("readable").expose(), b"a region's key");
    }

    const SEALED: &str = "\
        4d52442d524b45590149e834d1f45416e06c9f8500f479f16a704289436a8d066de6dbf5\
        f7c2b05d615c9543da4eec96925ae3";
}
