//! The interface between a listener and what it serves: the API, a gateway, or another protocol
//! with the same limits.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use meridian_system::metrics::Metrics;
use rustls_pki_types::CertificateDer;

use crate::answer::{Answer, PLAIN, document};
use crate::body::{self, BodyError, BodyMemory, BodySource};
use crate::connection::Connection;
use crate::limits::Limits;

/// Responds to the requests of a listener.
pub trait Handler: Send + Sync + 'static {
    /// Returns the limits for connections and requests.
    fn limits(&self) -> &Limits;

    /// Returns the metrics that count the connections, if there are any.
    fn metrics(&self) -> Option<&Metrics>;

    /// Returns whether a TLS client with this verified certificate is served.
    fn admits(&self, _certificate: Option<&CertificateDer<'_>>) -> bool {
        true
    }

    /// Returns the response. With `None`, the client gets none, as after a broken connection.
    fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> impl Future<Output = Option<Answer>> + Send;
}

/// Any handler, behind a pointer.
pub(crate) struct BoxedHandler(Box<dyn DynHandler>);

impl BoxedHandler {
    pub(crate) fn new(handler: impl Handler) -> Self {
        Self(Box::new(handler))
    }
}

impl Handler for BoxedHandler {
    fn limits(&self) -> &Limits {
        self.0.dyn_limits()
    }

    fn metrics(&self) -> Option<&Metrics> {
        self.0.dyn_metrics()
    }

    fn admits(&self, certificate: Option<&CertificateDer<'_>>) -> bool {
        self.0.dyn_admits(certificate)
    }

    async fn answer(
        &self,
        connection: &Connection,
        parts: &Parts,
        body: BodySource,
    ) -> Option<Answer> {
        self.0.dyn_answer(connection, parts, body).await
    }
}

/// [`Handler`] in a form that can be a trait object.
trait DynHandler: Send + Sync {
    fn dyn_limits(&self) -> &Limits;

    fn dyn_metrics(&self) -> Option<&Metrics>;

    fn dyn_admits(&self, certificate: Option<&CertificateDer<'_>>) -> bool;

    fn dyn_answer<'a>(
        &'a self,
        connection: &'a Connection,
        parts: &'a Parts,
        body: BodySource,
    ) -> BoxFuture<'a, Option<Answer>>;
}

impl<H: Handler> DynHandler for H {
    fn dyn_limits(&self) -> &Limits {
        self.limits()
    }

    fn dyn_metrics(&self) -> Option<&Metrics> {
        self.metrics()
    }

    fn dyn_admits(&self, certificate: Option<&CertificateDer<'_>>) -> bool {
        self.admits(certificate)
    }

    fn dyn_answer<'a>(
        &'a self,
        connection: &'a Connection,
        parts: &'a Parts,
        body: BodySource,
    ) -> BoxFuture<'a, Option<Answer>> {
        Box::pin(self.answer(connection, parts, body))
    }
}

/// A protocol over HTTP besides those of KMS, IAM and STS.
pub trait Protocol: Send + Sync + 'static {
    /// Returns whether a TLS client with this verified certificate is served.
    fn admits(&self, certificate: Option<&CertificateDer<'_>>) -> bool;

    /// Returns the response to a complete request.
    fn respond(&self, parts: &Parts, body: &[u8]) -> impl Future<Output = Response<Bytes>> + Send;
}

/// Reads the bodies for a protocol within limits.
pub(crate) struct ProtocolHandler<P> {
    protocol: P,
    limits: Limits,
    body_memory: BodyMemory,
}

impl<P> ProtocolHandler<P> {
    pub(crate) fn new(protocol: P, limits: Limits) -> Self {
        Self { protocol, body_memory: BodyMemory::new(&limits), limits }
    }
}

impl<P: Protocol> Handler for ProtocolHandler<P> {
    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn metrics(&self) -> Option<&Metrics> {
        None
    }

    fn admits(&self, certificate: Option<&CertificateDer<'_>>) -> bool {
        self.protocol.admits(certificate)
    }

    async fn answer(&self, _: &Connection, parts: &Parts, body: BodySource) -> Option<Answer> {
        let status = match body::read(body, &self.limits, &self.body_memory).await {
            Ok(body) => {
                return Some(self.protocol.respond(parts, &body.bytes).await.map(Full::new));
            }
            Err(BodyError::TooLong) => StatusCode::PAYLOAD_TOO_LARGE,
            Err(BodyError::NoMemory) => StatusCode::SERVICE_UNAVAILABLE,
            Err(BodyError::TooSlow) => StatusCode::REQUEST_TIMEOUT,
            Err(BodyError::Broken) => StatusCode::BAD_REQUEST,
        };
        Some(document(status, PLAIN, format!("{status}\n")))
    }
}
