//! A node's membership in the Raft group of its Region: proposals, linearizable reads, forwarding
//! and leadership.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian_model::Clock;
use meridian_state::{Command, Outcome, RegionState};
use meridian_storage::raft_types::Proposal;
use meridian_storage::{NodeStorage, StateReader, StorageHandle};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, RaftError};
use openraft::{Instant as _, Raft};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::acknowledgements::AcknowledgedEntries;
use crate::barrier::{Barrier, Unavailable};
use crate::core::{Core, Engine};
use crate::discovery::{self, Discovery};
use crate::divergence::Divergence;
use crate::faults::FaultGate;
use crate::forward::{ForwardError, ForwardHandler};
use crate::forwarder::Forwarder;
use crate::freshness::Freshness;
use crate::incarnation::OwnIncarnation;
use crate::names::{NodeId, NodeName};
use crate::network::Network;
use crate::peers::Peers;
use crate::proto::raft_server::RaftServer;
use crate::raft_service::RaftService;
use crate::region_clock::RegionClock;
use crate::reports::{NodeFacts, NodeReport, Reports};
use crate::timing::Timing;
use crate::tls::PeerTls;
use crate::uptime::Suspensions;
use crate::{bootstrap, check_quorum, leader_tasks};

/// The longest command that may be proposed, in bytes.
pub const COMMAND_MAX: usize = 4 * 1024 * 1024;

/// Pause before a read barrier tries again after a failure, unless leadership changes sooner.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Configuration of a group on one node.
pub struct GroupConfig {
    /// `host:port` of the peer listener of every member, this node included. The same on all
    /// members.
    pub members: BTreeMap<NodeId, String>,
    /// Time limits.
    pub timing: Timing,
    /// The name of this node, its certificate, and the authorities that it trusts.
    pub tls: PeerTls,
    /// The clock of this machine.
    pub clock: Arc<dyn Clock>,
    /// The initial facts that the node reports about itself; see [`Group::change_facts`].
    pub facts: NodeFacts,
    /// Drops or delays messages between nodes in tests; otherwise [`crate::NoFaults`].
    pub faults: Arc<dyn FaultGate>,
}

/// A reason why a group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The time limits contradict each other.
    #[error("the time limits of the group are not usable")]
    Timing(#[source] openraft::ConfigError),
    /// This node is not among the members.
    #[error("node {0} is not among the configured members")]
    NotAMember(NodeId),
    /// The engine refused the stored data.
    #[error("the stored log and state are inconsistent")]
    Engine(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// A proposal that was committed and applied on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The index of its log entry. Its effect is visible on nodes that have applied this index.
    pub log_index: u64,
    /// The result of applying it.
    pub outcome: Outcome,
}

/// A reason why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead, or leads without a quorum; nothing was written.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The command is too long; nothing was written.
    #[error("a command of {bytes} bytes is longer than {COMMAND_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The disks of too many nodes are full; nothing was written.
    #[error("the disks of the Region's nodes are full")]
    NoSpace,
    /// The command may or may not take effect: leadership was lost, or the time limit was exceeded.
    #[error("it is not known whether the command takes effect")]
    Unknown,
    /// The group has stopped on this node. The command may still take effect.
    #[error("the group has stopped on this node")]
    Stopped,
}

/// The current leader, according to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// True if this node is the leader.
    pub is_leader: bool,
    /// The current term of this node.
    pub term: u64,
}

/// A reason why leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This node does not lead.
    #[error("this node does not lead")]
    NotLeader,
    /// No other voter can become the leader.
    #[error("there is no other voter to take over")]
    NoSuccessor,
    /// The group has no such member.
    #[error("there is no node {0}")]
    NotAMember(NodeId),
    /// The requested successor cannot serve as a leader.
    #[error("node {0} cannot lead: {1}")]
    Unfit(NodeId, &'static str),
    /// The successor did not become the leader in time.
    #[error("the successor did not take over in time")]
    Timeout,
}

