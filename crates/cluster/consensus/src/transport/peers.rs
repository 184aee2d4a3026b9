//! Connections to the other nodes of the group, and the calls over them.
//!
//! Always true: every call has a deadline and passes the fault gate twice. A connection fails if
//! the peer does not have the certificate of the expected node.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use hyper_util::rt::TokioIo;
use meridian_model::{NodeId, NodeName};
use meridian_pki::tls::PeerTls;
use meridian_system::fault_gate::FaultGate;
use parking_lot::{Mutex, MutexGuard};
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _};

use crate::proto::raft_client::RaftClient;
use crate::proto::{
    AppendReply, AppendRequest, AwaitAppliedRequest, Confirmation, DescribeReply, DescribeRequest,
    Done, Echo, Progress, ReadIndexReply,
};
use crate::transport::group_name::OwnGroup;
use crate::transport::old_nodes::OldNodes;
use crate::transport::refusals::RefusalLog;
use crate::transport::streams::{Reply, Streams};
use crate::transport::wire;

/// Maximum length of a message of the peer protocol, in bytes. Much longer than a batch of entries
/// (2 MiB and one command of maximum length) or a part of a snapshot.
pub(crate) const MESSAGE_MAX: usize = 32 * 1024 * 1024;

/// Timeout for the question to a peer about its log.
const DESCRIBE: Duration = Duration::from_secs(1);
/// Timeout for connecting, including the TLS handshake.
const CONNECT: Duration = Duration::from_secs(2);
/// Time for which a new connection waits to hear whether the peer refuses this node's certificate.
const VERDICT: Duration = Duration::from_millis(400);
/// Interval of keep-alive pings, and the time after which a connection without a response to one is
/// closed.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Returns a channel to another node, which must prove its identity with its certificate. It
/// connects on first use, and again after the connection was lost.
///
/// # Errors
/// An error if the name of `node` is invalid. A failure to connect is an error of the later calls.
pub fn connect(
    tls: &PeerTls,
    node: &NodeName,
    address: String,
) -> Result<Channel, tonic::transport::Error> {
    let name = node.dns_name();
    let tls = tls.clone();
    let refusals = Arc::new(RefusalLog::default());
    let peer = node.clone();
    let connector = tower::service_fn(move |uri: Uri| {
        let tls = tls.clone();
        let address = address.clone();
        let name = uri.host().unwrap_or_default().to_owned();
        let (refusals, peer) = (Arc::clone(&refusals), peer.clone());
        async move {
            let log = |error: &io::Error| {
                if let Some(cause) = refusals.due(error) {
                    tracing::warn!(%peer, %address, %cause, "no TLS connection to another node");
                }
            };
            open(&tls, name, &address).await.inspect_err(log).map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_shared(format!("http://{name}"))?
        .connect_timeout(CONNECT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true);
    Ok(endpoint.connect_with_connector_lazy(connector))
}

/// In TLS 1.3, the client's handshake ends before the server has seen the client's certificate, and
/// HTTP/2 would report a refusal only as a broken connection. So this waits for the server's first
/// bytes, which it sends unasked.
async fn open(tls: &PeerTls, name: String, address: &str) -> io::Result<TlsStream<TcpStream>> {
    let mut stream = handshake(tls, name, address).await?;
    if let Ok(Err(refusal)) = tokio::time::timeout(VERDICT, stream.fill_buf()).await {
        return Err(refusal);
    }
    Ok(stream)
}

async fn handshake(tls: &PeerTls, name: String, address: &str) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(name).map_err(io::Error::other)?;
    let tcp_stream = meridian_system::dns::connect_to(address).await?;
    tcp_stream.set_nodelay(true)?;
    tls.connector().connect(name, tcp_stream).await
}

/// Returns whether a server at `address` presents a certificate, even if either side then rejects
/// the other's. A proxy without a node behind it accepts connections, but presents none.
pub(crate) async fn presents_certificate(tls: &PeerTls, node: &NodeName, address: &str) -> bool {
    match tokio::time::timeout(CONNECT, handshake(tls, node.dns_name(), address)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => matches!(error.downcast(), Ok(rustls::Error::InvalidCertificate(_))),
        Err(_timeout) => false,
    }
}

/// A connection to a peer, over which gRPC requests are sent.
pub type Connection = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// The way in which a node reaches the other nodes of its group: [`PeerTls`], or the network of a
/// simulation.
pub trait Transport: Send + Sync + 'static {
    /// Returns the name of this node.
    fn name(&self) -> &NodeName;

    /// Returns a connection to `node`, which is opened on first use.
    ///
    /// # Errors
    /// If `node` or `address` is invalid.
    fn connect(&self, node: &NodeName, address: &str) -> Result<Connection, BoxError>;
}

impl Transport for PeerTls {
    fn name(&self) -> &NodeName {
        Self::name(self)
    }

    fn connect(&self, node: &NodeName, address: &str) -> Result<Connection, BoxError> {
        let channel = connect(self, node, address.to_owned())?;
        Ok(Connection::new(channel.map_err(|error| Status::from_error(error.into()))))
    }
}

/// A reason why a call to a peer has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the connection is cut")]
    Cut,
    #[error("the peer runs a version before 0.4.0")]
    TooOld,
    #[error("the peer has lost data or has another state, and counts toward no quorum")]
    Abstains,
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("the peer cannot be reached: {0}")]
    Unreachable(String),
    #[error("the peer refused: {0}")]
    Refused(Status),
    #[error("the peer's address is not known")]
    Unknown,
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        match status.code() {
            tonic::Code::Unavailable | tonic::Code::Unknown | tonic::Code::Cancelled => {
                Self::Unreachable(status.message().to_owned())
            }
            _ => Self::Refused(status),
        }
    }
}

