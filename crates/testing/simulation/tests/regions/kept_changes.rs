//! The part of the identity [ledger](crate::ledger) that follows acknowledged changes after a
//! Region has dropped them. In the covered tier:
//!
//! - From that command on, access that the change took away stays away in that Region. The current
//!   rows must show the change, or the set-aside rows of one history laid over them.
//! - Whenever the Regions agree, that holds in all of them, and each has the change or lists it.
//!
//! All policies in the workload deny, so every change but a creation or a tag counts as taking
//! access away. Both demands end in these cases:
//!
//! 1. An operator dismisses a set-aside row that has the change.
//! 2. A version of that row is put back, or a user adds the very part that the listed row had lost,
//!    and the Region's copy contains that command. Neither leaves a fact in the rows, so this is
//!    the one question that the ledger answers by rank.
//! 3. The user, role or access key is deleted.
//! 4. After a restore or removal, no running Region lists the change.

use std::collections::{BTreeMap, BTreeSet};

use meridian_state::records::ownership::Rank;
use meridian_state::records::rows::IdentityRowId;
use meridian_state::records::set_aside::SetAsideRow;
use meridian_state::{IdentityChange, Op, RegionState};

use crate::facts::{Event, Fact, Row, facts_of, facts_of_set_aside, number_in, row_of};
use crate::users::account;

/// What a command has done to the rows that were set aside in its Region.
#[derive(Default)]
pub(crate) struct Choice {
    dismissed: Vec<Fact>,
    /// The facts that it has overwritten.
    pub(crate) replaced: Vec<Fact>,
    pub(crate) put_back: Vec<Row>,
}

impl Choice {
    pub(crate) fn add(&mut self, listed: &SetAsideRow, op: &Op, written: &[IdentityRowId]) {
        let Op::Identity(change) = op else { return };
        let is_written = written.contains(&listed.listing.row);
        let facts = facts_of_set_aside(listed).into_iter();
        if let IdentityChange::DecideSetAside(named) = &**change {
            if named.dismiss.contains(&listed.id) {
                self.dismissed.extend(facts);
            } else if is_written {
                self.replaced.extend(facts);
            }
            if named.put_back.contains(&listed.id) {
                self.put_back.extend(row_of(&listed.listing.row));
            }
        } else if is_written && let Some(part) = shared_part_added_by(change) {
            self.replaced.extend(facts.filter(|fact| fact.event == Event::PartRemoved(part)));
        }
    }
}

/// Inline policies always have new names, so only these parts can be added a second time.
fn shared_part_added_by(change: &IdentityChange) -> Option<u32> {
    match change {
        IdentityChange::AttachPolicy { policy, .. } => Some(number_in(policy.as_str())),
        IdentityChange::AddUserToGroup(membership) => Some(number_in(membership.group.as_str())),
        _ => None,
    }
}

#[derive(Clone)]
struct Decision {
    fact: Fact,
    /// The number of the command in the ledger.
    change: usize,
    /// The rank that a copy must contain; `None` if the decision holds in any case.
    needs: Option<Rank>,
}

impl Decision {
    fn counts_in(&self, state: &RegionState) -> bool {
        let is_contained = |rank| state.identity_record().is_some_and(|own| own.covers(rank));
        self.needs.as_ref().is_none_or(is_contained)
    }
}

#[derive(Clone, Copy)]
struct Made {
    /// The number of the change in the ledger.
    change: usize,
    /// The Region that made it, unless its data has been replaced since.
    author: Option<usize>,
}

#[derive(Clone, Default)]
pub(crate) struct KeptChanges {
    /// Several histories can make the same change.
    changes: BTreeMap<Fact, Vec<Made>>,
    acknowledged: BTreeSet<usize>,
    /// The Regions that have dropped each change, or have had to list it at an agreement.
    dropped: BTreeMap<(Fact, usize), BTreeSet<usize>>,
    decisions: Vec<Decision>,
}

impl KeptChanges {
    pub(crate) fn note_change(&mut self, at: usize, fact: Fact, change: usize) {
        self.changes.entry(fact).or_default().push(Made { change, author: Some(at) });
    }

    pub(crate) fn acknowledge(&mut self, change: usize) {
        self.acknowledged.insert(change);
    }

