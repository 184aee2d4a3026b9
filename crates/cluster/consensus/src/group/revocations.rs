//! Waiting until no node can serve a state from before an entry, and the leases that this rests on.
//!
//! The leader asks each node to answer once it has applied the entry. For a node that doesn't
//! answer, it waits until that node's lease has expired. [`crate::clock::leases`] keeps the books.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::NodeId;
use meridian_state::records::groups::LeaseLimit;
use openraft::async_runtime::WatchReceiver;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::clock::leases::{Leases, Outstanding, Progress, View};
use crate::group::Group;
use crate::group::barrier::Unavailable;
use crate::group::core::Core;
use crate::proto::{self, Standing};
use crate::transport::wire;

/// The leases, and the callers that wait for them.
#[derive(Debug)]
pub(crate) struct Revocations {
    leases: Mutex<Leases>,
    progressed: Notify,
}

impl Revocations {
    pub(crate) fn new(max_staleness: Duration) -> Self {
        Self { leases: Mutex::new(Leases::new(max_staleness)), progressed: Notify::new() }
    }

    fn leases(&self) -> MutexGuard<'_, Leases> {
        self.leases.lock()
    }

    /// Returns when `node` has applied `index`, or at `expires_at`.
    async fn await_node(&self, node: NodeId, index: u64, expires_at: Instant) {
        loop {
            // Created before the check, so that no report is missed.
            let progressed = pin!(self.progressed.notified());
            let has_applied = self.leases().has_applied(node, index);
            if has_applied || timeout_at(expires_at, progressed).await.is_err() {
                return;
            }
        }
    }
}

impl Group {
    /// Returns whether this node's lease is running, so that it may serve from its own state.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        let Some(age) = self.freshness() else { return false };
        // A leader that has never heard from this node waits only as long as the limit says.
        let is_within_limit = self.state().lease_limit().is_none_or(|limit| age <= limit.length);
        is_within_limit && age <= self.0.core.timing.max_staleness
    }

    /// Returns the limit on leases that this leader should store, unless the state has it.
    #[must_use]
    pub fn new_lease_limit(&self) -> Option<LeaseLimit> {
        let core = &self.0.core;
        let view = core.view().filter(|view| view.leading_term.is_some())?;
        let limit = self.state().lease_limit()?;
        let needed = core.leases_in(&view).needed_limit(&view, limit);
        (needed != limit).then_some(needed)
    }

    /// Waits until every node has either applied the entry `index`, or is too stale to serve before
    /// it has. This node must have applied the entry. Takes at most the longest `max_staleness`.
    ///
    /// # Errors
    /// [`Unavailable::Stopped`].
    pub async fn await_in_force(&self, index: u64) -> Result<(), Unavailable> {
        let core = &self.0.core;
        let view = core.view().ok_or(Unavailable::Stopped)?;
        let during_upgrade = LeaseLimit { length: core.timing.max_staleness, members_index: 0 };
        let limit = self.state().lease_limit().unwrap_or(during_upgrade);
        let Outstanding { of_nodes, of_former_members } =
            core.leases_in(&view).require(index, &view.others, limit);
        for (node, _) in &of_nodes {
            core.hasten_commit(*node, index);
            ask_for_progress(core, *node);
        }
        let all_ended = async {
            for (node, expires_at) in of_nodes {
                core.revocations.await_node(node, index, expires_at).await;
            }
            if let Some(expires_at) = of_former_members {
                sleep_until(expires_at).await;
            }
        };
        self.0.stop.run_until_cancelled(all_ended).await.ok_or(Unavailable::Stopped)
    }
}

impl Core {
    /// Notes the moment of an election, or of a change of the members.
    pub(crate) fn observe_role(&self) {
        if let Some(view) = self.view() {
            drop(self.leases_in(&view));
        }
    }

    /// Renews the lease of `node`, whose clock reading arrived at `echo_at`. Returns what the node
    /// needs for [`crate::clock::freshness`], or `None` if it gets no lease.
    pub(crate) fn standing_for(&self, node: NodeId, echo_at: Instant) -> Option<Standing> {
        let view = self.view().filter(|view| view.leading_term.is_some())?;
        let limit = self.leases_in(&view).renew(node, echo_at);

        // The echo's age is taken first, so that a pause in between shortens the lease.
        let echo_age = echo_at.elapsed();
        // The index is read after the renewal is recorded, or a revocation could miss both.
        let (confirmed, applied) = self.last_confirmation()?;
        if !self.is_settled_member(node) {
            return None;
        }
        let counts_from = limit.map_or(confirmed, |limit| limit.min(confirmed));
        Some(Standing {
            quorum_age_micros: wire::micros_out(self.suspensions.age(counts_from)),
            applied,
            echo_age_micros: wire::micros_out(echo_age),
        })
    }

