//! Hashes and shortened forms of strings.

use sha2::{Digest, Sha256};

/// Returns the hash of a list of texts.
pub(crate) fn digest(parts: &[&str]) -> [u8; 16] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    *hash.finalize().first_chunk().expect("SHA-256 has 32 bytes")
}

/// Returns a UUID that is the same for the same texts.
pub(crate) fn stable_id(parts: &[&str]) -> String {
    uuid::Builder::from_random_bytes(digest(parts)).into_uuid().to_string()
}

/// Returns at most the first `most` characters.
pub(crate) fn shortened(text: &str, most: usize) -> String {
    text.chars().take(most).collect()
}