/// The status of the group on one node, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The node.
    pub name: NodeName,
    /// The current leader and term.
    pub leadership: Leadership,
    /// The last entry in the log.
    pub last_log_index: u64,
    /// The last entry that this node knows to be committed.
    pub committed_index: u64,
    /// The last applied entry.
    pub applied_index: u64,
    /// The last entry in the newest snapshot.
    pub snapshot_index: u64,
    /// True if the node must catch up before it votes.
    pub is_newcomer: bool,
    /// True if a majority has recently confirmed the leader.
    pub has_quorum: bool,
    /// The members of the group.
    pub members: Vec<MemberStatus>,
}

/// The status of one member, according to the node that reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member.
    pub node: NodeId,
    /// Its address when it was added.
    pub address: String,
    /// True if it votes.
    pub is_voter: bool,
    /// The last entry that is on its disk. Known only to the leader.
    pub matched_index: Option<u64>,
    /// Time since its last response to the leader. Zero for the reporting node itself; `None` if
    /// there was no response, or if the reporting node does not lead.
    pub last_contact: Option<Duration>,
    /// Difference of its clock from the time of the Region, in milliseconds. Negative if the clock
    /// is behind.
    pub clock_ahead_ms: Option<i64>,
    /// Its report about itself. Nodes of the first version send none.
    pub report: Option<NodeReport>,
}

/// A handle to the group on one node. Clones are cheap and share it.
#[derive(Clone)]
pub struct Group(Arc<Inner>);

struct Inner {
    core: Arc<Core>,
    engine: Engine,
    barrier: Arc<Barrier>,
    forwarder: Forwarder,
    forward: Arc<RwLock<Option<Arc<dyn ForwardHandler>>>>,
    leadership: watch::Receiver<Leadership>,
    stop: CancellationToken,
    tasks: OnceLock<Vec<JoinHandle<()>>>,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("name", &self.0.core.name).finish_non_exhaustive()
    }
}

impl Group {
    /// Starts the group on this node. Serve [`Group::service`] on the peer listener immediately
    /// afterwards, because the nodes need it to form the group and to vote.
    ///
    /// # Errors
    /// [`StartError`]; the storage is then closed.
    #[must_use = "nothing starts before it is awaited"]
    pub fn start(
        config: GroupConfig,
        storage: NodeStorage,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // Boxed here, so that crates which start a group do not compile the generic code of
        // openraft again.
        Self::start_engine(config, storage).boxed()
    }

    async fn start_engine(config: GroupConfig, storage: NodeStorage) -> Result<Self, StartError> {
        let NodeStorage { log, machine, handle } = storage;
        let name = config.tls.name().clone();
        if !config.members.contains_key(&name.node) {
            return Err(StartError::NotAMember(name.node));
        }
        let engine_config =
            config.timing.engine(name.region.as_str()).map_err(StartError::Timing)?;
        let core = Arc::new(Core {
            members: config.members.clone(),
            timing: config.timing,
            peers: Peers::new(
                config.tls,
                config.faults,
                config.members,
                OwnIncarnation(Some(handle.reader().clone())),
            ),
            discovery: Discovery::default(),
            freshness: Freshness::new(new_run()),
            clock: RegionClock::new(config.clock),
            reports: Reports::new(config.facts),
            memory: AcknowledgedEntries::default(),
            divergence: Divergence::default(),
            suspensions: Suspensions::new(),
            correcting: tokio::sync::Mutex::default(),
            storage: handle,
            is_silent: AtomicBool::new(false),
            engine: OnceLock::new(),
            name,
        });
        let network = Network(Arc::clone(&core));
        let engine = Raft::build(core.name.node.0, Arc::new(engine_config), network, log, machine)
            .await
            .map_err(|error| StartError::Engine(Box::new(error)))?;
        engine.runtime_config().elect(core.may_be_candidate());
        core.engine.set(engine.clone()).unwrap_or_else(|_| unreachable!("only this line sets it"));
        engine.run();
        Ok(Self::spawn(core, engine))
    }

