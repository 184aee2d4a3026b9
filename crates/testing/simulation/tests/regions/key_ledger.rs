//! The ledger of key sets. It judges by rows and by its own notes, and never asks which rank wins.
//!
//! In both tiers, key material may disappear only as [`crate::key_rows`] and [`crate::last_copies`]
//! allow. Everything else here applies to the covered tier, as do [`crate::ciphertexts`] and
//! [`crate::moves`].
//!
//! The workload never reuses a rotation period or key material, and the ledger notes which value
//! each [`Change`] overwrote. So the rows of a copy tell its history. After every command:
//!
//! - An acknowledged change may be dropped only if it is *at risk*.
//! - The same command must list the drop. Of several periods, it lists only the last. A rotation
//!   may have been listed earlier instead, because the new copy can know its material by then.
//! - A change that isn't at risk may be listed only if the copies have diverged since they last
//!   agreed, or a backup was restored that has a lost change, or is older than a divergence's end
//!   or the set's deletion.
//!
//! A change is at risk in these cases:
//!
//! 1. An operator promotes a copy that lacks it, or the change is made in another Region between
//!    that promotion and the next agreement. Promotions that the status asks for don't count, and
//!    neither do takeovers. [`crate::divergence`] says when the promoted copy itself may lose.
//! 2. Restores, removals and deletions have left it in no complete copy in a Region that has
//!    switched to records, or have left its key material nowhere.
//!
//! Under the rules of 0.3.0, only material that has encrypted is protected. They apply in a Region
//! that hasn't switched. They also apply to a whole set, until its next agreement, if it is created
//! before all Regions have switched, is changed or promoted in a Region that hasn't, or is left
//! only in such Regions. Nodes that still run 0.3.0 also delete an import whose rotation is undone.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{KeyId, KeyMaterialId, KeyState, Region, Timestamp};
use meridian_state::records::last_copies::LAST_COPY_FORMAT;
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::plans::PlanChange;
use meridian_state::{Command, Op, RegionState};

use crate::ciphertexts::Ciphertexts;
use crate::divergence::Divergence;
use crate::fault_model::Tier;
use crate::key_rows::{Rows, Transition};
use crate::last_copies::Reliance;
use crate::ledger::Answer;
use crate::moves::Moves;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    Period(Option<u32>),
    Rotation(KeyMaterialId),
}

impl Change {
    /// Returns what `op` would change in `state`.
    pub(crate) fn of(op: &Op, state: &RegionState) -> Option<(KeyId, Self)> {
        match op {
            Op::EnableKeyRotation { key_id, period_days } => {
                Some((*key_id, Self::Period(Some(*period_days))))
            }
            Op::DisableKeyRotation(key_id) => Some((*key_id, Self::Period(None))),
            Op::RotateKey(rotate) => {
                let generated = rotate.material.as_ref().map(|material| material.id);
                let id = generated.or_else(|| state.pending_version(rotate.key_id))?;
                Some((rotate.key_id, Self::Rotation(id)))
            }
            _ => None,
        }
    }

    fn listed_as(loss: &LostChangeKind) -> Option<Self> {
        match loss {
            LostChangeKind::AutomaticRotation(period) => Some(Self::Period(*period)),
            LostChangeKind::Rotation(id) | LostChangeKind::PendingRotation(id) => {
                Some(Self::Rotation(*id))
            }
            _ => None,
        }
    }

    fn last_rotation(rows: &Rows) -> Option<Self> {
        // Imported key material is pending before anyone has asked for the rotation.
        rows.pending
            .filter(|_| !rows.is_imported())
            .or(rows.key.current_material)
            .map(Self::Rotation)
    }
}

#[derive(Clone)]
struct Entry {
    overwrote: Option<Change>,
    /// The answer in each Region that has made this change.
    answers: BTreeMap<usize, Answer>,
    needs_listing: bool,
    is_at_risk: bool,
    /// The Region that rotated to an import to which another history had rotated before. Until the
    /// next agreement, the other Regions may be dropping that earlier rotation.
    repeated_in: Option<usize>,
}

impl Entry {
    /// Only an acknowledged change that isn't at risk is sure to stay.
    fn may_be_lost(&self) -> bool {
        self.is_at_risk || !self.answers.values().any(|answer| *answer == Answer::Acknowledged)
    }
}

/// What the ledger knows about one copy. The notes stay with a backup or with stopped nodes.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    rows: Option<Rows>,
    history: BTreeSet<Change>,
    /// The versions that have encrypted here, and are still here.
    used: BTreeSet<KeyMaterialId>,
    /// The set's number of reconciliations when this copy last agreed with the others.
    reconciliations: usize,
    reliance: Reliance,
}

