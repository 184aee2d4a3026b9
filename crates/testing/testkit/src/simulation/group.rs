//! A model of the Raft group of one Region, reduced to what affects the protocol between Regions: a
//! log, nodes that have not applied all of it, and leaders that crash, lose proposals, or do not
//! know yet that they were deposed.
//!
//! Elections are left out; `consensus` and the chaos tests cover them. Only their result is
//! modelled: when a leader is replaced, any number of its oldest proposals is committed, and the
//! others are lost.
//!
//! Always true: the leader has applied all committed commands; every node applies the same bytes.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use meridian_model::{Partition, Region, ServiceError, Timestamp};
use meridian_state::records::rows::RowId;
use meridian_state::{Applied, Command, CommandResult, Op, RegionState, apply};

use super::Violation;
use super::clocks::Clocks;
use super::dates::{self, Dated};
use super::sealing::MaterialSealer;

/// Number of nodes in each Region.
pub(crate) const NODES: usize = 3;

/// The receiver of the result of a proposal.
#[derive(Clone, Debug)]
pub(crate) enum Waiter {
    /// None. The scheduler repeats its proposals if necessary.
    Nobody,
    /// A user or an operator.
    User,
    /// A session of a link, which acknowledges the envelope with this sequence number.
    Link { from: usize, session: u64, sequence: u64 },
}

struct Proposal {
    bytes: Vec<u8>,
    waits: Waiter,
}

/// A command that the leader has not written to its log yet.
struct Request {
    command: Command,
    waits: Waiter,
}

/// A command that was just committed, and its effects.
pub(crate) struct Committed {
    pub(crate) command: Rc<Command>,
    pub(crate) outcome: Result<CommandResult, ServiceError>,
    /// True if the command changed more than the clock of the Region.
    pub(crate) changed: bool,
    pub(crate) destroyed: Vec<Dated>,
    pub(crate) waits: Waiter,
}

type IdAndValue = (Vec<u8>, Vec<u8>);

struct Node {
    is_up: bool,
    applied: usize,
    state: RegionState,
    /// The number of log entries that the snapshot covers, and its rows.
    snapshot: (usize, Vec<IdAndValue>),
}

/// The Raft group of one Region. The documentation of the module lists the simplifications.
pub(crate) struct Group {
    pub(crate) region: Region,
    pub(crate) keeper: MaterialSealer,
    pub(crate) clocks: Clocks,
    /// The state after all committed commands, which is the state of the leader.
    state: RegionState,
    /// The committed commands. They are decoded only once, because equal bytes give equal
    /// commands.
    log: Vec<Rc<Command>>,
    /// For each log entry, the hash of its effects on the node that applied it first.
    effect_hashes: Vec<u64>,
    nodes: Vec<Node>,
    leader: usize,
    pub(crate) term: u64,
    /// A deposed leader that does not know the new leader yet.
    stale: Option<usize>,
    proposed: VecDeque<Proposal>,
    /// Number of proposals that must be applied before the leader writes more: those of a former
    /// leader, or a correction of the clock.
    blocking_proposals: usize,
    requested: VecDeque<Request>,
}

impl Group {
    pub(crate) fn new(region: Region, keeper: MaterialSealer, clocks: Clocks) -> Self {
        let state = RegionState::new(region.clone(), Partition::Aws);
        let node =
            || Node { is_up: true, applied: 0, state: state.clone(), snapshot: (0, Vec::new()) };
        let nodes = (0..NODES).map(|_| node()).collect();
        Self {
            region,
            keeper,
            clocks,
            state,
            log: Vec::new(),
            effect_hashes: Vec::new(),
            nodes,
            leader: 0,
            term: 1,
            stale: None,
            proposed: VecDeque::new(),
            blocking_proposals: 0,
            requested: VecDeque::new(),
        }
    }

    /// The state after all committed commands.
    pub(crate) const fn state(&self) -> &RegionState {
        &self.state
    }

    pub(crate) const fn leader(&self) -> usize {
        self.leader
    }

    /// The deposed leader that still believes that it leads, if there is one.
    pub(crate) const fn stale(&self) -> Option<usize> {
        self.stale
    }

    /// Returns whether `node` believes that it leads.
    pub(crate) fn leads(&self, node: usize) -> bool {
        node == self.leader || self.stale == Some(node)
    }

