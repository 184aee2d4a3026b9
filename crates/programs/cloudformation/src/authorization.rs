//! Asks a node about a request. The gateway has no access keys, and decides nothing about callers.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::request::Parts;
use meridian_aws_protocol::sigv4::claimed_scope;
use meridian_identity::delegation::{Action, Grant, QUESTION, Question, StackSession};
use meridian_model::{AccountId, Region};
use meridian_server::Connection;
use serde_json::Value;

use crate::client::Api;
use crate::error::{ApiError, Result};

/// The codes of a node's refusals, and their names in the query protocol.
const REFUSALS: [(&str, &str, StatusCode); 9] = [
    ("AccessDeniedException", "AccessDenied", StatusCode::FORBIDDEN),
    ("ExpiredTokenException", "ExpiredToken", StatusCode::FORBIDDEN),
    ("IncompleteSignatureException", "IncompleteSignature", StatusCode::BAD_REQUEST),
    ("InvalidSignatureException", "SignatureDoesNotMatch", StatusCode::FORBIDDEN),
    ("MissingAuthenticationTokenException", "MissingAuthenticationToken", StatusCode::FORBIDDEN),
    ("ThrottlingException", "Throttling", StatusCode::BAD_REQUEST),
    ("UnrecognizedClientException", "InvalidClientTokenId", StatusCode::FORBIDDEN),
    ("UnsupportedOperationException", "InvalidAction", StatusCode::BAD_REQUEST),
    ("ValidationException", "ValidationError", StatusCode::BAD_REQUEST),
];

/// A request of a client, as it has arrived.
pub(crate) struct Incoming {
    /// The handler of the port, which may serve only one Region.
    pub(crate) api: Arc<dyn Api>,
    pub(crate) connection: Connection,
    pub(crate) parts: Parts,
    pub(crate) body: Bytes,
}

impl Incoming {
    /// Has the signature verified. Returns the caller's account, and the Region of the request.
    pub(crate) async fn identify(&self) -> Result<(AccountId, Region)> {
        let region = claimed_scope(&self.parts).and_then(|scope| scope.region);
        let invalid = || ApiError::bad_request("IncompleteSignature", "The Region is invalid.");
        let region = region.ok_or_else(invalid)?;
        Ok((self.ask(&Question::Identify).await?.account, region))
    }

    /// Has the request authorized and recorded. Returns a session if the action needs one.
    pub(crate) async fn authorize(&self, action: Action) -> Result<Option<StackSession>> {
        Ok(self.ask(&Question::Authorize(Box::new(action))).await?.session)
    }

    /// Returns the session with which the request would act. Nothing is recorded.
    pub(crate) async fn try_out(&self, action: &Action) -> Result<StackSession> {
        let action = Action { needs_session: true, ..action.clone() };
        let grant = self.ask(&Question::Try(Box::new(action))).await?;
        grant.session.ok_or_else(|| ApiError::unavailable("The node has given no session."))
    }

    async fn ask(&self, question: &Question) -> Result<Grant> {
        let mut parts = self.parts.clone();
        parts.headers.insert(QUESTION, question.to_header());
        let unanswered = || {
            ApiError::unavailable("No node of the Region could check this request. Try it again.")
        };
        let response = self.api.send(&self.connection, &parts, self.body.clone()).await;
        let response = response.ok_or_else(unanswered)?;
        if response.status().is_success() {
            return serde_json::from_slice(response.body()).map_err(|_| unanswered());
        }
        let error: Value = serde_json::from_slice(response.body()).map_err(|_| unanswered())?;
        let message = error["message"].as_str().or(error["Message"].as_str()).unwrap_or_default();
        Err(match REFUSALS.iter().find(|(code, ..)| error["__type"] == *code) {
            Some((_, code, status)) => ApiError::new(*status, code, message),
            None => ApiError::unavailable(message),
        })
    }
}
