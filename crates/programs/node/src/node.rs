//! Wiring of one node: storage, Raft group, links, services, audit trail and peer listener.

use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures::future::OptionFuture;
use meridian_audit::Trail;
use meridian_consensus::{
    Founding, Group, GroupConfig, NodeFacts, PeerListener, PeerServer, Timing,
};
use meridian_crypto::RootKey;
use meridian_model::{Clock, NodeId, NodeName, Partition, Region};
use meridian_pki::tls::{CertifiedPem, PeerTls};
use meridian_pki::{Authority, RegionIdentity};
use meridian_replication::{LinkMetrics, LinkTiming, PeerAddress, Replicator, ReplicatorConfig};
use meridian_service::{
    Configuration, Forwarding, KeyRing, KeyWorkers, LocalFiles, Monitor, Questions, ServiceConfig,
    Services,
};
use meridian_storage::{NodeStorage, Owner, StorageHandle};
use meridian_system::fault_gate::FaultGate;
use meridian_system::metrics::{Metrics, Reader};
use prometheus_client::registry::Registry;
use tokio::task::JoinHandle;

use crate::config::AuditSection;
use crate::first_start;
use crate::shipping::Shipping;
use crate::version::version;

mod check;
mod clients;
mod process;
mod setup;
mod sockets;

pub(crate) use check::certificate_results;
pub use check::file_mistakes;
pub use process::{Ending, Termination, run};
pub(crate) use setup::credentials;
pub(crate) use setup::{certified, peer_addresses, raft_timing, read, secret_of};

/// The reason why a node exits if its root key and its data do not belong together.
pub(crate) const WRONG_ROOT_KEY: &str = "this node's root key does not open the Region's data. \
                                         Either the root key file or the data directory comes from \
                                         another Region or deployment. Compare each node's root \
                                         key with the one in the deployment directory";

/// Settings and resources for starting a node.
pub struct NodeSetup {
    /// Partition of the Region.
    pub partition: Partition,
    /// Folder of the node's data.
    pub data_dir: PathBuf,
    /// Settings of the audit trail.
    pub audit: AuditSection,
    /// Peer addresses of the nodes of the Region, this one included.
    pub members: BTreeMap<NodeId, String>,
    /// The other Regions, and the other settings that describe the cluster.
    pub configuration: Configuration,
    /// Peer addresses of the nodes of the groups that are only witnesses.
    pub witnesses: BTreeMap<Region, Vec<PeerAddress>>,
    /// Certificate of the node, which contains its name.
    pub tls: PeerTls,
    /// Certificate of the cluster CA, PEM.
    pub authority_pem: String,
    /// Name of the cluster on links; by default the fingerprint of its CA.
    pub cluster_id: String,
    /// Certificate and key of the Region; `None` if the root key is needed to open the key.
    pub region_identity: Option<CertifiedPem>,
    /// The root key of the Region; a node without it is sealed.
    pub root_key: Option<RootKey>,
    /// Timing of Raft.
    pub timing: Timing,
    /// Timing of links.
    pub link_timing: LinkTiming,
    /// Settings of the service.
    pub service: ServiceConfig,
    /// Threads for slow key operations; shared by all nodes of the process.
    pub key_workers: Arc<KeyWorkers>,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Faults to inject.
    pub gate: Arc<dyn FaultGate>,
    /// Metrics of links.
    pub link_metrics: LinkMetrics,
    /// Other metrics.
    pub metrics: Metrics,
    /// Peer listener, bound already.
    pub listener: PeerListener,
}

/// A running node.
pub struct Node {
    name: NodeName,
    services: Arc<Services>,
    group: Group,
    replicator: Replicator,
    server: PeerServer,
    schedule: JoinHandle<()>,
    trail: Arc<Trail>,
}

