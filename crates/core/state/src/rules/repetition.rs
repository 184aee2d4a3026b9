//! Changes that a restore repeats in the state of a backup.
//!
//! They were authorized and approved when they were first made. Nothing is sent to other Regions,
//! because the restore that follows empties all outboxes.

use std::sync::Arc;

use meridian_model::{AccessKeyId, KeyId, KeyState, ServiceError};

use crate::draft::Draft;
use crate::records::identities::{AccessKeyRecord, AccessKeyStatus};
use crate::records::recovery::Repetition;
use crate::records::revocations::Revocation;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::rules::identities::{journal, revocations};
use crate::rules::recovery::WINDOW_DAYS;
use crate::rules::{deletion, grants, keys};

/// Changes nothing if the state has the change already, or lacks its object.
pub(crate) fn repeat(draft: &mut Draft<'_>, repetition: &Repetition) -> Result<(), ServiceError> {
    let state = draft.state;
    let is_pending = |key_id: KeyId| state.key(key_id).map(|key| key.deletion.is_some());
    match *repetition {
        Repetition::DeleteKey(key_id) => {
            if is_pending(key_id) == Some(false) {
                deletion::schedule(draft, key_id, WINDOW_DAYS)?;
            }
        }
        Repetition::CancelDeletion(key_id) => {
            if is_pending(key_id) == Some(true) {
                deletion::cancel(draft, key_id)?;
            }
        }
        Repetition::DisableKey(key_id) => {
            if state.key(key_id).is_some_and(|key| is_or_becomes_enabled(key.state)) {
                keys::disable(draft, key_id)?;
            }
        }
        Repetition::EndGrant(key_id, grant_id) => {
            if state.grants().get(key_id, grant_id).is_some() {
                grants::end(draft, key_id, grant_id)?;
            }
        }
        Repetition::DeleteAccessKey(ref id) => {
            // Another Region may have the access key, even if the backup lacks it.
            revocations::keep(draft, &[Revocation { at: draft.now, id: id.clone() }]);
            if state.identities().access_key(id.as_str()).is_some() {
                delete_identity(draft, IdentityRowId::AccessKey(id.clone()));
            }
        }
        Repetition::DeactivateAccessKey(ref id) => {
            deactivate(draft, id);
            // Another Region may have a copy that is newer than the backup, but lacks this.
            journal::append(draft, [IdentityRowId::AccessKey(id.clone())], None);
        }
        Repetition::EndSessions => {
            let ids: Vec<_> = state.identities().session_keys().map(|key| key.id).collect();
            let retired = revocations::of_session_keys(&ids, draft.now);
            revocations::keep(draft, &retired);
            revocations::delete_session_keys(draft, &retired);
        }
        Repetition::EndSessionsHere(until) => {
            revocations::end_sessions(draft, until);
        }
        Repetition::RaiseQuorum(size) => {
            if size > state.quorum() {
                draft.put(Row::Quorum(size));
            }
        }
        Repetition::ProtectKey(key_id) => {
            if state.key(key_id).is_some() && !state.is_protected(key_id) {
                draft.put(Row::ProtectedKey(key_id));
            }
        }
    }
    Ok(())
}

const fn is_or_becomes_enabled(state: KeyState) -> bool {
    match state {
        KeyState::Enabled | KeyState::Creating | KeyState::Updating | KeyState::Unavailable => true,
        KeyState::Disabled
        | KeyState::PendingImport
        | KeyState::PendingDeletion
        | KeyState::PendingReplicaDeletion => false,
    }
}

fn deactivate(draft: &mut Draft<'_>, id: &AccessKeyId) {
    let found = draft.state.identities().access_key(id.as_str());
    if let Some(row) = found.filter(|row| row.status == AccessKeyStatus::Active) {
        let row =
            AccessKeyRecord { status: AccessKeyStatus::Inactive, ..AccessKeyRecord::clone(row) };
        draft.put(Row::Identity(IdentityRow::AccessKey(Arc::new(row))));
    }
}

fn delete_identity(draft: &mut Draft<'_>, id: IdentityRowId) {
    draft.changes.push(Change::Delete(RowId::Identity(id)));
}
