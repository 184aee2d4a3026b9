//! A Region that continues from an older state, and its admission by the other Regions.
//!
//! The restored Region numbers its messages above all earlier ones, so no other Region accepts
//! them. An operator admits it in each other Region, after all roles of the lost Region were taken
//! over. These Regions then send their state, and the restored Region follows them.
//!
//! Always true: a restored Region changes no shared property of a key before it has the state of
//! all other Regions.

use std::sync::Arc;

use meridian_model::{ErrorCode, KeyState, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::command::Op;
use crate::records::links::LinkCursor;
use crate::records::recovery::{Incarnation, LastBackup, RECOVERY_FORMAT, Restore, RestorePlan};
use crate::records::rows::{Change, Meta, Row, RowId};
use crate::rules::key_sets::resync;
use crate::rules::{clock, deletion};

/// The longest waiting period of a deletion.
pub(super) const WINDOW_DAYS: u32 = 30;

/// Begins a new incarnation. (model: `restore`)
pub(crate) fn restore(draft: &mut Draft<'_>, plan: RestorePlan) {
    let state = draft.state;
    let incarnation = state.incarnation().next(plan.now);
    for region in state.linked_regions().chain(&plan.peers) {
        resync::drop_outbox(draft, region);
        draft.changes.push(Change::Delete(RowId::Resync(region.clone())));
        if plan.peers.contains(region) {
            let last_sent = incarnation.sequence_base();
            draft.put_cursor(region, LinkCursor { last_sent, ..state.cursor(region) });
        } else {
            draft.changes.push(Change::Delete(RowId::Cursor(region.clone())));
        }
    }
    // The owner may have cancelled the deletion after the backup.
    for key in state.keys().filter(|key| key.state == KeyState::PendingDeletion) {
        draft.put_key(deletion::start_window(draft, key, WINDOW_DAYS));
    }
    for request in state.action_requests() {
        draft.changes.push(Change::Delete(RowId::ActionRequest(request.action.clone())));
    }
    for wrapped in plan.domain_keys {
        draft.put(Row::DomainKey(Arc::new(wrapped)));
    }
    clock::set_clock(draft, plan.deletions_held_until);
    draft.changes.push(Change::Delete(RowId::LastBackup));
    draft.put(Row::Meta(Meta { clock: plan.now }));
    draft.put(Row::Format(state.format().max(RECOVERY_FORMAT)));
    let complete_until = plan.complete_until;
    draft.put(Row::Restore(Restore { incarnation, complete_until, awaited: plan.peers }));
}

/// Refuses a change of shared properties that may be outdated here.
pub(crate) fn check(draft: &Draft<'_>, op: &Op) -> Result<(), ServiceError> {
    let key_id = match op {
        Op::ReserveReplica(reserve) => reserve.key_id,
        Op::UpdatePrimaryRegion(update) => update.key_id,
        Op::RotateKey(rotate) => rotate.key_id,
        Op::EnableKeyRotation { key_id, .. } | Op::DisableKeyRotation(key_id) => *key_id,
        Op::CreateKey(_)
        | Op::UpdateKeyDescription { .. }
        | Op::EnableKey(_)
        | Op::DisableKey(_)
        | Op::ScheduleKeyDeletion { .. }
        | Op::CancelKeyDeletion(_)
        | Op::CreateAlias(_)
        | Op::UpdateAlias(_)
        | Op::DeleteAlias { .. }
        | Op::TagResource { .. }
        | Op::UntagResource { .. }
        | Op::PutKeyPolicy { .. }
        | Op::AddDomainKey(_)
        | Op::Tick
        | Op::ApplyMessage { .. }
        | Op::AcknowledgeOutbox { .. }
        | Op::CreateGrant(_)
        | Op::EndGrant { .. }
        | Op::RecordUsage(_)
        | Op::ImportMaterial(_)
        | Op::DeleteImportedMaterial { .. }
        | Op::Identity(_)
        | Op::Promote(_)
        | Op::TrimOutbox { .. }
        | Op::SendDigests { .. }
        | Op::RemoveRegion { .. }
        | Op::MoveIdentityHome { .. }
        | Op::SetClock { .. }
        | Op::RaiseFormat(_)
        | Op::KeepSignedPromotions(_)
        | Op::RequireSignedPromotions(_)
        | Op::CreateManagedKey(_)
        | Op::KeyStore(_)
        | Op::RecordBackup(_)
        | Op::AdmitRegion { .. }
        | Op::Quorum(_) => return Ok(()),
    };
    if !draft.state.may_be_outdated(key_id) {
        return Ok(());
    }
    let message = "This Region was restored. Shared properties of multi-Region keys can be changed \
                   after all other Regions have admitted it.";
    Err(ServiceError::new(ErrorCode::KmsInvalidState, message))
}

/// Accepts the messages of a restored Region from now on, and sends it the state of this one.
/// Repeating the command changes nothing. (model: `admit`)
pub(crate) fn admit(draft: &mut Draft<'_>, region: &Region, incarnation: Incarnation) -> Outcome {
    let state = draft.state;
    let invalid = |message: String| Err(ServiceError::new(ErrorCode::Validation, message));
    if region == state.region() || !state.is_region(region) {
        return invalid(format!("{region} is not another Region of this cluster."));
    }
    let cursor = state.cursor(region);
    let known = Incarnation::of_sequence(cursor.last_applied);
    if known == incarnation {
        return Ok(CommandResult::Nothing);
    }
    if known > incarnation {
        return invalid(format!("A later restore of {region} was admitted already."));
    }
    let replicas = state.promotable(Some(region), None);
    let replicas = replicas.filter(|key| state.can_promote(key.key_id).is_ok()).count();
    if replicas > 0 {
        return invalid(format!(
            "{replicas} keys have their primary in {region}, whose data is outdated. First run \
             `meridian region promote --region {} --from {region}`.",
            state.region()
        ));
    }
    // If this Region was restored too, its identities are no better. Keys are promoted even then,
    // because a promotion collects the versions of their material from all Regions.
    if state.identities().is_home(region) && !state.awaits(region) {
        return invalid(format!(
            "The home of identities is {region}, whose data is outdated. First run `meridian \
             region promote --region {} --identities`.",
            state.region()
        ));
    }
    draft.put_cursor(region, LinkCursor { last_applied: incarnation.sequence_base(), ..cursor });
    resync::restart(draft, region);
    Ok(CommandResult::Nothing)
}

pub(crate) fn record_backup(draft: &mut Draft<'_>, backup: LastBackup) -> CommandResult {
    draft.put(Row::LastBackup(backup));
    CommandResult::Nothing
}
