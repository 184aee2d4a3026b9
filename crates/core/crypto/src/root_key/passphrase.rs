//! Root keys sealed by a passphrase: Argon2id (RFC 9106) derives a key from the passphrase, and
//! AES-256-GCM encrypts the root key with it.
//!
//! | offset | bytes | format version 1 |
//! |---|---|---|
//! | 0 | 8 | `MRD-PASS` |
//! | 8 | 1 | format version, 1 |
//! | 9 | 12 | memory in KiB, passes, lanes: three big-endian numbers |
//! | 21 | 16 | salt |
//! | 37 | 12 | nonce |
//! | 49 | 48 | encrypted root key and tag; the associated data is everything before them |
//!
//! An attacker who has the sealed bytes can try passphrases offline. Each attempt costs the memory
//! and time that the header specifies, so the passphrase must be hard to guess.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use zeroize::Zeroizing;

use crate::primitives::aead::{AeadKey, KEY_LEN, NONCE_LEN, TAG_LEN};
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::{AEAD_STACK, Secret, SecretBytes, on_wiped_stack};
use crate::root_key::hierarchy::RootKey;

/// The error of [`RootKey::open_by_passphrase`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PassphraseError {
    /// The bytes are not a root key sealed by a passphrase, or they are in a newer format.
    #[error("not a root key sealed by a passphrase, or in a format that this version cannot read")]
    Malformed,
    /// The passphrase is wrong, or the bytes are damaged. These cases cannot be distinguished.
    #[error("the passphrase is wrong, or the sealed root key is damaged")]
    WrongPassphrase,
}

/// The parameters of Argon2id, which determine the cost of a guess. They are stored in the header,
/// so that later versions can increase them.
#[derive(Clone, Copy)]
struct Argon2Cost {
    memory_kib: u32,
    passes: u32,
    lanes: u32,
}

/// RFC 9106, section 4, second recommended option.
const COST: Argon2Cost = Argon2Cost { memory_kib: 64 * 1024, passes: 3, lanes: 4 };
/// Upper limits for the parameters in a header, such as 1 GiB of memory. Larger values do not come
/// from a seal of this service, and would only keep the node busy.
const COST_MAX: Argon2Cost = Argon2Cost { memory_kib: 1024 * 1024, passes: 64, lanes: 64 };

impl RootKey {
    /// Seals the root key with `passphrase`. Takes some tenths of a second.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn seal_by_passphrase(&self, passphrase: &SecretBytes) -> Result<Vec<u8>, RandomError> {
        let salt: [u8; SALT_LEN] = random::random_bytes()?;
        let nonce: [u8; NONCE_LEN] = random::random_bytes()?;
        let mut sealed = [MAGIC.as_slice(), &[FORMAT_VERSION]].concat();
        for number in [COST.memory_kib, COST.passes, COST.lanes] {
            sealed.extend(number.to_be_bytes());
        }
        sealed.extend(salt);
        sealed.extend(nonce);
        let key = derive(passphrase, &salt, COST).expect("Argon2 permits the parameters in COST");
        let seal =
            || AeadKey::new(key.expose()).seal(&nonce, &sealed, self.expose_to_seal().expose());
        let ciphertext = on_wiped_stack::<AEAD_STACK, _>(seal);
        sealed.extend(ciphertext);
        Ok(sealed)
    }

    /// Opens a root key that [`RootKey::seal_by_passphrase`] sealed. Takes as long as sealing.
    ///
    /// # Errors
    /// See [`PassphraseError`].
    pub fn open_by_passphrase(
        sealed: &[u8],
        passphrase: &SecretBytes,
    ) -> Result<Self, PassphraseError> {
        let (header, ciphertext) =
            sealed.split_last_chunk::<{ KEY_LEN + TAG_LEN }>().ok_or(PassphraseError::Malformed)?;
        let header: &[u8; HEADER_LEN] =
            header.try_into().map_err(|_| PassphraseError::Malformed)?;
        if !is_sealed_by_passphrase(header) || header[MAGIC.len()] != FORMAT_VERSION {
            return Err(PassphraseError::Malformed);
        }
        let number =
            |at: usize| u32::from_be_bytes(header[at..at + 4].try_into().expect("four bytes"));
        let cost = Argon2Cost { memory_kib: number(9), passes: number(13), lanes: number(17) };
        let (salt, nonce) = header[21..].split_at(SALT_LEN);
        let key = derive(passphrase, salt, cost).ok_or(PassphraseError::Malformed)?;
        let nonce = nonce.try_into().expect("the header ends with a nonce");
        let open = || AeadKey::new(key.expose()).open(nonce, header, ciphertext);
        let opened =
            on_wiped_stack::<AEAD_STACK, _>(open).map_err(|_| PassphraseError::WrongPassphrase)?;
        Ok(Self::from_seal(Secret::init(|key| key.copy_from_slice(opened.expose()))))
    }
}

