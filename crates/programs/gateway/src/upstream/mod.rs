//! Streams requests for other AWS services to an emulator, such as moto or LocalStack.
//!
//! `routing` picks these requests, `issued` remembers the credentials that the emulator hands out,
//! and `health` serves LocalStack's health page.
//!
//! Always true: a KMS request never reaches the emulator, and never waits for it.

pub(crate) mod health;
mod issued;
mod routing;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, EXPECT, HOST, TE, TRANSFER_ENCODING, UPGRADE, VIA,
};
use http::request::Parts;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use meridian_client::Endpoint;
use meridian_cloudformation::{answer_for_parameter, may_read_parameter};
use meridian_identity::credentials::EmulatorKeys;
use meridian_server::body::{self, BodySource};
use meridian_server::relay::{Relay, StreamedBody};
use meridian_server::{Limits, other_services};
use meridian_system::error_text::with_causes;
use meridian_system::shown_text::without_credentials;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

pub(crate) use self::health::HEALTH_PATH;
pub use self::routing::SharedService;
use self::routing::Side;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Longer than a long poll of SQS, and shorter than the 60 s after which SDKs give up.
const SILENCE_LIMIT: Duration = Duration::from_secs(50);
/// Each request holds two file descriptors, which an emulator that hangs must not use up.
const REQUESTS_MAX: usize = 256;
/// The limit for the few bodies that are read before they are sent on.
const INSPECTED_BYTES_MAX: usize = 64 << 20;

/// Headers that describe one connection (RFC 9110, section 7.6.1). The listener answers `Expect`.
const CONNECTION_HEADERS: [HeaderName; 7] = [
    CONNECTION,
    EXPECT,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// The reasons why the emulator has given no response. Each continues "The upstream URL …".
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("points back at Meridian; set it to the emulator's URL")]
    Loop,
    #[error("still has {REQUESTS_MAX} earlier requests pending")]
    Busy,
    #[error("is not reachable; check that the emulator is running ({0})")]
    Unreachable(String),
    #[error("didn't respond within {} seconds", .0.as_secs())]
    Silent(Duration),
    #[error("sent an incomplete response ({0})")]
    Broken(String),
}

