//! The credentials that an emulator of other AWS services has issued.

use std::sync::Arc;

use lru::LruCache;
use meridian_model::entities::id_prefix;
use parking_lot::{Mutex, MutexGuard};

use super::ClaimedCredentials;
use crate::caller::{Caller, CallerKind, CallerSource};

/// Number of access keys that are remembered.
const KEYS_MAX: usize = 100_000;
/// The session tokens of moto and LocalStack begin like this, and Meridian's own never do.
const TOKEN_PREFIX: &str = "FQoGZXIvYXdz";

/// The owner of an access key from the emulator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EmulatedOwner {
    /// A session of a role.
    Session {
        /// The ARN of the role.
        role_arn: String,
        /// The name of the session.
        name: String,
    },
    /// The user with this name.
    User(String),
    /// The request for the credentials has named neither.
    Unknown,
}

/// The access keys that clients have received from the emulator, through this cluster.
#[derive(Debug)]
pub struct EmulatorKeys(Mutex<LruCache<String, EmulatedOwner>>);

impl Default for EmulatorKeys {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl EmulatorKeys {
    /// Remembers an access key.
    pub fn add(&self, access_key_id: &str, owner: EmulatedOwner) {
        let mut keys = self.keys();
        keys.put(access_key_id.to_owned(), owner);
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
        let is_emulated_session =
            claimed.access_key_id.starts_with(id_prefix::TEMPORARY_ACCESS_KEY)
                && claimed.session_token.is_some_and(|token| token.starts_with(TOKEN_PREFIX));
        let known = self.keys().get(claimed.access_key_id).cloned();
        let owner = known.or(is_emulated_session.then_some(EmulatedOwner::Unknown))?;
        let caller = owner.caller(claimed, administrator);
        Some(caller.map_or_else(|| Arc::clone(administrator), Arc::new))
    }

    fn keys(&self) -> MutexGuard<'_, LruCache<String, EmulatedOwner>> {
        self.0.lock()
    }
}

impl EmulatedOwner {
    /// Returns the owner as a caller that key policies and grants can name. A role in another
    /// account would not find the cluster's keys by their IDs, so it gets no such caller.
    fn caller(self, claimed: ClaimedCredentials<'_>, administrator: &Caller) -> Option<Caller> {
        let (partition, account) = (claimed.region.aws_partition(), administrator.account);
        let access_key_id = claimed.access_key_id;
        let caller = match self {
            Self::Unknown => return None,
            Self::User(name) => {
                Caller::user(partition, account, &name, "AIDAMERIDIANEMULATORS", access_key_id)
            }
            Self::Session { role_arn, name } => {
                let path =
                    role_arn.strip_prefix(&format!("arn:{partition}:iam::{account}:role/"))?;
                let role = path.rsplit('/').next()?;
                Caller {
                    arn: format!("arn:{partition}:sts::{account}:assumed-role/{role}/{name}"),
                    principal_id: format!("AROAMERIDIANEMULATORS:{name}"),
                    access_key_id: access_key_id.to_owned(),
                    kind: CallerKind::AssumedRole { role_arn, session_name: name },
                    ..administrator.clone()
                }
            }
        };
        Some(Caller { source: CallerSource::Configuration, ..caller })
    }
}
