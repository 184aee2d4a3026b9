//! A cluster in this process with simulated links, and one HTTP gateway like that of `meridian
//! dev`.
//!
//! Requests go through the gateway, like those of any client. The cases with many keys read the
//! progress of replication directly from the state of the nodes, which adds no load.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use meridian_consensus::{Group, Timing};
use meridian_dev::local_cluster::{LocalCluster, LocalClusterConfig};
use meridian_dev::simulated_links::SimulatedLinks;
use meridian_identity::{CredentialStore, DevCredentials, FallbackStore, Verifier};
use meridian_model::{Clock, KeyId, NodeName, Region, Timestamp};
use meridian_node::endpoint::IdentityCredentials;
use meridian_node::node::{Node, register_links};
use meridian_replication::LinkTiming;
use meridian_server::{Api, Endpoint, Limits, Listener, SharedVerifier};
use meridian_service::{KeyWorkersConfig, ServiceConfig};
use meridian_state::RegionState;
use meridian_system::fault_gate::FaultGate;
use meridian_system::metrics::Metrics;
use meridian_system::{SystemClock, TemporaryFolder};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Time limit for the election of leaders and for the first sessions of all links.
const READY_LIMIT: Duration = Duration::from_mins(1);
/// Interval between two checks of a state.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The system clock plus an offset.
#[derive(Debug, Default)]
pub(super) struct OffsetClock(AtomicU64);

impl OffsetClock {
    pub(super) fn advance(&self, by: Duration) {
        self.0.fetch_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX), Ordering::SeqCst);
    }
}

impl Clock for OffsetClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(SystemClock.now().as_millis() + self.0.load(Ordering::SeqCst))
    }
}

/// A running cluster, whose data folder is removed at the end.
pub(super) struct SimulatedCluster {
    local: LocalCluster,
    links: Arc<SimulatedLinks>,
    clock: Arc<OffsetClock>,
    regions: Vec<Region>,
    gateway: SocketAddr,
    serving: JoinSet<()>,
    stop: CancellationToken,
    _folder: TemporaryFolder,
}

impl SimulatedCluster {
    /// Starts a cluster, and waits until every Region has a leader and every link has a session.
    pub(super) async fn start(
        regions: Vec<Region>,
        nodes_per_region: u64,
        witness: Option<Region>,
        links: SimulatedLinks,
    ) -> Result<Self> {
        let folder = TemporaryFolder::make()?;
        let metrics = Metrics::new();
        let clock = Arc::new(OffsetClock::default());
        let links = Arc::new(links);
        let config = LocalClusterConfig {
            regions: regions.clone(),
            nodes_per_region,
            witness,
            peer_ip: Ipv4Addr::LOCALHOST.into(),
            data_dir: folder.0.clone(),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            gate: Arc::clone(&links) as Arc<dyn FaultGate>,
            timing: Timing::default(),
            link_timing: LinkTiming::default(),
            service: ServiceConfig {
                credentials: Arc::new(DevCredentials::danger_well_known()),
                signature_clock: Some(Arc::new(SystemClock)),
                ..ServiceConfig::default()
            },
            // no case creates RSA keys
            key_workers: KeyWorkersConfig { rsa_keys_ahead: 0, ..KeyWorkersConfig::default() },
            link_metrics: register_links(&metrics),
            metrics: metrics.clone(),
        };
        let local = LocalCluster::start(config).await?;
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .context("listening on a free port")?;
        let gateway = socket.local_addr()?;
        let stop = CancellationToken::new();
        let serving = serve(&local, &regions, socket, metrics, &stop)?;
        let cluster =
            Self { local, links, clock, regions, gateway, serving, stop, _folder: folder };
        cluster.wait_connected().await?;
        Ok(cluster)
    }

    /// Waits until every Region has a leader and every link has a session.
    pub(super) async fn wait_connected(&self) -> Result<()> {
        self.local.wait_ready(READY_LIMIT).await?;
        let connected = || self.regions.iter().all(|region| self.is_connected(region));
        self.wait_until("every link has a session", READY_LIMIT, connected).await.map(drop)
    }

    fn is_connected(&self, region: &Region) -> bool {
        self.leader(region).is_ok_and(|leader| {
            leader.replicator().status().iter().all(|link| link.outgoing.connected)
        })
    }

