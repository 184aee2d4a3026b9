//! The keys that seal session tokens.

use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::{SecretBinding, SessionKey};
use meridian_model::ServiceError;
use meridian_model::time::days;
use meridian_state::Op;
use meridian_state::records::identities::SessionKeyRecord;
use meridian_state::records::identity_changes::{IdentityChange, NewSessionKey};

use crate::changes::commit::Rejected;
use crate::iam::Iam;
use crate::key_ring::log_internal;

/// Age at which a new key replaces the one that seals session tokens.
const SESSION_KEY_LIFETIME: Duration = days(30);

impl Iam {
    /// Adds a key for session tokens if there is none, or if the newest one is too old. Does
    /// nothing outside of the home Region of identities.
    pub(crate) async fn ensure_session_key(&self) -> Result<(), Rejected> {
        let state = self.node.state();
        let now = self.node.now();
        let is_fresh =
            |key: &Arc<SessionKeyRecord>| now.since(key.created_at) < SESSION_KEY_LIFETIME;
        let identities = state.identities();
        if !state.owns_identities() || identities.session_keys().any(is_fresh) {
            return Ok(());
        }
        let new = self.new_session_key()?;
        self.node.commit(Op::Identity(Box::new(IdentityChange::AddSessionKey(new)))).await.map(drop)
    }

    /// Returns a new key for session tokens, sealed.
    pub(crate) fn new_session_key(&self) -> Result<NewSessionKey, ServiceError> {
        let key =
            SessionKey::generate().map_err(log_internal("generating a key for session tokens"))?;
        let sealed = self.node.ring()?.seal_secret(
            &self.node.state(),
            &SecretBinding::SessionKey(key.id()),
            &key.to_secret(),
        )?;
        tracing::info!(session_key = %key.id(), "adding a key for session tokens");
        Ok(NewSessionKey { id: key.id(), sealed })
    }
}
