//! Errors of the query protocol: a code of IAM or STS, its HTTP status, and a message.

use meridian_model::{ErrorCode, ServiceError};
use serde::{Deserialize, Serialize};

use crate::query::answer::{Format, QueryResponse, xml_error};
use crate::query::namespace;
use crate::sigv4::{Service, SignatureError};

/// Declares the codes with their spelling and HTTP status.
macro_rules! query_codes {
    ($($variant:ident = $text:literal, $status:literal;)+) => {
        /// The error codes of IAM and STS.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[allow(missing_docs)] // names from the API reference
        pub enum QueryCode { $($variant),+ }

        impl QueryCode {
            /// The code, as in the response.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text),+ }
            }

            /// The HTTP status of the response.
            #[must_use]
            pub const fn status(self) -> u16 {
                match self { $(Self::$variant => $status),+ }
            }
        }
    };
}

query_codes! {
    AccessDenied = "AccessDenied", 403;
    ConcurrentModification = "ConcurrentModification", 409;
    DeleteConflict = "DeleteConflict", 409;
    EntityAlreadyExists = "EntityAlreadyExists", 409;
    ExpiredToken = "ExpiredToken", 403;
    IncompleteSignature = "IncompleteSignature", 400;
    InvalidAction = "InvalidAction", 400;
    InvalidClientTokenId = "InvalidClientTokenId", 403;
    InvalidInput = "InvalidInput", 400;
    LimitExceeded = "LimitExceeded", 409;
    MalformedPolicyDocument = "MalformedPolicyDocument", 400;
    MalformedQueryString = "MalformedQueryString", 404;
    MissingAction = "MissingAction", 400;
    MissingAuthenticationToken = "MissingAuthenticationToken", 403;
    NoSuchEntity = "NoSuchEntity", 404;
    PackedPolicyTooLarge = "PackedPolicyTooLarge", 400;
    PolicyNotAttachable = "PolicyNotAttachable", 400;
    RequestEntityTooLarge = "RequestEntityTooLarge", 413;
    ServiceFailure = "ServiceFailure", 500;
    ServiceUnavailable = "ServiceUnavailable", 503;
    SignatureDoesNotMatch = "SignatureDoesNotMatch", 403;
    UnmodifiableEntity = "UnmodifiableEntity", 400;
    UnsupportedOperation = "UnsupportedOperation", 400;
    ValidationError = "ValidationError", 400;
    // New codes must be added at the end: the position of a code is part of its encoding.
    Throttling = "Throttling", 400;
    ExpiredTokenException = "ExpiredTokenException", 400;
    IdpCommunicationError = "IDPCommunicationError", 400;
    IdpRejectedClaim = "IDPRejectedClaim", 403;
    InvalidIdentityToken = "InvalidIdentityToken", 400;
    InvalidParameterValue = "InvalidParameterValue", 400;
}

/// An error, exactly as the client receives it. The message must not contain secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct QueryError {
    /// The code.
    pub code: QueryCode,
    /// The message.
    pub message: String,
}

impl QueryError {
    /// Creates an error.
    pub fn new(code: QueryCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// An internal error. Its cause is logged and never sent to the client.
    #[must_use]
    pub fn internal() -> Self {
        Self::new(QueryCode::ServiceFailure, "An internal error occurred. Try the request again.")
    }

    /// Creates the response with this error for a client of `service`.
    #[must_use]
    pub fn to_response(&self, format: Format, service: Service, request_id: &str) -> QueryResponse {
        let fault = if self.code.status() < 500 { "Sender" } else { "Receiver" };
        let body = match format {
            Format::Xml => {
                xml_error(namespace(service), fault, self.code.as_str(), &self.message, request_id)
            }
            Format::Json => serde_json::json!({
                "Error": {"Code": self.code.as_str(), "Message": self.message, "Type": fault},
                "RequestId": request_id,
            })
            .to_string(),
        };
        QueryResponse { status: self.code.status(), format, body }
    }
}

impl From<ServiceError> for QueryError {
    /// Converts an error to the codes of IAM and STS. A code that they do not have becomes
    /// `ServiceFailure`.
    fn from(ServiceError { code, message }: ServiceError) -> Self {
        if code == ErrorCode::InvalidMarker {
            return Self::new(QueryCode::ValidationError, "Invalid Marker.");
        }
        let code = match code {
            ErrorCode::AccessDenied => QueryCode::AccessDenied,
            ErrorCode::IamConcurrentModification => QueryCode::ConcurrentModification,
            ErrorCode::IamDeleteConflict => QueryCode::DeleteConflict,
            ErrorCode::IamEntityAlreadyExists => QueryCode::EntityAlreadyExists,
            ErrorCode::IamInvalidInput => QueryCode::InvalidInput,
            ErrorCode::IamLimitExceeded | ErrorCode::LimitExceeded => QueryCode::LimitExceeded,
            ErrorCode::IamMalformedPolicyDocument | ErrorCode::MalformedPolicyDocument => {
                QueryCode::MalformedPolicyDocument
            }
            ErrorCode::IamNoSuchEntity => QueryCode::NoSuchEntity,
            ErrorCode::IamUnmodifiableEntity => QueryCode::UnmodifiableEntity,
            ErrorCode::RequestEntityTooLarge => QueryCode::RequestEntityTooLarge,
            ErrorCode::Serialization => QueryCode::MalformedQueryString,
            ErrorCode::ServiceUnavailable | ErrorCode::DependencyTimeout => {
                QueryCode::ServiceUnavailable
            }
            ErrorCode::Throttling => QueryCode::Throttling,
            ErrorCode::UnsupportedOperation => QueryCode::UnsupportedOperation,
            ErrorCode::StsPackedPolicyTooLarge => QueryCode::PackedPolicyTooLarge,
            ErrorCode::UnrecognizedClient => QueryCode::InvalidClientTokenId,
            ErrorCode::Validation => QueryCode::ValidationError,
            _ => QueryCode::ServiceFailure,
        };
        Self { code, message }
    }
}

impl From<&SignatureError> for QueryError {
    fn from(error: &SignatureError) -> Self {
        Self::new(error.query_code(), error.to_string())
    }
}
