//! `meridian dev`: a whole cluster for development, with one gateway and one port per Region.
//!
//! `arguments` has the settings, `listeners` the sockets, `gateways` what serves them, `seed` the
//! keys with fixed material, and `ready` the description of the running cluster. `local_regions`
//! serves its operators, and `local_tls` has its authority for clients. `plans` sets up automatic
//! failover, and `region_ports` closes the ports of stopped Regions.
//!
//! Tests and benchmarks also use `local_cluster`, which runs the nodes, `simulated_links` between
//! its Regions, and `clock_control` for its virtual clock.
//!
//! Always true: no request is answered before all Regions are ready and all seed keys exist.

mod arguments;
pub mod clock_control;
mod gateways;
mod listeners;
pub mod local_cluster;
mod local_node;
mod local_regions;
mod local_tls;
mod plans;
mod ready;
mod region_ports;
mod seed;
pub mod simulated_links;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::future::LocalBoxFuture;
use meridian_admin::AdminListener;
use meridian_consensus::Timing;
use meridian_faults::Faults;
use meridian_faults::links::LinkConditions;
pub use meridian_gateway::SharedService;
use meridian_gateway::Upstream;
use meridian_identity::credentials::DevCredentials;
use meridian_model::clock::VirtualClock;
use meridian_model::{Clock, Region};
use meridian_node::attestation;
use meridian_node::config::load_key_stores;
use meridian_node::endpoint::RegionEndpoint;
use meridian_node::node::register_links;
use meridian_node::openid_issuers::OpenIdIssuers;
use meridian_replication::LinkTiming;
use meridian_service::{KeyWorkersConfig, ServiceConfig};
use meridian_state::records::plans::Terms;
use meridian_system::metrics::Metrics;
use meridian_system::{SystemClock, TemporaryFolder};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use crate::arguments::{ClockKind, DevArguments, inherited_upstream};
use crate::gateways::Gateways;
use crate::listeners::Sockets;
use crate::local_cluster::{LocalCluster, LocalClusterConfig};
use crate::local_regions::{LocalRegions, RegionChange};
use crate::local_tls::LocalTls;
pub use crate::plans::witness_for;
pub use crate::ready::{Ready, welcome};
use crate::region_ports::{PortKeeper, PortSwitch};
use crate::seed::Seed;
use crate::simulated_links::{LinksWithFaults, SimulatedLinks};

/// Time limit for the election of all leaders.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// Runs a local cluster until `stop` completes. Calls `on_ready` when it serves requests.
///
/// # Errors
/// Returns an error if a port or the folder is in use, the seed file is invalid, or a node fails.
#[must_use]
pub fn run<'a>(
    arguments: &'a DevArguments,
    on_ready: Box<dyn FnOnce(Ready) + 'a>,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(serve(arguments, on_ready, stop))
}

async fn serve(
    arguments: &DevArguments,
    on_ready: impl FnOnce(Ready),
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let plans = plans::wanted(arguments)?;
    let credentials = Arc::new(arguments.credentials());
    let upstream = upstream(arguments, &credentials)?;
    let sockets = listeners::bind_all(arguments).await?;
    let read_seed = |file| seed::read(file, &arguments.regions, arguments.account);
    let seed = arguments.seed.as_deref().map(read_seed).transpose()?.unwrap_or_default();
    let temporary = temporary_folder(arguments)?;
    let data_dir = temporary.as_ref().map_or(&arguments.data_dir, |folder| &folder.0);
    let metrics = Metrics::new();
    let (clock, virtual_clock) = clocks(arguments);
    let faults = Arc::new(Faults::default());
    let config =
        cluster_config(arguments, data_dir, clock, &credentials, &metrics, &faults).await?;
    let (ports, port_requests) = region_ports::switch();
    let mut running = Running {
        arguments,
        data_dir,
        cluster: LocalCluster::start(config).await?,
        credentials,
        faults,
        ports,
        serving: JoinSet::new(),
        stop: CancellationToken::new(),
    };
    let outcome = async {
        let mut stop = std::pin::pin!(stop);
        tokio::select! {
            prepared = running.prepare(&seed, &plans) => prepared?,
            failure = failure(&running.cluster) => return Err(failure),
            () = &mut stop => return Ok(()),
        }
        let _clock = virtual_clock.map(|clock| running.serve_clock(clock)).transpose()?;
        let changes = running.serve_operators()?;
        on_ready(running.serve_clients(sockets, upstream, &metrics, port_requests)?);
        running.change_regions(changes, stop).await
    };
    let outcome = outcome.await;
    running.shut_down().await;
    outcome
}