    /// Renews the lease of a node that asks for a read index, and returns whether it may keep the
    /// index as a lease. Must be called before the index is read.
    pub(crate) fn renew_for_read(&self, node: NodeId) -> bool {
        let Some(view) = self.view().filter(|view| view.leading_term.is_some()) else {
            return false;
        };
        let is_settled = self.is_settled_member(node);
        let mut leases = self.leases_in(&view);
        // Recorded even if the result is false, because version 0.4.0 keeps every read index.
        let limit = leases.renew(node, Instant::now());
        is_settled && limit.is_none() && leases.knows_length_of(node)
    }

    /// Returns this node's report for its leader.
    pub(crate) fn own_progress(&self) -> proto::Progress {
        // An index means nothing in another history.
        let applied = if self.has_diverged() { 0 } else { self.applied() };
        proto::Progress { applied, lease_micros: wire::micros_out(self.timing.max_staleness) }
    }

    /// Returns this node's report once it has applied `index`, or before the caller gives up.
    pub(crate) async fn progress_after(&self, index: u64) -> proto::Progress {
        let mut applied = self.storage.reader().applied();
        let reached = applied.wait_for(|applied| *applied >= index);
        drop(timeout(self.timing.append / 2, reached).await);
        self.own_progress()
    }

    /// Stores the report of `node`. This node had applied `applied_before` when it asked.
    pub(crate) fn on_progress(&self, node: NodeId, report: proto::Progress, applied_before: u64) {
        let progress = Progress {
            // A restart can take the node back to the index that its next lease requires. Only up
            // to this node's own index is that certain to be no lower than the reported one.
            applied: report.applied.min(applied_before),
            length: Duration::from_micros(report.lease_micros),
        };
        let Some(view) = self.view() else { return };
        self.leases_in(&view).on_progress(node, progress);
        self.revocations.progressed.notify_waiters();
    }

    fn leases_in(&self, view: &View) -> MutexGuard<'_, Leases> {
        let mut leases = self.revocations.leases();
        leases.observe(view);
        leases
    }

    fn view(&self) -> Option<View> {
        let receiver = self.engine()?.metrics();
        let metrics = receiver.borrow_watched();
        let members = metrics.membership_config.membership().nodes().map(|(node, _)| NodeId(*node));
        Some(View {
            leading_term: metrics.state.is_leader().then_some(metrics.vote.leader_id.term),
            members_index: metrics.membership_config.log_id().as_ref().map_or(0, |id| id.index),
            others: members.filter(|node| *node != self.name.node).collect(),
        })
    }

    /// Returns whether `node` is a member whose addition is committed and whose removal hasn't
    /// begun. The next leader might not know that any other node has a lease.
    fn is_settled_member(&self, node: NodeId) -> bool {
        let Some(engine) = self.engine() else { return false };
        let receiver = engine.metrics();
        let metrics = receiver.borrow_watched();
        metrics.membership_config.membership().get_node(&node.0).is_some()
            && metrics.committed_membership_config.membership().get_node(&node.0).is_some()
    }
}

/// Asks `node` to answer as soon as it has applied what is required of it, which is sooner than the
/// next heartbeat would tell. Concurrent revocations share one question.
pub(crate) fn ask_for_progress(core: &Arc<Core>, node: NodeId) {
    let question = core.revocations.leases().begin_question(node);
    if let Some(index) = question {
        tokio::spawn(ask(Arc::clone(core), node, index));
    }
}

async fn ask(core: Arc<Core>, node: NodeId, index: u64) {
    let applied_before = core.applied();
    let report = request_progress(&core, node, index).await;
    if let Some(report) = report {
        core.on_progress(node, report, applied_before);
    }
    core.revocations.leases().end_question(node);
    // After a failure, the node's next response to a heartbeat leads to another question.
    if report.is_some_and(|report| report.applied >= index) {
        ask_for_progress(&core, node);
    }
}

async fn request_progress(core: &Core, node: NodeId, index: u64) -> Option<proto::Progress> {
    let peer = core.peer(node).ok()?;
    core.peers.call(&peer.name, core.timing.append, peer.await_applied(index)).await.ok()
}