type PeerChannel = InterceptedService<Connection, OwnGroup>;

/// A peer with two connections, so that a snapshot never delays a heartbeat.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) name: NodeName,
    control: PeerChannel,
    bulk: PeerChannel,
    own_group: OwnGroup,
    appends: Streams<AppendRequest, AppendReply>,
    read_indexes: Streams<Confirmation, ReadIndexReply>,
    confirmations: Streams<Done, Confirmation>,
    progress: Streams<AwaitAppliedRequest, Progress>,
    echo: Mutex<Option<(Echo, Instant)>>,
    /// The highest index that a request has needed this peer to apply.
    pub(crate) awaited_commit: watch::Sender<u64>,
}

impl Peer {
    pub(crate) fn control(&self) -> RaftClient<PeerChannel> {
        limited(self.control.clone())
    }

    pub(crate) fn bulk(&self) -> RaftClient<PeerChannel> {
        limited(self.bulk.clone())
    }

    pub(crate) async fn append(&self, request: AppendRequest) -> Reply<AppendReply> {
        let open = |requests| async { self.control().append_each(requests).await };
        let call_once = |request| async { self.control().append(request).await };
        self.appends.call(self.own_group.introduction(), request, open, call_once).await
    }

    pub(crate) async fn read_index(&self, request: Confirmation) -> Reply<ReadIndexReply> {
        let open = |requests| async { self.control().read_index_each(requests).await };
        let call_once = |request| async move { self.control().read_index(request).await };
        self.read_indexes.call(self.own_group.introduction(), request, open, call_once).await
    }

    pub(crate) async fn confirm(&self) -> Reply<Confirmation> {
        let open = |requests| async { self.control().confirm_each(requests).await };
        let call_once = |request| async move { self.control().confirm(request).await };
        self.confirmations.call(self.own_group.introduction(), Done {}, open, call_once).await
    }

    pub(crate) async fn await_applied(&self, index: u64) -> Reply<Progress> {
        let open = |requests| async { self.control().await_applied_each(requests).await };
        let call_once = |_| async { Err(Status::unimplemented("the peer runs version 0.4.0")) };
        let request = AwaitAppliedRequest { index };
        self.progress.call(self.own_group.introduction(), request, open, call_once).await
    }

    /// Returns the newest reading of the peer's clock, and the time of its arrival.
    pub(crate) fn echo(&self) -> Option<(Echo, Instant)> {
        *self.echo.lock()
    }

    /// Stores a reading, unless a newer one of the same process run is known.
    pub(crate) fn store_echo(&self, reading: Option<Echo>) {
        let mut echo = self.echo.lock();
        let is_older = |known: Echo, new: Echo| known.run == new.run && known.micros > new.micros;
        let is_newest = |new: &Echo| !echo.is_some_and(|(known, _)| is_older(known, *new));
        if let Some(new) = reading.filter(is_newest) {
            *echo = Some((new, Instant::now()));
        }
    }
}

fn limited(channel: PeerChannel) -> RaftClient<PeerChannel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MESSAGE_MAX)
        .max_encoding_message_size(MESSAGE_MAX)
}

