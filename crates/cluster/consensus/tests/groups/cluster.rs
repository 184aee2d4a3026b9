//! A whole Region in one process, with real sockets, TLS and files. Only the fault gate and the
//! clocks are simulated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use meridian_consensus::{
    Group, GroupConfig, NodeFacts, PeerListener, PeerServer, ProposeError, Timing,
};
use meridian_model::{
    AccountId, Clock, KeyId, KeySpec, KeyUsageType, NodeId, NodeName, OriginType, Partition,
    Region, Timestamp,
};
use meridian_pki::tls::{ClusterCa, PeerTls};
use meridian_state::records::command::{COMMAND_FORMAT, CreateKey};
use meridian_state::{Command, Op, RegionState};
use meridian_storage::{LogStore, NodeStorage};
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::time::Instant;
use tonic::service::Routes;

/// A timeout that is long enough for a busy machine. Only failing tests reach it.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(20);

/// Number of nodes that a test may add to a group.
const STRANGERS: u64 = 3;

pub(crate) fn deadline() -> Instant {
    Instant::now() + WAIT_MAX
}

pub(crate) fn region() -> Region {
    "us-east-1".parse().unwrap()
}

/// Returns a command that creates the key with this number.
pub(crate) fn create_key(number: u64) -> Command {
    create_key_with(number, format!("key {number}"))
}

pub(crate) fn create_key_with(number: u64, description: String) -> Command {
    let account: AccountId = "000000000000".parse().unwrap();
    let op = Op::CreateKey(CreateKey {
        key_id: key_id(number),
        account,
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsageType::EncryptDecrypt,
        origin: OriginType::External,
        description,
        policy: None,
        tags: BTreeMap::new(),
        material: None,
    });
    Command { at: Timestamp::from_millis(1_000 + number), op }
}

pub(crate) fn key_id(number: u64) -> KeyId {
    let mut random = [7; 16];
    random[..8].copy_from_slice(&number.to_be_bytes());
    KeyId::single_region(random)
}

pub(crate) fn has_key(state: &RegionState, number: u64) -> bool {
    state.key(key_id(number)).is_some()
}

/// Returns all rows of the state, to compare nodes byte by byte.
pub(crate) fn rows(group: &Group) -> Vec<(Vec<u8>, Vec<u8>)> {
    group.state().rows().collect()
}

/// A fault gate that delays messages, or drops those between two groups of nodes or to one node.
#[derive(Default)]
pub(crate) struct NetworkFaults {
    isolated: Mutex<BTreeSet<NodeId>>,
    deaf: Mutex<Option<NodeId>>,
    delay: Mutex<Option<Duration>>,
}

impl NetworkFaults {
    /// Separates `nodes` from all others. An empty list ends the separation.
    pub(crate) fn isolate(&self, nodes: impl IntoIterator<Item = NodeId>) {
        *self.isolated.lock() = nodes.into_iter().collect();
    }

    /// Drops all messages to `node`, but not those from it.
    pub(crate) fn drop_messages_to(&self, node: Option<NodeId>) {
        *self.deaf.lock() = node;
    }

    /// Delays every request and every response.
    pub(crate) fn delay_messages(&self, delay: Duration) {
        *self.delay.lock() = Some(delay);
    }
}

#[async_trait]
impl FaultGate for NetworkFaults {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        let delay = *self.delay.lock();
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
        if *self.deaf.lock() == Some(to.node) {
            return Err(MessageDropped);
        }
        let isolated = self.isolated.lock();
        if isolated.contains(&from.node) == isolated.contains(&to.node) {
            Ok(())
        } else {
            Err(MessageDropped)
        }
    }
}

/// The clock of one machine. Its time can be set; its uptime is real.
#[derive(Debug)]
pub(crate) struct MachineClock {
    started: Instant,
    at_start: AtomicU64,
}

