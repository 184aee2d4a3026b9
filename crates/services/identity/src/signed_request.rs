//! Signed requests in their original form, so that the leader of the Region and other Regions can
//! verify them again.

use std::fmt;

use http::header::REFERER;
use http::request::Parts;
use http::{HeaderName, Request};
use meridian_aws_protocol::query::{Form, QueryError};
use meridian_aws_protocol::sigv4::{Accepted, SignatureError, check_recent, requested_operation};
use meridian_model::{Operation, Timestamp};
use serde::{Deserialize, Serialize};

use crate::credentials::CredentialStore;
use crate::verifier::{Verified, Verifier};

/// A signed request in its original form. `Debug` does not print its content, because that may
/// include a session token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRequest {
    method: String,
    uri: String,
    headers: Vec<(String, Vec<u8>)>,
    body: Vec<u8>,
    received_at: Timestamp,
}

impl SignedRequest {
    /// Creates a copy of the request, which arrived at `received_at`.
    #[must_use]
    pub fn new(parts: &Parts, body: &[u8], received_at: Timestamp) -> Self {
        let header = |(name, value): (&HeaderName, &http::HeaderValue)| {
            (name.to_string(), value.as_bytes().to_vec())
        };
        Self {
            method: parts.method.to_string(),
            uri: parts.uri.to_string(),
            headers: parts.headers.iter().map(header).collect(),
            body: body.to_vec(),
            received_at,
        }
    }

    /// Verifies the signature with the access keys in `store`. The request must have arrived at
    /// most five minutes before `now`.
    ///
    /// # Errors
    /// [`SignatureError`]. The request must not be executed then.
    pub fn verify(
        &self,
        store: impl CredentialStore,
        now: Timestamp,
        accepted: Accepted<'_>,
    ) -> Result<Verified, SignatureError> {
        check_recent(self.received_at, now)?;
        Verifier::for_one_request(store).verify(
            &self.parts()?,
            &self.body,
            self.received_at,
            accepted,
        )
    }

    /// Returns the head of the request.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn parts(&self) -> Result<Parts, SignatureError> {
        let mut request = Request::builder().method(self.method.as_str()).uri(self.uri.as_str());
        for (name, value) in &self.headers {
            request = request.header(name.as_str(), value.as_slice());
        }
        let request = request
            .body(())
            .map_err(|_| SignatureError::MalformedAuthorization("the request is damaged"))?;
        Ok(request.into_parts().0)
    }

    /// The `Referer` header.
    #[must_use]
    pub fn referer(&self) -> Option<String> {
        let (_, value) = self.headers.iter().find(|(name, _)| name == REFERER.as_str())?;
        Some(String::from_utf8_lossy(value).into_owned())
    }

    /// The body.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The operation in the JSON protocol; `None` for other requests.
    ///
    /// # Errors
    /// As [`SignedRequest::verify`], if the stored request is damaged.
    pub fn operation(&self) -> Result<Option<Operation>, SignatureError> {
        Ok(requested_operation(&self.parts()?.headers))
    }

    /// The parameters of the request in the query protocol.
    ///
    /// # Errors
    /// If the request contains no valid form.
    pub fn form(&self) -> Result<Form, QueryError> {
        let query = self.uri.split_once('?').map_or("", |(_, query)| query);
        Form::parse(&[query.as_bytes(), &self.body])
    }
}

impl fmt::Debug for SignedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedRequest")
            .field("received_at", &self.received_at)
            .finish_non_exhaustive()
    }
}
