//! Removal of a Region that will not return.
//!
//! Primaries of this Region remove their replicas in that Region and no longer wait for it.
//! Replicas whose primary is there need a promotion. The messages for the Region and the position
//! of its link are deleted, so that a new Region with the same name starts from the beginning.
//!
//! Any linked Region can pass on session keys, so each one revokes them when it ends its link.
//! After the last one has done so, the removed Region has no valid key, whatever the order was.

use std::sync::Arc;

use meridian_model::{ErrorCode, KeyId, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::groups::Removal;
use crate::records::identities::ClusterRegions;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::promotion::RemovedRegion;
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::rules::identities::revocations;
use crate::rules::key_sets::primary::give_up_member;
use crate::rules::key_sets::resync::{forget_outbox, stop_awaiting};
use crate::rules::key_sets::{is_cancelled_by_removal, survey};
use crate::rules::{groups, plans};

/// Primaries that one command changes.
const KEYS_PER_COMMAND: usize = 1_000;

/// Maximum number of listed replicas whose primary is in the removed Region.
pub(crate) const ORPHANS_LISTED: usize = 10_000;

/// Removes `region`. One command changes a limited number of keys.
pub(crate) fn remove(draft: &mut Draft<'_>, region: &Region) -> Outcome {
    let state = draft.state;
    if region == state.region() {
        return Err(ServiceError::new(ErrorCode::Validation, format!("{region} is this Region.")));
    }
    let known = state.identities().regions();
    // A rolled-back Region can be promoted only after the removal.
    if known.is_some_and(|known| &known.home == region) && !state.has_forked() {
        let message = format!(
            "{region} is the identity home. Move the identity home to another Region first."
        );
        return Err(ServiceError::new(ErrorCode::Validation, message));
    }
    let is_affected = |key_id: KeyId| {
        state.depends_on_key_in(key_id, region) || is_cancelled_by_removal(state, key_id, region)
    };
    let all = || state.keys_after(None).map(|key| key.key_id).filter(|key_id| is_affected(*key_id));
    let keys: Vec<KeyId> = all().take(KEYS_PER_COMMAND).collect();
    let remaining = all().nth(KEYS_PER_COMMAND).is_some();
    for key_id in &keys {
        give_up_member(draft, region, *key_id);
    }
    if !remaining {
        survey::remove_standby(draft, region);
        plans::end_plans_with(draft, region);
        forget(draft, region, known);
        stop_awaiting(draft, region);
    }
    let orphans =
        state.promotable(Some(region), None).map(|key| key.key_id).take(ORPHANS_LISTED).collect();
    Ok(CommandResult::RegionRemoved(RemovedRegion { changed: keys.len(), remaining, orphans }))
}

/// Deletes all data of the link with `region`, and removes it from the Regions that receive
/// identities.
fn forget(draft: &mut Draft<'_>, region: &Region, known: Option<&Arc<ClusterRegions>>) {
    let state = draft.state;
    forget_outbox(draft, region);
    let mut rows = vec![RowId::Cursor(region.clone()), RowId::LinkHealth(region.clone())];
    rows.extend(state.resync(region).map(|_| RowId::Resync(region.clone())));
    draft.changes.extend(rows.into_iter().map(Change::Delete));
    groups::remove(draft, region);
    if state.format() >= OWNERSHIP_FORMAT {
        let removal = Removal { is_finished: true, ..state.removal_for(region, draft.now) };
        draft.put(Row::Removal(removal));
        revocations::revoke_session_keys_of(draft, region);
    }
    if state.peer_members(region).is_some() {
        draft.changes.push(Change::Delete(RowId::PeerMembers(region.clone())));
    }
    if let Some(known) = known.filter(|known| known.regions.contains(region)) {
        let mut remaining = ClusterRegions::clone(known);
        remaining.regions.remove(region);
        draft.put(Row::Identity(IdentityRow::Regions(Arc::new(remaining))));
    }
}