impl Node {
    /// Starts a node.
    ///
    /// # Errors
    /// Names the part that could not be started, and the reason.
    #[must_use]
    pub fn start(setup: NodeSetup) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let name = setup.tls.name().clone();
            let mut storage =
                open_storage(&setup.data_dir, &setup.cluster_id, &name, setup.partition).await?;
            let ring = checked_key_ring(setup.root_key, &mut storage).await?;
            let trail_config = setup.audit.trail(&name, &setup.data_dir);
            let trail =
                Arc::new(Trail::open(trail_config.clone()).context("opening the audit trail")?);
            let config = GroupConfig {
                members: setup.members,
                timing: Timing { max_staleness: setup.service.max_staleness, ..setup.timing },
                transport: Arc::new(setup.tls.clone()),
                clock: setup.clock,
                facts: NodeFacts {
                    version: version().to_owned(),
                    is_sealed: ring.is_none(),
                    // The nodes of one process share a directory, and lose their data together.
                    founding: if setup.configuration.is_for_all_nodes {
                        Founding::Allowed
                    } else {
                        first_start::not_investigated()
                    },
                    ..NodeFacts::default() // set later, once the files are read
                },
                faults: Arc::clone(&setup.gate),
            };
            let handle = storage.handle.clone();
            let group = Group::start(config, storage).await.context("starting the Raft group")?;
            let clock: Arc<dyn Clock> = Arc::new(group.clock());
            let files = LocalFiles::new(Arc::clone(&trail), &setup.data_dir);
            let peers = setup.configuration.links(&group.state());
            let services = Arc::new(Services::new(
                setup.service,
                setup.configuration,
                group.clone(),
                ring,
                Arc::clone(&clock),
                files,
                setup.key_workers,
            ));
            let monitor = Monitor::new(&services.admin);
            register(&setup.metrics, &name, &trail, &services, &monitor, &handle);
            group.set_forward_handler(Arc::new(Forwarding::new(services.clone())));
            group.set_question_handler(Arc::new(Questions::new(&services.monitoring)));
            let identity = setup
                .region_identity
                .map(|pair| RegionIdentity::from_pem(&pair.cert_pem, &pair.key_pem));
            let links = ReplicatorConfig {
                cluster_id: setup.cluster_id,
                peers,
                tls: setup.tls,
                identity: identity.transpose().context("the Region's identity")?,
                authority: Authority(setup.authority_pem),
                gate: setup.gate,
                clock,
                metrics: setup.link_metrics,
                timing: setup.link_timing,
                jitter_seed: name.node.0,
            };
            let local = Arc::new(group.clone());
            let replicator = Replicator::start(links, local, services.clone(), services.clone())?;
            replicator.set_witnesses(&setup.witnesses)?;
            services.node.connect(replicator.clone());
            let routes = tonic::service::Routes::new(group.service())
                .add_service(replicator.link_service())
                .add_service(replicator.backup_service());
            let server = setup.listener.serve(routes);
            let mut shipping = None;
            setup.metrics.register(|registry| {
                let registry = node_registry(registry, &name);
                shipping = Shipping::new(setup.audit.s3, &trail, &trail_config, registry);
            });
            let schedule = tokio::spawn(run_background(services.clone(), monitor, shipping));
            Ok(Self { name, services, group, replicator, server, schedule, trail })
        })
    }

    /// Returns the name of the node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }

    /// Returns the service of the node.
    #[must_use]
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// Returns the Raft group of the node.
    #[must_use]
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Returns the links of the node.
    #[must_use]
    pub fn replicator(&self) -> &Replicator {
        &self.replicator
    }

    /// Transfers leadership, and stops cleanly.
    #[must_use]
    pub fn shutdown(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_background_work().await;
            self.services.kms.flush_usage().await;
            self.replicator.shutdown().await;
            self.group.shutdown().await;
            self.finish().await;
        })
    }

    /// Stops cleanly together with all nodes of its Region, without a transfer of leadership.
    #[must_use]
    pub fn shutdown_with_region(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_background_work().await;
            self.replicator.shutdown().await;
            self.group.close().await;
            self.finish().await;
        })
    }

    /// Returns once the work has ended, so that it can't mistake the stop for a failure.
    async fn stop_background_work(&mut self) {
        self.schedule.abort();
        let _aborted = (&mut self.schedule).await;
    }

    async fn finish(self) {
        self.services.monitoring.close_monitoring().await;
        self.server.shutdown().await;
        if let Err(error) = self.trail.close().await {
            tracing::warn!(%error, "the audit trail could not be closed cleanly");
        }
    }

    /// Stops at once, and leaves files as after a crash.
    pub async fn halt(mut self) {
        self.stop_background_work().await;
        self.group.stop_like_crash().await;
        self.replicator.shutdown().await;
        self.server.shutdown().await;
        // The thread of the trail still writes its queued records. A crash would lose these, and no
        // others.
        if let Err(error) = self.trail.close().await {
            tracing::debug!(%error, "the audit trail was not closed cleanly");
        }
    }
}

