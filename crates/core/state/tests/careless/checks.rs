//! The end of a run, and the invariants.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::{KeyId, KeyMaterialId, KeyState};
use meridian_state::RegionState;
use meridian_state::records::groups::Standing;
use meridian_state::records::promotion::DisputeKind;

use crate::users::account;
use crate::world::{Saved, World};

/// Rounds after which a dispute that the Regions have not settled is one for the operator.
const DISPUTE_ROUNDS_MAX: u32 = 3;

/// Returns the versions with which the key may have encrypted.
fn used_versions(state: &RegionState, key_id: KeyId) -> Vec<KeyMaterialId> {
    let is_usable = state.key(key_id).is_some_and(|key| key.state != KeyState::Creating);
    let held = state.materials_of(key_id).map(|row| row.material_id).filter(|_| is_usable);
    let current = state.key(key_id).and_then(|key| key.current_material);
    let was_current = |id| state.version(key_id, id).is_some_and(|it| it.rotation.is_some());
    held.filter(|id| current == Some(*id) || was_current(*id)).collect()
}

impl World {
    pub(crate) fn check_step(&self) -> Result<(), String> {
        self.check_acknowledged()?;
        if let Some(violation) = self.ledger.violations.first() {
            return Err(violation.clone());
        }
        for state in &self.groups {
            let mut keys = state.identities().access_keys_of(account(), None);
            if let Some(key) = keys.find(|key| state.is_revoked(&key.id)) {
                return Err(format!("{} has {} again after its deletion", state.region(), key.id));
            }
        }
        self.check_single_writer()
    }

    pub(crate) fn finish(&mut self) -> Result<(), String> {
        self.note("the operator follows the status".to_owned());
        let survivors = self.groups.clone();
        self.all().for_each(|at| self.upgrade(at));
        self.finish_plans()?;
        for round in 0..8 {
            self.follow_status(round)?;
            self.check_step()?;
        }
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
        self.check_identities(&survivors)?;
        self.keys.iter().try_for_each(|key_id| self.check_set(*key_id, &survivors))?;
        self.check_other_groups()
    }

    /// Returns whether the status names `node recover` as the remedy.
    fn needs_recovery(&self, at: usize, round: u32) -> bool {
        let is_refused = |by| by != at && self.standing(by, at) == Standing::Superseded;
        let is_disputed =
            self.groups[at].disputes().any(|it| it.kind == DisputeKind::SecondPrimary);
        !self.serves(at)
            || self.all().any(is_refused)
            || (is_disputed && round == DISPUTE_ROUNDS_MAX)
    }

    fn follow_status(&mut self, round: u32) -> Result<(), String> {
        self.now = self.now.plus(Duration::from_mins(1));
        self.all().for_each(|at| self.configure(at));
        self.settle()?;
        for at in self.all().filter(|at| self.needs_recovery(*at, round)).collect::<Vec<_>>() {
            self.recover(at, 0);
        }
        self.admit_everywhere();
        self.settle()?;
        self.compare_digests()?;
        self.promote_newest_copy()?;
        for at in self.all() {
            let orphans = self.groups[at]
                .disputes()
                .filter(|it| it.kind == DisputeKind::MissingPrimary)
                .map(|it| it.key_id)
                .collect();
            self.promote_keys(at, orphans);
            self.settle()?;
        }
        Ok(())
    }

    pub(crate) fn check_identities(&self, survivors: &[RegionState]) -> Result<(), String> {
        self.check_agreement()?;
        let (writers, shows_risk) = (self.writers(), self.shows_risk());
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

    /// Returns whether the status shows a replica that may not rejoin its set, because neither its
    /// Region nor that of the primary was restored.
    fn is_outsider(&self, at: usize, key_id: KeyId) -> bool {
        let is_original = |at: usize| self.groups[at].last_restore().is_none();
        let is_shown = self.groups[at]
            .disputes()
            .any(|it| (it.key_id, it.kind) == (key_id, DisputeKind::UnknownReplica));
        is_shown && is_original(at) && self.primaries(key_id).into_iter().all(is_original)
    }

    pub(crate) fn check_set(&self, key_id: KeyId, survivors: &[RegionState]) -> Result<(), String> {
        if survivors.iter().all(|it| used_versions(it, key_id).is_empty()) {
            return Ok(()); // only backups have its material
        }
        let holds = |at: &usize| self.groups[*at].key(key_id).is_some();
        let members: Vec<_> =
            self.all().filter(holds).filter(|at| !self.is_outsider(*at, key_id)).collect();
        let insiders = self.all().filter(|at| !self.is_outsider(*at, key_id));
        let used: BTreeSet<_> =
            insiders.flat_map(|at| used_versions(&survivors[at], key_id)).collect();
        let holders: Vec<_> = members.iter().map(|at| &self.groups[*at]).collect();
        if let Some(dispute) =
            holders.iter().flat_map(|it| it.disputes()).find(|it| it.key_id == key_id)
        {
            return Err(format!("the status keeps showing {dispute:?}"));
        }
        let view = |state: &&RegionState| {
            let key = state.key(key_id).unwrap();
            let pending = state.pending_version(key_id);
            format!("{} {:?} {:?} {pending:?}", key.state, key.multi_region, key.current_material)
        };
        let views: Vec<String> = holders.iter().map(view).collect();
        if self.primaries(key_id).len() != 1 || views.iter().any(|view| *view != views[0]) {
            return Err(format!("the Regions disagree about {key_id}: {views:#?}"));
        }
        for (state, id) in holders.iter().flat_map(|it| used.iter().map(move |id| (it, id))) {
            if state.material(key_id, *id).is_none() {
                return Err(format!("{} cannot decrypt with {id} of {key_id}", state.region()));
            }
        }
        Ok(())
    }

    /// Each other group stops at its first contact. Only one with a higher rank cannot be stopped,
    /// because no Region has proof against it; its status shows the blocked links.
    fn check_other_groups(&mut self) -> Result<(), String> {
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
