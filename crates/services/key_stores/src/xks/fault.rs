//! Failures of requests to a proxy, and the errors of KMS for them. The message depends only on the
//! failure, the code also on the KMS operation (AWS KMS Developer Guide, "Troubleshooting external
//! key stores").

use meridian_model::{ConnectionErrorCodeType, ErrorCode, ServiceError};

use crate::xks::api::Exception;

/// Reasons why a proxy has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The proxy has returned an error.
    Proxy(Exception),
    /// There is no connection, or it ended before the response.
    Unreachable,
    /// TLS has failed.
    Tls,
    /// The response did not arrive in time.
    TimedOut,
    /// The response violates the specification; the text is for the log.
    InvalidResponse(&'static str),
    /// No instance of the external key manager is available.
    Unhealthy,
    /// The configuration has no such public endpoint for the account.
    NotConfigured,
    /// The configuration has no such VPC endpoint service for the account.
    ServiceNotFound,
    /// The VPC endpoint service has another host name.
    ServiceOfOtherHost,
    /// This node could not make the request.
    Local,
}

impl Fault {
    /// Returns the error of a cryptographic operation.
    pub(crate) fn for_key_use(self) -> ServiceError {
        self.with_code(ErrorCode::KmsInvalidState)
    }

    /// Returns the error of CreateKey.
    pub(crate) fn for_key_creation(self) -> ServiceError {
        self.with_code(match self {
            Self::Proxy(Exception::KeyNotFound) => ErrorCode::XksKeyNotFound,
            Self::Proxy(Exception::InvalidState | Exception::InvalidKeyUsage) => {
                ErrorCode::XksKeyInvalidConfiguration
            }
            _ => ErrorCode::CustomKeyStoreInvalidState,
        })
    }

    /// Returns the error of CreateCustomKeyStore and UpdateCustomKeyStore.
    #[must_use]
    pub fn for_settings(self) -> ServiceError {
        self.with_code(self.codes().0)
    }

    /// Returns the code of a failed connection.
    #[must_use]
    pub fn connection_code(self) -> ConnectionErrorCodeType {
        self.codes().1
    }

    fn codes(self) -> (ErrorCode, ConnectionErrorCodeType) {
        use {ConnectionErrorCodeType as C, ErrorCode as E, Exception as X};
        match self {
            Self::Proxy(X::AuthenticationFailed) => {
                (E::XksProxyIncorrectAuthenticationCredential, C::InvalidCredentials)
            }
            Self::Proxy(X::AccessDenied) => {
                (E::XksProxyInvalidConfiguration, C::XksProxyAccessDenied)
            }
            Self::Proxy(X::InvalidUriPath) => {
                (E::XksProxyInvalidConfiguration, C::XksProxyInvalidConfiguration)
            }
            Self::Tls => (E::XksProxyInvalidConfiguration, C::XksProxyInvalidTlsConfiguration),
            Self::TimedOut | Self::Proxy(X::DependencyTimeout) => {
                (E::XksProxyUriUnreachable, C::XksProxyTimedOut)
            }
            Self::Unreachable
            | Self::Unhealthy
            | Self::NotConfigured
            | Self::Proxy(X::Throttling) => (E::XksProxyUriUnreachable, C::XksProxyNotReachable),
            Self::Proxy(X::UnsupportedOperation) => {
                (E::UnsupportedOperation, C::XksProxyInvalidResponse)
            }
            Self::Proxy(_) | Self::InvalidResponse(_) => {
                (E::XksProxyInvalidResponse, C::XksProxyInvalidResponse)
            }
            Self::ServiceNotFound => {
                (E::XksProxyVpcEndpointServiceNotFound, C::XksVpcEndpointServiceNotFound)
            }
            Self::ServiceOfOtherHost => (
                E::XksProxyVpcEndpointServiceInvalidConfiguration,
                C::XksVpcEndpointServiceInvalidConfiguration,
            ),
            Self::Local => (E::KmsInternal, C::InternalError),
        }
    }

    /// Returns whether the proxy has not responded at all.
    pub(crate) const fn is_outage(self) -> bool {
        matches!(self, Self::Unreachable | Self::Tls | Self::TimedOut)
    }