impl Notes {
    fn has_record(&self) -> bool {
        self.rows.as_ref().is_some_and(|rows| rows.has_switched)
    }
}

/// The ledger of one key set.
#[derive(Clone, Default)]
pub(crate) struct Set {
    copies: Vec<Notes>,
    entries: BTreeMap<Change, Entry>,
    divergence: Divergence,
    /// The number of agreements that have ended a divergence, and of deletions of the whole set.
    reconciliations: usize,
    /// The rules of 0.3.0 apply until the next agreement.
    is_legacy: bool,
    /// Every Region that has had the key, and whether a user has ever deleted it there.
    was_deleted: BTreeMap<Region, bool>,
    /// The Regions that have destroyed the key without asking the others.
    pub(crate) deleted_by_old_release: BTreeSet<Region>,
    was_taken_over: bool,
    ciphertexts: Ciphertexts,
    pub(crate) moves: Moves,
}

impl Set {
    pub(crate) const fn is_forced(&self) -> bool {
        self.divergence.is_forced() || self.is_legacy
    }

    pub(crate) const fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    pub(crate) fn has_deleted_key(&self) -> bool {
        self.was_deleted.values().any(|was_deleted| *was_deleted)
    }

    pub(crate) fn endangers(&self, at: usize) -> bool {
        self.divergence.endangers(at) || self.is_legacy
    }

    pub(crate) fn enter(&mut self, at: usize, change: Change) {
        self.is_legacy |= !self.copies[at].has_record();
        let overwrote = self.copies[at].rows.as_ref().and_then(|rows| match change {
            Change::Period(_) => rows.period.map(|days| Change::Period(Some(days))).or_else(|| {
                Some(Change::Period(None)).filter(|off| self.entries.contains_key(off))
            }),
            Change::Rotation(_) => Change::last_rotation(rows),
        });
        let earlier = self.entries.get(&change).filter(|earlier| !earlier.is_at_risk);
        let mut answers = earlier.map(|earlier| earlier.answers.clone()).unwrap_or_default();
        answers.insert(at, Answer::Open);
        let entry = Entry {
            overwrote,
            answers,
            needs_listing: !self.is_legacy(),
            is_at_risk: self.endangers(at),
            repeated_in: self.entries.contains_key(&change).then_some(at),
        };
        self.entries.insert(change, entry);
    }

    /// Stores the new rows of a copy, and returns the changes that it has dropped.
    fn read(&mut self, at: usize, region: &Region, rows: Option<Rows>) -> Vec<Change> {
        *self.was_deleted.entry(region.clone()).or_default() |= rows.is_none();
        let Some(rows) = rows else {
            self.copies[at] = Notes::default();
            self.moves.forget_replica(region);
            self.give_up_unheld();
            // Restores can bring the deleted set back, in a different state in each Region.
            if self.copies.iter().all(|copy| copy.rows.is_none()) {
                self.reconciliations += 1;
            }
            return Vec::new();
        };
        let earlier = |change: &Change| self.entries.get(change)?.overwrote;
        let history = [Some(Change::Period(rows.period)), Change::last_rotation(&rows)]
            .into_iter()
            .flat_map(|last| std::iter::successors(last, earlier));
        let notes = &mut self.copies[at];
        let history = history.filter(|_| rows.is_complete()).collect();
        let before = std::mem::replace(&mut notes.history, history);
        notes.used.retain(|id| rows.materials.contains(id));
        notes.used.extend(rows.encrypting());
        notes.rows = Some(rows);
        before.difference(&notes.history).copied().collect()
    }

    fn judge(
        &mut self,
        at: usize,
        dropped: &[Change],
        step: &Transition<'_>,
    ) -> Result<(), String> {
        // A replica without its key material cannot pass on the changes that it has heard of.
        if !self.divergence.allows_listing()
            && step.before.is_complete()
            && step.listed.iter().any(|loss| self.needs_divergence(loss))
        {
            return Err(format!("lists {:?}, but nothing has diverged", step.listed));
        }
        for change in dropped {
            let Some(entry) = self.entries.get_mut(change) else { continue };
            for (author, answer) in &mut entry.answers {
                if entry.is_at_risk || (entry.repeated_in.is_some() && *author != at) {
                    continue;
                }
                if std::mem::replace(answer, Answer::Dropped) == Answer::Acknowledged {
                    return Err(format!("drops the acknowledged {change:?}"));
                }
            }
            let is_rotation = matches!(change, Change::Rotation(_));
            let is_visible = is_rotation || Change::Period(step.before.period) == *change;
            let is_listed = step.listed.iter().any(|loss| Change::listed_as(loss) == Some(*change));
            if entry.needs_listing && is_visible && !is_listed {
                return Err(format!("drops {change:?} without listing it"));
            }
        }
        let listed = step.listed.iter().filter_map(Change::listed_as);
        for change in listed.filter(|change| matches!(change, Change::Rotation(_))) {
            self.entries.entry(change).and_modify(|entry| entry.needs_listing = false);
        }
        Ok(())
    }

