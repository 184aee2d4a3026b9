//! Lookup of the access key that a request must be signed with.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_crypto::session_token::TOKEN_LEN_MAX;
use meridian_crypto::{SecretBytes, SessionKeyId, SessionToken};
use meridian_identity::{
    AccessKey, Caller, ClaimedCredentials, CredentialFault, CredentialStore, Session,
};
use meridian_model::Timestamp;
use meridian_model::entities::id_prefix;
use meridian_state::RegionState;
use meridian_state::records::identities::{AccessKeyRecord, AccessKeyStatus};
use meridian_state::rules::identities::session_keys::SESSION_SECONDS_MAX;
use subtle::ConstantTimeEq as _;

use crate::credentials::cache::{CachedAccessKey, CredentialCache, CredentialSource, Holder};
use crate::credentials::callers::{has_current_name, is_active, session_caller, user_caller};
use crate::credentials::secret_text;
use crate::credentials::sessions::Payload;
use crate::key_ring::KeyRing;

/// Maximum length of a session token in characters.
const TOKEN_TEXT_LEN_MAX: usize = TOKEN_LEN_MAX.div_ceil(3) * 4;

/// Looks up access keys in one state, with the help of the cache.
pub(crate) struct Lookup<'a> {
    pub(crate) state: &'a RegionState,
    pub(crate) ring: &'a KeyRing,
    pub(crate) cache: &'a CredentialCache,
    /// The access keys of the configuration.
    pub(crate) configured: &'a dyn CredentialStore,
    /// True if sessions of the console need no credentials.
    pub(crate) is_for_development: bool,
    /// Current time, from the same clock as the issue times of sessions.
    pub(crate) now: Timestamp,
}

