//! AWS managed keys: at most one for each service in an account, created when it is first used.
//!
//! Other rules treat them like all keys: their key policies allow nobody to change them.

use std::sync::Arc;

use meridian_model::time::days;

use crate::draft::{CommandResult, Draft, Outcome};
use crate::records::command::{AliasTarget, CreateManagedKey};
use crate::records::keys::{AutomaticRotation, RotationRecord};
use crate::records::rows::Row;
use crate::rules::{aliases, keys};

/// Rotation period of all AWS managed keys (AWS KMS Developer Guide, "Rotate AWS KMS keys").
const ROTATION_PERIOD_DAYS: u32 = 365;

/// Creates the key with its alias, and enables automatic rotation. If the alias exists, another
/// request has created the key at the same time. The quotas do not apply.
pub(crate) fn create(draft: &mut Draft<'_>, create: &CreateManagedKey) -> Outcome {
    let CreateManagedKey { key, alias } = create;
    if let Some(existing) = draft.state.alias(key.account, alias) {
        return draft.key(existing.target).map(|key| CommandResult::Key(Arc::clone(key)));
    }
    let created = keys::insert(draft, key)?;
    let key_id = key.key_id;
    draft.put(Row::ManagedKey(key_id));
    aliases::insert(
        draft,
        AliasTarget { account: key.account, name: alias.clone(), target: key_id },
    );
    let next = draft.now.plus(days(ROTATION_PERIOD_DAYS));
    let automatic = Some(AutomaticRotation { period_days: ROTATION_PERIOD_DAYS, next });
    let rotation = RotationRecord { key_id, automatic, on_demand: 0, pending: None };
    draft.put(Row::Rotation(Arc::new(rotation)));
    Ok(created)
}
