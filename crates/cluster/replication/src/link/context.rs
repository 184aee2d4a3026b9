//! Context of all links of one node: its name, its own Region, clock, fault gate, metrics and
//! credentials.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use meridian_model::{Clock, NodeId, NodeName, Region};
use meridian_pki::tls::PeerTls;
use meridian_pki::{Authority, Notary, RegionIdentity};
use meridian_state::Op;
use meridian_state::records::groups::GroupChange;
use meridian_system::fault_gate::FaultGate;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::envelope::Route;
use crate::link::config::{LinkTiming, ReplicatorConfig};
use crate::link::dialer::{PeerAddress, PeerNodes, with_learned};
use crate::link::fencing::SessionFence;
use crate::link::log::LinkLog;
use crate::link::metrics::{DirectionMetrics, LinkLabels, LinkMetrics};
use crate::link::offers::Offers;
use crate::link::status::LinkStatusWatch;
use crate::local::{AskHandler, LocalRegion, MaterialResealer};
use crate::wire::Reason;

pub(crate) struct LinkContext {
    pub(crate) name: NodeName,
    pub(crate) cluster_id: String,
    pub(crate) tls: PeerTls,
    pub(crate) gate: Arc<dyn FaultGate>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: LinkMetrics,
    pub(crate) timing: LinkTiming,
    pub(crate) jitter_seed: u64,
    pub(crate) local: Arc<dyn LocalRegion>,
    pub(crate) resealer: Arc<dyn MaterialResealer>,
    pub(crate) ask_handler: Arc<dyn AskHandler>,
    credentials: RwLock<Credentials>,
    links: RwLock<BTreeMap<Region, Arc<Link>>>,
    /// The groups that are only witnesses. They are called, and have no link.
    witnesses: RwLock<BTreeMap<Region, Arc<WitnessNodes>>>,
    pub(crate) stop: CancellationToken,
}

/// The nodes of a witness.
pub(crate) struct WitnessNodes {
    pub(crate) nodes: PeerNodes,
    pub(crate) leader_hint: LeaderHint,
}

/// The last known leader of another group.
#[derive(Default)]
pub(crate) struct LeaderHint(Mutex<Option<NodeId>>);

impl LeaderHint {
    pub(crate) fn get(&self) -> Option<NodeId> {
        *self.0.lock().expect("nothing panics while it holds the lock")
    }

    pub(crate) fn set(&self, leader: Option<NodeId>) {
        *self.0.lock().expect("nothing panics while it holds the lock") = leader;
    }
}

/// Credentials for new sessions. A session keeps the credentials that it started with.
#[derive(Clone)]
pub(crate) struct Credentials {
    /// The identity of this Region; `None` while its key is sealed.
    pub(crate) identity: Option<RegionIdentity>,
    /// Checks the identities of other Regions.
    pub(crate) authority: Authority,
}

/// The links with one other Region, in both directions.
pub(crate) struct Link {
    pub(crate) peer: Region,
    pub(crate) status_watch: LinkStatusWatch,
    pub(crate) outgoing: DirectionMetrics,
    pub(crate) incoming: DirectionMetrics,
    pub(crate) log: LinkLog,
    /// The active session from that Region.
    pub(crate) active_session: SessionFence,
    pub(crate) leader_hint: LeaderHint,
    /// The last node of that Region that has called as its new leader; 0 before that.
    pub(crate) new_leader: watch::Sender<NodeId>,
    pub(crate) offers: Arc<Offers>,
    nodes: Mutex<KnownNodes>,
    /// Ends the pause before the next attempt to connect.
    pub(crate) wakeup: Notify,
    /// Cancelled when the node stops or the other Region is removed.
    pub(crate) stop: CancellationToken,
    /// All tasks of this link.
    pub(crate) tasks: TaskTracker,
}

/// The addresses of the nodes of another Region.
struct KnownNodes {
    configured: Vec<PeerAddress>,
    /// From the last introduction. Its group may be one that waits for its admission.
    announced: Option<BTreeMap<u64, String>>,
    connected: Option<Arc<PeerNodes>>,
}

impl Link {
    pub(crate) fn new(
        metrics: &LinkMetrics,
        name: &NodeName,
        peer: &Region,
        nodes: PeerNodes,
        stop: CancellationToken,
    ) -> Self {
        let labels = |from: &Region, to: &Region| LinkLabels {
            node: name.node.0,
            from: from.to_string(),
            to: to.to_string(),
        };
        Self {
            peer: peer.clone(),
            status_watch: LinkStatusWatch::new(),
            outgoing: DirectionMetrics::new(metrics, labels(&name.region, peer)),
            incoming: DirectionMetrics::new(metrics, labels(peer, &name.region)),
            log: LinkLog::default(),
            active_session: SessionFence::default(),
            leader_hint: LeaderHint::default(),
            new_leader: watch::Sender::new(NodeId(0)),
            offers: Arc::default(),
            nodes: Mutex::new(KnownNodes {
                configured: nodes.addresses().to_vec(),
                announced: None,
                connected: Some(Arc::new(nodes)),
            }),
            wakeup: Notify::new(),
            stop,
            tasks: TaskTracker::new(),
        }
    }

    /// Sets the configured addresses for new sessions and requests.
    pub(crate) fn set_configured(&self, addresses: &[PeerAddress]) {
        self.known_nodes().configured = addresses.to_vec();
    }

    pub(crate) fn set_announced_members(&self, members: &BTreeMap<u64, String>) {
        self.known_nodes().announced = Some(members.clone());
    }

    /// Makes new sessions and requests use new connections. Running sessions keep theirs.
    pub(crate) fn forget_connections(&self) {
        self.known_nodes().connected = None;
    }

