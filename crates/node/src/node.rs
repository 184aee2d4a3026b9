//! Wiring of one node: storage, Raft group, links, service, audit trail and peer listener.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use meridian_admin::AdminListener;
use meridian_admin::tls::OperatorTls;
use meridian_audit::metrics::Reader;
use meridian_audit::{Metrics, Trail};
use meridian_consensus::tls::{CertifiedPem, PeerTls};
use meridian_consensus::{
    FaultGate, Group, GroupConfig, NoFaults, NodeFacts, NodeId, NodeName, PeerListener, PeerServer,
    Timing,
};
use meridian_crypto::RootKey;
use meridian_identity::{
    ClientCredentials, CredentialStore, FallbackStore, StaticCredentials, Verifier, VpcEndpoint,
};
use meridian_key_stores::Backends;
use meridian_model::{Clock, Partition, Region};
use meridian_replication::{
    Authority, LinkMetrics, LinkTiming, PeerAddress, RegionIdentity, Replicator, ReplicatorConfig,
};
use meridian_server::{Endpoint, Gateway, Limits, Listener, SharedVerifier};
use meridian_service::{
    Forwarding, KeyRing, KeyWorkers, KeyWorkersConfig, Monitor, Service, ServiceConfig,
};
use meridian_state::records::identities::ClusterRegions;
use meridian_storage::{NodeStorage, StorageHandle};
use prometheus_client::registry::Registry;
use rustls::ServerConfig;
use sha2::{Digest, Sha256};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::admin_handlers::NodeAdministrator;
use crate::api_tls::ApiCertificate;
use crate::certificates::{self, CertificateWatch};
use crate::config::{AdministratorSection, AuditSection, LimitsSection, NodeConfig};
use crate::endpoint::{IdentityCredentials, RegionEndpoint};
use crate::openid_issuers::OpenIdIssuers;
use crate::process_gauges::{self, ProcessGauges};
use crate::reloading::Reloader;
use crate::secrets_on_disk::read_secret;
use crate::version::version;
use crate::{SystemClock, attestation, first_administrator, region_identity, seal};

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
    /// Peer addresses of the nodes of the other Regions.
    pub peers: BTreeMap<Region, Vec<PeerAddress>>,
    /// Certificate of the node, which contains its name.
    pub tls: PeerTls,
    /// Certificate of the cluster CA, PEM.
    pub authority_pem: String,
    /// Name of the cluster on links; [`cluster_id`] returns the default.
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
    /// Home Region of identities; the same on every node of the cluster.
    pub identity_home: Region,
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
    service: Service,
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
    pub async fn start(setup: NodeSetup) -> Result<Self> {
        let name = setup.tls.name().clone();
        let region = name.region.clone();
        let trail = Trail::open(setup.audit.trail(&name, &setup.data_dir));
        let storage = open_storage(&setup.data_dir, &name, setup.partition).await?;
        let config = GroupConfig {
            members: setup.members,
            timing: setup.timing,
            tls: setup.tls.clone(),
            clock: setup.clock,
            facts: NodeFacts {
                version: version().to_owned(),
                is_sealed: setup.root_key.is_none(),
                certificate_expires_at: None, // set later, once the files are read
            },
            faults: Arc::clone(&setup.gate),
        };
        let trail = Arc::new(trail.context("opening the audit trail")?);
        let handle = storage.handle.clone();
        let group = Group::start(config, storage).await.context("starting the Raft group")?;
        let ring = setup.root_key.map(|root_key| Arc::new(KeyRing::new(root_key, region.clone())));
        let clock: Arc<dyn Clock> = Arc::new(group.clock());
        let own_clock = Arc::clone(&clock);
        let own_trail = Arc::clone(&trail);
        let region_names = setup.peers.keys().cloned().chain([region.clone()]).collect();
        let regions = ClusterRegions { home: setup.identity_home, regions: region_names };
        let service = Service::new(
            setup.service,
            regions,
            group.clone(),
            ring,
            own_clock,
            own_trail,
            setup.key_workers,
        );
        let monitor = Monitor::new(&service);
        register(&setup.metrics, &name, &trail, &service, &monitor, &handle);
        group.set_forward_handler(Arc::new(Forwarding::new(service.clone())));
        let identity = setup
            .region_identity
            .map(|pair| RegionIdentity::from_pem(&pair.cert_pem, &pair.key_pem));
        let links = ReplicatorConfig {
            cluster_id: setup.cluster_id,
            peers: setup.peers,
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
        let replicator =
            Replicator::start(links, local, Arc::new(service.clone()), Arc::new(service.clone()))?;
        service.connect(replicator.clone());
        let routes =
            tonic::service::Routes::new(group.service()).add_service(replicator.link_service());
        let server = setup.listener.serve(routes);
        let scheduled = service.clone();
        let schedule = tokio::spawn(async move {
            tokio::join!(scheduled.run_schedule(), monitor.run());
        });
        Ok(Self { name, service, group, replicator, server, schedule, trail })
    }

    /// Returns the name of the node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }

    /// Returns the service of the node.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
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
    pub async fn shutdown(self) {
        self.schedule.abort();
        self.service.flush_usage().await;
        self.replicator.shutdown().await;
        self.group.shutdown().await;
        self.finish().await;
    }

    /// Stops cleanly together with all nodes of its Region, without a transfer of leadership.
    pub async fn shutdown_with_region(self) {
        self.schedule.abort();
        self.replicator.shutdown().await;
        self.group.close().await;
        self.finish().await;
    }

    async fn finish(self) {
        self.server.shutdown().await;
        if let Err(error) = self.trail.close().await {
            tracing::warn!(%error, "the audit trail could not be closed cleanly");
        }
    }

    /// Stops at once, and leaves files as after a crash.
    pub async fn halt(self) {
        self.schedule.abort();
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

async fn open_storage(folder: &Path, name: &NodeName, partition: Partition) -> Result<NodeStorage> {
    let folder = folder.to_owned();
    let name = name.clone();
    let open = move || NodeStorage::open_node(&folder, &name.region, name.node.0, partition);
    let opened = tokio::task::spawn_blocking(open).await;
    opened.context("opening the node's data")?.context("opening the node's data")
}

/// Returns the default name of a cluster: the fingerprint of the first CA certificate, which stays
/// the first one while the CA is replaced.
#[must_use]
pub fn cluster_id(authority_pem: &str) -> String {
    let first = authority_pem
        .find(CERTIFICATE_END)
        .map_or(authority_pem.len(), |at| at + CERTIFICATE_END.len());
    hex::encode(&Sha256::digest(authority_pem[..first].trim().as_bytes())[..16])
}

const CERTIFICATE_END: &str = "-----END CERTIFICATE-----";

/// The reason why a node has stopped cleanly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A signal.
    Stopped,
    /// An operator has sealed it. The caller starts the program again, with
    /// [`seal::START_SEALED`], so that no secret remains in memory.
    Sealed,
}

/// Runs the node with the configuration from `file` until a signal stops it.
///
/// # Errors
/// Returns an error if the node cannot be started, or if it stops by itself.
pub async fn run(config: NodeConfig, file: PathBuf) -> Result<Ending> {
    crate::backups::check(&config.backup).context("[backup]")?;
    let mut termination = Termination::listen()?;
    let mut hangups = signal(SignalKind::hangup()).context("listening for SIGHUP")?;
    let metrics = Metrics::new();
    let certificates = CertificateWatch::new(certificates::read(&config)?);
    let (tls, api_certificate) = tls_for_clients(&config)?.unzip();
    let sockets = ClientSockets::bind(&config).await?;
    let vpc_endpoints = sockets.private.iter().map(|(_, endpoint)| endpoint.clone()).collect();
    let admin = AdminSockets::bind(&config).await?;
    let configured: Arc<dyn CredentialStore> = Arc::new(credentials(&config)?);
    let home = config.identity_home();
    let limits = limits(&config);
    let key_workers = start_key_workers(&config)?;
    let setup = setup(config.clone(), &metrics, Arc::clone(&key_workers), Arc::clone(&configured));
    let node = Node::start(setup.await?).await?;
    let endpoint = Arc::new(RegionEndpoint::new(node.name().region.clone()));
    endpoint.add(node.name().clone(), node.service().clone());
    let verifier = verifier(configured, &endpoint);
    let stop = CancellationToken::new();
    let listener = Listener::new(&limits, tls).context("starting the threads for connections")?;
    let gateway = |endpoint: Arc<dyn Endpoint>| {
        let clock = Arc::new(node.group().clock());
        let verifier = Arc::clone(&verifier);
        Gateway::new(vec![endpoint], &home, verifier, clock, metrics.clone(), limits.clone())
            .with_other_regions(OTHER_REGIONS.to_owned())
    };
    let mut serving = JoinSet::new();
    let listeners = sockets.into_listeners(&endpoint, &listener, &limits, gateway)?;
    for (socket, listener, gateway) in listeners {
        let stopped = stop.clone();
        serving.spawn(async move { listener.serve(socket, Arc::new(gateway), stopped).await });
    }
    let (reload, mut reloads) = mpsc::channel(RELOADS_WAITING_MAX);
    let administrator = Arc::new(NodeAdministrator {
        region: node.name().region.clone(),
        node: node.name().node,
        service: node.service().clone(),
        group: node.group().clone(),
        replicator: node.replicator().clone(),
        seal: config.seal,
        shares: tokio::sync::Mutex::default(),
        sealing: CancellationToken::new(),
        backup: config.backup,
        tls_files: config.tls,
        certificates: certificates.clone(),
        vpc_endpoints,
        reload,
    });
    let operator_tls = admin.network.as_ref().map(|(_, tls)| tls.clone());
    let reloader = Reloader {
        file: &file,
        node: &node,
        operator_tls: operator_tls.as_ref(),
        api_certificate: api_certificate.as_ref(),
        certificates: &certificates,
    };
    if let Err(error) = admin.serve(&administrator, &stop, &mut serving) {
        tracing::error!(error = format!("{error:#}"), "the admin socket is not available");
    }
    // background tasks, aborted when this function returns
    let _reports = watch_process(&metrics, &node, &administrator, config.administrator);
    tracing::info!(node = %node.name(), "serving");
    let running = reloader.run_until_stopped(&mut termination, &mut hangups, &mut reloads);
    let stopped = administrator.sealing.run_until_cancelled(running).await;
    stop.cancel();
    shut_down(serving, node, key_workers).await;
    let Some(failure) = stopped else { return Ok(Ending::Sealed) };
    failure.map_or(Ok(Ending::Stopped), |why| Err(anyhow!("the node stopped by itself: {why}")))
}

/// Part of the error about a Region that a node does not serve.
const OTHER_REGIONS: &str =
    "A node serves the Region in its configuration; other Regions have nodes of their own.";

/// Returns the verifier of signatures by configured access keys and by those of identities.
fn verifier(
    configured: Arc<dyn CredentialStore>,
    endpoint: &Arc<RegionEndpoint>,
) -> SharedVerifier {
    let identities = IdentityCredentials::new(vec![Arc::clone(endpoint)]);
    let store: Arc<dyn CredentialStore> = Arc::new(FallbackStore(configured, identities));
    Arc::new(Verifier::new(store))
}

/// Waits for the listeners, which were told to stop, then stops the node and its threads.
async fn shut_down(mut serving: JoinSet<()>, node: Node, key_workers: Arc<KeyWorkers>) {
    // a panic of a listener was logged already, and the node stops anyway
    while serving.join_next().await.is_some() {}
    node.shutdown().await;
    stop_key_workers(key_workers).await;
}

/// Returns the TLS settings and certificate of the API listener; `None` for plain HTTP.
fn tls_for_clients(config: &NodeConfig) -> Result<Option<(Arc<ServerConfig>, ApiCertificate)>> {
    if let (Some(certificate), Some(key)) = (&config.api.tls_certificate, &config.api.tls_key) {
        return ApiCertificate::load(certificate, key).map(Some);
    }
    tracing::warn!("the API listener speaks plain HTTP; see [api] tls_certificate");
    Ok(None)
}

fn start_key_workers(config: &NodeConfig) -> Result<Arc<KeyWorkers>> {
    let rsa_keys_ahead = config.limits.rsa_keys_ahead;
    let filling = config.limits.rsa_keys_filling;
    let key_workers = KeyWorkers::start(KeyWorkersConfig { rsa_keys_ahead, filling });
    Ok(Arc::new(key_workers.context("starting the threads for keys")?))
}

/// Queue of requests to reload; there are few operators.
const RELOADS_WAITING_MAX: usize = 4;

/// The listeners for operators, bound before the node starts.
struct AdminSockets {
    socket: PathBuf,
    network: Option<(TcpListener, OperatorTls)>,
}

impl AdminSockets {
    async fn bind(config: &NodeConfig) -> Result<Self> {
        let socket = config
            .admin
            .socket
            .clone()
            .unwrap_or_else(|| config.node.data_dir.join(meridian_admin::SOCKET_FILE_NAME));
        let network = match config.admin.listen {
            Some(address) => {
                let own = certified(&config.tls.certificate, &config.tls.key)?;
                let tls = meridian_admin::tls::server_config(&read(&config.tls.ca, "ca")?, &own)
                    .context("the certificates in [tls], for [admin] listen")?;
                let bound = TcpListener::bind(address)
                    .await
                    .with_context(|| format!("listening on {address} ([admin] listen)"))?;
                Some((bound, OperatorTls::new(tls)))
            }
            None => None,
        };
        Ok(Self { socket, network })
    }

    /// Starts to serve operators. The node must hold the lock of its data folder, because this
    /// replaces an existing socket. If that fails, operators can still use the network listener.
    fn serve(
        self,
        administrator: &Arc<NodeAdministrator>,
        stop: &CancellationToken,
        serving: &mut JoinSet<()>,
    ) -> Result<()> {
        let socket = AdminListener::unix(&self.socket)
            .with_context(|| format!("listening at {} ([admin] socket)", self.socket.display()));
        let (socket, failure) = match socket {
            Ok(listener) => (Some(listener), Ok(())),
            Err(error) => (None, Err(error)),
        };
        let network = self.network.map(|(bound, tls)| AdminListener::tls(bound, tls));
        for listener in socket.into_iter().chain(network) {
            let administrator = Arc::clone(administrator);
            let stop = stop.clone();
            serving.spawn(async move { listener.serve(administrator, stop).await });
        }
        failure
    }
}

/// The sockets for clients and for monitoring, bound before the node starts.
struct ClientSockets {
    api: TcpListener,
    private: Vec<(TcpListener, VpcEndpoint)>,
    monitoring: Option<TcpListener>,
}

impl ClientSockets {
    async fn bind(config: &NodeConfig) -> Result<Self> {
        let address = config.api.listen;
        let api = TcpListener::bind(address)
            .await
            .with_context(|| format!("listening on {address} ([api] listen)"))?;
        Ok(Self {
            api,
            private: bind_vpc_endpoints(config).await?,
            monitoring: bind_monitoring(config).await?,
        })
    }

    /// Returns each socket with its listener and gateway. Monitoring uses plain HTTP, even if
    /// `listener` has TLS.
    fn into_listeners(
        self,
        endpoint: &Arc<RegionEndpoint>,
        listener: &Listener,
        limits: &Limits,
        gateway: impl Fn(Arc<dyn Endpoint>) -> Gateway,
    ) -> Result<Vec<(TcpListener, Listener, Gateway)>> {
        let public = || Arc::clone(endpoint) as Arc<dyn Endpoint>;
        let mut served = vec![(self.api, listener.clone(), gateway(public()))];
        let private = |(socket, vpc)| {
            (socket, listener.clone(), gateway(Arc::new(endpoint.with_vpc_endpoint(vpc))))
        };
        served.extend(self.private.into_iter().map(private));
        if let Some(socket) = self.monitoring {
            let listener =
                Listener::new(limits, None).context("starting the threads for monitoring")?;
            served.push((socket, listener, gateway(public()).for_monitoring()));
        }
        Ok(served)
    }
}

/// Binds the sockets of the private endpoints; returns each one with its name and policy.
async fn bind_vpc_endpoints(config: &NodeConfig) -> Result<Vec<(TcpListener, VpcEndpoint)>> {
    let mut bound = Vec::new();
    for section in &config.vpc_endpoints {
        let id = &section.vpc_endpoint_id;
        let policy = match &section.policy_file {
            Some(file) => {
                let text = std::fs::read_to_string(file);
                Some(text.with_context(|| {
                    format!("reading {} ([[vpc_endpoints]] {id})", file.display())
                })?)
            }
            None => None,
        };
        let endpoint = VpcEndpoint::new(id.clone(), section.vpc_id.clone(), policy)
            .with_context(|| format!("the policy_file of {id} in [[vpc_endpoints]]"))?;
        let socket = TcpListener::bind(section.listen)
            .await
            .with_context(|| format!("listening on {} ([[vpc_endpoints]] {id})", section.listen))?;
        bound.push((socket, endpoint));
    }
    Ok(bound)
}

async fn bind_monitoring(config: &NodeConfig) -> Result<Option<TcpListener>> {
    let Some(address) = config.monitoring.listen else { return Ok(None) };
    let bound = TcpListener::bind(address).await;
    bound.map(Some).with_context(|| format!("listening on {address} ([monitoring] listen)"))
}

/// Stops the threads for keys, after the key that is being generated.
pub(crate) async fn stop_key_workers(key_workers: Arc<KeyWorkers>) {
    if let Err(error) = tokio::task::spawn_blocking(move || key_workers.stop()).await {
        tracing::warn!(%error, "the threads for keys could not be stopped cleanly");
    }
}

/// Receiver of the signals that stop the process: SIGINT and SIGTERM.
#[derive(Debug)]
pub struct Termination {
    interrupt: Signal,
    terminate: Signal,
}

impl Termination {
    /// Starts to receive signals; earlier ones end the process.
    ///
    /// # Errors
    /// Returns an error if the system does not allow it.
    pub fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).context("listening for SIGINT and SIGTERM");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

fn timing(config: &NodeConfig) -> Timing {
    Timing {
        heartbeat: Duration::from_millis(config.raft.heartbeat_ms),
        election_min: Duration::from_millis(config.raft.election_timeout_ms_min),
        election_max: Duration::from_millis(config.raft.election_timeout_ms_max),
        deletion_grace: Duration::from_hours(config.consistency.deletion_grace_hours),
        ..Timing::default()
    }
}

async fn setup(
    config: NodeConfig,
    metrics: &Metrics,
    key_workers: Arc<KeyWorkers>,
    credentials: Arc<dyn CredentialStore>,
) -> Result<NodeSetup> {
    let authority_pem = read(&config.tls.ca, "ca")?;
    let tls = config.peer_tls()?;
    let configured = NodeName { region: config.node.region.clone(), node: NodeId(config.node.id) };
    if tls.name() != &configured {
        bail!("[node] configures {configured}, but the certificate in [tls] is for {}", tls.name());
    }
    let root_key = seal::open_at_start(&config.seal)?;
    let listener = PeerListener::bind(config.peer.listen, tls.clone())
        .await
        .with_context(|| format!("listening on {} ([peer] listen)", config.peer.listen))?;
    let open = |sealed: &[u8]| {
        root_key.as_ref().map(|root_key| root_key.open_region_key(&config.node.region, sealed))
    };
    let region_identity =
        region_identity::read(&config.tls, &authority_pem, &config.node.region, &open)?;
    let attestation_roots =
        attestation::roots(&config.attestation.roots, &config.attestation.root_fingerprints)
            .context("[attestation]")?;
    let issuer_keys = OpenIdIssuers::start(&config.openid_issuers).await?;
    let identity_home = config.identity_home();
    let timing = timing(&config);
    let (members, cluster_id) = (config.member_addresses(), config.cluster_id()?);
    let first_administrator =
        config.administrator.as_ref().map(first_administrator::load).transpose()?.flatten();
    Ok(NodeSetup {
        identity_home,
        partition: config.node.partition,
        data_dir: config.node.data_dir,
        audit: config.audit,
        members,
        peers: config
            .peer_regions
            .into_iter()
            .map(|peer| (peer.region, peer_addresses(&peer.members)))
            .collect(),
        tls,
        cluster_id,
        authority_pem,
        region_identity,
        root_key,
        timing,
        link_timing: LinkTiming::default(),
        service: ServiceConfig {
            max_staleness: config.consistency.max_staleness(),
            on_stale: config.consistency.on_stale,
            attestation_roots: Arc::new(attestation_roots),
            first_administrator,
            require_approvals: config.admin.require_approvals,
            credentials,
            issuer_keys: Arc::new(issuer_keys),
            key_store_backends: Arc::new(Backends::load(&config.key_stores)?),
            signature_clock: None,
        },
        key_workers,
        clock: Arc::new(SystemClock),
        gate: Arc::new(NoFaults),
        link_metrics: register_links(metrics),
        metrics: metrics.clone(),
        listener,
    })
}

pub(crate) fn certified(certificate: &Path, key: &Path) -> Result<CertifiedPem> {
    Ok(CertifiedPem { cert_pem: read(certificate, "certificate")?, key_pem: read(key, "key")? })
}

pub(crate) fn read(path: &Path, setting: &str) -> Result<String> {
    std::fs::read_to_string(path)
        .with_context(|| format!("reading {} ([tls] {setting})", path.display()))
}

pub(crate) fn peer_addresses(members: &[crate::config::MemberSection]) -> Vec<PeerAddress> {
    let address = |member: &crate::config::MemberSection| PeerAddress {
        node: NodeId(member.id),
        address: member.address.clone(),
    };
    members.iter().map(address).collect()
}

/// Starts the background tasks of the process: reports about certificates and memory for secrets,
/// scheduled backups, and the deletion of the first administrator's secret.
fn watch_process(
    metrics: &Metrics,
    node: &Node,
    process: &Arc<NodeAdministrator>,
    administrator: Option<AdministratorSection>,
) -> JoinSet<()> {
    let certificates = &process.certificates;
    metrics.register(|registry| {
        let registry = node_registry(registry, node.name());
        registry.register_collector(Box::new(certificates.clone()));
        registry.register_collector(Box::new(ProcessGauges));
    });
    node.group().change_facts(|facts| facts.certificate_expires_at = certificates.first_expiry());
    let mut reports = JoinSet::new();
    reports.spawn(certificates.clone().report_daily());
    reports.spawn(process_gauges::report_unlocked_memory());
    let process = Arc::clone(process);
    reports.spawn(async move {
        process.await_kms().await;
        process.run_backups().await;
    });
    if let Some(section) = administrator {
        reports.spawn(first_administrator::delete_secret(node.group().clone(), section));
    }
    reports
}

/// Returns the part of `registry` for the metrics of one node.
pub(crate) fn node_registry<'a>(registry: &'a mut Registry, name: &NodeName) -> &'a mut Registry {
    let region = ("region".into(), name.region.to_string().into());
    let node = ("node".into(), name.node.to_string().into());
    registry.sub_registry_with_labels([region, node].into_iter())
}

