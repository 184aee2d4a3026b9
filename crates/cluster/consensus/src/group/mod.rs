//! A node's membership in the Raft group of its Region: proposals, linearizable reads, forwarding
//! and leadership.

pub(crate) mod acknowledgements;
pub(crate) mod barrier;
pub(crate) mod bootstrap;
mod commit_notices;
pub(crate) mod core;
pub(crate) mod discovery;
pub(crate) mod divergence;
pub(crate) mod elections;
mod errors;
mod files;
pub(crate) mod forward;
pub(crate) mod forwarder;
pub(crate) mod founding;
mod generations;
pub(crate) mod heartbeats;
pub(crate) mod leader_tasks;
pub(crate) mod leader_watch;
pub(crate) mod membership;
pub(crate) mod network;
mod other_groups;
mod questions;
pub(crate) mod raft_service;
pub(crate) mod rejoin;
pub(crate) mod reports;
pub(crate) mod revocations;
mod role;
pub(crate) mod shared_requests;
pub(crate) mod snapshots;
mod status;
mod storage_format;
pub(crate) mod survey;
mod transfer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
pub use errors::{ProposeError, StartError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian_model::{Clock, NodeId, NodeName};
use meridian_state::{Command, Outcome, RegionState};
use meridian_storage::raft_types::{LeaderId, Proposal, TypeConfig};
use meridian_storage::{NodeStorage, StateReader, StorageHandle};
use meridian_system::RegionClock;
use meridian_system::fault_gate::FaultGate;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::storage::RaftLogStorage;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use self::status::{GroupStatus, MemberStatus};
pub use self::transfer::TransferError;
use crate::clock::freshness::{Freshness, new_run};
use crate::clock::uptime::Suspensions;
use crate::group::acknowledgements::AcknowledgedEntries;
use crate::group::barrier::{Barrier, Unavailable};
use crate::group::core::{Core, Engine};
use crate::group::discovery::Discovery;
use crate::group::divergence::Divergence;
use crate::group::forward::{Effects, ForwardError, ForwardHandler, required_term};
use crate::group::forwarder::Forwarder;
use crate::group::heartbeats::Responses;
use crate::group::leader_watch::LeaderWatch;
use crate::group::network::Network;
use crate::group::raft_service::RaftService;
use crate::group::rejoin::Rejoining;
use crate::group::reports::{NodeFacts, Reports};
use crate::group::revocations::Revocations;
use crate::proto::raft_server::RaftServer;
use crate::timing::Timing;
use crate::transport::group_name::OwnGroup;
use crate::transport::peers::{Peers, Transport};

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
    /// The name of this node, and its connections to the others.
    pub transport: Arc<dyn Transport>,
    /// The clock of this machine.
    pub clock: Arc<dyn Clock>,
    /// The initial facts that the node reports about itself; see [`Group::change_facts`].
    pub facts: NodeFacts,
    /// Drops or delays messages between nodes in tests; otherwise [`meridian_system::fault_gate::NoFaults`].
    pub faults: Arc<dyn FaultGate>,
}

