//! Connections to equivalent servers, shared by many tasks. [`Pool::exchange`] is only for requests
//! that may arrive twice: if a kept connection turns out to be closed, it uses a new one.
//!
//! The caller limits the time. All pools of a process share a part of its file descriptors, and a
//! request waits if they are used up.

use std::collections::HashMap;
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, ThreadId};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use meridian_system::capacity::Capacity;
use meridian_system::error_text::with_causes;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use crate::connection::{Connection, HttpResponse, OutgoingRequest, TransportError};
use crate::endpoint::Endpoint;

/// Connections are replaced after this time, so that new addresses and expired certificates take
/// effect. A connection that has been idle for as long is closed.
const LIFETIME: Duration = Duration::from_mins(2);
/// How long a request waits for a replacement before it uses the old connection.
const REPLACEMENT_TIME_MAX: Duration = Duration::from_secs(2);
/// How much longer a connection is used if no replacement could be opened.
const EXTENSION: Duration = Duration::from_secs(15);

/// Maximum number of idle connections of one thread.
const IDLE_MAX: usize = 128;

/// One permit for each running request of any pool.
static REQUESTS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(Capacity::of_process().outgoing_requests()));
/// One permit for each connection that any pool keeps between requests.
static KEPT: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(Capacity::of_process().idle_outgoing_connections()));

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
    /// The reloads of the endpoint before this connection. A later one may have withdrawn its CA.
    reloads: u64,
    replace_at: Instant,
    used_at: Instant,
    /// From [`KEPT`]. Without it, the connection is closed after its request.
    permit: Option<SemaphorePermit<'static>>,
}

impl Kept {
    fn is_usable(&self) -> bool {
        self.connection.is_open() && self.used_at.elapsed() < LIFETIME
    }

    fn if_usable(mut self) -> Option<Self> {
        self.connection.notice_end();
        self.is_usable().then_some(self)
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
        let _turn = REQUESTS.acquire().await;
        if server.is_none()
            && let Some(kept) = self.reuse(server).await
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
        let _turn = REQUESTS.acquire().await;
        let kept = match self.reuse(&mut None).await {
            Some(kept) => kept,
            None => Box::pin(self.open_any(&mut None)).await?,
        };
        is_sent.store(true, Ordering::Relaxed);
        self.send(kept, request).await
    }

    /// Closes the idle connections, because the server may have lost them.
    pub fn close_idle(&self) {
        self.idle.lock().clear();
    }

    /// Closes the connections that have been idle for too long, so that other pools can keep more.
    pub fn close_expired(&self) {
        self.idle.lock().values_mut().for_each(|kept| kept.retain(Kept::is_usable));
    }

    /// Returns the certificate that each server has shown last.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.certificates.lock().iter().flatten().cloned().collect()
    }

    /// Returns an idle connection, or its replacement if it is old.
    async fn reuse(&self, server: &mut Option<usize>) -> Option<Kept> {
        let is_trusted = |kept: &Kept| kept.reloads == self.endpoints[kept.server].reloads();
        let kept =
            std::iter::from_fn(|| self.take()).filter(is_trusted).find_map(Kept::if_usable)?;
        if Instant::now() < kept.replace_at {
            return Some(kept);
        }
        Box::pin(self.replace(kept, server)).await
    }

    fn take(&self) -> Option<Kept> {
        self.idle.lock().get_mut(&thread::current().id())?.pop()
    }

    /// Keeps the old connection if no new one can be opened, unless TLS has refused the new one:
    /// an old connection must not outlive the trust in a certificate.
    async fn replace(&self, old: Kept, server: &mut Option<usize>) -> Option<Kept> {
        let opened = timeout(REPLACEMENT_TIME_MAX, self.open_any(server)).await;
        match opened.unwrap_or(Err(TransportError::Timeout(REPLACEMENT_TIME_MAX))) {
            Ok(new) => Some(new),
            Err(error) if is_refused_by_tls(&error) => None,
            Err(error) => {
                tracing::warn!(
                    server = ?self.endpoints[old.server].authority(),
                    error = with_causes(&error),
                    "no new connection can be opened, so an old one stays in use"
                );
                Kept { replace_at: Instant::now() + EXTENSION, ..old }.if_usable()
            }
        }
    }

    async fn send(
        &self,
        mut kept: Kept,
        request: OutgoingRequest,
    ) -> Result<Response<Bytes>, TransportError> {
        let response = kept.connection.exchange_whole(request).await?;
        kept.used_at = Instant::now();
        kept.permit = kept.permit.or_else(|| KEPT.try_acquire().ok());
        let mut idle = self.idle.lock();
        let own = idle.entry(thread::current().id()).or_default();
        // Another server may work, so the next request must not be bound to one that fails.
        let prefers_other = response.status().is_server_error() && self.endpoints.len() > 1;
        if kept.permit.is_some() && own.len() < IDLE_MAX && !prefers_other {
            own.push(kept);
        }
        Ok(response)
    }

    async fn open_any(&self, server: &mut Option<usize>) -> Result<Kept, TransportError> {
        self.close_expired();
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
        let reloads = self.endpoints[server].reloads();
        let connected = self.endpoints[server].connect_with_certificate().await;
        let (stream, certificate) = connected.map_err(TransportError::Connect)?;
        self.certificates.lock()[server] = certificate;
        let connection = Connection::over(stream, self.response_bytes_max).await?;
        let now = Instant::now();
        Ok(Kept {
            connection,
            server,
            reloads,
            replace_at: now + LIFETIME,
            used_at: now,
            permit: None,
        })
    }
}

fn is_refused_by_tls(error: &TransportError) -> bool {
    let TransportError::Connect(cause) = error else { return false };
    let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(<dyn std::error::Error + Send + Sync>::is::<rustls::Error>)
}

#[cfg(test)]
mod tests {
    use http::{Method, Uri};
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Answers every request of a connection with `name`.
    async fn answer(stream: TcpStream, name: char) {
        let mut lines = BufReader::new(stream).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if line.is_empty() {
                let response = format!("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{name}");
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_connection_is_kept_until_its_replacement_exists() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            tokio::spawn(answer(listener.accept().await.unwrap().0, 'a'));
            tokio::spawn(answer(listener.accept().await.unwrap().0, 'b'));
        });
        let endpoint = Endpoint::parse(&url, None).unwrap();
        let request = endpoint.request(Method::GET, Uri::from_static("/"), Vec::new());
        let pool = Pool::new(vec![endpoint], 1);
        let mut names = Vec::new();
        for _ in 0..6 {
            let response = pool.relay(request.clone(), &AtomicBool::new(false)).await.unwrap();
            names.extend(response.into_body());
            tokio::time::pause();
            tokio::time::advance(LIFETIME * 2 / 3).await;
            tokio::time::resume();
        }
        assert_eq!(names, b"aabbbb");
    }

    #[tokio::test]
    async fn a_failed_handshake_differs_from_a_failed_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let config = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        let pool = Pool::new(vec![Endpoint::named("a.test", &address, config.into()).unwrap()], 1);
        let server = async move {
            let mut stream = listener.accept().await.unwrap().0;
            stream.write_all(b"this is not TLS").await.unwrap();
            stream
        };
        let (opened, _stream) = tokio::join!(pool.open(0), server);
        assert!(is_refused_by_tls(&opened.err().unwrap()));
        assert!(!is_refused_by_tls(&pool.open(0).await.err().unwrap()));
    }
}
