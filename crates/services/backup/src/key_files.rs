//! The text of a recovery key and of its public half: a prefix, then the key and a checksum of four
//! bytes in hexadecimal. Letter case, white space and the encoding of the file do not matter.

use std::io::Read;
use std::path::Path;

use meridian_crypto::backup::RecoveryKey;
pub use meridian_crypto::backup::fingerprint;
use meridian_crypto::{RandomError, TransportPublicKey};
use meridian_system::private_files::FileError;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::KeyFileError;

const PRIVATE: &str = "meridian-recovery-key-1-";
const PUBLIC: &str = "meridian-recovery-public-1-";
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Generates a recovery key. Returns the texts of the private and of the public half.
///
/// # Errors
/// If the random number generator fails.
pub fn generate() -> Result<(Zeroizing<String>, String), RandomError> {
    let key = RecoveryKey::generate()?;
    Ok((Zeroizing::new(encode(PRIVATE, key.expose())), encode(PUBLIC, key.public().as_bytes())))
}

/// Reads a recovery key.
///
/// # Errors
/// Names the file.
pub fn read_private(file: &Path) -> Result<RecoveryKey, KeyFileError> {
    read(file, "recovery key", PRIVATE, RecoveryKey::from_bytes)
}

/// Reads the public half of a recovery key.
///
/// # Errors
/// Names the file.
pub fn read_public(file: &Path) -> Result<TransportPublicKey, KeyFileError> {
    read(file, "public recovery key", PUBLIC, |bytes| TransportPublicKey::from_bytes(bytes).ok())
}

fn encode(prefix: &str, key: &[u8]) -> String {
    format!("{prefix}{}{}\n", hex::encode(key), hex::encode(&Sha256::digest(key)[..4]))
}

fn read<T>(
    file: &Path,
    kind: &'static str,
    prefix: &'static str,
    parse: fn(&[u8]) -> Option<T>,
) -> Result<T, KeyFileError> {
    let mut text = Zeroizing::new(Vec::new());
    std::fs::File::open(file)
        .and_then(|opened| opened.take(FILE_BYTES_MAX).read_to_end(&mut text))
        .map_err(FileError::during("reading", file))?;
    text.retain(u8::is_ascii_graphic);
    text.make_ascii_lowercase();
    let Some(digits) = text.strip_prefix(prefix.as_bytes()) else {
        return Err(KeyFileError::OtherContent { file: file.to_owned(), kind, prefix });
    };
    let bytes = Zeroizing::new(hex::decode(digits).unwrap_or_default());
    let checked =
        bytes.split_last_chunk::<4>().filter(|(key, sum)| Sha256::digest(key).starts_with(*sum));
    checked.and_then(|(key, _)| parse(key)).ok_or_else(|| KeyFileError::Mistyped(file.to_owned()))
}
