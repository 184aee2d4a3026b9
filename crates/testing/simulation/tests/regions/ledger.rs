//! The ledger of identity changes. It judges by [facts](crate::facts) and by its own notes, never
//! by ranks.
//!
//! In both tiers, a credential never returns to a Region in which a user has deleted it, and in the
//! end no Region has it.
//!
//! In the covered tier, the ledger looks after every command for facts that the Region has dropped:
//!
//! - The same command must list the row, if the change was made under an ownership record. An
//!   upgraded Region must list a reactivated access key in any case, and a Region with a record
//!   any deleted row that returns.
//! - An acknowledged change may be dropped only if it is *at risk*, and the deletion of a
//!   credential not even then.
//! - Nothing may be listed unless the Regions have diverged since they last agreed.
//!
//! A change is at risk in these cases:
//!
//! 1. An operator promotes a copy that lacks it, or the change is made in another Region between
//!    that promotion and the next agreement. Promotions that the status asks for don't count, and
//!    neither do takeovers. [`crate::divergence`] says when the promoted copy itself may lose.
//! 2. A restore or removal has left it in no running Region.
//! 3. It was made before the first record, and the Regions haven't agreed on it yet.
//!
//! Deleting a row overwrites all other changes to it, and so does putting a set-aside version back.
//! A Region has a deletion only if it saw the row disappear. For session keys only the retirement
//! counts, since that takes access away. [`crate::kept_changes`] follows the dropped changes.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{Timestamp, UniqueId};
use meridian_state::RegionState;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;

use crate::divergence::Divergence;
use crate::facts::{Event, Fact, Row, facts_of, number_in};
use crate::fault_model::Tier;
use crate::kept_changes::{Choice, KeptChanges};
use crate::users::account;

/// What the ledger knows about one copy. The notes stay with a backup or with stopped nodes.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    visible: BTreeSet<Fact>,
    deleted: BTreeSet<Row>,
    /// The credentials that users have deleted in this Region.
    revoked: BTreeSet<Row>,
    listed: u64,
    /// Since the last agreement, a user has made a change that left no fact, such as attaching a
    /// policy twice. The number is that of the divergences that had ended by then.
    unseen_change: Option<usize>,
}

impl Notes {
    fn has(&self, fact: Fact) -> bool {
        self.visible.contains(&fact) || self.deleted.contains(&fact.row)
    }

    fn current_facts(&self) -> impl Iterator<Item = Fact> {
        let deletions = self.deleted.iter().map(|row| row.with(Event::Deleted));
        self.visible.iter().copied().chain(deletions)
    }

    fn has_only_session_keys(&self) -> bool {
        self.visible.iter().all(|fact| matches!(fact.row, Row::SessionKey(_)))
    }

    fn shows(&self, row: Row) -> bool {
        self.visible.contains(&row.with(Event::Created))
    }

    /// Reads the rows after a local change, and returns what that change did.
    fn read_change(&mut self, state: &RegionState) -> Vec<Fact> {
        let before = std::mem::replace(&mut self.visible, facts_of(state));
        let mut facts: Vec<Fact> = self.visible.difference(&before).copied().collect();
        self.deleted.retain(|row| !facts.contains(&row.with(Event::Created)));
        for gone in before.difference(&self.visible).filter(|fact| fact.event == Event::Created) {
            self.deleted.insert(gone.row);
            // Before the first record, only access keys had revocations.
            let is_revoked = matches!(gone.row, Row::AccessKey(_))
                || (gone.row.is_credential() && state.identity_record().is_some());
            self.revoked.extend(is_revoked.then_some(gone.row));
            facts.push(gone.row.with(Event::Deleted));
        }
        facts
    }
}

/// What the ledger needs to know about a command that no user has sent.
#[derive(Clone, Copy)]
pub(crate) struct Cause {
    /// Whether the Region had a record before the command.
    pub(crate) had_record: bool,
    /// The running Region whose rows the command delivers. A revocation has none.
    pub(crate) source: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    Open,
    /// The change was dropped before its answer, so it must never be acknowledged.
    Dropped,
    Acknowledged,
}

#[derive(Clone)]
struct Entry {
    /// The number of the change.
    change: usize,
    answer: Answer,
    is_under_record: bool,
    is_at_risk: bool,
    /// The Region that made this change, if another history had made it before. Until the next
    /// agreement, the other Regions may be dropping that earlier change.
    repeated_in: Option<usize>,
    precedent: Option<Precedent>,
}

impl Entry {
    fn follows_legacy_change(&self) -> bool {
        self.precedent == Some(Precedent::WithoutRecord)
    }
}

