//! Access keys of this Region for the verification of signatures, and new sessions.

use std::sync::Arc;

use meridian_aws_protocol::documents::Protocol;
use meridian_aws_protocol::query::QueryCall;
use meridian_aws_protocol::sigv4::{Accepted, iam_signing_regions};
use meridian_identity::{
    AccessKey, Caller, ClaimedCredentials, CredentialFault, CredentialStore, FallbackStore,
    SignedRequest, Verified,
};
use meridian_model::{Region, Request, ServiceError};
use meridian_state::RegionState;

use crate::authorization::service_calls::{
    check_direct, check_operation, check_query, lacks_mfa_for_iam,
};
use crate::changes::signed_calls::VerifiedRequest;
use crate::credential_usage::CredentialUsage;
use crate::credentials::cache::CredentialCache;
use crate::credentials::lookup::Lookup;
use crate::credentials::{SessionGrant, TemporaryCredentials, represented_caller};
use crate::key_ring::KeyRing;
use crate::node::NodeContext;

/// Finds the access keys and sessions of a Region, and verifies signatures with them.
#[derive(Clone, Debug)]
pub struct Authenticator {
    node: NodeContext,
    cache: Arc<CredentialCache>,
    pub(crate) usage: CredentialUsage,
}

/// The access keys of the identities of this Region, as this node has applied them.
impl CredentialStore for Authenticator {
    fn lookup(&self, claimed: ClaimedCredentials<'_>) -> Result<AccessKey, CredentialFault> {
        self.look_up(|lookup| lookup.access_key(claimed))
    }

    fn principal_for_service(
        &self,
        service: &Caller,
        arn: &str,
        _: &Region,
    ) -> Result<Caller, CredentialFault> {
        represented_caller(&self.node.state(), service, arn).ok_or(CredentialFault::Unrecognized)
    }
}

impl Authenticator {
    pub(crate) fn new(node: NodeContext) -> Self {
        let usage = CredentialUsage::new(node.clone());
        Self { node, cache: Arc::new(CredentialCache::new()), usage }
    }

    /// Notes that a client has signed a request to `service` as `caller`. This isn't part of this
    /// type's [`CredentialStore`], which also verifies requests that another node has noted.
    pub fn note_use(&self, caller: &Caller, service: &'static str) {
        self.usage.note(caller, service);
    }

    /// Removes the credentials from memory that `state` has deleted or deactivated.
    pub(crate) fn forget_unusable(&self, state: &RegionState) {
        self.cache.forget_unusable(state, self.node.now());
    }

    /// Issues temporary credentials. The authorization must happen before this call.
    ///
    /// # Errors
    /// `PackedPolicyTooLarge` if the policies and tags of the session do not fit into a token.
    pub fn issue_session(&self, grant: SessionGrant) -> Result<TemporaryCredentials, ServiceError> {
        self.lookup_in(&self.node.state(), self.node.ring()?).issue(grant)
    }

    /// Looks for credentials in the newest state.
    pub(crate) fn look_up<T>(
        &self,
        find: impl Fn(Lookup<'_>) -> Result<T, CredentialFault>,
    ) -> Result<T, CredentialFault> {
        let ring = self.node.ring().map_err(|_| CredentialFault::Sealed)?;
        let look_up = || find(self.lookup_in(&self.node.state(), ring));
        match look_up() {
            // A node that has not caught up, or has lost its data, may lack the access key. Clients
            // must retry.
            Err(CredentialFault::Unrecognized)
                if self.node.group().freshness().is_none()
                    || self.node.group().successor().is_some()
                    || self.node.is_catching_up() =>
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
            cache: &self.cache,
            configured: self.node.configured_credentials(),
            is_for_development: self.node.config().monitoring.is_for_development,
            now: self.node.now(),
        }
    }

    /// Verifies the signature of a request to the Region `signed_for`. Returns the caller and the
    /// decoded request. Refuses requests that callers of this kind may never send.
    pub(crate) fn verify_request(
        &self,
        request: &SignedRequest,
        signed_for: &Region,
    ) -> Result<(Arc<Caller>, VerifiedRequest), ServiceError> {
        let cluster = self.node.cluster_regions();
        let store = FallbackStore(Arc::clone(self.node.configured_credentials()), self.clone());
        let accepted = Accepted {
            regions: std::slice::from_ref(signed_for),
            iam_signing_regions: &iam_signing_regions(cluster.regions),
            iam_home_region: &cluster.home,
            services: &meridian_aws_protocol::sigv4::Service::ALL,
            other_regions: "",
        };
        let Verified { caller, service, .. } =
            request.verify(store, self.node.signature_time(), accepted)?;
        let signed = if let meridian_aws_protocol::sigv4::Service::Monitoring(_) = service {
            let parts = request.parts()?;
            let protocol =
                Protocol::of(&parts).ok_or_else(ServiceError::request_unknown_to_node)?;
            let call =
                meridian_monitoring::MonitoringCall::decode(protocol, &parts, request.body())?;
            check_direct(&caller, call.operation.name)?;
            VerifiedRequest::Monitoring(call)
        } else if service == meridian_aws_protocol::sigv4::Service::Sts {
            return Err(ServiceError::request_unknown_to_node());
        } else if service == meridian_aws_protocol::sigv4::Service::Iam {
            let form = request.form().map_err(|_| ServiceError::request_unknown_to_node())?;
            let call = QueryCall::read(service, &form)
                .map_err(|_| ServiceError::request_unknown_to_node())?;
            if lacks_mfa_for_iam(&caller) || check_query(&caller, &call).is_err() {
                return Err(ServiceError::credentials_not_for_iam());
            }
            VerifiedRequest::Identities(form)
        } else {
            let operation =
                request.operation()?.ok_or_else(ServiceError::request_unknown_to_node)?;
            check_operation(&caller, operation)?;
            VerifiedRequest::Keys(Box::new(Request::decode(operation, request.body())?))
        };
        Ok((caller, signed))
    }
}