async fn run_background(services: Arc<Services>, monitor: Monitor, shipping: Option<Shipping>) {
    let shipping = OptionFuture::from(shipping.map(Shipping::run));
    tokio::join!(services.scheduler.run_schedule(), monitor.run(), shipping);
}

pub(crate) async fn open_storage(
    folder: &Path,
    cluster_id: &str,
    name: &NodeName,
    partition: Partition,
) -> Result<NodeStorage> {
    let folder = folder.to_owned();
    let owner = Owner {
        deployment: Some(cluster_id.into()),
        region: name.region.clone(),
        node: Some(name.node.0),
    };
    let open = move || NodeStorage::open_node(&folder, &owner, partition);
    let opened = tokio::task::spawn_blocking(open).await;
    opened.context("opening the node's data")?.context("opening the node's data")
}

/// Returns the key ring of an unsealed node. Refuses stored data that the root key does not open,
/// before the node talks to any other.
async fn checked_key_ring(
    root_key: Option<RootKey>,
    storage: &mut NodeStorage,
) -> Result<Option<Arc<KeyRing>>> {
    let Some(root_key) = root_key else { return Ok(None) };
    let mut state = storage.handle.reader().state();
    if state.oldest_domain_key().is_none() {
        state = Arc::new(storage.committed_state().await.context("reading the node's log")?);
    }
    let ring = KeyRing::new(root_key, state.region().clone());
    ensure!(ring.can_open(&state), WRONG_ROOT_KEY);
    Ok(Some(Arc::new(ring)))
}

/// Stops the threads for keys, after the work that they have begun for requests.
pub async fn stop_key_workers(key_workers: Arc<KeyWorkers>) {
    if let Err(error) = tokio::task::spawn_blocking(move || key_workers.stop()).await {
        tracing::warn!(%error, "the key worker threads could not be stopped cleanly");
    }
}

/// Returns the part of `registry` for the metrics of one node.
pub fn node_registry<'a>(registry: &'a mut Registry, name: &NodeName) -> &'a mut Registry {
    let region = ("region".into(), name.region.to_string().into());
    let node = ("node".into(), name.node.to_string().into());
    registry.sub_registry_with_labels([region, node].into_iter())
}

fn register(
    metrics: &Metrics,
    name: &NodeName,
    trail: &Trail,
    services: &Services,
    monitor: &Monitor,
    storage: &StorageHandle,
) {
    metrics.register(|registry| {
        let registry = node_registry(registry, name);
        trail.register(registry);
        storage.register(registry);
        monitor.register(registry);
    });
    metrics.register_for(Reader::Operator, |registry| {
        services.kms.register_key_stores(node_registry(registry, name));
    });
    for reader in [Reader::Public, Reader::Operator] {
        metrics.register_for(reader, |registry| {
            services
                .kms
                .register_expiries(node_registry(registry, name), reader == Reader::Operator);
        });
    }
}

/// Registers the metrics of links.
#[must_use]
pub fn register_links(metrics: &Metrics) -> LinkMetrics {
    let mut links = None;
    metrics.register(|registry| links = Some(LinkMetrics::register(registry)));
    links.expect("the registry was just used")
}
