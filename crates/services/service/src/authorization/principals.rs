//! Principals in key policies, role trust policies and grants: checks that they exist, and pins
//! them to the user or role that was meant.
//!
//! Stored documents contain unique IDs. Responses contain ARNs as long as the principal exists: see
//! [`pinning`]. If an account has no users and roles here, its principals are unknown, so that
//! documents keep their ARNs.

use meridian_identity::CredentialStore;
use meridian_model::{EntityName, UniqueId};
use meridian_policy::{Party, Policy, PrincipalArn, pinning};
use meridian_state::RegionState;

/// Returns `document`, an accepted policy, as it is stored.
pub(crate) fn pin_principals(state: &RegionState, document: &str) -> String {
    pinning::replace_principals(document, |name| {
        let principal = PrincipalArn::parse(name)?;
        id_of(state, &principal).map(ToString::to_string)
    })
}

/// Returns the stored policy `document` as clients see it. A deleted principal appears as a unique
/// ID.
pub(crate) fn unpin_principals(state: &RegionState, document: &str) -> String {
    pinning::replace_principals(document, |name| arn_of(state, name))
}

/// Returns the first principal in `policy` that does not exist. Must be called after authorization,
/// because the result reveals which principals exist.
pub(crate) fn first_missing<'a>(
    state: &RegionState,
    configured: &dyn CredentialStore,
    policy: &'a Policy,
) -> Option<&'a str> {
    let is_missing = |arn: &&str| {
        PrincipalArn::parse(arn).is_some_and(|principal| is_missing(state, configured, &principal))
    };
    let is_unknown = |id: &&str| state.identities().by_unique_id(id).is_none();
    policy.named_arns().find(is_missing).or_else(|| policy.named_ids().find(is_unknown))
}

/// Returns `party` of a new grant as it is stored; `None` if it does not exist. Must be called
/// after authorization.
pub(crate) fn pin_party(
    state: &RegionState,
    configured: &dyn CredentialStore,
    party: Party,
) -> Option<Party> {
    let Party::Principal(principal) = &party else { return Some(party) };
    if is_missing(state, configured, principal) {
        return None;
    }
    Some(id_of(state, principal).cloned().map_or(party, Party::Entity))
}

/// Returns the party of a stored grant as clients see it.
pub(crate) fn unpin_party(state: &RegionState, party: &Party) -> String {
    let name = party.name();
    arn_of(state, name).unwrap_or_else(|| name.to_owned())
}

/// Returns the names that stored grants can have for the principal `name`. A grant contains the ARN
/// if it was created before the account had users or roles here.
pub(crate) fn names_in_grants(state: &RegionState, name: &str) -> Vec<String> {
    let principal = PrincipalArn::parse(name);
    let id = principal.and_then(|principal| id_of(state, &principal).map(ToString::to_string));
    std::iter::once(name.to_owned()).chain(id).collect()
}

/// Returns true if the user or role does not exist, and its account has users or roles here.
/// Nothing is known about other accounts (AWS KMS API Reference, `PutKeyPolicy`: the principals in
/// the key policy must exist). Service-linked roles do not count, because services can create them
/// without the owner of the account.
fn is_missing(
    state: &RegionState,
    configured: &dyn CredentialStore,
    principal: &PrincipalArn,
) -> bool {
    let identities = state.identities();
    let account = principal.account();
    let is_kept = identities.users(account, None).next().is_some()
        || identities.roles(account, None).any(|role| role.linked_service.is_none());
    let (kind, names) = kind_and_names(principal);
    let is_there = match kind {
        // On AWS, a service creates its role when it is first used. Those services do not run here.
        "role" if names.starts_with("aws-service-role/") => true,
        "user" | "role" => id_of(state, principal).is_some(),
        "assumed-role" => {
            let role = names.split('/').next().unwrap_or_default();
            let has_role = |name: EntityName| identities.role(account, &name).is_some();
            // Roles of AWS itself, such as `aws:ec2-infrastructure`, exist in every account, but
            // are not stored.
            role.starts_with("aws:") || role.parse().is_ok_and(has_role)
        }
        _ => true, // federated users are not stored
    };
    let is_elsewhere = configured.danger_accepts_unknown_names()
        || configured.has_configured_user(principal.as_str());
    is_kept && !is_there && !is_elsewhere
}

/// Returns the unique ID of a user or role; `None` if none has exactly this ARN.
fn id_of<'a>(state: &'a RegionState, principal: &PrincipalArn) -> Option<&'a UniqueId> {
    let identities = state.identities();
    let account = principal.account();
    let partition = state.partition();
    let (kind, names) = kind_and_names(principal);
    let name: EntityName = names.rsplit('/').next()?.parse().ok()?;
    let (id, arn) = match kind {
        "user" => identities.user(account, &name).map(|user| (&user.id, user.arn(partition))),
        "role" => identities.role(account, &name).map(|role| (&role.id, role.arn(partition))),
        _ => None,
    }?;
    (arn == principal.as_str()).then_some(id)
}

/// Returns the ARN of the user or role with this unique ID, if it exists.
fn arn_of(state: &RegionState, id: &str) -> Option<String> {
    let identities = state.identities();
    let partition = state.partition();
    let of_user = identities.user_by_id(id).map(|user| user.arn(partition));
    of_user.or_else(|| identities.role_by_id(id).map(|role| role.arn(partition)))
}

/// Returns `user` and `path/name` for `arn:aws:iam::111122223333:user/path/name`.
fn kind_and_names(principal: &PrincipalArn) -> (&str, &str) {
    let resource = principal.as_str().splitn(6, ':').nth(5).unwrap_or_default();
    resource.split_once('/').unwrap_or_default()
}
