//! The ledger of identity changes. It judges by rows and by its own notes, never by ranks.
//!
//! The workload never reuses a name, so each change leaves a [`Fact`] that can be read from the
//! rows. After every command, the ledger looks for facts that the Region has dropped:
//!
//! - The same command must list the row, if the change was made under an ownership record. An
//!   upgraded Region must list a reactivated access key in any case, and a Region with a record
//!   any deleted row that returns.
//! - An acknowledged change may be dropped only if it is *at risk*.
//! - Nothing may be listed unless the Regions have diverged since they last agreed.
//!
//! A change is at risk if one of these copies lacks it:
//!
//! 1. That of a Region which an operator promotes by force. A promotion that the status asks for
//!    doesn't count. A takeover counts only if a witness was wiped or a plan was ended by force.
//! 2. That of old nodes, or of a backup from which no running Region descends.
//!
//! So is a change made between such an event and the next agreement, unless the only event was the
//! promotion of the Region that makes it, and that Region knew all earlier promotions or had a
//! clock that was some seconds past them. Finally, a change is at risk if a restore has left no
//! running Region with both the change and a record. A change made without a record is protected
//! once the Regions have agreed on it under one, and only in Regions that have a record.
//!
//! These risks return if restores bring such a copy back, and no copy remembers the agreement.
//!
//! Some changes are *final*, and no Region may drop them even if they are at risk: a deletion under
//! a record.
//!
//! Deleting a row overwrites all other changes to it. A Region has a deletion only if it saw the
//! row disappear. For session keys only the retirement counts, since that takes access away.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::identities::AccessKeyStatus;
use meridian_state::records::ownership::OWNERSHIP_FORMAT;

use crate::lineage::{Lineage, revived_risks};
use crate::users::account;

const SESSION_KEY: &str = "session key";
/// A promotion is sure to win if each earlier promotion or takeover has had this much time.
pub(crate) const PROMOTION_GAP: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Created,
    Tagged(String),
    Deactivated,
    Deleted,
}

/// What a change has done to one row. The row is named as in the list of lost changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fact {
    row: String,
    pub(crate) event: Event,
}

impl Fact {
    fn with(&self, event: Event) -> Self {
        Self { row: self.row.clone(), event }
    }
}

pub(crate) fn facts_of(state: &RegionState) -> BTreeSet<Fact> {
    let identities = state.identities();
    let created = |row| Fact { row, event: Event::Created };
    let mut facts = BTreeSet::new();
    for user in identities.users(account(), None) {
        let fact = created(user.arn(state.partition()));
        facts.extend(user.tags.keys().map(|tag| fact.with(Event::Tagged(tag.clone()))));
        facts.insert(fact);
    }
    for key in identities.access_keys_of(account(), None) {
        let fact = created(key.id.to_string());
        if key.status == AccessKeyStatus::Inactive {
            facts.insert(fact.with(Event::Deactivated));
        }
        facts.insert(fact);
    }
    facts.extend(identities.session_keys().map(|key| created(format!("{SESSION_KEY} {}", key.id))));
    facts
}

/// What the ledger knows about one copy. The notes stay with a backup or with stopped nodes.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    visible: BTreeSet<Fact>,
    deleted: BTreeSet<String>,
    /// The deletions that this copy saw without a record. Another history may delete the same row
    /// under a record later, but that is a different change.
    deleted_without_record: BTreeSet<String>,
    /// The backups from which this copy descends.
    backups: BTreeSet<usize>,
    listed: u64,
    /// The ledger's number of reconciliations when this copy last agreed with the others.
    reconciliations: usize,
    /// The ledger's `close_race_until`, as far as this copy knows.
    close_race_until: Timestamp,
    lineage: Lineage<Fact>,
}

impl Notes {
    fn has(&self, fact: &Fact) -> bool {
        self.visible.contains(fact) || self.deleted.contains(&fact.row)
    }

