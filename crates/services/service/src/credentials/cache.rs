//! Cache of decrypted credentials: access keys, and the keys that seal session tokens.
//!
//! Always true: removed entries are wiped from memory, and an entry is only used while the state
//! still has the row that it was decrypted from.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use meridian_crypto::{SecretBinding, SessionKey, SessionKeyId};
use meridian_identity::AccessKey;
use meridian_model::{ServiceError, Timestamp, UniqueId};
use meridian_policy::StoredPolicy;
use meridian_state::RegionState;
use meridian_state::records::identities::{AccessKeyRecord, AccessKeyStatus, SessionKeyRecord};
use parking_lot::{Mutex, MutexGuard};

use crate::credentials::sessions::SessionHolder;
use crate::key_ring::KeyRing;

/// The decrypted credentials of one node.
pub(crate) struct CredentialCache {
    access_keys: Mutex<LruCache<Box<str>, CachedAccessKey>>,
    session_keys: Mutex<LruCache<SessionKeyId, OpenedSessionKey>>,
}

/// A session key, with the row that it was decrypted from.
type OpenedSessionKey = (Arc<SessionKeyRecord>, Arc<SessionKey>);

/// An access key, with the data that it was decrypted from.
pub(super) struct CachedAccessKey {
    pub(super) origin: CredentialSource,
    pub(super) key: AccessKey,
}

pub(super) enum CredentialSource {
    LongTerm(Arc<AccessKeyRecord>),
    Temporary { token: Box<str>, session_key: SessionKeyId, holder: Holder },
}

/// The entity that a temporary access key belongs to.
pub(super) enum Holder {
    Root,
    User(UniqueId),
    Role(UniqueId),
}

/// Maximum number of decrypted access keys on one node. Decrypting another one takes a few
/// microseconds.
const OPENED_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("not zero");

/// A session isn't kept if its compiled policies are larger, which ordinary ones never are.
const POLICY_BYTES_MAX: usize = 20 << 10;

/// There are at most two session keys, and for a short time a third one that is being replaced.
const SESSION_KEYS_MAX: NonZeroUsize = NonZeroUsize::new(4).expect("not zero");

impl CredentialCache {
    pub(crate) fn new() -> Self {
        Self {
            access_keys: Mutex::new(LruCache::new(OPENED_MAX)),
            session_keys: Mutex::new(LruCache::new(SESSION_KEYS_MAX)),
        }
    }

    /// Removes the entries that are not valid any more in `state`, so that secrets do not stay in
    /// memory longer than necessary.
    pub(crate) fn forget_unusable(&self, state: &RegionState, now: Timestamp) {
        let mut opened = self.access_keys();
        let is_unusable = |opened: &CachedAccessKey| match &opened.origin {
            CredentialSource::LongTerm(row) => !is_current(state, row),
            CredentialSource::Temporary { session_key, holder, .. } => {
                let session = opened.key.caller.session.as_ref();
                let is_sealed = state.identities().session_key(*session_key).is_some();
                !is_sealed
                    || !holder.exists(state)
                    || session.is_some_and(|session| session.expires_at <= now)
            }
        };
        let unusable: Vec<Box<str>> =
            opened.iter().filter(|(_, held)| is_unusable(held)).map(|(id, _)| id.clone()).collect();
        for id in unusable {
            opened.pop(&id);
        }
    }

    pub(super) fn access_keys(&self) -> MutexGuard<'_, LruCache<Box<str>, CachedAccessKey>> {
        // After a panic, the cache is still consistent.
        self.access_keys.lock()
    }

    pub(super) fn put(&self, id: &str, origin: CredentialSource, key: &AccessKey) {
        let policies = key.caller.session.iter().flat_map(|session| &session.policies);
        if policies.map(StoredPolicy::compiled_bytes).sum::<usize>() > POLICY_BYTES_MAX {
            return;
        }
        let evicted =
            self.access_keys().push(id.into(), CachedAccessKey { origin, key: key.clone() });
        drop(evicted); // wiped outside of the lock
    }

    /// Returns the decrypted session key of `row`.
    pub(super) fn session_key(
        &self,
        ring: &KeyRing,
        state: &RegionState,
        row: &Arc<SessionKeyRecord>,
    ) -> Result<Arc<SessionKey>, ServiceError> {
        let mut keys = self.session_keys.lock();
        if let Some((opened_from, key)) = keys.get(&row.id)
            && Arc::ptr_eq(opened_from, row)
        {
            return Ok(Arc::clone(key));
        }
        let secret = ring.open_secret(state, &SecretBinding::SessionKey(row.id), &row.sealed)?;
        let key =
            Arc::new(SessionKey::from_secret(row.id, &secret).ok_or_else(ServiceError::internal)?);
        keys.put(row.id, (Arc::clone(row), Arc::clone(&key)));
        Ok(key)
    }
}

impl fmt::Debug for CredentialCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialCache").finish_non_exhaustive()
    }
}

impl Holder {
    pub(super) fn of(holder: &SessionHolder) -> Self {
        match holder {
            SessionHolder::Root | SessionHolder::Federated { issuer: None, .. } => Self::Root,
            SessionHolder::User { id } | SessionHolder::Federated { issuer: Some(id), .. } => {
                Self::User(id.clone())
            }
            SessionHolder::Role { id, .. } => Self::Role(id.clone()),
        }
    }

    /// Returns true if the entity still exists. A new entity with the same name does not count.
    pub(super) fn exists(&self, state: &RegionState) -> bool {
        match self {
            Self::Root => true,
            Self::User(id) => state.identities().user_by_id(id.as_str()).is_some(),
            Self::Role(id) => state.identities().role_by_id(id.as_str()).is_some(),
        }
    }
}

/// Returns true if the key is active, and `state` still has exactly this row.
fn is_current(state: &RegionState, row: &Arc<AccessKeyRecord>) -> bool {
    let current = state.identities().access_key(row.id.as_str());
    row.status == AccessKeyStatus::Active
        && current.is_some_and(|current| Arc::ptr_eq(current, row))
}
