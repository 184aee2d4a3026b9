//! A whole cluster in one process: real nodes, real Raft over loopback with mutual TLS, real files.
//!
//! For `meridian dev` and for tests. Nodes can be stopped, killed and started again.

use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use meridian_api_types::admin::{Administration, Operator};
use meridian_consensus::{PeerListener, Timing};
use meridian_deployment::RegionFiles;
use meridian_deployment::certificates::{cluster_id, load_or_make_ca};
use meridian_model::{Clock, NodeId, NodeName, Region};
use meridian_node::config::AuditSection;
use meridian_node::endpoint::RegionEndpoint;
use meridian_node::node::{Node, NodeSetup, node_registry, stop_key_workers};
use meridian_node::witness::{WitnessNode, WitnessSetup};
use meridian_pki::tls::{CertifiedPem, ClusterCa, PeerTls};
use meridian_pki::{Authority, Notary, RegionIdentity};
use meridian_replication::{LinkMetrics, LinkTiming, PeerAddress};
use meridian_service::{Configuration, KeyWorkers, KeyWorkersConfig, ServiceConfig};
use meridian_storage::vault::FileSeal;
use meridian_system::fault_gate::FaultGate;
use meridian_system::metrics::{Metrics, Reader};
use meridian_system::private_files::ownership::{check_names_are_free, foreign, list_as_generated};
use meridian_system::private_files::{read_or_make, read_text, replace};

const LOCK_FILE: &str = "cluster.lock";
const HOME_FILE: &str = "identity-home";

/// Configuration of a local cluster.
#[derive(Clone)]
pub struct LocalClusterConfig {
    /// The Regions; at the first start, the first one becomes the home Region of identities.
    pub regions: Vec<Region>,
    /// Nodes in each Region.
    pub nodes_per_region: u64,
    /// The name of a witness with one node, for automatic failover.
    pub witness: Option<Region>,
    /// Address of this machine for connections between nodes; the system chooses the ports.
    pub peer_ip: IpAddr,
    /// Folder of the cluster's data.
    pub data_dir: PathBuf,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Faults to inject.
    pub gate: Arc<dyn FaultGate>,
    /// Timing of Raft.
    pub timing: Timing,
    /// Timing of links.
    pub link_timing: LinkTiming,
    /// Settings of the service.
    pub service: ServiceConfig,
    /// Settings of the threads and prepared keys for slow key operations.
    pub key_workers: KeyWorkersConfig,
    /// Metrics of links.
    pub link_metrics: LinkMetrics,
    /// Other metrics.
    pub metrics: Metrics,
}

/// A running local cluster.
pub struct LocalCluster {
    config: LocalClusterConfig,
    authority: ClusterCa,
    regions: BTreeMap<Region, LocalRegionFiles>,
    addresses: BTreeMap<NodeName, SocketAddr>,
    nodes: BTreeMap<NodeName, Node>,
    witness: Option<WitnessNode>,
    witness_addresses: BTreeMap<Region, Vec<PeerAddress>>,
    key_workers: Arc<KeyWorkers>,
    identity_home: Region,
    /// Lock of the data folder, held while the cluster runs.
    _lock: File,
}

struct LocalRegionFiles {
    endpoint: Arc<RegionEndpoint>,
    files: RegionFiles,
}

