//! Data that all parts of a group share on one node: its name, peers, storage and the running
//! engine.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use meridian_model::{NodeId, NodeName, Timestamp};
use meridian_state::RegionState;
use meridian_storage::raft_types::TypeConfig;
use meridian_storage::{SpaceLevel, StateMachine, StorageHandle};
use meridian_system::RegionClock;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, Raft};
use tokio::time::Instant;

use crate::clock::freshness::Freshness;
use crate::clock::uptime::Suspensions;
use crate::group::acknowledgements::AcknowledgedEntries;
use crate::group::discovery::Discovery;
use crate::group::divergence::Divergence;
use crate::group::forward::ForwardHandler;
use crate::group::heartbeats::Responses;
use crate::group::leader_watch::LeaderWatch;
use crate::group::rejoin::Rejoining;
use crate::group::reports::{NodeReport, Reports, loss_text};
use crate::group::revocations::Revocations;
use crate::proto;
use crate::timing::Timing;
use crate::transport::peers::{CallError, Peer, Peers};

/// The Raft engine with the types of this project.
pub(crate) type Engine = Raft<TypeConfig, StateMachine>;

/// Returns false if the root key of this node does not open a state.
pub(crate) type RootKeyCheck = Box<dyn Fn(&RegionState) -> bool + Send + Sync>;

/// Data that network, service and handle of one node share.
pub(crate) struct Core {
    pub(crate) name: NodeName,
    pub(crate) members: BTreeMap<NodeId, String>,
    pub(crate) timing: Timing,
    pub(crate) peers: Peers,
    /// Answers the questions of other members.
    pub(crate) questions: parking_lot::RwLock<Option<std::sync::Arc<dyn ForwardHandler>>>,
    pub(crate) freshness: Freshness,
    pub(crate) revocations: Revocations,
    pub(crate) clock: RegionClock,
    pub(crate) reports: Reports,
    pub(crate) memory: AcknowledgedEntries,
    pub(crate) discovery: Discovery,
    pub(crate) divergence: Divergence,
    pub(crate) rejoining: Rejoining,
    pub(crate) root_key_check: OnceLock<RootKeyCheck>,
    pub(crate) suspensions: Suspensions,
    pub(crate) storage: StorageHandle,
    /// Held while the clock of the state is corrected.
    pub(crate) correcting: tokio::sync::Mutex<()>,
    /// Held during a step of a change of the members, because the engine refuses a second one.
    pub(crate) changing_members: tokio::sync::Mutex<()>,
    pub(crate) leader_watch: LeaderWatch,
    pub(crate) responses: Responses,
    /// Set once, right after the engine was built and before it runs.
    pub(crate) engine: OnceLock<Engine>,
}

impl Core {
    /// See [`crate::Group::freshness`].
    pub(crate) fn state_age(&self) -> Option<Duration> {
        if self.has_diverged() {
            return None;
        }
        let as_of = match self.last_confirmation() {
            Some((confirmed, _)) => confirmed,
            None => self.freshness.as_of(self.applied())?,
        };
        // The other nodes count the time for which this machine was suspended.
        Some(self.suspensions.age(as_of))
    }

