//! Lists discarded changes to identities: as rows for operators, and as events for the audit trail.

use std::sync::Arc;

use meridian_model::Partition;

use crate::draft::Draft;
use crate::quotas::LOST_CHANGES;
use crate::records::identities::AccessKeyStatus;
use crate::records::lost_changes::{IdentityLoss, LostIdentity, LostIdentityChange};
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::tables::region_state::RegionState;
use crate::tables::set_aside::name_of;

/// Describes the change that is lost when `own` gives way to `new`. A policy version is left out,
/// because its policy is listed.
pub(super) fn describe(
    state: &RegionState,
    own: Option<&IdentityRow>,
    new: Option<&IdentityRow>,
) -> Option<LostIdentity> {
    match (own, new) {
        (Some(row @ IdentityRow::AccessKey(key)), _) => {
            named(row, state.partition(), IdentityLoss::AccessKey(key.status))
        }
        (Some(row), _) => named(row, state.partition(), IdentityLoss::Put),
        (None, row) => named(row?, state.partition(), IdentityLoss::Deleted),
    }
}

pub(super) fn named(
    row: &IdentityRow,
    partition: Partition,
    what: IdentityLoss,
) -> Option<LostIdentity> {
    Some(LostIdentity { account: row.account()?, name: name_of(row, partition)?, what })
}

/// Returns whether `new` erases or reactivates an access key. These losses are listed even without
/// a record: a deletion would have come as a revocation, and a reactivation grants access.
pub(super) fn undoes_access_key(own: Option<&IdentityRow>, new: Option<&IdentityRow>) -> bool {
    let Some(IdentityRow::AccessKey(own)) = own else { return false };
    let Some(IdentityRow::AccessKey(new)) = new else { return true };
    own.status == AccessKeyStatus::Inactive && new.status == AccessKeyStatus::Active
}

/// Lists the access keys that this command undoes while it takes a copy without a record.
pub(super) fn record_undone_access_keys(draft: &mut Draft<'_>) {
    let state = draft.state;
    let undone = draft.changes.iter().filter_map(|change| {
        let (id, new) = match change {
            Change::Delete(RowId::Identity(id)) => (id.clone(), None),
            Change::Put(Row::Identity(row)) => (row.id(), Some(row)),
            Change::Delete(_) | Change::Put(_) => return None,
        };
        let own = state.identities().row(&id);
        describe(state, own.as_ref(), new).filter(|_| undoes_access_key(own.as_ref(), new))
    });
    let losses: Vec<LostIdentity> = undone.filter(|_| state.format() >= OWNERSHIP_FORMAT).collect();
    record(draft, losses);
}

/// Lists lost changes, and drops the oldest ones above the limit. Call it once per command.
pub(crate) fn record(draft: &mut Draft<'_>, losses: impl IntoIterator<Item = LostIdentity>) {
    let state = draft.state;
    let newest = state.lost_identities().next_back().map_or(0, |newest| newest.number);
    for (number, lost) in (newest + 1..).zip(losses) {
        if number > LOST_CHANGES as u64 {
            draft.changes.push(Change::Delete(RowId::LostIdentity(number - LOST_CHANGES as u64)));
        }
        let row = LostIdentityChange { number, lost: lost.clone(), at: draft.now };
        draft.put(Row::LostIdentity(Arc::new(row)));
        draft.send(state.region(), Message::IdentityLost(lost));
    }
}
