//! Authentication of callers.
//!
//! A [`Verifier`] finds the [`caller`] of a signed request, with the access keys that [`credentials`]
//! defines. [`service_calls`] handles requests that a service sends on behalf of another principal,
//! and [`web_identity`] verifies tokens of other identity providers. [`delegation`] has the
//! questions that CloudFormation asks a node. Other crates authorize and execute the requests.
//!
//! Always true: no part of a request is trusted before its signature is verified, and secrets are
//! wiped when dropped.

pub mod call_context;
pub mod caller;
pub mod credentials;
pub mod delegation;
pub mod service_calls;
mod signed_request;
mod verifier;
pub mod vpc_endpoint;
pub mod web_identity;

pub use call_context::{CallContext, TlsSession};
pub use caller::{
    Caller, CallerKind, CallerSource, ConsoleSession, ServiceCall, Session, SessionUser,
};
pub use credentials::{
    AccessKey, ClaimedCredentials, CredentialFault, CredentialStore, DevCredentials, FallbackStore,
    ReloadableCredentials, StaticCredentials,
};
pub use signed_request::SignedRequest;
pub use verifier::{Verified, Verifier};
pub use vpc_endpoint::VpcEndpoint;
pub use web_identity::WebIdentity;