/// A proposal that was committed and applied on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The index of its log entry. Its effect is visible on nodes that have applied this index.
    pub log_index: u64,
    /// The result of applying it.
    pub outcome: Outcome,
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
    has_lost_files: AtomicBool,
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
        Self::start_with_log(config, storage).boxed()
    }

    /// Like [`Group::start`], with the log of a simulation.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start_with_log(
        config: GroupConfig,
        storage: NodeStorage<impl RaftLogStorage<TypeConfig>>,
    ) -> Result<Self, StartError> {
        let NodeStorage { log, machine, handle } = storage;
        let name = config.transport.name().clone();
        if !config.members.contains_key(&name.node) {
            return Err(StartError::NotAMember(name.node));
        }
        let engine_config =
            config.timing.engine(name.region.as_str()).map_err(StartError::Timing)?;
        let core = Arc::new(Core {
            questions: RwLock::default(),
            members: config.members.clone(),
            revocations: Revocations::new(config.timing.max_staleness),
            timing: config.timing,
            peers: Peers::new(
                config.transport,
                config.faults,
                config.members,
                OwnGroup::new(Some(handle.clone())),
            ),
            discovery: Discovery::default(),
            freshness: Freshness::new(new_run()),
            clock: RegionClock::new(config.clock),
            reports: Reports::new(config.facts),
            memory: AcknowledgedEntries::default(),
            divergence: Divergence::default(),
            rejoining: Rejoining::new(),
            root_key_check: OnceLock::new(),
            suspensions: Suspensions::new(),
            correcting: tokio::sync::Mutex::default(),
            changing_members: tokio::sync::Mutex::default(),
            storage: handle,
            leader_watch: LeaderWatch::default(),
            responses: Responses::default(),
            engine: OnceLock::new(),
            name,
        });
        let network = Network(Arc::clone(&core));
        let engine = Raft::build(core.name.node.0, Arc::new(engine_config), network, log, machine)
            .await
            .map_err(|error| StartError::Engine(Box::new(error)))?;
        // The engine has applied the committed part of the log, which may be the first to name it.
        core.storage.check_state().map_err(StartError::OtherData)?;
        core.engine.set(engine.clone()).unwrap_or_else(|_| unreachable!("only this line sets it"));
        engine.run();
        Ok(Self::spawn(core, engine))
    }

    fn spawn(core: Arc<Core>, engine: Engine) -> Self {
        let stop = CancellationToken::new();
        let (sender, leadership) = watch::channel(Leadership::default());
        let tasks = vec![
            tokio::spawn(role::run(Arc::clone(&core), engine.clone(), sender)),
            tokio::spawn(discovery::run(Arc::clone(&core))),
            tokio::spawn(until(&stop, bootstrap::run(Arc::clone(&core), engine.clone()))),
            tokio::spawn(until(&stop, rejoin::run(Arc::clone(&core), engine.clone()))),
            tokio::spawn(until(&stop, other_groups::record_lineage(Arc::clone(&core)))),
            tokio::spawn(until(&stop, sync_when_idle(Arc::clone(&core)))),
            tokio::spawn(snapshots::run(Arc::clone(&core), engine.clone())),
        ];
        let group = Self(Arc::new(Inner {
            barrier: Arc::new(Barrier::start(&core, leadership.clone())),
            forwarder: Forwarder::start(Arc::clone(&core), leadership.clone()),
            forward: Arc::default(),
            leadership,
            stop,
            tasks: OnceLock::from(tasks),
            has_lost_files: AtomicBool::new(false),
            engine,
            core,
        }));
        tokio::spawn(leader_tasks::run(group.clone()));
        tokio::spawn(until(&group.0.stop, generations::run(group.clone())));
        tokio::spawn(other_groups::add_expected_nodes(group.clone()));
        group
    }

    /// Returns the service to add to the peer listener.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        let service = RaftService {
            core: Arc::clone(&self.0.core),
            barrier: Arc::clone(&self.0.barrier),
            forward: Arc::clone(&self.0.forward),
            stop: self.0.stop.clone(),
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
    /// [`ProposeError`]; after `NotLeader`, `TooLong`, `NoSpace` and `OldNodes` the command never
    /// takes effect.
    pub async fn propose(&self, command: &Command) -> Result<Committed, ProposeError> {
        let proposed =
            tokio::time::timeout(self.0.core.timing.propose, self.propose_dated(command)).await;
        proposed.map_err(|_| ProposeError::Unknown)?
    }

    async fn propose_dated(&self, command: &Command) -> Result<Committed, ProposeError> {
        self.wait_until_established().await?;
        self.correct_clock().await?;
        self.convert().await?;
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
            match self.write_once(proposal.clone()).await.ok_or(ProposeError::Stopped)? {
                Ok(written) => {
                    let outcome = written.data.0.expect("every command has an outcome");
                    return Ok(Committed { log_index: written.log_id.index, outcome });
                }
                // The lease of this leader has expired, and it wrote nothing. A quorum may confirm
                // it soon, especially right after its election.
                Err(ClientWriteError::ForwardToLeader(to))
                    if to.reason == ForwardReason::LeaseExpired && Instant::now() < deadline =>
                {
                    tokio::time::sleep(self.0.core.timing.heartbeat / 8).await;
                }
                Err(ClientWriteError::ForwardToLeader(to)) => {
                    return Err(ProposeError::NotLeader { leader: to.leader_id.map(NodeId) });
                }
                Err(_) => return Err(ProposeError::Unknown),
            }
        }
    }

    /// Returns `None` if the engine has stopped.
    async fn write_once(&self, proposal: Proposal) -> Option<ClientWriteResult<TypeConfig>> {
        // The engine batches only proposals that expect the same term, so all of them name one.
        let term = required_term().unwrap_or_else(|| Core::own_vote(&self.0.engine).leader_id.term);
        let leader = LeaderId { term, node_id: self.name().node.0 };
        let (responder, written) = ProgressResponder::complete_only();
        self.0.engine.write(proposal).with_leader(leader).responder(responder).await.ok()?;
        written.await.ok()
    }

    /// Returns whether the disks of this node and of a majority have room for changes.
    #[must_use]
    pub fn has_space(&self) -> bool {
        self.0.core.has_space()
    }

    /// Returns whether this leader can't commit without a disk whose writes fail or hang.
    #[must_use]
    pub fn needs_failing_disk(&self) -> bool {
        self.0.core.needs_failing_disk()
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
        if self.0.core.has_diverged() {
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
    /// messages; see [`crate::clock::freshness`].
    #[must_use]
    pub fn freshness(&self) -> Option<Duration> {
        self.0.core.state_age()
    }

    /// Returns whether the state is one that the Region has had, and that this node has not gone
    /// back from. It may still be outdated.
    #[must_use]
    pub fn has_intact_state(&self) -> bool {
        !self.has_diverged() && !self.storage().newcomer().must_catch_up()
    }

    /// Returns whether the state may be that of another group: no leader has confirmed it since
    /// the start, and the peers have either refused it or not been asked yet.
    #[must_use]
    pub fn may_be_foreign(&self) -> bool {
        self.freshness().is_none()
            && (!self.0.core.rejoining.may_follow() || !self.nodes_of_other_groups().is_empty())
    }

    /// Returns whether the state of this node differs from its leader's.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        self.0.core.has_diverged()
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

    /// Returns whether this node leads, and a majority has confirmed that lately. Another node may
    /// have been elected since, so no read may depend on this.
    #[must_use]
    pub fn is_confirmed_leader(&self) -> bool {
        let lately = self.0.core.timing.election_min;
        self.0.core.last_confirmation().is_some_and(|(confirmed, _)| confirmed.elapsed() < lately)
    }

    /// Sets the handler for requests that other nodes forward while this one leads. Replaces the
    /// former handler.
    pub fn set_forward_handler(&self, handler: Arc<dyn ForwardHandler>) {
        *self.0.forward.write() = Some(handler);
    }

    /// Sends a request to the handler of the leader. If this node leads, calls its own handler.
    ///
    /// # Errors
    /// [`ForwardError`]; after `Unknown`, only idempotent requests may be sent again.
    pub async fn forward(&self, body: Bytes, effects: Effects) -> Result<Bytes, ForwardError> {
        let leadership = *self.0.leadership.borrow();
        let leader = leadership.leader.ok_or(ForwardError::NoLeader)?;
        if leadership.is_leader {
            let handler = self.0.forward.read().clone();
            return Ok(handler
                .ok_or(ForwardError::NotLeader(leader))?
                .handle(&self.0.core.name, body)
                .await);
        }
        self.0.forwarder.forward(body, effects).await
    }

    /// Changes the facts that this node reports about itself.
    pub fn change_facts(&self, change: impl FnOnce(&mut NodeFacts)) {
        self.0.core.reports.change_facts(change);
    }

    /// Makes this node count as sealed whenever `opens` is false for its state. A node has one root
    /// key, so only the first call has an effect.
    pub fn set_root_key_check(&self, opens: impl Fn(&RegionState) -> bool + Send + Sync + 'static) {
        self.0.core.root_key_check.get_or_init(|| Box::new(opens));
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
            Ok(()) => Some("the Raft engine stopped unexpectedly".to_owned()),
            Err(Fatal::Stopped) => None,
            Err(error) => Some(error.to_string()),
        }
    }

    /// Transfers leadership if this node leads, stops, and closes the storage cleanly.
    pub async fn shutdown(&self) {
        self.transfer_before_stop().await;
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
        if clean {
            self.repair_before_stop().await;
        }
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

    /// Returns a handle for the applied state, which does not keep the group alive.
    #[must_use]
    pub fn reader(&self) -> &StateReader {
        self.storage().reader()
    }

    fn storage(&self) -> &StorageHandle {
        &self.0.core.storage
    }
}

/// Runs a task that changes files, and so must end before the storage is closed. The task isn't
/// resumed after the stop, even if the stop itself has ended the call that the task waits for.
fn until<F: Future>(stop: &CancellationToken, task: F) -> impl Future<Output = ()> + use<F> {
    let stopped = stop.clone().cancelled_owned();
    async move {
        tokio::select! {
            biased;
            () = stopped => {}
            _ = task => {}
        }
    }
}

async fn sync_when_idle(core: Arc<Core>) {
    core.storage.sync_when_idle(core.timing.heartbeat).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_does_not_see_the_errors_that_the_stop_causes() {
        let stop = CancellationToken::new();
        let (engine, response) = tokio::sync::oneshot::channel::<()>();
        let mut task = Box::pin(until(&stop, async {
            let result = response.await;
            panic!("the task was resumed with {result:?}");
        }));
        assert!(futures::poll!(&mut task).is_pending());
        stop.cancel();
        drop(engine);
        task.await;
    }
}
