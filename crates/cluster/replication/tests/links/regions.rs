//! Regions for tests of links: the real state machine with a log in memory, behind real sockets
//! with mutual TLS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_consensus::{Leadership, PeerListener, PeerServer};
use meridian_crypto::{
    DomainKey, KeyMaterial, MaterialBinding, SealedMaterial, SealedSecret, SecretBinding,
    SecretBytes, random,
};
use meridian_model::{
    AccountId, Clock, KeyId, KeySpec, KeyState, KeyUsageType, NodeId, NodeName, OriginType,
    Partition, Region, Timestamp,
};
use meridian_pki::tls::{ClusterCa, PeerTls};
use meridian_pki::{Authority, RegionIdentity};
use meridian_replication::{
    AskHandler, CannotAnswer, LinkMetrics, LinkTiming, LocalRegion, MaterialResealer, NotCurrent,
    PeerAddress, ProposeError, Replicator, ReplicatorConfig, ResealError,
};
use meridian_state::records::command::{Arrival, CreateKey, NewMaterial, ReserveReplica};
use meridian_state::records::groups::GroupId;
use meridian_state::records::identities::SessionKeyRecord;
use meridian_state::records::identity_messages::SecretReference;
use meridian_state::{Command, Op, Outcome, RegionState, apply};
use meridian_system::fault_gate::{FaultGate, MessageDropped};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::service::Routes;

/// Maximum time to wait for a state.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(20);

pub(crate) fn region(name: &str) -> Region {
    name.parse().expect("a valid Region")
}

pub(crate) fn account() -> AccountId {
    "000000000000".parse().expect("12 digits")
}

#[derive(Debug)]
pub(crate) struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("after 1970");
        Timestamp::from_millis(
            u64::try_from(since.as_millis()).expect("before the year 500 million"),
        )
    }
}

/// Names the group of every Region here.
pub(crate) const BEGAN_AT: meridian_model::Timestamp = meridian_model::Timestamp::from_millis(1);

/// The replicated state of a Region, shared by all of its nodes.
pub(crate) struct RegionLog {
    state: Mutex<Arc<RegionState>>,
    applied: watch::Sender<u64>,
    /// While true, proposals wait.
    pub(crate) held: watch::Sender<bool>,
    /// Duration of a commit.
    pub(crate) commit_takes: Mutex<Duration>,
    /// Lock that commits proposals in the order in which they were made.
    order: tokio::sync::Mutex<()>,
    met: Mutex<Option<GroupId>>,
    /// The messages of each entry that has any.
    arrivals: Mutex<Vec<Vec<Arrival>>>,
}

impl RegionLog {
    fn new(region: &Region) -> Arc<Self> {
        let mut state = RegionState::new(region.clone(), Partition::Aws);
        meridian_state::convert(&mut state, BEGAN_AT);
        Arc::new(Self {
            state: Mutex::new(Arc::new(state)),
            applied: watch::Sender::new(0),
            held: watch::Sender::new(false),
            commit_takes: Mutex::new(Duration::ZERO),
            order: tokio::sync::Mutex::default(),
            met: Mutex::default(),
            arrivals: Mutex::default(),
        })
    }

    pub(crate) fn arrivals(&self) -> Vec<Vec<Arrival>> {
        self.arrivals.lock().clone()
    }

    pub(crate) fn state(&self) -> Arc<RegionState> {
        Arc::clone(&self.state.lock())
    }

    pub(crate) fn commit(&self, op: Op) -> Outcome {
        self.apply(&Command { at: SystemClock.now(), op })
    }

    fn apply(&self, command: &Command) -> Outcome {
        let command = Command::decode(&command.encode()).expect("encoded by this build");
        if let Op::ApplyMessagesOf(_, arrivals) = &command.op {
            self.arrivals.lock().push(arrivals.clone());
        }
        let mut state = self.state.lock();
        let mut next = RegionState::clone(&state);
        let applied = apply(&mut next, &command);
        *state = Arc::new(next);
        drop(state);
        self.applied.send_modify(|index| *index += 1);
        applied.outcome
    }

