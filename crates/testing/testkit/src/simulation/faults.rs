//! Faults of nodes, links and clocks, and recovery from them.

use std::time::Duration;

use meridian_model::time::days;
use meridian_state::Op;

use super::Violation;
use super::clocks::{Fault, GRACE};
use super::group::{NODES, Waiter};
use super::world::{World, random_node};
use crate::Seed;

impl World {
    pub(crate) fn cause_fault(&mut self, seed: &mut Seed) -> Result<(), Violation> {
        let at = self.random_group(seed);
        // Repairs are as frequent as faults. Otherwise all nodes would soon be down.
        let mends = seed.below(2) == 0;
        match seed.below(11) {
            0..2 if mends => self.restart_nodes(at)?,
            0 => self.replace_leader(at, true, seed),
            1 => self.replace_leader(at, false, seed),
            2 | 3 => self.restart_nodes(at)?,
            4 => self.groups[at].snapshot(random_node(seed)),
            5 => self.cut_or_restore_links(at, seed),
            6 => {
                let to = self.random_group(seed);
                self.trace_step(|world| {
                    format!("the link {} to {} breaks", world.name(at), world.name(to))
                });
                self.links[at][to].session = None;
            }
            7 => self.repeat_command(at, seed),
            8 if mends => self.stop_region(at, seed),
            _ if mends => self.correct_clocks(at),
            _ => self.disturb_clocks(at, seed),
        }
        self.end_sessions();
        Ok(())
    }

    /// Ends the sessions whose sender or receiver no longer leads its Region. A node that leads
    /// again later must not continue them.
    fn end_sessions(&mut self) {
        for (from, to) in self.pairs() {
            self.links[from][to].check_leaders(&self.groups[from], &self.groups[to]);
        }
    }

    /// Restarts the stopped nodes of a Region, and makes a deposed leader step down.
    fn restart_nodes(&mut self, at: usize) -> Result<(), Violation> {
        self.trace_step(|world| {
            format!("{}: stopped nodes restart, a deposed leader steps down", world.name(at))
        });
        self.groups[at].depose_stale_leader();
        self.groups[at].restart()
    }

    fn replace_leader(&mut self, at: usize, is_dead: bool, seed: &mut Seed) {
        let next = random_node(seed);
        let survive = seed.below(3);
        self.trace_step(|world| {
            let what = if is_dead { "crashes" } else { "is deposed" };
            format!(
                "{}: the leader {what}, node {next} is the new one, {survive} proposals survive",
                world.name(at)
            )
        });
        self.count(if is_dead { "a leader crashes" } else { "a leader is deposed" });
        self.groups[at].replace_leader(next, is_dead, usize::try_from(survive).expect("few"));
    }

    fn cut_or_restore_links(&mut self, at: usize, seed: &mut Seed) {
        let mends = seed.below(2) == 0;
        let one = self.random_group(seed);
        let whole = seed.below(3) == 0;
        for other in (0..self.groups.len()).filter(|other| *other != at && (whole || *other == one))
        {
            let pair = (at.min(other), at.max(other));
            if mends {
                self.cut.remove(&pair);
            } else {
                self.cut.insert(pair);
                self.links[at][other].session = None;
                self.links[other][at].session = None;
                self.count("a link is cut");
            }
        }
        self.trace_step(|world| {
            format!("{}: links are cut or restored; now cut: {:?}", world.name(at), world.cut)
        });
    }

    /// Proposes a command of an earlier session again.
    fn repeat_command(&mut self, to: usize, seed: &mut Seed) {
        let from = self.random_group(seed);
        let Some(op) = self.links[from][to].past_command(seed.draw()).cloned() else { return };
        self.trace_step(|world| {
            format!("{}: a message from {} is repeated", world.name(to), world.name(from))
        });
        self.count("a message is repeated");
        self.propose(to, op, Waiter::Nobody);
    }

    /// Stops all nodes of a Region until some time has passed.
    fn stop_region(&mut self, at: usize, seed: &mut Seed) {
        let survive = seed.below(3);
        self.trace_step(|world| {
            format!("{}: all nodes stop, {survive} proposals survive", world.name(at))
        });
        self.count("all nodes of a Region stop");
        self.groups[at].stop(usize::try_from(survive).expect("few"));
    }

