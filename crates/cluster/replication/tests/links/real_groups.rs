//! Links between Regions with real Raft groups on disk: all acknowledged changes arrive, even if
//! leaders fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_consensus::{Group, GroupConfig, NodeFacts, PeerListener, PeerServer, Timing};
use meridian_crypto::SecretBytes;
use meridian_model::{Clock as _, KeyId, KeyState, NodeId, NodeName, Partition, Region};
use meridian_pki::tls::{ClusterCa, PeerTls};
use meridian_replication::{PeerAddress, Replicator};
use meridian_state::{Command, Op, Outcome};
use meridian_storage::NodeStorage;
use tempfile::TempDir;
use tonic::service::Routes;

use crate::regions::{Gate, Keeper, Plan, SystemClock, WAIT_MAX, loopback, node_tls, region};

const EAST: &str = "us-east-1";
const WEST: &str = "us-west-2";
const NODES: u64 = 3;

struct Node {
    group: Group,
    replicator: Replicator,
    server: PeerServer,
}

struct RealRegion {
    keeper: Arc<Keeper>,
    nodes: BTreeMap<NodeId, Node>,
}

struct RealCluster {
    _folder: TempDir,
    gate: Arc<Gate>,
    regions: BTreeMap<Region, RealRegion>,
}

type Bound = BTreeMap<Region, BTreeMap<NodeId, (PeerListener, PeerTls, String)>>;

async fn bind(ca: &ClusterCa) -> Bound {
    let mut bound = Bound::new();
    for region in [EAST, WEST].map(region) {
        for node in (1..=NODES).map(NodeId) {
            let tls = node_tls(ca, &NodeName { region: region.clone(), node });
            let listener = PeerListener::bind(loopback(), tls.clone()).await.expect("a free port");
            let address = listener.local_addr().expect("bound").to_string();
            bound.entry(region.clone()).or_default().insert(node, (listener, tls, address));
        }
    }
    bound
}

impl RealCluster {
    async fn start() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let plan = Plan::of(&[]);
        let gate = Arc::new(Gate::default());
        let bound = bind(&plan.ca).await;
        let peers: BTreeMap<Region, Vec<PeerAddress>> = bound
            .iter()
            .map(|(region, nodes)| {
                let address = |(node, (_, _, address)): (&NodeId, &(_, _, String))| PeerAddress {
                    node: *node,
                    address: address.clone(),
                };
                (region.clone(), nodes.iter().map(address).collect())
            })
            .collect();
        let mut regions = BTreeMap::new();
        for (region, nodes) in bound {
            let keeper = Arc::new(Keeper::new());
            let identity = plan.identity_of(&region);
            let members: BTreeMap<NodeId, String> =
                nodes.iter().map(|(node, (_, _, address))| (*node, address.clone())).collect();
            let mut started = BTreeMap::new();
            for (node, (listener, tls, _)) in nodes {
                let data = folder.path().join(format!("{region}-{node}"));
                let own = region.clone();
                let storage = tokio::task::spawn_blocking(move || {
                    NodeStorage::open(&data, &own, Partition::Aws)
                });
                let storage = storage.await.expect("no panic").expect("a new folder");
                let config = GroupConfig {
                    members: members.clone(),
                    timing: Timing::default(),
                    transport: Arc::new(tls.clone()),
                    clock: Arc::new(SystemClock),
                    facts: NodeFacts::default(),
                    faults: Arc::new(meridian_system::fault_gate::NoFaults),
                };
                let group = Group::start(config, storage).await.expect("started");
                let local = Arc::new(group.clone());
                let replicator = plan.replicator(tls, &identity, &peers, &gate, local, &keeper);
                let routes = Routes::new(group.service()).add_service(replicator.link_service());
                started.insert(node, Node { group, replicator, server: listener.serve(routes) });
            }
            regions.insert(region, RealRegion { keeper, nodes: started });
        }
        Self { _folder: folder, gate, regions }
    }

    async fn shutdown(self) {
        for node in self.regions.into_values().flat_map(|region| region.nodes.into_values()) {
            node.replicator.shutdown().await;
            node.group.shutdown().await;
            node.server.shutdown().await;
        }
    }
}

impl RealRegion {
    async fn leader(&self) -> NodeId {
        let mut watches: Vec<_> =
            self.nodes.iter().map(|(node, of)| (*node, of.group.leadership())).collect();
        let any_leader = async {
            loop {
                if let Some((node, _)) = watches.iter().find(|(_, watch)| watch.borrow().is_leader)
                {
                    return *node;
                }
                let changes = watches.iter_mut().map(|(_, watch)| Box::pin(watch.changed()));
                futures::future::select_all(changes).await.0.expect("the group runs");
            }
        };
        tokio::time::timeout(WAIT_MAX, any_leader).await.expect("a leader in time")
    }

