//! Changes that a restore repeats in the state of a backup.
//!
//! They were authorized and approved when they were first made. Nothing is sent to other Regions,
//! because the restore that follows empties all outboxes.
//!
//! Changes to identities become [`revocations`], so they hold whichever copy turns out to be the
//! newest. For these, the time of the draft must not be earlier than the original change.

use meridian_model::{KeyId, KeyState, ServiceError, Timestamp};

use crate::draft::Draft;
use crate::records::recovery::Repetition;
use crate::records::revocations::{StatusMark, name_of_session_cutoff};
use crate::records::rows::Row;
use crate::rules::identities::revocations;
use crate::rules::recovery::WINDOW_DAYS;
use crate::rules::{deletion, grants, keys};
use crate::tables::region_state::RegionState;

/// Changes nothing if the state has the change already, or lacks its key or grant.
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
        Repetition::DeleteAccessKey(account, ref id) => {
            revocations::repeat(draft, account, [id.clone()]);
        }
        Repetition::DeactivateAccessKey(account, ref id) => {
            revocations::repeat_deactivation(draft, account, id);
        }
        Repetition::EndSessions => {
            revocations::repeat(draft, None, revocations::session_keys_until_now(draft));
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

/// Returns whether a change that was repeated at `at` has since been dropped from a full revocation
/// list. The change still applies in `state`, but another Region could undo it.
#[must_use]
pub fn is_forgotten(state: &RegionState, repetition: &Repetition, at: Timestamp) -> bool {
    match repetition {
        Repetition::DeleteAccessKey(_, id) => !state.is_revoked(id),
        Repetition::DeactivateAccessKey(_, id) => {
            !state.revocation_table().last_mark(id).is_some_and(StatusMark::deactivates)
        }
        Repetition::EndSessions => !state.is_revoked(&name_of_session_cutoff(at)),
        Repetition::DeleteKey(_)
        | Repetition::CancelDeletion(_)
        | Repetition::DisableKey(_)
        | Repetition::EndGrant(..)
        | Repetition::EndSessionsHere(_)
        | Repetition::RaiseQuorum(_)
        | Repetition::ProtectKey(_) => false,
    }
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