impl Lookup<'_> {
    pub(crate) fn access_key(
        &self,
        claimed: ClaimedCredentials<'_>,
    ) -> Result<AccessKey, CredentialFault> {
        match claimed.session_token {
            None => self.long_term(claimed.access_key_id),
            Some(token) => self.temporary(claimed.access_key_id, token),
        }
    }

    fn long_term(&self, id: &str) -> Result<AccessKey, CredentialFault> {
        let row = self
            .state
            .identities()
            .access_key(id)
            .filter(|row| row.status == AccessKeyStatus::Active)
            .ok_or(CredentialFault::Unrecognized)?;
        // A deactivation holds while it is set aside.
        let overlays = self.state.with_set_aside_rows(row.account);
        if !overlays.iter().all(|state| is_active(state, id, row.account)) {
            return Err(CredentialFault::Unrecognized);
        }
        if let Some(CachedAccessKey { origin: CredentialSource::LongTerm(opened_from), key }) =
            self.cache.access_keys().get(id)
            && Arc::ptr_eq(opened_from, row)
            && has_current_name(self.state, &key.caller)
        {
            return Ok(key.clone());
        }
        let caller = Arc::new(self.owner(row).ok_or(CredentialFault::Unrecognized)?);
        let secret = self
            .ring
            .open_secret(self.state, &row.secret_binding(), &row.sealed)
            .map_err(|_| CredentialFault::Unavailable)?;
        let key = AccessKey { secret: secret_text(&secret)?, caller };
        self.cache.put(id, CredentialSource::LongTerm(Arc::clone(row)), &key);
        Ok(key)
    }

    fn owner(&self, row: &AccessKeyRecord) -> Option<Caller> {
        let partition = self.state.partition();
        let id = row.id.as_str();
        match &row.user {
            None => Some(Caller::root(partition, row.account, id)),
            Some(user) => self
                .state
                .identities()
                .user_by_id(user.as_str())
                .map(|user| user_caller(self.state, user, id)),
        }
    }

    fn temporary(&self, id: &str, token: &str) -> Result<AccessKey, CredentialFault> {
        if !id.starts_with(id_prefix::TEMPORARY_ACCESS_KEY) || token.len() > TOKEN_TEXT_LEN_MAX {
            return Err(CredentialFault::Unrecognized);
        }
        let key = self.cached(id, token).map_or_else(|| self.read_any_token(id, token), Ok)?;
        if key.caller.console.is_some() {
            return Ok(key); // its end and that of its source are checked with its token
        }
        let session = key.caller.session.as_ref();
        if session.is_some_and(|session| self.state.has_ended_session(session.issued_at)) {
            return Err(CredentialFault::Unrecognized);
        }
        let expires_at = session.map(|session| session.expires_at);
        if expires_at.is_some_and(|at| self.now < at) {
            return Ok(key);
        }
        self.cache.access_keys().pop(id);
        Err(CredentialFault::Expired)
    }

    /// Returns the cached access key of this token, if its holder and the key that sealed it still
    /// exist.
    fn cached(&self, id: &str, token: &str) -> Option<AccessKey> {
        let mut opened = self.cache.access_keys();
        let Some(CachedAccessKey {
            origin: CredentialSource::Temporary { token: known, session_key, holder },
            key,
        }) = opened.get(id)
        else {
            return None;
        };
        let is_same = bool::from(known.as_bytes().ct_eq(token.as_bytes()));
        let is_sealed = self.state.identities().session_key(*session_key).is_some();
        let is_current =
            is_sealed && holder.exists(self.state) && has_current_name(self.state, &key.caller);
        (is_same && is_current).then(|| key.clone())
    }

    fn read_any_token(&self, id: &str, token: &str) -> Result<AccessKey, CredentialFault> {
        let (session_key, opened) = self.open_token(token)?;
        match super::console::Payload::decode(opened.expose()) {
            Some(session) => {
                session.is_named(id).and_then(|()| self.console_key(&session, session_key))
            }
            None => self.read_token(id, token, session_key, &opened),
        }
    }

    /// Returns the content of a token, and the key that has sealed it.
    pub(super) fn open_token(
        &self,
        text: &str,
    ) -> Result<(SessionKeyId, SecretBytes), CredentialFault> {
        let unrecognized = CredentialFault::Unrecognized;
        let bytes = STANDARD.decode(text).map_err(|_| unrecognized)?;
        let token = SessionToken::parse(&bytes).map_err(|_| unrecognized)?;
        let row = self.state.identities().session_key(token.key_id()).ok_or(unrecognized)?;
        let session_key = self.cache.session_key(self.ring, self.state, row);
        let opened = session_key
            .map_err(|_| CredentialFault::Unavailable)?
            .open(&token)
            .map_err(|_| unrecognized)?;
        Ok((row.id, opened))
    }

    fn read_token(
        &self,
        id: &str,
        text: &str,
        session_key: SessionKeyId,
        opened: &SecretBytes,
    ) -> Result<AccessKey, CredentialFault> {
        let unrecognized = CredentialFault::Unrecognized;
        let payload = Payload::decode(opened.expose()).map_err(|_| unrecognized)?;
        if payload.access_key_id != id || !is_plausible(&payload.session, self.now) {
            return Err(unrecognized);
        }
        let secret = SecretAccessKey::from(payload.secret);
        let holder = Holder::of(&payload.holder);
        let caller =
            session_caller(self.state, id, payload.account, payload.holder, payload.session);
        let caller = Caller { session_key: Some(session_key), ..caller.ok_or(unrecognized)? };
        let key = AccessKey { secret, caller: Arc::new(caller) };
        self.cache.put(
            id,
            CredentialSource::Temporary { token: text.into(), session_key, holder },
            &key,
        );
        Ok(key)
    }
}

/// Returns true if the service could have issued the session. With a stolen session key, an
/// attacker could seal tokens that are valid for years, or that start in the future.
fn is_plausible(session: &Session, now: Timestamp) -> bool {
    let longest = Duration::from_secs(SESSION_SECONDS_MAX.into());
    session.expires_at.since(session.issued_at) <= longest
        && session.issued_at <= now.plus(CLOCK_SKEW_MAX)
}

/// Maximum clock difference between two Regions. Beyond it, a Region refuses sessions of the Region
/// whose clock is ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_hours(1);