    /// A deletion isn't shared. A change that a restore has left only in an unfinished replica is
    /// really lost, even if that replica is complete by the time it finds out.
    fn needs_divergence(&self, loss: &LostChangeKind) -> bool {
        let entry = Change::listed_as(loss).and_then(|change| self.entries.get(&change));
        !matches!(loss, LostChangeKind::Deletion(_)) && entry.is_none_or(|entry| !entry.is_at_risk)
    }

    /// An enabled key must have all versions in its own history.
    fn check_versions(&self, at: usize, step: &Transition<'_>) -> Result<(), String> {
        let Some(after) = step.after else { return Ok(()) };
        let is_missing = |change: &Change| match change {
            Change::Rotation(id) => !after.materials.contains(id) && after.pending != Some(*id),
            Change::Period(_) => false,
        };
        if after.key.state == KeyState::Enabled
            && (!after.is_complete() || self.copies[at].history.iter().any(is_missing))
        {
            return Err("is enabled without all versions that have encrypted".to_owned());
        }
        Ok(())
    }

    /// Decrypts every ciphertext in every Region.
    fn decrypt_everywhere(&self, groups: &[RegionState], key_id: KeyId) -> Result<(), String> {
        for (at, state) in groups.iter().enumerate() {
            let Some(rows) = &self.copies[at].rows else { continue };
            let may_be_undone = |id: &KeyMaterialId| {
                self.entries.get(&Change::Rotation(*id)).is_some_and(Entry::may_be_lost)
            };
            let mut refused = self.ciphertexts.refused_by(at, rows);
            let Some(id) = refused.find(|id| !(rows.is_imported() && may_be_undone(id))) else {
                continue;
            };
            if !(self.ciphertexts.restored.contains(&at) && state.may_lack_material(key_id)) {
                return Err(format!("{} cannot decrypt with {id} ({key_id})", state.region()));
            }
        }
        Ok(())
    }

    /// Follows the changes of members and of the primary in one command.
    fn follow_moves(&mut self, at: usize, step: &Transition<'_>) -> Result<(), String> {
        let Some(after) = step.after else { return Ok(()) };
        if step.before.key.state != KeyState::Updating && after.key.state == KeyState::Updating {
            self.moves.hand_over(at, after.set());
            if self.endangers(at) {
                self.moves.excuse_hand_over();
            }
        }
        if !is_by_standby(&step.command.op) || !step.gains_role() {
            return Ok(());
        }
        self.is_legacy |= !self.copies[at].has_record();
        self.was_taken_over = true;
        self.divergence.take_over();
        self.note_close_race();
        let verdict = self.moves.check_takeover(step.before, after);
        if self.is_forced() { Ok(()) } else { verdict }
    }

    /// Excuses a hand-over whose recipient may refuse it.
    fn note_refusal(&mut self, groups: &[RegionState], key_id: KeyId) {
        let Some(to) = self.moves.recipient() else { return };
        let key = groups.iter().find(|state| state.region() == to).and_then(|it| it.key(key_id));
        if key.is_none_or(|key| key.state != KeyState::Enabled) {
            self.moves.excuse_hand_over();
        }
    }

    fn give_up_unheld(&mut self) {
        for (change, entry) in &mut self.entries {
            let holds = |notes: &Notes| notes.has_record() && notes.history.contains(change);
            let mut rows = self.copies.iter().flat_map(|notes| &notes.rows);
            let lacks_material = matches!(change, Change::Rotation(id)
                if !rows.any(|rows| rows.is_imported() || rows.materials.contains(id)));
            entry.is_at_risk |= lacks_material || !self.copies.iter().any(holds);
        }
        let rows = || self.copies.iter().flat_map(|notes| &notes.rows);
        self.ciphertexts.retain(|id| rows().any(|rows| rows.materials.contains(id)));
        self.is_legacy |= rows().next().is_some() && !self.copies.iter().any(Notes::has_record);
    }

