//! Operations on key policies. Each key has one policy with the name `default`. It is stored
//! unchanged except for the users and roles in it: see [`principals`]. Responses have the form of
//! [`layout`].
//!
//! On AWS, keys that are shared with other accounts also have the policy `AWS_RAM`. Keys cannot be
//! shared in this way here, so no key has it.

use meridian_model::shapes::{
    GetKeyPolicyRequest, GetKeyPolicyResponse, ListKeyPoliciesRequest, ListKeyPoliciesResponse,
    PutKeyPolicyRequest, PutKeyPolicyResponse,
};
use meridian_model::{Response, ServiceError};
use meridian_policy::{Policy, PolicyKind, action, document, layout};
use meridian_state::{KeyRecord, Op, RegionState};

use crate::authorization::access::{Access, IdentifierForms};
use crate::authorization::conditions::request::DEFAULT_POLICY_NAME;
use crate::authorization::principals;
use crate::changes::plan::Plan;

/// The name of the policy that AWS Resource Access Manager maintains for shared keys.
const SHARING_POLICY_NAME: &str = "AWS_RAM";

/// `GetKeyPolicy`
pub(crate) fn read(
    access: &mut Access<'_>,
    request: &GetKeyPolicyRequest,
) -> Result<Response, ServiceError> {
    let (key, _) = access.key::<action::GetKeyPolicy>(&request.key_id, IdentifierForms::Key)?;
    check_name(request.policy_name.as_deref())?;
    let policy = policy_of(&access.state, &key);
    Ok(GetKeyPolicyResponse { policy, policy_name: DEFAULT_POLICY_NAME.to_owned() }.into())
}

/// `PutKeyPolicy`
pub(crate) fn put(
    access: &mut Access<'_>,
    request: &PutKeyPolicyRequest,
) -> Result<Plan, ServiceError> {
    let (key, _) = access.key::<action::PutKeyPolicy>(&request.key_id, IdentifierForms::Key)?;
    if request.policy_name.as_deref() == Some(SHARING_POLICY_NAME) {
        return Err(ServiceError::policy_of_resource_shares());
    }
    check_name(request.policy_name.as_deref())?;
    let sent = Policy::parse(&request.policy, PolicyKind::Key)?;
    check_principals(access, &sent)?;
    let policy = principals::pin_principals(&access.state, &request.policy);
    let is_unchecked = request.bypass_policy_lockout_safety_check == Some(true);
    if !is_unchecked {
        let is_as_sent = policy == request.policy;
        let stored = if is_as_sent { sent } else { Policy::parse_stored(&policy, PolicyKind::Key) };
        access.check_lockout_of(&key, &stored)?;
    }
    let key_id = key.key_id;
    let op = if is_unchecked && access.state.is_protected(key_id) {
        Op::PutUncheckedKeyPolicy { key_id, policy }
    } else {
        Op::PutKeyPolicy { key_id, policy }
    };
    Ok(Plan::new(op, |_, _| PutKeyPolicyResponse {}))
}

/// `ListKeyPolicies`
pub(crate) fn list(
    access: &mut Access<'_>,
    request: &ListKeyPoliciesRequest,
) -> Result<Response, ServiceError> {
    access.key::<action::ListKeyPolicies>(&request.key_id, IdentifierForms::Key)?;
    let policy_names = vec![DEFAULT_POLICY_NAME.to_owned()];
    Ok(ListKeyPoliciesResponse { policy_names, next_marker: None, truncated: false }.into())
}

/// Compiles the key policy of a request, if there is one.
///
/// # Errors
/// `MalformedPolicyDocumentException`, `LimitExceededException`.
pub(crate) fn parse(policy: Option<&str>) -> Result<Option<Policy>, ServiceError> {
    policy.map(|text| Policy::parse(text, PolicyKind::Key)).transpose()
}

/// Checks that the principals in `policy` exist. Call this only after the authorization, because an
/// error shows that a principal does not exist.
///
/// # Errors
/// `MalformedPolicyDocumentException`.
pub(crate) fn check_principals(access: &Access<'_>, policy: &Policy) -> Result<(), ServiceError> {
    principals::first_missing(&access.state, access.configured(), policy)
        .map_or(Ok(()), |_| Err(document::key_policy_principal_error()))
}

/// Returns the policy of a key for responses: the one that was set, or the default key policy.
pub(crate) fn policy_of(state: &RegionState, key: &KeyRecord) -> String {
    match state.policy(key.key_id) {
        Some(policy) => {
            layout::key_policy(&principals::unpin_principals(state, policy), state.partition())
        }
        None => document::default_policy(state.partition(), key.account),
    }
}

fn check_name(name: Option<&str>) -> Result<(), ServiceError> {
    match name {
        None | Some(DEFAULT_POLICY_NAME) => Ok(()),
        Some(_) => Err(ServiceError::policy_not_found()),
    }
}
