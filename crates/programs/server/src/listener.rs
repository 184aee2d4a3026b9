//! Accepts connections of clients, and closes them if they are idle or too slow, and at shutdown.
//!
//! HTTP/1.1 and HTTP/2 share one port. ALPN selects the protocol on TLS connections, the connection
//! preface of HTTP/2 selects it on plain TCP. Each connection has one task on one of the
//! [`ConnectionThreads`]. A shutdown waits for all of these tasks.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::RwLock;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{interval, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::activity::{ActivityStream, Socket};
use crate::addresses::AddressShares;
use crate::answer::without_body;
use crate::body::{self, BodySource};
use crate::connection::Connection;
use crate::handler::{BoxedHandler, Handler, Protocol, ProtocolHandler};
use crate::limits::Limits;
use crate::relay::{Relay, StreamedBody};
use crate::seats::{Seat, Seats};
use crate::streams::{StreamMemory, Streams};
use crate::threads::ConnectionThreads;
use crate::web_pages::AllowedPages;
use crate::{tls, unread};

/// Serves a handler on TCP sockets, with or without TLS.
#[derive(Clone)]
pub struct Listener {
    http: Arc<auto::Builder<TokioExecutor>>,
    tls: Option<Arc<RwLock<TlsAcceptor>>>,
    threads: Arc<ConnectionThreads>,
    seats: Arc<Seats>,
    streams: Arc<AddressShares>,
    allowed_pages: AllowedPages,
    relay: Option<Arc<dyn Relay>>,
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").field("tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Listener {
    /// Returns a listener that enforces `limits`. With `tls`, it accepts TLS connections only (see
    /// [`tls::server_config`]). Clones share the same threads and limits, so more ports don't
    /// mean more connections.
    ///
    /// # Errors
    /// If the operating system cannot create a thread or a file descriptor.
    pub fn new(limits: &Limits, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        Ok(Self {
            http: Arc::new(http_builder(limits)),
            tls: tls.map(replaceable),
            threads: Arc::new(ConnectionThreads::start()?),
            seats: Seats::new(limits),
            streams: AddressShares::new(limits.streams_bytes_max),
            allowed_pages: AllowedPages::All,
            relay: None,
        })
    }

    /// Refuses other web pages before the relay or the handler sees their requests. By default, all
    /// pages are allowed.
    #[must_use]
    pub fn for_pages(self, allowed_pages: AllowedPages) -> Self {
        Self { allowed_pages, ..self }
    }

    /// Lets a relay take requests before the handler sees them.
    #[must_use]
    pub fn with_relay(self, relay: Arc<dyn Relay>) -> Self {
        Self { relay: Some(relay), ..self }
    }

    /// Returns a listener for TLS connections with these settings. It shares the threads of this
    /// one.
    #[must_use]
    pub fn with_tls(&self, tls: Arc<ServerConfig>) -> Self {
        Self { tls: Some(replaceable(tls)), ..self.clone() }
    }

    /// Uses these TLS settings for all new connections. A listener without TLS stays as it is.
    pub fn replace_tls(&self, tls: Arc<ServerConfig>) {
        if let Some(current) = &self.tls {
            *current.write() = tls::acceptor(tls);
        }
    }

    /// Serves connections of `socket` until `shutdown`. Running requests then have
    /// [`Limits::shutdown_time_max`] to finish. Returns when all connections are closed.
    pub async fn serve(
        &self,
        socket: TcpListener,
        handler: Arc<impl Handler>,
        shutdown: CancellationToken,
    ) {
        let limits = handler.limits();
        let tasks = TaskTracker::new();
        let end = CancellationToken::new();
        let mut warned_at: Option<Instant> = None;
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                accepted = socket.accept() => accepted,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "couldn't accept a connection");
                    // Most likely no file descriptor is free: wait until connections are closed.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let seat = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                seat = self.seats.take(peer.ip()) => seat,
            };
            let Some(seat) = seat else {
                if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
                    tracing::warn!(
                        address = %peer.ip(),
                        "this address has too many connections, so new ones are being closed"
                    );
                    warned_at = Some(Instant::now());
                }
                continue;
            };
            let stream = match stream.into_std() {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::warn!(%error, "couldn't hand a connection to its thread");
                    continue;
                }
            };
            let task = ConnectionTask {
                listener: self.clone(),
                handler: Arc::clone(&handler),
                shutdown: shutdown.clone(),
                end: end.clone(),
                seat,
            };
            self.threads.spawn(tasks.track_future(task.run(stream)));
        }
        drop(socket);
        tasks.close();
        if timeout(limits.shutdown_time_max, tasks.wait()).await.is_err() {
            tracing::warn!(
                connections = tasks.len(),
                "closing connections whose requests did not finish in time"
            );
            end.cancel();
            tasks.wait().await;
        }
    }

    /// Like [`Listener::serve`], at the price of one allocation per request. `serve` compiles the
    /// whole HTTP server again for each type of handler, whereas these handlers share one copy.
    pub fn serve_boxed(
        &self,
        socket: TcpListener,
        handler: impl Handler,
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, ()> {
        self.serve_any(socket, BoxedHandler::new(handler), shutdown)
    }

    /// Like [`Listener::serve_boxed`], for another protocol.
    pub fn serve_protocol(
        &self,
        socket: TcpListener,
        protocol: impl Protocol,
        limits: Limits,
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, ()> {
        self.serve_boxed(socket, ProtocolHandler::new(protocol, limits), shutdown)
    }

    /// Not generic, so that it is compiled in this crate and not in the caller's.
    fn serve_any(
        &self,
        socket: TcpListener,
        handler: BoxedHandler,
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, ()> {
        Box::pin(self.serve(socket, Arc::new(handler), shutdown))
    }
}

fn replaceable(tls: Arc<ServerConfig>) -> Arc<RwLock<TlsAcceptor>> {
    Arc::new(RwLock::new(tls::acceptor(tls)))
}

fn http_builder(limits: &Limits) -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .title_case_headers(true) // see `crate::header_names`
        .timer(TokioTimer::new())
        .header_read_timeout(None) // see `crate::activity`
        .max_headers(limits.header_fields_max)
        .max_buf_size(limits.head_bytes_max);
    http.http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams_max)
        .max_header_list_size(u32::try_from(limits.head_bytes_max).unwrap_or(u32::MAX))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX);
    http
}

