//! The key hierarchy: the root key wraps domain keys, and domain keys seal key material.
//!
//! The root key is never written to the Raft log. [`WrappedDomainKey`] and [`SealedMaterial`] are,
//! and they are part of snapshots and backups. `storage` keeps the root key, and `service` decides
//! when domain keys are rotated.
//!
//! Always true: a wrapped or sealed key can be opened only with the binding it was sealed with. The
//! associated data contains the Region and the domain key, or the account, KMS key, key material
//! and domain key, so a sealed key cannot replace another one.

use meridian_model::{AccountId, KeyId, KeyMaterialId, Region, Timestamp};
use zeroize::Zeroizing;

use crate::keys::material::KeyMaterial;
pub use crate::keys::sealed::UnsealError;
use crate::keys::sealed::{DomainKeyId, SealedMaterial, WrappedDomainKey};
use crate::primitives::aead::{AeadKey, KEY_LEN, NONCE_LEN, NotAuthentic};
use crate::primitives::canonical::CanonicalEncoder;
use crate::primitives::mac::MacKey;
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::{AEAD_STACK, Secret, SecretBytes, on_wiped_stack};
use crate::primitives::{kdf, labels};
use crate::tokens::grant_token::GrantTokenKey;

/// The key of a Region that wraps the Region's domain keys. It is kept outside of Raft.
#[derive(Debug)]
pub struct RootKey(Secret<KEY_LEN>);

impl RootKey {
    /// Generates a new root key.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, RandomError> {
        Secret::random().map(Self)
    }

    /// Restores a root key from the bytes that a seal has stored.
    #[must_use]
    pub const fn from_seal(bytes: Secret<KEY_LEN>) -> Self {
        Self(bytes)
    }

    /// Returns the bytes that a seal stores. They give access to all keys of the Region.
    #[must_use]
    pub const fn expose_to_seal(&self) -> &Secret<KEY_LEN> {
        &self.0
    }

    /// Returns a value that identifies this root key but reveals nothing about it. A seal stores it
    /// with the key to detect damage, and nodes compare it to detect that they have different root
    /// keys.
    #[must_use]
    pub fn check_value(&self) -> [u8; 32] {
        *kdf::derive(&MacKey::new(self.0.expose()), labels::ROOT_KEY_CHECK, &[])
    }

    /// Returns the start of [`Self::check_value`] as text, for operators.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let value = self.check_value();
        format!("{:032x}", u128::from_be_bytes(std::array::from_fn(|index| value[index])))
    }

    /// Returns the key that authenticates the grant tokens of `region`. It is the same on all
    /// nodes.
    #[must_use]
    pub fn grant_token_key(&self, region: &Region) -> GrantTokenKey {
        let root = MacKey::new(self.0.expose());
        GrantTokenKey::new(&kdf::derive(&root, labels::GRANT_TOKEN_KEY, region.as_str().as_bytes()))
    }

    /// Wraps `key` for the Raft log of `region`.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn wrap(
        &self,
        key: &DomainKey,
        region: &Region,
        created_at: Timestamp,
    ) -> Result<WrappedDomainKey, RandomError> {
        let nonce = random::random_bytes()?;
        let associated_data = domain_key_binding(key.id, region, created_at);
        let seal = || self.wrapping_key().seal(&nonce, &associated_data, key.key.expose());
        let ciphertext = on_wiped_stack::<AEAD_STACK, _>(seal);
        Ok(WrappedDomainKey { id: key.id, created_at, nonce, ciphertext })
    }

    /// Opens a domain key that [`RootKey::wrap`] wrapped for the same Region.
    ///
    /// # Errors
    /// [`UnsealError::NotAuthentic`] if any part of `wrapped` was changed, or if another root key
    /// or Region wrapped it.
    pub fn unwrap(
        &self,
        wrapped: &WrappedDomainKey,
        region: &Region,
    ) -> Result<DomainKey, UnsealError> {
        let associated_data = domain_key_binding(wrapped.id, region, wrapped.created_at);
        let open =
            || self.wrapping_key().open(&wrapped.nonce, &associated_data, &wrapped.ciphertext);
        let opened = on_wiped_stack::<AEAD_STACK, _>(open)?;
        let bytes: &[u8; KEY_LEN] =
            opened.expose().try_into().map_err(|_| UnsealError::NotAuthentic)?;
        Ok(DomainKey { id: wrapped.id, key: Secret::init(|key| key.copy_from_slice(bytes)) })
    }

    /// The root key does not encrypt anything directly. Each purpose has its own derived key.
    fn wrapping_key(&self) -> AeadKey {
        AeadKey::new(&self.derive(labels::DOMAIN_KEY_WRAPPING))
    }

    /// Derives the key for the purpose `label`.
    pub(crate) fn derive(&self, label: &'static [u8]) -> Zeroizing<[u8; KEY_LEN]> {
        kdf::derive(&MacKey::new(self.0.expose()), label, &[])
    }
}

