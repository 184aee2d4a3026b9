//! `meridian region admit`, with the command's own decisions.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{Region, Timestamp};
use meridian_state::RegionState;
use meridian_state::operator::admission::{RegionFacts, Step, Survey};
use meridian_state::records::groups::{GroupChange, Standing};
use meridian_state::records::links::DroppedMessages;
use meridian_state::records::ownership::Record;

use crate::world::World;

/// A Region at the time when the operator asked for its status.
struct Status {
    state: RegionState,
    refused_by: Vec<Region>,
}

impl RegionFacts for Status {
    fn was_restored(&self) -> bool {
        self.state.last_restore().is_some()
    }

    fn sent_before_restore(&self, region: &Region) -> Option<&DroppedMessages> {
        self.state.sent_before_restore().find(|sent| sent.to == *region)
    }

    fn awaited(&self) -> BTreeSet<&Region> {
        self.state.last_restore().into_iter().flat_map(|restore| &restore.awaited).collect()
    }

    fn refused_by(&self) -> BTreeSet<&Region> {
        self.refused_by.iter().collect()
    }

    fn requires_signatures(&self) -> bool {
        self.state.requires_signed_promotions()
    }

    fn identity_home(&self) -> Option<&Region> {
        self.state.identities().regions().map(|known| &known.home)
    }

    fn identity_record(&self) -> Option<&Record> {
        self.state.identity_record()
    }

    fn unranked_sequence(&self) -> Option<u64> {
        self.state.unranked_sequence()
    }

    fn unranked_as_of(&self) -> Option<Timestamp> {
        self.state.unranked_identities_as_of()
    }

    fn has_identities(&self) -> bool {
        self.state.has_received_identities()
    }

    fn owns_identities(&self) -> bool {
        self.state.owns_identities()
    }
}

impl World {
    fn status(&self, at: usize) -> Status {
        let refuses = |peer: &usize| {
            self.reaches(at, *peer) && self.standing(*peer, at) == Standing::NotAdmitted
        };
        let refused_by = self.all().filter(refuses).map(|peer| self.region(peer)).collect();
        Status { state: self.groups[at].clone(), refused_by }
    }

    fn statuses(&self, entry: usize) -> BTreeMap<Region, Status> {
        let answers = |at: &usize| self.serves(*at) && (*at == entry || self.reaches(entry, *at));
        self.all().filter(answers).map(|at| (self.region(at), self.status(at))).collect()
    }

    fn survey<'a>(
        &self,
        entry: &'a Region,
        regions: &'a BTreeMap<Region, Status>,
    ) -> Survey<'a, Status> {
        Survey {
            entry,
            regions,
            is_complete: regions.len() == self.groups.len() && !self.is_removing(),
        }
    }

    /// Runs the whole command in `entry`. The ledger excuses no loss for its last promotions.
    pub(crate) fn admit_and_settle(&mut self, entry: usize) -> Result<(), String> {
        let region = self.region(entry);
        let before = self.statuses(entry);
        let planned = self.survey(&region, &before);
        self.take_steps(&planned, usize::MAX);
        self.note("the admission waits for all messages".to_owned());
        self.settle()?;
        let has_arrived = |step: &Step<'_>| {
            !self.groups[self.position(step.restored).unwrap()].awaits(step.region)
        };
        if !planned.steps().iter().all(has_arrived) {
            return Ok(());
        }
        let after = self.statuses(entry);
        let current = self.survey(&region, &after);
        if let Some(successor) = current.confirmed_successor(&planned) {
            self.promote_home_as_told(self.position(successor).unwrap())?;
        }
        self.promote_orphans()
    }

    /// Runs the command in `entry`, and interrupts it after `count` steps.
    pub(crate) fn begin_admission(&mut self, entry: usize, count: usize) {
        let region = self.region(entry);
        let statuses = self.statuses(entry);
        let planned = self.survey(&region, &statuses);
        self.reached
            .extend((planned.steps().len() > count).then_some("an admission is interrupted"));
        self.take_steps(&planned, count);
    }

    pub(crate) fn admit_everywhere(&mut self) {
        self.begin_admission(0, usize::MAX);
    }

    fn take_steps(&mut self, planned: &Survey<'_, Status>, count: usize) {
        for step in planned.steps().into_iter().take(count) {
            let at = self.position(step.region).unwrap();
            let restored = self.position(step.restored).unwrap();
            if !planned.regions.contains_key(step.region) || !self.is_waiting(at, restored) {
                continue;
            }
            // If the command leaves this promotion to the operator, the operator makes it.
            if step.needs_promotion(&self.status(at)) {
                self.promote_home(at, &self.all().collect::<Vec<_>>());
            }
            // The command of an old release also promotes the keys.
            if self.groups[at].outdates_sets_of(step.restored) {
                self.promote_keys(at, &self.replicas_of(at, step.restored), &[]);
            }
            self.admit_with(at, restored, step.newer_home_sent(&self.status(at)));
        }
    }

    fn is_waiting(&self, at: usize, restored: usize) -> bool {
        self.reaches(at, restored) && self.standing(at, restored) == Standing::NotAdmitted
    }

    /// Admits a Region in one other Region, as `--ticket` does.
    pub(crate) fn admit(&mut self, at: usize, restored: usize) {
        self.admit_with(at, restored, None);
    }

    fn admit_with(&mut self, at: usize, restored: usize, home_sent: Option<u64>) {
        if !self.is_waiting(at, restored) {
            return;
        }
        // The greeting shows each group what the other one knows.
        self.connect(at, restored);
        let (signed, theirs) = self.introduce(restored, at);
        let what = format!("admits {}", signed.region);
        let change = match home_sent {
            Some(sent) => GroupChange::AdmitHome(signed, theirs, sent),
            None => GroupChange::Admit(signed, theirs),
        };
        if self.serves(restored) && self.request(at, &what, change.into()) {
            self.reached.insert("a Region is admitted");
        }
    }
}
