//! Temporary credentials. All their data is sealed in the session token.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_aws_protocol::sigv4::SecretAccessKey;
use meridian_crypto::session_token::PAYLOAD_LEN_MAX;
use meridian_crypto::{SealTokenError, SessionKey, identity_secret};
use meridian_identity::Session;
use meridian_model::entities::id_prefix;
use meridian_model::{AccountId, ErrorCode, ServiceError, Timestamp, UniqueId};
use meridian_state::rules::identities::session_keys::SESSION_SECONDS_MAX;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::credentials::lookup::Lookup;
use crate::credentials::secret_text;
use crate::key_ring::log_internal;

/// The holder of temporary credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionHolder {
    /// The root user.
    Root,
    /// A user (`GetSessionToken`).
    User {
        /// Its unique id.
        id: UniqueId,
    },
    /// A role (`AssumeRole`).
    Role {
        /// Its unique id.
        id: UniqueId,
        /// The name of the session.
        session_name: String,
    },
    /// A federated user (`GetFederationToken`).
    Federated {
        /// The name of the session.
        name: String,
        /// The unique ID of the user that requested the credentials; `None` for the root user.
        issuer: Option<UniqueId>,
    },
}

/// Temporary credentials that are about to be issued.
#[derive(Clone, Debug)]
pub struct SessionGrant {
    /// The account.
    pub account: AccountId,
    /// The holder of the credentials.
    pub holder: SessionHolder,
    /// Other properties of the session, with its issue time and expiry time.
    pub session: Session,
}

/// Temporary credentials. `Debug` prints neither the secret nor the token.
#[derive(Clone)]
pub struct TemporaryCredentials {
    /// `ASIA…`
    pub access_key_id: String,
    /// The secret.
    pub secret: SecretAccessKey,
    /// The value for the header `x-amz-security-token`.
    pub session_token: String,
    /// Expiry time.
    pub expires_at: Timestamp,
    /// Size of the session data, in percent of the maximum size in a token.
    pub packed_percent: u32,
}

impl fmt::Debug for TemporaryCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut credentials = f.debug_struct("TemporaryCredentials");
        credentials
            .field("access_key_id", &self.access_key_id)
            .field("expires_at", &self.expires_at);
        credentials.finish_non_exhaustive()
    }
}

/// Content of a session token.
#[derive(Serialize, Deserialize)]
pub(super) struct Payload<'a> {
    pub(super) access_key_id: &'a str,
    pub(super) secret: &'a str,
    pub(super) account: AccountId,
    pub(super) holder: SessionHolder,
    pub(super) session: Session,
}

impl<'a> Payload<'a> {
    /// Encodes the payload, followed by the claims of its session if there are any. Released nodes
    /// ignore these.
    fn encode<'b>(&self, buffer: &'b mut [u8]) -> postcard::Result<&'b mut [u8]> {
        if self.session.claims.is_empty() {
            postcard::to_slice(self, buffer)
        } else {
            postcard::to_slice(&(self, &self.session.claims), buffer)
        }
    }

    pub(super) fn decode(bytes: &'a [u8]) -> postcard::Result<Self> {
        let (mut payload, rest) = postcard::take_from_bytes::<Self>(bytes)?;
        if !rest.is_empty() {
            payload.session.claims = postcard::from_bytes(rest)?;
        }
        Ok(payload)
    }
}

/// Size of the buffer for the content of a token. It is larger than the maximum, so that the error
/// message can state the actual size.
const PAYLOAD_BUFFER_LEN: usize = 16 * PAYLOAD_LEN_MAX;

impl Lookup<'_> {
    /// Returns the key that seals new tokens.
    pub(super) fn sealing_key(&self) -> Result<Arc<SessionKey>, ServiceError> {
        let row = self.state.identities().sealing_session_key(self.now).ok_or_else(|| {
            let message = "This Region has no key for session tokens yet. Try the request again.";
            ServiceError::new(ErrorCode::IamServiceFailure, message)
        })?;
        self.cache.session_key(self.ring, self.state, row)
    }

    pub(crate) fn issue(&self, grant: SessionGrant) -> Result<TemporaryCredentials, ServiceError> {
        let session_key = self.sealing_key()?;
        let (access_key_id, secret) = new_access_key()?;
        let SessionGrant { account, holder, session } = grant;
        let expires_at = session.expires_at;
        let packed_what = packed_what(&session);
        if expires_at.since(self.now) > Duration::from_secs(SESSION_SECONDS_MAX.into()) {
            return Err(ServiceError::internal()); // the session would outlive its key
        }
        let payload = Payload {
            access_key_id: &access_key_id,
            secret: secret.expose(),
            account,
            holder,
            session,
        };
        // This buffer is wiped. One that grows would leave copies of the secret in memory.
        let mut buffer = Zeroizing::new(vec![0; PAYLOAD_BUFFER_LEN]);
        let packed =
            payload.encode(&mut buffer).map_err(|_| too_large(packed_what, PAYLOAD_BUFFER_LEN))?;
        let packed_percent = percent(packed.len());
        let token = session_key.seal(packed).map_err(|error| not_sealed(packed_what, error))?;
        let session_token = STANDARD.encode(token);
        Ok(TemporaryCredentials {
            access_key_id,
            secret,
            session_token,
            expires_at,
            packed_percent,
        })
    }
}

/// Returns the ID and the secret of new temporary credentials.
pub(super) fn new_access_key() -> Result<(String, SecretAccessKey), ServiceError> {
    let id = identity_secret::generate_id(id_prefix::TEMPORARY_ACCESS_KEY)
        .map_err(log_internal("generating temporary credentials"))?;
    let secret = identity_secret::generate_secret_access_key()
        .map_err(log_internal("generating temporary credentials"))?;
    Ok((id, secret_text(&secret).map_err(|_| ServiceError::internal())?))
}

fn not_sealed(packed_what: &str, error: SealTokenError) -> ServiceError {
    match error {
        SealTokenError::TooLong(len) => too_large(packed_what, len),
        SealTokenError::Random(error) => log_internal("sealing a session token")(error),
    }
}

/// Returns the name in STS messages for the data that takes up space in the token.
fn packed_what(session: &Session) -> &'static str {
    let has_policies = !session.policies.is_empty() || !session.policy_arns.is_empty();
    if has_policies { "session policies and tags" } else { "session tags" }
}

fn too_large(packed_what: &str, len: usize) -> ServiceError {
    let used = percent(len);
    let message = format!("Packed size of {packed_what} consumes {used}% of allotted space.");
    ServiceError::new(ErrorCode::StsPackedPolicyTooLarge, message)
}

fn percent(len: usize) -> u32 {
    u32::try_from((len * 100).div_ceil(PAYLOAD_LEN_MAX)).unwrap_or(u32::MAX)
}
