//! Operator commands, and the careless operator, who gives them at any time and in any order.

use std::collections::BTreeMap;

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, Partition, Region};
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::recovery::RestorePlan;
use meridian_state::records::signed_promotions::{OperatorSignature, Role, SignedPromotion};
use meridian_state::{Command, Op, RegionState};

use crate::clocks::GRACE;
use crate::fault_model::Intervention;
use crate::ledger::Notes;
use crate::nodes::Nodes;
use crate::world::{Saved, World, choose, try_command};

impl World {
    pub(crate) fn operate(
        &mut self,
        at: usize,
        other: usize,
        seed: &mut Seed,
    ) -> Result<(), String> {
        match seed.below(24) {
            0..6 => self.back_up(at),
            6..9 => self.restore_any_backup(at, seed),
            9 => self.recover(at, seed.below(3)),
            10 => self.start_empty(at),
            11 => self.start_old_nodes(at, seed),
            12..14 => self.promote_anything(at, other, seed),
            14 => self.admit(at, other),
            15..17 => self.fail_back(at, other),
            17..21 => self.begin_admission(at, *seed.pick(&[1, 2, usize::MAX])),
            _ => self.admit_and_settle(at)?,
        }
        Ok(())
    }

    fn promote_anything(&mut self, at: usize, from: usize, seed: &mut Seed) {
        if seed.below(2) == 0 {
            self.promote_keys(at, &self.replicas_of(at, &self.region(from)), &self.reachable(seed));
        } else {
            self.promote_home(at, &self.reachable(seed));
        }
    }

    /// Lets `at` exchange messages with these Regions, as a promotion does.
    pub(crate) fn await_answers(&mut self, at: usize, reachable: &[usize]) {
        let links: Vec<_> = reachable.iter().flat_map(|peer| [(at, *peer), (*peer, at)]).collect();
        let result = self.settle_links(&links);
        self.violations.extend(result.err());
    }

    pub(crate) fn reachable(&self, seed: &mut Seed) -> Vec<usize> {
        let mut links = seed.derive("reachable");
        self.all().filter(|_| links.below(2) == 0).collect()
    }

    pub(crate) fn back_up(&mut self, at: usize) {
        if self.serves(at) && !self.is_removing() {
            self.note(format!("{}: backup {}", self.region(at), self.backups.len()));
            self.fault_model.note_backup(self.region(at), self.backups.len());
            self.backups.push(self.save(at));
        }
    }

    /// A user can delete the keys that have a set's last changes, while a restore brings back an
    /// older one. The Regions then continue without those changes, which only backups still have.
    pub(crate) fn note_abandoned_backups(&mut self) {
        let sets = self.key_ledger.sets.iter();
        for (key_id, _) in sets.filter(|(_, set)| set.has_deleted_key()) {
            let agreed = self.groups.iter().find_map(|state| state.set_copy(*key_id));
            let Some(agreed) = agreed else { continue };
            for (number, Saved { state, .. }) in self.backups.iter().enumerate() {
                let Some(saved) = state.set_copy(*key_id) else { continue };
                let has_lost_version =
                    saved.versions.keys().any(|id| !agreed.versions.contains_key(id));
                if has_lost_version || saved.record.replaces(&agreed.record) {
                    self.fault_model.abandon_backup(state.region().clone(), number);
                }
            }
        }
    }

    pub(crate) fn save(&self, at: usize) -> Saved {
        let state = self.groups[at].clone();
        let notes = self.ledger.notes(at);
        let key_notes = self.key_ledger.notes(at);
        Saved { at, state, notes, key_notes }
    }

    fn restore_any_backup(&mut self, at: usize, seed: &mut Seed) {
        let own = (0..self.backups.len()).filter(|number| self.backups[*number].at == at);
        let number = choose(seed, own).unwrap();
        self.restore(number, seed.below(3));
    }

    pub(crate) fn restore(&mut self, number: usize, node: u64) {
        let backup = self.backups[number].clone();
        let at = backup.at;
        if backup.state.format() < self.formats[at] {
            self.reached.insert("a backup in the old format is restored after the upgrade");
        }
        self.fault_model.note(Intervention::Restore { region: self.region(at), backup: number });
        self.begin_group(backup, &format!("is restored from backup {number}"), node);
    }

    pub(crate) fn recover(&mut self, at: usize, node: u64) {
        self.fault_model.note(Intervention::RecoveryOrRemoval(self.region(at)));
        self.begin_group(self.save(at), "is recovered", node);
    }

    /// Recovers a Region because the status says so, which is no further disaster.
    pub(crate) fn recover_as_told(&mut self, at: usize) {
        self.begin_group(self.save(at), "is recovered", 0);
    }

