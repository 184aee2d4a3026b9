//! Finds the caller of a signed request.

use std::num::NonZeroUsize;
use std::sync::Arc;

use http::request::Parts;
use meridian_aws_protocol::sigv4::{
    Accepted, ClientCredentials, Service, Signature, SignatureError, SigningKeyCache,
    verify_for_service,
};
use meridian_model::{Region, Timestamp};

use crate::caller::Caller;
use crate::credentials::{
    ACCESS_KEY_ID_LENGTH_MAX, AccessKey, ClaimedCredentials, CredentialStore,
};
use crate::{delegation, service_calls};

/// The result of a successful verification.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The signer, or the principal on behalf of which a service signed.
    pub caller: Arc<Caller>,
    /// The Region that the request is for.
    pub region: Region,
    /// The service that the request is for.
    pub service: Service,
    /// The time of the signature, by the clock of the caller.
    pub signed_at: Timestamp,
}

/// Verifies signatures against the access keys of a store. Shared by all connections.
pub struct Verifier<S> {
    store: S,
    keys: SigningKeyCache,
}

impl<S: CredentialStore> Verifier<S> {
    /// Creates a verifier for the access keys in `store`.
    pub fn new(store: S) -> Self {
        Self { store, keys: SigningKeyCache::default() }
    }

    /// Creates a verifier for a single request. It allocates no memory for further signing keys.
    pub(crate) fn for_one_request(store: S) -> Self {
        Self { store, keys: SigningKeyCache::with_capacity(NonZeroUsize::MIN) }
    }

    /// Verifies that the owner of an access key recently signed exactly this request. `body` is the
    /// whole body as received.
    ///
    /// # Errors
    /// [`SignatureError`]. The request must not be executed then.
    pub fn verify(
        &self,
        parts: &Parts,
        body: &[u8],
        now: Timestamp,
        accepted: Accepted<'_>,
    ) -> Result<Verified, SignatureError> {
        let signature = Signature::of(parts)?;
        let claim = signature.claim(now, accepted)?;
        let claimed = ClaimedCredentials {
            access_key_id: claim.access_key_id,
            session_token: claim.session_token,
            region: &claim.region,
        };
        let signer = if let Some(caller) = self.store.danger_unverified_caller(claimed) {
            caller
        } else {
            let access_key = self.access_key(claimed)?;
            claim.verify(body, &access_key.secret, &self.keys)?;
            access_key.caller
        };
        // The use counts from here on, even if the request is refused.
        let service = claim.service.as_str();
        self.store.note_use(&signer, service, &claim.region);
        let caller =
            service_calls::resolve_caller(&self.store, signer, &parts.headers, &claim.region)?;
        if caller.service_call.is_some() {
            self.store.note_use(&caller, service, &claim.region);
        }
        Ok(Verified {
            caller,
            region: claim.region,
            service: claim.service,
            signed_at: claim.signed_at,
        })
    }

    /// Verifies the `Authorization` header of a request to a `service` that nodes don't have, and
    /// returns the caller. `region` is the Region in the signature.
    ///
    /// # Errors
    /// [`SignatureError`]. The request must not be executed then.
    pub fn verify_for_other_service(
        &self,
        parts: &Parts,
        body: &[u8],
        now: Timestamp,
        service: &str,
        region: &Region,
    ) -> Result<Arc<Caller>, SignatureError> {
        let claimed = delegation::claimed_credentials(parts, region)
            .ok_or(SignatureError::MissingAuthenticationToken)?;
        if let Some(caller) = self.store.danger_unverified_caller(claimed) {
            return Ok(caller);
        }
        let AccessKey { secret, caller } = self.access_key(claimed)?;
        let access_key_id = claimed.access_key_id.to_owned();
        verify_for_service(
            parts,
            body,
            now,
            service,
            [&ClientCredentials { access_key_id, secret }],
        )?;
        if let Some(service) = delegation::SERVICES.into_iter().find(|known| *known == service) {
            self.store.note_use(&caller, service, region);
        }
        Ok(caller)
    }

    /// Returns the owner of an access key, without any proof that it has asked for something.
    ///
    /// # Errors
    /// If the access key is not valid.
    pub fn danger_caller_of(
        &self,
        claimed: ClaimedCredentials<'_>,
    ) -> Result<Arc<Caller>, SignatureError> {
        match self.store.danger_unverified_caller(claimed) {
            Some(caller) => Ok(caller),
            None => Ok(self.access_key(claimed)?.caller),
        }
    }

    /// Looks up the access key that the request claims to use.
    fn access_key(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, SignatureError> {
        if claimed.access_key_id.len() > ACCESS_KEY_ID_LENGTH_MAX {
            return Err(SignatureError::UnrecognizedClient);
        }
        Ok(self.store.lookup(claimed)?)
    }
}
