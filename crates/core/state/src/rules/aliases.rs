//! Aliases: names of keys, unique within an account and Region.

use std::sync::Arc;

use meridian_model::{AccountId, AliasName, KeySpec, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::ResourceQuota;
use crate::records::command::AliasTarget;
use crate::records::keys::{AliasRecord, KeyRecord};
use crate::records::rows::{Change, Row, RowId};
use crate::rules::key_states::Requirement;

/// Creates an alias for a key of the same account.
pub(crate) fn create(draft: &mut Draft<'_>, alias: &AliasTarget) -> Outcome {
    let name = &alias.name;
    if draft.state.alias(alias.account, name).is_some() {
        let arn = draft.state.alias_arn(alias.account, name);
        return Err(ServiceError::alias_exists(&arn));
    }
    require_room(draft, require_target(draft, alias)?)?;
    insert(draft, alias.clone());
    Ok(CommandResult::Nothing)
}

/// Stores a new alias.
pub(crate) fn insert(draft: &mut Draft<'_>, alias: AliasTarget) {
    let AliasTarget { account, name, target } = alias;
    let (created_at, updated_at) = (draft.now, draft.now);
    let alias = AliasRecord { account, name, target, created_at, updated_at };
    draft.put(Row::Alias(Arc::new(alias)));
}

/// Changes the target of an alias to another key of the same type and usage. The former target may
/// be in any state.
pub(crate) fn update(draft: &mut Draft<'_>, alias: &AliasTarget) -> Outcome {
    let record = require_alias(draft, alias.account, &alias.name)?;
    let target = require_target(draft, alias)?;
    if record.target != alias.target {
        require_same_kind(draft.key(record.target)?, target)?;
        require_room(draft, target)?;
    }
    let updated =
        AliasRecord { target: alias.target, updated_at: draft.now, ..AliasRecord::clone(record) };
    draft.put(Row::Alias(Arc::new(updated)));
    Ok(CommandResult::Nothing)
}

/// Deletes an alias. Its key does not change.
pub(crate) fn delete(draft: &mut Draft<'_>, account: AccountId, name: &AliasName) -> Outcome {
    require_alias(draft, account, name)?;
    draft.changes.push(Change::Delete(RowId::Alias(account, name.clone())));
    Ok(CommandResult::Nothing)
}

fn require_alias<'a>(
    draft: &Draft<'a>,
    account: AccountId,
    name: &AliasName,
) -> Result<&'a Arc<AliasRecord>, ServiceError> {
    let missing = || {
        let arn = draft.state.alias_arn(account, name);
        ServiceError::alias_not_found(&arn)
    };
    draft.state.alias(account, name).ok_or_else(missing)
}

fn require_target<'a>(
    draft: &Draft<'a>,
    alias: &AliasTarget,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let key = draft.require(alias.target, Requirement::Editable)?;
    if key.account == alias.account {
        Ok(key)
    } else {
        Err(ServiceError::key_not_found(&draft.state.key_arn(key)))
    }
}

fn require_room(draft: &Draft<'_>, key: &KeyRecord) -> Result<(), ServiceError> {
    let quota = draft.state.quota(key.account, ResourceQuota::ALIASES);
    if draft.state.aliases_of(key.key_id).count() < quota {
        return Ok(());
    }
    Err(ServiceError::alias_quota(quota))
}

fn require_same_kind(current: &KeyRecord, new: &KeyRecord) -> Result<(), ServiceError> {
    if kind(current.spec) == kind(new.spec) && current.usage == new.usage {
        return Ok(());
    }
    Err(ServiceError::alias_target_of_other_type())
}

/// Key types. An alias cannot change to a key of another type.
#[derive(PartialEq, Eq)]
enum Kind {
    SymmetricEncryption,
    Hmac,
    Asymmetric,
}

fn kind(spec: KeySpec) -> Kind {
    match spec {
        KeySpec::SymmetricDefault => Kind::SymmetricEncryption,
        KeySpec::Hmac224 | KeySpec::Hmac256 | KeySpec::Hmac384 | KeySpec::Hmac512 => Kind::Hmac,
        _ => Kind::Asymmetric,
    }
}
