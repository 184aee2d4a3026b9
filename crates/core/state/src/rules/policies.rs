//! Key policies: exactly one per key, stored verbatim.

use std::sync::Arc;

use meridian_model::{ErrorCode, KeyId, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::keys::PolicyRecord;
use crate::records::rows::{Change, Row, RowId};

/// Replaces the policy; allowed in every key state.
pub(crate) fn put(draft: &mut Draft<'_>, key_id: KeyId, policy: &str) -> Outcome {
    draft.key(key_id)?;
    draft.put(Row::Policy(Arc::new(PolicyRecord { key_id, policy: policy.into() })));
    Ok(CommandResult::Nothing)
}

/// Gives a customer managed key the default key policy.
pub(crate) fn reset(draft: &mut Draft<'_>, key_id: KeyId) -> Outcome {
    draft.key(key_id)?;
    if draft.state.is_managed_key(key_id) {
        let message = "The policy of an AWS managed key cannot be changed.";
        return Err(ServiceError::new(ErrorCode::Validation, message));
    }
    draft.changes.push(Change::Delete(RowId::Policy(key_id)));
    Ok(CommandResult::Nothing)
}
