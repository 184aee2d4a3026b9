//! Access of one node to the backends of custom key stores.
//!
//! | module | content |
//! |---|---|
//! | [`config`], `backends` | the proxies and HSM clusters that the operator allows |
//! | `registry` | the key stores that the node has open |
//! | [`xks`] | the XKS proxy API, and its client |
//! | [`hsm`] | HSM clusters, through one agent process for each token |
//! | `budget`, `metrics` | the request quota and the metrics of a key store |
//!
//! Always true: addresses, programs and modules come from the configuration, never from a request.
//! Every wait for a backend has a limit, and blocks no thread.
//!
//! Not here: permissions, and changes of the state (see `service`).

mod backends;
mod budget;
pub mod config;
pub mod hsm;
mod measurements;
mod metrics;
mod registry;
pub mod xks;

pub use backends::Backends;
pub use measurements::Measurement;
use meridian_crypto::{SealedSecret, SecretBytes};
use meridian_model::ServiceError;
pub use registry::{Client, KeyStores, OpenStore};

/// Opens the sealed secrets of one key store.
pub type Unseal<'a> = &'a (dyn Fn(&SealedSecret) -> Result<SecretBytes, ServiceError> + Sync);