    /// Reads the rows after a local change, and returns what that change did.
    fn read_change(&mut self, state: &RegionState) -> Vec<Fact> {
        let before = std::mem::replace(&mut self.visible, facts_of(state));
        let gone = before.difference(&self.visible).filter(|fact| fact.event == Event::Created);
        self.deleted.extend(gone.clone().map(|fact| fact.row.clone()));
        let deletions = gone.map(|fact| fact.with(Event::Deleted));
        self.visible.difference(&before).cloned().chain(deletions).collect()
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
    /// Another history had made the same change without a record.
    follows_legacy_change: bool,
}

/// What has happened since the Regions last agreed, in order of severity.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Divergence {
    #[default]
    None,
    /// There may be changes to list, but only one Region acknowledges.
    Harmless,
    Promotion(usize),
    Any,
}

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    /// Nothing else may cause two histories.
    pub(crate) has_rollback: bool,
    copies: Vec<Notes>,
    entries: BTreeMap<Fact, Entry>,
    divergence: Divergence,
    /// The number of agreements that have ended a forced divergence.
    reconciliations: usize,
    /// A promotion before this time may lose to an earlier one that its Region doesn't know.
    close_race_until: Timestamp,
    /// The number of the latest change.
    pub(crate) changes: usize,
    pub(crate) violations: Vec<String>,
}

impl Ledger {
    pub(crate) fn new(regions: usize) -> Self {
        Self { copies: vec![Notes::default(); regions], ..Self::default() }
    }

    pub(crate) fn is_forced(&self) -> bool {
        self.divergence > Divergence::Harmless
    }

    /// Notes a user's change that `at` has just committed.
    pub(crate) fn change(&mut self, at: usize, state: &RegionState) {
        self.changes += 1;
        let is_under_record = state.identity_record().is_some();
        let is_contested = self.is_forced() && self.divergence != Divergence::Promotion(at);
        for fact in self.copies[at].read_change(state) {
            let entry = Entry {
                change: self.changes,
                answer: Answer::Open,
                is_under_record,
                is_at_risk: is_contested || !is_under_record,
                repeated_in: self.entries.contains_key(&fact).then_some(at),
                follows_legacy_change: self.entries.get(&fact).is_some_and(|earlier| {
                    !earlier.is_under_record || earlier.follows_legacy_change
                }),
            };
            if fact.event == Event::Deleted && !is_under_record {
                self.copies[at].deleted_without_record.insert(fact.row.clone());
            }
            self.entries.insert(fact, entry);
        }
        if !is_under_record {
            self.allow_listing();
        }
    }

    pub(crate) fn acknowledge(&mut self, change: usize) {
        for (fact, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.change == change) {
            if entry.answer == Answer::Dropped {
                self.violations.push(format!("{fact:?} is acknowledged after it was dropped"));
            }
            entry.answer = Answer::Acknowledged;
        }
    }

    /// Judges any other command that has changed the rows or the list of lost changes.
    pub(crate) fn observe(&mut self, at: usize, state: &RegionState, cause: Cause) {
        let region = state.region();
        let known = self.copies[at].listed;
        let new = state.lost_identities().filter(|loss| loss.number > known);
        let listed: Vec<&String> = new.map(|loss| &loss.lost.name).collect();
        self.copies[at].listed += listed.len() as u64;
        if !listed.is_empty() && self.divergence == Divergence::None {
            self.violations.push(format!("{region} lists {listed:?}, but nothing has diverged"));
        }
        for fact in self.read_drops(at, state, &listed, cause.source) {
            // A promotion may still discard the whole access key.
            let is_reactivated = fact.event == Event::Deactivated
                && self.copies[at].visible.contains(&fact.with(Event::Created));
            let is_listed = listed.contains(&&fact.row);
            if is_reactivated && !is_listed && state.format() >= OWNERSHIP_FORMAT {
                self.violations.push(format!("{region} reactivates {} silently", fact.row));
            }
            let is_back = fact.event == Event::Deleted && !fact.row.starts_with(SESSION_KEY);
            if is_back && !is_listed && cause.had_record {
                self.violations.push(format!("{region} brings {} back silently", fact.row));
            }
            let is_final = fact.event == Event::Deleted;
            let Some(entry) = self.entries.get_mut(&fact) else { continue };
            let is_earlier_change = fact.event == Event::Deleted
                && self.copies[at].deleted_without_record.remove(&fact.row);
            if entry.follows_legacy_change && !is_final && state.identity_record().is_none() {
                continue; // only the earlier change can have reached this Region
            }
            if is_earlier_change && entry.is_under_record {
                continue; // an owner has had the row since, so that change was lost already
            }
            if entry.is_under_record && is_final {
                self.violations.push(format!("{region} drops the final {fact:?}"));
            } else if entry.is_under_record && !is_listed {
                self.violations.push(format!("{region} drops {fact:?} without listing it"));
            }
            match entry.answer {
                _ if entry.is_at_risk || entry.repeated_in.is_some_and(|author| author != at) => {}
                _ if !entry.is_under_record && state.identity_record().is_none() => {}
                Answer::Acknowledged => {
                    self.violations.push(format!("{region} drops the acknowledged {fact:?}"));
                }
                Answer::Open | Answer::Dropped => entry.answer = Answer::Dropped,
            }
        }
    }

