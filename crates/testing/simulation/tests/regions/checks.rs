//! The end of a run, and the invariants.

use meridian_state::RegionState;

use crate::fault_model::Tier;
use crate::nodes::Nodes;
use crate::users::material;
use crate::world::{Saved, World};

/// How often the operator looks at the status.
const ROUNDS_MAX: u32 = 10;

impl World {
    pub(crate) fn check_step(&self) -> Result<(), String> {
        let ledgers = self.ledger.violations.iter().chain(&self.key_ledger.violations);
        if let Some(violation) = self.violations.iter().chain(ledgers).next() {
            return Err(violation.clone());
        }
        if self.fault_model.tier() == Tier::Beyond {
            return Ok(());
        }
        self.key_ledger.decrypt_everywhere(&self.groups)?;
        self.ledger.check_access(&self.groups)?;
        self.check_single_primaries()?;
        self.check_single_writer()
    }

    /// Ends a script. Whatever it has done, all Regions must then have the same data.
    pub(crate) fn finish(&mut self) -> Result<(), String> {
        self.finish_in(Tier::Covered)
    }

    /// Lets the operator follow the status, and checks what `tier` promises about the result.
    pub(crate) fn finish_in(&mut self, tier: Tier) -> Result<(), String> {
        self.note("the operator follows the status".to_owned());
        self.repair_faults()?;
        let survivors = self.groups.clone();
        self.all().for_each(|at| self.upgrade(at));
        self.finish_plans()?;
        self.finish_removal()?;
        for round in 0..ROUNDS_MAX {
            self.follow_status(round)?;
            self.check_step()?;
            // Even without a risk, the next digests may still have something to repair.
            if self.is_quiet() && self.check_health(&survivors, tier).is_ok() {
                return self.check_other_groups();
            }
        }
        self.check_health(&survivors, tier)?;
        self.check_other_groups()
    }

    fn check_health(&mut self, survivors: &[RegionState], tier: Tier) -> Result<(), String> {
        self.check_links()?;
        self.check_identity_owner()?;
        self.check_revocations(survivors)?;
        self.groups.iter().try_for_each(check_own_properties)?;
        match tier {
            Tier::Covered => {
                self.check_agreement()?;
                self.check_set_aside_rows()?;
                self.keys.iter().try_for_each(|key_id| self.check_set(*key_id))
            }
            Tier::Beyond => {
                self.keys.iter().try_for_each(|key_id| self.check_owner_of_set(*key_id))
            }
        }
    }

    fn check_links(&mut self) -> Result<(), String> {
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
        Ok(())
    }

    pub(crate) fn check_identity_owner(&self) -> Result<(), String> {
        let writers = self.writers();
        let shows_risk = self.shows_risk();
        let is_followed = |home: &usize| {
            self.groups.iter().all(|state| state.identities().is_home(self.groups[*home].region()))
        };
        if writers.len() != 1 || !writers.iter().all(is_followed) || shows_risk {
            return Err(format!("{writers:?} accept identity changes; risk shown: {shows_risk}"));
        }
        Ok(())
    }

    fn check_revocations(&self, survivors: &[RegionState]) -> Result<(), String> {
        for revocation in survivors.iter().flat_map(RegionState::revocations) {
            let id = &revocation.id;
            let honours = |state: &&RegionState| {
                let identities = state.identities();
                state.is_revoked(id)
                    && identities.access_key(id.as_str()).is_none()
                    && identities.by_unique_id(id.as_str()).is_none()
            };
            if let Some(state) = self.groups.iter().find(|state| !honours(state)) {
                return Err(format!("{} lacks the deletion of {id}", state.region()));
            }
        }
        self.ledger.check_revocations()
    }

    /// Each other group stops at its first contact. Only one with a higher rank cannot be stopped,
    /// because no Region has proof against it; its status shows the blocked links.
    fn check_other_groups(&mut self) -> Result<(), String> {
        if self.groups.len() == 1 {
            return Ok(()); // no Region is left that could stop them
        }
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
