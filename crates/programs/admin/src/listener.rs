//! The listener for operators, on a Unix socket or with mutual TLS.

use std::convert::Infallible;
use std::fs::Permissions;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use http::header::CONTENT_TYPE;
use http::{Method, Request as HttpRequest, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use meridian_api_types::admin::{AdminRequest, Operator, REQUEST_BYTES_MAX, Refusal, Request};
use meridian_system::Lobby;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::administrator::{Administrator, encode};
use crate::tls::{OperatorTls, operator_of};

/// File name of the socket in the data folder of a node.
pub const SOCKET_FILE_NAME: &str = "admin.sock";
/// Path of all requests.
pub(crate) const PATH: &str = "/v1/admin";

/// A bound listener for operators.
pub struct AdminListener {
    socket: Socket,
}

enum Socket {
    Unix(UnixListener, PathBuf),
    Tls(Lobby, OperatorTls),
}

impl std::fmt::Debug for AdminListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.socket {
            Socket::Unix(_, path) => f.debug_tuple("AdminListener").field(path).finish(),
            Socket::Tls(socket, _) => f.debug_tuple("AdminListener").field(socket).finish(),
        }
    }
}

/// An accepted connection.
enum Connection {
    Unix(UnixStream),
    Tcp(TcpStream, IpAddr, TlsAcceptor),
}

impl AdminListener {
    /// Listens at `path`, with mode 0600. Replaces a socket that exists there: the caller must hold
    /// the lock of the data folder, so the socket can only be left over from a crash.
    ///
    /// # Errors
    /// If the socket cannot be created. Its path must be shorter than 108 bytes.
    pub fn unix(path: &Path) -> io::Result<Self> {
        match std::fs::symlink_metadata(path) {
            Ok(found) if std::os::unix::fs::FileTypeExt::is_socket(&found.file_type()) => {
                std::fs::remove_file(path)?;
            }
            Ok(_) => {
                return Err(io::Error::new(
                    io::ErrorKind::AlreadyExists,
                    "a file that is not a socket exists at this path",
                ));
            }
            Err(_) => {}
        }
        // The umask of the process is 077, so no other user can connect before the mode is set.
        let socket = UnixListener::bind(path)?;
        std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
        Ok(Self { socket: Socket::Unix(socket, path.to_owned()) })
    }

    /// Returns a listener that serves operators with TLS on a bound socket.
    #[must_use]
    pub fn tls(socket: TcpListener, tls: OperatorTls) -> Self {
        Self { socket: Socket::Tls(Lobby::new(socket), tls) }
    }

    /// Serves operators until `shutdown`. Running requests then have `SHUTDOWN_GRACE` to finish.
    pub async fn serve(self, administrator: Arc<dyn Administrator>, shutdown: CancellationToken) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let tasks = TaskTracker::new();
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                accepted = self.accept(&permits) => accepted,
            };
            match accepted {
                Ok((connection, permit)) => {
                    let administrator = Arc::clone(&administrator);
                    let shutdown = shutdown.clone();
                    tasks.spawn(async move {
                        tokio::select! {
                            () = serve_operator(connection, administrator) => {}
                            () = shutdown_deadline(&shutdown) => {}
                        }
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "couldn't accept an operator connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await; // most likely no free file descriptor
                }
            }
        }
        tasks.close();
        tasks.wait().await;
        if let Socket::Unix(_, path) = &self.socket {
            let _ = std::fs::remove_file(path); // if this fails, the next start replaces the socket
        }
    }

    async fn accept(
        &self,
        permits: &Arc<Semaphore>,
    ) -> io::Result<(Connection, OwnedSemaphorePermit)> {
        let permit =
            Arc::clone(permits).acquire_owned().await.expect("the semaphore is never closed");
        let connection = match &self.socket {
            Socket::Unix(socket, _) => Connection::Unix(socket.accept().await?.0),
            Socket::Tls(socket, tls) => {
                let (stream, peer) = socket.accept().await?;
                Connection::Tcp(stream, peer.ip().to_canonical(), tls.acceptor())
            }
        };
        Ok((connection, permit))
    }
}

async fn shutdown_deadline(shutdown: &CancellationToken) {
    shutdown.cancelled().await;
    tokio::time::sleep(SHUTDOWN_GRACE).await;
}

