//! Records the activity of each connection, so that idle and slow ones can be closed.
//!
//! hyper's timer for request heads is not sufficient: it also runs while a connection is idle
//! between two requests, which needs a longer limit, and it does not exist for HTTP/2. Here,
//! incoming bytes and requests update an [`Activity`], and the task of the connection checks it
//! regularly.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::limits::Limits;

/// Times of the latest events on one connection.
#[derive(Debug)]
pub(crate) struct Activity {
    opened: Instant,
    requests: AtomicUsize,
    /// How many of the requests still wait for their body.
    awaited_bodies: AtomicUsize,
    /// When a request last started or ended, in milliseconds after `opened`.
    last_request_at: AtomicU64,
    /// First byte after the last request, in milliseconds after `opened` plus one; 0 if there was
    /// none.
    first_byte_at: AtomicU64,
    http2: AtomicBool,
    is_unused: AtomicBool,
    /// True if the connection must end with a TCP reset.
    pub(crate) is_reset: AtomicBool,
}

impl Activity {
    pub(crate) fn begin() -> Arc<Self> {
        Arc::new(Self {
            opened: Instant::now(),
            requests: AtomicUsize::new(0),
            awaited_bodies: AtomicUsize::new(0),
            last_request_at: AtomicU64::new(0),
            first_byte_at: AtomicU64::new(0),
            http2: AtomicBool::new(false),
            is_unused: AtomicBool::new(true),
            is_reset: AtomicBool::new(false),
        })
    }

    /// Records that a request has started. It ends when the guard is dropped.
    pub(crate) fn start_request(self: &Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.first_byte_at.store(0, Ordering::Relaxed);
        self.last_request_at.store(self.millis(), Ordering::Relaxed);
        RequestGuard(Arc::clone(self))
    }

    /// Records that a running request waits for its body, until the guard is dropped.
    pub(crate) fn await_body(self: &Arc<Self>) -> AwaitedBody {
        self.awaited_bodies.fetch_add(1, Ordering::Relaxed);
        AwaitedBody(Arc::clone(self))
    }

    /// Returns whether the connection has never completed a request.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_unused.load(Ordering::Relaxed)
    }

    /// Returns for how long the server has been waiting for the client, or `None` if it's working
    /// on a request. A request without its body has had no effect yet, so it counts as waiting.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        if self.requests.load(Ordering::Relaxed) > self.awaited_bodies.load(Ordering::Relaxed) {
            return None;
        }
        let since = self.last_request_at.load(Ordering::Relaxed);
        Some(Duration::from_millis(self.millis().saturating_sub(since)))
    }

    /// Returns whether the connection has been idle, or has been receiving the same request head,
    /// for longer than allowed.
    pub(crate) fn is_overdue(&self, limits: &Limits) -> bool {
        if self.requests.load(Ordering::Relaxed) > 0 {
            return false; // requests have their own time limits
        }
        let now = self.millis();
        let began = self.first_byte_at.load(Ordering::Relaxed);
        // HTTP/2 clients also send frames that do not belong to a request, so a first byte does not
        // mean that a head has started. The idle time limits HTTP/2 heads instead.
        let head_overdue = began > 0
            && !self.http2.load(Ordering::Relaxed)
            && exceeds(now, began - 1, limits.head_time_max);
        head_overdue
            || exceeds(now, self.last_request_at.load(Ordering::Relaxed), limits.idle_time_max)
    }

    fn record_bytes(&self, bytes: &[u8]) {
        if self.requests.load(Ordering::Relaxed) > 0
            || self.first_byte_at.load(Ordering::Relaxed) > 0
        {
            return;
        }
        if bytes.starts_with(HTTP2_PREFACE_START) {
            self.http2.store(true, Ordering::Relaxed);
        }
        self.first_byte_at.store(self.millis() + 1, Ordering::Relaxed);
    }

    fn millis(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX - 1)
    }
}

fn exceeds(now: u64, since: u64, limit: Duration) -> bool {
    u128::from(now.saturating_sub(since)) > limit.as_millis()
}

/// Marks a request as running until it is dropped.
#[derive(Debug)]
pub(crate) struct RequestGuard(Arc<Activity>);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.last_request_at.store(self.0.millis(), Ordering::Relaxed);
        self.0.is_unused.store(false, Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Lets the listener close a connection to make room, until this value is dropped.
#[derive(Debug)]
pub struct AwaitedBody(Arc<Activity>);

impl Drop for AwaitedBody {
    fn drop(&mut self) {
        self.0.awaited_bodies.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One type for connections with and without TLS, so that the HTTP server is compiled only once.
pub(crate) type Socket = tokio_util::either::Either<TcpStream, TlsStream<TcpStream>>;

/// A stream that records incoming bytes in an [`Activity`].
#[derive(Debug)]
pub(crate) struct ActivityStream {
    stream: Socket,
    activity: Arc<Activity>,
}

impl ActivityStream {
    pub(crate) fn new(stream: Socket, activity: Arc<Activity>) -> Self {
        Self { stream, activity }
    }
}

impl Drop for ActivityStream {
    fn drop(&mut self) {
        if self.activity.is_reset.load(Ordering::Relaxed) {
            let socket = match &self.stream {
                Socket::Left(socket) => socket,
                Socket::Right(tls) => tls.get_ref().0,
            };
            let _already_closed = socket.set_zero_linger();
        }
    }
}

impl AsyncRead for ActivityStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        let new = &buf.filled()[before..];
        if !new.is_empty() {
            self.activity.record_bytes(new);
        }
        polled
    }
}

impl AsyncWrite for ActivityStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// Start of the HTTP/2 connection preface (RFC 9113, section 3.4). No HTTP/1.1 method starts like
/// this.
const HTTP2_PREFACE_START: &[u8] = b"PRI ";
