//! Requests of the KMS API and their signatures.

use anyhow::{Context, Result};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use http::{Method, Request as HttpRequest};
use http_body_util::Full;
use meridian_aws_protocol::sigv4;
use meridian_aws_protocol::sigv4::{ClientCredentials, Service};
use meridian_model::{Region, Request, Timestamp};

use crate::connection::OutgoingRequest;
use crate::endpoint::Endpoint;

/// The part of `X-Amz-Target` before the name of the operation.
const TARGET_PREFIX: &str = "TrentService.";

/// Signs requests for one Region of one server.
#[derive(Clone)]
pub struct Signer {
    credentials: ClientCredentials,
    session_token: Option<HeaderValue>,
    region: Region,
    authority: HeaderValue,
}

impl Signer {
    /// Creates a signer for long-term credentials.
    #[must_use]
    pub fn new(credentials: ClientCredentials, region: Region, endpoint: &Endpoint) -> Self {
        let authority = endpoint.authority().clone();
        Self { credentials, session_token: None, region, authority }
    }

    /// Adds the token that belongs to temporary credentials.
    ///
    /// # Errors
    /// If the token contains characters that a header cannot contain.
    pub fn with_session_token(mut self, token: &str) -> Result<Self> {
        let mut value = HeaderValue::from_str(token)
            .context("the session token contains characters that a header cannot contain")?;
        value.set_sensitive(true);
        self.session_token = Some(value);
        Ok(self)
    }

    /// Returns the HTTP request of `call`, signed with the time `now`.
    ///
    /// # Errors
    /// If the access key ID contains characters that a header cannot contain.
    pub fn sign(&self, call: &UnsignedCall, now: Timestamp) -> Result<OutgoingRequest> {
        let headers = [
            (CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1")),
            (sigv4::TARGET, call.target.clone()),
        ];
        self.sign_post(Service::Kms, headers, call.body.clone(), now)
    }

    /// Returns a request to IAM with this form, signed with the time `now`. It asks for JSON.
    ///
    /// # Errors
    /// If the access key ID contains characters that a header cannot contain.
    pub fn sign_for_iam(&self, form: String, now: Timestamp) -> Result<OutgoingRequest> {
        let headers = [
            (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
            (ACCEPT, HeaderValue::from_static("application/json")),
        ];
        self.sign_post(Service::Iam, headers, form.into(), now)
    }

    fn sign_post(
        &self,
        service: Service,
        headers: [(HeaderName, HeaderValue); 2],
        body: Bytes,
        now: Timestamp,
    ) -> Result<OutgoingRequest> {
        let (mut parts, ()) = HttpRequest::new(()).into_parts();
        parts.method = Method::POST;
        parts.headers.insert(HOST, self.authority.clone());
        parts.headers.extend(headers);
        if let Some(token) = &self.session_token {
            parts.headers.insert("x-amz-security-token", token.clone());
        }
        sigv4::sign(&mut parts, &body, &self.credentials, &self.region, service.as_str(), now)
            .context("signing a request")?;
        Ok(HttpRequest::from_parts(parts, Full::new(body)))
    }
}

/// An operation and its body, which can be signed any number of times.
#[derive(Clone)]
pub struct UnsignedCall {
    target: HeaderValue,
    body: Bytes,
}

impl UnsignedCall {
    /// Creates a call from the name of an operation and a body that need not be valid.
    ///
    /// # Errors
    /// If the name contains characters that a header cannot contain.
    pub fn new(operation: &str, body: impl Into<Bytes>) -> Result<Self> {
        let target = HeaderValue::try_from(format!("{TARGET_PREFIX}{operation}"))
            .context("the name of the operation")?;
        Ok(Self { target, body: body.into() })
    }

    /// Returns the name of the operation.
    pub(crate) fn operation(&self) -> String {
        String::from_utf8_lossy(&self.target.as_bytes()[TARGET_PREFIX.len()..]).into_owned()
    }
}

impl From<&Request> for UnsignedCall {
    fn from(request: &Request) -> Self {
        Self::new(request.operation().name(), request.to_json())
            .expect("operations are named in ASCII")
    }
}
