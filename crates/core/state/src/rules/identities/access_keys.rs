//! Access keys: at most two per user and per root user.

use std::sync::Arc;

use meridian_model::{AccessKeyId, AccountId, EntityKind, ServiceError, UniqueId};

use crate::draft::{CommandResult, Draft, Outcome};
use crate::quotas::ACCESS_KEYS_PER_USER;
use crate::records::identities::{AccessKeyRecord, AccessKeyStatus};
use crate::records::identity_changes::NewAccessKey;
use crate::records::identity_messages::IdentityMessage;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::rows::{IdentityRow, IdentityRowId, Row};
use crate::rules::identities::{refusals, revocations};

pub(super) fn create(draft: &mut Draft<'_>, new: &NewAccessKey) -> Outcome {
    let identities = draft.state.identities();
    require_owner(draft, new.account, new.user.as_ref())?;
    if identities.access_keys_of(new.account, new.user.as_ref()).count() >= ACCESS_KEYS_PER_USER {
        return Err(refusals::quota("AccessKeysPerUser", ACCESS_KEYS_PER_USER));
    }
    if identities.access_key(new.id.as_str()).is_some() {
        return Err(ServiceError::internal()); // the random 80-bit ID exists already
    }
    put_new(draft, new)
}

/// Stores a new key. The caller has checked the quota.
pub(super) fn put_new(draft: &mut Draft<'_>, new: &NewAccessKey) -> Outcome {
    let row = AccessKeyRecord {
        id: new.id.clone(),
        account: new.account,
        user: new.user.clone(),
        status: AccessKeyStatus::Active,
        created_at: draft.now,
        sealed: new.sealed.clone(),
    };
    // The configured key of a first administrator may have been revoked before.
    let row = draft.state.restrict(IdentityRow::AccessKey(Arc::new(row)));
    row.map_or(Ok(CommandResult::Nothing), |row| draft.put_identity(row))
}

/// Changes the status of a key. The status is sent to other Regions without the secret, so that a
/// key can be deactivated even if its secret cannot be opened.
pub(super) fn update(
    draft: &mut Draft<'_>,
    account: AccountId,
    user: Option<&UniqueId>,
    id: &AccessKeyId,
    status: AccessKeyStatus,
) -> Outcome {
    let former = find(draft, account, user, id)?;
    if status == AccessKeyStatus::Active && draft.state.format() >= OWNERSHIP_FORMAT {
        revocations::lift_deactivations(draft, id);
    }
    // The row isn't sent yet, but other Regions may have the access key from an old release.
    if status == AccessKeyStatus::Inactive && draft.state.has_unranked_identities() {
        revocations::deactivate(draft, id);
    }
    let row = IdentityRow::AccessKey(Arc::new(AccessKeyRecord {
        status,
        ..AccessKeyRecord::clone(former)
    }));
    draft.put(Row::Identity(row.clone()));
    draft.send_to_other_regions(&IdentityMessage::AccessKeyStatus { id: id.clone(), status });
    Ok(CommandResult::Identity(row))
}

pub(super) fn delete(
    draft: &mut Draft<'_>,
    account: AccountId,
    user: Option<&UniqueId>,
    id: &AccessKeyId,
) -> Outcome {
    find(draft, account, user, id)?;
    if draft.state.has_safeguards() {
        revocations::revoke(draft, [id.clone()]);
    } else {
        draft.delete_identity(IdentityRowId::AccessKey(id.clone()));
    }
    Ok(CommandResult::Nothing)
}

fn find<'a>(
    draft: &Draft<'a>,
    account: AccountId,
    user: Option<&UniqueId>,
    id: &AccessKeyId,
) -> Result<&'a Arc<AccessKeyRecord>, ServiceError> {
    require_owner(draft, account, user)?;
    let row = draft.state.identities().access_key(id.as_str());
    let own = row.filter(|row| row.account == account && row.user.as_ref() == user);
    own.ok_or_else(|| refusals::no_such_access_key(id))
}

fn require_owner(
    draft: &Draft<'_>,
    account: AccountId,
    user: Option<&UniqueId>,
) -> Result<(), ServiceError> {
    let Some(id) = user else { return Ok(()) }; // every account has its root user
    let own = draft.state.identities().user_by_id(id.as_str()).filter(|row| row.account == account);
    own.map(drop).ok_or_else(|| refusals::no_such(EntityKind::User, id))
}
