//! Keeps callers from lifting their own restrictions.
//!
//! Editing an identity's permissions dismisses its set-aside version. A user whose access was
//! removed may still be allowed a harmless edit, such as deleting one of its own policies, and must
//! not get the access back that way.

use meridian_identity::Caller;
use meridian_model::{ErrorCode, ServiceError, Timestamp};
use meridian_state::records::rows::IdentityRowId;
use meridian_state::{Command, Op, RegionState};

/// Refuses a change that would dismiss a set-aside version of the caller's own user or role.
pub(super) fn require_no_decision(
    state: &RegionState,
    caller: &Caller,
    op: &Op,
    now: Timestamp,
) -> Result<(), ServiceError> {
    let before = own_versions(state, caller);
    if before == 0 {
        return Ok(());
    }
    // The rules know best which rows a change writes. A copy of the state shares its memory.
    let mut after = state.clone();
    meridian_state::apply(&mut after, &Command { at: now, op: op.clone() });
    if own_versions(&after, caller) == before {
        return Ok(());
    }
    let message = format!(
        "A change to {} was set aside in a failover, so it can't edit its own permissions until an \
         operator has run `meridian region set-aside`.",
        caller.entity_arn()
    );
    Err(ServiceError::new(ErrorCode::AccessDenied, message))
}

fn own_versions(state: &RegionState, caller: &Caller) -> usize {
    let Some(own_id) = caller.entity_id() else { return 0 };
    let is_own = |row: &IdentityRowId| matches!(row, IdentityRowId::User(id) | IdentityRowId::Role(id) if id.as_str() == own_id);
    state.set_aside().filter(|row| is_own(&row.listing.row)).count()
}