    /// Returns the running engine, or `None` while the group is being started.
    pub(crate) fn engine(&self) -> Option<&Engine> {
        self.engine.get()
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn applied(&self) -> u64 {
        *self.storage.reader().applied().borrow()
    }

    /// Waits until this node, if it leads, has applied all entries of earlier leaders.
    pub(crate) async fn wait_until_established(&self) {
        let Some(mut metrics) = self.engine().map(Engine::metrics) else { return };
        loop {
            let leads = metrics.borrow_and_update().state.is_leader();
            if !leads || self.last_confirmation().is_some() || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the last moment for which a quorum has confirmed this leader, and its applied index.
    /// `None` if this node does not lead, or has not yet applied an entry of its own term: until
    /// then it may not have applied all entries that earlier leaders acknowledged.
    pub(crate) fn last_confirmation(&self) -> Option<(Instant, u64)> {
        let metrics = self.engine()?.metrics();
        let confirmed = {
            let metrics = metrics.borrow_watched();
            let own = metrics
                .last_applied
                .as_ref()
                .is_some_and(|id| id.leader_id == metrics.vote.leader_id);
            if !(metrics.state.is_leader() && own) {
                return None;
            }
            let configs = metrics.membership_config.membership().get_joint_config();
            let alone = configs.len() == 1 && configs[0].len() == 1;
            // Read before the age, so that a pause in between makes the confirmation look older.
            let now = Instant::now();
            let age = if alone { Duration::ZERO } else { metrics.last_quorum_acked?.elapsed() };
            now.checked_sub(age)?
        };
        // The applied index is read after the confirmation, so it includes all entries that this
        // leader had acknowledged by then.
        Some((confirmed, self.applied()))
    }

    /// Returns the report of this node about itself.
    pub(crate) fn report(&self) -> NodeReport {
        let space = *self.storage.space().borrow();
        let mut facts = self.reports.facts();
        let reader = self.storage.reader();
        facts.is_sealed |= self.root_key_check.get().is_some_and(|opens| !opens(&reader.state()));
        NodeReport {
            facts,
            format: meridian_state::records::command::COMMAND_FORMAT,
            catching_up: self
                .storage
                .newcomer()
                .reason()
                .map(|reason| loss_text(reason).to_owned()),
            disk_free_bytes: Some(space.free),
            disk_total_bytes: Some(space.total),
            is_short_of_disk: space.level == SpaceLevel::Short,
            has_diverged: self.has_diverged(),
            cluster_id: self.storage.configured_deployment().cloned(),
            partition: Some(reader.state().partition()),
            checksum: reader.checksums().newest(),
        }
    }

    /// Returns whether this node may become a candidate.
    pub(crate) fn may_be_candidate(&self) -> bool {
        self.rejoining.is_complete() && self.report().may_be_candidate()
    }

    /// Returns whether a response of this node may count toward the quorum of its leader.
    pub(crate) fn counts_for_leader(&self) -> bool {
        self.rejoining.may_follow() && !self.has_diverged()
    }

    /// Returns whether this leader and a majority of the voters have disk space for changes.
    pub(crate) fn has_space(&self) -> bool {
        if self.storage.space().borrow().level == SpaceLevel::Short {
            return false;
        }
        let others = self.other_voters();
        let is_short = |node: &&NodeId| {
            self.reports.report(**node).is_some_and(|report| report.is_short_of_disk)
        };
        let short = others.iter().filter(is_short).count();
        (others.len() + 1 - short) * 2 > others.len() + 1
    }

    /// A node whose disk hangs still answers heartbeats, so a confirmed leader may depend on it.
    pub(crate) fn needs_failing_disk(&self) -> bool {
        let others = self.other_voters();
        let is_failing = |node: NodeId| {
            self.reports.report(node).is_some_and(|report| report.facts.has_failing_disk)
        };
        let responds = |node: NodeId| {
            self.reports.last_contact(node).is_some_and(|age| age <= self.timing.election_max)
        };
        let working = others.iter().filter(|node| responds(**node) && !is_failing(**node));
        self.reports.facts().has_failing_disk
            || (others.iter().copied().any(is_failing) && 2 * working.count() < others.len())
    }

    /// Returns whether this node is a majority by itself, according to its own log.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.engine().map(Engine::metrics).is_some_and(|metrics| {
            metrics.borrow_watched().membership_config.voter_ids().eq([self.name.node.0])
        })
    }

    /// Returns all voters except this node.
    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        let Some(engine) = self.engine() else { return Vec::new() };
        let receiver = engine.metrics();
        let metrics = receiver.borrow_watched();
        metrics
            .membership_config
            .voter_ids()
            .map(NodeId)
            .filter(|node| *node != self.name.node)
            .collect()
    }

    /// Stores the report of a peer from its response to this leader. The request was sent at the
    /// uptime `sent_at`.
    pub(crate) fn on_response(&self, node: NodeId, sent_at: Duration, report: proto::NodeReport) {
        self.clock.add_reading(node, sent_at, Timestamp::from_millis(report.clock_ms));
        self.clock.follow_majority(&self.other_voters());
        self.reports.on_response(node, report);
    }

    /// Returns a peer. Its address is from the configuration or, if that has none, from the
    /// membership in the log or the report of another member.
    pub(crate) fn peer(&self, node: NodeId) -> Result<std::sync::Arc<Peer>, CallError> {
        let metrics = self.engine().map(Engine::metrics);
        let stored_address = metrics.and_then(|metrics| {
            let metrics = metrics.borrow_watched();
            metrics
                .membership_config
                .membership()
                .get_node(&node.0)
                .map(|member| member.address.clone())
        });
        self.peers.peer(node, stored_address.or_else(|| self.reported_address(node)).as_deref())
    }
}
