//! Access of operators to a node: a Unix socket that only its owner can open and, if configured,
//! mutual TLS with operator certificates. Both use the same protocol. Clients cannot use them.
//!
//! One request per connection: `POST /v1/admin` with an [`AdminRequest`] as JSON. The response is JSON: the
//! result with status 200, or a [`Refusal`]. A backup is a stream of bytes. See docs/adr/0019.
//!
//! Not here: the operations on a Region (`service`) and on a whole process (`cli`). Both are called
//! through [`Administrator`].
//!
//! Always true: bytes, headers, time and number of connections are limited before a request is
//! processed. Only senders that can open the socket, or have an operator certificate of the
//! cluster's authority, get a response.

mod client;
mod listener;
mod request;
pub mod tls;

pub use client::{AdminClient, Answer, ClientError, NodeAddress};
pub use listener::{AdminListener, SOCKET_FILE_NAME};
pub use request::{
    AdminRequest, Administrator, Download, PASSPHRASE_CHARACTERS_MIN, Passphrase,
    PassphraseTooShort, Refusal, Request,
};
