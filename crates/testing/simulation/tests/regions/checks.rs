//! The end of a run, and the invariants.

use std::time::Duration;

use meridian_state::RegionState;
use meridian_state::records::groups::Standing;
use meridian_state::records::promotion::DisputeKind;

use crate::nodes::Nodes;
use crate::users::{account, material};
use crate::world::{Feature, Saved, World};

/// Rounds after which a dispute that the Regions have not settled is one for the operator.
const DISPUTE_ROUNDS_MAX: u32 = 3;

impl World {
    pub(crate) fn check_step(&self) -> Result<(), String> {
        if let Some(violation) = self
            .violations
            .iter()
            .chain(&self.ledger.violations)
            .chain(&self.key_ledger.violations)
            .next()
        {
            return Err(violation.clone());
        }
        for state in &self.groups {
            let mut keys = state.identities().access_keys_of(account(), None);
            if let Some(key) = keys.find(|key| state.is_revoked(&key.id)) {
                return Err(format!("{} has {} again after its deletion", state.region(), key.id));
            }
        }
        self.check_single_primaries()?;
        self.check_single_writer()
    }

    pub(crate) fn finish(&mut self) -> Result<(), String> {
        self.note("the operator follows the status".to_owned());
        self.repair_faults()?;
        let survivors = self.groups.clone();
        self.all().for_each(|at| self.upgrade(at));
        self.finish_plans()?;
        for round in 0..8 {
            self.follow_status(round)?;
            self.check_step()?;
            if self.is_idle() && self.check_health(&survivors).is_ok() {
                return self.check_other_groups();
            }
        }
        self.check_health(&survivors)?;
        self.check_other_groups()
    }

    fn check_health(&mut self, survivors: &[RegionState]) -> Result<(), String> {
        for (from, to) in self.pairs() {
            let sender = self.region(from);
            let receiver = self.region(to);
            let has_backlog = self.groups[from].outbox_for(&receiver).next().is_some();
            let faults = [!self.connect(from, to), has_backlog, self.groups[to].awaits(&sender)];
            if faults.contains(&true) {
                return Err(format!(
                    "{sender} to {receiver} is refused, stuck, awaited: {faults:?}"
                ));
            }
        }
        self.check_identities(survivors)?;
        self.groups.iter().try_for_each(check_own_properties)?;
        self.keys.iter().try_for_each(|key_id| self.check_set(*key_id))
    }

    /// Returns whether the status names `node recover` as the remedy.
    fn needs_recovery(&self, at: usize, round: u32) -> bool {
        let is_refused = |by| {
            by != at
                && match self.standing(by, at) {
                    Standing::Superseded => true,
                    Standing::NotAdmitted => {
                        self.groups[at].last_restore().is_none()
                            && !self.groups[by].awaits(self.groups[at].region())
                    }
                    Standing::Accepted | Standing::Newer => false,
                }
        };
        let is_disputed =
            self.groups[at].disputes().any(|it| it.kind == DisputeKind::SecondPrimary);
        !self.serves(at)
            || self.all().any(is_refused)
            || (is_disputed && round == DISPUTE_ROUNDS_MAX)
    }

    fn follow_status(&mut self, round: u32) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_mins(1));
        if round == DISPUTE_ROUNDS_MAX && self.has(Feature::WrongClocks) && !self.is_idle() {
            self.let_days_pass(32); // a restore with a date in the future outranks later ones
        }
        self.all().for_each(|at| self.configure(at));
        self.settle()?;
        for at in self.all().filter(|at| self.needs_recovery(*at, round)).collect::<Vec<_>>() {
            self.recover(at, 0);
        }
        self.admit_and_settle(0)?;
        self.compare_digests()?;
        self.promote_newest_copy()?;
        self.replace_missing_primaries()?;
        if round > DISPUTE_ROUNDS_MAX {
            self.replicate_unknown_replicas()?;
            self.unblock_replicas();
        }
        Ok(())
    }

    pub(crate) fn check_identities(&self, survivors: &[RegionState]) -> Result<(), String> {
        self.check_agreement()?;
        let writers = self.writers();
        let shows_risk = self.shows_risk();
        if writers.len() != 1 || shows_risk {
            return Err(format!("{writers:?} accept identity changes; risk shown: {shows_risk}"));
        }
        for revocation in survivors.iter().flat_map(RegionState::revocations) {
            if let Some(state) = self.groups.iter().find(|it| !it.is_revoked(&revocation.id)) {
                return Err(format!("{} lacks the deletion of {}", state.region(), revocation.id));
            }
        }
        Ok(())
    }

    /// Each other group stops at its first contact. Only one with a higher rank cannot be stopped,
    /// because no Region has proof against it; its status shows the blocked links.
    fn check_other_groups(&mut self) -> Result<(), String> {
        self.nodes.fill(Nodes::default());
        for Saved { at, state: other, .. } in std::mem::take(&mut self.stopped) {
            let current = self.groups.clone();
            self.groups[at] = other;
            let is_linked = self.all().any(|peer| self.connect(at, peer));

            let is_later = self.group(at).supersedes(current[at].group().unwrap());
            if is_linked || (self.serves(at) && !is_later) {
                return Err(format!(
                    "{} has a second group: {:?}",
                    self.region(at),
                    self.group(at)
                ));
            }
            self.groups = current;
        }
        Ok(())
    }
}

/// A key's description, policy and tags name its Region, and its key material names its version.
fn check_own_properties(state: &RegionState) -> Result<(), String> {
    let here = state.region().as_str();
    for key in state.keys() {
        let is_own = key.description == here
            && state.policy(key.key_id) == Some(here)
            && state.tags(key.key_id).is_some_and(|tags| tags.keys().eq([here]))
            && state
                .materials_of(key.key_id)
                .all(|row| row.sealed == material(row.material_id).sealed);
        if !is_own {
            return Err(format!("{here} has foreign properties or key material in {}", key.key_id));
        }
    }
    Ok(())
}
