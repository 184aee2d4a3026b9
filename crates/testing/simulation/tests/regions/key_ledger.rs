//! The ledger of key sets. It judges by rows and by its own notes, never by epochs or ranks.
//!
//! The workload never reuses a rotation period or key material, and the ledger notes which value
//! each [`Change`] overwrote. So the rows of a copy tell its history. After every command:
//!
//! - An acknowledged change may be dropped only if it is *at risk*.
//! - The same command must list the drop. Of several periods, it lists only the last. A rotation
//!   may have been listed earlier instead, because the new copy can know its material by then.
//! - Nothing may be listed unless the copies have diverged since they last agreed, or a backup from
//!   before the end of a divergence was restored.
//! - The key's material and state must follow the rules in [`crate::key_rows`].
//!
//! A change is at risk if one of these copies lacks it:
//!
//! 1. A copy that an operator promotes by force. A promotion that the status asks for doesn't
//!    count. A takeover counts only if a witness was wiped, a plan was ended by force, or the set
//!    is already [contested](Divergence::Contested).
//! 2. A copy on old nodes, or in a backup from which no running copy descends.
//!
//! So is a change made between such an event and the next agreement, unless it is made in the most
//! recently promoted Region, that promotion came some seconds after all others, and no Region has
//! been restored since. Finally, a change is at risk once restores and deletions have left it in no
//! complete copy in a Region that has switched to records, or have left its key material nowhere.
//!
//! These risks return if restores bring such a copy back, and no copy remembers the agreement.
//!
//! Under the rules of 0.3.0, only material that has encrypted is protected. They apply in a Region
//! that hasn't switched. They also apply to a whole set, until its next agreement, if it is created
//! before all Regions have switched, is changed or promoted in a Region that hasn't, or is left
//! only in such Regions. Nodes that still run 0.3.0 also delete an import whose rotation is undone.
//!
//! Rows can't tell a dropped hand-over from a refused one, so the ledger never demands its listing.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{KeyId, KeyMaterialId, KeyState, Region, Timestamp};
use meridian_state::records::last_copies::LAST_COPY_FORMAT;
use meridian_state::records::lost_changes::LostChangeKind;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;
use meridian_state::records::plans::PlanChange;
use meridian_state::{Command, Op, RegionState};

use crate::key_rows::{Rows, Transition};
use crate::last_copies::Reliance;
use crate::ledger::{Answer, PROMOTION_GAP};
use crate::lineage::{Lineage, revived_risks};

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

/// What has happened since the copies last agreed, in order of severity.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Divergence {
    #[default]
    None,
    /// There may be changes to list, but only one Region acknowledges.
    Harmless,
    /// Several Regions may acknowledge, and this one must win.
    Promotion(usize),
    /// Any copy may win.
    Contested,
    /// The rules of 0.3.0 apply.
    Legacy,
}

/// What the ledger knows about one copy. The notes stay with a backup or with stopped nodes.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    rows: Option<Rows>,
    history: BTreeSet<Change>,
    /// The versions that have encrypted here, and are still here.
    used: BTreeSet<KeyMaterialId>,
    /// The backups from which this copy descends.
    backups: BTreeSet<usize>,
    /// The set's number of reconciliations when this copy last agreed with the others.
    reconciliations: usize,
    lineage: Lineage<Change>,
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
    /// The number of agreements that have ended a divergence.
    reconciliations: usize,
    /// A promotion before this time may lose to an earlier one.
    close_race_until: Timestamp,
    /// Every Region that has had the key, and whether a user has ever deleted it there.
    was_deleted: BTreeMap<Region, bool>,
    /// Each version, with every Region that has ever had it.
    has_had: BTreeSet<(KeyMaterialId, Region)>,
}

impl Set {
    pub(crate) fn is_forced(&self) -> bool {
        self.divergence > Divergence::Harmless
    }

    pub(crate) fn is_legacy(&self) -> bool {
        self.divergence == Divergence::Legacy
    }

    pub(crate) fn has_deleted_key(&self) -> bool {
        self.was_deleted.values().any(|was_deleted| *was_deleted)
    }

    fn escalate(&mut self, divergence: Divergence) {
        self.divergence = self.divergence.max(divergence);
    }

