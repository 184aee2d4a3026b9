//! The operator of the covered tier, who deals with one lost Region at a time.

use meridian_fuzz_support::Seed;
use meridian_model::{KeyId, Region};
use meridian_state::Op;
use meridian_state::records::signed_promotions::Role;

use crate::fault_model::Intervention;
use crate::world::{World, choose};

impl World {
    pub(crate) fn follow_runbook(
        &mut self,
        at: usize,
        other: usize,
        seed: &mut Seed,
    ) -> Result<(), String> {
        let lost = self.fault_model.lost_region().cloned().unwrap_or_else(|| self.region(other));
        if self.is_removing() && seed.below(3) == 0 {
            self.remove_lost_region(at);
            return Ok(());
        }
        match seed.below(40) {
            0..7 => self.back_up(at),
            7..11 => self.restore_if_covered(&lost, seed),
            11 => self.recover_if_covered(&lost, seed),
            12..16 => self.promote_keys_if_covered(at, &lost, seed),
            16..19 => self.promote_home_if_covered(at, seed),
            19 if seed.below(self.groups.len() as u64) > 0 => self.lose_last_region(seed),
            20 => self.admit(at, other),
            21..23 => self.fail_back(at, other),
            23..26 => self.begin_admission(at, *seed.pick(&[1, 2, usize::MAX])),
            26..30 => self.admit_and_settle(at)?,
            30..33 => self.follow_advice(0)?,
            _ => self.work_carefully(at, other, seed),
        }
        Ok(())
    }

    fn restore_if_covered(&mut self, region: &Region, seed: &mut Seed) {
        let is_covered = |backup: &usize| {
            self.backups[*backup].state.region() == region
                && self
                    .fault_model
                    .covers(&Intervention::Restore { region: region.clone(), backup: *backup })
        };
        if let Some(backup) = choose(seed, (0..self.backups.len()).filter(is_covered)) {
            self.restore(backup, seed.below(3));
        }
    }

    fn recover_if_covered(&mut self, region: &Region, seed: &mut Seed) {
        if self.fault_model.covers(&Intervention::RecoveryOrRemoval(region.clone())) {
            self.recover(self.position(region).unwrap(), seed.below(3));
        }
    }

    fn promote_keys_if_covered(&mut self, at: usize, from: &Region, seed: &mut Seed) {
        let is_covered =
            |key_id: &KeyId| self.fault_model.covers(&self.promotion(at, Role::Primary(*key_id)));
        let reachable = self.reachable(seed);
        let mut keys = self.replicas_of(at, from);
        // A lost standby may have taken over the primaries here.
        if self.lost_standby(at, &reachable).as_ref() == Some(from) {
            keys.extend(self.keys.iter().filter(|key| self.groups[at].depends_on_standby(**key)));
        }
        keys.retain(is_covered);
        self.promote_keys(at, &keys, &reachable);
    }

    fn promote_home_if_covered(&mut self, at: usize, seed: &mut Seed) {
        if self.fault_model.covers(&self.promotion(at, Role::IdentityHome)) {
            self.promote_home(at, &self.reachable(seed));
        }
    }

    /// Describes the promotion of `at`, by the owner that its status shows. An own primary is
    /// promoted because the standby may have taken it over.
    pub(crate) fn promotion(&self, at: usize, role: Role) -> Intervention {
        let state = &self.groups[at];
        let owner = match role {
            Role::IdentityHome => state.identities().regions().map(|known| &known.home),
            Role::Primary(key_id) if state.depends_on_standby(key_id) => {
                state.active_plan().map(|own| &own.plan.terms.standby)
            }
            Role::Primary(key_id) => {
                state.key(key_id).and_then(|key| Some(&key.multi_region.as_ref()?.primary))
            }
        };
        let to = self.region(at);
        Intervention::Promotion { role, from: owner.unwrap_or(&to).clone(), to }
    }

    /// Destroys the last Region for good, so that the others keep their numbers. Its standby may
    /// take over.
    fn lose_last_region(&mut self, seed: &mut Seed) {
        let at = self.groups.len() - 1;
        let removal = Intervention::RecoveryOrRemoval(self.region(at));
        if at == 0 || !self.fault_model.covers(&removal) {
            return;
        }
        self.note(format!("{}: is lost for good", self.region(at)));
        self.fault_model.note(removal);
        self.nodes[at].is_down = true;
        if self.kind.has_plans() && seed.below(2) == 0 {
            self.replace(at);
        }
        self.abort_requests(at);
        self.nodes.pop();
        self.nodes.iter_mut().for_each(|nodes| nodes.late.retain(|late| !late.is_from(at)));
        self.lost_region = self.groups.pop().map(|state| state.region().clone());
        self.stopped.retain(|saved| saved.at != at);
        self.configured_homes.iter_mut().filter(|home| **home == at).for_each(|home| *home = 0);
        // The runbook ends with new backups, because the old ones include the removed Region.
        self.backups.clear();
        self.ledger.lose_last(&self.groups);
        self.key_ledger.lose_last(self.lost_region.as_ref().unwrap());
    }

    /// Returns whether some Region still counts the lost one as part of the cluster.
    pub(crate) fn is_removing(&self) -> bool {
        let lost = self.lost_region.as_ref();
        lost.is_some_and(|lost| self.groups.iter().any(|state| !state.has_removed(lost)))
    }

    fn remove_lost_region(&mut self, at: usize) {
        let region = self.lost_region.clone().unwrap();
        if !self.groups[at].has_removed(&region)
            && self.request(at, &format!("removes {region}"), Op::RemoveRegion { region })
        {
            self.reached.insert("a Region is removed");
        }
    }

    /// Takes the steps of the runbook that are left. The status then asks for the keys.
    pub(crate) fn finish_removal(&mut self) -> Result<(), String> {
        let Some(lost) = self.lost_region.clone().filter(|_| self.is_removing()) else {
            return Ok(());
        };
        self.settle()?;
        if self.groups.iter().any(|state| state.identities().is_home(&lost)) {
            self.promote_home_as_told(self.newest_identities())?;
        }
        self.all().for_each(|at| self.remove_lost_region(at));
        self.settle()
    }
}
