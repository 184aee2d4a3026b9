//! The interface for requests that a listener passes on to another server instead of handling them.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Response;
use http::request::Parts;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;

/// A body that is sent on while it is still arriving.
pub type StreamedBody = UnsyncBoxBody<Bytes, hyper::Error>;

/// Passes some of a listener's requests on to another server. The listener's limits for bodies
/// don't apply to them, so only clusters for tests have a relay.
pub trait Relay: Send + Sync + 'static {
    /// Returns whether this request is for the other server.
    fn takes(&self, parts: &Parts) -> bool;

    /// Returns the other server's response, or an error response.
    fn forward(&self, parts: Parts, body: Incoming) -> BoxFuture<'_, Response<StreamedBody>>;
}
