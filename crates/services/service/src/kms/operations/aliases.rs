//! Operations on aliases. Every change of an alias needs permission on the alias and on its target
//! key.

use std::sync::Arc;

use meridian_model::shapes::{
    AliasListEntry, CreateAliasRequest, CreateAliasResponse, DeleteAliasRequest,
    DeleteAliasResponse, ListAliasesRequest, ListAliasesResponse, UpdateAliasRequest,
    UpdateAliasResponse,
};
use meridian_model::{AliasName, Response, ServiceError};
use meridian_policy::action;
use meridian_state::records::command::AliasTarget;
use meridian_state::{AliasRecord, KeyRecord, Op};

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::Subject;
use crate::changes::plan::Plan;
use crate::kms::operations::managed_keys::aliases_without_key;
use crate::pages;

/// `CreateAlias`
pub(crate) fn create(
    access: &mut Access<'_>,
    request: &CreateAliasRequest,
) -> Result<Plan, ServiceError> {
    let name = parse_alias_name(&request.alias_name)?;
    access.allow_on_alias::<action::CreateAlias>(&name)?;
    let key = new_target::<action::CreateAlias>(access, &request.target_key_id)?;
    let target = AliasTarget { account: access.account(), name, target: key.key_id };
    Ok(Plan::new(Op::CreateAlias(target), |_, _| CreateAliasResponse {}))
}

/// `UpdateAlias`: needs permission on the alias, on its current target key and on the new one.
pub(crate) fn update(
    access: &mut Access<'_>,
    request: &UpdateAliasRequest,
) -> Result<Plan, ServiceError> {
    let name = parse_alias_name(&request.alias_name)?;
    access.allow_on_alias::<action::UpdateAlias>(&name)?;
    allow_current_target::<action::UpdateAlias>(access, &name)?;
    let key = new_target::<action::UpdateAlias>(access, &request.target_key_id)?;
    let target = AliasTarget { account: access.account(), name, target: key.key_id };
    Ok(Plan::new(Op::UpdateAlias(target), |_, _| UpdateAliasResponse {}))
}

/// Returns the key that an alias will refer to.
fn new_target<A: meridian_policy::Action>(
    access: &mut Access<'_>,
    identifier: &str,
) -> Result<Arc<KeyRecord>, ServiceError> {
    if identifier.starts_with("alias/") || identifier.contains(":alias/") {
        return Err(ServiceError::alias_of_alias());
    }
    access.key::<A>(identifier, IdentifierForms::Key).map(|(key, _)| key)
}

/// `DeleteAlias`
pub(crate) fn delete(
    access: &mut Access<'_>,
    request: &DeleteAliasRequest,
) -> Result<Plan, ServiceError> {
    let name = parse_alias_name(&request.alias_name)?;
    access.allow_on_alias::<action::DeleteAlias>(&name)?;
    allow_current_target::<action::DeleteAlias>(access, &name)?;
    Ok(Plan::new(
        Op::DeleteAlias { account: access.account(), name },
        |_, _| DeleteAliasResponse {},
    ))
}

fn allow_current_target<A: meridian_policy::Action>(
    access: &mut Access<'_>,
    name: &AliasName,
) -> Result<(), ServiceError> {
    let state = Arc::clone(&access.state);
    let target = state.alias(access.account(), name).and_then(|alias| state.key(alias.target));
    match target {
        Some(key) => access.allow::<A>(key).map(drop),
        None => Ok(()), // the state machine refuses a missing alias
    }
}

/// `ListAliases`
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListAliasesRequest,
) -> Result<Response, ServiceError> {
    let after: Option<AliasName> = pages::parse_marker(request.marker.as_deref())?;
    let limit = pages::page_size(request.limit, 50, 100);
    access.allow_in_account::<action::ListAliases>(Subject::Other)?;
    let find = |identifier: &String| access.own_key::<action::ListAliases>(identifier);
    let key = request.key_id.as_ref().map(find).transpose()?;
    let (state, account) = (&access.state, access.account());
    let is_next = |name: &AliasName| after.as_ref().is_none_or(|after| name > after);
    let mut aliases: Vec<(AliasName, Option<&Arc<AliasRecord>>)> = if let Some(key) = &key {
        state.aliases_of(key.key_id).map(with_key).collect()
    } else {
        let without_key = aliases_without_key(state, account).map(|name| (name, None));
        let with_key = state.aliases_in(account, after.as_ref()).take(limit + 1).map(with_key);
        with_key.chain(without_key).collect()
    };
    aliases.retain(|(name, _)| is_next(name));
    aliases.sort_by(|(one, _), (other, _)| one.cmp(other));
    let page = pages::page(aliases.into_iter(), limit, |(name, _)| name.to_string());
    let entry = |(name, alias): (AliasName, Option<&Arc<AliasRecord>>)| AliasListEntry {
        alias_name: name.to_string(),
        alias_arn: state.alias_arn(account, &name),
        target_key_id: alias.map(|alias| alias.target.to_string()),
        creation_date: alias.map(|alias| alias.created_at),
        last_updated_date: alias.map(|alias| alias.updated_at),
    };
    let truncated = page.next_marker.is_some();
    let aliases = page.items.into_iter().map(entry).collect();
    Ok(ListAliasesResponse { aliases, next_marker: page.next_marker, truncated }.into())
}

fn with_key(alias: &Arc<AliasRecord>) -> (AliasName, Option<&Arc<AliasRecord>>) {
    (alias.name.clone(), Some(alias))
}

/// Parses the alias name of a request. It must begin with `alias/`, contain only allowed characters
/// and not be reserved.
///
/// The error is `ValidationException`, as in AWS KMS, whose API reference lists
/// `InvalidAliasNameException` instead.
fn parse_alias_name(text: &str) -> Result<AliasName, ServiceError> {
    if text.strip_prefix("alias/").is_none_or(str::is_empty) {
        return Err(ServiceError::alias_without_prefix());
    }
    let name: AliasName = text.parse().map_err(|_| ServiceError::invalid_alias_characters(text))?;
    if name.is_reserved() {
        return Err(ServiceError::reserved_alias());
    }
    Ok(name)
}