/// A key of a Region that seals key material.
///
/// Nonces are random, so one domain key may seal at most 2^32 times. A new domain key every day
/// keeps the number far below this limit.
#[derive(Debug)]
pub struct DomainKey {
    id: DomainKeyId,
    key: Secret<KEY_LEN>,
}

impl DomainKey {
    /// Generates a new domain key with a random id.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, RandomError> {
        Ok(Self { id: DomainKeyId(random::random_bytes()?), key: Secret::random()? })
    }

    /// The id that is stored with everything that this key seals.
    #[must_use]
    pub const fn id(&self) -> DomainKeyId {
        self.id
    }

    /// Seals `material` with `binding`.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal(
        &self,
        material: &KeyMaterial,
        binding: &MaterialBinding,
    ) -> Result<SealedMaterial, RandomError> {
        let (nonce, ciphertext) =
            self.seal_bytes(&binding.associated_data(self.id), &material.encode())?;
        Ok(SealedMaterial { domain_key_id: self.id, nonce, ciphertext })
    }

    /// Opens key material that [`DomainKey::seal`] sealed with the same binding.
    ///
    /// # Errors
    /// If another domain key sealed it, if any part of it or of `binding` differs, or if its kind
    /// is unknown.
    pub fn open(
        &self,
        sealed: &SealedMaterial,
        binding: &MaterialBinding,
    ) -> Result<KeyMaterial, UnsealError> {
        if sealed.domain_key_id != self.id {
            return Err(UnsealError::OtherDomainKey {
                sealed_by: sealed.domain_key_id,
                opened_by: self.id,
            });
        }
        KeyMaterial::decode(&self.open_bytes(
            &binding.associated_data(self.id),
            &sealed.nonce,
            &sealed.ciphertext,
        )?)
    }

    /// Seals `plaintext`. `associated_data` must begin with the label of the kind of secret.
    pub(crate) fn seal_bytes(
        &self,
        associated_data: &[u8],
        plaintext: &SecretBytes,
    ) -> Result<([u8; NONCE_LEN], Vec<u8>), RandomError> {
        let nonce = random::random_bytes()?;
        let seal =
            || AeadKey::new(self.key.expose()).seal(&nonce, associated_data, plaintext.expose());
        let ciphertext = on_wiped_stack::<AEAD_STACK, _>(seal);
        Ok((nonce, ciphertext))
    }

    /// The inverse of [`DomainKey::seal_bytes`].
    pub(crate) fn open_bytes(
        &self,
        associated_data: &[u8],
        nonce: &[u8; NONCE_LEN],
        ciphertext: &[u8],
    ) -> Result<SecretBytes, NotAuthentic> {
        on_wiped_stack::<AEAD_STACK, _>(|| {
            AeadKey::new(self.key.expose()).open(nonce, associated_data, ciphertext)
        })
    }
}

/// The KMS key and the key material that sealed bytes belong to. All fields are authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaterialBinding {
    /// Account that owns the KMS key.
    pub account: AccountId,
    /// The KMS key.
    pub key_id: KeyId,
    /// The id of the key material.
    pub material_id: KeyMaterialId,
}

impl MaterialBinding {
    fn associated_data(&self, domain_key_id: DomainKeyId) -> Vec<u8> {
        CanonicalEncoder::with_label(labels::SEALED_MATERIAL)
            .field(self.account.to_string().as_bytes())
            .field(&self.key_id.to_bytes())
            .field(self.material_id.as_bytes())
            .field(&domain_key_id.0)
            .finish()
    }
}

fn domain_key_binding(id: DomainKeyId, region: &Region, created_at: Timestamp) -> Vec<u8> {
    CanonicalEncoder::with_label(labels::WRAPPED_DOMAIN_KEY)
        .field(region.as_str().as_bytes())
        .field(&id.0)
        .field(&created_at.as_millis().to_be_bytes())
        .finish()
}