    async fn propose(&self, op: Op) -> Outcome {
        let command = Command { at: SystemClock.now(), op };
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let leader = self.leader().await;
            match self.nodes[&leader].group.propose(&command).await {
                Ok(committed) => return committed.outcome,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    /// Creates a key and reserves its replica in `to`.
    async fn create_and_reserve(&self, to: &str) -> (KeyId, SecretBytes) {
        let (create, material) = self.keeper.new_key();
        let key_id = create.key_id;
        // If a command is repeated after a change of the leader, it may have been applied before.
        let _ = self.propose(Op::CreateKey(create)).await;
        let _ = self.propose(crate::regions::reserve(key_id, to)).await;
        (key_id, material)
    }

    /// Waits until every node of the Region can use `key_id`.
    async fn until_enabled(&self, key_id: KeyId, material: &SecretBytes) {
        for node in self.nodes.values() {
            until_enabled_on(node, key_id).await;
            assert_eq!(
                self.keeper.material(&node.group.state(), key_id)[0].expose(),
                material.expose()
            );
        }
    }

    /// Waits until all nodes of the Region have the same keys and materials. Some nodes apply
    /// commands later than others.
    async fn until_nodes_agree(&self) {
        let mut applied: Vec<_> = self.nodes.values().map(|node| node.group.applied()).collect();
        let image = |node: &Node| -> Vec<_> {
            node.group.state().rows().filter(|(key, _)| key[0] == 2 || key[0] == 3).collect()
        };
        let alike = async {
            loop {
                for watch in &mut applied {
                    watch.mark_unchanged();
                }
                let images: Vec<_> = self.nodes.values().map(image).collect();
                if images.windows(2).all(|pair| pair[0] == pair[1]) {
                    return;
                }
                let changes = applied.iter_mut().map(|watch| Box::pin(watch.changed()));
                futures::future::select_all(changes).await.0.expect("the group runs");
            }
        };
        tokio::time::timeout(WAIT_MAX, alike)
            .await
            .expect("keys and materials are equal on every node");
    }

    async fn kill_leader(&mut self) {
        let leader = self.leader().await;
        let node = self.nodes.remove(&leader).expect("it leads");
        node.group.stop_like_crash().await;
        node.replicator.shutdown().await;
        node.server.shutdown().await;
    }
}

async fn until_enabled_on(node: &Node, key_id: KeyId) {
    let mut applied = node.group.applied();
    let is_enabled =
        || node.group.state().key(key_id).is_some_and(|key| key.state == KeyState::Enabled);
    let waiting = applied.wait_for(|_| is_enabled());
    tokio::time::timeout(WAIT_MAX, waiting)
        .await
        .expect("enabled in time")
        .expect("the group runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_arrive_whichever_leader_dies() {
    let mut cluster = RealCluster::start().await;
    let mut expected = Vec::new();
    for round in 0..3 {
        for _ in 0..10 {
            expected.push(cluster.regions[&region(EAST)].create_and_reserve(WEST).await);
        }
        let victim = [None, Some(WEST), Some(EAST)][round];
        if let Some(victim) = victim {
            cluster.regions.get_mut(&region(victim)).expect("exists").kill_leader().await;
        }
    }
    for (key_id, material) in &expected {
        cluster.regions[&region(WEST)].until_enabled(*key_id, material).await;
    }
    cluster.regions[&region(WEST)].until_nodes_agree().await;
    cluster.shutdown().await;
}

/// Prints latency and throughput. They depend on the machine, so only the order of magnitude is
/// checked.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_usable_soon_after_its_request() {
    let cluster = RealCluster::start().await;
    let east = &cluster.regions[&region(EAST)];
    let west = &cluster.regions[&region(WEST)];
    let (first, material) = east.create_and_reserve(WEST).await;
    west.until_enabled(first, &material).await;
    for one_way in [0, 50].map(Duration::from_millis) {
        *cluster.gate.one_way.lock() = one_way;
        let mut at_leader = Vec::new();
        let mut everywhere = Vec::new();
        for _ in 0..20 {
            let (create, material) = east.keeper.new_key();
            let key_id = create.key_id;
            east.propose(Op::CreateKey(create)).await.expect("created");
            east.propose(crate::regions::reserve(key_id, WEST)).await.expect("reserved");
            let answered = Instant::now();
            until_enabled_on(&west.nodes[&west.leader().await], key_id).await;
            at_leader.push(answered.elapsed());
            west.until_enabled(key_id, &material).await;
            everywhere.push(answered.elapsed());
        }
        at_leader.sort_unstable();
        everywhere.sort_unstable();
        let median = at_leader[10];
        let of_all = everywhere[10];
        println!(
            "usable after the response, one-way delay {one_way:?}: leader p50 {median:?}, \
             all nodes p50 {of_all:?}"
        );
        assert!(median < one_way * 6 + Duration::from_secs(1), "{at_leader:?}");
    }
    *cluster.gate.one_way.lock() = Duration::ZERO;
    let keys: Vec<_> = (0..200).map(|_| east.keeper.new_key()).collect();
    let start = Instant::now();
    let made = keys.iter().map(|(create, _)| async {
        east.propose(Op::CreateKey(create.clone())).await.expect("created");
        east.propose(crate::regions::reserve(create.key_id, WEST)).await.expect("reserved");
    });
    futures::future::join_all(made).await;
    for (create, _) in &keys {
        until_enabled_on(&west.nodes[&west.leader().await], create.key_id).await;
    }
    let sessions = east.nodes[&east.leader().await].replicator.status()[0].outgoing.sessions;
    println!(
        "{:.0} replicas per second in {sessions} session",
        200.0 / start.elapsed().as_secs_f64()
    );
    cluster.shutdown().await;
}
