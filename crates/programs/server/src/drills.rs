//! What failover tests need from the API of a node.

use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use meridian_audit::ids;
use meridian_identity::{CallContext, Caller, ClaimedCredentials};
use meridian_model::{GrantId, Region, Request, ServiceError};

use crate::api::Api;
use crate::trust::Client;

/// Names a grant that counts only if the request has its token. Anyone may send this header,
/// because it can only take access away from the same request.
pub const LATE_GRANTS: HeaderName = HeaderName::from_static("x-meridian-late-grant");

pub(crate) fn late_grants(headers: &HeaderMap) -> Vec<GrantId> {
    headers.get_all(LATE_GRANTS).iter().filter_map(|id| id.to_str().ok()?.parse().ok()).collect()
}

impl Api {
    /// Returns the owner of an access key, without a signature. Only for nodes that accept faults.
    ///
    /// # Errors
    /// If the access key is not valid.
    pub fn danger_caller_of(
        &self,
        claimed: ClaimedCredentials<'_>,
    ) -> Result<Arc<Caller>, ServiceError> {
        Ok(self.verifier.danger_caller_of(claimed)?)
    }

    /// Executes a request that `caller` has not signed, and discards the response. Only for nodes
    /// that accept faults, and for requests that change nothing.
    ///
    /// # Errors
    /// The error that the caller would get.
    ///
    /// # Panics
    /// If `region` isn't served here.
    pub async fn danger_try_as(
        &self,
        caller: Arc<Caller>,
        client: Client,
        user_agent: &str,
        region: &Region,
        request: Request,
    ) -> Result<(), ServiceError> {
        let context = CallContext {
            request_id: ids::unique_id().to_string(),
            caller,
            source_ip: client.address,
            user_agent: Some(user_agent.to_owned()),
            referer: None,
            host_header: None,
            is_secure: client.is_secure,
            tls: None,
            endpoint: None,
            signed: None,
            late_grants: Vec::new(),
        };
        let (_, endpoint) = self.endpoint(region);
        endpoint.call(context, request).await.map(drop)
    }
}
