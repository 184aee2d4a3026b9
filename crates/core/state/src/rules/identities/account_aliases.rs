//! The alias of an account. An account has at most one, and no two accounts have the same.

use std::sync::Arc;

use meridian_model::{AccountId, ErrorCode, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::identities::AccountAliasRecord;
use crate::records::rows::{IdentityRow, IdentityRowId};

/// Sets the alias, in place of the former one.
pub(super) fn create(draft: &mut Draft<'_>, account: AccountId, alias: &str) -> Outcome {
    if draft.state.identities().account_of_alias(alias).is_some() {
        let message = format!("The account alias {alias} already exists.");
        return Err(ServiceError::new(ErrorCode::IamEntityAlreadyExists, message));
    }
    let row = AccountAliasRecord { account, alias: alias.to_owned() };
    draft.put_identity(IdentityRow::AccountAlias(Arc::new(row)))
}

pub(super) fn delete(draft: &mut Draft<'_>, account: AccountId, alias: &str) -> Outcome {
    let known = draft.state.identities().account_alias(account);
    if known.is_none_or(|row| row.alias != alias) {
        let message = format!("The account alias {alias} cannot be found.");
        return Err(ServiceError::new(ErrorCode::IamNoSuchEntity, message));
    }
    draft.delete_identity(IdentityRowId::AccountAlias(account));
    Ok(CommandResult::Nothing)
}
