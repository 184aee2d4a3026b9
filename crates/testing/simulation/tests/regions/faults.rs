//! Faults of nodes, links and clocks, and the passing of time.

use std::time::Duration;

use meridian_fuzz_support::Seed;
use meridian_model::time::days;
use meridian_model::{KeyId, RotationType, Timestamp};
use meridian_state::records::last_copies::{Delay, Verdicts};
use meridian_state::tables::schedule::Due;
use meridian_state::{Op, RegionState};

use crate::clocks::{Clocks, Fault, GRACE, NODES};
use crate::world::{Feature, World};

/// While clocks are wrong, time passes in steps in which nodes don't notice a fast clock.
const WRONG_STEP: Duration = Duration::from_mins(30);
/// Smaller clock errors are not corrected.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(5);

impl World {
    pub(crate) fn step_of_faults(&mut self, seed: &mut Seed) {
        let at = self.random_region(seed);
        let other = self.random_region(seed);
        if self.has(Feature::Crashes) {
            self.disturb_nodes(at, &mut seed.derive("nodes"));
        }
        if self.has(Feature::Cuts) {
            self.disturb_link(at, other, &mut seed.derive("links"));
        }
        if self.has(Feature::WrongClocks) {
            self.disturb_clocks(at, &mut seed.derive("clocks"));
        }
    }

    fn disturb_nodes(&mut self, at: usize, seed: &mut Seed) {
        match seed.below(64) {
            0 => self.nodes[at].start_follower(&self.groups[at]),
            1..5 => drop(self.nodes[at].stalled.get_or_insert_default()),
            5..10 => self.crash_leader(at, *seed.pick(&[0, 1, 2])),
            10..12 => {
                self.crash_leader(at, *seed.pick(&[0, 1, 2]));
                self.note(format!("{}: goes down", self.region(at)));
                self.reached.insert("a Region goes down");
                self.nodes[at].is_down = true;
            }
            12..22 => self.resume(at),
            22..32 => self.resume_and_greet(at),
            _ => {}
        }
    }

    /// A Region that starts makes the others drop their backlogs, so that revocations come first.
    fn resume_and_greet(&mut self, at: usize) {
        let was_down = self.nodes[at].is_down;
        self.resume(at);
        for peer in self.all().filter(|_| was_down) {
            if self.connect(at, peer) && self.trim(peer, at) {
                self.reached.insert("a starting Region causes a trim");
            }
        }
    }

    /// The next leader commits the oldest `surviving` requests, but their clients get no answer.
    fn crash_leader(&mut self, at: usize, surviving: usize) {
        self.note(format!("{}: loses its leader", self.region(at)));
        if let Some(follower) = self.nodes[at].follower.take() {
            self.reached.insert("a follower takes over from a crashed leader");
            if !follower.rows().eq(self.groups[at].rows()) {
                self.violations.push(format!("a follower in {} has other rows", follower.region()));
            }
            self.groups[at] = *follower;
        }
        if let Some(clocks) = &mut self.nodes[at].clocks {
            clocks.replace_leader(self.now);
        }
        self.commit_stalled(at, surviving);
        self.nodes[at].late.clear();
        self.abort_requests(at);
    }

    fn commit_stalled(&mut self, at: usize, count: usize) {
        for (what, op) in self.nodes[at].stalled.take().into_iter().flatten().take(count) {
            self.reached.insert("a request is committed late");
            self.request(at, &what, op);
        }
    }

    fn resume(&mut self, at: usize) {
        if std::mem::take(&mut self.nodes[at].is_down) {
            self.note(format!("{}: starts again", self.region(at)));
            if let Some(clocks) = &mut self.nodes[at].clocks {
                clocks.restart_all(self.now);
            }
            self.configure(at);
        }
        self.commit_stalled(at, usize::MAX);
    }

    fn disturb_link(&mut self, from: usize, to: usize, seed: &mut Seed) {
        match seed.below(32) {
            0..2 => self.cut(from, to),
            2 => self.all().for_each(|other| {
                self.cut(from, other);
                self.cut(other, from);
            }),
            3..6 if !self.cuts.is_empty() => {
                self.note("all links are repaired".to_owned());
                self.cuts.clear();
            }
            6..10 if self.connect(from, to) => {
                self.deliver(from, to, 1 + seed.below(8)); // the acknowledgement is lost
            }
            10..14 if self.connect(from, to) => {
                let envelope = self.next_envelope(from, to);
                self.nodes[to].late.extend(envelope);
            }
            14..24 if self.serves(to) => {
                for envelope in std::mem::take(&mut self.nodes[to].late) {
                    self.reached.insert("a message is committed late");
                    self.apply_envelope(to, envelope);
                }
            }
            _ => {}
        }
    }

    fn cut(&mut self, from: usize, to: usize) {
        if from != to && self.cuts.insert((from, to)) {
            self.note(format!("{}: cannot reach {}", self.region(from), self.region(to)));
            self.reached.insert("a link is cut");
        }
    }

    fn disturb_clocks(&mut self, at: usize, seed: &mut Seed) {
        let by = *seed.pick(&[Duration::from_mins(10), Duration::from_hours(1), days(1), days(31)]);
        let fault = *seed.pick(&[Fault::Ahead(by), Fault::Behind(by), Fault::Stopped, Fault::Fast]);
        match seed.below(32) {
            0 => self.set_clocks(at, *seed.pick(&[1, 2, NODES]), fault),
            1..5 => self.correct_clocks(at),
            _ => {}
        }
    }