/// True if the stored bytes of a root key are sealed by a passphrase.
#[must_use]
pub fn is_sealed_by_passphrase(stored: &[u8]) -> bool {
    stored.starts_with(MAGIC)
}

/// Derives a key from `passphrase`. Returns `None` if `cost` exceeds [`COST_MAX`] or is invalid.
fn derive(passphrase: &SecretBytes, salt: &[u8], cost: Argon2Cost) -> Option<Secret<KEY_LEN>> {
    let Argon2Cost { memory_kib, passes, lanes } = cost;
    if memory_kib > COST_MAX.memory_kib || passes > COST_MAX.passes || lanes > COST_MAX.lanes {
        return None;
    }
    let parameters = Params::new(memory_kib, passes, lanes, Some(KEY_LEN)).ok()?;
    let mut memory = Zeroizing::new(vec![Block::new(); parameters.block_count()]);
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, parameters);
    let fill = |key: &mut [u8; KEY_LEN]| {
        argon2.hash_password_into_with_memory(passphrase.expose(), salt, key, memory.as_mut_slice())
    };
    Secret::try_init(fill).ok()
}

const MAGIC: &[u8; 8] = b"MRD-PASS";
const FORMAT_VERSION: u8 = 1;
const SALT_LEN: usize = 16;
const HEADER_LEN: usize = MAGIC.len() + 1 + 12 + SALT_LEN + NONCE_LEN;

#[cfg(test)]
mod tests {
    use super::*;

    fn passphrase(text: &str) -> SecretBytes {
        SecretBytes::copy_from(text.as_bytes())
    }

    #[test]
    fn only_the_passphrase_opens() {
        let root_key = RootKey::generate().expect("random");
        let sealed = root_key.seal_by_passphrase(&passphrase("correct horse")).expect("random");
        let opened =
            RootKey::open_by_passphrase(&sealed, &passphrase("correct horse")).expect("the same");
        assert_eq!(opened.check_value(), root_key.check_value());
        let open =
            |sealed: &[u8], text| RootKey::open_by_passphrase(sealed, &passphrase(text)).err();
        assert_eq!(open(&sealed, "correct horse "), Some(PassphraseError::WrongPassphrase));
        for at in [30, 40, 60, sealed.len() - 1] {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(
                open(&damaged, "correct horse"),
                Some(PassphraseError::WrongPassphrase),
                "byte {at}"
            );
        }
    }

    #[test]
    fn anything_else_is_refused_before_it_costs_anything() {
        let mut too_costly = [MAGIC.as_slice(), &[FORMAT_VERSION], &[0xff; 12]].concat();
        too_costly.resize(HEADER_LEN + KEY_LEN + TAG_LEN, 0);
        let mut newer_version = too_costly.clone();
        newer_version[8] = 2;
        let mut zero_cost = too_costly.clone();
        zero_cost[9..21].fill(0);
        let truncated = &too_costly[..too_costly.len() - 1];
        for sealed in
            [&[][..], b"MRD-PASS", &too_costly, &newer_version, &zero_cost, truncated, &[0; 97]]
        {
            let refused = RootKey::open_by_passphrase(sealed, &passphrase("x")).err();
            assert_eq!(refused, Some(PassphraseError::Malformed), "{sealed:?}");
        }
    }

    /// Sealed by version 1 of the format. Every later version must be able to open it.
    #[test]
    fn the_format_stays() {
        let sealed = hex::decode(SEALED_BY_VERSION_1).expect("hexadecimal");
        let opened = RootKey::open_by_passphrase(&sealed, &passphrase("a passphrase of the tests"))
            .expect("it opens");
        assert_eq!(opened.expose_to_seal().expose(), &[7; KEY_LEN]);
    }

    const SEALED_BY_VERSION_1: &str = "\
        4d52442d504153530100010000000000030000000457dfec8be92941b7c53efc6cab25b5\
        7681501e606d2e98830c153ae3a2af0ed31641563aa1fed35ed0f8a16bcd6b2c9265ae21\
        1293042af9da7416aba5d7f845cd37568fbf47605be8ced371";
}
