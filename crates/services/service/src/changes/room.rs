//! The quota for the total size of an account's resources.

use meridian_model::{AccountId, ErrorCode, ServiceError};
use meridian_state::quotas::ResourceQuota;
use meridian_state::{Command, IdentityChange, Op, RegionState, apply};

/// Refuses a new resource in an account that has reached the quota.
pub(crate) fn require_room(state: &RegionState, account: AccountId) -> Result<(), ServiceError> {
    if state.stored_bytes(account) < limit(state, account) {
        return Ok(());
    }
    let message = format!(
        "The account's resources take up about {} MiB in {}, and its quota StoredMebibytes is {}. \
         Ask an operator to raise the quota, or delete some resources. Keys count until their \
         waiting period is over.",
        state.stored_bytes(account).div_ceil(1 << 20),
        state.region(),
        limit(state, account) >> 20
    );
    Err(ServiceError::new(ErrorCode::LimitExceeded, message))
}

/// Refuses a command that would make such an account even larger.
pub(crate) fn require_room_for(
    state: &RegionState,
    account: AccountId,
    op: &Op,
) -> Result<(), ServiceError> {
    let Err(refusal) = require_room(state, account) else { return Ok(()) };
    if restores_material(state, op) {
        return Ok(());
    }
    let mut changed = state.clone();
    apply(&mut changed, &Command { at: state.clock(), op: op.clone() });
    let reserve = if answers_an_incident(op) { limit(state, account) / 8 } else { 0 };
    let allowed = state.stored_bytes(account).max(limit(state, account) + reserve);
    if changed.stored_bytes(account) <= allowed { Ok(()) } else { Err(refusal) }
}

fn limit(state: &RegionState, account: AccountId) -> usize {
    state.quota(account, ResourceQuota::STORED_MEBIBYTES).saturating_mul(1 << 20)
}

/// No quota may keep an owner from decrypting again after imported material has expired.
fn restores_material(state: &RegionState, op: &Op) -> bool {
    let Op::ImportMaterial(import) = op else { return false };
    state.version(import.key_id, import.material.id).is_some()
}

/// An administrator must be able to add a Deny for the user who has filled the account, or to
/// rotate a key.
fn answers_an_incident(op: &Op) -> bool {
    let Op::Identity(change) = op else {
        return matches!(
            op,
            Op::PutKeyPolicy { .. }
                | Op::PutUncheckedKeyPolicy { .. }
                | Op::RotateKey(_)
                | Op::ImportMaterial(_)
        );
    };
    matches!(
        **change,
        IdentityChange::PutInlinePolicy { .. }
            | IdentityChange::AttachPolicy { .. }
            | IdentityChange::AddUserToGroup(_)
            | IdentityChange::SetBoundary { .. }
            | IdentityChange::CreatePolicyVersion { .. }
            | IdentityChange::UpdateAssumeRolePolicy { .. }
    )
}
