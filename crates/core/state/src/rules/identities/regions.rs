//! Regions of the cluster, and the home of identities.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError};

use crate::draft::{CommandResult, Draft};
use crate::records::identities::ClusterRegions;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::rules::identities::{legacy, revocations};
use crate::tables::region_state::RegionState;

/// Checks that identities may be changed here.
pub(super) fn require_home(state: &RegionState) -> Result<(), ServiceError> {
    match state.identities().regions() {
        Some(known) if known.home == *state.region() => {
            state.home_blocker().map_or(Ok(()), |why| {
                Err(ServiceError::new(ErrorCode::ServiceUnavailable, why.to_string()))
            })
        }
        Some(known) => {
            let message =
                format!("Identities can be changed only in {}, the identity home.", known.home);
            Err(ServiceError::new(ErrorCode::IamInvalidInput, message))
        }
        None => {
            let message = "This Region doesn't know yet which Region is the identity home. Try the \
                           request again.";
            Err(ServiceError::new(ErrorCode::IamServiceFailure, message))
        }
    }
}

/// Applies the configuration of the leader; see [`RegionState::identity_home`].
pub(super) fn set(
    draft: &mut Draft<'_>,
    home: &Region,
    regions: &BTreeSet<Region>,
) -> CommandResult {
    let state = draft.state;
    let configured = ClusterRegions { home: home.clone(), regions: regions.clone() };
    let home = if state.format() >= OWNERSHIP_FORMAT {
        state.identity_home(&configured)
    } else {
        state.moved_home().unwrap_or(home)
    };
    let here = draft.state.region().clone();
    let known = draft.state.identities().regions().cloned();
    let row = Arc::new(ClusterRegions { home: home.clone(), regions: regions.clone() });
    if known.as_ref() == Some(&row) {
        return CommandResult::Nothing;
    }
    draft.put(Row::Identity(IdentityRow::Regions(Arc::clone(&row))));
    let is_new = |region: &&Region| known.as_ref().is_none_or(|it| !it.regions.contains(*region));
    // The row of the removal stays, because only the name of the Region returns.
    let returned = regions.iter().filter(|region| state.has_removed(region)).cloned();
    draft.changes.extend(returned.map(RowId::FormerRegion).map(Change::Delete));
    let standby = state.own_plan().map(|own| &own.plan.terms.standby);
    if standby.is_some_and(|standby| regions.contains(standby) && state.has_removed(standby)) {
        // The plan ended for good when its standby left.
        draft.changes.push(Change::Delete(RowId::InterruptedPlan));
    }
    if draft.state.has_safeguards() {
        for region in regions.iter().filter(is_new).filter(|region| **region != here) {
            revocations::send_all(draft, region);
        }
    }
    let is_new_region = state.has_rules_of_format_16() && !state.has_unranked_identities();
    if state.identity_record().is_none() && !is_new_region {
        legacy::home::configured(draft, &row);
    }
    CommandResult::Identity(IdentityRow::Regions(row))
}
