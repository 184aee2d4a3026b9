//! Errors of the API: a code, its HTTP status, and a message for the caller.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{KeyArn, KeyState, OriginType};

/// Declares the error codes of the API with their HTTP status.
macro_rules! error_codes {
    ($($variant:ident = $text:literal, $status:literal;)+) => {
        /// Error codes, with the spelling and the HTTP status that AWS uses.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[allow(missing_docs)] // the public API reference documents the codes
        pub enum ErrorCode { $($variant),+ }

        impl ErrorCode {
            /// The code, as in the member `__type` of a response.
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

error_codes! {
    AccessDenied = "AccessDeniedException", 400;
    AlreadyExists = "AlreadyExistsException", 400;
    CloudHsmClusterInUse = "CloudHsmClusterInUseException", 400;
    CloudHsmClusterInvalidConfiguration = "CloudHsmClusterInvalidConfigurationException", 400;
    CloudHsmClusterNotActive = "CloudHsmClusterNotActiveException", 400;
    CloudHsmClusterNotFound = "CloudHsmClusterNotFoundException", 400;
    CloudHsmClusterNotRelated = "CloudHsmClusterNotRelatedException", 400;
    Conflict = "ConflictException", 400;
    CustomKeyStoreHasCmks = "CustomKeyStoreHasCMKsException", 400;
    CustomKeyStoreInvalidState = "CustomKeyStoreInvalidStateException", 400;
    CustomKeyStoreNameInUse = "CustomKeyStoreNameInUseException", 400;
    CustomKeyStoreNotFound = "CustomKeyStoreNotFoundException", 400;
    DependencyTimeout = "DependencyTimeoutException", 500;
    Disabled = "DisabledException", 400;
    DryRunOperation = "DryRunOperationException", 400;
    ExpiredImportToken = "ExpiredImportTokenException", 400;
    ExpiredToken = "ExpiredTokenException", 400;
    IncompleteSignature = "IncompleteSignatureException", 400;
    IncorrectKey = "IncorrectKeyException", 400;
    IncorrectKeyMaterial = "IncorrectKeyMaterialException", 400;
    IncorrectTrustAnchor = "IncorrectTrustAnchorException", 400;
    InvalidAliasName = "InvalidAliasNameException", 400;
    InvalidArn = "InvalidArnException", 400;
    InvalidCiphertext = "InvalidCiphertextException", 400;
    InvalidGrantId = "InvalidGrantIdException", 400;
    InvalidGrantToken = "InvalidGrantTokenException", 400;
    InvalidImportToken = "InvalidImportTokenException", 400;
    InvalidKeyUsage = "InvalidKeyUsageException", 400;
    InvalidMarker = "InvalidMarkerException", 400;
    InvalidSignature = "InvalidSignatureException", 400;
    KeyUnavailable = "KeyUnavailableException", 500;
    KmsInternal = "KMSInternalException", 500;
    KmsInvalidMac = "KMSInvalidMacException", 400;
    KmsInvalidSignature = "KMSInvalidSignatureException", 400;
    KmsInvalidState = "KMSInvalidStateException", 400;
    LimitExceeded = "LimitExceededException", 400;
    MalformedPolicyDocument = "MalformedPolicyDocumentException", 400;
    MissingAuthenticationToken = "MissingAuthenticationTokenException", 400;
    NotAuthorized = "NotAuthorizedException", 400;
    NotFound = "NotFoundException", 400;
    RequestEntityTooLarge = "RequestEntityTooLargeException", 413;
    Serialization = "SerializationException", 400;
    ServiceUnavailable = "ServiceUnavailableException", 503;
    Tag = "TagException", 400;
    Throttling = "ThrottlingException", 400;
    UnknownOperation = "UnknownOperationException", 400;
    UnrecognizedClient = "UnrecognizedClientException", 400;
    UnsupportedOperation = "UnsupportedOperationException", 400;
    Validation = "ValidationException", 400;
    XksKeyAlreadyInUse = "XksKeyAlreadyInUseException", 400;
    XksKeyInvalidConfiguration = "XksKeyInvalidConfigurationException", 400;
    XksKeyNotFound = "XksKeyNotFoundException", 400;
    XksProxyIncorrectAuthenticationCredential =
        "XksProxyIncorrectAuthenticationCredentialException", 400;
    XksProxyInvalidConfiguration = "XksProxyInvalidConfigurationException", 400;
    XksProxyInvalidResponse = "XksProxyInvalidResponseException", 400;
    XksProxyUriEndpointInUse = "XksProxyUriEndpointInUseException", 400;
    XksProxyUriInUse = "XksProxyUriInUseException", 400;
    XksProxyUriUnreachable = "XksProxyUriUnreachableException", 400;
    XksProxyVpcEndpointServiceInUse = "XksProxyVpcEndpointServiceInUseException", 400;
    XksProxyVpcEndpointServiceInvalidConfiguration =
        "XksProxyVpcEndpointServiceInvalidConfigurationException", 400;
    XksProxyVpcEndpointServiceNotFound = "XksProxyVpcEndpointServiceNotFoundException", 400;
    // Codes of IAM and STS. Add new codes at the end: encodings contain the position.
    IamConcurrentModification = "ConcurrentModification", 409;
    IamDeleteConflict = "DeleteConflict", 409;
    IamEntityAlreadyExists = "EntityAlreadyExists", 409;
    IamInvalidInput = "InvalidInput", 400;
    IamLimitExceeded = "LimitExceeded", 409;
    IamMalformedPolicyDocument = "MalformedPolicyDocument", 400;
    IamNoSuchEntity = "NoSuchEntity", 404;
    IamServiceFailure = "ServiceFailure", 500;
    IamUnmodifiableEntity = "UnmodifiableEntity", 400;
    StsPackedPolicyTooLarge = "PackedPolicyTooLarge", 400;
    // Codes of the services for monitoring. Each of them has its own names for some codes.
    InvalidEventCategory = "InvalidEventCategoryException", 400;
    InvalidEventPattern = "InvalidEventPatternException", 400;
    InvalidLookupAttributes = "InvalidLookupAttributesException", 400;
    InvalidMaxResults = "InvalidMaxResultsException", 400;
    InvalidParameterCombination = "InvalidParameterCombinationException", 400;
    InvalidParameterValue = "InvalidParameterValueException", 400;
    InvalidTimeRange = "InvalidTimeRangeException", 400;
    MissingParameter = "MissingRequiredParameterException", 400;
    ResourceNotFound = "ResourceNotFoundException", 400;
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A rejected request or an internal failure, exactly as the client sees it. The message never
/// contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct ServiceError {
    /// The error code.
    pub code: ErrorCode,
    /// The message for the caller. May be empty, like some messages of AWS KMS.
    pub message: String,
}

impl ServiceError {
    /// Creates an error from a code and a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// A parameter is invalid.
    pub fn validation(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Validation, message)
    }

    /// Error for a key that does not exist.
    #[must_use]
    pub fn key_not_found(key: &KeyArn) -> Self {
        Self::new(ErrorCode::NotFound, format!("Key '{key}' does not exist"))
    }

    /// Error for a key whose `state` does not allow the operation. Code and message follow the
    /// key-state table of the AWS KMS Developer Guide ("Key states of AWS KMS keys").
    #[must_use]
    pub fn key_state(key: &KeyArn, state: KeyState) -> Self {
        let (code, text) = match state {
            KeyState::Disabled => (ErrorCode::Disabled, "disabled"),
            KeyState::PendingDeletion => (ErrorCode::KmsInvalidState, "pending deletion"),
            KeyState::PendingReplicaDeletion => {
                (ErrorCode::KmsInvalidState, "pending replica deletion")
            }
            KeyState::PendingImport => (ErrorCode::KmsInvalidState, "pending import"),
            KeyState::Unavailable => (ErrorCode::KmsInvalidState, "unavailable"),
            KeyState::Creating => (ErrorCode::KmsInvalidState, "creating"),
            KeyState::Updating => (ErrorCode::KmsInvalidState, "updating"),
            KeyState::Enabled => (ErrorCode::KmsInvalidState, "enabled"),
        };
        Self::new(code, format!("{key} is {text}."))
    }

    /// Error for an operation that does not support keys of this `origin`.
    #[must_use]
    pub fn key_origin(key: &KeyArn, origin: OriginType) -> Self {
        Self::new(
            ErrorCode::UnsupportedOperation,
            format!("{key} origin is {origin} which is not valid for this operation."),
        )
    }

    /// Error for cancelling the deletion of a key that is not pending deletion.
    #[must_use]
    pub fn not_pending_deletion(key: &KeyArn) -> Self {
        Self::new(ErrorCode::KmsInvalidState, format!("{key} is not pending deletion."))
    }

    /// Error for an internal failure. The client can retry. The cause is logged, never sent.
    #[must_use]
    pub fn internal() -> Self {
        Self::new(ErrorCode::KmsInternal, "An internal error occurred. Try the request again.")
    }

    /// True if the client should retry the request.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        self.code.status() >= 500
    }
}