    /// If a change was made several times, only its author is known to have had a later one.
    pub(crate) fn note_drop(&mut self, at: usize, fact: Fact) {
        let Some(changes) = self.changes.get(&fact) else { return };
        let made = changes.iter().rfind(|made| made.author == Some(at)).unwrap_or(&changes[0]);
        self.dropped.entry((fact, made.change)).or_default().insert(at);
    }

    /// Notes the command with the number `change`, which `state` has just committed.
    pub(crate) fn note_choice(&mut self, choice: &Choice, change: usize, state: &RegionState) {
        let decision = |fact: &Fact, needs| Decision { fact: *fact, change, needs };
        self.decisions.extend(choice.dismissed.iter().map(|fact| decision(fact, None)));
        if let Some(record) = state.identity_record() {
            let replaced = choice.replaced.iter();
            self.decisions.extend(replaced.map(|fact| decision(fact, Some(record.rank.clone()))));
        }
    }

    /// Ends the demands for the facts that `is_over` selects.
    pub(crate) fn forget(&mut self, is_over: impl Fn(Fact) -> bool) {
        self.dropped.retain(|(fact, _), _| !is_over(*fact));
    }

    /// Notes that the data of `at` is gone.
    pub(crate) fn lose(&mut self, at: usize, groups: &[RegionState]) {
        for regions in self.dropped.values_mut() {
            regions.remove(&at);
        }
        for made in self.changes.values_mut().flatten() {
            made.author = made.author.filter(|author| *author != at);
        }
        let listed: BTreeSet<Fact> = groups.iter().flat_map(listed_facts).collect();
        self.forget(|fact| !listed.contains(&fact));
    }

    /// Returns the acknowledged facts that `at` has dropped, and about which nobody has decided.
    fn owed(&self, at: usize, state: &RegionState) -> impl Iterator<Item = Fact> {
        self.dropped.iter().filter_map(move |(&(fact, change), regions)| {
            let mut later = self.decisions.iter().filter(|it| it.change >= change);
            let is_owed = regions.contains(&at)
                && self.acknowledged.contains(&change)
                && !later.any(|decision| decision.fact == fact && decision.counts_in(state));
            is_owed.then_some(fact)
        })
    }

    /// Checks that no access has returned to `at`.
    pub(crate) fn check_access(&self, at: usize, state: &RegionState) -> Result<(), String> {
        let owed: Vec<Fact> = self.owed(at, state).filter(|it| it.takes_access_away()).collect();
        if owed.is_empty() {
            return Ok(());
        }
        let overlays = state.with_set_aside_rows(account());
        let views: Vec<_> = overlays.iter().chain([state]).map(facts_of).collect();
        match owed.iter().find(|fact| !views.iter().any(|view| is_in_force(**fact, view))) {
            Some(fact) => Err(format!("{} gives access back despite {fact:?}", state.region())),
            None => Ok(()),
        }
    }

    /// Checks Regions that agree. From then on, each of them has to keep the access away.
    pub(crate) fn agree(&mut self, groups: &[RegionState]) -> Result<(), String> {
        self.decisions.retain(|decision| decision.counts_in(&groups[0]));
        self.decisions.iter_mut().for_each(|decision| decision.needs = None);
        if self.dropped.is_empty() {
            return Ok(());
        }
        let current = facts_of(&groups[0]);
        self.forget(|fact| match fact.event {
            Event::Deleted => is_in_force(fact, &current),
            _ => current.contains(&fact),
        });
        self.dropped.values_mut().for_each(|regions| regions.extend(0..groups.len()));
        for (at, state) in groups.iter().enumerate() {
            let listed: BTreeSet<Fact> = listed_facts(state).collect();
            if let Some(fact) = self.owed(at, state).find(|fact| !listed.contains(fact)) {
                return Err(format!("{} has not set aside the dropped {fact:?}", state.region()));
            }
            self.check_access(at, state)?;
        }
        Ok(())
    }
}

fn listed_facts(state: &RegionState) -> impl Iterator<Item = Fact> {
    state.set_aside().flat_map(|row| facts_of_set_aside(row))
}

/// A row that doesn't exist gives no access either.
fn is_in_force(fact: Fact, view: &BTreeSet<Fact>) -> bool {
    view.contains(&fact) || !view.contains(&fact.row.with(Event::Created))
}
