//! One request on a connection of its own, with a response that is read as it arrives.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;

use crate::connection::{OutgoingRequest, TransportError};
use crate::endpoint::Stream;

/// A response whose body has not been read yet. Dropping it closes the connection.
#[derive(Debug)]
pub struct StreamedResponse {
    /// The status.
    pub status: StatusCode,
    body: Incoming,
    _connection: AbortOnDropHandle<hyper::Result<()>>,
}

/// Sends a request, and waits for the headers of the response. Redirects are not followed, and the
/// caller limits the time.
///
/// # Errors
/// If the connection fails.
#[must_use]
pub fn send_once(
    stream: Box<dyn Stream>,
    request: OutgoingRequest,
) -> BoxFuture<'static, hyper::Result<StreamedResponse>> {
    Box::pin(async move {
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let response = sender.send_request(request).await?;
        Ok(StreamedResponse {
            status: response.status(),
            body: response.into_body(),
            _connection: connection,
        })
    })
}

impl StreamedResponse {
    /// Returns the next bytes of the body; `None` at its end.
    ///
    /// # Errors
    /// If the server stops before the end.
    pub async fn next(&mut self) -> hyper::Result<Option<Bytes>> {
        let frame = self.body.frame().await.transpose()?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    /// Reads the rest of the body.
    ///
    /// # Errors
    /// If it is incomplete, or longer than `bytes_max`.
    pub async fn bytes(mut self, bytes_max: usize) -> Result<Bytes, TransportError> {
        let body = Limited::new(&mut self.body, bytes_max).collect().await;
        Ok(body.map_err(TransportError::Body)?.to_bytes())
    }
}
