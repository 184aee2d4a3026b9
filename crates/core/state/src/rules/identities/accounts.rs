//! Operators' changes to accounts.

use std::sync::Arc;

use meridian_model::{AccountId, EntityName, ErrorCode, PolicyTarget, ServiceError};
use meridian_policy::StoredPolicy;

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::accounts::{
    AccountChange, FULL_ACCESS, FULL_ACCESS_DOCUMENT, MembershipRecord,
};
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::rules::identities::{entities, home};
use crate::tables::region_state::RegionState;

/// The most service control policies of one account, unit or organization.
const POLICIES_MAX: usize = 10;

pub(super) fn apply(draft: &mut Draft<'_>, change: &AccountChange) -> Outcome {
    ensure_record(draft)?;
    match change {
        AccountChange::Create { user, policy, key } => {
            require_unused(draft.state, user.account)?;
            entities::create_administrator(draft, user, policy, key)
        }
        AccountChange::Join(membership) => join(draft, membership),
        AccountChange::Leave(account) => leave(draft, *account),
        AccountChange::AttachPolicy(policy) => {
            attach(draft, &PolicyTarget::Account(policy.account), &policy.name, &policy.document)
        }
        AccountChange::DetachPolicy(account, name) => {
            detach(draft, &PolicyTarget::Account(*account), name)
        }
        AccountChange::AttachUnitPolicy(policy) => {
            attach(draft, &PolicyTarget::Unit(policy.unit.clone()), &policy.name, &policy.document)
        }
        AccountChange::DetachUnitPolicy(unit, name) => {
            detach(draft, &PolicyTarget::Unit(unit.clone()), name)
        }
    }
}

/// With a record, identities travel only as a whole and only to Regions that enforce these rows.
/// Otherwise a Region could get an account's users without the policies that limit them. A converted
/// Region never sends identities in another way.
fn ensure_record(draft: &mut Draft<'_>) -> Result<(), ServiceError> {
    if draft.state.is_converted() || draft.state.identity_record().is_some() {
        return Ok(());
    }
    if draft.state.is_only_region() {
        home::publish_first(draft);
        return Ok(());
    }
    let message = "Accounts can be changed once every Region runs version 0.4.0 or newer and has \
                   been in contact with this one. Check `meridian status`.";
    Err(ServiceError::new(ErrorCode::ServiceUnavailable, message))
}

/// A mistyped ID must not make someone the administrator of an existing account.
fn require_unused(state: &RegionState, account: AccountId) -> Result<(), ServiceError> {
    let identities = state.identities();
    let is_unused = state.lacks_administrator(account)
        && identities.principal_count(account) == 0
        && identities.access_keys_of(account, None).next().is_none()
        && state.keys_of(account, None).next().is_none();
    if is_unused {
        return Ok(());
    }
    let message = format!("Account {account} is already in use. Choose another ID.");
    Err(ServiceError::new(ErrorCode::AlreadyExists, message))
}

/// With a second root, a condition on the organization's root would miss some of its accounts.
fn join(draft: &mut Draft<'_>, new: &MembershipRecord) -> Outcome {
    let mut members = draft.state.identities().fellow_members(new.account, &new.path);
    if let Some(member) = members.find(|member| member.root() != new.path.root()) {
        let (organization, root) = (member.organization(), member.root());
        return Err(ServiceError::validation(format!(
            "The other accounts in this organization have the root {root}. Use a path that \
             begins with {organization}/{root}."
        )));
    }
    draft.put_identity(IdentityRow::Membership(Arc::new(new.clone())))
}

fn leave(draft: &mut Draft<'_>, account: AccountId) -> Outcome {
    if draft.state.identities().organization_of(account).is_none() {
        let message = format!("Account {account} doesn't belong to an organization.");
        return Err(ServiceError::new(ErrorCode::NotFound, message));
    }
    draft.delete_identity(IdentityRowId::Membership(account));
    Ok(CommandResult::Nothing)
}

fn attach(
    draft: &mut Draft<'_>,
    target: &PolicyTarget,
    name: &EntityName,
    document: &StoredPolicy,
) -> Outcome {
    let attached = draft.state.identities().control_policies(target);
    let is_full_access = name.as_str() == FULL_ACCESS;
    if is_full_access && document.text() != FULL_ACCESS_DOCUMENT {
        let message = format!("{FULL_ACCESS} is built in. Give your policy another name.");
        return Err(ServiceError::validation(message));
    }
    if attached.iter().filter(|(other, _)| *other != name).count() >= POLICIES_MAX {
        let target = target.described();
        let message =
            format!("The {target} can have at most {POLICIES_MAX} service control policies.");
        return Err(ServiceError::new(ErrorCode::LimitExceeded, message));
    }
    if attached.is_empty() {
        if is_full_access {
            return Ok(CommandResult::Nothing);
        }
        // Without it, a first policy that only denies would leave nothing allowed.
        let built_in = FULL_ACCESS.parse().expect("a valid name");
        let row = IdentityRow::control_policy(target, built_in, FULL_ACCESS_DOCUMENT.into());
        draft.put_identity(row)?;
    }
    draft.put_identity(IdentityRow::control_policy(target, name.clone(), document.clone()))
}

fn detach(draft: &mut Draft<'_>, target: &PolicyTarget, name: &EntityName) -> Outcome {
    let attached = draft.state.identities().control_policies(target);
    let (named, remaining): (Vec<_>, Vec<_>) =
        attached.into_iter().map(|(other, _)| other).partition(|other| *other == name);
    let is_implied = remaining.is_empty() && name.as_str() == FULL_ACCESS;
    if named.is_empty() && !is_implied {
        let message = format!("The {} has no service control policy {name}.", target.described());
        return Err(ServiceError::new(ErrorCode::NotFound, message));
    }
    match remaining[..] {
        // A target without rows sets no limit, so this would lift an allow list.
        [] => {
            let message = format!(
                "{name} is the last service control policy of {}. Attach another one first; \
                 {FULL_ACCESS} allows everything.",
                target.described()
            );
            return Err(ServiceError::validation(message));
        }
        [last] if last.as_str() == FULL_ACCESS => {
            draft.delete_identity(IdentityRowId::control_policy(target, last.clone()));
        }
        _ => {}
    }
    draft.delete_identity(IdentityRowId::control_policy(target, name.clone()));
    Ok(CommandResult::Nothing)
}
