//! The journal of changed identities, from which a Region works out what a newer copy discards.
//!
//! A Region needs only its own journal and the new record for that. When in doubt, it lists a row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::draft::Draft;
use crate::quotas::LOST_CHANGES;
use crate::records::identities::{AccessKeyRecord, AccessKeyStatus};
use crate::records::identity_messages::IdentityMessage;
use crate::records::identity_transfers::JournalEntry;
use crate::records::ownership::{Rank, Record};
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::lost;
use crate::tables::region_state::RegionState;

/// The number of ranks that accompany a whole copy.
pub(super) const RECENT_MAX: usize = 200;

/// New contents by row; `None` deletes the row.
pub(super) type NewRows = BTreeMap<IdentityRowId, Option<IdentityRow>>;

/// Adds entries, and drops the oldest ones above the limit. Call it once per command.
pub(crate) fn append(
    draft: &mut Draft<'_>,
    ids: impl IntoIterator<Item = IdentityRowId>,
    rank: Option<&Rank>,
) {
    let newest = draft.state.identity_journal().next_back().map_or(0, |entry| entry.number);
    for (number, id) in (newest + 1..).zip(ids) {
        draft.put(Row::JournalEntry(Arc::new(JournalEntry { number, id, rank: rank.cloned() })));
        if number > LOST_CHANGES as u64 {
            draft.changes.push(Change::Delete(RowId::JournalEntry(number - LOST_CHANGES as u64)));
        }
    }
}

pub(super) fn recent_ranks(state: &RegionState) -> Vec<Rank> {
    let mut ranks: Vec<&Rank> =
        state.identity_journal().rev().filter_map(|entry| entry.rank.as_ref()).collect();
    ranks.dedup();
    ranks.into_iter().take(RECENT_MAX).cloned().collect()
}

/// Returns the deactivations that a restore took from an audit trail, until a term includes them.
fn repetitions(state: &RegionState) -> impl Iterator<Item = &JournalEntry> {
    let entries = state.last_restore().into_iter().flat_map(|_| state.identity_journal());
    entries.filter(|entry| entry.rank.is_none())
}

pub(super) fn has_repetitions(state: &RegionState) -> bool {
    repetitions(state).next().is_some()
}

/// Counts the repetitions as changes of `rank` from now on.
pub(super) fn include_repetitions(draft: &mut Draft<'_>, rank: &Rank) {
    repetitions(draft.state).for_each(|entry| set_rank(draft, entry, rank));
}

/// Lists the repetition, if any, that a row from a home without a record undoes.
pub(super) fn overrule_repetition(draft: &mut Draft<'_>, row: &IdentityRow) {
    let state = draft.state;
    let mut entries = repetitions(state).filter(|entry| entry.id == row.id()).peekable();
    let wanted = deactivated(row);
    if entries.peek().is_some() && wanted.is_some() {
        draft
            .changes
            .extend(entries.map(|entry| Change::Delete(RowId::JournalEntry(entry.number))));
        lost::record(draft, lost::describe(state, wanted.as_ref(), Some(row)));
    }
}