/// How another history had made the same change. That hides that one of the two was dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Precedent {
    UnderRecord,
    WithoutRecord,
}

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    copies: Vec<Notes>,
    entries: BTreeMap<Fact, Entry>,
    /// The user of each access key. Deleting that user in another history deletes the key too.
    users: BTreeMap<Row, Row>,
    divergence: Divergence,
    ended_divergences: usize,
    kept: KeptChanges,
    /// The facts that an operator has replaced by putting back a row without them.
    overwritten: BTreeSet<Fact>,
    put_back: BTreeSet<Row>,
    /// The number of the latest change.
    pub(crate) changes: usize,
    pub(crate) violations: Vec<String>,
}

impl Ledger {
    pub(crate) fn new(regions: usize) -> Self {
        Self { copies: vec![Notes::default(); regions], ..Self::default() }
    }

    pub(crate) const fn is_forced(&self) -> bool {
        self.divergence.is_forced()
    }

    /// Notes a user's change that `at` has just committed.
    pub(crate) fn change(&mut self, at: usize, state: &RegionState, mut choice: Choice) {
        self.changes += 1;
        // A user may have repeated a dropped change, so that only the current row shows it.
        let current = self.copies[at].current_facts();
        let replaced: Vec<Fact> = current.filter(|it| choice.put_back.contains(&it.row)).collect();
        choice.replaced.extend(replaced);
        self.kept.note_choice(&choice, self.changes, state);
        if !choice.put_back.is_empty() {
            self.note_put_back(at, state, &choice.put_back);
        }
        let is_under_record = state.identity_record().is_some();
        let facts = self.copies[at].read_change(state);
        if facts.is_empty() {
            self.copies[at].unseen_change = Some(self.ended_divergences);
        }
        for fact in facts {
            let earlier = self.entries.get(&fact);
            let entry = Entry {
                change: self.changes,
                answer: Answer::Open,
                is_under_record,
                is_at_risk: self.divergence.endangers(at) || !is_under_record,
                repeated_in: earlier.map(|_| at),
                precedent: earlier.map(|it| {
                    let is_legacy = !it.is_under_record || it.follows_legacy_change();
                    if is_legacy { Precedent::WithoutRecord } else { Precedent::UnderRecord }
                }),
            };
            self.entries.insert(fact, entry);
            if is_under_record {
                self.kept.note_change(at, fact, self.changes);
            }
        }
        if !is_under_record {
            self.divergence.allow_listing();
        }
        self.forget_deleted_credentials();
    }

    fn note_put_back(&mut self, at: usize, state: &RegionState, rows: &[Row]) {
        self.put_back.extend(rows);
        let (before, after) = (&self.copies[at], facts_of(state));
        // A Region that has missed the deletion of a row still has the changes before it.
        let returns = |row: Row| !before.shows(row) && self.was_deleted(row);
        let is_replaced = |fact: &&Fact| {
            rows.contains(&fact.row)
                && (before.visible.contains(fact) || returns(fact.row))
                && after.contains(&fact.row.with(Event::Created))
                && !after.contains(fact)
        };
        let replaced: Vec<Fact> = self.entries.keys().filter(is_replaced).copied().collect();
        self.overwritten.extend(replaced);
    }

    fn forget_deleted_credentials(&mut self) {
        let mut kept = std::mem::take(&mut self.kept);
        kept.forget(|fact| fact.row.is_credential() && self.was_deleted(fact.row));
        self.kept = kept;
    }

    /// Checks that no Region gives back access that a dropped change had taken away.
    pub(crate) fn check_access(&self, groups: &[RegionState]) -> Result<(), String> {
        groups.iter().enumerate().try_for_each(|(at, state)| self.kept.check_access(at, state))
    }

    pub(crate) fn note_user_of_key(&mut self, key: u16, user: &UniqueId) {
        self.users.insert(Row::AccessKey(key.into()), Row::User(number_in(user.as_str())));
    }

    fn was_deleted(&self, row: Row) -> bool {
        let is_entered = |row: &Row| self.entries.contains_key(&row.with(Event::Deleted));
        is_entered(&row) || self.users.get(&row).is_some_and(is_entered)
    }

    pub(crate) fn acknowledge(&mut self, change: usize) {
        self.kept.acknowledge(change);
        for (fact, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.change == change) {
            if entry.answer == Answer::Dropped {
                self.violations.push(format!("{fact:?} is acknowledged after it was dropped"));
            }
            entry.answer = Answer::Acknowledged;
        }
    }

