//! Serves the ports of a local cluster, and closes a Region's own ports while it is stopped.
//!
//! Always true: when the request that stops or starts a Region returns, its ports have followed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt as _, select_all};
use meridian_faults::{ActiveFault, FaultKind, Faults};
use meridian_model::Region;
use meridian_node::endpoint::RegionEndpoint;
use meridian_server::Listener;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::gateways::Port;

const BACKLOG: u32 = 1_024;
const BIND_ATTEMPTS_MAX: usize = 2_000;
const BIND_PAUSE: Duration = Duration::from_millis(1);

/// Each asks for an update, and gets an answer after it.
pub(crate) type Requests = mpsc::Receiver<oneshot::Sender<()>>;

/// Tells the [`PortKeeper`] that Regions may have stopped or started.
#[derive(Clone)]
pub(crate) struct PortSwitch(mpsc::Sender<oneshot::Sender<()>>);

pub(crate) fn switch() -> (PortSwitch, Requests) {
    let (sender, requests) = mpsc::channel(1);
    (PortSwitch(sender), requests)
}

impl PortSwitch {
    /// Waits until the ports have followed, or the cluster shuts down.
    pub(crate) async fn update(&self) {
        let (reply, done) = oneshot::channel();
        if self.0.send(reply).await.is_ok() {
            let _shutting_down = done.await;
        }
    }
}

struct KeptPort {
    address: SocketAddr,
    listener: Listener,
    gateway: Arc<Port>,
    /// The position of its Region; `None` for a port that serves all.
    region: Option<usize>,
    state: State,
}

enum State {
    /// The token closes it.
    Open(CancellationToken),
    /// A socket that is bound but doesn't listen refuses connections, and keeps its port number.
    Closed(Option<TcpSocket>),
}

pub(crate) struct PortKeeper {
    regions: Vec<(Region, Arc<RegionEndpoint>)>,
    faults: Arc<Faults>,
    stop: CancellationToken,
    ports: Vec<KeptPort>,
    serving: JoinSet<()>,
}

impl PortKeeper {
    pub(crate) fn new(
        regions: Vec<(Region, Arc<RegionEndpoint>)>,
        faults: Arc<Faults>,
        stop: CancellationToken,
    ) -> Self {
        Self { regions, faults, stop, ports: Vec::new(), serving: JoinSet::new() }
    }

    /// Begins to serve a port. `region` is the position of the only Region behind it.
    pub(crate) fn serve(
        &mut self,
        socket: TcpListener,
        listener: Listener,
        gateway: Arc<Port>,
        region: Option<usize>,
    ) -> io::Result<()> {
        let address = socket.local_addr()?;
        let mut port = KeptPort { address, listener, gateway, region, state: State::Closed(None) };
        port.open(socket, &self.stop, &mut self.serving);
        self.ports.push(port);
        Ok(())
    }

    /// Returns after the shutdown, or when a listener has crashed.
    pub(crate) async fn run(mut self, mut requests: Requests) {
        let mut reply = None;
        loop {
            let mut stops = self.faults.active();
            stops.retain(|active| active.fault.kind == FaultKind::Stop);
            self.follow(&stops).await;
            drop(reply.take());
            let ends = stops.iter().map(|active| active.ended().boxed());
            tokio::select! {
                biased;
                () = self.stop.cancelled() => break,
                Some(request) = requests.recv() => reply = Some(request),
                _ = select_all(ends.chain([std::future::pending().boxed()])) => {}
                Some(ended) = self.serving.join_next() => ended.expect("listeners don't panic"),
            }
        }
        drop(requests); // the requests that are finishing must not wait for an answer
        self.serving.join_all().await;
    }

    async fn follow(&mut self, stops: &[Arc<ActiveFault>]) {
        let is_stopped = |position: usize| {
            let nodes = self.regions[position].1.nodes();
            nodes.iter().all(|(name, _)| stops.iter().any(|active| active.fault.halts(name)))
        };
        for port in &mut self.ports {
            let done = match (port.region.is_some_and(is_stopped), &mut port.state) {
                (true, State::Open(token)) => {
                    token.cancel();
                    port.state = State::Closed(None);
                    bind(port.address).await.map(|socket| port.state = State::Closed(Some(socket)))
                }
                (false, State::Closed(socket)) => {
                    let socket = match socket.take() {
                        Some(socket) => Ok(socket),
                        None => bind(port.address).await,
                    };
                    let socket = socket.and_then(|socket| socket.listen(BACKLOG));
                    socket.map(|socket| port.open(socket, &self.stop, &mut self.serving))
                }
                (true, State::Closed(_)) | (false, State::Open(_)) => Ok(()),
            };
            if let Err(error) = done {
                tracing::error!(%error, address = %port.address, "a Region has lost its port");
            }
        }
    }
}

impl KeptPort {
    fn open(&mut self, socket: TcpListener, stop: &CancellationToken, serving: &mut JoinSet<()>) {
        let close = stop.child_token();
        self.state = State::Open(close.clone());
        let (listener, gateway) = (self.listener.clone(), Arc::clone(&self.gateway));
        serving.spawn(async move { listener.serve(socket, gateway, close).await });
    }
}

/// Binds an address as soon as its former listener has let go of it.
async fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    for _ in 1..BIND_ATTEMPTS_MAX {
        if socket.bind(address).is_ok() {
            return Ok(socket);
        }
        sleep(BIND_PAUSE).await;
    }
    socket.bind(address).map(|()| socket)
}
