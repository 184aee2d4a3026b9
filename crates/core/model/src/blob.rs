//! Binary values: base64 strings in JSON, byte vectors in memory.
//!
//! [`Blob`] holds public bytes (ciphertext, signatures, public keys). [`SecretBlob`] and
//! [`SecretString`] hold secrets and wipe them when dropped. Whether a member is secret depends on
//! its type, never on its name.
//!
//! Always true: `Debug` prints only the type and the length of a secret.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Bytes that are not secret.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Blob(Vec<u8>);

impl Blob {
    /// The bytes.
    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// Returns the bytes without copying them.
    #[must_use]
    pub fn into_vec(self) -> Vec<u8> {
        self.0
    }

    /// Decodes padded standard base64 (RFC 4648, section 4). Returns `None` for any other text.
    #[must_use]
    pub fn from_base64(text: &str) -> Option<Self> {
        STANDARD.decode(text).ok().map(Self)
    }

    /// The bytes as padded standard base64.
    #[must_use]
    pub fn base64(&self) -> String {
        STANDARD.encode(&self.0)
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blob({} bytes)", self.0.len())
    }
}

/// Secret bytes: plaintext, data keys, shared secrets, messages to be signed. Wiped on drop,
/// compared in constant time.
pub struct SecretBlob(Zeroizing<Vec<u8>>);

impl SecretBlob {
    /// Returns the secret bytes. Search for this name to review every use.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// The number of bytes, which is not secret.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True if there are no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Copies the secret. This is not `Clone`, so that a search for the name finds every copy.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self(self.0.clone())
    }

    /// Decodes padded standard base64 (RFC 4648, section 4). Returns `None` for any other text, and
    /// then leaves no decoded bytes in memory.
    #[must_use]
    pub fn from_base64(text: &str) -> Option<Self> {
        let mut bytes = Zeroizing::new(vec![0; base64::decoded_len_estimate(text.len())]);
        let length = STANDARD.decode_slice(text, &mut bytes).ok()?;
        bytes.truncate(length);
        Some(Self(bytes))
    }

    /// The bytes as padded standard base64, wiped on drop. Only for writing a secret into the
    /// response to an authorized caller.
    #[must_use]
    pub fn expose_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(STANDARD.encode(&*self.0))
    }
}

impl From<Vec<u8>> for SecretBlob {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }
}

impl From<Zeroizing<Vec<u8>>> for SecretBlob {
    fn from(bytes: Zeroizing<Vec<u8>>) -> Self {
        Self(bytes)
    }
}

impl From<&[u8]> for SecretBlob {
    fn from(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

impl PartialEq for SecretBlob {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for SecretBlob {}

impl fmt::Debug for SecretBlob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretBlob({} bytes)", self.0.len())
    }
}

/// A secret string, such as a password or an access key of another system. Wiped on drop, compared
/// in constant time.
pub struct SecretString(Zeroizing<String>);

impl SecretString {
    /// Returns the secret string. Search for this name to review every use.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Copies the secret. This is not `Clone`, so that a search for the name finds every copy.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self(self.0.clone())
    }
}

impl From<String> for SecretString {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl From<&str> for SecretString {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl PartialEq for SecretString {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_bytes().ct_eq(other.0.as_bytes()).into()
    }
}

impl Eq for SecretString {}

impl fmt::Debug for SecretString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretString({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_of_a_secret_tells_its_length_only() {
        assert_eq!(format!("{:?}", SecretBlob::from(b"hunter2".as_slice())), "SecretBlob(7 bytes)");
        assert_eq!(format!("{:?}", SecretString::from("hunter2")), "SecretString(7 bytes)");
    }

    #[test]
    fn base64_is_standard_padded_and_canonical() {
        for text in ["AAA", "AA==\n", "-_-_", "AB==", "A", "=", "AA=A", " AAAA"] {
            assert_eq!(Blob::from_base64(text), None, "{text:?}");
            assert_eq!(SecretBlob::from_base64(text), None, "{text:?}");
        }
        for (text, bytes) in [("", &b""[..]), ("+/8=", &[0xfb, 0xff]), ("AAAA", &[0, 0, 0])] {
            assert_eq!(Blob::from_base64(text).expect("valid").as_slice(), bytes);
            assert_eq!(SecretBlob::from_base64(text).expect("valid").expose(), bytes);
            assert_eq!(Blob::from(bytes).base64(), text);
            assert_eq!(*SecretBlob::from(bytes).expose_base64(), text);
        }
    }

    #[test]
    fn secrets_of_equal_bytes_are_equal() {
        assert_eq!(SecretBlob::from(vec![1, 2]), SecretBlob::from(vec![1, 2]).duplicate());
        assert_ne!(SecretBlob::from(vec![1, 2]), SecretBlob::from(vec![1, 2, 3]));
        assert_eq!(SecretString::from("a"), SecretString::from("a").duplicate());
        assert_ne!(SecretString::from("a"), SecretString::from("b"));
    }
}
