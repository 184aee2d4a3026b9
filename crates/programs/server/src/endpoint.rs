//! The interface between the server and the Regions that it serves.
//!
//! The server handles HTTP and the protocols of the API. An [`Endpoint`] handles the operations of
//! one Region, with one or more nodes.

use std::time::Instant;

use futures::future::BoxFuture;
use meridian_aws_protocol::query::{ActionOutput as QueryMembers, Form, QueryError};
use meridian_aws_protocol::sigv4::Service as IdentityService;
use meridian_identity::delegation::{Grant, Question};
use meridian_identity::{CallContext, Caller};
use meridian_model::{ErrorCode, Operation, Region, Request, ServiceError};
use meridian_system::workload::Claim;
use serde::{Deserialize, Serialize};

/// A Region that is served to clients.
pub trait Endpoint: Send + Sync + 'static {
    /// Returns the name of the Region. Requests must be signed for it.
    fn region(&self) -> &Region;

    /// Returns the share to which a caller's requests are charged.
    ///
    /// # Errors
    /// If no node is running.
    fn claim(&self, caller: &Caller) -> Result<Claim, ServiceError>;

    /// Waits until the verifier knows every access key whose creation has been acknowledged.
    /// Returns false after a few seconds without a leader.
    fn await_access_keys(&self) -> BoxFuture<'_, bool>;

    /// Handles one authenticated, well-formed request, and returns the body of the response.
    ///
    /// The future is dropped when the client disconnects. An implementation must still complete and
    /// record every change that it has started.
    ///
    /// # Errors
    /// The error that is sent to the client.
    fn call(
        &self,
        context: CallContext,
        request: Request,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>>;

    /// Handles one authenticated request of the query protocol to IAM or STS, and returns the
    /// members of the response.
    ///
    /// As with [`Endpoint::call`], changes that have started must be completed and recorded.
    ///
    /// # Errors
    /// The error that is sent to the client.
    fn query(
        &self,
        context: CallContext,
        service: IdentityService,
        form: Form,
    ) -> BoxFuture<'_, Result<QueryMembers, QueryError>>;

    /// Handles one authenticated request to a service for monitoring, and returns its response.
    ///
    /// As with [`Endpoint::call`], changes that have started must be completed and recorded.
    ///
    /// # Errors
    /// The error that is sent to the client.
    fn call_monitoring(
        &self,
        context: CallContext,
        call: meridian_monitoring::MonitoringCall,
    ) -> BoxFuture<'_, Result<serde_json::Value, ServiceError>>;

    /// Answers CloudFormation's question about an authenticated request.
    ///
    /// # Errors
    /// The error that is sent to the client. Only clusters for tests return anything else.
    fn answer_question(
        &self,
        context: CallContext,
        question: Question,
    ) -> BoxFuture<'_, Result<Grant, ServiceError>>;

    /// Returns the certificate of the key that signs notifications, if the Region has one.
    fn notification_certificate(&self) -> Option<String>;

    /// Verifies the token in a request for `AssumeRoleWithWebIdentity`, which is not signed, and
    /// returns the caller.
    ///
    /// # Errors
    /// The error that is sent to the client.
    fn authenticate_web_identity<'a>(
        &'a self,
        form: &'a Form,
    ) -> BoxFuture<'a, Result<Caller, QueryError>>;

    /// Records that an authenticated request was refused because it could not be decoded.
    ///
    /// # Errors
    /// If the record cannot be written. The client then receives this error instead of `error`.
    fn record_refusal<'a>(
        &'a self,
        context: &'a CallContext,
        operation: Operation,
        error: &'a ServiceError,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;

    /// Counts a request in its caller's metrics, if it was refused outside of [`Self::call`].
    fn count_refusal(
        &self,
        caller: &Caller,
        operation: Operation,
        error: ErrorCode,
        started: Instant,
    );

    /// Returns whether `request` can change the Region. If so, [`CallContext::signed`] has the
    /// request as it was signed.
    fn is_changed_by(&self, request: &Request) -> bool;

    /// Returns the state of each node of the endpoint.
    fn readiness(&self) -> Vec<NodeReadiness>;
}

/// State of one node, as `/readyz` reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools)] // operators check each of these conditions on its own
pub struct NodeReadiness {
    /// Name of the node.
    pub node: String,
    /// True if the node can serve every kind of request.
    pub ready: bool,
    /// True if the node waits for its root key.
    pub sealed: bool,
    /// True if the node knows the leader of its Region.
    pub leader_known: bool,
    /// True if the state of the node is recent enough for cryptographic operations.
    pub fresh: bool,
    /// True if the node can write its audit trail.
    pub recording: bool,
    /// True if other nodes have newer data of the Region.
    pub superseded: bool,
    /// True if the node or its Region has been removed from the cluster.
    #[serde(default)]
    pub removed: bool,
    /// True if the node's API certificate has expired.
    #[serde(default)]
    pub certificate_expired: bool,
    /// True if the node has tried to reach the other Regions since its start.
    pub greeted: bool,
    /// True if the node leads its Region.
    pub leader: bool,
    /// The home of identities that the node knows.
    pub identity_home: Option<Region>,
    /// Grows with each forced move. Of two homes, the one with the higher value is the current one.
    pub home_moves: u32,
    /// Grows with each planned move, and decides if `home_moves` is the same.
    #[serde(default)]
    pub home_hand_overs: u32,
    /// Present if the Region has a plan for automatic failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverReadiness>,
}

/// The plan of a Region for automatic failover, as `/readyz` reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverReadiness {
    /// Its witness.
    pub witness: Region,
    /// True on the leader, if the loss of the Region would be taken over now.
    pub protected: bool,
}
