//! Domain keys: the keys of a Region that seal key material, themselves wrapped by the root key.

use std::sync::Arc;

use meridian_crypto::WrappedDomainKey;
use meridian_model::ServiceError;

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::rows::Row;

/// Adds a domain key. IDs are not reused.
pub(crate) fn add(draft: &mut Draft<'_>, wrapped: &WrappedDomainKey) -> Outcome {
    if draft.state.domain_key(wrapped.id).is_some() {
        return Err(ServiceError::domain_key_exists());
    }
    draft.put(Row::DomainKey(Arc::new(wrapped.clone())));
    Ok(CommandResult::Nothing)
}