impl MachineClock {
    /// The initial time, later than the time in any command of a test.
    pub(crate) const START: Timestamp = Timestamp::from_millis(10_000_000);

    pub(crate) fn new(started: Instant) -> Self {
        Self { started, at_start: AtomicU64::new(Self::START.as_millis()) }
    }

    /// Moves the clock ahead, like a wrong time server.
    pub(crate) fn jump(&self, ahead: Duration) {
        self.at_start.fetch_add(u64::try_from(ahead.as_millis()).unwrap(), Ordering::SeqCst);
    }
}

impl Clock for MachineClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.at_start.load(Ordering::SeqCst)).plus(self.uptime())
    }

    fn uptime(&self) -> Duration {
        self.started.elapsed()
    }
}

pub(crate) struct Running {
    pub(crate) group: Group,
    /// The log, which a test can close while the engine runs.
    pub(crate) log: LogStore,
    server: PeerServer,
}

pub(crate) struct Cluster {
    pub(crate) folder: TempDir,
    pub(crate) ca: ClusterCa,
    pub(crate) switch: Arc<NetworkFaults>,
    pub(crate) timing: Timing,
    pub(crate) nodes: BTreeMap<NodeId, Running>,
    pub(crate) clocks: BTreeMap<NodeId, Arc<MachineClock>>,
    /// A node that is configured with another partition, so that its state diverges from that of
    /// its peers.
    pub(crate) diverging: Option<NodeId>,
    addresses: BTreeMap<NodeId, String>,
}

impl Cluster {
    pub(crate) async fn start(size: u64) -> Self {
        Self::start_with(size, Timing::default()).await
    }

    pub(crate) async fn start_with(size: u64, timing: Timing) -> Self {
        let mut cluster = Self {
            folder: tempfile::tempdir().unwrap(),
            ca: ClusterCa::generate().unwrap(),
            switch: Arc::default(),
            timing,
            nodes: BTreeMap::new(),
            clocks: BTreeMap::new(),
            diverging: None,
            addresses: BTreeMap::new(),
        };
        let started = Instant::now();
        cluster.clocks = (1..=size + STRANGERS)
            .map(|node| (NodeId(node), Arc::new(MachineClock::new(started))))
            .collect();
        let mut listeners = BTreeMap::new();
        for node in (1..=size).map(NodeId) {
            let listener = cluster.bind(node, "127.0.0.1:0").await;
            cluster.addresses.insert(node, listener.local_addr().unwrap().to_string());
            listeners.insert(node, listener);
        }
        for (node, listener) in listeners {
            cluster.start_on(node, listener).await;
        }
        cluster
    }

    pub(crate) fn name(node: NodeId) -> NodeName {
        NodeName { region: region(), node }
    }

    pub(crate) fn tls(&self, node: NodeId) -> PeerTls {
        let pem = self.ca.issue_node(&Self::name(node), &[], &[]).unwrap();
        PeerTls::new(&self.ca.pem().cert_pem, &pem).unwrap()
    }

    pub(crate) fn data(&self, node: NodeId) -> std::path::PathBuf {
        self.folder.path().join(format!("node-{node}"))
    }

    async fn bind(&self, node: NodeId, address: &str) -> PeerListener {
        PeerListener::bind(address.parse().unwrap(), self.tls(node)).await.unwrap()
    }

    async fn start_on(&mut self, node: NodeId, listener: PeerListener) {
        let data = self.data(node);
        let partition =
            if self.diverging == Some(node) { Partition::AwsCn } else { Partition::Aws };
        let storage =
            tokio::task::spawn_blocking(move || NodeStorage::open(&data, &region(), partition))
                .await
                .unwrap();
        let config = GroupConfig {
            members: self.addresses.clone(),
            timing: self.timing.clone(),
            transport: Arc::new(self.tls(node)),
            clock: Arc::clone(&self.clocks[&node]) as Arc<dyn Clock>,
            facts: NodeFacts::default(),
            faults: Arc::clone(&self.switch) as Arc<dyn FaultGate>,
        };
        let storage = storage.unwrap();
        let log = storage.log.clone();
        let group = Group::start(config, storage).await.unwrap();
        let server = listener.serve(Routes::new(group.service()));
        self.nodes.insert(node, Running { group, log, server });
    }

