//! Tests of the server over sockets, with a test endpoint.

mod connections;
mod headers;
mod hostile;
mod limits;
mod protocol;
mod support;
