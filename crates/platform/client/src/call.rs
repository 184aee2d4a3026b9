//! Calls of the KMS API: a request is signed and sent, and its response is decoded.

use http::StatusCode;
use meridian_model::{KmsRequest, Operation, Request, Response, ServiceError, Timestamp};

use crate::connection::{HttpResponse, TransportError};
use crate::members::Members;
use crate::signer::{Signer, UnsignedCall};
use crate::transport::Transport;

/// Reasons for a failed call.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was not sent, because the access key is not valid in a header.
    #[error("{operation} could not be signed")]
    Sign {
        /// Name of the operation.
        operation: String,
        /// The reason.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// There is no response. The service may have executed the request.
    #[error("{operation} got no response")]
    Transport {
        /// Name of the operation.
        operation: String,
        /// The reason.
        source: TransportError,
    },
    /// The service, or a proxy before it, has answered with an error.
    #[error("{operation}: {refusal}")]
    Refused {
        /// The operation.
        operation: Operation,
        /// The error.
        refusal: Refusal,
    },
    /// The response reports a success, but does not conform to the API.
    #[error("{operation} got an invalid response")]
    InvalidResponse {
        /// The operation.
        operation: Operation,
        /// The violation.
        source: ServiceError,
    },
}

impl CallError {
    /// Returns the error that the server has answered with; `None` for all other failures.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused { refusal, .. } => Some(refusal),
            Self::Sign { .. } | Self::Transport { .. } | Self::InvalidResponse { .. } => None,
        }
    }

    /// Returns whether the service has answered with the error code `code`.
    #[must_use]
    pub fn has_code(&self, code: &str) -> bool {
        self.refusal().is_some_and(|refusal| refusal.code.as_deref() == Some(code))
    }
}

/// A response that reports an error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", self.name())]
pub struct Refusal {
    /// The HTTP status.
    pub status: StatusCode,
    /// The error code of AWS, such as `NotFoundException`. Responses of proxies have none.
    pub code: Option<String>,
    /// The message; empty if there is none.
    pub message: String,
}

impl Refusal {
    /// Returns the error code, or a text such as `HTTP 502` if there is none.
    #[must_use]
    pub fn name(&self) -> String {
        self.code.clone().unwrap_or_else(|| format!("HTTP {}", self.status.as_u16()))
    }

    /// Returns whether a working service has decided against the request, so that neither a
    /// repetition nor another server would help.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.status.is_client_error()
            && self.status != StatusCode::TOO_MANY_REQUESTS
            && self.code.as_deref().is_some_and(|code| code != "ThrottlingException")
    }
}

impl Signer {
    /// Signs `request` with the time `now`, sends it, and returns the response of its operation.
    ///
    /// # Errors
    /// If the request is refused, or there is no valid response.
    pub async fn call<R: KmsRequest>(
        &self,
        transport: impl Transport,
        request: R,
        now: Timestamp,
    ) -> Result<R::Response, CallError> {
        let request = request.into();
        let response = self.call_decoding(transport, &request, now, Response::decode).await?;
        Ok(R::select(response).expect("the response is decoded for the operation of the request"))
    }

    /// Like [`Self::call`], for callers that must work with any implementation of the API. They
    /// read the members that they need, so a fault in another one does not lock them out.
    ///
    /// # Errors
    /// If the request is refused, or the response is no JSON object.
    pub async fn call_leniently(
        &self,
        transport: impl Transport,
        request: impl Into<Request>,
        now: Timestamp,
    ) -> Result<Members, CallError> {
        self.call_decoding(transport, &request.into(), now, |_, body| Members::decode(body)).await
    }

    async fn call_decoding<T>(
        &self,
        transport: impl Transport,
        request: &Request,
        now: Timestamp,
        decode: impl FnOnce(Operation, &[u8]) -> Result<T, ServiceError>,
    ) -> Result<T, CallError> {
        let operation = request.operation();
        let response = self.call_raw(transport, &UnsignedCall::from(request), now).await?;
        if let Some(refusal) = response.refusal() {
            return Err(CallError::Refused { operation, refusal });
        }
        decode(operation, &response.body)
            .map_err(|source| CallError::InvalidResponse { operation, source })
    }