    /// Replaces the state, as a restored backup does.
    pub(crate) fn restore(&self, state: Arc<RegionState>) {
        *self.state.lock() = state;
        self.applied.send_modify(|index| *index += 1);
    }

    /// Waits until `wanted` returns true for the state. `what` describes this state in the error
    /// message.
    pub(crate) async fn until(
        &self,
        what: &str,
        wanted: impl Fn(&RegionState) -> bool,
    ) -> Arc<RegionState> {
        let mut applied = self.applied.subscribe();
        let waiting = applied.wait_for(|_| wanted(&self.state()));
        let Ok(met) = tokio::time::timeout(WAIT_MAX, waiting).await else {
            panic!("not reached in time: {what}")
        };
        met.expect("the log exists");
        self.state()
    }
}

/// One node's view of its Region.
pub(crate) struct NodeView {
    log: Arc<RegionLog>,
    pub(crate) leadership: watch::Sender<Leadership>,
}

#[async_trait]
impl LocalRegion for NodeView {
    fn members(&self) -> BTreeMap<u64, String> {
        BTreeMap::new()
    }

    fn note_group(&self, group: GroupId) {
        self.log.met.lock().replace(group);
    }

    fn is_superseded(&self) -> bool {
        self.log.state().successor(*self.log.met.lock()).is_some()
    }
    fn state(&self) -> Arc<RegionState> {
        self.log.state()
    }

    fn applied(&self) -> watch::Receiver<u64> {
        self.log.applied.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        let _order = self.log.order.lock().await;
        let takes = *self.log.commit_takes.lock();
        if !takes.is_zero() {
            tokio::time::sleep(takes).await;
        }
        let mut held = self.log.held.subscribe();
        held.wait_for(|held| !held).await.expect("the log exists");
        let now = *self.leadership.borrow();
        if !now.is_leader {
            return Err(ProposeError::NotLeader { leader: now.leader });
        }
        Ok(self.log.apply(&command))
    }

    async fn read_barrier(&self, _: Duration) -> Result<(), NotCurrent> {
        Ok(())
    }
}

/// Seals and opens material with the only domain key of a Region.
pub(crate) struct Keeper {
    domain_key: DomainKey,
    pub(crate) sealed: watch::Sender<bool>,
}

impl Keeper {
    pub(crate) fn new() -> Self {
        Self {
            domain_key: DomainKey::generate().expect("random"),
            sealed: watch::Sender::new(false),
        }
    }

    /// Returns the command that creates a new multi-Region primary key, and its material.
    pub(crate) fn new_key(&self) -> (CreateKey, SecretBytes) {
        let key_id = random::multi_region_key_id().expect("random");
        let material_id = random::key_material_id().expect("random");
        let material = KeyMaterial::generate_symmetric(Partition::Aws).expect("random");
        let binding = MaterialBinding { account: account(), key_id, material_id };
        let sealed = self.domain_key.seal(&material, &binding).expect("random");
        let create = CreateKey {
            key_id,
            account: account(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsageType::EncryptDecrypt,
            origin: OriginType::AwsKms,
            description: String::new(),
            policy: None,
            tags: BTreeMap::new(),
            material: Some(NewMaterial { id: material_id, sealed }),
        };
        (create, material.encode())
    }

    /// Seals the secret of an identity.
    pub(crate) fn seal_for(&self, place: &SecretBinding, secret: &SecretBytes) -> SealedSecret {
        self.domain_key.seal_secret(secret, place).expect("random")
    }

    /// Returns the secret of an access key in `state`.
    pub(crate) fn access_key(&self, state: &RegionState, id: &str) -> SecretBytes {
        let row = state.identities().access_key(id).expect("an access key");
        self.domain_key.open_secret(&row.sealed, &row.secret_binding()).expect("sealed here")
    }

    /// Returns the session key in `row`.
    pub(crate) fn session_key(&self, row: &SessionKeyRecord) -> SecretBytes {
        self.domain_key
            .open_secret(&row.sealed, &SecretBinding::SessionKey(row.id))
            .expect("sealed here")
    }

    fn check(&self) -> Result<(), ResealError> {
        if *self.sealed.borrow() { Err(ResealError::Sealed) } else { Ok(()) }
    }

    pub(crate) fn material(&self, state: &RegionState, key_id: KeyId) -> Vec<SecretBytes> {
        let binding = |material_id| MaterialBinding { account: account(), key_id, material_id };
        state
            .materials_of(key_id)
            .map(|row| {
                self.domain_key
                    .open(&row.sealed, &binding(row.material_id))
                    .expect("sealed here")
                    .encode()
            })
            .collect()
    }
}

impl MaterialResealer for Keeper {
    fn open(
        &self,
        state: &RegionState,
        binding: &MaterialBinding,
    ) -> Result<SecretBytes, ResealError> {
        self.check()?;
        let row =
            state.material(binding.key_id, binding.material_id).ok_or(ResealError::Missing)?;
        let material = self.domain_key.open(&row.sealed, binding);
        material
            .map(|material| material.encode())
            .map_err(|error| ResealError::Refused(error.into()))
    }