fn upstream(arguments: &DevArguments, credentials: &DevCredentials) -> Result<Option<Upstream>> {
    let at = |url| Upstream::new(url, &arguments.upstream_services, credentials.emulator_keys());
    arguments.upstream.as_deref().map(at).transpose().context("--upstream")
}

fn temporary_folder(arguments: &DevArguments) -> Result<Option<TemporaryFolder>> {
    if arguments.in_memory {
        return Ok(Some(TemporaryFolder::in_memory()?));
    }
    Ok(arguments.ephemeral.then(TemporaryFolder::make).transpose()?)
}

/// A cluster whose nodes run.
struct Running<'a> {
    arguments: &'a DevArguments,
    data_dir: &'a Path,
    cluster: LocalCluster,
    credentials: Arc<DevCredentials>,
    faults: Arc<Faults>,
    ports: PortSwitch,
    serving: JoinSet<()>,
    /// Stops the listeners.
    stop: CancellationToken,
}

impl Running<'_> {
    async fn prepare(&self, seed: &Seed, plans: &[Terms]) -> Result<()> {
        self.cluster.prepare(READY_LIMIT).await?;
        seed::create(&self.cluster, &self.credentials, seed).await?;
        plans::begin(&self.cluster, plans).await
    }

    fn endpoints(&self) -> impl Iterator<Item = (Region, Arc<RegionEndpoint>)> {
        let endpoint = |region: &Region| Some((region.clone(), self.cluster.endpoint(region)?));
        self.arguments.regions.iter().filter_map(endpoint)
    }

    fn serve_clock(&self, clock: Arc<VirtualClock>) -> Result<AbortOnDropHandle<()>> {
        let listener = clock_control::listen(self.data_dir)?;
        let regions = self.endpoints().map(|(_, endpoint)| endpoint).collect();
        Ok(AbortOnDropHandle::new(tokio::spawn(clock_control::serve(listener, clock, regions))))
    }

    /// Starts to serve operators; returns the Regions that they want to stop or start.
    fn serve_operators(&mut self) -> Result<mpsc::Receiver<RegionChange>> {
        let path = self.data_dir.join(meridian_admin::SOCKET_FILE_NAME);
        let listener = AdminListener::unix(&path)
            .with_context(|| format!("listening on {}", path.display()))?;
        let (changes, requested) = mpsc::channel(REGION_CHANGES_WAITING_MAX);
        let administrator = Arc::new(LocalRegions { regions: self.endpoints().collect(), changes });
        self.serving.spawn(listener.serve(administrator, self.stop.clone()));
        Ok(requested)
    }

    fn serve_clients(
        &mut self,
        sockets: Sockets,
        upstream: Option<Upstream>,
        metrics: &Metrics,
        port_requests: region_ports::Requests,
    ) -> Result<Ready> {
        let arguments = self.arguments;
        let tls = || LocalTls::load_or_make(self.data_dir, &listeners::hosts(arguments));
        let tls = arguments.tls.then(tls).transpose()?;
        let mut urls = sockets.urls()?;
        let ready = Ready {
            endpoint_url: urls.remove(0),
            regions: arguments.regions.iter().cloned().zip(urls).collect(),
            data_dir: self.data_dir.to_owned(),
            ca_file: tls.as_ref().map(|tls| tls.authority_file.clone()),
        };
        let endpoints = self.endpoints().collect();
        let Self { cluster, credentials, faults, ports, stop, serving, .. } = self;
        let gateways =
            Gateways { arguments, ready: &ready, cluster, credentials, metrics, faults, ports }
                .make(stop, serving)?;
        let mut keeper = PortKeeper::new(endpoints, Arc::clone(faults), stop.clone());
        listeners::serve(sockets, &gateways, tls, upstream, &mut keeper)?;
        serving.spawn(keeper.run(port_requests));
        Ok(ready)
    }

    /// Stops and starts Regions on request, until `stop` completes or something fails.
    async fn change_regions(
        &mut self,
        mut changes: mpsc::Receiver<RegionChange>,
        mut stop: impl Future<Output = ()> + Unpin,
    ) -> Result<()> {
        loop {
            let change = tokio::select! {
                Some(change) = changes.recv() => change,
                failure = failure(&self.cluster) => return Err(failure),
                Some(ended) = self.serving.join_next() => {
                    return ended.context("a listener crashed");
                }
                () = &mut stop => return Ok(()),
            };
            change_region(&mut self.cluster, &self.ports, change).await;
        }
    }

    async fn shut_down(mut self) {
        self.faults.clear(None);
        self.stop.cancel();
        while self.serving.join_next().await.is_some() {}
        self.cluster.shutdown().await;
    }
}

