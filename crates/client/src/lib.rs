//! HTTP client of the KMS API, for the commands that use a server like any other client.
//!
//! `endpoint` has the address of a server and the connections to it over TCP or TLS,
//! `connection` sends requests, `pool` shares connections among tasks, and `signer` signs them.
//!
//! Always true: only a `pool` repeats requests, and responses have a maximum length.

mod connection;
mod credentials_file;
mod endpoint;
mod pool;
mod signer;

pub use connection::{
    Connection, HttpResponse, LastingConnection, OutgoingRequest, TransportError,
};
pub use credentials_file::CredentialsFile;
pub use endpoint::{Endpoint, Stream, authorities};
pub use pool::Pool;
pub use signer::{Call, Signer};
