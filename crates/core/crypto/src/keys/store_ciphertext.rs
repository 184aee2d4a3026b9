//! The ciphertext blob of keys in custom key stores. It contains a blob of
//! [`crate::keys::ciphertext`], which the key store has encrypted a second time.
//!
//! | bytes | format version 2 |
//! |---|---|
//! | 3 | `MRD` |
//! | 1 | format version, 2 |
//! | 1 | algorithm, 1 = AES-256-GCM |
//! | 17 | key ID |
//! | 1 + n, three times | iv, metadata and tag of the key store, each after its length |
//! | the rest | the encrypted inner blob |

use std::collections::BTreeMap;

use meridian_model::KeyId;
use meridian_model::key_stores::Encrypted;
use sha2::{Digest, Sha256};

use crate::keys::ciphertext::{CiphertextHeader, OVERHEAD};
use crate::primitives::canonical::{self, CanonicalEncoder};
use crate::primitives::labels;

/// The longest text that every XKS proxy must accept.
pub const INNER_LEN_MAX: usize = 4_300;

const PREFIX: &[u8] = b"MRD\x02\x01";

/// The parts of a blob. They are not authenticated before both layers are decrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreCiphertext {
    /// The KMS key.
    pub key_id: KeyId,
    /// The well-formed result of the key store.
    pub encrypted: Encrypted,
}

impl StoreCiphertext {
    /// Returns the parts of `blob`; `None` if it does not have this format.
    #[must_use]
    pub fn parse(blob: &[u8]) -> Option<Self> {
        let (key_id, mut rest) = blob.strip_prefix(PREFIX)?.split_first_chunk()?;
        let mut field = || {
            let (len, after) = rest.split_first()?;
            rest = after;
            rest.split_off(..usize::from(*len)).map(<[u8]>::to_vec)
        };
        let (iv, metadata, tag) = (field()?, field()?, field()?);
        let encrypted = Encrypted { iv, metadata, tag, ciphertext: rest.to_vec() };
        let is_valid =
            encrypted.is_well_formed() && (OVERHEAD..=INNER_LEN_MAX).contains(&rest.len());
        is_valid.then_some(Self { key_id: KeyId::from_bytes(*key_id)?, encrypted })
    }

    /// Returns the blob.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Encrypted { iv, metadata, tag, ciphertext } = &self.encrypted;
        let len = |field: &[u8]| [u8::try_from(field.len()).expect("the parts are well-formed")];
        let key_id = self.key_id.to_bytes();
        [PREFIX, &key_id, &len(iv), iv, &len(metadata), metadata, &len(tag), tag, ciphertext]
            .concat()
    }
}

/// Returns the KMS key that a blob of either format names.
#[must_use]
pub fn key_of(blob: &[u8]) -> Option<KeyId> {
    let plain = CiphertextHeader::parse(blob).ok().map(|header| header.key_id);
    plain.or_else(|| StoreCiphertext::parse(blob).map(|stored| stored.key_id))
}

/// Returns the associated data of the outer layer. It is a hash, because the longest encryption
/// context exceeds what a proxy must accept.
#[must_use]
pub fn associated_data(key_id: KeyId, context: &BTreeMap<String, String>) -> [u8; 32] {
    let mut data =
        CanonicalEncoder::with_label(labels::KEY_STORE_LAYER).field(&key_id.to_bytes()).finish();
    canonical::push_context(&mut data, context);
    Sha256::digest(data).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_id() -> KeyId {
        KeyId::multi_region([7; 16])
    }

    fn blob(iv: u8, metadata: u8, tag: u8, inner: usize) -> Vec<u8> {
        let field = |len: u8| vec![len; usize::from(len) + 1];
        let head = [&b"MRD\x02\x01"[..], &key_id().to_bytes()].concat();
        [head, field(iv), field(metadata), field(tag), vec![9; inner]].concat()
    }

    #[test]
    fn the_layout_is_that_of_version_2() {
        let blob = blob(12, 3, 16, OVERHEAD + 4_096);
        let parsed = StoreCiphertext::parse(&blob).expect("valid");
        let Encrypted { iv, metadata, tag, .. } = parsed.encrypted.clone();
        assert_eq!((iv, metadata, tag), (vec![12; 12], vec![3; 3], vec![16; 16]));
        assert_eq!((parsed.encode(), key_of(&blob)), (blob, Some(key_id())));
    }

    #[test]
    fn other_lengths_are_refused() {
        let wrong = [(13, 0, 16, 200), (12, 21, 16, 200), (12, 0, 12, 200), (12, 0, 16, 4_301)];
        for (iv, metadata, tag, inner) in wrong {
            assert_eq!(StoreCiphertext::parse(&blob(iv, metadata, tag, inner)), None);
        }
        let shortest = blob(16, 20, 16, OVERHEAD);
        assert!(key_of(&shortest).is_some());
        assert!((0..shortest.len()).all(|len| key_of(&shortest[..len]).is_none()));
    }

    #[test]
    fn a_ciphertext_has_one_encoding() {
        meridian_fuzz_support::Campaign::new("store_ciphertexts")
            .inputs([blob(12, 3, 16, 200)])
            .run(|blob| {
                assert!(StoreCiphertext::parse(blob).is_none_or(|stored| stored.encode() == blob));
            });
    }

    #[test]
    fn the_associated_data_is_that_of_version_2() {
        let label = &b"\0\0\0\x1bmeridian key store layer v1\0\0\0\x11"[..];
        let text = [label, &key_id().to_bytes(), b"\0\0\0\x01\0\0\0\x01a\0\0\0\x02bc"].concat();
        let context = BTreeMap::from([("a".to_owned(), "bc".to_owned())]);
        assert_eq!(associated_data(key_id(), &context)[..], Sha256::digest(text)[..]);
    }
}
