//! The listener for connections from other nodes. Its routes are the Raft service and the links
//! between Regions.
//!
//! Always true: a request is served only after mutual TLS authentication, and its extensions
//! contain the [`PeerIdentity`] of the sender. Each service decides which peers may call it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use meridian_model::NodeName;
use meridian_pki::tls::{PeerIdentity, PeerTls, name_in};
use meridian_system::Lobby;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use crate::transport::refusals::RefusalLog;

/// Timeout of the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// Maximum number of concurrent handshakes. Further connections wait in the backlog of the socket.
const HANDSHAKES_MAX: usize = 64;
/// Maximum number of concurrent requests per connection.
const STREAMS_MAX: u32 = 1024;
/// The bytes that a peer may send on one stream before this node has read them.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Time for which running requests may finish when the listener closes.
const DRAIN: Duration = Duration::from_secs(2);

/// A bound listener that does not serve yet, so that its address is known before the node starts.
#[derive(Debug)]
pub struct PeerListener {
    listener: TcpListener,
    tls: PeerTls,
}

impl PeerListener {
    /// Binds `address`. With port 0, the operating system chooses a free port.
    ///
    /// # Errors
    /// Errors of the operating system.
    pub async fn bind(address: SocketAddr, tls: PeerTls) -> io::Result<Self> {
        Ok(Self { listener: TcpListener::bind(address).await?, tls })
    }

    /// Returns the address on which it listens.
    ///
    /// # Errors
    /// Errors of the operating system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves `routes` until the server is shut down.
    #[must_use]
    pub fn serve(self, routes: Routes) -> PeerServer {
        let stop = CancellationToken::new();
        let (sender, connections) = mpsc::channel(HANDSHAKES_MAX);
        let accepting = tokio::spawn(accept(self.listener, self.tls, sender, stop.clone()));
        let server = Server::builder()
            .max_concurrent_streams(STREAMS_MAX)
            // After a pause, this node reads all the requests that timed out meanwhile at once.
            .http2_max_pending_accept_reset_streams(Some(STREAMS_MAX as usize))
            // HTTP/2's flow control must not be narrower than the window of a link between Regions.
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(2 * STREAM_WINDOW_BYTES)
            .http2_keepalive_interval(Some(Duration::from_secs(10)))
            .http2_keepalive_timeout(Some(Duration::from_secs(10)))
            .add_routes(routes);
        let stopped = stop.clone().cancelled_owned();
        let serving = tokio::spawn(async move {
            let incoming = ReceiverStream::new(connections);
            if let Err(error) = server.serve_with_incoming_shutdown(incoming, stopped).await {
                tracing::error!(%error, "the peer listener failed");
            }
        });
        PeerServer { stop, accepting, serving }
    }
}

/// A serving listener.
#[derive(Debug)]
pub struct PeerServer {
    stop: CancellationToken,
    accepting: JoinHandle<()>,
    serving: JoinHandle<()>,
}

impl PeerServer {
    /// Stops accepting connections, gives running requests a short time to finish, and closes all
    /// connections.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        if tokio::time::timeout(DRAIN, &mut self.serving).await.is_err() {
            self.serving.abort();
        }
        let _ = (&mut self.accepting).await;
    }
}

impl Drop for PeerServer {
    fn drop(&mut self) {
        self.stop.cancel();
        self.serving.abort();
        self.accepting.abort();
    }
}

async fn accept(
    listener: TcpListener,
    tls: PeerTls,
    connections: mpsc::Sender<io::Result<PeerStream>>,
    stop: CancellationToken,
) {
    let listener = Lobby::new(listener);
    let slots = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let refusals = Arc::new(RefusalLog::default());
    loop {
        let slot = tokio::select! {
            () = stop.cancelled() => return,
            slot = Arc::clone(&slots).acquire_owned() => {
                slot.expect("the semaphore is never closed")
            }
        };
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // A lack of file descriptors, for example, ends without intervention, but not at
                // once.
                tracing::warn!(%error, "a peer could not be accepted");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        // Gets the TLS configuration for each connection, so that reloaded certificates are used.
        let acceptor = tls.acceptor();
        let connections = connections.clone();
        let refusals = Arc::clone(&refusals);
        tokio::spawn(async move {
            let result = tokio::time::timeout(HANDSHAKE, handshake(stream, acceptor)).await;
            drop(slot);
            match result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                // A closed channel means that the listener has stopped.
                Ok(stream) => drop(connections.send(Ok(stream)).await),
                Err(error) => {
                    if let Some(cause) = refusals.due(&error) {
                        tracing::warn!(%address, %cause, "no TLS connection from another node");
                    }
                    tracing::debug!(%address, %error, "a peer was refused");
                }
            }
        });
    }
}

async fn handshake(stream: TcpStream, acceptor: TlsAcceptor) -> io::Result<PeerStream> {
    stream.set_nodelay(true)?;
    let stream = acceptor.accept(stream).await?;
    let name = name_in(stream.get_ref().1.peer_certificates())?;
    Ok(PeerStream { stream, name, open: Arc::default() })
}

/// A connection with an authenticated peer.
struct PeerStream {
    stream: TlsStream<TcpStream>,
    name: NodeName,
    /// Exists as long as the connection.
    open: Arc<()>,
}

impl Connected for PeerStream {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        PeerIdentity { name: self.name.clone(), connection: Arc::downgrade(&self.open) }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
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
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
