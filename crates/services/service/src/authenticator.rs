//! Access keys of this Region for the verification of signatures, and new sessions.

use meridian_identity::{AccessKey, Caller, ClaimedCredentials, CredentialFault, CredentialStore};
use meridian_model::{Region, ServiceError};
use meridian_state::RegionState;

use crate::credentials::lookup::Lookup;
use crate::credentials::{SessionGrant, TemporaryCredentials, represented_caller};
use crate::key_ring::KeyRing;
use crate::node::Service;

/// The access keys of the identities of this Region, as this node has applied them.
impl CredentialStore for Service {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        self.look_up(|lookup| lookup.access_key(claimed))
    }

    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        represented_caller(&self.state(), service, arn).ok_or(CredentialFault::Unrecognized)
    }
}

impl Service {
    /// Issues temporary credentials. The authorization must happen before this call.
    ///
    /// # Errors
    /// `PackedPolicyTooLarge` if the policies and tags of the session do not fit into a token.
    pub fn issue_session(&self, grant: SessionGrant) -> Result<TemporaryCredentials, ServiceError> {
        self.lookup_in(&self.state(), self.ring()?).issue(grant)
    }

    /// Looks for credentials in the newest state.
    pub(crate) fn look_up<T>(
        &self,
        find: impl Fn(Lookup<'_>) -> Result<T, CredentialFault>,
    ) -> Result<T, CredentialFault> {
        let ring = self.ring().map_err(|_| CredentialFault::Sealed)?;
        let look_up = || find(self.lookup_in(&self.state(), ring));
        match look_up() {
            // A node that has not caught up, or has lost its data, may lack the access key. Clients
            // must retry.
            Err(CredentialFault::Unrecognized)
                if self.group().freshness().is_none() || self.group().successor().is_some() =>
            {
                Err(CredentialFault::Unavailable)
            }
            Err(CredentialFault::Unrecognized) => look_up(), // it may have just caught up
            found => found,
        }
    }

    pub(crate) fn lookup_in<'a>(&'a self, state: &'a RegionState, ring: &'a KeyRing) -> Lookup<'a> {
        Lookup {
            state,
            ring,
            cache: self.credentials(),
            configured: self.configured_credentials(),
            is_for_development: self.config().monitoring.is_for_development,
            now: self.now(),
        }
    }
}