    fn known_nodes(&self) -> MutexGuard<'_, KnownNodes> {
        self.nodes.lock().expect("nothing panics while it holds the lock")
    }

    /// Stops all tasks of this link and waits until they have ended.
    pub(crate) async fn end(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Counts a refusal of something that the other Region has sent.
    pub(crate) fn count_refusal(&self, reason: Reason) {
        let label = reason.label();
        self.incoming.refused(label);
        let status = &self.status_watch.incoming;
        status.send_modify(|status| *status.refused.entry(label).or_default() += 1);
    }
}

impl LinkContext {
    /// Creates the context of a node from `config`, without links.
    pub(crate) fn new(
        config: ReplicatorConfig,
        local: Arc<dyn LocalRegion>,
        keeper: Arc<dyn MaterialResealer>,
        ask_handler: Arc<dyn AskHandler>,
    ) -> Self {
        let credentials = Credentials { identity: config.identity, authority: config.authority };
        Self {
            name: config.tls.name().clone(),
            cluster_id: config.cluster_id,
            tls: config.tls,
            gate: config.gate,
            clock: config.clock,
            metrics: config.metrics,
            timing: config.timing,
            jitter_seed: config.jitter_seed,
            local,
            resealer: keeper,
            ask_handler,
            credentials: RwLock::new(credentials),
            links: RwLock::default(),
            witnesses: RwLock::default(),
            stop: CancellationToken::new(),
        }
    }

    pub(crate) fn link(&self, peer: &Region) -> Option<Arc<Link>> {
        self.links.read().expect("nothing panics while it holds the lock").get(peer).cloned()
    }

    /// Returns the nodes of the other Region of `link`: the configured ones, and those that it has
    /// reported.
    pub(crate) fn nodes_of(&self, link: &Link) -> Arc<PeerNodes> {
        let state = self.local.state();
        let mut known = link.known_nodes();
        let mut learned = state.peer_members(&link.peer).cloned().unwrap_or_default();
        if let Some(announced) = &known.announced {
            learned.extend(state.peer_members_after(&link.peer, announced));
        }
        // This node's file may be older than that Region. The addresses that the Region reports
        // are those of its own network, which may not be reachable from here.
        let stored = state.peer_addresses(&link.peer).filter(|_| known.configured.is_empty());
        let mut configured = known.configured.clone();
        for (node, address) in stored.into_iter().flatten() {
            configured.push(PeerAddress { node: NodeId(*node), address: address.clone() });
        }
        let addresses = with_learned(&configured, &learned);
        known.connected.take_if(|nodes| nodes.addresses() != addresses);
        let connect = || {
            let nodes = PeerNodes::new(&self.tls, &link.peer, &addresses);
            Arc::new(nodes.expect("only the name of a Region can be invalid, and it was accepted"))
        };
        Arc::clone(known.connected.get_or_insert_with(connect))
    }

    /// Returns the command that stores the configured addresses of a working link, if they are new.
    pub(crate) fn new_addresses(&self, link: &Link) -> Option<Op> {
        let state = self.local.state();
        let mut configured = BTreeMap::new();
        for PeerAddress { node, address } in &link.known_nodes().configured {
            configured.insert(node.0, address.clone());
        }
        let is_working = link.status_watch.outgoing.borrow().connected && !configured.is_empty();
        let is_new = state.peer_addresses(&link.peer) != Some(&configured);
        let change = GroupChange::KeepAddresses(link.peer.clone(), configured);
        let may_store = change.format() <= state.format() && state.is_region(&link.peer);
        (is_working && is_new && may_store).then(|| change.into())
    }

    /// Returns the current links, ordered by the name of the Region.
    pub(crate) fn links(&self) -> BTreeMap<Region, Arc<Link>> {
        self.links.read().expect("nothing panics while it holds the lock").clone()
    }

    pub(crate) fn set_links(&self, links: BTreeMap<Region, Arc<Link>>) {
        *self.links.write().expect("nothing panics while it holds the lock") = links;
    }

    pub(crate) fn witnesses(&self) -> BTreeMap<Region, Arc<WitnessNodes>> {
        self.witnesses.read().expect("nothing panics while it holds the lock").clone()
    }

    pub(crate) fn set_witnesses(&self, witnesses: BTreeMap<Region, Arc<WitnessNodes>>) {
        *self.witnesses.write().expect("nothing panics while it holds the lock") = witnesses;
    }

    pub(crate) fn notary(&self) -> Notary {
        let Credentials { identity, authority } = self.credentials();
        Notary { cluster_id: self.cluster_id.clone(), authority, identity }
    }

    /// Returns the credentials for a new session.
    pub(crate) fn credentials(&self) -> Credentials {
        self.credentials.read().expect("nothing panics while it holds the lock").clone()
    }

    pub(crate) fn set_credentials(&self, credentials: Credentials) {
        *self.credentials.write().expect("nothing panics while it holds the lock") = credentials;
    }

    pub(crate) fn region(&self) -> &Region {
        &self.name.region
    }

    pub(crate) fn route_to(&self, peer: &Region) -> Route {
        Route { cluster_id: self.cluster_id.clone(), from: self.region().clone(), to: peer.clone() }
    }

    pub(crate) fn route_from(&self, peer: &Region) -> Route {
        Route { cluster_id: self.cluster_id.clone(), from: peer.clone(), to: self.region().clone() }
    }

    /// Returns the Raft leader of this Region, if this node knows it. It is sent to other Regions
    /// as a hint.
    pub(crate) fn known_leader(&self) -> Option<NodeId> {
        self.local.leadership().borrow().leader
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.local.leadership().borrow().is_leader
    }
}
