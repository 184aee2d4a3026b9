//! One HTTP/1.1 connection that is kept open between requests.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use crate::call::Refusal;
use crate::endpoint::{Endpoint, Stream};

/// An HTTP request of the client.
pub type OutgoingRequest = Request<Full<Bytes>>;

/// Longer than the longest response, a page of 1000 grants.
pub const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Reasons for a missing response.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The server cannot be reached.
    #[error("no connection")]
    Connect(#[source] anyhow::Error),
    /// The connection ended before the response.
    #[error("the connection failed")]
    Transport(#[source] hyper::Error),
    /// The response ended early, or is too long.
    #[error("the response is incomplete or too long")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The response did not arrive within this time.
    #[error("timed out after {0:?}")]
    Timeout(Duration),
}

/// An HTTP response, not decoded yet.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// The status.
    pub status: StatusCode,
    /// The header `ETag`.
    pub etag: Option<http::HeaderValue>,
    /// The whole body.
    pub body: Bytes,
}

impl From<Response<Bytes>> for HttpResponse {
    fn from(response: Response<Bytes>) -> Self {
        let etag = response.headers().get(http::header::ETAG).cloned();
        Self { status: response.status(), etag, body: response.into_body() }
    }
}

impl HttpResponse {
    /// Returns the error that the response reports; `None` for a success.
    #[must_use]
    pub fn refusal(&self) -> Option<Refusal> {
        (!self.status.is_success()).then(|| Refusal {
            status: self.status,
            code: self.type_name(),
            message: self.error_message(),
        })
    }

    /// Returns the error code of the service, or the HTTP status if there is none; `None` for a
    /// success.
    #[must_use]
    pub fn error_code(&self) -> Option<String> {
        self.refusal().map(|refusal| refusal.name())
    }

    /// Returns the message of an error; empty if there is none.
    #[must_use]
    pub fn error_message(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let message = body
            .get("message")
            .or_else(|| body.get("Message"))
            .or_else(|| body.pointer("/Error/Message"));
        message.and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    /// Returns the code of an error of S3 or STS. The rest of the body can quote the request.
    #[must_use]
    pub fn xml_error_code(&self) -> Option<String> {
        let text = String::from_utf8_lossy(&self.body);
        let (_, rest) = text.split_once("<Code>")?;
        Some(rest.chars().take_while(char::is_ascii_alphanumeric).take(64).collect())
    }

    fn type_name(&self) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        let text = body.get("__type").or_else(|| body.pointer("/Error/Code"))?.as_str()?;
        // Some services add a namespace to the code: `com.amazonaws.kms#NotFoundException`.
        Some(text.rsplit('#').next().unwrap_or(text).to_owned())
    }
}

/// One connection. It is driven by the task that uses it, so that requests do not wait for another
/// task.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// `None` once the connection has ended.
    driver: Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>,
    response_bytes_max: usize,
}

impl Connection {
    /// Connects.
    ///
    /// # Errors
    /// If the server cannot be reached, or its certificate is not accepted.
    pub async fn open(endpoint: &Endpoint) -> Result<Self, TransportError> {
        let stream = endpoint.connect().await.map_err(TransportError::Connect)?;
        Self::over(stream, ANSWER_BYTES_MAX).await
    }

    /// Boxed, so that hyper's client is compiled here and not in each crate that connects.
    pub(crate) fn over(
        stream: Box<dyn Stream>,
        response_bytes_max: usize,
    ) -> BoxFuture<'static, Result<Self, TransportError>> {
        Box::pin(async move {
            let (sender, connection) =
                handshake(TokioIo::new(stream)).await.map_err(TransportError::Transport)?;
            Ok(Self { sender, driver: Some(Box::pin(connection)), response_bytes_max })
        })
    }

    pub(crate) fn is_open(&self) -> bool {
        self.driver.is_some()
    }

    /// Notices if the server has closed the connection while it was idle.
    pub(crate) fn notice_end(&mut self) {
        if self.driver.as_mut().is_some_and(|driver| driver.now_or_never().is_some()) {
            self.driver = None;
        }
    }

    /// Sends one request and reads the whole response. The connection cannot be used again after an
    /// error, or if this future is dropped early.
    ///
    /// # Errors
    /// If the connection fails, or the response is too long.
    pub async fn exchange(
        &mut self,
        request: OutgoingRequest,
    ) -> Result<HttpResponse, TransportError> {
        self.exchange_whole(request).await.map(HttpResponse::from)
    }

    pub(crate) async fn exchange_whole(
        &mut self,
        request: OutgoingRequest,
    ) -> Result<Response<Bytes>, TransportError> {
        let sender = &mut self.sender;
        let bytes_max = self.response_bytes_max;
        let mut response = std::pin::pin!(async move {
            sender.ready().await.map_err(TransportError::Transport)?;
            let response = sender.send_request(request).await.map_err(TransportError::Transport)?;
            let (head, body) = response.into_parts();
            let body =
                Limited::new(body, bytes_max).collect().await.map_err(TransportError::Body)?;
            Ok(Response::from_parts(head, body.to_bytes()))
        });
        if let Some(driver) = &mut self.driver {
            tokio::select! {
                biased;
                response = &mut response => return response,
                // The request returns the reason too.
                _ended = driver => self.driver = None,
            }
        }
        response.await // returns at once, because the connection has ended
    }
}

/// A connection that is opened when it is needed, and again after it has failed.
pub struct LastingConnection {
    endpoint: Endpoint,
    connection: Option<Connection>,
    time_limit: Option<Duration>,
}

impl LastingConnection {
    /// Creates a connection that is not open yet.
    #[must_use]
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, connection: None, time_limit: None }
    }

    /// Limits the time of each request, the time to connect included.
    #[must_use]
    pub fn with_time_limit(self, limit: Duration) -> Self {
        Self { time_limit: Some(limit), ..self }
    }

    /// Sends one request and reads the whole response. The connection is kept only after a complete
    /// response, so a call that is dropped early closes it.
    ///
    /// # Errors
    /// If there is no connection, it fails, or the response is too long or too late.
    pub async fn exchange(
        &mut self,
        request: OutgoingRequest,
    ) -> Result<HttpResponse, TransportError> {
        let Some(limit) = self.time_limit else { return self.connect_and_send(request).await };
        let response = tokio::time::timeout(limit, self.connect_and_send(request)).await;
        response.map_err(|_| TransportError::Timeout(limit))?
    }

    async fn connect_and_send(
        &mut self,
        request: OutgoingRequest,
    ) -> Result<HttpResponse, TransportError> {
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => Connection::open(&self.endpoint).await?,
        };
        let response = connection.exchange(request).await?;
        self.connection = Some(connection);
        Ok(response)
    }
}
