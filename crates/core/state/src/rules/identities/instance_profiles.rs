//! Instance profiles. A role cannot be deleted while an instance profile contains it.

use std::sync::Arc;

use meridian_model::{AccountId, EntityName, ErrorCode, ServiceError};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::INSTANCE_PROFILES_PER_ACCOUNT;
use crate::records::identities::InstanceProfileRecord;
use crate::records::identity_changes::NewInstanceProfile;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::rules::identities::entities::{
    check_tags, require_room, require_unprotected, require_unused_id, role,
};
use crate::rules::identities::refusals;
use crate::tables::identities::Kind;

const KIND: Kind = Kind::InstanceProfile;

pub(super) fn create(draft: &mut Draft<'_>, new: &NewInstanceProfile) -> Outcome {
    if draft.state.identities().is_taken(KIND, new.account, &new.name) {
        let message = format!("Instance Profile {} already exists.", new.name);
        return Err(ServiceError::new(ErrorCode::IamEntityAlreadyExists, message));
    }
    require_unused_id(draft, &new.id)?;
    let limit = INSTANCE_PROFILES_PER_ACCOUNT;
    require_room(draft, new.account, KIND, "InstanceProfilesPerAccount", limit)?;
    check_tags(&new.tags)?;
    let row = InstanceProfileRecord {
        account: new.account,
        name: new.name.clone(),
        path: new.path.clone(),
        id: new.id.clone(),
        created_at: draft.now,
        role: None,
        tags: new.tags.clone(),
    };
    draft.put_identity(IdentityRow::InstanceProfile(Arc::new(row)))
}

pub(super) fn delete(draft: &mut Draft<'_>, account: AccountId, name: &EntityName) -> Outcome {
    let row = find(draft, account, name)?;
    if row.role.is_some() {
        return Err(refusals::conflict(
            "Cannot delete entity, must remove roles from instance profile first.",
        ));
    }
    draft.delete_identity(IdentityRowId::InstanceProfile(row.id.clone()));
    Ok(CommandResult::Nothing)
}

pub(super) fn add_role(
    draft: &mut Draft<'_>,
    account: AccountId,
    name: &EntityName,
    role_name: &EntityName,
) -> Outcome {
    let former = find(draft, account, name)?;
    let role = role(draft, account, role_name)?;
    require_unprotected(role)?;
    if former.role.is_some() {
        return Err(refusals::quota("InstanceSessionsPerInstanceProfile", 1));
    }
    let row = InstanceProfileRecord {
        role: Some(role.id.clone()),
        ..InstanceProfileRecord::clone(former)
    };
    draft.put_identity(IdentityRow::InstanceProfile(Arc::new(row)))
}

pub(super) fn remove_role(
    draft: &mut Draft<'_>,
    account: AccountId,
    name: &EntityName,
    role_name: &EntityName,
) -> Outcome {
    let former = find(draft, account, name)?;
    let role = role(draft, account, role_name)?;
    if former.role.as_ref() != Some(&role.id) {
        let message = format!("Role {role_name} in Instance Profile {name} cannot be found.");
        return Err(ServiceError::new(ErrorCode::IamNoSuchEntity, message));
    }
    let row = InstanceProfileRecord { role: None, ..InstanceProfileRecord::clone(former) };
    draft.put_identity(IdentityRow::InstanceProfile(Arc::new(row)))
}

pub(super) fn find<'a>(
    draft: &Draft<'a>,
    account: AccountId,
    name: &EntityName,
) -> Result<&'a Arc<InstanceProfileRecord>, ServiceError> {
    let row = draft.state.identities().instance_profile(account, name);
    row.ok_or_else(|| refusals::no_such_instance_profile(name))
}