    fn read_drops(
        &mut self,
        at: usize,
        state: &RegionState,
        listed: &[&String],
        source: Option<usize>,
    ) -> Vec<Fact> {
        let mut notes = std::mem::take(&mut self.copies[at]);
        let source = source.map(|source| &self.copies[source]);
        if let Some(source) = source {
            notes.lineage.clone_from(&source.lineage);
        }
        let before = std::mem::replace(&mut notes.visible, facts_of(state));
        let mut dropped = Vec::new();
        for fact in before.difference(&notes.visible) {
            let is_gone = !notes.visible.contains(&fact.with(Event::Created));
            if is_gone && let Some(deletion) = self.entries.get(&fact.with(Event::Deleted)) {
                // A listed row may be gone because the new copy never had it.
                // So may a row whose deletion no running Region has, under the legacy rules.
                let is_deleted = state.identity_record().is_some()
                    || self.copies.iter().any(|other| other.deleted.contains(&fact.row));
                // Session keys are never listed, so only their source can tell.
                let is_merely_absent = fact.row.starts_with(SESSION_KEY)
                    && source.is_some_and(|source| !source.deleted.contains(&fact.row));
                if is_deleted && !is_merely_absent && !listed.contains(&&fact.row) {
                    notes.deleted.insert(fact.row.clone());
                    // A Region without a record takes rows only from copies that had none either.
                    let is_legacy = |source: &Notes| {
                        state.identity_record().is_none()
                            || source.deleted_without_record.contains(&fact.row)
                    };
                    if !deletion.is_under_record || source.is_some_and(is_legacy) {
                        notes.deleted_without_record.insert(fact.row.clone());
                    }
                }
            } else if !fact.row.starts_with(SESSION_KEY) {
                dropped.push(fact.clone());
            }
        }
        let back = notes.visible.difference(&before).filter(|fact| notes.deleted.remove(&fact.row));
        dropped.extend(back.map(|fact| fact.with(Event::Deleted)));
        self.copies[at] = notes;
        dropped
    }

    pub(crate) fn allow_listing(&mut self) {
        self.divergence = self.divergence.max(Divergence::Harmless);
    }

    pub(crate) fn promote(&mut self, at: usize, clock: Timestamp, is_forced: bool) {
        let is_later = clock > self.close_race_until;
        let knows_all = self.begin_generation(at, clock);
        let must_win = !self.is_forced() && (knows_all || is_later);
        if is_forced {
            self.diverge(at);
        }
        if is_forced && must_win {
            self.divergence = Divergence::Promotion(at);
        }
    }

    pub(crate) fn take_over(&mut self, at: usize, is_undermined: bool) {
        self.allow_listing();
        if is_undermined || self.is_forced() {
            self.diverge(at);
        }
        self.begin_generation(at, Timestamp::default());
    }

    /// Returns whether `at` knows all earlier promotions and takeovers.
    fn begin_generation(&mut self, at: usize, clock: Timestamp) -> bool {
        let knows_all = self.copies[at].close_race_until == self.close_race_until;
        self.close_race_until = self.close_race_until.max(clock).plus(PROMOTION_GAP);
        if knows_all {
            self.copies[at].close_race_until = self.close_race_until;
        }
        knows_all
    }