/// Waits until a node stops by itself.
async fn failure(cluster: &LocalCluster) -> anyhow::Error {
    let (node, reason) = cluster.failed().await;
    anyhow!("{node} stopped unexpectedly: {reason}")
}

async fn start_region(cluster: &mut LocalCluster, region: &Region) -> Result<String> {
    let nodes = cluster.start_region(region).await?;
    cluster.wait_ready(READY_LIMIT).await?;
    Ok(format!("{region} is running again (nodes started: {nodes})."))
}

/// Stops or starts a Region, and sends the result to the operator.
async fn change_region(cluster: &mut LocalCluster, ports: &PortSwitch, change: RegionChange) {
    let RegionChange { region, is_start, reply } = change;
    let done = if is_start {
        start_region(cluster, &region).await
    } else {
        let nodes = cluster.stop_region(&region).await;
        Ok(format!("{region} is stopped (nodes stopped: {nodes})."))
    };
    ports.update().await;
    let _ = reply.send(done); // the operator may have disconnected
}

/// Queue of requests to stop or start a Region; there are few operators.
const REGION_CHANGES_WAITING_MAX: usize = 4;

/// Returns the clock of the Regions, and the same clock again if it is virtual.
fn clocks(arguments: &DevArguments) -> (Arc<dyn Clock>, Option<Arc<VirtualClock>>) {
    match arguments.clock {
        ClockKind::System => (Arc::new(SystemClock), None),
        ClockKind::Virtual => {
            let clock = Arc::new(VirtualClock::starting_at(SystemClock.now()));
            (Arc::clone(&clock) as Arc<dyn Clock>, Some(clock))
        }
    }
}

async fn cluster_config(
    arguments: &DevArguments,
    data_dir: &Path,
    clock: Arc<dyn Clock>,
    credentials: &Arc<DevCredentials>,
    metrics: &Metrics,
    faults: &Arc<Faults>,
) -> Result<LocalClusterConfig> {
    let attestation_roots = attestation::roots(&arguments.attestation_roots, &[])?;
    let issuer_keys = OpenIdIssuers::start(&arguments.openid_issuers).await?;
    let backends = arguments.key_stores.as_deref().map(load_key_stores).transpose()?;
    let links = SimulatedLinks::new(
        LinkConditions::delay(Duration::from_millis(arguments.link_delay_ms)),
        0, // unused: without jitter and loss, nothing is random
    );
    let mut regions = arguments.regions.clone();
    regions.sort_by_key(|region| Some(region) != arguments.identity_home.as_ref());
    Ok(LocalClusterConfig {
        regions,
        nodes_per_region: arguments.nodes_per_region,
        peer_ip: Ipv4Addr::LOCALHOST.into(),
        witness: plans::witness(arguments, data_dir),
        data_dir: data_dir.to_owned(),
        clock,
        gate: Arc::new(LinksWithFaults { links, faults: Arc::clone(faults) }),
        timing: Timing::default(),
        link_timing: LinkTiming {
            // The Regions elect their leaders within milliseconds of each other.
            backoff_min: Duration::from_millis(10),
            // A Region that is started again must be reached within one ReplicateKey request.
            backoff_max: Duration::from_millis(500),
            ..LinkTiming::default()
        },
        service: ServiceConfig {
            attestation_roots: Arc::new(attestation_roots),
            credentials: Arc::<DevCredentials>::clone(credentials),
            danger_obey_emulator_tags: true,
            danger_serves_stacks: true,
            issuer_keys: Arc::new(issuer_keys),
            key_store_backends: Arc::new(backends.unwrap_or_default()),
            signature_clock: Some(Arc::new(SystemClock)),
            monitoring: arguments.monitoring(),
            ..ServiceConfig::default()
        },
        key_workers: KeyWorkersConfig::default(),
        link_metrics: register_links(metrics),
        metrics: metrics.clone(),
    })
}