    /// Judges any other command that has changed the rows or the list of lost changes.
    pub(crate) fn observe(&mut self, at: usize, state: &RegionState, cause: Cause, tier: Tier) {
        let region = state.region();
        let known = self.copies[at].listed;
        let new = state.lost_identities().rev().take_while(|loss| loss.number > known);
        let listed: Vec<u32> = new.map(|loss| number_in(&loss.lost.name)).collect();
        self.copies[at].listed += listed.len() as u64;
        let was_empty = self.copies[at].has_only_session_keys();
        let dropped = self.read_drops(at, state, &listed, cause);
        let notes = &self.copies[at];
        if let Some(row) = notes.revoked.iter().find(|row| notes.shows(**row)) {
            self.violations.push(format!("{region} has {row:?} again after its deletion"));
        }
        let mut keys = state.identities().access_keys_of(account(), None);
        if let Some(key) = keys.find(|key| state.is_revoked(&key.id)) {
            self.violations.push(format!("{region} has {} despite its revocation", key.id));
        }
        if tier == Tier::Beyond {
            return;
        }
        if !listed.is_empty() && !self.divergence.allows_listing() {
            self.violations.push(format!("{region} lists {listed:?}, but nothing has diverged"));
        }
        for fact in dropped {
            // The old release leaves no trace of a deletion. A Region that it has left without any
            // identities can't tell them from ones that it has never had.
            let is_legacy = self.entries.get(&fact).is_some_and(|entry| !entry.is_under_record);
            if self.overwritten.contains(&fact) || (was_empty && is_legacy) {
                continue;
            }
            self.kept.note_drop(at, fact);
            let is_listed = listed.contains(&fact.row.number());
            let access = self.check_returned_access(at, state, fact, is_listed, cause);
            let verdict = access.and_then(|()| self.check_drop(at, state, fact, is_listed, cause));
            self.violations.extend(verdict.err().map(|what| format!("{region} {what} {fact:?}")));
        }
        self.forget_deleted_credentials();
    }

