//! The ways in which a new term of the identities begins.
//!
//! In an old log, each command here falls back to the [`legacy`] rules until there is a record.

use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::identities::ClusterRegions;
use crate::records::ownership::{OWNERSHIP_FORMAT, Owner, Rank, Record};
use crate::records::plans::Watch;
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::{legacy, regions, sending, timeline};
use crate::rules::recovery::require_no_fork;
use crate::tables::region_state::RegionState;

/// Makes this Region the home by force. It begins a new generation even if it is the home already,
/// which is how an operator settles a dispute.
pub(crate) fn promote(draft: &mut Draft<'_>, to: &Region) -> Outcome {
    let state = draft.state;
    if to != state.region() {
        return Err(invalid(format!(
            "This is {}. To move the identity home to {to}, send the request to {to}.",
            state.region()
        )));
    }
    require_no_fork(state)?;
    if state.format() >= OWNERSHIP_FORMAT {
        require_identities(state)?;
    }
    if !state.may_write_records() {
        return legacy::home::move_here(draft);
    }
    let generation = state.generation_of_promotion(Role::IdentityHome, draft.now);
    require_signature(state, generation, to)?;
    let promoted = match state.identity_record() {
        Some(record) => record.promoted(generation, state.as_owner()),
        None => Record::first(generation, state.as_owner(), draft.now),
    };
    take_by_force(draft, &promoted);
    Ok(CommandResult::Nothing)
}

/// Checks that promoting this Region would not erase the identities.
///
/// # Errors
/// If the Region has never received them.
pub fn require_identities(state: &RegionState) -> Result<(), ServiceError> {
    if state.has_received_identities() || state.has_moved_empty_home() {
        return Ok(());
    }
    Err(invalid(format!(
        "{} has not received the identities yet, so promoting it would erase every user and \
         access key. Promote a Region that has them, or restore one.",
        state.region()
    )))
}

fn require_signature(
    state: &RegionState,
    generation: u32,
    to: &Region,
) -> Result<(), ServiceError> {
    if state.may_take_over(Role::IdentityHome, generation, to) {
        return Ok(());
    }
    let message = "This Region requires an operator's signature to move the identity home.";
    Err(ServiceError::new(ErrorCode::AccessDenied, message))
}

/// Makes this standby the home, after the witness has decided that the owner is replaced.
pub(crate) fn take_over(draft: &mut Draft<'_>, known: &ClusterRegions) {
    let state = draft.state;
    let taken = match state.identity_record() {
        Some(record) => record.taken_over(state.as_owner()),
        None if state.has_rules_of_format_16() => {
            Record::first(state.next_home_generation(), state.as_owner(), draft.now)
        }
        None => return drop(legacy::home::take_by_force(draft, known)),
    };
    take_by_force(draft, &taken);
}

fn take_by_force(draft: &mut Draft<'_>, record: &Record) {
    let state = draft.state;
    publish(draft, record);
    if let Some(known) = state.identities().regions().filter(|known| known.home != *state.region())
    {
        draft.record_former_owner(Role::IdentityHome, &known.home);
    }
}

/// Passes the home to `to`. It gets the new term only together with all changes, so none is lost.
pub(crate) fn hand_over(draft: &mut Draft<'_>, to: &Region) -> Outcome {
    let state = draft.state;
    if state.format() >= OWNERSHIP_FORMAT {
        regions::require_home(state)?;
    }
    let not_ready = invalid(format!("{to} does not have all identities yet. Try again."));
    let record = match state.identity_record() {
        Some(record) => record,
        None if state.has_rules_of_format_16() => return Err(not_ready),
        None => return legacy::home::hand_over(draft, to),
    };
    let report = state.identity_report(to).filter(|_| state.is_region(to));
    let group = report.and_then(|report| report.groups.get(to));
    let follows = state.shares_identity_term_with(to);
    let is_replaced = state.watch_of(to).is_some_and(Watch::has_taken_over);
    let Some(group) = group.filter(|_| follows && !is_replaced) else {
        return Err(not_ready);
    };
    require_signature(state, record.generation(), to)?;
    publish(draft, &record.handed_over(Owner { region: to.clone(), group: *group }));
    Ok(CommandResult::Nothing)
}

