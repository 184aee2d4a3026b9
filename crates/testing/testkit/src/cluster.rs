//! A cluster inside a test: starts it, and stops, kills, wipes and restarts its nodes.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use meridian_consensus::{Group, Timing};
use meridian_dev::local_cluster::{LocalCluster, LocalClusterConfig};
use meridian_identity::{DevCredentials, FallbackStore};
use meridian_model::clock::VirtualClock;
use meridian_model::{Clock, NodeName, Region, Timestamp};
use meridian_node::node::{Node, register_links};
use meridian_replication::LinkTiming;
use meridian_service::{KeyWorkersConfig, OnStale, ServiceConfig};
use meridian_system::SystemClock;
use meridian_system::fault_gate::FaultGate;
use meridian_system::metrics::Metrics;
use tempfile::TempDir;
use tracing_subscriber::EnvFilter;

use crate::Seed;
use crate::client::Client;
use crate::http_endpoint::HttpEndpoint;
use crate::network_faults::NetworkFaults;
use crate::place::{Place, region};
use crate::signing::Signers;
use crate::waiting::WAIT_MAX;

/// Start time of the virtual clock of every cluster: 2026-01-01T00:00:00Z.
const START: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// Options of a cluster that is not started yet.
#[derive(Clone)]
pub struct ClusterBuilder {
    regions: Vec<Region>,
    nodes_per_region: u64,
    seed: Seed,
    timing: Timing,
    link_timing: LinkTiming,
    service: ServiceConfig,
}

impl ClusterBuilder {
    /// Sets the Regions, by name. Default: `us-east-1`.
    #[must_use]
    pub fn regions(mut self, names: &[&str]) -> Self {
        self.regions = names.iter().map(|name| region(name)).collect();
        self
    }

    /// Sets the number of nodes in each Region. Default: 3.
    #[must_use]
    pub fn nodes(mut self, nodes_per_region: u64) -> Self {
        self.nodes_per_region = nodes_per_region;
        self
    }

    /// Sets the seed of all random choices. Default: [`Seed::from_environment`].
    #[must_use]
    pub fn seed(mut self, seed: Seed) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the reaction of a node to requests while it cannot reach its leader. Default: it
    /// refuses them.
    #[must_use]
    pub fn on_stale(mut self, on_stale: OnStale) -> Self {
        self.service.on_stale = on_stale;
        self
    }

    /// Makes nodes write a snapshot after this number of log entries, and keep a tenth of that
    /// number below the snapshot.
    #[must_use]
    pub fn snapshot_after(mut self, entries: u64) -> Self {
        self.timing.snapshot_after_entries = entries;
        self.timing.entries_kept = entries / 10;
        self
    }

    /// Starts the cluster, and waits until every node is ready.
    ///
    /// # Panics
    /// If it cannot be started, or is not ready in time.
    pub async fn start(self) -> Cluster {
        log_to_the_test_output();
        println!("starts a cluster with {}; set this variable to repeat the run", self.seed);
        let folder = tempfile::Builder::new()
            .prefix("meridian-testkit-")
            .tempdir()
            .expect("a temporary folder");
        let clock = Arc::new(VirtualClock::starting_at(START));
        let switchboard = Arc::new(NetworkFaults::new(self.seed));
        let metrics = Metrics::new();
        let config = LocalClusterConfig {
            regions: self.regions.clone(),
            nodes_per_region: self.nodes_per_region,
            witness: None,
            peer_ip: own_loopback_ip(),
            data_dir: folder.path().to_owned(),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            gate: Arc::clone(&switchboard) as Arc<dyn FaultGate>,
            timing: self.timing,
            link_timing: self.link_timing,
            service: self.service,
            // Every test runs in its own process. RSA keys that are generated in advance would only
            // take processor time from the other tests.
            key_workers: KeyWorkersConfig { rsa_keys_ahead: 0, ..KeyWorkersConfig::default() },
            link_metrics: register_links(&metrics),
            metrics: metrics.clone(),
        };
        let local = LocalCluster::start(config).await.expect("the cluster starts");
        local.prepare(WAIT_MAX).await.expect("every Region is prepared in time");
        Cluster {
            local,
            folder,
            clock,
            switchboard,
            metrics,
            seed: self.seed,
            regions: self.regions,
        }
    }
}

/// A running cluster. Its temporary folder is removed when this value is dropped.
pub struct Cluster {
    local: LocalCluster,
    folder: TempDir,
    clock: Arc<VirtualClock>,
    switchboard: Arc<NetworkFaults>,
    metrics: Metrics,
    seed: Seed,
    regions: Vec<Region>,
}