    fn seal(
        &self,
        _: &RegionState,
        binding: &MaterialBinding,
        material: &SecretBytes,
    ) -> Result<SealedMaterial, ResealError> {
        self.check()?;
        let material =
            KeyMaterial::decode(material).map_err(|error| ResealError::Refused(error.into()))?;
        self.domain_key.seal(&material, binding).map_err(|error| ResealError::Refused(error.into()))
    }

    fn open_secret(
        &self,
        state: &RegionState,
        reference: &SecretReference,
    ) -> Result<SecretBytes, ResealError> {
        self.check()?;
        let sealed = state.identities().sealed_secret(reference).ok_or(ResealError::Missing)?;
        let opened = self.domain_key.open_secret(sealed, &reference.secret_binding());
        opened.map_err(|error| ResealError::Refused(error.into()))
    }

    fn seal_secret(
        &self,
        _: &RegionState,
        reference: &SecretReference,
        secret: &SecretBytes,
    ) -> Result<SealedSecret, ResealError> {
        self.check()?;
        let sealed = self.domain_key.seal_secret(secret, &reference.secret_binding());
        sealed.map_err(|error| ResealError::Refused(error.into()))
    }
}

/// Returns the command that reserves a replica of `key_id` in `to`.
pub(crate) fn reserve(key_id: KeyId, to: &str) -> Op {
    Op::ReserveReplica(ReserveReplica {
        key_id,
        region: region(to),
        created_at: SystemClock.now(),
        description: "a replica".to_owned(),
        policy: None,
        tags: BTreeMap::new(),
    })
}

/// Responds with the name of the Region and the text of the request.
struct Echo(Region);

impl AskHandler for Echo {
    fn accepts_offer(&self, _: &Region, request: &[u8], _: usize) -> bool {
        request == b"allowed"
    }

    fn answer<'a>(
        &'a self,
        from: &'a Region,
        question: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CannotAnswer>> {
        Box::pin(async move {
            if &question[..] == b"not now" {
                return Err(CannotAnswer);
            }
            Ok(format!("{} to {from}: {}", self.0, String::from_utf8_lossy(&question)).into())
        })
    }
}

/// Cuts connections between pairs of Regions, and delays all frames.
#[derive(Default)]
pub(crate) struct Gate {
    pub(crate) cut: Mutex<Vec<(Region, Region)>>,
    pub(crate) one_way: Mutex<Duration>,
    /// Nothing reaches these nodes, and their callers get no error.
    pub(crate) hanging: Mutex<Vec<NodeName>>,
    pub(crate) dropped: watch::Sender<usize>,
}

impl Gate {
    pub(crate) fn cut_both_ways(&self, a: &str, b: &str) {
        let both = [(region(a), region(b)), (region(b), region(a))];
        self.cut.lock().extend(both);
    }

