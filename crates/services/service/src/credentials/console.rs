//! Sessions of the console. Their token names the credentials that opened them, and these are
//! looked up for every request. So a session has exactly their permissions, and ends with them.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_crypto::SessionKeyId;
use meridian_crypto::session_token::PAYLOAD_LEN_MAX;
use meridian_identity::{
    AccessKey, Caller, ClaimedCredentials, ConsoleSession, CredentialFault, SessionUser,
};
use meridian_model::{AccountId, Region, ServiceError, Timestamp};
use meridian_state::RegionState;
use meridian_state::records::monitoring::{Kind, sign_out_name};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::credentials::callers::represented_caller;
use crate::credentials::lookup::Lookup;
use crate::credentials::sessions::{TemporaryCredentials, new_access_key};

/// The longest session.
const DURATION: Duration = Duration::from_hours(1);
/// The beginning of the content of a token. Other tokens begin with the length of their access key
/// ID, which is never zero.
const MARK: [u8; 2] = [0, 1];

/// The origin of the permissions of a session.
#[derive(Serialize, Deserialize)]
pub(crate) enum Source {
    /// An access key ID, its session token without the encoding as Base64, and the [`digest`] of
    /// its secret, which the configuration can replace.
    Credentials(String, Option<Vec<u8>>, [u8; 32]),
    /// The ARN of a user or role. Only a cluster for development accepts it.
    Principal(String),
    /// The credentials of a request to CloudFormation, for which a stack acts.
    Stack(Box<Source>),
    /// An access key ID and a session token that a cluster for tests accepts without a signature.
    Unverified(String, Option<String>),
    /// The credentials of a service role, as which a stack acts.
    StackWithRole(Box<Source>),
}

/// The content of a token.
#[derive(Serialize, Deserialize)]
pub(super) struct Payload<'a> {
    mark: [u8; 2],
    id: &'a str,
    secret: &'a str,
    region: Region,
    issued_at: Timestamp,
    source: Source,
}

impl<'a> Payload<'a> {
    /// Returns `None` for the content of another kind of token.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        bytes.starts_with(&MARK).then(|| postcard::from_bytes(bytes).ok())?
    }

    pub(super) fn is_named(&self, id: &str) -> Result<(), CredentialFault> {
        (self.id == id).then_some(()).ok_or(CredentialFault::Unrecognized)
    }
}

