//! Finds the key that an ID, an ARN or an alias names.

use std::sync::Arc;

use meridian_model::ids::split_kms_arn;
use meridian_model::{AccountId, AliasName, KeyArn, KeyId, ServiceError};
use meridian_state::{KeyRecord, RegionState};

/// Identifiers that an operation accepts (AWS KMS Developer Guide, "Key identifiers").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdentifierForms {
    /// Key ID and key ARN.
    Key,
    /// Key ID, key ARN, alias name and alias ARN.
    KeyOrAlias,
}

/// Returns the key that `identifier` names for a caller of `account`.
///
/// # Errors
/// `NotFoundException`, `InvalidArnException`.
pub(crate) fn resolve<'a>(
    state: &'a RegionState,
    account: AccountId,
    identifier: &str,
    forms: IdentifierForms,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    if identifier.starts_with("arn:") {
        return resolve_arn(state, identifier, forms);
    }
    if identifier.starts_with("alias/") && forms == IdentifierForms::KeyOrAlias {
        return resolve_alias(state, account, identifier);
    }
    let key_id = identifier.parse().map_err(|_| ServiceError::invalid_key_id(identifier))?;
    resolve_id(state, account, key_id)
}

fn resolve_arn<'a>(
    state: &'a RegionState,
    identifier: &str,
    forms: IdentifierForms,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let arn = split_kms_arn(identifier).ok_or_else(|| malformed_arn(state, identifier))?;
    if &arn.region != state.region() || arn.partition != state.partition() {
        return Err(ServiceError::invalid_arn(&arn.region));
    }
    if let Some(key_id) = arn.resource.strip_prefix("key/") {
        return resolve_id(
            state,
            arn.account,
            key_id.parse().map_err(|_| ServiceError::invalid_key_id(key_id))?,
        );
    }
    match forms {
        IdentifierForms::KeyOrAlias if arn.resource.starts_with("alias/") => {
            resolve_alias(state, arn.account, arn.resource)
        }
        IdentifierForms::Key if arn.resource.starts_with("alias/") => {
            Err(ServiceError::alias_instead_of_key())
        }
        _ => Err(ServiceError::invalid_arn(identifier)),
    }
}

/// Returns the error for an ARN with invalid parts. AWS KMS checks the Region before the account.
fn malformed_arn(state: &RegionState, identifier: &str) -> ServiceError {
    match identifier.splitn(6, ':').collect::<Vec<_>>()[..] {
        [_, _, "kms", region, _, _] if !region.is_empty() && region != state.region().as_str() => {
            ServiceError::invalid_arn(region)
        }
        _ => ServiceError::invalid_arn(identifier),
    }
}

/// A key ID without an ARN refers to the caller's account. A key ARN contains the account.
fn resolve_id(
    state: &RegionState,
    account: AccountId,
    key_id: KeyId,
) -> Result<&Arc<KeyRecord>, ServiceError> {
    let missing = || {
        let partition = state.partition();
        let region = state.region().clone();
        ServiceError::key_not_found(&KeyArn { partition, region, account, key_id })
    };
    state.key(key_id).filter(|key| key.account == account).ok_or_else(missing)
}

fn resolve_alias<'a>(
    state: &'a RegionState,
    account: AccountId,
    name: &str,
) -> Result<&'a Arc<KeyRecord>, ServiceError> {
    let missing = || {
        let partition = state.partition();
        let region = state.region();
        let arn = format!("arn:{partition}:kms:{region}:{account}:{name}");
        ServiceError::alias_not_found(&arn)
    };
    let parsed: AliasName = name.parse().map_err(|_| missing())?;
    let alias = state.alias(account, &parsed).ok_or_else(missing)?;
    state.key(alias.target).ok_or_else(missing)
}

pub(super) fn names_alias(arn: &str) -> bool {
    split_kms_arn(arn).is_some_and(|arn| arn.resource.starts_with("alias/"))
}
