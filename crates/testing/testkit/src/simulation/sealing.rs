//! Key material that is sealed by a domain key, and ciphertexts. Both use the real cryptography.
//!
//! Left out: the transport keys of links, which `replication` tests, so that material is in
//! plaintext on its way between two Regions; and the root key, which never changes here.

use std::collections::BTreeMap;

use meridian_crypto::{DomainKey, KeyMaterial, MaterialBinding, MaterialCipher, Secret};
use meridian_model::{AccountId, KeyId, KeyMaterialId};
use meridian_state::RegionState;
use meridian_state::records::command::NewMaterial;

use crate::Seed;

/// The plaintext of one version of key material.
pub(crate) type Material = [u8; 32];

/// Seals and opens key material with the domain key of one Region.
pub(crate) struct MaterialSealer {
    account: AccountId,
    domain_key: DomainKey,
}

impl MaterialSealer {
    pub(crate) fn new(account: AccountId) -> Self {
        Self {
            account,
            domain_key: DomainKey::generate().expect("the operating system provides random bytes"),
        }
    }

    /// Returns new sealed key material. Its ID and bytes follow from `seed`.
    pub(crate) fn generate(&self, key_id: KeyId, seed: &mut Seed) -> NewMaterial {
        let id = KeyMaterialId::from_bytes(random_bytes(seed));
        let bytes = random_bytes(seed);
        self.seal(key_id, id, bytes)
    }

    pub(crate) fn seal(
        &self,
        key_id: KeyId,
        id: KeyMaterialId,
        mut bytes: Material,
    ) -> NewMaterial {
        let material = KeyMaterial::Symmetric(Secret::take(&mut bytes));
        let sealed = self
            .domain_key
            .seal(&material, &self.binding(key_id, id))
            .expect("the operating system provides random bytes");
        NewMaterial { id, sealed }
    }

    /// Returns the plaintext of a version in `state`; `None` if the version is not there.
    ///
    /// # Panics
    /// If this Region did not seal the material for this key and version.
    pub(crate) fn open(
        &self,
        state: &RegionState,
        key_id: KeyId,
        id: KeyMaterialId,
    ) -> Option<Material> {
        let row = state.material(key_id, id)?;
        match self.domain_key.open(&row.sealed, &self.binding(key_id, id)) {
            Ok(KeyMaterial::Symmetric(bytes)) => Some(*bytes.expose()),
            other => {
                panic!("cannot open the material of {key_id} in {}: {other:?}", state.region())
            }
        }
    }

    const fn binding(&self, key_id: KeyId, material_id: KeyMaterialId) -> MaterialBinding {
        MaterialBinding { account: self.account, key_id, material_id }
    }
}

/// A real ciphertext that a user keeps, and its plaintext.
pub(crate) struct KeptCiphertext {
    pub(crate) key_id: KeyId,
    pub(crate) material_id: KeyMaterialId,
    plaintext: [u8; 8],
    blob: Vec<u8>,
}

impl KeptCiphertext {
    pub(crate) fn encrypt(
        key_id: KeyId,
        material_id: KeyMaterialId,
        material: Material,
        text: u64,
    ) -> Self {
        let plaintext = text.to_be_bytes();
        let blob = cipher(key_id, material_id, material)
            .encrypt(&BTreeMap::new(), &plaintext)
            .expect("the text is short, and the operating system provides random bytes");
        Self { key_id, material_id, plaintext, blob }
    }

    /// Returns whether `material` decrypts the ciphertext to the original plaintext.
    pub(crate) fn opens_with(&self, material: Material) -> bool {
        let opened =
            cipher(self.key_id, self.material_id, material).decrypt(&self.blob, &BTreeMap::new());
        opened.is_ok_and(|opened| opened.expose() == self.plaintext)
    }
}

fn cipher(key_id: KeyId, material_id: KeyMaterialId, mut material: Material) -> MaterialCipher {
    MaterialCipher::new(&Secret::take(&mut material), key_id, material_id)
}

/// Returns the next 32 bytes of `seed`.
pub(crate) fn random_bytes(seed: &mut Seed) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.chunks_exact_mut(8).for_each(|chunk| chunk.copy_from_slice(&seed.draw().to_be_bytes()));
    bytes
}