/// One connection, from its handshake to its end.
struct ConnectionTask<H> {
    listener: Listener,
    handler: Arc<H>,
    shutdown: CancellationToken,
    end: CancellationToken,
    seat: Seat,
}

impl<H: Handler> ConnectionTask<H> {
    async fn run(self, stream: std::net::TcpStream) {
        // Fails only if the event loop of this thread cannot register the socket.
        let Ok(stream) = TcpStream::from_std(stream) else { return };
        let Ok(peer) = stream.peer_addr().map(|address| address.ip().to_canonical()) else {
            return; // already closed
        };
        if stream.set_nodelay(true).is_err() {
            return;
        }
        let connections =
            self.handler.metrics().map(|metrics| metrics.connections().clone()).unwrap_or_default();
        connections.inc();
        let activity = Arc::clone(&self.seat.activity);
        match &self.listener.tls {
            None => self.serve(Socket::Left(stream), Connection::new(peer, None, activity)).await,
            Some(acceptor) => {
                let acceptor = acceptor.read().clone();
                let handshake =
                    timeout(self.handler.limits().head_time_max, acceptor.accept(stream));
                let aborted = || io::Error::from(io::ErrorKind::ConnectionAborted);
                let accepted = tokio::select! {
                    accepted = handshake => accepted,
                    () = self.shutdown.cancelled() => Ok(Err(aborted())),
                    () = self.seat.evicted.cancelled() => Ok(Err(aborted())),
                };
                if let Ok(Ok(stream)) = accepted
                    && self
                        .handler
                        .admits(stream.get_ref().1.peer_certificates().and_then(<[_]>::first))
                {
                    let tls = Some(tls::session(stream.get_ref().1));
                    self.serve(Socket::Right(stream), Connection::new(peer, tls, activity)).await;
                }
            }
        }
        connections.dec();
    }

