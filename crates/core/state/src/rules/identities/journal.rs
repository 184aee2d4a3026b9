//! The journal of changed identities, from which a Region works out what a newer copy discards.
//!
//! A Region needs only its own journal and the new record for that. When in doubt, it lists a row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::{AccessKeyId, Region};

use crate::draft::Draft;
use crate::quotas::LOST_CHANGES;
use crate::records::identity_messages::IdentityMessage;
use crate::records::identity_transfers::JournalEntry;
use crate::records::ownership::{Rank, Record};
use crate::records::revocations::StatusMark;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::lost;
use crate::tables::region_state::RegionState;

/// A whole copy comes with this many of the newest ranks, and as many up to the receiver's rank.
const RANKS_PER_RANGE: usize = 200;
/// The number of ranks that accompany a whole copy.
pub(super) const RECENT_MAX: usize = 2 * RANKS_PER_RANGE;

/// New contents by row; `None` deletes the row.
pub(super) type NewRows = BTreeMap<IdentityRowId, Option<IdentityRow>>;

/// Adds entries, and drops the oldest ones above the limit. Call it once per command.
pub(super) fn append(
    draft: &mut Draft<'_>,
    ids: impl IntoIterator<Item = IdentityRowId>,
    rank: &Rank,
) {
    let newest = draft.state.identity_journal().next_back().map_or(0, |entry| entry.number);
    for (number, id) in (newest + 1..).zip(ids) {
        draft.put(Row::JournalEntry(Arc::new(JournalEntry { number, id, rank: rank.clone() })));
        if number > LOST_CHANGES as u64 {
            draft.changes.push(Change::Delete(RowId::JournalEntry(number - LOST_CHANGES as u64)));
        }
    }
}

/// Returns the ranks from which `to` can tell whether this copy continues its own history.
pub(super) fn recent_ranks(state: &RegionState, to: &Region) -> Vec<Rank> {
    let journal = state.identity_journal().map(|entry| &entry.rank);
    let mut ranks: Vec<&Rank> = state.inherited_ranks().iter().chain(journal).collect();
    ranks.sort_unstable_by(|one, other| other.cmp(one));
    ranks.dedup();
    let (newest, older) = ranks.split_at(ranks.len().min(RANKS_PER_RANGE));
    let theirs = state.reported_record(to);
    let reached = older.iter().filter(|rank| theirs.is_some_and(|record| record.covers(rank)));
    newest.iter().chain(reached.take(RANKS_PER_RANGE)).copied().cloned().collect()
}

/// What the ranks that came with a copy say about the changes in this Region's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Descent<'a> {
    /// Nothing suggests that the owner has used a position twice.
    Plausible,
    /// The copy is too far ahead to tell.
    Unknown,
    /// The owner was rolled back. The copy lacks the changes after this rank, or perhaps all.
    ForkedAfter(Option<&'a Rank>),
}

impl<'a> Descent<'a> {
    fn of(own: &[&'a Rank], recent: &[Rank]) -> Self {
        let own = || own.iter().copied();
        let fork = own().filter(|rank| recent.iter().any(|it| it.contradicts(rank))).min();
        if let Some(fork) = fork {
            let common = own().filter(|rank| *rank < fork && recent.contains(rank));
            return Self::ForkedAfter(common.max());
        }
        let is_confirmed = own().max().is_none_or(|newest| recent.contains(newest));
        if is_confirmed || recent.len() < RANKS_PER_RANGE { Self::Plausible } else { Self::Unknown }
    }
}

fn descent<'a>(state: &'a RegionState, recent: &[Rank]) -> Descent<'a> {
    let ranks: Vec<&Rank> = state.identity_journal().map(|entry| &entry.rank).collect();
    Descent::of(&ranks, recent)
}