    fn risk_what_is_missing_in(&mut self, at: usize) {
        let notes = &self.copies[at];
        for (change, entry) in self.entries.iter_mut().filter(|_| notes.rows.is_some()) {
            entry.is_at_risk |= !notes.history.contains(change)
                || entry.repeated_in.is_some_and(|author| author != at);
        }
    }

    /// Notes that `at` has become the primary without a hand-over.
    pub(crate) fn promote(&mut self, at: usize, clock: Timestamp, is_forced: bool) {
        self.is_legacy |= !self.copies[at].has_record();
        self.divergence.promote(at, clock, is_forced);
        self.moves.excuse_hand_over();
        if is_forced {
            self.moves.excuse_all();
            self.risk_what_is_missing_in(at);
        }
        self.note_close_race();
    }

    fn note_close_race(&mut self) {
        if self.divergence.is_close_race() {
            self.moves.excuse_all();
            (0..self.copies.len()).for_each(|at| self.risk_what_is_missing_in(at));
        }
    }

    /// Notes that all Regions have switched, and that all copies have the same rows and primary.
    pub(crate) fn agree(&mut self) -> Result<(), String> {
        let was_legacy = std::mem::take(&mut self.is_legacy);
        self.reconciliations += usize::from(self.divergence.allows_listing() || was_legacy);
        self.divergence.end();
        self.ciphertexts.restored.clear();
        for notes in &mut self.copies {
            notes.reconciliations = self.reconciliations;
        }
        for entry in self.entries.values_mut() {
            entry.is_at_risk = false;
            entry.repeated_in = None;
        }
        self.give_up_unheld();
        if was_legacy {
            self.moves.excuse_all();
        }
        let copy = self.copies.iter().find_map(|notes| notes.rows.as_ref());
        copy.map_or(Ok(()), |rows| self.moves.check_agreement(&rows.set().primary))
    }