/// Adds an empty change before a standby joins. If this home was rolled back, a later takeover then
/// shows a fork. It would otherwise seem to lack only changes that were never acknowledged.
/// Returns the new rank, if this Region is the home.
pub(crate) fn mark_pairing(draft: &mut Draft<'_>) -> Option<Rank> {
    let state = draft.state;
    let marked = state.identity_record().filter(|_| state.owns_identities())?.changed(draft.now);
    timeline::append(draft, &marked.rank);
    publish(draft, &marked);
    Some(marked.rank)
}

/// Begins a term that needs no command: the first one, or that of a restored home. This runs after
/// every command.
pub(crate) fn settle(draft: &mut Draft<'_>) {
    let state = draft.state;
    let is_home = state.identities().is_home(state.region());
    if state.format() < OWNERSHIP_FORMAT || !is_home || state.awaits_admission() {
        return;
    }
    match state.identity_record() {
        Some(record) if may_renew(state, record) => {
            publish(draft, &record.renewed(state.as_owner()));
        }
        None if may_switch(state) => publish_first(draft),
        Some(_) | None => {}
    }
}

pub(super) fn publish_first(draft: &mut Draft<'_>) {
    let generation = draft.state.generation(Role::IdentityHome);
    publish(draft, &Record::first(generation, draft.state.as_owner(), draft.now));
}

fn may_renew(state: &RegionState, record: &Record) -> bool {
    if Some(record.owner().group) == state.group() {
        return false;
    }
    let groups = state.accepted_groups();
    state.other_regions().all(|region| {
        let report = state.identity_report(region);
        report.is_some_and(|its| record.is_cleared_by(&groups, its.view.record(), &its.groups))
    })
}

/// The home writes the first record once all Regions agree that it is the home. If it took the home
/// by force just as its predecessor switched, it catches up with that switch.
fn may_switch(state: &RegionState) -> bool {
    if !state.may_write_records() {
        return false;
    }
    if state.reported_records().next().is_some() {
        return !state.reported_records().any(|theirs| state.is_replaced_by(theirs));
    }
    state.other_regions().all(|region| state.agrees_on_home(region)) || is_new_cluster(state)
}

/// A new home has the only copy, so a Region that hasn't started yet need not hold up the others.
/// But one Region has to confirm the home: a Region that joins an existing cluster may have been
/// configured as the home by mistake.
fn is_new_cluster(state: &RegionState) -> bool {
    if !state.has_rules_of_format_16() || state.has_unranked_identities() {
        return false;
    }
    let mut is_confirmed = false;
    for region in state.other_regions() {
        let Some(report) = state.identity_report(region) else { continue };
        if report.size > 0 || !state.agrees_on_home(region) {
            return false;
        }
        is_confirmed = true;
    }
    is_confirmed
}

/// Stores and sends a record that changes no rows.
fn publish(draft: &mut Draft<'_>, record: &Record) {
    if let Some(former) = draft.state.identity_record() {
        sending::begin_change(draft, former, record);
        sending::end_change(draft);
    }
    store(draft, record);
}

/// Stores the record, and makes its owner the Region to which requests are directed.
pub(super) fn store(draft: &mut Draft<'_>, record: &Record) {
    let state = draft.state;
    draft.put(Row::IdentityRecord(Arc::new(record.clone())));
    if state.forced_home().is_some() {
        draft.changes.push(Change::Delete(RowId::ForcedHome));
    }
    if state.has_unranked_identities() {
        draft.changes.push(Change::Delete(RowId::UnrankedIdentities));
    }
    for sent in state.sent_before_restore() {
        draft.changes.push(Change::Delete(RowId::SentBeforeRestore(sent.to.clone())));
    }
    let home = &record.owner().region;
    if let Some(known) = state.identities().regions().filter(|known| known.home != *home) {
        let row = ClusterRegions { home: home.clone(), regions: known.regions.clone() };
        draft.put(Row::Identity(IdentityRow::Regions(Arc::new(row))));
        draft.forget_former_owner(Role::IdentityHome);
    }
}

fn invalid(message: String) -> ServiceError {
    ServiceError::new(ErrorCode::Validation, message)
}
