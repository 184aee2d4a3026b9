//! The driver of a simulation: it starts and stops nodes, cuts the network, and judges the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use meridian_consensus::{Group, MemberStatus};
use meridian_fuzz_support::{Reached, Seed, SeedFailure};
use meridian_ledger::Outcome;
use meridian_model::Timestamp;
use parking_lot::Mutex;
use tracing_subscriber::EnvFilter;
use turmoil::Sim;

use crate::disk::Disk;
use crate::node::{Hindrance, Machine, Settings, host};
use crate::shared::{Shared, TICK};
use crate::workload::FOREIGN_KEY;

/// The time within which a group without faults must have repaired itself.
pub(crate) const RECOVERY: Duration = Duration::from_secs(20);

/// The group that a world simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Production,
    /// A Region with the same name in another deployment.
    Staging,
    /// The same Region, before all its disks were replaced.
    EarlierGroup,
}

/// A run without violations.
#[derive(PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) reached: Reached,
    /// The committed entries, which contain the time of each change.
    history: BTreeMap<u64, Bytes>,
}

pub(crate) struct Failure {
    seed: u64,
    violations: Vec<String>,
    steps: Vec<String>,
}

impl SeedFailure for Failure {
    fn summary(&self) -> String {
        self.violations[0].clone()
    }

    fn details(&self) -> String {
        let violations: Vec<_> = self.violations.iter().take(5).map(String::as_str).collect();
        format!(
            "{}\n\n{}\n\nto repeat: cargo simulate --from {} --seeds 1",
            self.steps.join("\n"),
            violations.join("\n"),
            self.seed
        )
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{}", self.details())
    }
}

pub(crate) struct World {
    sim: Sim<'static>,
    seed: u64,
    pub(crate) shared: Arc<Shared>,
    machines: BTreeMap<u64, Arc<Machine>>,
    /// The directions in which messages get lost.
    cuts: BTreeSet<(u64, u64)>,
    steps: Vec<String>,
}

impl World {
    /// Returns a world with `size` founding members and one spare machine. No node runs yet.
    pub(crate) fn new(seed: u64, size: u64, origin: Origin) -> Self {
        if let Ok(filter) = EnvFilter::try_from_default_env() {
            let _ = tracing_subscriber::fmt().with_env_filter(filter).without_time().try_init();
        }
        let mut random = Seed::new(seed);
        let mut sim = turmoil::Builder::new()
            .rng_seed(random.draw())
            .tick_duration(TICK)
            .max_message_latency(Duration::from_millis(5 + random.below(25)))
            .udp_capacity(100_000)
            .enable_random_order()
            .build();
        let (deployment, first_key, day) = match origin {
            Origin::Production => ("production", 0, 20_000),
            Origin::Staging => ("staging", FOREIGN_KEY, 19_000),
            Origin::EarlierGroup => ("production", FOREIGN_KEY, 19_000),
        };
        let shared = Arc::new(Shared::new(random, first_key));
        let mut machines = BTreeMap::new();
        for node in 1..=size + 1 {
            let epoch = Timestamp::from_millis(day * 86_400_000 + shared.below(2_000));
            let machine = Arc::new(Machine {
                node,
                shared: Arc::clone(&shared),
                settings: Settings { deployment, members: Mutex::new(size.max(node)), epoch },
                disk: Mutex::new(Disk::empty()),
                hindrance: Mutex::default(),
                process: Mutex::default(),
            });
            machines.insert(node, Arc::clone(&machine));
            sim.host(host(node), move || Arc::clone(&machine).run());
            sim.crash(host(node));
        }
        Self { sim, seed, shared, machines, cuts: BTreeSet::new(), steps: Vec::new() }
    }

    /// Returns a world whose founding members have formed their group and acknowledged changes.
    pub(crate) fn formed(seed: u64, size: u64, origin: Origin) -> Self {
        let mut world = Self::new(seed, size, origin);
        (1..=size).for_each(|node| world.start(node));
        world.run_for(Duration::from_secs(2));
        world.require_progress();
        world
    }

