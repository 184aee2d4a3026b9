//! Regions of the cluster, and the home of identities.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::{ErrorCode, Region, ServiceError};

use crate::draft::{CommandResult, Draft};
use crate::records::identities::ClusterRegions;
use crate::records::identity_messages::IdentityMessage;
use crate::records::messages::Message;
use crate::records::rows::{IdentityRow, Row};
use crate::rules::identities::revocations;
use crate::rules::key_sets::resync;
use crate::tables::region_state::RegionState;

/// Checks that identities may be changed here.
pub(super) fn require_home(state: &RegionState) -> Result<(), ServiceError> {
    match state.identities().regions() {
        Some(known) if known.home == *state.region() => Ok(()),
        Some(known) => {
            let message = format!("Identities are changed in the Region {} only.", known.home);
            Err(ServiceError::new(ErrorCode::IamInvalidInput, message))
        }
        None => {
            let message = "This Region does not know yet which one is the home of identities. Try \
                           the request again.";
            Err(ServiceError::new(ErrorCode::IamServiceFailure, message))
        }
    }
}

/// Applies the configuration of the leader. The configured home is ignored after a forced move.
///
/// The home Region sends all identities to each new Region, and to all Regions when it becomes the
/// home. Any other Region requests them from a new home. So identities are always sent after both
/// Regions know the new home, in any order.
pub(super) fn set(
    draft: &mut Draft<'_>,
    home: &Region,
    regions: &BTreeSet<Region>,
) -> CommandResult {
    let home = draft.state.identity_home(home);
    let here = draft.state.region().clone();
    let known = draft.state.identities().regions().cloned();
    let is_new_home = known.as_ref().is_none_or(|known| known.home != *home);
    let row = Arc::new(ClusterRegions { home: home.clone(), regions: regions.clone() });
    if known.as_ref() == Some(&row) {
        return CommandResult::Nothing;
    }
    draft.put(Row::Identity(IdentityRow::Regions(Arc::clone(&row))));
    let is_new = |region: &&Region| known.as_ref().is_none_or(|it| !it.regions.contains(*region));
    if draft.state.has_safeguards() {
        for region in regions.iter().filter(is_new).filter(|region| **region != here) {
            revocations::send_all(draft, region);
        }
    }
    if here != *home {
        if is_new_home {
            draft.send_identity(home, IdentityMessage::Ask);
        }
        return CommandResult::Identity(IdentityRow::Regions(row));
    }
    let has_identities = |region: &&Region| {
        !is_new_home && known.as_ref().is_some_and(|known| known.regions.contains(*region))
    };
    for region in regions.iter().filter(|region| **region != here && !has_identities(region)) {
        if let Some(forced) = draft.state.forced_home() {
            // its configuration may contain another home
            draft.send(region, Message::HomeMoved(forced.clone()));
        }
        resync::begin_as_new_home(draft, region);
    }
    CommandResult::Identity(IdentityRow::Regions(row))
}
