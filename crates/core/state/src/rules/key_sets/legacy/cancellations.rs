//! How storage format 15 protected the last copy of a key: it cancelled a scheduled deletion
//! wherever another key of the set seemed to be lost. None of this has an effect in a later format.

use meridian_model::{KeyId, Region};

use crate::draft::Draft;
use crate::records::key_sets::{Absence, SetCopy};
use crate::records::keys::{KeyRecord, ReplicaStatus};
use crate::records::last_copies::LAST_COPY_FORMAT;
use crate::records::lost_changes::LostChangeKind;
use crate::rules::import::state_without_deletion;
use crate::rules::key_sets::losses::record_lost_change;
use crate::rules::key_sets::set::KeySet;
use crate::tables::region_state::RegionState;

/// Lists the key's scheduled deletion as lost, and returns the key without it.
pub(super) fn give_up_deletion(draft: &mut Draft<'_>, key: &KeyRecord) -> KeyRecord {
    let Some(deletion) = key.deletion else { return key.clone() };
    record_lost_change(draft, key, LostChangeKind::Deletion(deletion.window_days));
    KeyRecord { state: state_without_deletion(draft.state, key), deletion: None, ..key.clone() }
}

/// Returns whether the removal of `region` cancels the deletion of a replica.
pub(crate) fn is_cancelled_by_removal(state: &RegionState, key_id: KeyId, region: &Region) -> bool {
    let is_orphaned = |key: &KeyRecord| {
        key.deletion.is_some() && key.multi_region.iter().any(|set| set.primary == *region)
    };
    state.has_set_records()
        && state.format() < LAST_COPY_FORMAT
        && state.key(key_id).is_some_and(|key| is_orphaned(key))
}

/// A member's Region has left the cluster.
pub(in crate::rules::key_sets) fn on_removal(set: &mut KeySet<'_>, draft: &mut Draft<'_>) {
    cancel(set, draft);
}

/// A primary has taken a newer copy in place of `old`.
pub(in crate::rules::key_sets) fn on_newer_copy(
    set: &mut KeySet<'_>,
    draft: &mut Draft<'_>,
    old: &SetCopy,
) {
    let state = set.state;
    let may_be_lost = |region: &Region| {
        !set.copy.lists(region) && (state.was_restored(region) || state.awaits(region))
    };
    if old.primary() == state.region() && old.replicas.keys().any(may_be_lost) {
        cancel(set, draft);
    }
}

/// A member has said that it has no key.
pub(in crate::rules::key_sets) fn on_absence(
    set: &mut KeySet<'_>,
    draft: &mut Draft<'_>,
    from: &Region,
    cause: Absence,
) {
    let state = set.state;
    let replica_may_be_lost = set.copy.replicas.get(from).is_some_and(|status| {
        // A backup doesn't show what became of a reservation.
        let is_unknown = *status == ReplicaStatus::Reserved && state.was_restored(state.region());
        is_unknown || state.has_heard_of_later_group(from)
    });
    if cause == Absence::PossiblyLost || replica_may_be_lost {
        cancel(set, draft);
    }
}

fn cancel(set: &mut KeySet<'_>, draft: &mut Draft<'_>) {
    if set.state.format() < LAST_COPY_FORMAT {
        set.key = give_up_deletion(draft, &set.key);
    }
}
