//! A Region that continues from an older state, and its admission by the other Regions.
//!
//! The restored Region numbers its messages above all earlier ones, so no other Region accepts
//! them. An operator admits it in each other Region. The Regions then exchange their copies of the
//! shared data, and keep the newest.
//!
//! Always true: a restored Region changes no shared property of a key before it has the state of
//! all other Regions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::{ErrorCode, KeyId, KeyState, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::MISSING_CHANGES;
use crate::records::class::OpClass;
use crate::records::command::Op;
use crate::records::groups::GroupId;
use crate::records::identities::ClusterRegions;
use crate::records::key_sets::Doubt;
use crate::records::keys::{Deletion, KeyRecord};
use crate::records::links::LinkCursor;
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::recovery::{
    BackupPosition, Incarnation, LastBackup, RecoveryRecipient, Restore, RestorePlan,
    SAFEGUARD_FORMAT,
};
use crate::records::rows::{Change, IdentityRow, Meta, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::{receiving, revocations};
use crate::rules::key_sets::{resync, survey};
use crate::rules::{clock, credential_usage, deletion, groups, plans, rotation};
use crate::tables::region_state::RegionState;
use crate::tables::rotation::is_replica;

/// The longest waiting period of a deletion.
const WINDOW_DAYS: u32 = 30;
/// Characters in the description of a missing change.
const DESCRIPTION_MAX: usize = 2_000;
/// So many fingerprints of former recovery keys fit into a row.
const REPLACED_KEYS_MAX: usize = 1_000;

/// Begins a new incarnation.
pub(crate) fn restore(draft: &mut Draft<'_>, plan: RestorePlan) {
    let state = draft.state;
    let incarnation = state.newest_incarnation().next(plan.now);
    for region in state.linked_regions().chain(&plan.peers) {
        resync::forget_outbox(draft, region);
        draft.changes.push(Change::Delete(RowId::Resync(region.clone())));
        if plan.peers.contains(region) {
            receiving::forget(draft, region);
            survey::forget(draft, region);
            groups::forget_data_loss(draft, region);
            let last_sent = incarnation.sequence_base();
            draft.put_cursor(region, LinkCursor { last_sent, ..state.cursor(region) });
        } else {
            draft.changes.push(Change::Delete(RowId::Cursor(region.clone())));
            groups::remove(draft, region);
        }
    }
    drop_left_out_regions(draft, &plan.peers);
    if state.has_removals() {
        // The first report confirms these removals, so their revocations must arrive before it.
        for peer in &plan.peers {
            revocations::send_ahead_of_copy(draft, peer);
        }
    }
    postpone_deletions(draft);
    for request in state.action_requests() {
        draft.changes.push(Change::Delete(RowId::ActionRequest(request.action.clone())));
    }
    if !plan.domain_keys.is_empty() {
        // A new cluster has a recovery key of its own.
        draft.changes.push(Change::Delete(RowId::RecoveryRecipient));
    }
    for wrapped in plan.domain_keys {
        draft.put(Row::DomainKey(Arc::new(wrapped)));
    }
    clock::set_clock(draft, plan.deletions_held_until);
    draft.changes.push(Change::Delete(RowId::LastBackup));
    draft.put(Row::Meta(Meta { clock: plan.now }));
    draft.put(Row::Format(state.format().max(SAFEGUARD_FORMAT)));
    let began_at = state.began_at().unwrap_or(plan.now);
    draft.put(Row::OwnGroup(GroupId { incarnation, founder: plan.node, began_at }));
    draft.changes.push(Change::Delete(RowId::Successor));
    groups::forget_lineage(draft);
    plans::restore(draft);
    credential_usage::restore(draft);
    rotation::keep_prepared(draft);
    survey::begin(draft, Doubt::Restored);
    expect_nodes(draft, plan.expected_nodes);
    list_missing(draft, plan.missing_changes);
    if let Some(end) = plan.known_backups.filter(|end| state.has_overlooked(*end)) {
        draft.put(Row::KnownBackups(end));
    }
    // The other Regions may have revoked access since the backup.
    if !plan.peers.is_empty() {
        draft.put(Row::RestoreHold(()));
    }
    let complete_until = plan.complete_until;
    draft.put(Row::Restore(Restore { incarnation, complete_until, awaited: plan.peers }));
}

/// The configuration of a running node never removes a Region, so the restore must do it.
fn drop_left_out_regions(draft: &mut Draft<'_>, peers: &BTreeSet<Region>) {
    let state = draft.state;
    let Some(known) = state.identities().regions() else { return };
    let mut remaining = ClusterRegions::clone(known);
    remaining.regions.retain(|region| region == state.region() || peers.contains(region));
    if remaining != **known {
        draft.put(Row::Identity(IdentityRow::Regions(Arc::new(remaining))));
    }
}

/// A user may have cancelled a deletion after the backup, so each gets the longest waiting period.
fn postpone_deletions(draft: &mut Draft<'_>) {
    for key in draft.state.keys().filter(|key| key.deletion.is_some()) {
        let kept = if key.state == KeyState::PendingReplicaDeletion {
            let deletion = Some(Deletion { window_days: WINDOW_DAYS, due: None });
            KeyRecord { deletion, ..KeyRecord::clone(key) }
        } else {
            deletion::start_window(draft, key, WINDOW_DAYS)
        };
        draft.put_key(kept);
    }
}

fn expect_nodes(draft: &mut Draft<'_>, nodes: BTreeMap<u64, String>) {
    let former = draft.state.expected_nodes().map(|(node, _)| RowId::ExpectedNode(*node));
    draft.changes.extend(former.map(Change::Delete));
    draft.changes.extend(nodes.into_iter().map(Row::ExpectedNode).map(Change::Put));
}

/// Adds to the changes that no operator has acknowledged.
fn list_missing(draft: &mut Draft<'_>, mut changes: Vec<String>) {
    if changes.len() > MISSING_CHANGES {
        let more = changes.split_off(MISSING_CHANGES).len();
        changes.push(format!("{more} further changes"));
    }
    let first = draft.state.missing_changes().last().map_or(1, |(number, _)| number + 1);
    for (number, text) in (first..).zip(changes) {
        draft.put(Row::MissingChange((number, text.chars().take(DESCRIPTION_MAX).collect())));
    }
}

/// Lists a multi-Region key that this Region had, but that is newer than its restored data.
pub(crate) fn list_missing_key(draft: &mut Draft<'_>, key_id: KeyId) {
    let state = draft.state;
    let subject = if state.missing_changes().len() < MISSING_CHANGES {
        format!("the key {key_id} is")
    } else {
        "further keys are".to_owned()
    };
    let text = format!("{subject} missing here until you call ReplicateKey in the primary Region");
    if state.has_rules_of_format_16() && state.missing_changes().all(|(_, known)| *known != text) {
        list_missing(draft, vec![text]);
    }
}

pub(crate) fn list_overlooked_backup(
    draft: &mut Draft<'_>,
    end: BackupPosition,
    description: &str,
) -> CommandResult {
    if draft.state.has_overlooked(end) {
        draft.put(Row::KnownBackups(end));
        // Another Region can claim ever later backups.
        if draft.state.missing_changes().len() < MISSING_CHANGES {
            list_missing(draft, vec![description.to_owned()]);
        }
    }
    CommandResult::Nothing
}

pub(crate) fn acknowledge_missing(draft: &mut Draft<'_>, through: u64) -> CommandResult {
    let numbers = draft.state.missing_changes().map(|(number, _)| *number);
    let rows = numbers.take_while(|number| *number <= through).map(RowId::MissingChange);
    draft.changes.extend(rows.map(Change::Delete));
    CommandResult::Nothing
}

/// Replaces the recipient of backups, and remembers the former ones.
pub(crate) fn set_recipient(draft: &mut Draft<'_>, new: &RecoveryRecipient) -> CommandResult {
    let mut row = new.clone();
    if let Some(former) = draft.state.recovery_recipient() {
        row.replaced.extend(former.replaced.iter().take(REPLACED_KEYS_MAX).cloned());
        row.replaced.insert(former.fingerprint.clone());
    }
    row.replaced.remove(&new.fingerprint);
    draft.put(Row::RecoveryRecipient(Arc::new(row)));
    CommandResult::Nothing
}

/// Takes the recipient from the files of the nodes, unless an operator has replaced it.
pub(crate) fn adopt_recipient(draft: &mut Draft<'_>, new: &RecoveryRecipient) -> CommandResult {
    if draft.state.knows_recovery_key(&new.fingerprint) {
        return CommandResult::Nothing;
    }
    set_recipient(draft, new)
}

/// Refuses a change of shared properties that may be outdated here.
pub(crate) fn check(draft: &Draft<'_>, op: &Op) -> Result<(), ServiceError> {
    let state = draft.state;
    // The legacy rules don't look at imports. A replica's imports are its own business.
    let is_checked = |key_id| {
        matches!(op.class(), OpClass::SharedProperty(_))
            || (state.format() >= OWNERSHIP_FORMAT
                && state.key(key_id).is_some_and(|key| !is_replica(state, key)))
    };
    match state.shared_role(op) {
        Some(Role::Primary(key_id)) if is_checked(key_id) => require_current(state, key_id),
        Some(Role::Primary(_) | Role::IdentityHome) | None => Ok(()),
    }
}

pub(crate) fn require_current(state: &RegionState, key_id: KeyId) -> Result<(), ServiceError> {
    let blocker = state.set_blocker(key_id);
    blocker
        .map_or(Ok(()), |why| Err(ServiceError::new(ErrorCode::KmsInvalidState, why.to_string())))
}

/// Refuses a promotion in a rolled-back Region, whose old data would then outrank all other copies.
pub(crate) fn require_no_fork(state: &RegionState) -> Result<(), ServiceError> {
    if !state.has_forked() {
        return Ok(());
    }
    let message = "This Region runs on a copy of older data, so it can't be promoted. Promote \
                   another Region. If all others are lost for good, remove them first.";
    Err(ServiceError::new(ErrorCode::Validation, message))
}

/// Admits a restored Region that does not name its group, as in old logs. Repeating the command
/// changes nothing.
pub(crate) fn admit(draft: &mut Draft<'_>, region: &Region, incarnation: Incarnation) -> Outcome {
    require_other_region(draft, region)?;
    let known = Incarnation::of_sequence(draft.cursor(region).last_applied);
    if known > incarnation {
        return Err(later_restore(region));
    }
    if known < incarnation {
        accept(draft, region, incarnation, None, false)?;
    }
    Ok(CommandResult::Nothing)
}

pub(super) fn later_restore(region: &Region) -> ServiceError {
    let message = format!("A later restore of {region} has already been admitted.");
    ServiceError::new(ErrorCode::Validation, message)
}

fn require_other_region(draft: &Draft<'_>, region: &Region) -> Result<(), ServiceError> {
    if region != draft.state.region() && draft.state.is_region(region) {
        return Ok(());
    }
    let message = format!("{region} is not one of the other Regions in this cluster.");
    Err(ServiceError::new(ErrorCode::Validation, message))
}

/// Accepts the messages of a restored Region from now on, and sends it `first` and the state of
/// this one.
pub(super) fn accept(
    draft: &mut Draft<'_>,
    region: &Region,
    numbering: Incarnation,
    first: Option<Message>,
    has_newer_identities: bool,
) -> Result<(), ServiceError> {
    require_other_region(draft, region)?;
    let state = draft.state;
    let invalid = |message: String| Err(ServiceError::new(ErrorCode::Validation, message));
    let replicas = state.promotable(Some(region), None);
    let replicas = replicas.filter(|key| state.can_promote(key.key_id).is_ok()).count();
    if replicas > 0 && state.outdates_sets_of(region) {
        return invalid(format!(
            "{replicas} keys have their primary in {region}, whose data is outdated. First run \
             `meridian region promote --region {} --from {region}`.",
            state.region()
        ));
    }
    // If this Region was restored too, its identities are no better.
    let is_outdated = !has_newer_identities && state.outdates_identities_of(region);
    if state.identities().is_home(region) && is_outdated {
        return invalid(format!(
            "The identity home is {region}, and either Region may have the newer identities. Run \
             `meridian region admit` without a ticket, which compares them. To keep those of this \
             Region in any case, first run `meridian region promote --region {} --identities`.",
            state.region()
        ));
    }
    let last_applied = numbering.sequence_base();
    draft.put_cursor(region, LinkCursor { last_applied, ..state.cursor(region) });
    groups::forget(draft, region);
    rotation::forget_confirmations_of(draft, region);
    resync::restart(draft, region, first);
    plans::end_plans_with(draft, region);
    if let Some(own) = state.active_plan().filter(|own| own.plan.terms.standby == *region) {
        plans::resume_later(draft, own);
    }
    if state.own_plan().is_some_and(|own| {
        own.plan.terms.standby == *region && (own.is_active() || own.is_in_doubt)
    }) {
        survey::begin(draft, Doubt::Standby(region.clone()));
    }
    survey::resume(draft, region);
    Ok(())
}

pub(crate) fn record_backup(draft: &mut Draft<'_>, backup: LastBackup) -> CommandResult {
    draft.put(Row::LastBackup(backup));
    CommandResult::Nothing
}