    /// Judges a dropped change that had taken access away, whether it was at risk or not.
    fn check_returned_access(
        &self,
        at: usize,
        state: &RegionState,
        fact: Fact,
        is_listed: bool,
        cause: Cause,
    ) -> Result<(), &'static str> {
        let needs_listing = match fact.event {
            // A promotion may still discard the whole access key.
            Event::Deactivated => {
                self.copies[at].shows(fact.row) && state.format() >= OWNERSHIP_FORMAT
            }
            Event::Deleted => !matches!(fact.row, Row::SessionKey(_)) && cause.had_record,
            Event::Created | Event::Tagged(_) | Event::PartAdded(_) | Event::PartRemoved(_) => {
                false
            }
        };
        if needs_listing && !is_listed { Err("silently undoes") } else { Ok(()) }
    }

    fn check_drop(
        &mut self,
        at: usize,
        state: &RegionState,
        fact: Fact,
        is_listed: bool,
        cause: Cause,
    ) -> Result<(), &'static str> {
        let Some(entry) = self.entries.get_mut(&fact) else { return Ok(()) };
        let has_record = state.identity_record().is_some();
        let is_elsewhere = entry.repeated_in.is_some_and(|author| author != at);
        if entry.follows_legacy_change() && (is_elsewhere || !cause.had_record) {
            return Ok(()); // this may be the earlier change
        }
        if entry.is_under_record && fact.event == Event::Deleted && fact.row.is_credential() {
            return Err("drops the final");
        }
        if entry.is_under_record && !is_listed {
            return Err("does not list that it drops");
        }
        if entry.is_at_risk || is_elsewhere || !(entry.is_under_record || has_record) {
            return Ok(());
        }
        match std::mem::replace(&mut entry.answer, Answer::Dropped) {
            Answer::Acknowledged => Err("drops the acknowledged"),
            Answer::Open | Answer::Dropped => Ok(()),
        }
    }

    fn read_drops(
        &mut self,
        at: usize,
        state: &RegionState,
        listed: &[u32],
        cause: Cause,
    ) -> Vec<Fact> {
        let mut notes = std::mem::take(&mut self.copies[at]);
        let source = cause.source.map(|source| &self.copies[source]);
        let before = std::mem::replace(&mut notes.visible, facts_of(state));
        let mut dropped = Vec::new();
        for fact in before.difference(&notes.visible) {
            let row = fact.row;
            let is_session_key = matches!(row, Row::SessionKey(_));
            if !notes.shows(row) && self.was_deleted(row) {
                // A listed row may be gone because the new copy never had it.
                // So may a row whose deletion no running Region has, under the legacy rules.
                let is_deleted = state.identity_record().is_some()
                    || self.copies.iter().any(|other| other.deleted.contains(&row));
                // Session keys are never listed, so only their source can tell.
                let is_merely_absent =
                    is_session_key && source.is_some_and(|source| !source.deleted.contains(&row));
                // Nor does an old backup list a row that is put back later, and only then deleted.
                let may_return = !cause.had_record && self.put_back.contains(&row);
                let is_listed = listed.contains(&row.number());
                if is_deleted && !is_merely_absent && !may_return && !is_listed {
                    notes.deleted.insert(row);
                }
            } else if !is_session_key {
                dropped.push(*fact);
            }
        }
        let back = notes.visible.difference(&before).filter(|fact| notes.deleted.remove(&fact.row));
        dropped.extend(back.map(|fact| fact.row.with(Event::Deleted)));
        self.copies[at] = notes;
        dropped
    }

    /// Checks that no Region has a credential that a user has deleted in any running Region.
    pub(crate) fn check_revocations(&self) -> Result<(), String> {
        let mut revoked = self.copies.iter().flat_map(|notes| &notes.revoked);
        match revoked.find(|row| self.copies.iter().any(|notes| notes.shows(**row))) {
            Some(row) => Err(format!("a Region still has the deleted {row:?}")),
            None => Ok(()),
        }
    }

    pub(crate) fn promote(&mut self, at: usize, clock: Timestamp, is_forced: bool) {
        self.divergence.promote(at, clock, is_forced);
        if is_forced {
            self.risk_what_is_missing_in(at);
        }
        self.note_close_race();
    }

    pub(crate) fn take_over(&mut self) {
        self.divergence.take_over();
        self.note_close_race();
    }

    fn note_close_race(&mut self) {
        if self.divergence.is_close_race() {
            (0..self.copies.len()).for_each(|at| self.risk_what_is_missing_in(at));
        }
    }

    fn risk_what_is_missing_in(&mut self, at: usize) {
        for (fact, entry) in &mut self.entries {
            entry.is_at_risk |=
                !self.copies[at].has(*fact) || entry.repeated_in.is_some_and(|author| author != at);
        }
    }

    /// Notes that all Regions have a record, the same rows and one home.
    pub(crate) fn agree(&mut self, groups: &[RegionState]) -> Result<(), String> {
        self.ended_divergences += usize::from(self.divergence.allows_listing());
        self.divergence.end();
        self.copies.iter_mut().for_each(|notes| notes.unseen_change = None);
        let first = &self.copies[0];
        self.overwritten.retain(|fact| match fact.event {
            Event::Deleted => first.shows(fact.row),
            _ => !first.visible.contains(fact),
        });
        for (fact, entry) in &mut self.entries {
            // Deleting a row doesn't bring back a change to it that was lost before.
            let stays_lost = entry.is_at_risk
                && fact.event != Event::Deleted
                && !self.copies[0].visible.contains(fact);
            entry.is_at_risk = stays_lost || !self.copies.iter().any(|notes| notes.has(*fact));
            entry.repeated_in = None;
        }
        self.kept.agree(groups)
    }

    pub(crate) fn has_same_facts(&self, one: usize, other: usize) -> bool {
        self.copies[one].visible == self.copies[other].visible
    }

    pub(crate) fn notes(&self, at: usize) -> Notes {
        self.copies[at].clone()
    }

    /// Notes that `at` continues from other data.
    pub(crate) fn replace(&mut self, at: usize, notes: Notes, groups: &[RegionState]) {
        let former = std::mem::replace(&mut self.copies[at], notes);
        let restored = &self.copies[at];
        // A copy that has listed a loss may be on the losing side of a later promotion. A row
        // that was put back hides that its changes had been dropped.
        let mut revives_a_loss = restored.listed > 0 || !self.put_back.is_empty();
        revives_a_loss |= restored.unseen_change.is_some_and(|then| then < self.ended_divergences);
        for (fact, entry) in &mut self.entries {
            entry.is_at_risk |= entry.repeated_in == Some(at);
            // The deletion of a row hides whether an unanswered change to it was dropped.
            let is_hidden = entry.answer == Answer::Open && former.deleted.contains(&fact.row);
            let is_dropped = entry.answer == Answer::Dropped || entry.precedent.is_some();
            let may_be_lost = entry.is_at_risk || is_dropped || is_hidden;
            revives_a_loss |= may_be_lost && restored.has(*fact);
        }
        if revives_a_loss {
            self.divergence.allow_listing();
        }
        self.kept.lose(at, groups);
        self.give_up_unheld(groups);
    }

    /// Notes that the last Region is lost for good.
    pub(crate) fn lose_last(&mut self, groups: &[RegionState]) {
        self.copies.pop();
        self.kept.lose(self.copies.len(), groups);
        for entry in self.entries.values_mut() {
            entry.is_at_risk |= entry.repeated_in == Some(self.copies.len());
        }
        self.give_up_unheld(groups);
    }

    fn give_up_unheld(&mut self, groups: &[RegionState]) {
        for (fact, entry) in &mut self.entries {
            let mut copies = self.copies.iter().zip(groups);
            if !copies.any(|(notes, state)| notes.has(*fact) && state.identity_record().is_some()) {
                entry.is_at_risk = true;
                if self.copies.iter().any(|notes| notes.visible.contains(fact)) {
                    self.divergence.allow_listing();
                }
            }
        }
    }
}
