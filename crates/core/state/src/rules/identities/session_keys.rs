//! Keys that seal session tokens.
//!
//! A key seals tokens only after every Region has had enough time to receive it. It is kept until
//! all tokens that it has sealed have expired.

use std::sync::Arc;
use std::time::Duration;

use meridian_crypto::SessionKeyId;
use meridian_model::{ErrorCode, ServiceError};

use crate::draft::{Draft, Outcome};
use crate::records::identities::SessionKeyRecord;
use crate::records::identity_changes::NewSessionKey;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::name_of_session_key;
use crate::records::rows::{IdentityRow, IdentityRowId};
use crate::rules::identities::revocations;

/// Maximum duration of a session: 36 hours (AWS STS API Reference, GetSessionToken and
/// GetFederationToken).
pub const SESSION_SECONDS_MAX: u32 = 129_600;

/// Minimum age of the newest key before another one is added. Adding a key deletes the predecessor
/// of the newest one, and all tokens that it has sealed have expired by then.
pub const SESSION_KEY_AGE_MIN: Duration = Duration::from_hours(48);

/// Adds a key. Of the existing keys, only the newest is kept.
pub(super) fn add(draft: &mut Draft<'_>, new: &NewSessionKey) -> Outcome {
    let newest = draft.state.identities().session_keys().max_by_key(|key| (key.created_at, key.id));
    if newest.is_some_and(|newest| draft.now.since(newest.created_at) < SESSION_KEY_AGE_MIN) {
        let message = "A key for session tokens was added only recently.";
        return Err(ServiceError::new(ErrorCode::IamConcurrentModification, message));
    }
    let kept = newest.map(|newest| newest.id);
    replace_except(draft, new, kept)
}

/// Adds a key and removes all others.
pub(super) fn replace(draft: &mut Draft<'_>, new: &NewSessionKey) -> Outcome {
    replace_except(draft, new, None)
}

fn replace_except(
    draft: &mut Draft<'_>,
    new: &NewSessionKey,
    kept: Option<SessionKeyId>,
) -> Outcome {
    let former: Vec<SessionKeyId> =
        draft.state.identities().session_keys().map(|key| key.id).collect();
    if former.contains(&new.id) {
        return Err(ServiceError::internal()); // the random 128-bit ID exists already
    }
    let retired: Vec<SessionKeyId> = former.into_iter().filter(|id| Some(*id) != kept).collect();
    let mut created_at = draft.now;
    if draft.state.format() >= OWNERSHIP_FORMAT {
        revocations::revoke(draft, retired.iter().copied().map(name_of_session_key));
        // A clock that was set back must not produce keys that count as retired.
        created_at = created_at.max(draft.state.revocation_table().session_cutoff());
    }
    for id in retired {
        draft.delete_identity(IdentityRowId::SessionKey(id));
    }
    let row = SessionKeyRecord { id: new.id, created_at, sealed: new.sealed.clone() };
    draft.put_identity(IdentityRow::SessionKey(Arc::new(row)))
}
