//! Access keys, as far as signing needs them.

use std::fmt;
use std::sync::{Arc, Weak};

use meridian_crypto::SecretBytes;
use subtle::ConstantTimeEq;

/// The secret part of an access key, in locked memory. Clones share one copy of the bytes, which is
/// wiped when the last clone is dropped.
#[derive(Clone)]
pub struct SecretAccessKey(Arc<SecretBytes>);

impl SecretAccessKey {
    /// Returns the secret. This is the only way to read it.
    ///
    /// # Panics
    /// Never: the bytes come from a string.
    #[must_use]
    pub fn expose(&self) -> &str {
        std::str::from_utf8(self.0.expose()).expect("the bytes come from a string")
    }

    /// A reference that does not keep the secret in memory.
    pub(crate) fn downgrade(&self) -> WeakSecret {
        WeakSecret(Arc::downgrade(&self.0))
    }

    /// Returns whether both secrets are equal. The comparison takes constant time, unless both are
    /// clones of one copy.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.expose().ct_eq(other.0.expose()).into()
    }
}

/// A weak reference to a secret, which may have been dropped and wiped.
pub(crate) struct WeakSecret(Weak<SecretBytes>);

impl WeakSecret {
    /// Returns whether the secret still exists and is equal to `other`.
    pub(crate) fn is_same(&self, other: &SecretAccessKey) -> bool {
        self.0.upgrade().is_some_and(|held| SecretAccessKey(held).is_same(other))
    }
}

impl From<String> for SecretAccessKey {
    fn from(secret: String) -> Self {
        Self(Arc::new(SecretBytes::take(secret.into_bytes())))
    }
}

impl From<&str> for SecretAccessKey {
    fn from(secret: &str) -> Self {
        Self(Arc::new(SecretBytes::copy_from(secret.as_bytes())))
    }
}

impl fmt::Debug for SecretAccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretAccessKey({} bytes)", self.0.len())
    }
}

/// The access key with which a client signs its requests.
#[derive(Clone, Debug)]
pub struct ClientCredentials {
    /// The public part.
    pub access_key_id: String,
    /// The secret part.
    pub secret: SecretAccessKey,
}

impl ClientCredentials {
    /// Creates credentials from both parts.
    #[must_use]
    pub fn new(access_key_id: &str, secret: &str) -> Self {
        Self { access_key_id: access_key_id.to_owned(), secret: secret.into() }
    }
}
