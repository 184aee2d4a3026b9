//! Responses as a node creates them.

use meridian_identity::VpcEndpoint;
use meridian_model::nodes::Joining;
use meridian_model::{Region, ServiceError};
use meridian_state::operator::key_records::KeyEntry;
use serde::{Deserialize, Serialize};

use crate::admin::accounts::{AccountStatus, NewAccount, UnitStatus};
use crate::admin::failover::{IdentityHome, PromotedPage, Removal};
use crate::admin::monitoring::{AuditPage, Quotas, Testimony};
use crate::admin::node_status::NodeStatus;
use crate::admin::policies::{PolicyCheck, Simulated};
use crate::admin::set_aside::SetAsideChanges;
use crate::admin::status::{KeySetStatus, RegionStatus};

/// The result of any request. Its JSON does not name the variant: a client knows the type from its
/// [`AdminCall`](crate::admin::AdminCall).
#[derive(Clone, Debug)]
pub enum Response {
    /// The request has no result.
    Done,
    /// A sentence for the operator.
    Message(String),
    /// The Regions that a listener serves.
    Regions(Vec<Region>),
    /// The private endpoints of a node.
    VpcEndpoints(Vec<VpcEndpoint>),
    /// The status of a node.
    Node(NodeStatus),
    /// The status of a Region.
    Status(Box<RegionStatus>),
    /// The status of a key set.
    KeySet(Box<KeySetStatus>),
    /// The new leader.
    Leader(Leader),
    /// The result of a simulation.
    Simulated(Simulated),
    /// The result of a check of the stored policies.
    PolicyCheck(PolicyCheck),
    /// One page of ownership records.
    KeyRecords(Vec<KeyEntry>),
    /// One page of a promotion.
    Promoted(PromotedPage),
    /// The number of signatures that were stored.
    StoredSignatures(usize),
    /// The new home of identities.
    IdentityHome(IdentityHome),
    /// Progress of the removal of a Region.
    Removal(Removal),
    /// The new key for session tokens.
    SessionKeys(RenewedSessionKeys),
    /// Progress of a node that is being added.
    Joining(Joining),
    /// Audit records.
    AuditPage(AuditPage),
    /// The witnessed heads of an audit trail.
    Testimony(Testimony),
    /// Quotas.
    Quotas(Quotas),
    /// A new account.
    NewAccount(NewAccount),
    /// Accounts.
    Accounts(Vec<AccountStatus>),
    /// Organizations and their units.
    Units(Vec<UnitStatus>),
    /// The identity changes that are set aside.
    SetAside(SetAsideChanges),
    /// The JSON that the leader returned for a forwarded request. It is passed on unchanged,
    /// because the leader may run a newer version with more fields.
    Forwarded(Vec<u8>),
}

impl Response {
    /// Returns the JSON for an operator, or for the node that forwarded the request.
    ///
    /// # Errors
    /// If the response contains a path that is not UTF-8.
    pub fn into_json(self) -> serde_json::Result<Vec<u8>> {
        match self {
            Self::Done => serde_json::to_vec(&()),
            Self::Message(text) => serde_json::to_vec(&text),
            Self::Regions(regions) => serde_json::to_vec(&regions),
            Self::VpcEndpoints(endpoints) => with_sorted_fields(&endpoints),
            Self::Node(status) => with_sorted_fields(&status),
            Self::Status(status) => serde_json::to_vec(&status),
            Self::KeySet(status) => serde_json::to_vec(&status),
            Self::Leader(leader) => serde_json::to_vec(&leader),
            Self::Simulated(simulated) => serde_json::to_vec(&simulated),
            Self::PolicyCheck(check) => serde_json::to_vec(&check),
            Self::KeyRecords(page) => serde_json::to_vec(&page),
            Self::Promoted(page) => serde_json::to_vec(&page),
            Self::StoredSignatures(count) => serde_json::to_vec(&count),
            Self::IdentityHome(home) => serde_json::to_vec(&home),
            Self::Removal(removal) => serde_json::to_vec(&removal),
            Self::SessionKeys(renewed) => serde_json::to_vec(&renewed),
            Self::Joining(joining) => serde_json::to_vec(&joining),
            Self::AuditPage(page) => serde_json::to_vec(&page),
            Self::Testimony(testimony) => serde_json::to_vec(&testimony),
            Self::Quotas(quotas) => serde_json::to_vec(&quotas),
            Self::NewAccount(account) => serde_json::to_vec(&account),
            Self::Accounts(accounts) => serde_json::to_vec(&accounts),
            Self::Units(units) => serde_json::to_vec(&units),
            Self::SetAside(changes) => serde_json::to_vec(&changes),
            Self::Forwarded(json) => Ok(json),
        }
    }
}

/// Responses about a node's own process have their fields in alphabetical order.
fn with_sorted_fields(response: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&serde_json::to_value(response)?)
}

/// The new leader of the Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// Its node ID.
    pub leader: u64,
}

/// The key that seals session tokens from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewedSessionKeys {
    /// Its ID.
    pub session_key: String,
}

/// An error response. Either nothing was done, or the result is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "camelCase")]
#[error("{message} ({code})")]
pub struct Refusal {
    /// Error code, such as `ValidationException`.
    pub code: String,
    /// Text for the operator.
    pub message: String,
}

impl Refusal {
    /// Returns the error for an invalid request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { code: "ValidationException".to_owned(), message: message.into() }
    }

    /// Returns the error for an operation that is temporarily unavailable.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self { code: "ServiceUnavailableException".to_owned(), message: message.into() }
    }
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        Self { code: error.code.as_str().to_owned(), message: error.message }
    }
}
