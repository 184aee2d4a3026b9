//! Fuzz targets for encrypted or signed data: ciphertexts, tokens and attestation documents.

use std::collections::BTreeMap;

use meridian_crypto::attestation::AttestationRoots;
use meridian_crypto::grant_token::GrantToken;
use meridian_crypto::store_ciphertext::StoreCiphertext;
use meridian_crypto::{CiphertextHeader, ImportToken, MaterialCipher, Secret, SessionToken};
use meridian_model::{KeyId, KeyMaterialId, Timestamp};

/// A time at which the saved document is valid: 2026-01-01.
const NOW: Timestamp = Timestamp::from_millis(1_767_225_600_000);
/// The root certificate of the saved document.
const ROOT: &[u8] = include_bytes!("../attestation_root.der");

/// Decrypts a ciphertext with the key of the saved ciphertexts.
///
/// # Panics
/// If the decryption succeeds, but the header is invalid or names another key.
pub fn ciphertexts(blob: &[u8]) {
    let key_id = KeyId::multi_region([7; 16]);
    let cipher = MaterialCipher::new(
        &Secret::init(|key| *key = [9; 32]),
        key_id,
        KeyMaterialId::from_bytes([3; 32]),
    );
    let context = BTreeMap::from([("purpose".to_owned(), "test".to_owned())]);
    let header = CiphertextHeader::parse(blob);
    let opened = cipher.decrypt(blob, &context);
    assert!(opened.is_err() || header.is_ok_and(|header| header.key_id == key_id));
    assert!(StoreCiphertext::parse(blob).is_none_or(|stored| stored.encode() == blob));
}

/// Parses a token of an import, a session or a grant.
pub fn tokens(token: &[u8]) {
    let _ = ImportToken::parse(token);
    let _ = SessionToken::parse(token);
    let _ = GrantToken::parse_unverified(token);
}

/// Verifies an attestation document.
///
/// # Panics
/// If a valid document has more registers than the format allows.
pub fn attestation_documents(document: &[u8]) {
    let mut roots = AttestationRoots::default();
    roots.trust_certificate(ROOT).expect("a valid root certificate");
    if let Ok(recipient) = roots.verify(document, NOW) {
        assert!(recipient.registers().count() <= 32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_saved_document_is_valid() {
        let mut roots = AttestationRoots::default();
        roots.trust_certificate(ROOT).expect("a valid root certificate");
        let document = include_bytes!("../corpus/attestation_documents/valid");
        assert!(roots.verify(document, NOW).is_ok());
    }
}