    pub(crate) fn heal(&self) {
        self.cut.lock().clear();
    }
}

#[async_trait]
impl FaultGate for Gate {
    async fn pass(&self, from: &NodeName, to: &NodeName) -> Result<(), MessageDropped> {
        if self.hanging.lock().contains(to) {
            std::future::pending::<()>().await;
        }
        let one_way = *self.one_way.lock();
        if !one_way.is_zero() {
            tokio::time::sleep(one_way).await;
        }
        let is_cut = |ends: &(Region, Region)| ends.0 == from.region && ends.1 == to.region;
        if self.cut.lock().iter().any(is_cut) {
            self.dropped.send_modify(|dropped| *dropped += 1);
            return Err(MessageDropped);
        }
        Ok(())
    }
}

pub(crate) struct Node {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) view: Arc<NodeView>,
    pub(crate) replicator: Replicator,
    server: PeerServer,
}

pub(crate) struct RegionOfNodes {
    pub(crate) log: Arc<RegionLog>,
    pub(crate) keeper: Arc<Keeper>,
    pub(crate) nodes: Vec<Node>,
}

impl RegionOfNodes {
    /// Makes node number `number` the leader of `term`.
    pub(crate) fn set_leader(&self, number: u64, term: u64) {
        for node in &self.nodes {
            let leadership = Leadership {
                leader: Some(NodeId(number)),
                is_leader: node.name.node == NodeId(number),
                term,
            };
            node.view.leadership.send_replace(leadership);
        }
    }

    pub(crate) fn replicator(&self) -> &Replicator {
        let leader = self.nodes.iter().find(|node| node.view.leadership.borrow().is_leader);
        &leader.expect("one node leads").replicator
    }

    /// Returns the number of sessions that the link to `to` has started.
    pub(crate) fn sessions(&self, to: &str) -> u64 {
        let status = self.replicator().status().into_iter().find(|link| link.peer == region(to));
        status.expect("linked").outgoing.sessions
    }

    /// Creates a multi-Region primary key in this Region and returns its material.
    pub(crate) fn create_key(&self) -> (KeyId, SecretBytes) {
        let (create, material) = self.keeper.new_key();
        let key_id = create.key_id;
        self.log.commit(Op::CreateKey(create)).expect("created");
        (key_id, material)
    }

    /// Reserves a replica of `key_id` in `to`.
    pub(crate) fn reserve(&self, key_id: KeyId, to: &str) {
        self.log.commit(reserve(key_id, to)).expect("reserved");
    }

    /// Waits until the replica of `key_id` can be used here.
    pub(crate) async fn until_enabled(&self, key_id: KeyId) -> Arc<RegionState> {
        let is_enabled = |state: &RegionState| {
            state.key(key_id).is_some_and(|key| key.state == KeyState::Enabled)
        };
        self.log.until("an enabled key", is_enabled).await
    }

    /// Waits until the outbox for `peer` is empty.
    pub(crate) async fn until_delivered(&self, peer: &str) {
        let peer = region(peer);
        self.log.until("an empty outbox", |state| state.outbox_for(&peer).next().is_none()).await;
    }
}

/// A whole cluster; the first node of each Region leads.
pub(crate) struct Cluster {
    pub(crate) ca: ClusterCa,
    pub(crate) gate: Arc<Gate>,
    pub(crate) regions: BTreeMap<Region, RegionOfNodes>,
}