    async fn serve(&self, stream: Socket, connection: Connection) {
        let limits = self.handler.limits();
        let activity = Arc::clone(&connection.activity);
        let io = TokioIo::new(ActivityStream::new(stream, Arc::clone(&activity)));
        let handler = Arc::clone(&self.handler);
        let connection = Arc::new(connection);
        let relay = self.listener.relay.clone();
        let allowed_pages = self.listener.allowed_pages;
        let streams = Streams::new(Arc::clone(&self.listener.streams), connection.address());
        let service = service_fn(move |request: Request<Incoming>| {
            let (parts, body) = request.into_parts();
            let memory = streams.reserve(&parts);
            respond(
                Arc::clone(&handler),
                relay.clone(),
                allowed_pages,
                Arc::clone(&connection),
                memory,
                parts,
                body,
            )
        });
        let mut served = pin!(self.listener.http.serve_connection(io, service));
        let mut checks = interval((limits.head_time_max / 2).max(CHECK_INTERVAL_MIN));
        let mut evicted = pin!(self.seat.evicted.cancelled());
        let mut ending = false;
        loop {
            tokio::select! {
                biased;
                // An error means that the client disconnected or did not send valid HTTP.
                _ended = served.as_mut() => return,
                () = self.end.cancelled(), if ending => return,
                () = self.shutdown.cancelled(), if !ending => {
                    ending = true;
                    served.as_mut().graceful_shutdown();
                }
                () = evicted.as_mut(), if !ending => {
                    // A request may have arrived since this connection was chosen.
                    if activity.idle_time().is_some_and(|time| time >= limits.idle_time_min) {
                        return;
                    }
                    ending = true;
                    served.as_mut().graceful_shutdown();
                }
                _ = checks.tick() => {
                    if !activity.is_overdue(limits) {
                        continue;
                    }
                    if ending {
                        return; // the graceful shutdown did not close it
                    }
                    ending = true;
                    served.as_mut().graceful_shutdown();
                }
            }
        }
    }
}

/// Has the relay or the handler respond to a request. An error closes the connection.
async fn respond(
    handler: Arc<impl Handler>,
    relay: Option<Arc<dyn Relay>>,
    allowed_pages: AllowedPages,
    connection: Arc<Connection>,
    memory: StreamMemory,
    parts: Parts,
    body: Incoming,
) -> io::Result<Response<Either<Full<Bytes>, StreamedBody>>> {
    if matches!(memory, StreamMemory::Exhausted) {
        // A body would stay in memory for as long as the client refuses to read it.
        let mut refusal = Response::new(Either::Left(Full::default()));
        *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        return Ok(refusal);
    }
    let under_way = connection.activity.start_request();
    let refusal = allowed_pages.refusal(&parts, connection.tls.is_some());
    if let Some(relay) = relay.filter(|relay| refusal.is_none() && relay.takes(&parts)) {
        // The connection is not idle as long as the response is arriving.
        let keep_busy = move |frame| {
            let _held = (&under_way, &memory);
            frame
        };
        let response = relay.forward(parts, body).await;
        return Ok(response.map(|body| Either::Right(body.map_frame(keep_busy).boxed_unsync())));
    }
    let awaited = (!body.is_end_stream()).then(|| connection.activity.await_body());
    let body = BodySource::Incoming(body, awaited);
    let answer = if refusal.is_some() {
        body::skip(body, handler.limits()).await;
        refusal
    } else {
        handler.answer(&connection, &parts, body).await
    };
    let answer = answer.ok_or(io::ErrorKind::ConnectionAborted)?;
    let mut answer = if parts.method == Method::HEAD { without_body(answer) } else { answer };
    if !matches!(memory, StreamMemory::Unneeded) {
        unread::keep_until_sent(&mut answer, memory).await;
    }
    Ok(answer.map(Either::Left))
}

/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two warnings that an address has too many connections.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Minimum time between two checks whether a connection is idle or too slow.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// HTTP/2 flow control: most bodies are shorter, and a longer one waits for window updates.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
/// Time between HTTP/2 pings. They detect clients that disappeared without closing the connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of streams that a client may open and reset before the server has accepted them
/// (CVE-2023-44487).
const PENDING_RESETS_MAX: usize = 20;
