//! Conversion of request parameters into the names of identities, and into the ARNs for decisions.

use meridian_aws_protocol::query::iam;
use meridian_identity::CallerKind;
use meridian_model::{
    AccountId, EntityKind, EntityName, EntityPath, ErrorCode, PolicyArn, ServiceError,
};
use meridian_state::RegionState;
use meridian_state::records::identities::Tags;
use meridian_state::records::identity_changes::Entity;
use meridian_state::rules::identities::refusals;

use crate::iam::authority::Authority;

/// Parses a name. The names in requests are valid, because the request was checked before.
pub(super) fn name(text: &str) -> Result<EntityName, ServiceError> {
    text.parse().map_err(|_| validation(format!("The name {text} is not valid.")))
}

/// Parses a path; `/` if the request has none.
pub(super) fn path(text: Option<&str>) -> Result<EntityPath, ServiceError> {
    let Some(text) = text else { return Ok(EntityPath::default()) };
    text.parse().map_err(|_| validation(format!("The path {text} is not valid.")))
}

/// Parses the ARN of a managed policy. It must be in the partition of the Region.
pub(super) fn policy_arn(state: &RegionState, text: &str) -> Result<PolicyArn, ServiceError> {
    let here = format!("arn:{}:", state.partition());
    let arn = text.parse().ok().filter(|_| text.starts_with(&here));
    arn.ok_or_else(|| invalid_arn(text))
}

/// Returns the error for a text that is no ARN, or the ARN of another kind of resource.
pub(super) fn invalid_arn(text: &str) -> ServiceError {
    let message = format!("ARN {text} is not valid.");
    if text.starts_with("arn:") { refusals::invalid_input(&message) } else { validation(message) }
}

/// Returns the user, group or role that a request names, in the account of the caller.
pub(super) fn entity(
    authority: &Authority<'_>,
    entity: &iam::Entity,
) -> Result<Entity, ServiceError> {
    Ok(Entity { account: authority.account(), kind: entity.kind, name: name(&entity.name)? })
}

/// Returns the user that a request names, or the caller if it names none. `None` means the root
/// user.
pub(super) fn user_or_caller(
    authority: &Authority<'_>,
    named: Option<&str>,
) -> Result<Option<EntityName>, ServiceError> {
    match (named, &authority.caller.kind) {
        (Some(named), _) => name(named).map(Some),
        (None, CallerKind::IamUser { user_name }) => name(user_name).map(Some),
        (None, CallerKind::Root) => Ok(None),
        (
            None,
            CallerKind::AssumedRole { .. }
            | CallerKind::FederatedUser { .. }
            | CallerKind::Service { .. }
            | CallerKind::WebIdentity(_),
        ) => Err(validation(
            "Must specify userName when calling with non-User credentials".to_owned(),
        )),
    }
}

/// Returns the ARN of a user, group or role. If the entity does not exist, the ARN has no path.
pub(super) fn entity_arn(state: &RegionState, entity: &Entity) -> String {
    let Entity { account, kind, name } = entity;
    let path = path_of(state, entity).cloned().unwrap_or_default();
    kind.arn(state.partition(), *account, &path, name)
}

/// Returns the path of a user, group or role, if the entity exists.
pub(super) fn path_of<'a>(
    state: &'a RegionState,
    Entity { account, kind, name }: &Entity,
) -> Option<&'a EntityPath> {
    match kind {
        EntityKind::User => state.identities().user(*account, name).map(|row| &row.path),
        EntityKind::Group => state.identities().group(*account, name).map(|row| &row.path),
        EntityKind::Role => state.identities().role(*account, name).map(|row| &row.path),
    }
}

/// The tags of a user or role.
pub(super) fn entity_tags<'a>(
    state: &'a RegionState,
    Entity { account, kind, name }: &Entity,
) -> Option<&'a Tags> {
    match kind {
        EntityKind::User => state.identities().user(*account, name).map(|row| &row.tags),
        EntityKind::Role => state.identities().role(*account, name).map(|row| &row.tags),
        EntityKind::Group => None,
    }
}

/// The permissions boundary of a user or role.
pub(super) fn boundary<'a>(
    state: &'a RegionState,
    Entity { account, kind, name }: &Entity,
) -> Option<&'a PolicyArn> {
    match kind {
        EntityKind::User => state.identities().user(*account, name)?.boundary.as_ref(),
        EntityKind::Role => state.identities().role(*account, name)?.boundary.as_ref(),
        EntityKind::Group => None,
    }
}

/// The ARN of the root user.
pub(super) fn root_arn(state: &RegionState, account: AccountId) -> String {
    format!("arn:{}:iam::{account}:root", state.partition())
}

/// Returns the resource ARN that a list of users, groups, roles or policies is authorized for.
pub(super) fn list_arn(
    state: &RegionState,
    account: AccountId,
    kind: &str,
    prefix: Option<&str>,
) -> String {
    format!("arn:{}:iam::{account}:{kind}{}", state.partition(), prefix.unwrap_or("/"))
}

pub(super) fn validation(message: String) -> ServiceError {
    ServiceError::new(ErrorCode::Validation, message)
}
