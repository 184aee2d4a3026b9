//! The HTTP client, for the KMS API and for every other server that Meridian calls.
//!
//! `endpoint` has the address of a server and the connections to it over TCP or TLS,
//! `connection` sends requests, `pool` shares connections among tasks, and `signer` signs them.
//! [`Signer::call`] in `call` does all of that for a typed request, over any `transport`.
//! `credentials` finds an `access_key`, and `proxy` a way to the server, both with the
//! `environment`. `url` parses URLs, and `single` sends one request without keeping the connection.
//!
//! Always true: only a `pool` repeats requests, and responses have a maximum length.

mod access_key;
mod call;
mod connection;
mod credentials;
mod endpoint;
mod environment;
mod members;
mod pool;
mod proxy;
mod signer;
mod single;
mod transport;
mod url;

pub use access_key::AccessKey;
pub use call::{CallError, Refusal};
pub use connection::{
    ANSWER_BYTES_MAX, Connection, HttpResponse, LastingConnection, OutgoingRequest, TransportError,
};
pub use credentials::{CredentialSettings, Credentials, CredentialsError, IssuerError};
pub use endpoint::{Endpoint, Stream, authorities};
pub use members::{Members, MissingMember};
pub use pool::Pool;
pub use proxy::Route;
pub use signer::{Signer, UnsignedCall};
pub use single::{StreamedResponse, send_once};
pub use transport::Transport;
pub use url::{Url, UrlError};
