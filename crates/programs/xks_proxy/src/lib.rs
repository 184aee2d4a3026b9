//! `meridian xks-proxy`: serves the XKS proxy API with keys of a cluster, so that AWS KMS or another
//! cluster can use them.
//!
//! The proxy has no state, and is a normal client of the cluster. An external key is an HMAC key,
//! from which the cluster derives an AES key for each ciphertext.
//!
//! `command` starts the proxy, `credentials` reads who may call it, `serving` routes and
//! authenticates requests, `operations` executes them, and `cluster` is the client of the cluster.

mod cluster;
mod command;
mod credentials;
mod operations;
mod serving;

pub use command::{ProxyArguments, run};
use meridian_key_stores::xks::api::{ErrorResponse, Exception, printable};

/// Returns an error of the proxy API.
fn refusal(exception: Exception, message: &str) -> ErrorResponse {
    ErrorResponse { error_name: exception, error_message: Some(printable(message, 511)) }
}