    /// Notes that the copy in `region` is replaced by an older one, or by none.
    fn replace(&mut self, at: usize, region: &Region, notes: Notes) {
        let mut entries = notes.history.iter().filter_map(|change| self.entries.get(change));
        let revives_a_loss = entries.any(|entry| entry.is_at_risk);
        if revives_a_loss || (notes.rows.is_some() && notes.reconciliations < self.reconciliations)
        {
            self.divergence.allow_listing();
        }
        self.copies[at] = notes;
        for entry in self.entries.values_mut() {
            entry.is_at_risk |= entry.repeated_in == Some(at);
        }
        self.give_up_unheld();
        self.ciphertexts.restored.insert(at);
        self.moves.forget_replica(region);
        self.moves.give_up_unheld(self.copies.iter().flat_map(|notes| &notes.rows));
        if self.moves.recipient() == Some(region) {
            self.moves.excuse_hand_over();
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct KeyLedger {
    pub(crate) sets: BTreeMap<KeyId, Set>,
    /// The Regions that have been restored or removed, and so may have lost a key.
    with_lost_data: BTreeSet<Region>,
    pub(crate) violations: Vec<String>,
}

impl KeyLedger {
    pub(crate) fn set(&mut self, key_id: KeyId) -> &mut Set {
        self.sets.get_mut(&key_id).unwrap()
    }

    /// Judges a command that `at` has accepted. `known` is its last listed loss before the command.
    pub(crate) fn observe(
        &mut self,
        groups: &[RegionState],
        at: usize,
        command: &Command,
        known: u64,
        tier: Tier,
    ) {
        if let Op::CreateKey(create) = &command.op {
            let set = self.sets.entry(create.key_id).or_default();
            set.copies.resize_with(groups.len(), Notes::default);
            set.is_legacy = !groups.iter().all(RegionState::has_set_records);
        }
        let state = &groups[at];
        let region = groups[at].region();
        for (key_id, set) in &mut self.sets {
            let new = state.lost_changes().rev().take_while(|loss| loss.number > known);
            let listed: Vec<_> =
                new.filter(|loss| loss.key_id == *key_id).map(|loss| loss.what.clone()).collect();
            let after = Rows::of(state, *key_id);
            if after == set.copies[at].rows && listed.is_empty() {
                continue;
            }
            let before = set.copies[at].rows.take();
            let used = set.copies[at].used.clone();
            let mut reliance = std::mem::take(&mut set.copies[at].reliance);
            let dropped = set.read(at, region, after.clone());
            if let Some(after) = &after {
                set.ciphertexts.encrypt(at, before.as_ref(), after);
            }
            let Some(before) = &before else { continue };
            let step = Transition {
                region,
                command,
                now: state.clock(),
                is_upgraded: state.format() >= OWNERSHIP_FORMAT,
                checks_last_copy: state.format() >= LAST_COPY_FORMAT,
                before,
                after: after.as_ref(),
                listed,
            };
            if after.is_none() && !step.checks_last_copy {
                set.deleted_by_old_release.insert(region.clone());
            }
            let moves = set.follow_moves(at, &step);
            set.note_refusal(groups, *key_id);
            if set.was_taken_over && groups.iter().any(|it| it.format() < LAST_COPY_FORMAT) {
                let current = after.as_ref().and_then(|rows| rows.key.current_material);
                let rotated = current.filter(|id| before.key.current_material != Some(*id));
                let pending = after.as_ref().and_then(|rows| rows.pending);
                set.ciphertexts.of_old_release.extend(pending.into_iter().chain(rotated));
            }
            let is_strict = before.has_switched && !set.is_legacy();
            let mut verdict = step.check_material(is_strict, &used);
            reliance.follow(&step);
            if after.is_some() {
                set.copies[at].reliance = reliance;
            } else if groups.iter().all(|other| other.key(*key_id).is_none()) {
                verdict = verdict.and_then(|()| reliance.check_destruction(&set.was_deleted));
            }
            if is_strict && tier == Tier::Covered {
                verdict = verdict
                    .and(moves)
                    .and_then(|()| step.check_state())
                    .and_then(|()| set.check_versions(at, &step))
                    .and_then(|()| set.judge(at, &dropped, &step));
            }
            self.violations.extend(verdict.err().map(|what| format!("{region} {what} ({key_id})")));
        }
        if tier == Tier::Covered {
            self.violations.extend(self.decrypt_everywhere(groups).err());
        }
    }

    pub(crate) fn decrypt_everywhere(&self, groups: &[RegionState]) -> Result<(), String> {
        let mut strict = self.sets.iter().filter(|(_, set)| !set.is_legacy());
        strict.try_for_each(|(key_id, set)| set.decrypt_everywhere(groups, *key_id))
    }

    /// Notes that the status of `at` names keys in `missed` as the reason for a late deletion.
    pub(crate) fn warn(
        &mut self,
        groups: &[RegionState],
        at: usize,
        key_id: KeyId,
        missed: BTreeSet<Region>,
        tier: Tier,
    ) {
        // A restore also loses the markers of deleted keys, and what it knew about other Regions.
        let is_explained = |region: &Region| {
            self.with_lost_data.contains(region)
                || self.with_lost_data.contains(groups[at].region())
        };
        let is_wrongly_missed = |state: &RegionState| {
            let region = state.region();
            missed.contains(region) && state.key(key_id).is_none() && !is_explained(region)
        };
        if tier == Tier::Covered && groups.iter().any(is_wrongly_missed) {
            self.violations.push(format!("{key_id} is kept, although no key was lost"));
        }
        self.set(key_id).copies[at].reliance.warn(missed);
    }

    pub(crate) fn acknowledge(&mut self, at: usize, key_id: KeyId, change: Change) {
        let entry = self.set(key_id).entries.get_mut(&change).unwrap();
        if entry.answers.insert(at, Answer::Acknowledged) == Some(Answer::Dropped) {
            self.violations.push(format!("{change:?} is acknowledged after it was dropped"));
        }
    }

    pub(crate) fn notes(&self, at: usize) -> BTreeMap<KeyId, Notes> {
        self.sets.iter().map(|(key_id, set)| (*key_id, set.copies[at].clone())).collect()
    }

    /// Notes that `at` continues from other data.
    pub(crate) fn replace(
        &mut self,
        at: usize,
        mut saved: BTreeMap<KeyId, Notes>,
        state: &RegionState,
    ) {
        self.with_lost_data.insert(state.region().clone());
        for (key_id, set) in &mut self.sets {
            let notes = saved.remove(key_id).unwrap_or_default();
            set.replace(at, state.region(), Notes { rows: Rows::of(state, *key_id), ..notes });
        }
    }

    /// Notes that the last Region is lost for good.
    pub(crate) fn lose_last(&mut self, region: &Region) {
        self.with_lost_data.insert(region.clone());
        for set in self.sets.values_mut() {
            set.replace(set.copies.len() - 1, region, Notes::default());
            set.copies.pop();
        }
    }
}

fn is_by_standby(op: &Op) -> bool {
    matches!(op, Op::Plan(change) if matches!(**change, PlanChange::Standby(_)))
}
