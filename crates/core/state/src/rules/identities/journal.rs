//! The journal of changed identities, from which a Region works out what a newer copy discards.
//!
//! A Region needs only its own journal and the new copy for that. When in doubt, it lists a row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::AccessKeyId;

use crate::draft::Draft;
use crate::quotas::LOST_CHANGES;
use crate::records::identity_messages::IdentityMessage;
use crate::records::identity_transfers::JournalEntry;
use crate::records::ownership::{Rank, Record};
use crate::records::revocations::StatusMark;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::records::timeline::Descent;
use crate::rules::identities::{lost, set_aside};
use crate::tables::region_state::RegionState;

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

/// Returns the revocations for the deactivations that a copy lacks because its owner was rolled
/// back. They hold whichever history an operator chooses, unless an activation came later.
pub(super) fn deactivations_since(state: &RegionState, fork: &Rank) -> Vec<AccessKeyId> {
    let forked = state.identity_journal().filter(|entry| entry.rank >= *fork);
    let deactivation = |entry: &JournalEntry| {
        let IdentityRow::AccessKey(key) = state.identities().row(&entry.id)? else { return None };
        let mark = StatusMark { at: entry.rank.changed_at, status: key.status };
        mark.deactivates().then(|| mark.name(&key.id))
    };
    forked.filter_map(deactivation).collect()
}

fn set_rank(draft: &mut Draft<'_>, entry: &JournalEntry, rank: &Rank) {
    let entry = JournalEntry { rank: rank.clone(), ..entry.clone() };
    draft.put(Row::JournalEntry(Arc::new(entry)));
}

/// Lists the changes that the copy `rows` discards, and sets them aside. Returns the rows that have
/// to be written.
pub(super) fn replace_copy(
    draft: &mut Draft<'_>,
    new: &Record,
    descent: &Descent,
    mut rows: NewRows,
) -> NewRows {
    let state = draft.state;
    rows.retain(|id, row| !is_same(state.identities().row(id).as_ref(), row.as_ref()));
    let discarded = discarded_rows(draft, new, descent, &rows);
    let mut lost_rows: BTreeSet<IdentityRowId> =
        discarded.into_iter().filter(|id| rows.contains_key(id)).collect();
    set_aside::listing::set_aside(draft, new, descent, &lost_rows, &rows);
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
    descent: &Descent,
    differing: &NewRows,
) -> BTreeSet<IdentityRowId> {
    let state = draft.state;
    let Some(own) = state.identity_record() else {
        let mut ids = undone_access_keys(state, differing);
        ids.extend(discarded_without_record(state, new, differing));
        return ids;
    };
    let fork = match descent {
        Descent::AsRecorded if new.covers(&own.rank) => return BTreeSet::new(),
        Descent::AsRecorded => None,
        Descent::ForkedAt(fork) => Some(fork),
        Descent::Unknown => return differing.keys().cloned().collect(),
    };
    let is_discarded = |entry: &JournalEntry| {
        !new.covers(&entry.rank) || fork.is_some_and(|fork| entry.rank >= *fork)
    };
    let mut ids = BTreeSet::new();
    for entry in state.identity_journal().filter(|entry| is_discarded(entry)) {
        set_rank(draft, entry, &new.rank);
        ids.insert(entry.id.clone());
    }
    // Rows from before the first record are in no journal.
    let has_foreign_rows = !new.is_related_to(own) && state.has_had_identities();
    if !has_foreign_rows && fork.is_none() && own.changes_missing_from(new) == 0 {
        return BTreeSet::new(); // the rows came with a term in which nothing was changed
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
