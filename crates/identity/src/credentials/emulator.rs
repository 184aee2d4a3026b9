//! The credentials that an emulator of other AWS services has issued.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use lru::LruCache;
use meridian_crypto::SessionToken;
use meridian_model::entities::id_prefix;

use super::ClaimedCredentials;
use crate::caller::{Caller, CallerKind, CallerSource};

/// Number of access keys that are remembered.
const KEYS_MAX: usize = 100_000;

/// The session of a role that only the emulator knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleSession {
    /// The ARN of the role.
    pub role_arn: String,
    /// The name of the session.
    pub name: String,
}

/// The access keys that clients have received from the emulator, through this cluster.
#[derive(Debug)]
pub struct EmulatorKeys(Mutex<LruCache<String, Option<RoleSession>>>);

impl Default for EmulatorKeys {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl EmulatorKeys {
    /// Remembers an access key, and the session that it belongs to.
    pub fn add(&self, access_key_id: &str, session: Option<RoleSession>) {
        let mut keys = self.keys();
        keys.put(access_key_id.to_owned(), session);
        if keys.len() > KEYS_MAX {
            keys.pop_lru();
        }
    }

    /// Returns the caller of a request with the emulator's credentials, and `None` for any other
    /// request. Such a caller has the permissions of `administrator`.
    pub(super) fn caller(
        &self,
        claimed: ClaimedCredentials<'_>,
        administrator: &Arc<Caller>,
    ) -> Option<Arc<Caller>> {
        let Some(session) = self.keys().get(claimed.access_key_id).cloned() else {
            let is_foreign = claimed.access_key_id.starts_with(id_prefix::TEMPORARY_ACCESS_KEY)
                && claimed.session_token.is_some_and(|token| !has_own_format(token));
            return is_foreign.then(|| Arc::clone(administrator));
        };
        let as_role = session.and_then(|it| it.caller(claimed.access_key_id, administrator));
        Some(as_role.map_or_else(|| Arc::clone(administrator), Arc::new))
    }

    fn keys(&self) -> MutexGuard<'_, LruCache<String, Option<RoleSession>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RoleSession {
    /// Returns the session as a caller that key policies and grants can name. A role in another
    /// account would not find the cluster's keys by their IDs, so it gets no such caller.
    fn caller(self, access_key_id: &str, administrator: &Caller) -> Option<Caller> {
        let account = administrator.account;
        let (prefix, path) = self.role_arn.split_once(&format!(":iam::{account}:role/"))?;
        let role = path.rsplit('/').next()?;
        Some(Caller {
            arn: format!("{prefix}:sts::{account}:assumed-role/{role}/{}", self.name),
            principal_id: format!("AROAMERIDIANEMULATORS:{}", self.name),
            access_key_id: access_key_id.to_owned(),
            source: CallerSource::Configuration,
            kind: CallerKind::AssumedRole { role_arn: self.role_arn, session_name: self.name },
            ..administrator.clone()
        })
    }
}

/// Returns whether Meridian's STS can have issued a session token.
fn has_own_format(token: &str) -> bool {
    STANDARD.decode(token).is_ok_and(|bytes| SessionToken::parse(&bytes).is_ok())
}