fn register(
    metrics: &Metrics,
    name: &NodeName,
    trail: &Trail,
    service: &Service,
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
        service.register_key_stores(node_registry(registry, name));
    });
    for reader in [Reader::Public, Reader::Operator] {
        metrics.register_for(reader, |registry| {
            service.register(node_registry(registry, name), reader == Reader::Operator);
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

fn credentials(config: &NodeConfig) -> Result<StaticCredentials> {
    let mut credentials = StaticCredentials::new();
    for credential in &config.credentials {
        let id = &credential.access_key_id;
        let secret = match (&credential.secret_access_key, &credential.secret_access_key_file) {
            (Some(secret), _) => secret.clone(),
            (None, Some(file)) => read_secret(file)
                .with_context(|| format!("reading the secret of {id} from {}", file.display()))?,
            (None, None) => bail!("the access key {id} has no secret"),
        };
        let client = ClientCredentials::new(id, secret.trim());
        let account = credential.account;
        let user = credential.user.as_deref();
        let inserted = match &credential.service {
            Some(service) => {
                let acts_for = credential.acts_for_accounts.clone();
                if acts_for.is_none() {
                    tracing::warn!(
                        access_key = %id, %service,
                        "this service may call on behalf of every account; set acts_for_accounts"
                    );
                }
                credentials.danger_insert_service(account, service, acts_for, client)
            }
            None => credentials.insert(config.node.partition, account, user, client),
        };
        inserted.with_context(|| format!("the access key {id} in [[credentials]]"))?;
    }
    Ok(credentials)
}

fn limits(config: &NodeConfig) -> Limits {
    let LimitsSection { connections_max, connections_per_address_max: per_address_max, .. } =
        config.limits;
    Limits {
        body_bytes_max: config.limits.body_bytes_max,
        body_time_max: Duration::from_millis(config.limits.request_timeout_ms),
        connections_max,
        connections_per_address_max: per_address_max.unwrap_or(connections_max.div_ceil(2)),
        ..Limits::default()
    }
}
