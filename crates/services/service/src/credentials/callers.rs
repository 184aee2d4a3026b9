//! Callers of the service, created from the owners of access keys, and checks that their
//! credentials are still valid.

use meridian_identity::{Caller, CallerKind, CallerSource, Session};
use meridian_model::{AccountId, EntityName, ServiceError};
use meridian_state::RegionState;
use meridian_state::records::identities::{AccessKeyStatus, RoleRecord, UserRecord};

use crate::credentials::console;
use crate::credentials::sessions::SessionHolder;

/// Checks that the credentials of a caller are still valid in `state`. This state may be newer than
/// the one in which the signature was verified.
///
/// # Errors
/// Same as for a signature with an unknown access key. If the user was only renamed, the error is
/// one after which clients retry.
pub fn check_current(state: &RegionState, caller: &Caller) -> Result<(), ServiceError> {
    if has_lost_session(state, caller) {
        return Err(ServiceError::invalid_security_token());
    }
    if caller.is_configured() || matches!(caller.kind, CallerKind::Service { .. }) {
        return Ok(());
    }
    let identities = state.identities();
    let is_current = has_credentials(state, caller)
        && state.with_set_aside_rows(caller.account).iter().all(|it| has_credentials(it, caller));
    if matches!(caller.kind, CallerKind::WebIdentity(_)) {
        return is_current.then_some(()).ok_or_else(ServiceError::invalid_security_token);
    }
    let exists = match caller.entity_id() {
        Some(id) => identities.user_by_id(id).is_some() || identities.role_by_id(id).is_some(),
        None => true,
    };
    if is_current && exists && has_current_name(state, caller) {
        return Ok(());
    }
    if is_current && caller.user_id().is_some_and(|id| identities.user_by_id(id).is_some()) {
        return Err(ServiceError::caller_renamed());
    }
    Err(ServiceError::invalid_security_token())
}

/// A node that has missed the end of a session still accepts its token, and catches up only then.
fn has_lost_session(state: &RegionState, caller: &Caller) -> bool {
    let Some(session_key) = caller.session_key else { return false };
    let (session, console) = (caller.session.as_ref(), caller.console.as_ref());
    state.identities().session_key(session_key).is_none()
        || session.is_some_and(|session| state.has_ended_session(session.issued_at))
        || console.is_some_and(|session| console::has_ended(state, caller.account, session))
}

/// Returns whether the caller's access key or identity provider is still valid.
fn has_credentials(state: &RegionState, caller: &Caller) -> bool {
    if let CallerKind::WebIdentity(identity) = &caller.kind {
        return state.identities().oidc_provider(caller.account, &identity.provider_url).is_some();
    }
    match (&caller.session, &caller.service_call) {
        // A cluster for development opens sessions of the console without an access key.
        _ if caller.console.as_ref().is_some_and(|it| it.id == caller.access_key_id) => true,
        // Sessions have no stored access key. If a service calls for a principal, the access key is
        // that of the service.
        (None, None) => is_active(state, &caller.access_key_id, caller.account),
        _ => true,
    }
}

pub(super) fn is_active(state: &RegionState, access_key_id: &str, account: AccountId) -> bool {
    let row = state.identities().access_key(access_key_id);
    row.is_some_and(|row| row.status == AccessKeyStatus::Active && row.account == account)
}

/// Returns the user, role or root user `arn` on whose behalf `service` calls; `None` if it does not
/// exist.
pub(crate) fn represented_caller(
    state: &RegionState,
    service: &Caller,
    arn: &str,
) -> Option<Caller> {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let ["arn", _, "iam", "", account, resource] = parts[..] else { return None };
    let account: AccountId = account.parse().ok()?;
    let key = service.access_key_id.as_str();
    if resource == "root" {
        return Some(Caller::root(state.partition(), account, key))
            .filter(|caller| caller.arn == arn);
    }
    let name: EntityName = resource.rsplit('/').next()?.parse().ok()?;
    let identities = state.identities();
    let caller = if resource.starts_with("user/") {
        user_caller(state, identities.user(account, &name)?, key)
    } else {
        role_caller(state, identities.role(account, &name)?, service_session_name(service), key)
    };
    (caller.entity_arn() == arn).then_some(caller)
}

/// Returns the session name for a service that calls on behalf of a role.
fn service_session_name(service: &Caller) -> &str {
    service.arn.split('.').next().unwrap_or(&service.arn)
}

pub(super) fn user_caller(state: &RegionState, user: &UserRecord, access_key_id: &str) -> Caller {
    let caller = Caller::user(
        state.partition(),
        user.account,
        user.name.as_str(),
        user.id.as_str(),
        access_key_id,
    );
    Caller { arn: user.arn(state.partition()), ..caller }
}

fn role_caller(
    state: &RegionState,
    role: &RoleRecord,
    session_name: &str,
    access_key_id: &str,
) -> Caller {
    let partition = state.partition();
    let account = role.account;
    Caller {
        account,
        arn: format!("arn:{partition}:sts::{account}:assumed-role/{}/{session_name}", role.name),
        principal_id: format!("{}:{session_name}", role.id),
        access_key_id: access_key_id.to_owned(),
        kind: CallerKind::AssumedRole {
            role_arn: role.arn(partition),
            session_name: session_name.to_owned(),
        },
        source: CallerSource::Iam,
        session: None,
        service_call: None,
        console: None,
        session_key: None,
    }
}

/// Returns the caller for the holder of a session; `None` if the holder does not exist any more.
pub(super) fn session_caller(
    state: &RegionState,
    access_key_id: &str,
    account: AccountId,
    holder: SessionHolder,
    session: Session,
) -> Option<Caller> {
    let partition = state.partition();
    let identities = state.identities();
    let caller = match holder {
        SessionHolder::Root => Caller::root(partition, account, access_key_id),
        SessionHolder::User { id } => {
            user_caller(state, identities.user_by_id(id.as_str())?, access_key_id)
        }
        SessionHolder::Role { id, session_name } => {
            role_caller(state, identities.role_by_id(id.as_str())?, &session_name, access_key_id)
        }
        SessionHolder::Federated { name, issuer } => {
            let user_arn = match &issuer {
                Some(user) => identities.user_by_id(user.as_str())?.arn(partition),
                None => format!("arn:{partition}:iam::{account}:root"),
            };
            Caller {
                account,
                arn: format!("arn:{partition}:sts::{account}:federated-user/{name}"),
                principal_id: format!("{account}:{name}"),
                access_key_id: access_key_id.to_owned(),
                kind: CallerKind::FederatedUser {
                    user_arn,
                    user_id: issuer.map(|id| id.as_str().to_owned()),
                    name,
                },
                source: CallerSource::Iam,
                session: None,
                service_call: None,
                console: None,
                session_key: None,
            }
        }
    };
    Some(Caller { session: Some(session), ..caller })
}

/// Returns true if the user behind `caller` exists and still has the name that `caller` contains.
/// Policies match principals by name, so a former name must not be accepted.
pub(super) fn has_current_name(state: &RegionState, caller: &Caller) -> bool {
    let Some(id) = caller.user_id() else { return true };
    state.identities().user_by_id(id).is_some_and(|user| user.is_still_named(caller.entity_arn()))
}
