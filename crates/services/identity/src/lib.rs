//! Authentication of callers: signatures of requests, access keys, and the query protocol of STS
//! and IAM.
//!
//! [`sigv4`] creates and verifies signatures. [`credentials`] defines access keys and their lookup.
//! [`caller`] describes a verified caller. [`service_calls`] handles requests that a service sends
//! on behalf of another principal. [`query`] parses the requests of STS and IAM and writes their
//! responses. [`web_identity`] verifies tokens of other identity providers. Other crates authorize
//! and execute the requests.
//!
//! Always true: no part of a request is trusted before its signature is verified, and secrets are
//! wiped when dropped.

pub mod call_context;
pub mod caller;
pub mod credentials;
pub mod query;
pub mod service_calls;
pub mod sigv4;
pub mod vpc_endpoint;
pub mod web_identity;

pub use call_context::{CallContext, TlsSession};
pub use caller::{Caller, CallerKind, CallerSource, ConsoleSession, ServiceCall, Session};
pub use credentials::{
    AccessKey, ClaimedCredentials, ClientCredentials, CredentialFault, CredentialStore,
    DevCredentials, FallbackStore, SecretAccessKey, StaticCredentials,
};
pub use sigv4::{
    Accepted, MonitoringService, Service, SignatureError, SignedRequest, Verified, Verifier,
};
pub use vpc_endpoint::VpcEndpoint;
pub use web_identity::WebIdentity;
