//! Destroys multi-Region keys on the leader's verdict, and keeps the notes that verdicts rest on.
//!
//! [`RegionState::verdict`](crate::RegionState::verdict) is the check itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{KeyId, Region, Timestamp};

use crate::draft::{CommandResult, Draft};
use crate::quotas::{DELETION_MARKERS, ROWS_PER_TICK};
use crate::records::last_copies::{Delay, DeletionNotes, Keys, Marker, Serial, Verdict, Verdicts};
use crate::records::rows::{Change, Row, RowId};
use crate::rules::deletion;
use crate::rules::key_sets::set::KeySet;

/// A leader that was paused for longer than this has to ask again.
const ANSWER_AGE_MAX: Duration = Duration::from_mins(1);

/// Scheduling a delayed deletion again this soon after cancelling it confirms the deletion.
const CONFIRMATION_TIME: Duration = Duration::from_hours(24);

/// Destroys the keys that may go, and notes why the others have to wait.
pub(crate) fn apply_verdicts(draft: &mut Draft<'_>, verdicts: &Verdicts) -> CommandResult {
    let state = draft.state;
    let Verdicts { asked_at, keys } = verdicts;
    let is_fresh = *asked_at <= draft.now && draft.now.since(*asked_at) <= ANSWER_AGE_MAX;
    if !is_fresh || state.deletions_held_until(draft.now).is_some() {
        return CommandResult::Nothing;
    }
    for (key_id, verdict) in keys {
        // A user may have cancelled the deletion while the leader was asking.
        let was_due = state.deletion_date(*key_id).is_some_and(|date| date <= *asked_at);
        if !was_due || draft.changes.len() >= ROWS_PER_TICK {
            continue;
        }
        match verdict {
            Verdict::Destroy => destroy(draft, *key_id),
            Verdict::Wait(delay) => {
                draft.change_deletion_notes(*key_id, |notes| notes.delay = Some(delay.clone()));
            }
        }
    }
    let surplus = state.markers_beyond(DELETION_MARKERS);
    draft.changes.extend(surplus.into_iter().map(RowId::DeletionNotes).map(Change::Delete));
    CommandResult::Nothing
}

fn destroy(draft: &mut Draft<'_>, key_id: KeyId) {
    let state = draft.state;
    let Some(key) = state.key(key_id) else { return };
    let marker = Marker { serial: Serial(key.created_at), at: draft.now };
    let kept = DeletionNotes {
        marker: (!state.was_never_shared(key_id)).then_some(marker),
        known: state.known_keys(key_id),
        ..DeletionNotes::default()
    };
    draft.change_deletion_notes(key_id, |notes| *notes = kept);
    deletion::delete(draft, key_id);
}

/// A user who schedules a deletion doesn't count on the keys that have left the set, nor on those
/// whose loss has just delayed this deletion.
pub(crate) fn note_scheduling(draft: &mut Draft<'_>, key_id: KeyId) {
    let Some(set) = KeySet::load(draft.state, key_id) else { return };
    let now = draft.now;
    draft.change_deletion_notes(key_id, |notes| {
        let is_confirmation =
            notes.cancelled_at.take().is_some_and(|at| now.since(at) <= CONFIRMATION_TIME);
        if !is_confirmation {
            notes.written_off = Keys::default();
        }
        let departed = set.copy.departed.iter().map(|region| (region, Serial::UNKNOWN));
        for (region, serial) in notes.known.iter().chain(departed) {
            if !set.knows(region) {
                notes.written_off.add(region, serial.max(Serial(now)));
            }
        }
    });
}

/// Remembers which losses the user has been told about, for [`note_scheduling`].
pub(crate) fn note_cancellation(draft: &mut Draft<'_>, key_id: KeyId) {
    let reported = match draft.state.deletion_delay(key_id) {
        Some(Delay::LastCopy(keys)) => Some(keys.clone()),
        Some(Delay::Unanswered(_)) | None => None,
    };
    let now = draft.now;
    draft.change_deletion_notes(key_id, |notes| {
        notes.delay = None;
        notes.cancelled_at = reported.is_some().then_some(now);
        notes.written_off = reported.unwrap_or_default();
    });
}

/// Remembers a new replica's serial, so that the marker of an earlier one can't be taken for its
/// own. This replaces the notes that storing the set has written, so it has to come afterwards.
pub(super) fn note_replica(
    draft: &mut Draft<'_>,
    key_id: KeyId,
    region: &Region,
    created_at: Timestamp,
) {
    draft.change_deletion_notes(key_id, |notes| {
        notes.known.add(region, Serial(created_at));
        notes.written_off.0.remove(region);
    });
}

impl KeySet<'_> {
    /// Remembers the members that this command drops, whatever the reason is. A key that joins is
    /// no longer written off, because the user sees it again and may count on it.
    pub(super) fn note_changed_members(&self, draft: &mut Draft<'_>) {
        let key_id = self.key.key_id;
        let before: BTreeSet<&Region> = self.state.listed_members(key_id).collect();
        let now: BTreeSet<&Region> = self.copy.members().filter(|it| *it != self.here()).collect();
        if before == now {
            return;
        }
        draft.change_deletion_notes(key_id, |notes| {
            for dropped in before.difference(&now) {
                notes.known.add(dropped, Serial::UNKNOWN);
            }
            for joined in now.difference(&before) {
                notes.written_off.0.remove(*joined);
            }
        });
    }
}

impl Draft<'_> {
    fn change_deletion_notes(&mut self, key_id: KeyId, change: impl FnOnce(&mut DeletionNotes)) {
        if !self.state.needs_verdict(key_id) {
            return;
        }
        let before = self.state.deletion_notes(key_id).cloned().unwrap_or_default();
        let mut notes = before.clone();
        change(&mut notes);
        if notes != before {
            self.changes.push(if notes == DeletionNotes::default() {
                Change::Delete(RowId::DeletionNotes(key_id))
            } else {
                Change::Put(Row::DeletionNotes(Arc::new((key_id, notes))))
            });
        }
    }
}