/// Identifies the operator, and serves the request.
async fn serve_operator(connection: Connection, administrator: Arc<dyn Administrator>) {
    match connection {
        Connection::Unix(stream) => {
            let Ok(credentials) = stream.peer_cred() else { return };
            let operator = Operator { name: format!("uid/{}", credentials.uid()), source: None };
            serve_one(stream, operator, administrator).await;
        }
        Connection::Tcp(stream, peer, acceptor) => {
            let Ok(Ok(stream)) = timeout(HEAD_TIME_MAX, acceptor.accept(stream)).await else {
                return;
            };
            let Some(name) = operator_of(stream.get_ref().1.peer_certificates()) else {
                tracing::warn!(
                    %peer,
                    "refused an admin connection because the client has no operator certificate"
                );
                return;
            };
            let operator = Operator { name: format!("operator/{name}"), source: Some(peer) };
            serve_one(stream, operator, administrator).await;
        }
    }
}

async fn serve_one(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    operator: Operator,
    administrator: Arc<dyn Administrator>,
) {
    let is_download = &AtomicBool::new(false);
    let service = service_fn(move |request: HttpRequest<Incoming>| {
        let operator = operator.clone();
        let administrator = Arc::clone(&administrator);
        async move {
            Ok::<_, Infallible>(
                respond(request, operator, administrator.as_ref(), is_download).await,
            )
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(false)
        .half_close(true) // a client may close its sending side before the response
        .serve_connection(TokioIo::new(stream), service);
    // An error means that the client disconnected or did not send valid HTTP. The time limit
    // includes the time in which the client reads the response.
    let mut served = std::pin::pin!(served);
    let is_late = timeout(ANSWER_TIME_MAX + BODY_TIME_MAX * 2, &mut served).await.is_err();
    if is_late && is_download.load(Ordering::Relaxed) {
        let _ = timeout(DOWNLOAD_TIME_MAX, served).await;
    }
}

async fn respond(
    request: HttpRequest<Incoming>,
    operator: Operator,
    administrator: &dyn Administrator,
    is_download: &AtomicBool,
) -> Response<UnsyncBoxBody<Bytes, io::Error>> {
    let answered = match read(request).await {
        Ok(ask) if matches!(ask.request, Request::Backup { .. }) => {
            match administrator.download(operator, ask).await {
                Ok(parts) => {
                    is_download.store(true, Ordering::Relaxed);
                    let frames = parts.map_ok(|part| Frame::data(Bytes::from(part)));
                    return Response::new(StreamBody::new(frames).boxed_unsync());
                }
                Err(refusal) => Err(refusal),
            }
        }
        Ok(ask) => timeout(ANSWER_TIME_MAX, administrator.execute(operator, ask))
            .await
            .unwrap_or_else(|_| {
                Err(Refusal::unavailable(
                    "The request timed out, but it may have been carried out.",
                ))
            }),
        Err(refusal) => Err(refusal),
    };
    let (status, body) = match answered.and_then(encode) {
        Ok(body) => (StatusCode::OK, body),
        Err(refusal) => {
            (StatusCode::BAD_REQUEST, serde_json::to_vec(&refusal).expect("it has only strings"))
        }
    };
    let mut response =
        Response::new(Full::new(Bytes::from(body)).map_err(io::Error::other).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
    response
}

async fn read(request: HttpRequest<Incoming>) -> Result<AdminRequest, Refusal> {
    if request.method() != Method::POST || request.uri().path() != PATH {
        return Err(Refusal::invalid(format!("Requests must be sent by POST to {PATH}.")));
    }
    let reading = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect();
    let body = timeout(BODY_TIME_MAX, reading)
        .await
        .map_err(|_| Refusal::invalid("The request did not arrive in time."))?
        .map_err(|error| {
            Refusal::invalid(if error.is::<LengthLimitError>() {
                format!("Requests can't be larger than {REQUEST_BYTES_MAX} bytes.")
            } else {
                "The request is incomplete.".to_owned()
            })
        })?;
    serde_json::from_slice(&body.to_bytes())
        .map_err(|error| Refusal::invalid(format!("This node cannot decode the request: {error}.")))
}

/// Maximum number of connections at once. Further ones wait.
const CONNECTIONS_MAX: usize = 16;
/// Maximum number of header fields of a request. The client needs only a few.
const HEADERS_MAX: usize = 32;
/// The smallest buffer that hyper permits for the head of a request.
const HEAD_BYTES_MAX: usize = 8_192;
/// Time limit for the TLS handshake, and for the head of the request.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);
/// Time limit for the body of the request.
const BODY_TIME_MAX: Duration = Duration::from_secs(5);
/// Time limit for the execution of a request. It is longer than the time that a change waits for a
/// leader.
pub(crate) const ANSWER_TIME_MAX: Duration = Duration::from_mins(1);
/// Time limit for the transfer of a backup.
const DOWNLOAD_TIME_MAX: Duration = Duration::from_hours(1);
/// Time that running requests have to finish when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);
/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