impl Cluster {
    /// Returns the options of a cluster with one Region of three nodes.
    #[must_use]
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder {
            regions: vec![region("us-east-1")],
            nodes_per_region: 3,
            seed: Seed::from_environment(),
            timing: Timing::default(),
            link_timing: LinkTiming::default(),
            service: ServiceConfig {
                credentials: Arc::new(FallbackStore(Signers, DevCredentials::danger_well_known())),
                signature_clock: Some(Arc::new(SystemClock)),
                ..ServiceConfig::default()
            },
        }
    }

    /// Waits until every running node knows its leader and has received a message from it.
    ///
    /// # Panics
    /// If this takes longer than [`WAIT_MAX`].
    pub async fn await_ready(&self) {
        self.local.wait_ready(WAIT_MAX).await.expect("every node is ready in time");
    }

    /// The Regions, in the order of [`ClusterBuilder::regions`].
    #[must_use]
    pub fn regions(&self) -> &[Region] {
        &self.regions
    }

    /// All nodes of `place`, running or not.
    #[must_use]
    pub fn nodes(&self, place: impl Into<Place>) -> Vec<NodeName> {
        let place = place.into();
        self.local.names().into_iter().filter(|name| place.contains(name)).collect()
    }

    /// The running nodes of `place`.
    #[must_use]
    pub fn running(&self, place: impl Into<Place>) -> Vec<NodeName> {
        self.nodes(place).into_iter().filter(|name| self.local.node(name).is_some()).collect()
    }

    /// A running node.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn node(&self, name: &NodeName) -> &Node {
        self.local.node(name).unwrap_or_else(|| panic!("{name} is not running"))
    }

    /// The Raft group of a running node, as this node takes part in it.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn group(&self, name: &NodeName) -> &Group {
        self.node(name).group()
    }

    /// The clock that all nodes use.
    #[must_use]
    pub fn clock(&self) -> &VirtualClock {
        &self.clock
    }

    /// The network between the nodes.
    #[must_use]
    pub fn switchboard(&self) -> &NetworkFaults {
        &self.switchboard
    }

    /// The metrics that all nodes share.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The seed of all random choices.
    #[must_use]
    pub fn seed(&self) -> Seed {
        self.seed
    }

    /// A client whose requests go to the running nodes of `region` in turn.
    ///
    /// # Panics
    /// If there is no such Region.
    #[must_use]
    pub fn client(&self, region: &Region) -> Client {
        Client::of_region(
            self.local.endpoint(region).unwrap_or_else(|| panic!("there is no {region}")),
        )
    }

    /// A client whose requests go to one node, until that node stops.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn client_on(&self, name: &NodeName) -> Client {
        Client::of_node(self.node(name).services().clone(), name.region.clone())
    }

    /// Serves `region` over HTTP on a free port. Accepts the credentials of dev mode.
    ///
    /// # Panics
    /// If there is no such Region, or no free port.
    pub async fn http_endpoint(&self, region: &Region) -> HttpEndpoint {
        let endpoint =
            self.local.endpoint(region).unwrap_or_else(|| panic!("there is no {region}"));
        HttpEndpoint::serve(endpoint).await
    }

    /// The folder that contains all files of the cluster.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The folder of a node.
    #[must_use]
    pub fn data_dir(&self, name: &NodeName) -> PathBuf {
        self.local.data_dir(name)
    }

    /// The file that stores the root key of a Region.
    #[must_use]
    pub fn root_key_file(&self, region: &Region) -> PathBuf {
        self.folder().join(region.as_str()).join("root.key")
    }

    /// Kills nodes, as in a crash, one after the other.
    pub async fn kill(&mut self, place: impl Into<Place>) {
        for name in self.running(place) {
            self.local.kill(&name).await;
        }
    }

    /// Shuts nodes down cleanly, one after the other.
    pub async fn stop(&mut self, place: impl Into<Place>) {
        for name in self.running(place) {
            self.local.stop(&name).await;
        }
    }

    /// Restarts the stopped nodes of `place` with their data and their previous addresses. Does not
    /// wait for leaders.
    ///
    /// # Panics
    /// If a node cannot be started.
    pub async fn restart(&mut self, place: impl Into<Place>) {
        for name in self.nodes(place) {
            if self.local.node(&name).is_none() {
                self.local
                    .restart(&name)
                    .await
                    .unwrap_or_else(|error| panic!("{name} does not restart: {error:?}"));
            }
        }
    }

    /// Removes all files of a stopped node, as after the loss of its disk.
    ///
    /// # Panics
    /// If the node is running, or its folder cannot be removed.
    pub fn wipe(&self, name: &NodeName) {
        assert!(self.local.node(name).is_none(), "{name} is still running");
        std::fs::remove_dir_all(self.data_dir(name)).expect("the folder can be removed");
    }

    /// Shuts all nodes down cleanly.
    pub async fn shutdown(self) {
        self.local.shutdown().await;
    }
}

/// Returns a loopback address that no other cluster on this machine uses, so that no other process
/// takes the port of a stopped node. On Linux, all addresses in 127.0.0.0/8 are local.
fn own_loopback_ip() -> IpAddr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Process IDs have at most 22 bits. The other 2 bits distinguish up to four clusters of one
    // process.
    let number = std::process::id() << 2 | (NEXT.fetch_add(1, Ordering::Relaxed) & 3);
    let [_, a, b, c] = number.to_be_bytes();
    Ipv4Addr::new(127, a, b, c).into()
}

/// Writes the log of the nodes to the output of the test. `RUST_LOG` sets the level. A test that
/// has its own subscriber keeps it.
fn log_to_the_test_output() {
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn,meridian=info"));
    let subscriber =
        tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_test_writer();
    drop(subscriber.try_init());
}