    fn spawn(core: Arc<Core>, engine: Engine) -> Self {
        let stop = CancellationToken::new();
        let (sender, leadership) = watch::channel(Leadership::default());
        let tasks = vec![
            tokio::spawn(watch_leadership(engine.clone(), sender)),
            tokio::spawn(discovery::run(Arc::clone(&core))),
            tokio::spawn(bootstrap::run(Arc::clone(&core), engine.clone(), stop.clone())),
            tokio::spawn(check_quorum::run(Arc::clone(&core), engine.clone(), stop.clone())),
            tokio::spawn(write_due_snapshots(Arc::clone(&core), engine.clone())),
        ];
        let group = Self(Arc::new(Inner {
            barrier: Arc::new(Barrier::start(&core)),
            forwarder: Forwarder::start(Arc::clone(&core), leadership.clone()),
            forward: Arc::default(),
            leadership,
            stop,
            tasks: OnceLock::from(tasks),
            engine,
            core,
        }));
        tokio::spawn(leader_tasks::run(group.clone()));
        group
    }

    /// Returns the service to add to the peer listener.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        let service = RaftService {
            core: Arc::clone(&self.0.core),
            barrier: Arc::clone(&self.0.barrier),
            forward: Arc::clone(&self.0.forward),
        };
        service.into_server()
    }

    /// Returns the name of this node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.0.core.name
    }

    /// Proposes a command and waits until it is committed and applied on this node. Concurrent
    /// proposals share fsyncs and messages.
    ///
    /// Cannot be cancelled: if the future is dropped, the command may still take effect.
    ///
    /// # Errors
    /// [`ProposeError`]; after `NotLeader`, `TooLong` and `NoSpace` the command never takes effect.
    pub async fn propose(&self, command: &Command) -> Result<Committed, ProposeError> {
        let proposed =
            tokio::time::timeout(self.0.core.timing.propose, self.propose_dated(command)).await;
        proposed.map_err(|_| ProposeError::Unknown)?
    }

    async fn propose_dated(&self, command: &Command) -> Result<Committed, ProposeError> {
        self.wait_until_established().await?;
        self.correct_clock().await?;
        let bytes = self.with_valid_time(command).encode();
        if bytes.len() > COMMAND_MAX {
            return Err(ProposeError::TooLong { bytes: bytes.len() });
        }
        if self.is_established_leader() && !self.0.core.has_space() {
            return Err(ProposeError::NoSpace);
        }
        self.write(Proposal(bytes.into())).await
    }

    pub(crate) async fn write(&self, proposal: Proposal) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + self.0.core.timing.election_max;
        loop {
            match self.0.engine.client_write(proposal.clone()).await {
                Ok(written) => {
                    let outcome = written.data.0.expect("every command has an outcome");
                    return Ok(Committed { log_index: written.log_id.index, outcome });
                }
                // The lease of this leader has expired, and it wrote nothing. A quorum may confirm
                // it soon, especially right after its election.
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))
                    if to.reason == ForwardReason::LeaseExpired && Instant::now() < deadline =>
                {
                    tokio::time::sleep(self.0.core.timing.heartbeat / 8).await;
                }
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                    return Err(ProposeError::NotLeader { leader: to.leader_id.map(NodeId) });
                }
                Err(RaftError::APIError(_)) => return Err(ProposeError::Unknown),
                Err(RaftError::Fatal(_)) => return Err(ProposeError::Stopped),
            }
        }
    }

    /// Returns the newest state applied on this node. Never waits.
    #[must_use]
    pub fn state(&self) -> Arc<RegionState> {
        self.reader().state()
    }

    /// Returns a receiver for the index of the last entry applied on this node.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.reader().applied()
    }

    /// Waits until this node has applied `index`.
    ///
    /// # Errors
    /// [`Unavailable::Timeout`] or [`Unavailable::Stopped`].
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<(), Unavailable> {
        let mut applied = self.applied();
        let reached = tokio::select! {
            reached = tokio::time::timeout_at(
                deadline,
                applied.wait_for(|applied| *applied >= index),
            ) => reached,
            () = self.0.stop.cancelled() => return Err(Unavailable::Stopped),
        };
        match reached {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::Stopped),
            Err(_) => Err(Unavailable::Timeout),
        }
    }

    /// Waits until [`Group::state`] contains every write that any node acknowledged before this
    /// call. Works on every node, and tries again until the deadline if the leader changes.
    ///
    /// # Errors
    /// [`Unavailable`], the error of the last attempt.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), Unavailable> {
        if self.0.core.divergence.has_diverged() {
            return Err(Unavailable::Diverged);
        }
        let mut leadership = self.leadership();
        let mut last = Unavailable::Timeout;
        loop {
            let Ok(index) =
                tokio::time::timeout_at(deadline, self.0.barrier.index(&self.0.core)).await
            else {
                return Err(last);
            };
            match index {
                Ok(index) => return self.wait_applied(index, deadline).await,
                Err(Unavailable::Stopped) => return Err(Unavailable::Stopped),
                Err(error) => last = error,
            }
            let pause = deadline.min(Instant::now() + ASK_AGAIN);
            if self.0.stop.is_cancelled() {
                return Err(Unavailable::Stopped);
            }
            // Tries again immediately after a change of leadership, otherwise after a pause.
            let _ = tokio::time::timeout_at(pause, leadership.changed()).await;
            if Instant::now() >= deadline {
                return Err(last);
            }
        }
    }

    /// Returns the maximum age of this node's state, which contains all writes that were
    /// acknowledged earlier. `None` if it is unknown, for example right after a start. Sends no
    /// messages; see [`crate::freshness`].
    #[must_use]
    pub fn freshness(&self) -> Option<Duration> {
        if let Some((confirmed, _)) = self.0.core.last_confirmation() {
            return Some(confirmed.elapsed());
        }
        if self.0.core.divergence.has_diverged() {
            return None;
        }
        self.0.core.freshness.age(self.0.core.applied())
    }

    /// Returns a receiver for the leader and term that this node knows.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.leadership.clone()
    }

    /// Returns whether this node leads and has applied everything that earlier leaders
    /// acknowledged. Changes may be decided from its state only in this case, because a new leader
    /// may have committed entries in its log that it has not applied yet.
    #[must_use]
    pub fn is_established_leader(&self) -> bool {
        self.0.core.last_confirmation().is_some()
    }

    /// Sets the handler for requests that other nodes forward while this one leads. Replaces the
    /// former handler.
    pub fn set_forward_handler(&self, handler: Arc<dyn ForwardHandler>) {
        *self.0.forward.write().unwrap_or_else(std::sync::PoisonError::into_inner) = Some(handler);
    }

    /// Sends a request to the handler of the leader. If this node leads, calls its own handler.
    ///
    /// # Errors
    /// [`ForwardError`]; after `Unknown`, only idempotent requests may be sent again.
    pub async fn forward(&self, body: Bytes) -> Result<Bytes, ForwardError> {
        let leadership = *self.0.leadership.borrow();
        let leader = leadership.leader.ok_or(ForwardError::NoLeader)?;
        if leadership.is_leader {
            let handler = self.0.forward.read().ok().and_then(|handler| handler.clone());
            return Ok(handler
                .ok_or(ForwardError::NotLeader(leader))?
                .handle(&self.0.core.name, body)
                .await);
        }
        self.0.forwarder.forward(body).await
    }

    /// Transfers leadership to `to`, or to the follower with the most complete log, and waits until
    /// it leads. First waits until `to` can lead, because it may be catching up, and a new leader
    /// may not have a response from it yet. Does nothing if `to` is this node and leads already.
    ///
    /// # Errors
    /// [`TransferError`]; this node then still leads, or an election decides.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        if to == Some(self.name().node) && self.0.leadership.borrow().is_leader {
            return Ok(self.name().node);
        }
        let successor = self.await_successor(to).await?;
        let timing = &self.0.core.timing;
        let until = Instant::now() + timing.transfer;
        let mut leadership = self.leadership();
        while Instant::now() < until {
            // The transfer is repeated because a heartbeat may have prevented the others from
            // voting.
            self.0
                .engine
                .trigger()
                .transfer_leader(successor.0)
                .await
                .map_err(|_| TransferError::NotLeader)?;
            let moved = leadership.wait_for(|now| now.leader == Some(successor));
            if tokio::time::timeout(timing.election_min, moved)
                .await
                .is_ok_and(|moved| moved.is_ok())
            {
                return Ok(successor);
            }
        }
        Err(TransferError::Timeout)
    }

    async fn await_successor(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let until = Instant::now() + self.0.core.timing.transfer;
        let mut metrics = self.0.engine.metrics();
        loop {
            let successor = self.choose_successor(to);
            // `to` may be able to lead soon, for example if it is a new member that is catching up.
            if to.is_none()
                || !matches!(successor, Err(TransferError::NoSuccessor | TransferError::Unfit(..)))
            {
                return successor;
            }
            match tokio::time::timeout_at(until, metrics.changed()).await {
                Ok(Ok(())) => {}
                _ => return successor,
            }
        }
    }

    fn choose_successor(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let receiver = self.0.engine.metrics();
        let metrics = receiver.borrow_watched();
        let replication = metrics.replication.as_ref().filter(|_| metrics.state.is_leader());
        let matched = replication.ok_or(TransferError::NotLeader)?;
        let own = self.0.core.name.node.0;
        // A voter that has not responded during the last lease is probably down.
        let is_responsive = |voter: &u64| {
            let last_response = metrics
                .heartbeat
                .as_ref()
                .and_then(|heartbeat| heartbeat.get(voter).copied().flatten());
            last_response.is_some_and(|at| at.elapsed() < self.0.core.timing.election_max)
        };
        if let Some(to) = to {
            if metrics.membership_config.membership().get_node(&to.0).is_none() {
                return Err(TransferError::NotAMember(to));
            }
            if let Some(reason) = self.unfit_to_lead(to) {
                return Err(TransferError::Unfit(to, reason));
            }
        }
        let is_fit = |voter: &u64| self.unfit_to_lead(NodeId(*voter)).is_none();
        let voters = metrics
            .membership_config
            .voter_ids()
            .filter(|voter| *voter != own && is_responsive(voter) && is_fit(voter));
        let mut candidates =
            voters.filter(|voter| to.is_none_or(|to| to.0 == *voter)).collect::<Vec<_>>();
        candidates.sort_by_key(|voter| matched.get(voter).copied().flatten());
        candidates.last().copied().map(NodeId).ok_or(TransferError::NoSuccessor)
    }

    /// Changes the facts that this node reports about itself.
    pub fn change_facts(&self, change: impl FnOnce(&mut NodeFacts)) {
        self.0.core.reports.change_facts(change);
        self.engine().runtime_config().elect(self.0.core.may_be_candidate());
    }

    /// Returns the status for operators.
    #[must_use]
    pub fn status(&self) -> GroupStatus {
        // Computed before the metrics are borrowed, because borrowing them twice at a time can
        // deadlock.
        let has_quorum =
            self.freshness().is_some_and(|age| age < self.0.core.timing.election_max * 2);
        let receiver = self.0.engine.metrics();
        let metrics = receiver.borrow_watched();
        let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
        let matched = |node: &u64| {
            if *node == self.0.core.name.node.0 {
                return metrics.last_log_index;
            }
            metrics.replication.as_ref()?.get(node)?.as_ref().map(|id| id.index)
        };
        let members =
            metrics.membership_config.membership().nodes().map(|(node, member)| MemberStatus {
                node: NodeId(*node),
                address: member.address.clone(),
                is_voter: voters.contains(node),
                matched_index: matched(node),
                last_contact: self.last_contact(NodeId(*node)),
                clock_ahead_ms: self.clock_ahead_ms(NodeId(*node)),
                report: self.report(NodeId(*node)),
            });
        GroupStatus {
            name: self.0.core.name.clone(),
            leadership: *self.0.leadership.borrow(),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.as_ref().map_or(0, |id| id.index),
            applied_index: self.0.core.applied(),
            snapshot_index: metrics.snapshot.as_ref().map_or(0, |id| id.index),
            is_newcomer: self.0.core.storage.newcomer().must_catch_up(),
            has_quorum,
            members: members.collect(),
        }
    }

    fn unfit_to_lead(&self, node: NodeId) -> Option<&'static str> {
        self.report(node)?.unfit_to_lead()
    }

    fn is_this_node(&self, node: NodeId) -> bool {
        node == self.0.core.name.node
    }

    fn last_contact(&self, node: NodeId) -> Option<Duration> {
        let leads = self.0.leadership.borrow().is_leader;
        if self.is_this_node(node) {
            Some(Duration::ZERO)
        } else {
            self.0.core.reports.last_contact(node).filter(|_| leads)
        }
    }

    fn clock_ahead_ms(&self, node: NodeId) -> Option<i64> {
        let clock = &self.0.core.clock;
        if self.is_this_node(node) { Some(clock.own_ahead_ms()) } else { clock.ahead_ms(node) }
    }

    fn report(&self, node: NodeId) -> Option<NodeReport> {
        if self.is_this_node(node) {
            Some(self.0.core.report())
        } else {
            self.0.core.reports.report(node)
        }
    }

    /// Waits until the group has stopped on this node. Returns the reason if it was not stopped on
    /// request: storage failed, or the engine panicked. The process should then end.
    pub async fn stopped(&self) -> Option<String> {
        // The server metrics change only with elections, all other metrics with every heartbeat.
        // The engine closes both channels when it ends, after it has published the reason.
        let mut server = self.0.engine.server_metrics();
        while server.changed().await.is_ok() {}
        let receiver = self.0.engine.metrics();
        let metrics = receiver.borrow_watched();
        match &metrics.running_state {
            Ok(()) => Some("the engine ended abnormally".to_owned()),
            Err(Fatal::Stopped) => None,
            Err(error) => Some(error.to_string()),
        }
    }

    /// Transfers leadership if this node leads, stops, and closes the storage cleanly.
    pub async fn shutdown(&self) {
        if self.0.leadership.borrow().is_leader
            && let Err(error) = self.transfer_leadership(None).await
        {
            tracing::debug!(%error, "leadership was not transferred");
        }
        self.end(true).await;
    }

    /// Stops and closes the storage cleanly, without transferring leadership. For stopping all
    /// nodes of a group at once.
    pub async fn close(&self) {
        self.end(true).await;
    }

    /// Stops at once and leaves the storage as after a crash.
    pub async fn stop_like_crash(&self) {
        self.end(false).await;
    }

    async fn end(&self, clean: bool) {
        self.0.stop.cancel();
        self.storage().cancel_waits();
        // `stopped` reports a panic of the engine.
        let _ = self.0.engine.shutdown().await;
        self.storage().close(clean).await;
        for task in self.0.tasks.get().into_iter().flatten() {
            task.abort();
        }
    }

    pub(crate) fn core(&self) -> &Core {
        &self.0.core
    }

    pub(crate) fn stop_token(&self) -> CancellationToken {
        self.0.stop.clone()
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.0.engine
    }

    fn reader(&self) -> &StateReader {
        self.storage().reader()
    }

    fn storage(&self) -> &StorageHandle {
        &self.0.core.storage
    }
}

/// Returns a random number that identifies this run of the process.
fn new_run() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::time::SystemTime::now())
}

/// Triggers a snapshot when the log has grown too much in bytes, because the engine only counts
/// entries.
async fn write_due_snapshots(core: Arc<Core>, engine: Engine) {
    loop {
        core.storage.wait_until_snapshot_due().await;
        if engine.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

async fn watch_leadership(engine: Engine, sender: watch::Sender<Leadership>) {
    let mut metrics = engine.server_metrics();
    loop {
        let leadership = {
            let metrics = metrics.borrow_and_update();
            Leadership {
                leader: metrics.current_leader.map(NodeId),
                is_leader: metrics.state.is_leader(),
                term: metrics.vote.leader_id.term,
            }
        };
        sender.send_if_modified(|known| std::mem::replace(known, leadership) != leadership);
        if metrics.changed().await.is_err() {
            sender.send_replace(Leadership { term: leadership.term, ..Leadership::default() });
            return;
        }
    }
}