/// Returns the revocations for the deactivations that a copy lacks because its owner was rolled
/// back. No operator has chosen to give those up, so they hold unless an activation came later.
pub(super) fn forked_deactivations(state: &RegionState, recent: &[Rank]) -> Vec<AccessKeyId> {
    let Descent::ForkedAfter(common) = descent(state, recent) else { return Vec::new() };
    let forked = state.identity_journal().filter(|entry| Some(&entry.rank) > common);
    let deactivation = |entry: &JournalEntry| {
        let IdentityRow::AccessKey(key) = state.identities().row(&entry.id)? else { return None };
        let mark = StatusMark { at: entry.rank.changed_at, status: key.status };
        mark.deactivates().then(|| mark.name(&key.id))
    };
    forked.filter_map(deactivation).collect()
}

fn was_activated_after(state: &RegionState, id: &IdentityRowId, rank: &Rank) -> bool {
    let IdentityRowId::AccessKey(key) = id else { return false };
    let last = state.revocation_table().last_mark(key);
    last.is_some_and(|mark| !mark.deactivates() && mark.at > rank.changed_at)
}

fn set_rank(draft: &mut Draft<'_>, entry: &JournalEntry, rank: &Rank) {
    let entry = JournalEntry { rank: rank.clone(), ..entry.clone() };
    draft.put(Row::JournalEntry(Arc::new(entry)));
}

/// Lists the changes that the copy `rows` discards. Returns the rows that have to be written.
pub(super) fn replace_copy(
    draft: &mut Draft<'_>,
    new: &Record,
    recent: &[Rank],
    mut rows: NewRows,
) -> NewRows {
    let state = draft.state;
    draft.put(Row::InheritedRanks(Arc::new(recent.to_vec())));
    rows.retain(|id, row| !is_same(state.identities().row(id).as_ref(), row.as_ref()));
    let discarded = discarded_rows(draft, new, recent, &rows);
    let mut lost_rows: BTreeSet<IdentityRowId> =
        discarded.into_iter().filter(|id| rows.contains_key(id)).collect();
    lost_rows.extend(policies_of_versions(state, &lost_rows));
    let losses = lost_rows.iter().filter_map(|id| {
        let new = rows.get(id).and_then(Option::as_ref);
        lost::describe(state, state.identities().row(id).as_ref(), new)
    });
    lost::record(draft, losses);
    append(draft, rows.keys().cloned(), &new.rank);
    rows
}

/// A policy version has no name of its own, so its policy is listed instead.
fn policies_of_versions(state: &RegionState, ids: &BTreeSet<IdentityRowId>) -> Vec<IdentityRowId> {
    let has_version = |row: &IdentityRow| {
        let IdentityRow::Policy(policy) = row else { return false };
        let version = |number| IdentityRowId::PolicyVersion(policy.id.clone(), number);
        ids.range(version(0)..=version(u32::MAX)).next().is_some()
    };
    state.identities().shared_rows().filter(has_version).map(|row| row.id()).collect()
}

/// Returns the rows with changes that `new` lacks. Their entries then stand for the new content.
fn discarded_rows(
    draft: &mut Draft<'_>,
    new: &Record,
    recent: &[Rank],
    differing: &NewRows,
) -> BTreeSet<IdentityRowId> {
    let state = draft.state;
    let Some(own) = state.identity_record() else {
        let mut ids = undone_access_keys(state, differing);
        ids.extend(discarded_without_record(state, new, differing));
        return ids;
    };
    let (fork, doubtful) = match descent(state, recent) {
        Descent::Plausible => (None, BTreeSet::new()),
        Descent::Unknown => {
            let mut undone = undone_access_keys(state, differing);
            undone.retain(|id| !was_activated_after(state, id, &own.rank));
            (None, undone)
        }
        Descent::ForkedAfter(common) => (Some(common), BTreeSet::new()),
    };
    if fork.is_none() && new.covers(&own.rank) {
        return doubtful;
    }
    let is_discarded = |entry: &JournalEntry| {
        !new.covers(&entry.rank) || fork.is_some_and(|common| Some(&entry.rank) > common)
    };
    let mut ids = doubtful.clone();
    for entry in state.identity_journal().filter(|entry| is_discarded(entry)) {
        set_rank(draft, entry, &new.rank);
        ids.insert(entry.id.clone());
    }
    // Rows from before the first record are in no journal.
    let has_foreign_rows = !new.is_related_to(own) && state.has_had_identities();
    if !has_foreign_rows && fork.is_none() && own.changes_missing_from(new) == 0 {
        return doubtful; // the rows came with a term in which nothing was changed
    }
    let oldest = state.identity_journal().next();
    if has_foreign_rows || oldest.is_some_and(|oldest| oldest.number > 1 && is_discarded(oldest)) {
        ids.extend(differing.keys().cloned()); // the journal doesn't reach back far enough
    }
    ids
}

