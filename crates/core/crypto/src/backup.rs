//! Keys of backups. Each backup has a random content key, which is sealed to the public half of a
//! recovery key with the algorithms of [`crate::transport`].
//!
//! Everybody who has the public half can encrypt. A tag under the root key therefore proves that a
//! node of the Region has written the backup.

use sha2::{Digest, Sha256};

use crate::keys::material::secret_of;
use crate::primitives::aead::{AeadKey, KEY_LEN, NONCE_LEN, NotAuthentic, TAG_LEN};
use crate::primitives::labels;
use crate::primitives::mac::MacKey;
use crate::primitives::secret::{AEAD_STACK, on_wiped_stack};
use crate::{
    RandomError, RootKey, SealedEnvelope, Secret, SecretBytes, TransportError, TransportKeyPair,
    TransportPublicKey,
};

/// Returns a short text that identifies a recovery key.
#[must_use]
pub fn fingerprint(key: &TransportPublicKey) -> String {
    let hash = Sha256::digest(key.as_bytes());
    format!("{:032x}", u128::from_be_bytes(std::array::from_fn(|index| hash[index])))
}

/// The private key that opens backups. It is never on a node.
#[derive(Debug)]
pub struct RecoveryKey(pub(crate) TransportKeyPair);

impl RecoveryKey {
    /// Generates a key.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, RandomError> {
        TransportKeyPair::generate().map(Self)
    }

    /// The inverse of [`Self::expose`]; `None` if the length is wrong.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        secret_of(bytes).map(TransportKeyPair::from_seed).map(Self)
    }

    /// Returns the secret bytes, for the file of the key.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        self.0.seed().expose()
    }

    /// Returns the public half.
    #[must_use]
    pub const fn public(&self) -> &TransportPublicKey {
        self.0.public()
    }

    /// Opens the result of [`ContentKey::generate`].
    ///
    /// # Errors
    /// If it was sealed to another key or for another header.
    pub fn open(
        &self,
        sealed: &SealedEnvelope,
        header: &[u8],
    ) -> Result<(ContentKey, Option<RootKey>), NotAuthentic> {
        let keys = self.0.open_bound(sealed, &binding(header)).map_err(|_| NotAuthentic)?;
        let (content, root) = keys.expose().split_at_checked(KEY_LEN).ok_or(NotAuthentic)?;
        let key = secret_of(content).ok_or(NotAuthentic)?;
        Ok((ContentKey { key, chunks: 0 }, secret_of(root).map(RootKey::from_seal)))
    }
}

/// Encrypts or decrypts the chunks of one backup, in their order.
#[derive(Debug)]
pub struct ContentKey {
    key: Secret<KEY_LEN>,
    chunks: u64,
}

impl ContentKey {
    /// Generates a key, and seals it to `recipient`, together with `root_key` if there is one.
    ///
    /// # Errors
    /// If the recipient is unusable, or the random number generator fails.
    pub fn generate(
        recipient: &TransportPublicKey,
        header: &[u8],
        root_key: Option<&RootKey>,
    ) -> Result<(Self, SealedEnvelope), TransportError> {
        let key = Secret::<KEY_LEN>::random().map_err(TransportError::Random)?;
        let root: &[u8] = root_key.map_or(&[], |root| root.expose_to_seal().expose());
        let keys = SecretBytes::init(KEY_LEN + root.len(), |keys| {
            keys[..KEY_LEN].copy_from_slice(key.expose());
            keys[KEY_LEN..].copy_from_slice(root);
        });
        Ok((Self { key, chunks: 0 }, recipient.seal_bound(&binding(header), &keys)?))
    }

    /// Encrypts the next chunk.
    pub fn seal(&mut self, chunk: &[u8]) -> Vec<u8> {
        let nonce = self.next_nonce();
        on_wiped_stack::<AEAD_STACK, _>(|| AeadKey::new(self.key.expose()).seal(&nonce, &[], chunk))
    }

    /// Decrypts the next chunk. Secrets in it are still sealed, so it needs no locked memory.
    ///
    /// # Errors
    /// If the chunk was changed or moved.
    pub fn open(&mut self, mut chunk: Vec<u8>) -> Result<Vec<u8>, NotAuthentic> {
        let nonce = self.next_nonce();
        let (body, tag) = chunk.split_last_chunk_mut::<TAG_LEN>().ok_or(NotAuthentic)?;
        let open = || AeadKey::new(self.key.expose()).open_in_place(&nonce, &[], body, tag);
        on_wiped_stack::<AEAD_STACK, _>(open)?;
        chunk.truncate(chunk.len() - TAG_LEN);
        Ok(chunk)
    }

    fn next_nonce(&mut self) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        nonce[4..].copy_from_slice(&self.chunks.to_be_bytes());
        self.chunks += 1;
        nonce
    }
}

impl RootKey {
    /// Returns the key for the tags of backups.
    #[must_use]
    pub fn backup_tag_key(&self) -> MacKey {
        MacKey::new(self.derive(labels::BACKUP_AUTHENTICATION).as_slice())
    }
}

fn binding(header: &[u8]) -> Vec<u8> {
    [labels::BACKUP_KEYS, header].concat()
}