    pub(crate) fn note(&mut self, step: &str) {
        tracing::info!(target: "meridian_simulation", at = ?self.sim.elapsed(), "{step}");
        self.steps.push(format!("{:>8.3?}  {step}", self.sim.elapsed()));
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.shared.violations.lock().is_empty()
    }

    pub(crate) fn has_missed_a_deadline(&self) -> bool {
        self.shared.violations.lock().iter().any(|violation| violation.contains("not within"))
    }

    fn step(&mut self) {
        self.shared.set_time(self.sim.elapsed() + TICK);
        if let Err(error) = self.sim.step() {
            self.shared.violate(&error.to_string());
        }
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.sim.elapsed() + duration;
        while self.sim.elapsed() < end {
            self.step();
        }
    }

    /// Runs until `holds` is true. It is a violation if that takes longer than `limit`.
    pub(crate) fn require(&mut self, what: &str, limit: Duration, holds: impl Fn(&Self) -> bool) {
        let end = self.sim.elapsed() + limit;
        while !holds(self) {
            if self.sim.elapsed() >= end {
                return self.shared.violate(&format!("not within {limit:?}: {what}"));
            }
            self.run_for(TICK * 10);
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.shared.ledger.lock().changes(Outcome::Acknowledged)
    }

    /// Runs until `count` more changes are acknowledged.
    pub(crate) fn require_changes(&mut self, count: usize) {
        let wanted = self.acknowledged() + count;
        self.require("changes are acknowledged", RECOVERY, |world| world.acknowledged() >= wanted);
    }

    pub(crate) fn require_progress(&mut self) {
        self.require_changes(3);
    }

    pub(crate) fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    /// Returns the group of a running node. Outside its host, the ages in its status are wrong.
    pub(crate) fn group(&self, node: u64) -> Option<Group> {
        self.machines[&node].process().map(|process| process.group.clone())
    }

    pub(crate) fn is_running(&self, node: u64) -> bool {
        self.machines[&node].process().is_some()
    }

    /// Returns the running node that leads in the highest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let term = |node| {
            let leadership = *self.group(node)?.leadership().borrow();
            leadership.is_leader.then_some((leadership.term, node))
        };
        self.nodes().into_iter().filter_map(term).max().map(|(_, node)| node)
    }

    /// Returns the nodes that have diverged according to the status of the leader.
    pub(crate) fn diverged_by_report(&self) -> Vec<u64> {
        let leader = self.leader().and_then(|leader| self.group(leader));
        let members = leader.map(|leader| leader.status().members).unwrap_or_default();
        let has_diverged = |member: &MemberStatus| {
            member.report.as_ref().is_some_and(|report| report.has_diverged)
        };
        members.into_iter().filter(has_diverged).map(|member| member.node.0).collect()
    }

    pub(crate) fn start(&mut self, node: u64) {
        assert!(!self.is_running(node));
        self.note(&format!("node {node} starts"));
        self.sim.bounce(host(node));
        self.step();
    }

    pub(crate) fn crash(&mut self, node: u64) {
        let process = self.machines[&node].process.lock().take();
        self.sim.crash(host(node));
        self.hinder(node, Hindrance::None);
        if let Some(process) = process {
            self.note(&format!("node {node} crashes"));
            process.log.crash();
            // Otherwise the whole machine has failed, and callers wait for their timeout.
            if self.shared.below(2) == 0 {
                self.shared.mail.lock().reset_connections_to(node);
            }
        }
    }

    /// Stops a node cleanly.
    pub(crate) fn stop(&mut self, node: u64) {
        self.note(&format!("node {node} stops"));
        self.hinder(node, Hindrance::None);
        self.machines[&node].process().unwrap().stop.notify_one();
        self.require("the node stops", RECOVERY, |world| !world.is_running(node));
        self.crash(node);
    }

    pub(crate) fn hinder(&mut self, node: u64, hindrance: Hindrance) {
        if std::mem::replace(&mut *self.machines[&node].hindrance.lock(), hindrance) != hindrance {
            self.note(&format!("node {node} is hindered by: {hindrance:?}"));
        }
    }

    pub(crate) fn is_hindered(&self, node: u64) -> bool {
        *self.machines[&node].hindrance.lock() != Hindrance::None
    }

    /// Lists all machines in the configuration of `node`, as `member add` requires.
    pub(crate) fn configure_all_members(&self, node: u64) {
        *self.machines[&node].settings.members.lock() = self.machines.len() as u64;
    }

    pub(crate) fn with_disk<T>(&self, node: u64, look: impl FnOnce(&Disk) -> T) -> T {
        look(&self.machines[&node].disk.lock())
    }

    /// Crashes a node and replaces its disk. Returns the former one.
    pub(crate) fn swap_disk(&mut self, node: u64, disk: Disk, description: &str) -> Disk {
        self.crash(node);
        self.note(&format!("node {node} gets {description}"));
        std::mem::replace(&mut *self.machines[&node].disk.lock(), disk)
    }

    /// Drops the messages from one node to another.
    pub(crate) fn cut(&mut self, from: u64, to: u64) {
        if from != to && self.cuts.insert((from, to)) {
            self.note(&format!("messages from node {from} to node {to} get lost"));
            self.sim.partition_oneway(host(from), host(to));
        }
    }

    pub(crate) fn isolate(&mut self, node: u64) {
        for other in self.nodes() {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    pub(crate) fn is_cut(&self, from: u64, to: u64) -> bool {
        self.cuts.contains(&(from, to))
    }

    pub(crate) fn heal(&mut self) {
        self.note("the network is healed");
        self.shared.mail.lock().loss_percent = 0;
        for (from, to) in std::mem::take(&mut self.cuts) {
            self.sim.repair_oneway(host(from), host(to));
        }
    }

    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.shared.is_idle.store(is_idle, Ordering::Relaxed);
    }

    /// Returns whether `nodes` all run, vote, and have byte for byte the same state.
    pub(crate) fn agree(&self, nodes: &[u64]) -> bool {
        let groups: Vec<Group> = nodes.iter().filter_map(|node| self.group(*node)).collect();
        let same = |pair: &[Group]| pair[0].state().rows().eq(pair[1].state().rows());
        groups.len() == nodes.len()
            && groups.iter().all(Group::has_intact_state)
            && groups.windows(2).all(same)
    }

    /// Requires that `members` accept changes and reach the same state, and checks the ledger.
    pub(crate) fn finish(mut self, members: &[u64]) -> Result<Passed, Failure> {
        if !self.has_failed() {
            self.require_progress();
            self.set_idle(true);
            self.require("all members have one state", RECOVERY, |world| world.agree(members));
            // Equal states may all lack the newest committed entries, so clients do the reading.
            self.shared.final_readers.lock().extend(members);
            let have_read = |world: &Self| world.shared.final_readers.lock().is_empty();
            self.require("all members return every key", RECOVERY, have_read);
        }
        self.judge()
    }

    /// Ends all nodes and checks the ledger.
    pub(crate) fn judge(mut self) -> Result<Passed, Failure> {
        let steps = self.steps.clone();
        self.nodes().into_iter().for_each(|node| self.crash(node));
        let ledger = std::mem::take(&mut *self.shared.ledger.lock());
        let mut violations: Vec<_> = ledger.violations().iter().map(ToString::to_string).collect();
        violations.append(&mut self.shared.violations.lock());
        if violations.is_empty() {
            let history = self.shared.history.lock().clone();
            Ok(Passed { reached: self.shared.reached.lock().clone(), history })
        } else {
            Err(Failure { seed: self.seed, violations, steps })
        }
    }
}

impl Drop for World {
    /// Breaks the cycles of references, so that the directories are removed.
    fn drop(&mut self) {
        for machine in self.machines.values() {
            machine.process.lock().take();
        }
    }
}