fn undone_access_keys(state: &RegionState, differing: &NewRows) -> BTreeSet<IdentityRowId> {
    let undone = differing.iter().filter(|(id, row)| {
        lost::undoes_access_key(state.identities().row(id).as_ref(), row.as_ref())
    });
    undone.map(|(id, _)| id.clone()).collect()
}

/// A Region without a record has no journal. It can have changes of its own only if it acted as the
/// home, and the record didn't start from its copy. A backup from before the home moved on is just
/// old: listing its rows would ask operators to undo later changes.
fn discarded_without_record(
    state: &RegionState,
    new: &Record,
    differing: &NewRows,
) -> BTreeSet<IdentityRowId> {
    let first = new.history.first().unwrap_or(&new.rank);
    // A restored home refuses changes until it is admitted, and once it has heard of a record.
    let is_unchanged_since_restore = state.other_regions().any(|region| {
        state.awaits(region)
            || state.peer_report(region).is_some_and(|peer| peer.had_record_at_admission)
    });
    let is_old_backup =
        is_unchanged_since_restore && state.generation(Role::IdentityHome) < first.term.generation;
    let is_founder = first.term.owner.region == *state.region();
    if !state.identities().is_home(state.region()) || is_founder || is_old_backup {
        return BTreeSet::new();
    }
    let own: BTreeSet<IdentityRowId> =
        state.identities().shared_rows().map(|row| row.id()).collect();
    // Only a home that has had the cluster's rows can have deleted any of them.
    let has_common_row = own.iter().any(|id| differing.get(id).is_none_or(Option::is_some));
    if has_common_row { differing.keys().cloned().collect() } else { own }
}

/// Compares rows without their secrets, which are sealed anew on every delivery.
fn is_same(one: Option<&IdentityRow>, other: Option<&IdentityRow>) -> bool {
    one.map(IdentityMessage::about) == other.map(IdentityMessage::about)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use meridian_model::Timestamp;

    use super::*;
    use crate::records::groups::GroupId;
    use crate::records::ownership::Owner;

    /// Returns the ranks of an owner whose changes from position `fork` on have other times.
    fn ranks(positions: Range<u64>, fork: u64) -> Vec<Rank> {
        let owner = Owner { region: "us-east-1".parse().unwrap(), group: GroupId::default() };
        let term = Record::first(0, owner, Timestamp::default()).rank.term;
        let rank = |position| {
            let changed_at = Timestamp::from_millis(position + u64::from(position >= fork));
            Rank { term: term.clone(), position, changed_at }
        };
        positions.map(rank).collect()
    }

    #[test]
    fn a_fork_begins_after_the_last_common_rank() {
        const NEVER: u64 = u64::MAX;
        let journal = ranks(0..500, NEVER);
        let own: Vec<&Rank> = journal.iter().collect();
        for (recent, expected) in [
            (ranks(400..600, NEVER), Descent::Plausible),
            (ranks(400..600, 450), Descent::ForkedAfter(Some(&journal[449]))),
            (ranks(400..600, 100), Descent::ForkedAfter(None)),
            (ranks(500..700, 450), Descent::Unknown),
        ] {
            assert_eq!(Descent::of(&own, &recent), expected);
        }
    }
}