    /// Starts a node that is not a member yet, and returns its address.
    pub(crate) async fn start_new_node(&mut self, node: NodeId) -> String {
        let listener = self.bind(node, "127.0.0.1:0").await;
        let address = listener.local_addr().unwrap().to_string();
        self.addresses.insert(node, address.clone());
        self.start_on(node, listener).await;
        address
    }

    /// Restarts a node on its former address.
    pub(crate) async fn restart(&mut self, node: NodeId) {
        let address = self.addresses[&node].clone();
        let listener = self.bind(node, &address).await;
        self.start_on(node, listener).await;
    }

    /// Stops a node as in a crash.
    pub(crate) async fn kill(&mut self, node: NodeId) {
        let running = self.nodes.remove(&node).unwrap();
        running.group.stop_like_crash().await;
        running.server.shutdown().await;
    }

    /// Stops a node cleanly.
    pub(crate) async fn stop(&mut self, node: NodeId) {
        let running = self.nodes.remove(&node).unwrap();
        running.group.shutdown().await;
        running.server.shutdown().await;
    }

    pub(crate) async fn stop_all(&mut self) {
        for node in self.ids() {
            self.stop(node).await;
        }
    }

    /// Unlike `stop_all`, doesn't wait for a transfer of the leadership.
    pub(crate) async fn kill_all(&mut self) {
        for node in self.ids() {
            self.kill(node).await;
        }
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn group(&self, node: NodeId) -> Group {
        self.nodes[&node].group.clone()
    }

    /// Waits until one of the nodes `among` leads, and returns it.
    pub(crate) async fn leader_among(&self, among: &[NodeId]) -> NodeId {
        let mut watches: Vec<_> =
            among.iter().map(|node| (*node, self.group(*node).leadership())).collect();
        let until = deadline();
        loop {
            if let Some((node, _)) = watches.iter().find(|(_, watch)| watch.borrow().is_leader) {
                return *node;
            }
            let changes = watches.iter_mut().map(|(_, watch)| Box::pin(watch.changed()));
            let change = futures::future::select_all(changes);
            tokio::time::timeout_at(until, change).await.expect("a leader in time").0.unwrap();
        }
    }

    pub(crate) async fn leader(&self) -> NodeId {
        self.leader_among(&self.ids()).await
    }

    /// Waits until the leader has raised the storage format and stored the partition, and returns
    /// the leader. Until then, rows can change without a proposal from the test.
    pub(crate) async fn settled_leader(&self) -> NodeId {
        let group = self.group(self.leader().await);
        let mut applied = group.applied();
        let settled = applied.wait_for(|_| {
            let state = group.state();
            state.format() == COMMAND_FORMAT && state.stored_partition().is_some()
        });
        tokio::time::timeout_at(deadline(), settled).await.expect("a settled group").unwrap();
        self.leader().await
    }

    /// Proposes a command on the leader, and repeats it after a change of leadership. Only for
    /// commands that may be repeated.
    pub(crate) async fn propose(&self, among: &[NodeId], command: &Command) -> u64 {
        let until = deadline();
        loop {
            let leader = self.leader_among(among).await;
            let mut leadership = self.group(leader).leadership();
            match self.group(leader).propose(command).await {
                Ok(committed) => return committed.log_index,
                Err(ProposeError::NotLeader { .. } | ProposeError::Unknown) => {
                    let pause = until.min(Instant::now() + Duration::from_millis(50));
                    let _ = tokio::time::timeout_at(pause, leadership.changed()).await;
                    assert!(Instant::now() < until, "no leader accepts the proposal");
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}