    /// Makes one or more clocks of a Region wrong.
    fn disturb_clocks(&mut self, at: usize, seed: &mut Seed) {
        let by = *seed.pick(&[Duration::from_mins(10), Duration::from_hours(1), days(1), days(31)]);
        let fault = *seed.pick(&[
            Fault::Ahead(by),
            Fault::Ahead(by),
            Fault::Behind(by),
            Fault::Stopped,
            Fault::Fast,
        ]);
        let first = random_node(seed);
        let count = *seed.pick(&[1, 1, 2, NODES]);
        self.trace_step(|world| {
            format!("{}: {count} clocks, from node {first} on: {fault:?}", world.name(at))
        });
        if matches!(fault, Fault::Ahead(_) | Fault::Behind(_)) {
            self.count("a clock jumps");
        }
        self.groups[at].clocks.apply_fault((first..first + count).map(|node| node % NODES), fault);
    }

    fn correct_clocks(&mut self, at: usize) {
        self.trace_step(|world| format!("{}: all clocks are set right", world.name(at)));
        self.groups[at].clocks.correct();
        self.groups[at].heartbeat();
    }

    pub(crate) fn advance_random_time(&mut self, seed: &mut Seed) -> Result<(), Violation> {
        let passed = match seed.below(8) {
            0..3 => Duration::from_secs(1 + seed.below(1_200)),
            3 => days(1),
            4 => days(8),
            _ => days(91),
        };
        self.trace_step(|_| format!("{passed:?} pass"));
        self.advance_time(passed)?;
        for at in 0..self.groups.len() {
            if seed.below(2) == 0 {
                self.groups[at].restart_if_down()?;
                self.propose(at, Op::Tick, Waiter::Nobody);
            }
        }
        Ok(())
    }

    /// Advances the time by `passed`. Clocks of Regions in which a majority is wrong are corrected
    /// in time. Until then, time advances in steps that are so short that nodes do not notice a
    /// fast clock.
    fn advance_time(&mut self, passed: Duration) -> Result<(), Violation> {
        let end = self.time.now().plus(passed);
        while self.time.now() < end {
            let is_wrong = self.groups.iter().any(|group| group.clocks.is_majority_wrong());
            let next = if is_wrong { end.min(self.time.now().plus(WRONG_STEP)) } else { end };
            self.time.advance_to(next);
            for at in 0..self.groups.len() {
                self.groups[at].heartbeat();
                if self.groups[at].clocks.must_be_corrected() {
                    self.propose(at, Op::Tick, Waiter::Nobody);
                    self.commit_all(at)?;
                    self.correct_clocks(at);
                }
            }
        }
        Ok(())
    }

    /// Repairs all faults and completes all work that is pending.
    pub(crate) fn repair_all_faults(&mut self) -> Result<(), Violation> {
        self.trace_step(|_| "everything heals".to_owned());
        self.cut.clear();
        for at in 0..self.groups.len() {
            self.groups[at].depose_stale_leader();
            self.groups[at].restart()?;
            self.correct_clocks(at);
            self.propose(at, Op::Tick, Waiter::Nobody);
        }
        self.end_sessions();
        self.deliver_all_messages()?;
        self.advance_time(GRACE)?;
        // A rotation that became due during another one starts only after that one.
        for _ in 0..3 {
            self.deliver_all_messages()?;
            (0..self.groups.len()).for_each(|at| self.propose_due_work(at));
            self.deliver_all_messages()?;
            self.request_unknown_replicas();
            self.promote_replicas_without_primary();
        }
        self.deliver_all_messages()
    }

    /// Commits proposals and delivers messages until none are left.
    pub(crate) fn deliver_all_messages(&mut self) -> Result<(), Violation> {
        for _ in 0..SETTLE_ROUNDS_MAX {
            (0..self.groups.len()).try_for_each(|at| self.commit_all(at))?;
            if self.is_quiet() {
                return self.check();
            }
            for (from, to) in self.pairs() {
                let sender = self.groups[from].leader();
                for _ in 0..8 {
                    self.send(from, to, sender)?;
                }
                for _ in 0..8 {
                    self.deliver(from, to);
                    self.acknowledge(from, to);
                }
            }
            self.check()?;
        }
        Err(Violation::new(
            "all messages arrive",
            format!("some are still pending after {SETTLE_ROUNDS_MAX} rounds"),
        ))
    }

    fn commit_all(&mut self, at: usize) -> Result<(), Violation> {
        while self.groups[at].can_commit() {
            self.commit(at)?;
        }
        Ok(())
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        let count = self.groups.len();
        (0..count)
            .flat_map(|from| (0..count).map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .collect()
    }
}

/// Maximum number of rounds until all messages have arrived. A usual run needs a tenth of them.
const SETTLE_ROUNDS_MAX: usize = 1_000;

/// Length of a step while clocks are wrong. A fast clock gains less than a minute in this time.
const WRONG_STEP: Duration = Duration::from_mins(30);

const _: () = assert!(NODES >= 3, "with fewer nodes, no leader can be replaced after a crash");
