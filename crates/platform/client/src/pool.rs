//! Connections to equivalent servers, shared by many tasks. [`Pool::exchange`] is only for requests
//! that may arrive twice: if a kept connection turns out to be closed, it uses a new one.
//!
//! The caller limits the time and the number of concurrent requests.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Response;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;

use crate::connection::{Connection, HttpResponse, OutgoingRequest, TransportError};
use crate::endpoint::Endpoint;

/// Connections are replaced after this time, so that new addresses and expired certificates take
/// effect.
const LIFETIME: Duration = Duration::from_mins(2);

/// Maximum number of idle connections of one thread.
const IDLE_MAX: usize = 128;

/// Connections to equivalent servers.
pub struct Pool {
    endpoints: Vec<Endpoint>,
    response_bytes_max: usize,
    /// Counts requests that needed a new connection; the servers take turns.
    turn: AtomicUsize,
    /// By thread, because the socket of another thread's event loop costs a wake-up per response.
    idle: Mutex<HashMap<ThreadId, Vec<Kept>>>,
    /// The newest certificate of each server.
    certificates: Mutex<Vec<Option<CertificateDer<'static>>>>,
}

struct Kept {
    connection: Connection,
    server: usize,
    opened_at: Instant,
}

impl Kept {
    fn is_usable(&self) -> bool {
        self.connection.is_open() && self.opened_at.elapsed() < LIFETIME
    }
}

impl Pool {
    /// Returns a pool without connections.
    ///
    /// # Panics
    /// If `endpoints` is empty.
    #[must_use]
    pub fn new(endpoints: Vec<Endpoint>, response_bytes_max: usize) -> Self {
        assert!(!endpoints.is_empty(), "a pool needs a server");
        let certificates = Mutex::new(vec![None; endpoints.len()]);
        let (turn, idle) = Default::default();
        Self { endpoints, response_bytes_max, turn, idle, certificates }
    }

    /// Sends a request and reads the whole response.
    ///
    /// `server` is set to the server that is tried, also if this future is dropped. It is `None`
    /// for the first attempt. Another attempt with the same variable opens a connection to the
    /// next server.
    ///
    /// # Errors
    /// If no server can be reached, the connection fails, or the response is too long.
    pub async fn exchange(
        &self,
        request: &OutgoingRequest,
        server: &mut Option<usize>,
    ) -> Result<HttpResponse, TransportError> {
        if server.is_none()
            && let Some(kept) = self.take()
        {
            *server = Some(kept.server);
            match self.send(kept, request.clone()).await {
                Err(TransportError::Transport(error)) if !error.is_parse() => {}
                result => return result.map(HttpResponse::from),
            }
        }
        // Boxed, because a TLS handshake is large and rare.
        let opened = Box::pin(self.open_any(server)).await?;
        self.send(opened, request.clone()).await.map(HttpResponse::from)
    }

    /// Sends a request at most once, and returns the response with all its headers. `is_sent` is
    /// set as soon as the server may get the request, also if this future is dropped.
    ///
    /// # Errors
    /// If no server can be reached, the connection fails, or the response is too long.
    pub async fn relay(
        &self,
        request: OutgoingRequest,
        is_sent: &AtomicBool,
    ) -> Result<Response<Bytes>, TransportError> {
        let kept = loop {
            let Some(mut kept) = self.take() else {
                break Box::pin(self.open_any(&mut None)).await?;
            };
            kept.connection.notice_end();
            if kept.connection.is_open() {
                break kept;
            }
        };
        is_sent.store(true, Ordering::Relaxed);
        self.send(kept, request).await
    }

    /// Closes the idle connections, because the server may have lost them.
    pub fn close_idle(&self) {
        self.idle.lock().clear();
    }

    /// Returns the certificate that each server has shown last.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.certificates.lock().iter().flatten().cloned().collect()
    }

    fn take(&self) -> Option<Kept> {
        let mut idle = self.idle.lock();
        let own = idle.get_mut(&thread::current().id())?;
        std::iter::from_fn(|| own.pop()).find(Kept::is_usable)
    }

    async fn send(
        &self,
        mut kept: Kept,
        request: OutgoingRequest,
    ) -> Result<Response<Bytes>, TransportError> {
        let response = kept.connection.exchange_whole(request).await?;
        let mut idle = self.idle.lock();
        let own = idle.entry(thread::current().id()).or_default();
        // Another server may work, so the next request must not be bound to one that fails.
        let prefers_other = response.status().is_server_error() && self.endpoints.len() > 1;
        if own.len() < IDLE_MAX && !prefers_other {
            own.push(kept);
        }
        Ok(response)
    }

    async fn open_any(&self, server: &mut Option<usize>) -> Result<Kept, TransportError> {
        self.idle.lock().values_mut().for_each(|kept| kept.retain(Kept::is_usable));
        let mut untried = self.endpoints.len();
        loop {
            let next =
                server.map_or_else(|| self.turn.fetch_add(1, Ordering::Relaxed), |last| last + 1);
            let opened = self.open(*server.insert(next % self.endpoints.len())).await;
            untried -= 1;
            if opened.is_ok() || untried == 0 {
                return opened;
            }
        }
    }

    async fn open(&self, server: usize) -> Result<Kept, TransportError> {
        let connected = self.endpoints[server].connect_with_certificate().await;
        let (stream, certificate) = connected.map_err(TransportError::Connect)?;
        self.certificates.lock()[server] = certificate;
        let connection = Connection::over(stream, self.response_bytes_max).await?;
        Ok(Kept { connection, server, opened_at: Instant::now() })
    }
}
