//! Session tokens: the data of temporary access keys, sealed. Every node of every Region can read
//! them, clients cannot.
//!
//! Format before base64: version (1 byte), id of the session key (16), nonce (12), ciphertext and
//! tag. Version and key id are authenticated. The layer above defines the payload.
//!
//! Always true: a token can be opened only with the key that sealed it, and only if no bit was
//! changed.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::primitives::aead::{AeadKey, KEY_LEN, NONCE_LEN, TAG_LEN};
use crate::primitives::canonical::CanonicalEncoder;
use crate::primitives::labels;
use crate::primitives::random::{self, RandomError};
use crate::primitives::secret::{AEAD_STACK, Secret, SecretBytes, on_wiped_stack};

/// The format version that this build writes and reads.
const VERSION: u8 = 1;

const ID_LEN: usize = 16;
const HEAD_LEN: usize = 1 + ID_LEN + NONCE_LEN;

/// Longest payload of a token in bytes. A token in base64 is then shorter than 6 KiB, which fits
/// into the headers of a request.
pub const PAYLOAD_LEN_MAX: usize = 4_096;

/// Longest token in bytes, before base64.
pub const TOKEN_LEN_MAX: usize = HEAD_LEN + PAYLOAD_LEN_MAX + TAG_LEN;

/// Id of a session key: 16 random bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionKeyId(pub [u8; ID_LEN]);

impl fmt::Display for SessionKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for SessionKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error of [`SessionKey::seal`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealTokenError {
    /// The payload is longer than [`PAYLOAD_LEN_MAX`].
    #[error("{0} bytes are too many for a session token")]
    TooLong(usize),
    /// The random number generator failed.
    #[error("no random nonce could be generated")]
    Random(#[from] RandomError),
}

/// The token was not sealed by this key, or is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a session token of this key")]
pub struct InvalidSessionToken;

/// A key that seals session tokens.
///
/// Nonces are random, so one key may seal 2^32 tokens.
#[derive(Debug)]
pub struct SessionKey {
    id: SessionKeyId,
    key: Secret<KEY_LEN>,
}

impl SessionKey {
    /// Generates a new key with a random id.
    ///
    /// # Errors
    /// If the random number generator fails.
    pub fn generate() -> Result<Self, RandomError> {
        Ok(Self { id: SessionKeyId(random::random_bytes()?), key: Secret::random()? })
    }

    /// Restores a key from `bytes`. Returns `None` if there are not exactly 32 bytes.
    #[must_use]
    pub fn from_secret(id: SessionKeyId, bytes: &SecretBytes) -> Option<Self> {
        let bytes: &[u8; KEY_LEN] = bytes.expose().try_into().ok()?;
        Some(Self { id, key: Secret::init(|key| key.copy_from_slice(bytes)) })
    }

    /// Returns the bytes of the key. The caller must seal them before storing or sending them.
    #[must_use]
    pub fn to_secret(&self) -> SecretBytes {
        SecretBytes::copy_from(self.key.expose())
    }

    /// The id that tokens of this key contain.
    #[must_use]
    pub const fn id(&self) -> SessionKeyId {
        self.id
    }

    /// Returns a token that contains `payload`.
    ///
    /// # Errors
    /// If the payload is too long, or the random number generator fails.
    pub fn seal(&self, payload: &[u8]) -> Result<Vec<u8>, SealTokenError> {
        if payload.len() > PAYLOAD_LEN_MAX {
            return Err(SealTokenError::TooLong(payload.len()));
        }
        let nonce: [u8; NONCE_LEN] = random::random_bytes()?;
        let seal =
            || AeadKey::new(self.key.expose()).seal(&nonce, &associated_data(self.id), payload);
        let ciphertext = on_wiped_stack::<AEAD_STACK, _>(seal);
        Ok([&[VERSION][..], &self.id.0, &nonce, &ciphertext].concat())
    }

    /// Returns the payload of a token of this key.
    ///
    /// # Errors
    /// If another key sealed it, or if any bit was changed.
    pub fn open(&self, token: &SessionToken<'_>) -> Result<SecretBytes, InvalidSessionToken> {
        if token.key_id != self.id {
            return Err(InvalidSessionToken);
        }
        let open = || {
            AeadKey::new(self.key.expose()).open(
                token.nonce,
                &associated_data(self.id),
                token.ciphertext,
            )
        };
        on_wiped_stack::<AEAD_STACK, _>(open).map_err(|_| InvalidSessionToken)
    }
}

/// The parts of a received token. They are not authenticated before the token is opened.
#[derive(Debug)]
pub struct SessionToken<'a> {
    key_id: SessionKeyId,
    nonce: &'a [u8; NONCE_LEN],
    ciphertext: &'a [u8],
}

impl<'a> SessionToken<'a> {
    /// Splits a token into its parts.
    ///
    /// # Errors
    /// If the bytes cannot be a token.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, InvalidSessionToken> {
        let parse = || {
            let (version, rest) = bytes.split_first()?;
            let (id, rest) = rest.split_first_chunk::<ID_LEN>()?;
            let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_LEN>()?;
            let fits =
                *version == VERSION && bytes.len() <= TOKEN_LEN_MAX && ciphertext.len() >= TAG_LEN;
            fits.then_some(Self { key_id: SessionKeyId(*id), nonce, ciphertext })
        };
        parse().ok_or(InvalidSessionToken)
    }

    /// The id of the key that the token claims to be sealed by.
    #[must_use]
    pub const fn key_id(&self) -> SessionKeyId {
        self.key_id
    }
}