    /// Notes that the copy in `at` may replace all others, or be replaced by them.
    pub(crate) fn diverge(&mut self, at: usize) {
        self.divergence = Divergence::Any;
        self.copies[at].lineage.is_rival = true;
        for (fact, entry) in &mut self.entries {
            entry.is_at_risk |=
                !self.copies[at].has(fact) || entry.repeated_in.is_some_and(|author| author != at);
        }
    }

    /// Notes that all Regions have a record, the same rows and one home.
    pub(crate) fn agree(&mut self) {
        self.reconciliations += usize::from(self.is_forced());
        self.divergence = Divergence::None;
        for notes in &mut self.copies {
            notes.lineage = Lineage::agreed(self.reconciliations);
            notes.close_race_until = self.close_race_until;
            notes.reconciliations = self.reconciliations;
        }
        for (fact, entry) in &mut self.entries {
            // Deleting a row doesn't bring back a change to it that was lost before.
            let stays_lost = entry.is_at_risk
                && fact.event != Event::Deleted
                && !self.copies[0].visible.contains(fact);
            entry.is_at_risk = stays_lost || !self.copies.iter().any(|notes| notes.has(fact));
            entry.repeated_in = None;
        }
    }

    /// While the Regions agree, a backup of one is in the past of all.
    pub(crate) fn back_up(&mut self, at: usize, number: usize, is_shared: bool) {
        for (region, notes) in self.copies.iter_mut().enumerate() {
            notes.backups.extend((is_shared || region == at).then_some(number));
        }
    }

    /// Notes that a legacy admission has overruled the promotion of `at`.
    pub(crate) fn abandon_history(&mut self, at: usize) {
        self.copies[at].backups.clear();
    }

    pub(crate) fn is_abandoned(&self, backup: usize) -> bool {
        !self.copies.iter().any(|notes| notes.backups.contains(&backup))
    }

    pub(crate) fn notes(&self, at: usize) -> Notes {
        let at_risk = self.entries.iter().filter(|(_, entry)| entry.is_at_risk);
        let mut notes = self.copies[at].clone();
        notes.lineage.risks.extend(at_risk.map(|(fact, _)| fact.clone()));
        notes
    }

    fn undo_forgotten_agreement(&mut self) {
        let copies = self.copies.iter().map(|notes| &notes.lineage);
        let Some(risks) = revived_risks(copies, self.reconciliations) else { return };
        self.divergence = Divergence::Any;
        for (fact, entry) in &mut self.entries {
            entry.is_at_risk |= risks.contains(fact);
        }
    }

    /// Notes that `at` continues from other data.
    pub(crate) fn replace(&mut self, at: usize, notes: Notes, groups: &[RegionState]) {
        let former = std::mem::replace(&mut self.copies[at], notes);
        if self.is_forced() {
            self.divergence = Divergence::Any;
        }
        // A copy that has listed a loss may be on the losing side of a later promotion.
        let mut revives_a_loss =
            self.copies[at].listed > 0 && self.copies[at].reconciliations < self.reconciliations;
        for (fact, entry) in &mut self.entries {
            entry.is_at_risk |= entry.repeated_in == Some(at);
            // The deletion of a row hides whether an unanswered change to it was dropped.
            let is_hidden = entry.answer == Answer::Open && former.deleted.contains(&fact.row);
            let may_be_lost = entry.is_at_risk || entry.answer == Answer::Dropped || is_hidden;
            revives_a_loss |= may_be_lost && self.copies[at].has(fact);
            let mut copies = self.copies.iter().zip(groups);
            if !copies.any(|(notes, state)| notes.has(fact) && state.identity_record().is_some()) {
                entry.is_at_risk = true;
                revives_a_loss |= self.copies.iter().any(|notes| notes.visible.contains(fact));
            }
        }
        if revives_a_loss {
            self.allow_listing();
        }
        self.undo_forgotten_agreement();
    }
}