    fn begin_group(&mut self, mut saved: Saved, what: &str, node: u64) {
        let at = saved.at;
        let plan = |world: &Self, node| RestorePlan {
            now: world.time(at),
            complete_until: saved.state.clock(),
            peers: world.all().filter(|peer| *peer != at).map(|peer| world.region(peer)).collect(),
            deletions_held_until: world.time(at).plus(GRACE),
            domain_keys: Vec::new(),
            node,
            expected_nodes: BTreeMap::new(),
            missing_changes: Vec::new(),
            known_backups: None,
        };
        // A group is named by its node and the second of its restore. No node is restored twice at
        // the same time on its clock, but several nodes can be.
        let restored = |node| {
            let mut state = saved.state.clone();
            if self.formats[at] > OWNERSHIP_FORMAT {
                meridian_state::prepare_restore(&mut state);
            }
            let format = self.formats[at].min(OWNERSHIP_FORMAT);
            try_command(&mut state, &Command { at: self.time(at), op: Op::RaiseFormat(format) });
            meridian_state::restore(&mut state, plan(self, node));
            state
        };
        let is_new = |new: &RegionState| {
            let mut others = self.stopped.iter().map(|saved| &saved.state).chain(&self.groups);
            others.all(|other| other.group() != new.group())
        };
        saved.state = (node + 1..u64::MAX).map(restored).find(is_new).unwrap();
        self.replace_group(saved, what);
    }

    fn start_empty(&mut self, at: usize) {
        if let Some(clocks) = &mut self.nodes[at].clocks {
            clocks.restart_all(self.now);
        }
        // An empty group is named by the millisecond in which it begins.
        let mut earlier = self.stopped.iter().map(|saved| &saved.state).chain(&self.groups);
        if earlier.any(|state| state.began_at() == Some(self.time(at))) {
            self.correct_clocks(at);
        }
        let state = RegionState::new(self.region(at), Partition::Aws);
        let notes = Notes::default();
        let key_notes = BTreeMap::new();
        self.replace_disks(Saved { at, state, notes, key_notes }, "starts empty");
    }

    fn start_old_nodes(&mut self, at: usize, seed: &mut Seed) {
        let own = (0..self.stopped.len()).filter(|number| self.stopped[*number].at == at);
        if let Some(number) = choose(seed, own) {
            let saved = self.stopped.remove(number);
            self.replace_disks(saved, &format!("runs on the old nodes {number}"));
        }
    }

    /// Starts a Region on other disks, without a restore.
    pub(crate) fn replace_disks(&mut self, saved: Saved, what: &str) {
        self.fault_model.note(Intervention::Mistake("a Region on other disks"));
        self.replace_group(saved, what);
    }

    fn replace_group(&mut self, Saved { at, state, notes, key_notes }: Saved, what: &str) {
        self.note(format!("{}: {what}", self.region(at)));
        self.abort_requests(at);
        self.stopped.push(self.save(at));
        self.key_ledger.replace(at, key_notes, &state);
        self.groups[at] = state;
        self.nodes[at] = Nodes { clocks: self.nodes[at].clocks.take(), ..Nodes::default() };
        if let Some(clocks) = &mut self.nodes[at].clocks {
            clocks.restart_all(self.now);
        }
        self.ledger.replace(at, notes, &self.groups);
        self.configure(at);
    }

    pub(crate) fn may_promote(&mut self, at: usize, role: Role) -> bool {
        let here = self.region(at);
        let is_restored = |region: &_| {
            self.all().any(|it| {
                self.region(it) == *region && self.serves(it) && self.groups[it].awaits(&here)
            })
        };
        let may = self.groups[at].regions_with_newer_data(role, is_restored).is_empty();
        if !may {
            self.reached.insert("a promotion is refused in a restored Region");
        }
        may
    }

    pub(crate) fn sign(&mut self, at: usize, role: Role, generation: u32, to: usize) {
        let signed = OperatorSignature { at: self.now, signature: vec![], certificate: vec![] };
        let promotion = SignedPromotion { role, generation, region: self.region(to), signed };
        self.commit(at, Op::KeepSignedPromotions(vec![promotion]));
    }

    pub(crate) fn replicas_of(&self, at: usize, from: &Region) -> Vec<KeyId> {
        self.groups[at].promotable(Some(from), None).map(|key| key.key_id).collect()
    }

    pub(crate) fn fail_back(&mut self, at: usize, to: usize) {
        let region = self.region(to);
        let owners = self.groups[at].former_owners().filter(|(_, former)| *former == region);
        for role in owners.map(|(role, _)| *role).collect::<Vec<_>>() {
            if let Role::Primary(key_id) = role {
                self.hand_over(at, key_id, to);
            } else if self.hand_over_home(at, to) {
                self.reached.insert("the home of identities returns");
            }
        }
    }
}