    /// Returns the error type and the exception name for metrics.
    pub(crate) const fn labels(self) -> (&'static str, &'static str) {
        use Exception as X;
        match self {
            Self::Proxy(known @ (X::Internal | X::DependencyTimeout | X::Throttling)) => {
                ("Retryable", known.name())
            }
            Self::Proxy(known) => ("Non-retryable", known.name()),
            Self::InvalidResponse(_) => ("Non-retryable", "XksProxyInvalidResponseException"),
            Self::Tls => ("Non-retryable", "XksProxyInvalidConfigurationException"),
            _ => ("Retryable", "XksProxyUnreachableException"),
        }
    }

    fn with_code(self, code: ErrorCode) -> ServiceError {
        let message = match self {
            Self::Local => return ServiceError::internal(),
            Self::Proxy(exception) => return ServiceError::new(code, rejection(exception)),
            Self::InvalidResponse(_) => NOT_INTERPRETED,
            Self::Unreachable => {
                "AWS KMS cannot communicate with the external key store proxy. This might be a \
                 transient network issue. If you see this error repeatedly, verify that your proxy \
                 is active and is connected to the network, and that its endpoint URI is correct."
            }
            Self::Tls => {
                "AWS KMS cannot establish a TLS connection to the external key store proxy. Verify \
                 the TLS configuration, including its certificate."
            }
            Self::TimedOut => {
                "AWS KMS rejected the request because the external key store proxy did not respond \
                 in time. Retry the request."
            }
            Self::Unhealthy => {
                "The external key store proxy is in an unhealthy state. If you see this message \
                 repeatedly, notify your external key store proxy administrator."
            }
            Self::NotConfigured => {
                "AWS KMS cannot communicate with the external key store proxy. An operator must \
                 allow its host as a public endpoint in [[key_stores.xks_proxies]]."
            }
            Self::ServiceNotFound => {
                "The VPC endpoint service was not found. Verify its name and its owner. An \
                 operator must allow it in [[key_stores.xks_proxies]]."
            }
            Self::ServiceOfOtherHost => {
                "XksProxyUriEndpoint is not the private DNS name of the VPC endpoint service."
            }
        };
        ServiceError::new(code, message)
    }
}

const NOT_INTERPRETED: &str = "AWS KMS cannot interpret the response from the external key store \
    proxy. If you see this error repeatedly, consult your external key store proxy administrator.";

fn rejection(exception: Exception) -> String {
    let of_proxy = |text: &str| format!("The external key store proxy {text}");
    let rejected = |reason: &str| of_proxy(&format!("rejected the request {reason}"));
    match exception {
        Exception::Validation => NOT_INTERPRETED.to_owned(),
        Exception::InvalidState => {
            rejected("because the external key is not enabled in the external key manager.")
        }
        Exception::InvalidCiphertext => rejected(
            "because the specified ciphertext or additional authenticated data is corrupted, \
             missing, or otherwise invalid.",
        ),
        Exception::InvalidKeyUsage => {
            rejected("because the external key does not support the requested operation.")
        }
        Exception::AuthenticationFailed => rejected(
            "because it could not authenticate AWS KMS. Verify the credentials for your external \
             key store and update if necessary.",
        ),
        Exception::AccessDenied => of_proxy(
            "denied access to the operation. Verify that the user and the external key are both \
             authorized for this operation, and try the request again.",
        ),
        Exception::KeyNotFound => rejected("because it could not find the external key."),
        Exception::InvalidUriPath => rejected(
            "because of an invalid URI path. Verify the URI path for your external key store and \
             update if necessary.",
        ),
        Exception::Throttling => rejected(
            "due to a very high request rate. Reduce the frequency of your calls using KMS keys in \
             this external key store.",
        ),
        Exception::Internal => rejected(
            "because it cannot communicate with the external key manager. Verify that the external \
             key manager is available.",
        ),
        Exception::UnsupportedOperation => {
            rejected("because it does not support the requested cryptographic operation.")
        }
        Exception::DependencyTimeout => {
            of_proxy("did not respond to the request in the time allotted. Retry the request.")
        }
    }
}