    pub(crate) fn is_up(&self, node: usize) -> bool {
        self.nodes[node].is_up
    }

    /// Returns the state of `node`. Only that of the leader includes all committed commands.
    pub(crate) fn state_of(&self, node: usize) -> &RegionState {
        if node == self.leader { &self.state } else { &self.nodes[node].state }
    }

    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Returns whether there is a proposal to commit, and a leader that runs.
    pub(crate) fn can_commit(&self) -> bool {
        self.has_proposals() && self.is_up(self.leader)
    }

    /// The agreed time of the Region, as its leader knows it.
    pub(crate) fn now(&self) -> Timestamp {
        self.clocks.time_at(self.leader)
    }

    /// Proposes a command on `node`. The proposals of a deposed leader are dropped without a
    /// result, because they are never committed.
    pub(crate) fn propose(&mut self, node: usize, op: Op, waits: Waiter) {
        let is_full = self.proposed.len() + self.requested.len() >= PROPOSALS_MAX;
        if node == self.leader && self.is_up(node) && !is_full {
            self.requested.push_back(Request { command: Command { at: self.now(), op }, waits });
            self.write_requested();
        }
    }

    /// Writes the requested commands to the log. If the clock needs a correction, that is written
    /// first. Follows the rules of `consensus::duties`.
    fn write_requested(&mut self) {
        if self.blocking_proposals > 0 || self.requested.is_empty() {
            return;
        }
        let at = self.now();
        if let Some(op) = self.clocks.correction(self.leader, &self.state) {
            self.proposed
                .push_back(Proposal { bytes: Command { at, op }.encode(), waits: Waiter::Nobody });
            self.blocking_proposals = self.proposed.len();
            return;
        }
        for Request { mut command, waits } in self.requested.drain(..) {
            command.at = command.at.min(at);
            self.proposed.push_back(Proposal { bytes: command.encode(), waits });
        }
    }

    /// Exchanges clock readings between the leader and the nodes that it can reach.
    pub(crate) fn heartbeat(&self) {
        if !self.is_up(self.leader) {
            return;
        }
        // While a node is down, the new leader needs the vote of the deposed leader for a majority,
        // so it must reach that node.
        let is_needed = self.nodes.iter().any(|node| !node.is_up);
        let is_reached = |node: &usize| {
            *node != self.leader && self.is_up(*node) && (is_needed || self.stale != Some(*node))
        };
        let reached: Vec<usize> = (0..NODES).filter(is_reached).collect();
        self.clocks.exchange(self.leader, &reached);
    }

    /// Commits the oldest proposal and applies it on the leader.
    pub(crate) fn commit(&mut self) -> Result<Option<Committed>, Violation> {
        if !self.is_up(self.leader) {
            return Ok(None);
        }
        let Some(Proposal { bytes, waits }) = self.proposed.pop_front() else { return Ok(None) };
        let command = Command::decode(&bytes)
            .map_err(|error| Violation::new("a command can be decoded", error.to_string()))?;
        let at_stake = dates::due_for_destruction(&self.state, &command);
        let applied = apply(&mut self.state, &command);
        let destroyed = dates::destroyed(&self.state, at_stake);
        let changed = applied.changes.iter().any(|change| change.key != RowId::Meta.encode());
        self.effect_hashes.push(hash_effects(&applied));
        let command = Rc::new(command);
        self.log.push(Rc::clone(&command));
        self.blocking_proposals = self.blocking_proposals.saturating_sub(1);
        self.write_requested();
        Ok(Some(Committed { command, outcome: applied.outcome, changed, destroyed, waits }))
    }

    /// Applies up to `entries` more log entries on `node`.
    pub(crate) fn catch_up(&mut self, node: usize, entries: usize) -> Result<(), Violation> {
        if node == self.leader || self.stale == Some(node) || !self.nodes[node].is_up {
            return Ok(());
        }
        let behind = &mut self.nodes[node];
        for index in (behind.applied..self.log.len()).take(entries) {
            let command = &self.log[index];
            let found = hash_effects(&apply(&mut behind.state, command));
            if found != self.effect_hashes[index] {
                let what = format!(
                    "entry {index} changes other rows on node {node} of {}: {command:?}",
                    self.region
                );
                return Err(Violation::new("equal log, equal state", what));
            }
            behind.applied = index + 1;
        }
        Ok(())
    }