impl Lookup<'_> {
    /// Opens a session. The source must be checked before.
    pub(crate) fn issue_for_console(
        &self,
        source: Source,
    ) -> Result<TemporaryCredentials, ServiceError> {
        let key = self.sealing_key()?;
        let (id, secret) = new_access_key()?;
        let (region, issued_at) = (self.state.region().clone(), self.now);
        let payload =
            Payload { mark: MARK, id: &id, secret: secret.expose(), region, issued_at, source };
        let mut buffer = Zeroizing::new(vec![0; PAYLOAD_LEN_MAX]);
        let packed = postcard::to_slice(&payload, &mut buffer).map_err(|_| {
            ServiceError::validation(
                "The session token is too long for the console. Use fewer session policies or \
                 tags.",
            )
        })?;
        let token = key.seal(packed).map_err(|_| ServiceError::internal())?;
        Ok(credentials(id, secret, STANDARD.encode(token), issued_at.plus(DURATION)))
    }

    /// Returns the credentials and the caller of a session of this Region that has not ended. The
    /// token of another kind of session is refused: it travels in every request, and must not
    /// reveal its secret.
    pub(crate) fn resume_console(
        &self,
        token: &str,
    ) -> Result<(TemporaryCredentials, Arc<Caller>), CredentialFault> {
        let (session_key, opened) = self.open_token(token)?;
        let payload = Payload::decode(opened.expose());
        let payload = payload.filter(|it| it.region == *self.state.region());
        let payload = payload.ok_or(CredentialFault::Unrecognized)?;
        let AccessKey { secret, caller } = self.console_key(&payload, session_key)?;
        let expires_at = payload.issued_at.plus(DURATION);
        Ok((credentials(payload.id.to_owned(), secret, token.to_owned(), expires_at), caller))
    }

    pub(super) fn console_key(
        &self,
        payload: &Payload<'_>,
        session_key: SessionKeyId,
    ) -> Result<AccessKey, CredentialFault> {
        let expires_at = payload.issued_at.plus(DURATION);
        if self.now >= expires_at {
            return Err(CredentialFault::Expired);
        }
        let is_future = payload.issued_at > self.now.plus(DURATION);
        if is_future {
            return Err(CredentialFault::Unrecognized);
        }
        let source = self.caller_of(&payload.source, payload.id)?;
        let used_by = match payload.source {
            Source::Stack(_) => SessionUser::Stack,
            Source::StackWithRole(_) => SessionUser::StackWithRole,
            Source::Credentials(..) | Source::Principal(_) | Source::Unverified(..) => {
                SessionUser::Console
            }
        };
        let console = ConsoleSession {
            id: payload.id.to_owned(),
            issued_at: payload.issued_at,
            expires_at,
            used_by,
        };
        if has_ended(self.state, source.account, &console) {
            return Err(CredentialFault::Unrecognized);
        }
        Ok(AccessKey {
            secret: payload.secret.into(),
            caller: Arc::new(Caller {
                console: Some(console),
                session_key: Some(session_key),
                ..source
            }),
        })
    }

    fn caller_of(&self, source: &Source, session_id: &str) -> Result<Caller, CredentialFault> {
        let found = match source {
            Source::Credentials(id, token, of_secret) => {
                let token = token.as_ref().map(|token| STANDARD.encode(token));
                let key = self.any_access_key(id, token.as_deref())?;
                (digest(&key.secret) == *of_secret).then(|| Caller::clone(&key.caller))
            }
            Source::Principal(arn) if self.is_for_development => {
                let account = arn.split(':').nth(4).and_then(|account| account.parse().ok());
                let console = account.map(|it| Caller::service(it, "console", session_id));
                console.and_then(|console| represented_caller(self.state, &console, arn))
            }
            Source::Principal(_) => None,
            Source::Unverified(access_key_id, token) => {
                let (session_token, region) = (token.as_deref(), self.state.region());
                let claimed = ClaimedCredentials { access_key_id, session_token, region };
                self.configured.danger_unverified_caller(claimed).as_deref().cloned()
            }
            Source::Stack(source) | Source::StackWithRole(source) => {
                Some(self.caller_of(source, session_id)?)
            }
        };
        found.ok_or(CredentialFault::Unrecognized)
    }

    /// Returns an access key of the configuration or of IAM, with which a person may sign in.
    pub(crate) fn any_access_key(
        &self,
        access_key_id: &str,
        session_token: Option<&str>,
    ) -> Result<AccessKey, CredentialFault> {
        let claimed =
            ClaimedCredentials { access_key_id, session_token, region: self.state.region() };
        let key = match self.configured.lookup(claimed) {
            Err(CredentialFault::Unrecognized) => self.access_key(claimed),
            found => found,
        }?;
        let is_personal = key.caller.service_call.is_none() && key.caller.console.is_none();
        is_personal.then_some(key).ok_or(CredentialFault::Unrecognized)
    }
}

/// Returns whether the session's user has signed out, or an operator has ended all sessions.
pub(super) fn has_ended(state: &RegionState, account: AccountId, session: &ConsoleSession) -> bool {
    let name = sign_out_name(session.expires_at, &session.id);
    state.has_ended_session(session.issued_at)
        || state.definition(account, Kind::SignOut, &name).is_some()
}

pub(crate) fn digest(secret: &SecretAccessKey) -> [u8; 32] {
    Sha256::digest(secret.expose()).into()
}

const fn credentials(
    access_key_id: String,
    secret: SecretAccessKey,
    session_token: String,
    expires_at: Timestamp,
) -> TemporaryCredentials {
    TemporaryCredentials { access_key_id, secret, session_token, expires_at, packed_percent: 0 }
}