pub(crate) struct Plan {
    pub(crate) regions: Vec<(&'static str, u64)>,
    pub(crate) timing: LinkTiming,
    /// Nodes of Region `.0` use the address `.2` to reach Region `.1`.
    pub(crate) detours: Vec<(Region, Region, PeerAddress)>,
    pub(crate) ca: ClusterCa,
}

impl Plan {
    pub(crate) fn of(regions: &[(&'static str, u64)]) -> Self {
        let timing = LinkTiming {
            heartbeat: Duration::from_millis(100),
            silence_max: Duration::from_secs(2),
            backoff_min: Duration::from_millis(5),
            backoff_max: Duration::from_millis(100),
            ..LinkTiming::default()
        };
        let ca = ClusterCa::generate().expect("random");
        Self { regions: regions.to_vec(), timing, detours: Vec::new(), ca }
    }

    pub(crate) async fn start(self) -> Cluster {
        let gate = Arc::new(Gate::default());
        let mut bound: BTreeMap<Region, Vec<(NodeName, PeerListener, PeerTls)>> = BTreeMap::new();
        let mut addresses: BTreeMap<Region, Vec<PeerAddress>> = BTreeMap::new();
        for (name, nodes) in &self.regions {
            for number in 1..=*nodes {
                let name = NodeName { region: region(name), node: NodeId(number) };
                let tls = node_tls(&self.ca, &name);
                let listener =
                    PeerListener::bind(loopback(), tls.clone()).await.expect("a free port");
                let address = listener.local_addr().expect("bound").to_string();
                addresses
                    .entry(name.region.clone())
                    .or_default()
                    .push(PeerAddress { node: name.node, address });
                bound.entry(name.region.clone()).or_default().push((name, listener, tls));
            }
        }
        let mut regions = BTreeMap::new();
        for (region, nodes) in bound {
            let mut peers = addresses.clone();
            for (_, to, address) in self.detours.iter().filter(|(from, ..)| *from == region) {
                peers.insert(to.clone(), vec![address.clone()]);
            }
            let region_of_nodes = start_region(&self, &gate, &region, nodes, &peers);
            region_of_nodes.set_leader(1, 1);
            regions.insert(region, region_of_nodes);
        }
        Cluster { ca: self.ca, gate, regions }
    }
}

pub(crate) fn loopback() -> SocketAddr {
    "127.0.0.1:0".parse().expect("valid")
}

pub(crate) fn node_tls(ca: &ClusterCa, name: &NodeName) -> PeerTls {
    let certified = ca.issue_node(name, &[], &[]).expect("valid names");
    PeerTls::new(&ca.pem().cert_pem, &certified).expect("its own certificate")
}

fn start_region(
    plan: &Plan,
    gate: &Arc<Gate>,
    region: &Region,
    nodes: Vec<(NodeName, PeerListener, PeerTls)>,
    peers: &BTreeMap<Region, Vec<PeerAddress>>,
) -> RegionOfNodes {
    let log = RegionLog::new(region);
    let keeper = Arc::new(Keeper::new());
    let identity = plan.identity_of(region);
    let nodes = nodes
        .into_iter()
        .map(|(name, listener, tls)| {
            let view =
                Arc::new(NodeView { log: Arc::clone(&log), leadership: watch::Sender::default() });
            let replicator =
                plan.replicator(tls, &identity, peers, gate, Arc::clone(&view) as _, &keeper);
            let address = listener.local_addr().expect("bound");
            let server = listener.serve(Routes::new(replicator.link_service()));
            Node { name, address, view, replicator, server }
        })
        .collect();
    RegionOfNodes { log, keeper, nodes }
}

impl Plan {
    pub(crate) fn identity_of(&self, region: &Region) -> RegionIdentity {
        let identity = self.ca.issue_region(region).expect("valid");
        RegionIdentity::from_pem(&identity.cert_pem, &identity.key_pem).expect("a P-256 key")
    }

    /// Starts the links of the node that `tls` certifies.
    pub(crate) fn replicator(
        &self,
        tls: PeerTls,
        identity: &RegionIdentity,
        peers: &BTreeMap<Region, Vec<PeerAddress>>,
        gate: &Arc<Gate>,
        local: Arc<dyn LocalRegion>,
        keeper: &Arc<Keeper>,
    ) -> Replicator {
        let handler = Arc::new(Echo(tls.name().region.clone()));
        let config = ReplicatorConfig {
            cluster_id: "test".to_owned(),
            peers: peers.clone(),
            tls,
            identity: Some(identity.clone()),
            authority: Authority(self.ca.pem().cert_pem.clone()),
            gate: Arc::clone(gate) as _,
            clock: Arc::new(SystemClock),
            metrics: LinkMetrics::unregistered(),
            timing: self.timing,
            jitter_seed: 1,
        };
        Replicator::start(config, local, Arc::clone(keeper) as _, handler).expect("valid addresses")
    }
}

impl Cluster {
    pub(crate) fn region(&self, name: &str) -> &RegionOfNodes {
        &self.regions[&region(name)]
    }

    pub(crate) async fn shutdown(self) {
        for node in self.regions.into_values().flat_map(|region| region.nodes) {
            node.replicator.shutdown().await;
            node.server.shutdown().await;
        }
    }
}