    pub(crate) fn enter(&mut self, at: usize, change: Change) {
        if !self.copies[at].has_record() {
            self.escalate(Divergence::Legacy);
        }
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
            is_at_risk: self.is_forced() && self.divergence != Divergence::Promotion(at),
            repeated_in: self.entries.contains_key(&change).then_some(at),
        };
        self.entries.insert(change, entry);
    }

    /// Stores the new rows of a copy, and returns the changes that it has dropped.
    fn read(&mut self, at: usize, region: &Region, rows: Option<Rows>) -> Vec<Change> {
        *self.was_deleted.entry(region.clone()).or_default() |= rows.is_none();
        let Some(rows) = rows else {
            self.copies[at] = Notes::default();
            self.give_up_unheld();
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
        self.has_had.extend(rows.materials.iter().map(|id| (*id, region.clone())));
        notes.rows = Some(rows);
        before.difference(&notes.history).copied().collect()
    }

    fn judge(
        &mut self,
        at: usize,
        dropped: &[Change],
        step: &Transition<'_>,
    ) -> Result<(), String> {
        let is_shared = |loss: &LostChangeKind| !matches!(loss, LostChangeKind::Deletion(_));
        // A replica without its key material cannot pass on the changes that it has heard of.
        if self.divergence == Divergence::None
            && step.before.is_complete()
            && step.listed.iter().any(is_shared)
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

    /// A version must be in every member before it encrypts, and an enabled key must have all
    /// versions in its history.
    fn check_ciphertexts(&self, at: usize, step: &Transition<'_>) -> Result<(), String> {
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
        let current = after.key.current_material;
        let is_first_to_use = self
            .copies
            .iter()
            .flat_map(|notes| &notes.rows)
            .filter(|rows| rows.key.current_material == current)
            .count()
            == 1;
        let is_rotated = is_first_to_use
            && step.reported().is_none_or(|copy| copy.current != current)
            && after.set().primary == *step.region
            && step.before.pending == current;
        let Some(id) = current.filter(|_| is_rotated) else { return Ok(()) };
        match after
            .set()
            .replicas
            .keys()
            .find(|region| !self.has_had.contains(&(id, (*region).clone())))
        {
            Some(region) => Err(format!("encrypts with {id} before {region} has it")),
            None => Ok(()),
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
        let has_copy = self.copies.iter().any(|notes| notes.rows.is_some());
        if has_copy && !self.copies.iter().any(Notes::has_record) {
            self.escalate(Divergence::Legacy);
        }
    }

    /// Notes that the copy in `at` may replace all others, or be replaced by them.
    pub(crate) fn diverge(&mut self, at: usize) {
        let notes = &self.copies[at];
        if notes.rows.is_some() {
            for (change, entry) in &mut self.entries {
                entry.is_at_risk |= !notes.history.contains(change)
                    || entry.repeated_in.is_some_and(|author| author != at);
            }
            self.copies[at].lineage.is_rival = true;
            self.escalate(Divergence::Contested);
        }
    }

    /// Notes that `at` has become the primary without a hand-over.
    pub(crate) fn promote(&mut self, at: usize, now: Timestamp, is_forced: bool) {
        if !self.copies[at].has_record() {
            self.escalate(Divergence::Legacy);
        }
        if is_forced {
            self.diverge(at);
        }
        if self.is_forced() && !self.is_legacy() {
            let must_win = now > self.close_race_until;
            self.divergence =
                if must_win { Divergence::Promotion(at) } else { Divergence::Contested };
        }
        self.close_race_until = self.close_race_until.max(now).plus(PROMOTION_GAP);
    }

    fn take_over(&mut self, at: usize, is_undermined: bool) {
        let has_record = self.copies[at].has_record();
        self.escalate(if has_record { Divergence::Harmless } else { Divergence::Legacy });
        if is_undermined || self.divergence == Divergence::Contested {
            self.diverge(at);
        }
        self.close_race_until = self.close_race_until.plus(PROMOTION_GAP);
    }

    /// Notes that all Regions have switched, and that all copies have the same rows and primary.
    pub(crate) fn agree(&mut self) {
        self.reconciliations += usize::from(self.divergence != Divergence::None);
        self.divergence = Divergence::None;
        let backups: BTreeSet<usize> =
            self.copies.iter().flat_map(|notes| &notes.backups).copied().collect();
        for notes in &mut self.copies {
            notes.reconciliations = self.reconciliations;
            notes.lineage = Lineage::agreed(self.reconciliations);
            if notes.rows.is_some() {
                notes.backups.clone_from(&backups);
            }
        }
        for entry in self.entries.values_mut() {
            entry.is_at_risk = false;
            entry.repeated_in = None;
        }
        self.give_up_unheld();
    }

    fn replace(&mut self, at: usize, notes: Notes) {
        if self.is_forced() {
            self.escalate(Divergence::Contested);
        }
        if notes.rows.is_some() && notes.reconciliations < self.reconciliations {
            self.escalate(Divergence::Harmless);
        }
        let is_abandoned = notes.backups.last().is_some_and(|backup| {
            !self.copies.iter().any(|running| running.backups.contains(backup))
        });
        self.copies[at] = notes;
        for entry in self.entries.values_mut() {
            entry.is_at_risk |= entry.repeated_in == Some(at);
        }
        self.give_up_unheld();
        if is_abandoned {
            self.diverge(at);
        }
        self.undo_forgotten_agreement();
    }

    fn notes(&self, at: usize) -> Notes {
        let at_risk = self.entries.iter().filter(|(_, entry)| entry.is_at_risk);
        let mut notes = self.copies[at].clone();
        notes.lineage.risks.extend(at_risk.map(|(change, _)| *change));
        notes
    }

    fn undo_forgotten_agreement(&mut self) {
        let copies =
            self.copies.iter().filter(|notes| notes.rows.is_some()).map(|notes| &notes.lineage);
        let Some(risks) = revived_risks(copies, self.reconciliations) else { return };
        self.divergence = self.divergence.max(Divergence::Contested);
        for (change, entry) in &mut self.entries {
            entry.is_at_risk |= risks.contains(change);
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct KeyLedger {
    pub(crate) sets: BTreeMap<KeyId, Set>,
    /// An operator has wiped the witness or ended a plan by force.
    is_undermined: bool,
    /// Some Region has continued from other data.
    has_seen_restore: bool,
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
    ) {
        if let Op::CreateKey(create) = &command.op {
            let set = self.sets.entry(create.key_id).or_default();
            set.copies.resize_with(groups.len(), Notes::default);
            if !groups.iter().all(RegionState::has_set_records) {
                set.escalate(Divergence::Legacy);
            }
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
            if is_by_standby(&command.op) && step.gains_role() {
                set.take_over(at, self.is_undermined);
            }
            if let Some(from) = groups.iter().position(|state| step.follows(state.region())) {
                set.copies[at].lineage = set.copies[from].lineage.clone();
            }
            let has_key = |region: &Region| {
                groups.iter().any(|state| state.region() == region && state.key(*key_id).is_some())
            };
            let is_strict = before.has_switched && !set.is_legacy();
            let mut verdict = step.check_material(is_strict, &used);
            reliance.follow(&step);
            if after.is_some() {
                set.copies[at].reliance = reliance;
            } else if groups.iter().all(|other| other.key(*key_id).is_none()) {
                verdict = verdict.and_then(|()| reliance.check_destruction(&set.was_deleted));
            }
            if is_strict {
                verdict = verdict
                    .and_then(|()| {
                        step.check_state(&set.was_deleted, has_key, self.has_seen_restore)
                    })
                    .and_then(|()| set.check_ciphertexts(at, &step))
                    .and_then(|()| set.judge(at, &dropped, &step));
            }
            self.violations.extend(verdict.err().map(|what| format!("{region} {what} ({key_id})")));
        }
    }

    /// Notes that the status of `at` names keys in `missed` as the reason for a late deletion.
    pub(crate) fn warn(
        &mut self,
        groups: &[RegionState],
        at: usize,
        key_id: KeyId,
        missed: BTreeSet<Region>,
    ) {
        let is_gone =
            |state: &RegionState| missed.contains(state.region()) && state.key(key_id).is_none();
        if !self.has_seen_restore && groups.iter().any(is_gone) {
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

    /// From now on, `owner` may acknowledge changes although its standby has taken over.
    pub(crate) fn undermine(&mut self, owner: &Region) {
        self.is_undermined = true;
        for set in self.sets.values_mut().filter(|set| set.divergence != Divergence::None) {
            let follows = |at: &usize| {
                set.copies[*at].rows.as_ref().is_some_and(|rows| {
                    rows.set().primary == *owner && rows.key.state != KeyState::Updating
                })
            };
            let (followers, others): (Vec<_>, Vec<_>) = (0..set.copies.len()).partition(follows);
            others.into_iter().filter(|_| !followers.is_empty()).for_each(|at| set.diverge(at));
        }
    }

    pub(crate) fn back_up(&mut self, at: usize, number: usize) {
        for set in self.sets.values_mut().filter(|set| set.copies[at].rows.is_some()) {
            set.copies[at].backups.insert(number);
        }
    }

    pub(crate) fn notes(&self, at: usize) -> BTreeMap<KeyId, Notes> {
        self.sets.iter().map(|(key_id, set)| (*key_id, set.notes(at))).collect()
    }

    /// Notes that `at` continues from other data.
    pub(crate) fn replace(
        &mut self,
        at: usize,
        mut saved: BTreeMap<KeyId, Notes>,
        state: &RegionState,
    ) {
        self.has_seen_restore = true;
        for (key_id, set) in &mut self.sets {
            let notes = saved.remove(key_id).unwrap_or_default();
            set.replace(at, Notes { rows: Rows::of(state, *key_id), ..notes });
        }
    }
}

fn is_by_standby(op: &Op) -> bool {
    matches!(op, Op::Plan(change) if matches!(**change, PlanChange::Standby(_)))
}