    /// Like [`Self::call`], for requests that need not be valid. Returns any response as it is.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn call_raw(
        &self,
        transport: impl Transport,
        call: &UnsignedCall,
        now: Timestamp,
    ) -> Result<HttpResponse, CallError> {
        let request = self.sign(call, now).map_err(|error| CallError::Sign {
            operation: call.operation(),
            source: error.into(),
        })?;
        let response = transport.send(request).await;
        response.map_err(|source| CallError::Transport { operation: call.operation(), source })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meridian_aws_protocol::sigv4::ClientCredentials;
    use meridian_model::{DecryptRequest, DecryptResponse};

    use super::*;
    use crate::{Endpoint, OutgoingRequest};

    const DECRYPTED: &str =
        r#"{"KeyId":"k","Plaintext":"YWJj","EncryptionAlgorithm":"SYMMETRIC_DEFAULT"}"#;

    /// A server that gives one response to a signed Decrypt.
    struct Answer(u16, &'static str);

    impl Transport for Answer {
        async fn send(self, request: OutgoingRequest) -> Result<HttpResponse, TransportError> {
            assert_eq!(request.headers()["x-amz-target"], "TrentService.Decrypt");
            let signature = request.headers()["authorization"].to_str().unwrap();
            assert!(signature.contains("=test/19700101/us-east-1/kms/"), "{signature}");
            let status = StatusCode::from_u16(self.0).unwrap();
            Ok(HttpResponse { status, etag: None, body: self.1.into() })
        }
    }

    fn signer(endpoint: &Endpoint, access_key_id: &str) -> Signer {
        let credentials = ClientCredentials::new(access_key_id, "secret");
        Signer::new(credentials, "us-east-1".parse().unwrap(), endpoint)
    }

    fn endpoint(port: u16) -> Endpoint {
        Endpoint::parse(&format!("http://127.0.0.1:{port}"), None).unwrap()
    }

    async fn decrypt(transport: impl Transport) -> Result<DecryptResponse, CallError> {
        let signer = signer(&endpoint(1), "test");
        signer.call(transport, DecryptRequest::default(), Timestamp::default()).await
    }

    #[tokio::test]
    async fn a_request_gets_the_response_of_its_operation() {
        let response = decrypt(Answer(200, DECRYPTED)).await.unwrap();
        assert_eq!(response.plaintext.unwrap().expose(), b"abc");
        let (signer, any) = (signer(&endpoint(1), "test"), DecryptRequest::default());
        let call = signer.call(Answer(200, DECRYPTED), Request::from(any), Timestamp::default());
        assert!(matches!(call.await, Ok(Response::Decrypt(_))));
    }

    #[tokio::test]
    async fn a_lenient_call_ignores_the_members_that_it_does_not_read() {
        for body in [
            r#"{"Plaintext":"YWJj"}"#,
            r#"{"Plaintext":"YWJj","KeyId":null,"EncryptionAlgorithm":"OTHER"}"#,
            r#"{"Plaintext":"YWJj","KeyId":"","KeyMaterialId":"v1","CiphertextForRecipient":""}"#,
        ] {
            let (signer, any) = (signer(&endpoint(1), "test"), DecryptRequest::default());
            let call = signer.call_leniently(Answer(200, body), any, Timestamp::default());
            assert_eq!(call.await.unwrap().blob("Plaintext").unwrap(), b"abc", "{body}");
        }
    }

    #[tokio::test]
    async fn a_refusal_has_its_code_and_message() {
        let body = r#"{"__type":"com.amazonaws.kms#NotFoundException","Message":"no key"}"#;
        let error = decrypt(Answer(400, body)).await.unwrap_err();
        assert!(error.has_code("NotFoundException") && !error.has_code("DisabledException"));
        assert_eq!(error.to_string(), "Decrypt: NotFoundException: no key");
    }

    #[tokio::test]
    async fn only_decisions_of_the_service_are_final() {
        for (status, body, name, is_final) in [
            (400, r#"{"__type":"DisabledException"}"#, "DisabledException", true),
            (400, r#"{"__type":"ThrottlingException"}"#, "ThrottlingException", false),
            (429, r#"{"__type":"SlowDown"}"#, "SlowDown", false),
            (500, r#"{"__type":"KMSInternalException"}"#, "KMSInternalException", false),
            (403, "<html>", "HTTP 403", false),
        ] {
            let error = decrypt(Answer(status, body)).await.unwrap_err();
            let refusal = error.refusal().unwrap();
            assert_eq!((refusal.name().as_str(), refusal.is_final()), (name, is_final));
        }
    }

    #[tokio::test]
    async fn a_success_with_another_body_is_invalid() {
        for body in ["<html>", "[]", "{}", r#"{"KeyId":"k","Plaintext":"?"}"#] {
            let error = decrypt(Answer(200, body)).await.unwrap_err();
            assert!(matches!(error, CallError::InvalidResponse { .. }), "{body}: {error:?}");
        }
    }

    #[tokio::test]
    async fn a_request_that_cannot_be_signed_is_not_sent() {
        let signer = signer(&endpoint(1), "line\nbreak");
        let call = signer.call(Answer(200, ""), DecryptRequest::default(), Timestamp::default());
        assert!(matches!(call.await, Err(CallError::Sign { .. })));
    }

    #[tokio::test]
    async fn a_silent_server_is_a_failure_of_the_transport() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = endpoint(listener.local_addr().unwrap().port());
        let mut connection =
            crate::LastingConnection::new(server).with_time_limit(Duration::from_millis(10));
        let error = decrypt(&mut connection).await.unwrap_err();
        assert_eq!(
            (error.to_string().as_str(), error.refusal()),
            ("Decrypt got no response", None)
        );
        assert!(matches!(error, CallError::Transport { source: TransportError::Timeout(_), .. }));
    }
}
