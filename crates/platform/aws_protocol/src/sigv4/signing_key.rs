//! Signing keys, each for one access key, day, Region and service, and a bounded cache of them.

use std::num::NonZeroUsize;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use lru::LruCache;
use meridian_crypto::Secret;
use parking_lot::{Mutex, MutexGuard};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::sigv4::TERMINATOR;
use crate::sigv4::credentials::{SecretAccessKey, WeakSecret};

/// The maximum number of cached keys. There is one for each access key that was used today, Region
/// and service. Deriving a key costs four HMACs.
const CACHED_KEYS_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("not zero");

/// A derived signing key, in locked memory. It is valid for one day, one Region and one service,
/// and is wiped when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct SigningKey(Arc<Secret<32>>);

impl SigningKey {
    /// Derives the key for `date` (`YYYYMMDD`), `region` and `service`.
    pub(crate) fn derive(
        secret: &SecretAccessKey,
        date: &str,
        region: &str,
        service: &str,
    ) -> Self {
        let prefixed = Zeroizing::new(["AWS4", secret.expose()].concat());
        let date_key = hmac(prefixed.as_bytes(), &[date.as_bytes()]);
        let region_key = hmac(&*date_key, &[region.as_bytes()]);
        let service_key = hmac(&*region_key, &[service.as_bytes()]);
        Self(Arc::new(Secret::take(&mut hmac(&*service_key, &[TERMINATOR.as_bytes()]))))
    }

    /// Signs a message that is given in pieces.
    pub(crate) fn sign(&self, pieces: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        hmac(self.0.expose(), pieces)
    }
}

fn hmac(key: &[u8], pieces: &[&[u8]]) -> Zeroizing<[u8; 32]> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    for piece in pieces {
        mac.update(piece);
    }
    Zeroizing::new(mac.finalize().into_bytes().into())
}

/// The signing keys of recent callers. An entry has a weak reference to the secret from which it
/// was derived: it is not used after the access key gets another secret, and it does not keep the
/// old secret in memory.
pub struct SigningKeyCache(Mutex<LruCache<Box<str>, Entry>>);

struct Entry {
    secret: WeakSecret,
    key: SigningKey,
}

impl Default for SigningKeyCache {
    fn default() -> Self {
        Self::with_capacity(CACHED_KEYS_MAX)
    }
}

impl SigningKeyCache {
    /// Creates a cache for `keys` keys, and allocates its memory.
    /// Returns a cache for at most this many keys.
    #[must_use]
    pub fn with_capacity(keys: NonZeroUsize) -> Self {
        Self(Mutex::new(LruCache::new(keys)))
    }

    /// Returns the key for `credential` (`keyid/date/region/service/term`), if it was derived from
    /// `secret`.
    pub(crate) fn get(&self, credential: &str, secret: &SecretAccessKey) -> Option<SigningKey> {
        let mut entries = self.entries();
        let entry = entries.get(credential)?;
        entry.secret.is_same(secret).then(|| entry.key.clone())
    }

    /// Adds `key`. It must have verified a signature before, so that callers without a secret
    /// cannot fill the cache.
    pub(crate) fn put(&self, credential: &str, secret: &SecretAccessKey, key: SigningKey) {
        self.entries().put(credential.into(), Entry { secret: secret.downgrade(), key });
    }

    fn entries(&self) -> MutexGuard<'_, LruCache<Box<str>, Entry>> {
        // Every state of the cache is valid, even after a panic.
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_example_is_derived() {
        // AWS General Reference, "Deriving the signing key", with the secret and scope of its
        // example.
        let secret = SecretAccessKey::from("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY");
        let key = SigningKey::derive(&secret, "20150830", "us-east-1", "iam");
        assert_eq!(
            hex::encode(key.0.expose()),
            "c4afb1cc5771d871763a393e44b703571b55cc28424d1a5e86da6ed3c154a4b9"
        );
    }

    #[test]
    fn a_changed_secret_finds_nothing() {
        let old = SecretAccessKey::from("old");
        let new = SecretAccessKey::from("new");
        let cache = SigningKeyCache::default();
        cache.put("a/d/r/s/t", &old, SigningKey::derive(&old, "d", "r", "s"));
        assert!(cache.get("a/d/r/s/t", &SecretAccessKey::from("old")).is_some());
        assert!(cache.get("a/d/r/s/t", &new).is_none());
        assert!(cache.get("b/d/r/s/t", &old).is_none());
        drop(old);
        assert!(
            cache.get("a/d/r/s/t", &SecretAccessKey::from("old")).is_none(),
            "the secret was dropped"
        );
    }
}