impl Failure {
    fn broken(cause: &(dyn std::error::Error + 'static)) -> Self {
        Self::Broken(with_causes(cause))
    }

    const fn status(&self) -> StatusCode {
        match self {
            Self::Loop => StatusCode::LOOP_DETECTED,
            Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Self::Unreachable(_) | Self::Broken(_) => StatusCode::BAD_GATEWAY,
            Self::Silent(_) => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

/// The emulator behind a gateway.
pub struct Upstream {
    url: String,
    endpoint: Endpoint,
    /// The services that the emulator serves although Meridian has them too.
    services: Vec<SharedService>,
    issued_keys: Arc<EmulatorKeys>,
    /// Marks the requests that this process has sent, so that it recognizes them if they return.
    mark: HeaderValue,
    seats: Arc<Semaphore>,
    silence_limit: Duration,
}

impl Upstream {
    /// Returns the emulator at `url`, without contacting it. The credentials that it issues are
    /// added to `issued_keys`.
    ///
    /// # Errors
    /// If the URL is not that of a server.
    pub fn new(
        url: &str,
        services: &[SharedService],
        issued_keys: Arc<EmulatorKeys>,
    ) -> anyhow::Result<Self> {
        let id = hex::encode(meridian_crypto::random::random_bytes::<8>()?);
        Ok(Self {
            endpoint: Endpoint::parse(url, None)?,
            url: without_credentials(url),
            services: services.to_vec(),
            issued_keys,
            mark: HeaderValue::try_from(format!("1.1 meridian-{id}"))?,
            seats: Arc::new(Semaphore::new(REQUESTS_MAX)),
            silence_limit: SILENCE_LIMIT,
        })
    }

    async fn respond(
        &self,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Response<StreamedBody>, Failure> {
        if may_read_parameter(parts) && !self.services.contains(&SharedService::Cloudformation) {
            return self.ask_for_parameter(parts, body).await;
        }
        let sender = match self.connect(parts).await {
            Ok(sender) => sender,
            Err(failure) => {
                // A client that is still sending would see a reset instead of the error.
                if !parts.headers.contains_key(EXPECT) {
                    body::skip(BodySource::Incoming(body, None), &Limits::default()).await;
                }
                return Err(failure);
            }
        };
        match Side::of(parts) {
            Side::Either(service) if service.issues_credentials() => {
                self.ask_for_credentials(sender, parts, body).await
            }
            Side::Emulator
                if parts.uri.path() == HEALTH_PATH
                    && matches!(parts.method, Method::GET | Method::HEAD) =>
            {
                self.ask_for_health(sender, parts).await
            }
            Side::Meridian | Side::Emulator | Side::Either(_) => {
                self.send(sender, self.outgoing(parts, body.boxed_unsync())).await
            }
        }
    }

    /// Opens a connection for one request.
    async fn connect(&self, parts: &Parts) -> Result<SendRequest<StreamedBody>, Failure> {
        if parts.headers.get_all(VIA).iter().any(|mark| mark == self.mark) {
            return Err(Failure::Loop);
        }
        let seat = Arc::clone(&self.seats).try_acquire_owned().map_err(|_| Failure::Busy)?;
        let stream = timeout(CONNECT_LIMIT, self.endpoint.connect()).await;
        let stream = stream.map_err(|_| Failure::Silent(CONNECT_LIMIT))?;
        let stream =
            stream.map_err(|error| Failure::Unreachable(error.root_cause().to_string()))?;
        // S3 clients take the names of an object's metadata from the spelling of its headers.
        let handshake =
            http1::Builder::new().preserve_header_case(true).handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(|error| Failure::broken(&error))?;
        tokio::spawn(async move {
            let _reported_by_the_request = connection.await;
            drop(seat);
        });
        Ok(sender)
    }

    /// Returns the request for the emulator. It keeps its `Host`, so that queue URLs and redirects
    /// lead back to the gateway.
    fn outgoing(&self, parts: &Parts, body: StreamedBody) -> Request<StreamedBody> {
        let mut request = Request::new(body);
        *request.method_mut() = parts.method.clone();
        *request.uri_mut() =
            parts.uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
        let headers = request.headers_mut();
        headers.clone_from(&parts.headers);
        remove_connection_headers(headers);
        headers.append(VIA, self.mark.clone());
        // HTTP/2 has the host in the URI.
        let host = parts.uri.authority().and_then(|it| it.as_str().parse().ok());
        headers.entry(HOST).or_insert(host.unwrap_or_else(|| self.endpoint.authority().clone()));
        request
    }

    /// Returns the response as soon as its head has arrived. An upload may take any time, as long
    /// as it makes progress.
    async fn send(
        &self,
        mut sender: SendRequest<StreamedBody>,
        request: Request<StreamedBody>,
    ) -> Result<Response<StreamedBody>, Failure> {
        let progress = Arc::new(Notify::new());
        let uploaded = Arc::clone(&progress);
        let note_progress = move |frame| {
            uploaded.notify_one();
            frame
        };
        let request = request.map(|body| body.map_frame(note_progress).boxed_unsync());
        let mut response = pin!(sender.send_request(request));
        let response = loop {
            tokio::select! {
                response = &mut response => break response,
                noted = timeout(self.silence_limit, progress.notified()) => {
                    noted.map_err(|_| Failure::Silent(self.silence_limit))?;
                }
            }
        };
        let mut response = response.map_err(|error| Failure::broken(&error))?;
        remove_connection_headers(response.headers_mut());
        *response.version_mut() = Version::default();
        Ok(response.map(Incoming::boxed_unsync))
    }

    /// Sends a request whose response Meridian needs to read.
    async fn inspect(
        &self,
        sender: SendRequest<StreamedBody>,
        parts: &Parts,
        body: Bytes,
    ) -> Result<Response<Bytes>, Failure> {
        let mut request = self.outgoing(parts, streamed(Full::new(body)));
        request.headers_mut().remove(ACCEPT_ENCODING);
        request.headers_mut().remove(CONTENT_LENGTH);
        let (head, body) = self.send(sender, request).await?.into_parts();
        Ok(Response::from_parts(head, self.read(body).await?))
    }

    async fn read(&self, body: StreamedBody) -> Result<Bytes, Failure> {
        let whole = timeout(self.silence_limit, Limited::new(body, INSPECTED_BYTES_MAX).collect());
        let whole = whole.await.map_err(|_| Failure::Silent(self.silence_limit))?;
        Ok(whole.map_err(|error| Failure::broken(&*error))?.to_bytes())
    }

    async fn ask_for_credentials(
        &self,
        sender: SendRequest<StreamedBody>,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Response<StreamedBody>, Failure> {
        let body = self.read(body.boxed_unsync()).await?;
        let response = self.inspect(sender, parts, body.clone()).await?;
        let request = [parts.uri.query().unwrap_or_default().as_bytes(), &body];
        issued::note_credentials(&self.issued_keys, &request, response.body());
        Ok(response.map(|body| streamed(Full::new(body))))
    }

    /// Meridian has one SSM parameter, for the CDK. The emulator has all others.
    async fn ask_for_parameter(
        &self,
        parts: &Parts,
        body: Incoming,
    ) -> Result<Response<StreamedBody>, Failure> {
        let body = self.read(body.boxed_unsync()).await?;
        if let Some(answer) = answer_for_parameter(&body) {
            return Ok(answer.map(streamed));
        }
        let sender = self.connect(parts).await?;
        self.send(sender, self.outgoing(parts, streamed(Full::new(body)))).await
    }

    /// An emulator without this page, such as moto, answers 404, and so shows that it is running.
    async fn ask_for_health(
        &self,
        sender: SendRequest<StreamedBody>,
        parts: &Parts,
    ) -> Result<Response<StreamedBody>, Failure> {
        let response = self.inspect(sender, parts, Bytes::new()).await?;
        if response.status().is_server_error() {
            return Ok(response.map(|body| streamed(Full::new(body))));
        }
        let serves_stacks = !self.services.contains(&SharedService::Cloudformation);
        Ok(health::page(response.body(), serves_stacks).map(streamed))
    }

    fn error_response(&self, parts: &Parts, failure: &Failure) -> Response<StreamedBody> {
        let message = format!("The upstream {} {failure}.", self.url);
        tracing::warn!("{message}");
        other_services::error(parts, failure.status(), "UpstreamError", &message).map(streamed)
    }
}

impl Relay for Upstream {
    fn takes(&self, parts: &Parts) -> bool {
        match Side::of(parts) {
            Side::Meridian => false,
            Side::Emulator => true,
            Side::Either(service) => self.services.contains(&service),
        }
    }

    fn forward(&self, parts: Parts, body: Incoming) -> BoxFuture<'_, Response<StreamedBody>> {
        Box::pin(async move {
            let response = self.respond(&parts, body).await;
            response.unwrap_or_else(|failure| self.error_response(&parts, &failure))
        })
    }
}

fn remove_connection_headers(headers: &mut HeaderMap) {
    let lists = headers.get_all(CONNECTION).iter().filter_map(|list| list.to_str().ok());
    let named = lists.flat_map(|list| list.split(',')).filter_map(|name| name.trim().parse().ok());
    let named: Vec<HeaderName> = named.collect();
    for name in named.into_iter().chain(CONNECTION_HEADERS) {
        headers.remove(name);
    }
}

fn streamed(body: Full<Bytes>) -> StreamedBody {
    body.map_err(|never| match never {}).boxed_unsync()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn headers_of_one_connection_are_not_forwarded() {
        let request = Request::get("/").header(CONNECTION, "close, X-Hop").header("x-hop", "1");
        let mut headers = request.header("x-end", "1").body(()).unwrap().into_parts().0.headers;
        remove_connection_headers(&mut headers);
        assert_eq!(headers.keys().collect::<Vec<_>>(), ["x-end"]);
    }

    #[tokio::test]
    async fn an_emulator_that_stays_silent_times_out_and_frees_its_seat() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let upstream = Upstream::new(&url, &[], Arc::default()).unwrap();
        let upstream = Upstream { silence_limit: Duration::from_millis(50), ..upstream };
        let parts = Request::get("/bucket/key").body(()).unwrap().into_parts().0;

        let sender = upstream.connect(&parts).await.unwrap();
        assert_eq!(upstream.seats.available_permits(), REQUESTS_MAX - 1);
        let failure = upstream.inspect(sender, &parts, Bytes::new()).await.unwrap_err();
        assert_eq!(failure.status(), StatusCode::GATEWAY_TIMEOUT);

        let all_seats = upstream.seats.acquire_many(REQUESTS_MAX.try_into().unwrap());
        assert!(timeout(Duration::from_mins(1), all_seats).await.is_ok());
    }
}