impl LocalCluster {
    /// Starts every node; returns before the Regions have leaders.
    ///
    /// # Errors
    /// Returns an error if the folder is in use or damaged, or a node cannot be started.
    #[must_use]
    pub fn start(config: LocalClusterConfig) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            ensure!(!config.regions.is_empty(), "a cluster has at least one Region");
            list_as_generated(&config.data_dir, &[LOCK_FILE, HOME_FILE])?;
            let lock = lock_folder(&config.data_dir)?;
            let authority = load_or_make_authority(&config.data_dir)?;
            let identity_home = identity_home(&config.data_dir, &config.regions)?;
            let mut regions = BTreeMap::new();
            for region in &config.regions {
                let files = RegionFiles::load_or_make(&authority, &config.data_dir, region, None)?;
                let folder = config.data_dir.join(region.as_str());
                list_as_generated(&folder, &["nodes", "node-[0-9]"])?;
                check_size(&folder, config.nodes_per_region)?;
                let endpoint = Arc::new(RegionEndpoint::new(region.clone()));
                regions.insert(region.clone(), LocalRegionFiles { endpoint, files });
            }
            let addresses = BTreeMap::new();
            let key_workers =
                KeyWorkers::start(config.key_workers).context("starting the key worker threads")?;
            let nodes = BTreeMap::new();
            let mut cluster = Self {
                config,
                authority,
                regions,
                addresses,
                nodes,
                witness: None,
                witness_addresses: BTreeMap::new(),
                key_workers: Arc::new(key_workers),
                identity_home,
                _lock: lock,
            };
            if let Some(name) = cluster.config.witness.clone() {
                list_as_generated(&cluster.config.data_dir.join(name.as_str()), &["node-1"])?;
                cluster.start_witness(NodeName { region: name, node: NodeId(1) }).await?;
            }
            cluster.start_all().await?;
            Ok(cluster)
        })
    }

    async fn start_witness(&mut self, name: NodeName) -> Result<()> {
        let (tls, listener) = self.bind(&name, SocketAddr::new(self.config.peer_ip, 0)).await?;
        let address = listener.local_addr()?.to_string();
        let identity = self.authority.issue_region(&name.region)?;
        let setup = WitnessSetup {
            data_dir: self.data_dir(&name),
            audit: AuditSection::default(),
            members: [(name.node, address.clone())].into(),
            tls,
            notary: Notary {
                cluster_id: self.cluster_id(),
                authority: Authority(self.authority.pem().cert_pem.clone()),
                identity: Some(RegionIdentity::from_pem(&identity.cert_pem, &identity.key_pem)?),
            },
            timing: self.config.timing.clone(),
            listener,
        };
        self.witness = Some(WitnessNode::start(setup).await.context("starting the witness")?);
        self.witness_addresses.insert(name.region, vec![PeerAddress { node: name.node, address }]);
        Ok(())
    }

    async fn start_all(&mut self) -> Result<()> {
        let mut listeners = Vec::new();
        for name in self.names() {
            let listener = self.bind(&name, SocketAddr::new(self.config.peer_ip, 0)).await?;
            self.addresses.insert(name.clone(), listener.1.local_addr()?);
            listeners.push((name, listener));
        }
        let setups = listeners
            .into_iter()
            .map(|(name, (tls, listener))| self.setup(&name, tls, listener))
            .collect::<Result<Vec<_>>>()?;
        for node in try_join_all(setups.into_iter().map(Node::start)).await? {
            self.insert(node);
        }
        Ok(())
    }

    fn insert(&mut self, node: Node) {
        let name = node.name().clone();
        self.regions[&name.region].endpoint.add(name.clone(), node.services().clone());
        // A local cluster has no port for monitoring.
        self.config.metrics.register_for(Reader::Public, |registry| {
            node.services().kms.register_key_stores(node_registry(registry, &name));
        });
        self.nodes.insert(name, node);
    }

    /// Returns the name of the cluster.
    pub(crate) fn cluster_id(&self) -> String {
        cluster_id(&self.authority.pem().cert_pem)
    }

    /// Returns the names of all nodes, running or not.
    #[must_use]
    pub fn names(&self) -> Vec<NodeName> {
        let nodes_of = |region: &Region| {
            let region = region.clone();
            (1..=self.config.nodes_per_region)
                .map(move |node| NodeName { region: region.clone(), node: NodeId(node) })
        };
        self.config.regions.iter().flat_map(nodes_of).collect()
    }

    /// Returns the endpoint of a Region, even if no node of it runs.
    #[must_use]
    pub fn endpoint(&self, region: &Region) -> Option<Arc<RegionEndpoint>> {
        self.regions.get(region).map(|region| Arc::clone(&region.endpoint))
    }

    /// Returns a running node.
    #[must_use]
    pub fn node(&self, name: &NodeName) -> Option<&Node> {
        self.nodes.get(name)
    }

    /// Returns the data folder of a node.
    #[must_use]
    pub fn data_dir(&self, name: &NodeName) -> PathBuf {
        self.config.data_dir.join(name.region.as_str()).join(format!("node-{}", name.node))
    }

    /// Returns the running nodes of a Region.
    pub fn nodes_of<'a>(&'a self, region: &'a Region) -> impl Iterator<Item = &'a Node> + 'a {
        self.nodes.values().filter(move |node| &node.name().region == region)
    }

    /// Stops a node cleanly; nothing happens if it does not run.
    #[must_use]
    pub fn stop<'a>(&'a mut self, name: &'a NodeName) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(node) = self.take(name) {
                node.shutdown().await;
            }
        })
    }

    /// Stops a node like a crash.
    #[must_use]
    pub fn kill<'a>(&'a mut self, name: &'a NodeName) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(node) = self.take(name) {
                node.halt().await;
            }
        })
    }

    /// Stops every node of a Region, to simulate its loss; returns their number.
    #[must_use]
    pub fn stop_region<'a>(&'a mut self, region: &'a Region) -> BoxFuture<'a, usize> {
        Box::pin(async move {
            let names: Vec<NodeName> =
                self.nodes_of(region).map(|node| node.name().clone()).collect();
            let nodes: Vec<Node> = names.iter().filter_map(|name| self.take(name)).collect();
            let stopped = nodes.len();
            futures::future::join_all(nodes.into_iter().map(Node::shutdown_with_region)).await;
            stopped
        })
    }

    /// Starts the stopped nodes of a Region; returns their number.
    ///
    /// # Errors
    /// Returns an error if a node cannot be started; the nodes before it keep running.
    #[must_use]
    pub fn start_region<'a>(&'a mut self, region: &'a Region) -> BoxFuture<'a, Result<usize>> {
        Box::pin(async move {
            let names: Vec<NodeName> = self
                .names()
                .into_iter()
                .filter(|name| &name.region == region && !self.nodes.contains_key(name))
                .collect();
            for name in &names {
                self.restart(name).await?;
            }
            Ok(names.len())
        })
    }

    fn take(&mut self, name: &NodeName) -> Option<Node> {
        self.regions.get(&name.region)?.endpoint.remove(name);
        self.nodes.remove(name)
    }

    /// Starts a stopped node with its former address and data.
    ///
    /// # Errors
    /// Returns an error if the node runs already or cannot be started.
    #[must_use]
    pub fn restart<'a>(&'a mut self, name: &'a NodeName) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if self.nodes.contains_key(name) {
                bail!("{name} is already running");
            }
            let address =
                *self.addresses.get(name).with_context(|| format!("there is no node {name}"))?;
            let (tls, listener) = self.bind(name, address).await?;
            let node = Node::start(self.setup(name, tls, listener)?).await?;
            self.insert(node);
            Ok(())
        })
    }

    /// Waits until every running node has been ready and knows the home Region of identities. On a
    /// busy machine, the nodes may be ready at different moments.
    ///
    /// # Errors
    /// Returns an error with the names of the other nodes if that takes longer than `limit`.
    pub async fn wait_ready(&self, limit: Duration) -> Result<()> {
        let deadline = tokio::time::Instant::now() + limit;
        let mut waiting: Vec<&Node> = self.nodes.values().collect();
        loop {
            waiting
                .retain(|node| !(node.services().node.readiness().is_ready() && knows_home(node)));
            if waiting.is_empty() {
                return Ok(());
            }
            if tokio::time::Instant::now() >= deadline {
                let describe = |node: &&Node| {
                    format!("{} ({:?})", node.name(), node.services().node.readiness())
                };
                bail!(
                    "not ready within {limit:?}: {}",
                    waiting.iter().map(describe).collect::<Vec<_>>().join(", ")
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Promotes the identities if this start has left out their home Region.
    async fn replace_absent_home(&self) {
        let mut nodes = self.nodes.values();
        let Some(node) = nodes.find(|node| node.name().region == self.identity_home) else {
            return;
        };
        let services = node.services();
        let regions = services.node.cluster_regions().regions;
        if services.node.known_home().is_none_or(|(_, home)| regions.contains(&home)) {
            return;
        }
        let operator = Operator { name: "meridian dev".to_owned(), source: None };
        if let Err(error) =
            services.admin.administer(operator, Administration::MoveIdentityHome).await
        {
            tracing::warn!(%error, "the identity home is not running and couldn't be replaced");
        }
    }

    /// Waits like [`Self::wait_ready`], and until the Regions use the newest format. Lets new
    /// leaders do their first work at once, instead of at their next interval.
    ///
    /// # Errors
    /// Returns an error if that takes longer than `limit`.
    pub async fn prepare(&self, limit: Duration) -> Result<()> {
        let all = futures::future::join_all(
            self.nodes.values().map(|node| node.services().scheduler.prepare()),
        );
        if tokio::time::timeout(limit, all).await.is_err() {
            self.wait_ready(Duration::ZERO).await?; // names the nodes
            bail!("the Regions didn't finish starting within {limit:?}");
        }
        self.replace_absent_home().await;
        // Not an error: links may be slow on purpose, and only sessions need the key.
        let _ = tokio::time::timeout(SESSION_KEY_WAIT, self.wait_for_session_keys()).await;
        Ok(())
    }

    async fn wait_for_session_keys(&self) {
        for group in self.nodes.values().map(Node::group) {
            let mut applied = group.applied();
            while group.state().identities().session_keys().next().is_none()
                && applied.changed().await.is_ok()
            {}
        }
    }

    /// Waits until a node stops by itself; returns its name and the reason.
    pub async fn failed(&self) -> (NodeName, String) {
        let mut stopped: FuturesUnordered<_> = self
            .nodes
            .values()
            .map(|node| async move { (node.name().clone(), node.group().stopped().await) })
            .collect();
        while let Some((name, reason)) = stopped.next().await {
            if let Some(reason) = reason {
                return (name, reason);
            }
        }
        std::future::pending().await
    }

    /// Stops every node cleanly.
    #[must_use]
    pub fn shutdown(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // before the nodes stop: flushing usage records needs leaders
            futures::future::join_all(
                self.nodes.values().map(|node| node.services().kms.flush_usage()),
            )
            .await;
            let nodes = std::mem::take(&mut self.nodes);
            futures::future::join_all(nodes.into_values().map(Node::shutdown_with_region)).await;
            if let Some(witness) = self.witness {
                witness.shutdown().await;
            }
            stop_key_workers(self.key_workers).await;
        })
    }

    async fn bind(&self, name: &NodeName, address: SocketAddr) -> Result<(PeerTls, PeerListener)> {
        let own: CertifiedPem = self.authority.issue_node(name, &[], &[self.config.peer_ip])?;
        let tls = PeerTls::new(&self.authority.pem().cert_pem, &own)?;
        let listener = PeerListener::bind(address, tls.clone()).await;
        Ok((tls, listener.with_context(|| format!("starting the peer listener for {name}"))?))
    }

    fn setup(&self, name: &NodeName, tls: PeerTls, listener: PeerListener) -> Result<NodeSetup> {
        let region = &self.regions[&name.region].files;
        let address = |name: &NodeName| self.addresses[name].to_string();
        let names = self.names();
        let members = names.iter().filter(|member| member.region == name.region);
        let mut peers: BTreeMap<Region, Vec<PeerAddress>> = BTreeMap::new();
        for peer in names.iter().filter(|peer| peer.region != name.region) {
            let peer_address = PeerAddress { node: peer.node, address: address(peer) };
            peers.entry(peer.region.clone()).or_default().push(peer_address);
        }
        let config = &self.config;
        Ok(NodeSetup {
            partition: name.region.aws_partition(),
            data_dir: self.data_dir(name),
            audit: AuditSection::default(),
            members: members.map(|member| (member.node, address(member))).collect(),
            configuration: Configuration::in_one_process(self.identity_home.clone(), peers),
            witnesses: self.witness_addresses.clone(),
            tls,
            cluster_id: self.cluster_id(),
            authority_pem: self.authority.pem().cert_pem.clone(),
            region_identity: Some(region.identity.clone()),
            root_key: Some(
                FileSeal::at(&region.root_key_file).open().context("the Region's root key")?,
            ),
            timing: config.timing.clone(),
            link_timing: config.link_timing,
            service: config.service.clone(),
            key_workers: Arc::clone(&self.key_workers),
            clock: Arc::clone(&config.clock),
            gate: Arc::clone(&config.gate),
            link_metrics: config.link_metrics.clone(),
            metrics: config.metrics.clone(),
            listener,
        })
    }
}

/// Loads the cluster CA, or creates one. It gets a folder of its own, because the data folder may
/// also contain the user's files, and `ca.key` is a common name.
fn load_or_make_authority(data_dir: &Path) -> Result<ClusterCa> {
    const FILES: [&str; 2] = ["ca.key", "ca.pem"];
    let own = data_dir.join("cluster-ca");
    // A cluster that already has Regions keeps its CA, because the CA gives the cluster its name.
    let entries = std::fs::read_dir(data_dir).with_context(|| data_dir.display().to_string())?;
    let has_regions = entries.flatten().any(|entry| entry.path().join("region.pem").exists());
    let folder = if has_regions && !own.exists() && data_dir.join("ca.pem").exists() {
        data_dir
    } else {
        if !has_regions {
            check_names_are_free(&own, &FILES)?;
        }
        &own
    };
    list_as_generated(folder, &FILES)?;
    Ok(load_or_make_ca(folder)?)
}

/// Returns the home of identities, and remembers it. It stays the same while it is one of
/// `regions`, because another Region would replace all identities by those that it has received.
fn identity_home(data_dir: &Path, regions: &[Region]) -> Result<Region> {
    let file = data_dir.join(HOME_FILE);
    let former = file.exists().then(|| read_text(&file)).transpose()?.unwrap_or_default();
    if let Some(home) = regions.iter().find(|region| region.as_str() == former.trim()) {
        return Ok(home.clone());
    }
    if !former.is_empty() && former.trim().parse::<Region>().is_err() {
        return Err(foreign(&file).into());
    }
    let with_data = regions.iter().find(|region| data_dir.join(region.as_str()).exists());
    let home = with_data.unwrap_or(&regions[0]);
    replace(&file, home.as_str().as_bytes())?;
    Ok(home.clone())
}

/// Returns whether the state of a node has the home of identities that its configuration names.
fn knows_home(node: &Node) -> bool {
    let state = node.group().state();
    let configured = node.services().node.cluster_regions();
    state.identities().regions().is_some_and(|it| it.home == *state.identity_home(&configured))
}

/// Longest wait for the key for session tokens, which the home Region of identities sends.
const SESSION_KEY_WAIT: Duration = Duration::from_secs(5);
/// Readiness changes with heartbeats, so a shorter interval shows nothing new.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Checks that a Region keeps its original number of nodes: with fewer it would have no majority,
/// and additional ones are not members.
fn check_size(folder: &Path, nodes: u64) -> Result<()> {
    let original = read_or_make(&folder.join("nodes"), || anyhow::Ok(nodes.to_string()))?;
    let is_same = original.trim() == nodes.to_string();
    ensure!(
        is_same,
        "{} was created with {} nodes per Region; pass --nodes-per-region {1}, or choose another \
         --data-dir",
        folder.display(),
        original.trim()
    );
    Ok(())
}

fn lock_folder(folder: &Path) -> Result<File> {
    let path = folder.join(LOCK_FILE);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .with_context(|| format!("opening {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!(
                "{} is in use by another cluster; stop it, or choose another --data-dir",
                folder.display()
            )
        }
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("locking {}", path.display()))
        }
    }
}