    pub(crate) fn set_clocks(&mut self, at: usize, count: usize, fault: Fault) {
        self.note(format!("{}: {count} clocks are {fault:?}", self.region(at)));
        let clocks = self.nodes[at].clocks.get_or_insert_with(|| Clocks::new(self.now));
        clocks.apply_fault(self.now, count, fault);
    }

    pub(crate) fn correct_clocks(&mut self, at: usize) {
        if self.has_wrong_time(at) {
            self.note(format!("{}: has the right time again", self.region(at)));
        }
        if let Some(clocks) = &mut self.nodes[at].clocks {
            clocks.correct(self.now);
        }
    }

    fn has_wrong_time(&self, at: usize) -> bool {
        self.nodes[at].clocks.as_ref().is_some_and(Clocks::is_majority_wrong)
    }

    /// An operator corrects a majority of wrong clocks just before the grace period ends.
    pub(crate) fn let_time_pass(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        while self.now < end {
            let is_wrong = self.all().any(|at| self.has_wrong_time(at));
            self.now = if is_wrong { end.min(self.now.plus(WRONG_STEP)) } else { end };
            for at in self.all() {
                let clocks = self.nodes[at].clocks.as_ref();
                if clocks.is_some_and(|clocks| clocks.must_be_corrected(self.now)) {
                    self.do_due_work(at);
                    self.correct_clocks(at);
                }
            }
        }
    }

    pub(crate) fn let_days_pass(&mut self, count: u32) {
        self.note(format!("{count} days pass"));
        self.let_time_pass(days(count));
        self.all().for_each(|at| self.do_due_work(at));
    }

    fn do_due_work(&mut self, at: usize) {
        if !self.serves(at) {
            return;
        }
        let before = self.groups[at].clone();
        self.commit(at, Op::Tick);
        self.judge_due_keys(at);
        for due in before.due(self.groups[at].clock()) {
            match due {
                Due::Rotation(key_id) => {
                    let op = self.rotation(key_id, RotationType::Automatic);
                    if self.request(at, &format!("rotates {key_id} on schedule"), op) {
                        self.reached.insert("a key is rotated on schedule");
                    }
                }
                Due::Deletion(_) => self.check_date(at, &before, due, "a key is deleted"),
                Due::Expiry(..) => self.check_date(at, &before, due, "imported material expires"),
            }
        }
    }

    /// Asks the reachable Regions about the multi-Region keys whose date has come.
    fn judge_due_keys(&mut self, at: usize) {
        let state = &self.groups[at];
        let due: Vec<KeyId> = state.keys_to_judge().collect();
        if due.is_empty() {
            return;
        }
        let is_reachable = |to: &usize| {
            let is_cut = self.cuts.contains(&(at, *to)) || self.cuts.contains(&(*to, at));
            *to != at && self.serves(*to) && !is_cut
        };
        let answer = |from: usize| Some((self.region(from), self.groups[from].testimony(&due)?));
        let answers = self.all().filter(is_reachable).filter_map(answer).collect();
        let keys = due.iter().map(|key_id| (*key_id, state.verdict(*key_id, &answers))).collect();
        let asked_at = state.clock().max(self.time(at));
        self.commit(at, Op::ApplyVerdicts(Verdicts { asked_at, keys }));
        for key_id in due {
            if let Some(Delay::LastCopy(keys)) = self.groups[at].deletion_delay(key_id) {
                self.reached.insert("the last copy of a key is kept");
                let missed = keys.0.keys().cloned().collect();
                self.key_ledger.warn(&self.groups, at, key_id, missed, self.fault_model.tier());
            }
        }
    }

    /// Nothing may be destroyed before its date in true time.
    fn check_date(&mut self, at: usize, before: &RegionState, due: Due, event: &'static str) {
        if date_of(&self.groups[at], due).is_some() {
            return;
        }
        self.note(format!("{}: {due:?}", self.region(at)));
        self.reached.insert(event);
        let tolerance = self.nodes[at].clocks.as_ref().map_or(Duration::ZERO, Clocks::early_max);
        if date_of(before, due) > Some(self.now.plus(tolerance)) {
            self.violations.push(format!("{event} too early in {}", self.region(at)));
        }
    }

    pub(crate) fn repair_faults(&mut self) -> Result<(), String> {
        self.cuts.clear();
        for at in self.all() {
            self.correct_clocks(at);
            self.resume(at);
            self.do_due_work(at);
        }
        if !self.has(Feature::WrongClocks) {
            return Ok(());
        }
        self.let_time_pass(GRACE + CLOCK_ERROR_MAX);
        for at in self.all() {
            self.do_due_work(at);
            let state = &self.groups[at];
            let error = self.now.since(state.clock()).max(state.clock().since(self.now));
            let is_overdue = state.due(self.now).any(|due| match due {
                Due::Deletion(key_id) => state.deletion_delay(key_id).is_none(),
                Due::Expiry(..) => true,
                Due::Rotation(_) => false,
            });
            if self.serves(at) && (error > CLOCK_ERROR_MAX || is_overdue) {
                return Err(format!("{} has the wrong time, or overdue work", state.region()));
            }
        }
        Ok(())
    }
}

fn date_of(state: &RegionState, due: Due) -> Option<Timestamp> {
    match due {
        Due::Deletion(key_id) => state.key(key_id)?.deletion?.due,
        Due::Expiry(key_id, material_id) => {
            state.material(key_id, material_id)?;
            state.version(key_id, material_id)?.import.as_ref()?.valid_to
        }
        Due::Rotation(_) => None,
    }
}
