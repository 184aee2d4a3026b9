//! All secrets of a Region as plaintext, so that a test can search files for them.
//!
//! Decrypts the stored secrets with its own implementation of the documented formats, because the
//! types of `crypto` never expose a domain key.

use meridian_crypto::aead::AeadKey;
use meridian_crypto::mac::MacKey;
use meridian_crypto::{SealedSecret, SecretBytes, WrappedDomainKey, kdf};
use meridian_model::{AccountId, Region, UniqueId};
use meridian_state::records::identities::AccessKeyRecord;
use meridian_state::records::rows::Row;
use meridian_state::{IdentityRow, MaterialRecord, RegionState};
use meridian_storage::vault::FileSeal;

use crate::cluster::Cluster;
use crate::data_files::Pattern;

/// The root key, the domain keys, the key material and the secrets of identities of one Region.
pub struct PlaintextSecrets {
    region: Region,
    root_key: Vec<u8>,
    domain_keys: Vec<SecretBytes>,
    materials: Vec<SecretBytes>,
    identity_secrets: Vec<SecretBytes>,
}

impl PlaintextSecrets {
    /// Decrypts all secrets in `state` with the root key of its Region.
    ///
    /// # Panics
    /// If a secret cannot be decrypted.
    #[must_use]
    pub fn open(cluster: &Cluster, state: &RegionState) -> Self {
        let region = state.region().clone();
        let opened = FileSeal::at(cluster.root_key_file(&region)).open().expect("the seal opens");
        let root_key = opened.expose_to_seal().expose().to_vec();
        let mut domain_keys = Vec::new();
        let mut materials = Vec::new();
        let mut identity_secrets = Vec::new();
        let opened_by = |sealed: &SealedSecret| {
            let wrapped =
                state.domain_key(sealed.domain_key_id).expect("a secret has a domain key");
            domain_key(&root_key, &region, wrapped)
        };
        for (id, value) in state.rows() {
            match Row::decode(&id, &value).expect("a row of this build") {
                Row::DomainKey(wrapped) => {
                    domain_keys.push(domain_key(&root_key, &region, &wrapped));
                }
                Row::Material(row) => {
                    let account = state.key(row.key_id).expect("material has a key").account;
                    let wrapped = state
                        .domain_key(row.sealed.domain_key_id)
                        .expect("material has a domain key");
                    materials.push(material(
                        &domain_key(&root_key, &region, wrapped),
                        account,
                        &row,
                    ));
                }
                Row::Identity(IdentityRow::AccessKey(row)) => {
                    let place = access_key_binding(&row);
                    identity_secrets.push(identity_secret(
                        &opened_by(&row.sealed),
                        &place,
                        &row.sealed,
                    ));
                }
                Row::Identity(IdentityRow::SessionKey(row)) => {
                    let place: [&[u8]; 2] = [b"session key", &row.id.0];
                    identity_secrets.push(identity_secret(
                        &opened_by(&row.sealed),
                        &place.map(<[u8]>::to_vec),
                        &row.sealed,
                    ));
                }
                _ => {}
            }
        }
        Self { region, root_key, domain_keys, materials, identity_secrets }
    }

    /// Returns the number of domain keys and the number of versions of key material.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.domain_keys.len(), self.materials.len())
    }

    /// Returns the number of secrets of identities.
    #[must_use]
    pub fn identity_count(&self) -> usize {
        self.identity_secrets.len()
    }

    /// Returns search patterns for all secrets, in every encoding in which they could appear in a
    /// file.
    #[must_use]
    pub fn patterns(&self) -> Vec<Pattern> {
        let region = &self.region;
        let mut patterns =
            Pattern::in_every_encoding(&format!("root key of {region}"), &self.root_key);
        for (number, key) in self.domain_keys.iter().enumerate() {
            patterns.extend(Pattern::in_every_encoding(
                &format!("domain key {number} of {region}"),
                key.expose(),
            ));
        }
        for (number, material) in self.materials.iter().enumerate() {
            patterns.extend(Pattern::in_every_encoding(
                &format!("material {number} of {region}"),
                material.expose(),
            ));
        }
        for (number, secret) in self.identity_secrets.iter().enumerate() {
            patterns.extend(Pattern::in_every_encoding(
                &format!("identity secret {number} of {region}"),
                secret.expose(),
            ));
        }
        patterns
    }
}

fn domain_key(root_key: &[u8], region: &Region, wrapped: &WrappedDomainKey) -> SecretBytes {
    let wrapping =
        AeadKey::new(&kdf::derive(&MacKey::new(root_key), b"meridian domain key wrapping v1", &[]));
    let made_at = wrapped.created_at.as_millis().to_be_bytes();
    let bound = fields(&[
        b"meridian wrapped domain key v1",
        region.as_str().as_bytes(),
        &wrapped.id.0,
        &made_at,
    ]);
    wrapping
        .open(&wrapped.nonce, &bound, &wrapped.ciphertext)
        .expect("the root key opens its domain keys")
}

/// Returns the bytes of the key material, without the first byte, which is the type of the
/// material.
fn material(domain_key: &SecretBytes, account: AccountId, row: &MaterialRecord) -> SecretBytes {
    let key = AeadKey::new(domain_key.expose().try_into().expect("a domain key of 256 bits"));
    let bound = fields(&[
        b"meridian sealed key material v1",
        account.to_string().as_bytes(),
        &row.key_id.to_bytes(),
        row.material_id.as_bytes(),
        &row.sealed.domain_key_id.0,
    ]);
    let opened = key
        .open(&row.sealed.nonce, &bound, &row.sealed.ciphertext)
        .expect("the domain key opens its secrets");
    SecretBytes::copy_from(&opened.expose()[1..])
}

fn access_key_binding(row: &AccessKeyRecord) -> Vec<Vec<u8>> {
    let user = row.user.as_ref().map_or("", UniqueId::as_str);
    ["access key", &row.account.to_string(), user, row.id.as_str()]
        .map(|text| text.as_bytes().to_vec())
        .into()
}

fn identity_secret(
    domain_key: &SecretBytes,
    place: &[Vec<u8>],
    sealed: &SealedSecret,
) -> SecretBytes {
    let key = AeadKey::new(domain_key.expose().try_into().expect("a domain key of 256 bits"));
    let mut bound: Vec<&[u8]> = vec![b"meridian sealed identity secret v1"];
    bound.extend(place.iter().map(Vec::as_slice));
    bound.push(&sealed.domain_key_id.0);
    key.open(&sealed.nonce, &fields(&bound), &sealed.ciphertext)
        .expect("the domain key opens its secrets")
}

/// Concatenates `fields`, each preceded by its length in 4 bytes.
fn fields(fields: &[&[u8]]) -> Vec<u8> {
    let prefixed = |field: &&[u8]| {
        let len = u32::try_from(field.len()).expect("a short field");
        [&len.to_be_bytes(), *field].concat()
    };
    fields.iter().flat_map(prefixed).collect()
}