    /// Replaces the leader by `next`. The former leader crashes if `is_dead`; otherwise it runs on
    /// and does not know yet that it was deposed. The new leader commits the oldest `survive`
    /// proposals; the others are lost.
    pub(crate) fn replace_leader(&mut self, next: usize, is_dead: bool, survive: usize) {
        if next == self.leader || !self.is_up(next) || self.stale.is_some() {
            return;
        }
        if is_dead && self.nodes.iter().any(|node| !node.is_up) {
            return; // a majority must stay up
        }
        self.truncate_proposals(survive);
        let former = self.leader;
        self.nodes[former].state = self.state.clone();
        self.nodes[former].applied = self.log.len();
        self.nodes[former].is_up = !is_dead;
        self.stale = (!is_dead).then_some(former);
        self.leader = next;
        self.term += 1;
        self.heartbeat();
    }

    /// Drops all proposals except the oldest `survive`. Their results are not reported, because the
    /// leader that accepted the requests was replaced.
    fn truncate_proposals(&mut self, survive: usize) {
        self.requested.clear();
        self.proposed.truncate(survive);
        self.proposed.iter_mut().for_each(|proposal| proposal.waits = Waiter::Nobody);
        self.blocking_proposals = self.proposed.len();
    }

    /// Stops all nodes. Only the oldest `survive` proposals are committed after a restart.
    pub(crate) fn stop(&mut self, survive: usize) {
        self.truncate_proposals(survive);
        self.stale = None;
        self.nodes.iter_mut().for_each(|node| node.is_up = false);
    }

    /// Makes the deposed leader step down.
    pub(crate) fn depose_stale_leader(&mut self) {
        self.stale = None;
    }

    /// Writes a snapshot on `node`.
    pub(crate) fn snapshot(&mut self, node: usize) {
        let rows = self.state_of(node).rows().collect();
        let applied = if node == self.leader { self.log.len() } else { self.nodes[node].applied };
        self.nodes[node].snapshot = (applied, rows);
    }

    /// Restarts all stopped nodes from their snapshots. If the leader was among them, it is elected
    /// again.
    pub(crate) fn restart(&mut self) -> Result<(), Violation> {
        let region = self.region.clone();
        let leader = self.leader;
        let is_elected = !self.is_up(leader);
        for (index, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| !node.is_up) {
            self.clocks.restart(index);
            if index == leader {
                node.is_up = true; // its state already includes all committed commands
                continue;
            }
            let (applied, rows) = &node.snapshot;
            let state =
                RegionState::from_rows(region.clone(), Partition::Aws, rows.iter().cloned())
                    .map_err(|error| Violation::new("a snapshot can be read", error.to_string()))?;
            (node.applied, node.state, node.is_up) = (*applied, state, true);
        }
        if is_elected {
            self.term += 1;
            self.heartbeat();
        }
        Ok(())
    }

    /// Restarts the Region if its leader is down.
    pub(crate) fn restart_if_down(&mut self) -> Result<(), Violation> {
        if self.is_up(self.leader) { Ok(()) } else { self.restart() }
    }

    /// Checks that all nodes have the same rows after they have applied the whole log.
    pub(crate) fn check_equal(&mut self) -> Result<(), Violation> {
        for node in 0..NODES {
            self.catch_up(node, usize::MAX)?;
            if node != self.leader && !self.nodes[node].state.rows().eq(self.state.rows()) {
                let what = format!("node {node} of {} has other rows than the leader", self.region);
                return Err(Violation::new("equal log, equal state", what));
            }
        }
        Ok(())
    }
}

/// Returns a hash of the changed rows and of the success of a command.
fn hash_effects(applied: &Applied) -> u64 {
    let mut hasher = DefaultHasher::new();
    for change in &applied.changes {
        change.key.hash(&mut hasher);
        change.value.hash(&mut hasher);
    }
    applied.outcome.is_ok().hash(&mut hasher);
    hasher.finish()
}

/// Maximum number of waiting proposals. Further ones are refused, as by the real queue.
const PROPOSALS_MAX: usize = 512;