fn associated_data(id: SessionKeyId) -> Vec<u8> {
    CanonicalEncoder::with_label(labels::SESSION_TOKEN).field(&[VERSION]).field(&id.0).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(payload: &[u8]) -> (SessionKey, Vec<u8>) {
        let key = SessionKey::generate().expect("random");
        let token = key.seal(payload).expect("sealed");
        (key, token)
    }

    fn open(key: &SessionKey, token: &[u8]) -> Option<Vec<u8>> {
        let opened = key.open(&SessionToken::parse(token).ok()?).ok()?;
        Some(opened.expose().to_vec())
    }

    #[test]
    fn a_token_opens_with_a_copy_of_its_key() {
        let (key, token) = sealed(b"who and until when");
        assert_eq!(open(&key, &token).as_deref(), Some(&b"who and until when"[..]));
        let copy = SessionKey::from_secret(key.id(), &key.to_secret()).expect("32 bytes");
        assert_eq!(open(&copy, &token).as_deref(), Some(&b"who and until when"[..]));
        assert!(SessionKey::from_secret(key.id(), &SecretBytes::copy_from(b"short")).is_none());
    }

    #[test]
    fn another_key_opens_nothing_even_under_the_same_id() {
        let (key, token) = sealed(b"payload");
        let other = SessionKey::generate().expect("random");
        assert!(open(&other, &token).is_none());
        let same_id = SessionKey::from_secret(key.id(), &other.to_secret()).expect("32 bytes");
        assert!(open(&same_id, &token).is_none());
    }

    #[test]
    fn a_token_with_a_changed_bit_is_refused() {
        let (key, token) = sealed(b"payload");
        for bit in 0..token.len() * 8 {
            let mut forged = token.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(open(&key, &forged).is_none(), "bit {bit}");
        }
        for length in 0..token.len() {
            assert!(open(&key, &token[..length]).is_none(), "length {length}");
        }
        assert!(open(&key, &[&token[..], &[0]].concat()).is_none());
    }

    #[test]
    fn tokens_are_bounded() {
        let (key, longest) = sealed(&[7; PAYLOAD_LEN_MAX]);
        assert_eq!(longest.len(), TOKEN_LEN_MAX);
        assert!(open(&key, &longest).is_some());
        assert_eq!(
            key.seal(&[7; PAYLOAD_LEN_MAX + 1]),
            Err(SealTokenError::TooLong(PAYLOAD_LEN_MAX + 1))
        );
        assert!(SessionToken::parse(&[&longest[..], &[0]].concat()).is_err());
    }
}
