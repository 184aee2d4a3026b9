//! Creation and removal of grants.
//!
//! The crate `policy` decides what a grant allows. Grant tokens are part of `crypto` and the
//! service.
//!
//! Always true: a grant belongs to an existing key, and a key has at most [`ResourceQuota::GRANTS`]
//! grants. Grants are always found through an index, never by reading all grants of a key.

use std::sync::Arc;

use meridian_model::{GrantId, KeyId, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::ResourceQuota;
use crate::records::command::CreateGrant;
use crate::records::grants::GrantRecord;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_states::Requirement;
use crate::tables::region_state::RegionState;

/// Creates a grant. A request with the name and terms of an existing grant returns that grant.
pub(crate) fn create(draft: &mut Draft<'_>, create: &CreateGrant) -> Outcome {
    draft.require(create.key_id, Requirement::Grantable)?;
    let grants = draft.state.grants();
    if let Some(existing) = grants.same_as(create) {
        return Ok(CommandResult::Grant(Arc::clone(existing)));
    }
    check_quota(draft.state, create.key_id)?;
    if grants.get(create.key_id, create.grant_id).is_some() {
        // The random 256-bit ID exists already. The leader retries with a new one.
        return Err(ServiceError::internal());
    }
    let record = Arc::new(GrantRecord {
        key_id: create.key_id,
        grant_id: create.grant_id,
        name: create.name.clone(),
        created_at: draft.now,
        issuing_account: create.issuing_account,
        terms: create.terms.clone(),
    });
    draft.put(Row::Grant(Arc::clone(&record)));
    Ok(CommandResult::Grant(record))
}

/// Checks that a key may get one more grant.
///
/// # Errors
/// `LimitExceededException`.
pub fn check_quota(state: &RegionState, key_id: KeyId) -> Result<(), ServiceError> {
    let Some(key) = state.key(key_id) else { return Ok(()) };
    let quota = state.quota(key.account, ResourceQuota::GRANTS);
    if state.grants().count(key_id) < quota {
        return Ok(());
    }
    Err(ServiceError::grant_quota(quota))
}

/// Removes a grant, in any state of its key. Retiring and revoking are the same here.
pub(crate) fn end(draft: &mut Draft<'_>, key_id: KeyId, grant_id: GrantId) -> Outcome {
    draft.key(key_id)?;
    draft
        .state
        .grants()
        .get(key_id, grant_id)
        .ok_or_else(|| ServiceError::grant_not_found(grant_id))?;
    draft.changes.push(Change::Delete(RowId::Grant(key_id, grant_id)));
    Ok(CommandResult::Nothing)
}