/// All peers of a node.
pub(crate) struct Peers {
    transport: Arc<dyn Transport>,
    faults: Arc<dyn FaultGate>,
    /// Addresses from the configuration. They take precedence over those in the log.
    configured: Mutex<BTreeMap<NodeId, String>>,
    pub(crate) group: OwnGroup,
    pub(crate) old_nodes: OldNodes,
    known: Mutex<BTreeMap<NodeId, (String, Arc<Peer>)>>,
}

impl Peers {
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        faults: Arc<dyn FaultGate>,
        configured: BTreeMap<NodeId, String>,
        group: OwnGroup,
    ) -> Self {
        Self {
            transport,
            faults,
            configured: Mutex::new(configured),
            group,
            old_nodes: OldNodes::default(),
            known: Mutex::default(),
        }
    }

    /// Returns the addresses from the configuration.
    pub(crate) fn configured(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.configured.lock()
    }

    /// Asks a peer of any version about its log.
    pub(crate) async fn describe(&self, peer: &Peer) -> Result<DescribeReply, CallError> {
        let mut client = peer.control();
        let response = self.exchange(&peer.name, DESCRIBE, client.describe(DescribeRequest {}));
        Ok(response.await?.into_inner())
    }

    /// Returns whether a peer responds to a ping in time.
    pub(crate) async fn responds(&self, peer: &Peer, deadline: Duration) -> bool {
        self.call(&peer.name, deadline, peer.control().ping(Done {})).await.is_ok()
    }

    /// Returns the name of this node.
    pub(crate) fn own_name(&self) -> &NodeName {
        self.transport.name()
    }

    /// Returns the peer with the number `node`. `stored_address` is the address to use if the
    /// configuration has none.
    pub(crate) fn peer(
        &self,
        node: NodeId,
        stored_address: Option<&str>,
    ) -> Result<Arc<Peer>, CallError> {
        let mut known = self.known.lock();
        let configured = self.configured();
        let address = configured
            .get(&node)
            .map(String::as_str)
            .or(stored_address)
            .filter(|text| !text.is_empty());
        let Some(address) = address else {
            return known.get(&node).map(|(_, peer)| Arc::clone(peer)).ok_or(CallError::Unknown);
        };
        if let Some((_, peer)) = known.get(&node).filter(|(used, _)| used == address) {
            return Ok(Arc::clone(peer));
        }
        let name = NodeName { region: self.transport.name().region.clone(), node };
        let channel = || {
            self.transport
                .connect(&name, address)
                .map(|channel| InterceptedService::new(channel, self.group.clone()))
                .map_err(|error| CallError::Unreachable(error.to_string()))
        };
        let control = channel()?;
        let bulk = channel()?;
        let peer = Arc::new(Peer {
            name: name.clone(),
            control,
            bulk,
            own_group: self.group.clone(),
            appends: Streams::default(),
            read_indexes: Streams::default(),
            confirmations: Streams::default(),
            progress: Streams::default(),
            echo: Mutex::default(),
            awaited_commit: watch::Sender::new(0),
        });
        known.insert(node, (address.to_owned(), Arc::clone(&peer)));
        Ok(peer)
    }

    /// Makes a call whose response may count toward a quorum.
    pub(crate) fn call<T>(
        &self,
        to: &NodeName,
        deadline: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> impl Future<Output = Result<T, CallError>> {
        // Not an `async fn`, whose future would hold the large `call` once more.
        self.exchange(to, deadline, call).map(|response| {
            let response = response?;
            if wire::is_from_earlier_version(&response) {
                return Err(CallError::TooOld);
            }
            Ok(response.into_inner())
        })
    }

    /// Makes a call with a deadline. Request and response pass the fault gate.
    async fn exchange<T>(
        &self,
        to: &NodeName,
        deadline: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<tonic::Response<T>, CallError> {
        let own = self.own_name();
        let guarded = async {
            self.faults.pass(own, to).await.map_err(|_| CallError::Cut)?;
            let answer = call.await.inspect_err(|status| self.group.on_refusal(to.node, status))?;
            self.faults.pass(to, own).await.map_err(|_| CallError::Cut)?;
            if wire::is_from_earlier_version(&answer) {
                self.old_nodes.add(to);
            } else {
                self.old_nodes.remove(to.node);
            }
            Ok(answer)
        };
        tokio::time::timeout(deadline, guarded).await.unwrap_or(Err(CallError::Timeout(deadline)))
    }

    /// Waits for a further message of a streamed response, which also passes the fault gate.
    pub(crate) async fn receive<T>(
        &self,
        from: &NodeName,
        message: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let message = message.await?;
        self.faults.pass(from, self.own_name()).await.map_err(|_| CallError::Cut)?;
        Ok(message)
    }
}