    /// Polls until `is_reached` returns true; returns the time of that poll.
    pub(super) async fn wait_until(
        &self,
        what: &str,
        limit: Duration,
        mut is_reached: impl FnMut() -> bool,
    ) -> Result<Instant> {
        let started = Instant::now();
        loop {
            if is_reached() {
                return Ok(Instant::now());
            }
            if started.elapsed() > limit {
                bail!("timed out after {} s waiting for: {what}", limit.as_secs());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until `shows` is true in `region` for every key; returns the time of that poll.
    pub(super) async fn wait_until_all(
        &self,
        region: &Region,
        keys: &[KeyId],
        limit: Duration,
        shows: impl Fn(&RegionState, KeyId) -> bool,
    ) -> Result<Instant> {
        // `shows` stays true for a key, so each poll continues with the first key that is missing
        let mut done = 0;
        let all = || {
            let Some(state) = self.state(region) else { return false };
            done += keys[done..].iter().take_while(|key_id| shows(&state, **key_id)).count();
            done == keys.len()
        };
        self.wait_until(&format!("{region} shows all {} keys", keys.len()), limit, all).await
    }

    /// Returns the newest state of a Region; `None` if none of its nodes runs.
    pub(super) fn state(&self, region: &Region) -> Option<Arc<RegionState>> {
        newest(self.local.nodes_of(region).map(Node::group))
    }

    /// Returns the Raft groups of a Region's running nodes.
    pub(super) fn groups(&self, region: &Region) -> Vec<Group> {
        self.local.nodes_of(region).map(|node| node.group().clone()).collect()
    }

    /// Returns the leader of a Region.
    pub(super) fn leader<'a>(&'a self, region: &'a Region) -> Result<&'a Node> {
        let leader = self.local.nodes_of(region).find(|node| node.group().is_established_leader());
        leader.with_context(|| format!("{region} has no leader"))
    }

    /// Returns the Regions, with the Region of the primary keys first.
    pub(super) fn regions(&self) -> &[Region] {
        &self.regions
    }

    /// Returns the Region of the primary keys, and the other Regions.
    pub(super) fn split(&self) -> (&Region, &[Region]) {
        self.regions.split_first().expect("a cluster has at least one Region")
    }

    /// Returns the delay from the first Region to the farthest one of `regions`.
    pub(super) fn delay_to(&self, regions: &[Region]) -> Duration {
        let delays = regions.iter().map(|to| self.links.conditions(self.split().0, to).delay);
        delays.max().unwrap_or_default()
    }

    pub(super) fn links(&self) -> &SimulatedLinks {
        &self.links
    }

    pub(super) fn clock(&self) -> &Arc<OffsetClock> {
        &self.clock
    }

    /// Returns the URL of the gateway.
    pub(super) fn url(&self) -> String {
        format!("http://{}", self.gateway)
    }

    /// Returns whether the first Region has a session with `region`.
    pub(super) fn has_session_with(&self, region: &Region) -> bool {
        let status =
            self.local.nodes_of(self.split().0).flat_map(|node| node.replicator().status());
        status.into_iter().any(|link| link.peer == *region && link.outgoing.connected)
    }

    /// Stops all nodes of a Region like a power failure. The caller must have dropped its handles
    /// of their Raft groups.
    pub(super) async fn fail(&mut self, region: &Region) {
        for name in self.names_of(region) {
            self.local.kill(&name).await;
        }
    }

    /// Starts all nodes of a Region again.
    pub(super) async fn recover(&mut self, region: &Region) -> Result<()> {
        for name in self.names_of(region) {
            self.local.restart(&name).await?;
        }
        Ok(())
    }

    fn names_of(&self, region: &Region) -> Vec<NodeName> {
        self.local.names().into_iter().filter(|name| name.region == *region).collect()
    }

    /// Stops the gateway and all nodes.
    pub(super) async fn shutdown(mut self) {
        self.stop.cancel();
        while self.serving.join_next().await.is_some() {}
        self.local.shutdown().await;
    }
}

/// Returns the state of the node that has applied the most entries.
pub(super) fn newest<'a>(groups: impl Iterator<Item = &'a Group>) -> Option<Arc<RegionState>> {
    groups.max_by_key(|group| *group.applied().borrow()).map(Group::state)
}

fn serve(
    local: &LocalCluster,
    regions: &[Region],
    socket: TcpListener,
    metrics: Metrics,
    stop: &CancellationToken,
) -> Result<JoinSet<()>> {
    let endpoints: Vec<_> = regions.iter().filter_map(|region| local.endpoint(region)).collect();
    let store: Arc<dyn CredentialStore> = Arc::new(FallbackStore(
        DevCredentials::danger_well_known(),
        IdentityCredentials::new(endpoints.clone()),
    ));
    let verifier: SharedVerifier = Arc::new(Verifier::new(store));
    let endpoints = endpoints.into_iter().map(|endpoint| endpoint as Arc<dyn Endpoint>).collect();
    let limits = Limits::default();
    // Clients sign with the real time, even if the Regions have a virtual clock.
    let gateway =
        Api::new(endpoints, &regions[0], verifier, Arc::new(SystemClock), metrics, limits.clone());
    let listener = Listener::new(&limits, None).context("starting the connection threads")?;
    let stop = stop.clone();
    let mut serving = JoinSet::new();
    serving.spawn(async move { listener.serve_boxed(socket, gateway, stop).await });
    Ok(serving)
}
