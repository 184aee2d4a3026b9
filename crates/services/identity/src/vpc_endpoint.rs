//! VPC endpoints: listeners with an ID and an optional policy.

use std::sync::Arc;

use meridian_model::{AccountId, ServiceError};
use meridian_policy::{Policy, PolicyKind};
use serde::{Deserialize, Serialize};

/// A VPC endpoint of this Region. Cheap to clone.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Described", into = "Described")]
pub struct VpcEndpoint {
    inner: Arc<Inner>,
    /// Not encoded with the rest, because released nodes do not know it.
    account: Option<AccountId>,
}

#[derive(Debug)]
struct Inner {
    described: Described,
    policy: Option<Arc<Policy>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    vpc_endpoint_id: String,
    vpc_id: Option<String>,
    policy: Option<String>,
}

impl VpcEndpoint {
    /// Returns the endpoint `vpc_endpoint_id` of the VPC `vpc_id`. Without a policy, it does not
    /// restrict requests.
    ///
    /// # Errors
    /// `MalformedPolicyDocumentException` if `policy` is not a valid endpoint policy.
    pub fn new(
        vpc_endpoint_id: String,
        vpc_id: Option<String>,
        policy: Option<String>,
    ) -> Result<Self, ServiceError> {
        Described { vpc_endpoint_id, vpc_id, policy }.try_into()
    }

    /// Returns the endpoint with this owner.
    #[must_use]
    pub fn of_account(self, account: Option<AccountId>) -> Self {
        Self { account, ..self }
    }

    /// The owner of the endpoint and of its VPC, if the configuration names one.
    #[must_use]
    pub fn account(&self) -> Option<AccountId> {
        self.account
    }

    /// ID of the endpoint: `aws:SourceVpce` in policies, and `vpcEndpointId` in audit records.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.inner.described.vpc_endpoint_id
    }

    /// ID of the VPC: `aws:SourceVpc` in policies.
    #[must_use]
    pub fn vpc_id(&self) -> Option<&str> {
        self.inner.described.vpc_id.as_deref()
    }

    /// Returns the endpoint policy.
    #[must_use]
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.inner.policy.as_ref()
    }
}

impl TryFrom<Described> for VpcEndpoint {
    type Error = ServiceError;

    fn try_from(described: Described) -> Result<Self, ServiceError> {
        let policy = described.policy.as_deref().map(parse_policy).transpose()?;
        Ok(Self { inner: Arc::new(Inner { described, policy }), account: None })
    }
}

/// Parses a policy. It comes from a file of an operator, so an error names the line if it can.
fn parse_policy(text: &str) -> Result<Arc<Policy>, ServiceError> {
    Policy::parse(text, PolicyKind::Endpoint).map(Arc::new).map_err(|refusal| {
        match serde_json::from_str::<serde_json::Value>(text) {
            Ok(_) => refusal,
            Err(error) => {
                ServiceError::new(refusal.code, format!("The policy is not JSON: {error}."))
            }
        }
    })
}

impl From<VpcEndpoint> for Described {
    fn from(endpoint: VpcEndpoint) -> Self {
        endpoint.inner.described.clone()
    }
}