fn set_rank(draft: &mut Draft<'_>, entry: &JournalEntry, rank: &Rank) {
    let entry = JournalEntry { rank: Some(rank.clone()), ..entry.clone() };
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
    let mut losses = BTreeMap::new();
    // A restored home is about to begin a term, which will include its repetitions.
    let will_renew = new.owner().region == *state.region() && *new.owner() != state.as_owner();
    for entry in repetitions(state) {
        let Some(row) = rows.get_mut(&entry.id) else { continue };
        let Some(wanted) = row.as_ref().and_then(deactivated) else { continue };
        if will_renew {
            *row = Some(wanted);
        } else {
            losses.insert(entry.id.clone(), lost::describe(state, Some(&wanted), row.as_ref()));
        }
    }
    if !will_renew {
        // A later copy may bring the rows that this one lacks.
        let expects_more = state.other_regions().any(|region| state.awaits(region))
            || state.reported_records().any(|reported| reported.replaces(new));
        let is_last = *new.owner() == state.as_owner() || !expects_more;
        let settled = repetitions(state).filter(|entry| is_last || rows.contains_key(&entry.id));
        settled.for_each(|entry| set_rank(draft, entry, &new.rank));
    }

    rows.retain(|id, row| !is_same(state.identities().row(id).as_ref(), row.as_ref()));
    let discarded = discarded_rows(draft, new, recent, &rows);
    for (id, row) in rows.iter().filter(|(id, _)| discarded.contains(id)) {
        let own = state.identities().row(id);
        let loss = || lost::describe(state, own.as_ref(), row.as_ref());
        losses.entry(id.clone()).or_insert_with(loss);
    }
    lost::record(draft, losses.into_values().flatten());
    append(draft, rows.keys().cloned(), Some(&new.rank));
    rows
}

/// Returns the rows with changes that `new` lacks. Their entries then stand for the new content.
fn discarded_rows(
    draft: &mut Draft<'_>,
    new: &Record,
    recent: &[Rank],
    differing: &NewRows,
) -> BTreeSet<IdentityRowId> {
    let state = draft.state;
    let Some(own) = state.identity_record() else { return discarded_without_record(state, new) };
    let ranks = || state.identity_journal().filter_map(|entry| entry.rank.as_ref());
    let fork = ranks().find(|rank| recent.iter().any(|theirs| theirs.contradicts(rank)));
    if fork.is_none() && new.covers(&own.rank) {
        return BTreeSet::new();
    }
    let is_discarded = |entry: &JournalEntry| {
        let rank = entry.rank.as_ref();
        rank.is_some_and(|rank| !new.covers(rank) || fork.is_some_and(|fork| rank >= fork))
    };
    let mut ids = BTreeSet::new();
    for entry in state.identity_journal().filter(|entry| is_discarded(entry)) {
        set_rank(draft, entry, &new.rank);
        ids.insert(entry.id.clone());
    }
    let oldest = state.identity_journal().next();
    if oldest.is_some_and(|oldest| oldest.number > 1 && is_discarded(oldest)) {
        ids.extend(differing.keys().cloned()); // the journal doesn't reach back far enough
    }
    ids
}

/// A Region without a record has no journal. It can have changes of its own only if it acted as the
/// home, and the record didn't start from its copy. A backup from before the home moved on is just
/// old: listing its rows would ask operators to undo later changes.
fn discarded_without_record(state: &RegionState, new: &Record) -> BTreeSet<IdentityRowId> {
    let first = new.history.first().unwrap_or(&new.rank);
    let is_old_backup = state.generation(Role::IdentityHome) < first.term.generation
        && state.last_restore().is_some_and(|restore| {
            !restore.awaited.is_empty()
                || u64::from(restore.incarnation.0) >= first.changed_at.as_millis() / 1_000
        });
    let is_founder = first.term.owner.region == *state.region();
    if !state.identities().is_home(state.region()) || is_founder || is_old_backup {
        return BTreeSet::new();
    }
    state.identities().shared_rows().map(|row| row.id()).collect()
}

/// Returns the inactive form of an access key; `None` unless the row is an active one.
fn deactivated(row: &IdentityRow) -> Option<IdentityRow> {
    let IdentityRow::AccessKey(key) = row else { return None };
    let inactive =
        AccessKeyRecord { status: AccessKeyStatus::Inactive, ..AccessKeyRecord::clone(key) };
    (key.status == AccessKeyStatus::Active).then(|| IdentityRow::AccessKey(Arc::new(inactive)))
}

/// Compares rows without their secrets, which are sealed anew on every delivery.
fn is_same(one: Option<&IdentityRow>, other: Option<&IdentityRow>) -> bool {
    one.map(IdentityMessage::about) == other.map(IdentityMessage::about)
}
