//! Root keys sealed by the random key of a slot: a nonce, then AES-256-GCM. Holders of shares, an
//! HSM or another KMS protect the key of the slot, and never see the root key.

use crate::keys::material::secret_of;
use crate::primitives::aead::{AeadKey, KEY_LEN, NONCE_LEN, NotAuthentic};
use crate::primitives::secret::{AEAD_STACK, on_wiped_stack};
use crate::primitives::{labels, random};
use crate::{RandomError, RootKey, Secret};

/// The key of a slot.
pub type SlotKey = Secret<KEY_LEN>;

impl RootKey {
    /// Seals the root key with a new key, and returns both.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal_for_slot(&self) -> Result<(SlotKey, Vec<u8>), RandomError> {
        let key = SlotKey::random()?;
        let nonce: [u8; NONCE_LEN] = random::random_bytes()?;
        let root = self.expose_to_seal().expose();
        let seal = || AeadKey::new(key.expose()).seal(&nonce, labels::SEAL_SLOT, root);
        let sealed = [nonce.as_slice(), &on_wiped_stack::<AEAD_STACK, _>(seal)].concat();
        Ok((key, sealed))
    }

    /// Opens the result of [`RootKey::seal_for_slot`].
    ///
    /// # Errors
    /// If the key is wrong, or the bytes are damaged.
    pub fn open_slot(key: &[u8], sealed: &[u8]) -> Result<Self, NotAuthentic> {
        let key = key.try_into().map_err(|_| NotAuthentic)?;
        let (nonce, ciphertext) = sealed.split_first_chunk().ok_or(NotAuthentic)?;
        let open = || AeadKey::new(key).open(nonce, labels::SEAL_SLOT, ciphertext);
        let opened = on_wiped_stack::<AEAD_STACK, _>(open)?;
        secret_of(opened.expose()).map(Self::from_seal).ok_or(NotAuthentic)
    }
}
