//! The conversion of a Region's state to the rules of today.
//!
//! Every Raft log begins in storage format 4, and each format has rules of its own, because old
//! logs must replay to the same bytes. A leader commits nothing else before it has raised the
//! format to [`CONVERTED_FORMAT`], so the older rules never decide a new request.
//!
//! Always true: the conversion needs no other Region. Key sets get their records at once.
//! Identities get theirs when the Regions agree on the home.

use meridian_model::AccessKeyId;

use crate::draft::{CommandResult, Draft};
use crate::records::identities::AccessKeyStatus;
use crate::records::identity_messages::IdentityMessage;
use crate::records::links::OutboxRow;
use crate::records::messages::Message;
use crate::records::ownership::{CONVERTED_FORMAT, OWNERSHIP_FORMAT};
use crate::records::recovery::SAFEGUARD_FORMAT;
use crate::records::revocations::StatusMark;
use crate::records::rows::{IdentityRowId, Row};
use crate::rules::groups;
use crate::rules::identities::legacy::messages;
use crate::rules::identities::revocations;
use crate::tables::region_state::RegionState;

/// Makes the Region use the commands, rows and rules of `format`.
pub(crate) fn raise_format(draft: &mut Draft<'_>, format: u8) -> CommandResult {
    let state = draft.state;
    if format > state.format() {
        draft.put(Row::Format(format));
        if format < CONVERTED_FORMAT {
            messages::request_withheld(draft, format);
        }
    }
    if format >= OWNERSHIP_FORMAT {
        revocations::enforce_all(draft);
    }
    if format >= SAFEGUARD_FORMAT && !state.has_safeguards() {
        groups::name_this_group(draft);
        state.other_regions().for_each(|region| revocations::send_all(draft, region));
    }
    CommandResult::Nothing
}

/// Prepares identities that have no record for their first one. This runs once, right after the
/// format has been raised.
pub(crate) fn convert_identities(draft: &mut Draft<'_>) {
    let state = draft.state;
    let is_new_region = state.identities().regions().is_none();
    if is_new_region || state.identity_record().is_some() {
        return;
    }
    draft.put(Row::UnrankedIdentities(()));

    // A receiver ignores these messages once it has a record, for example after a promotion. No
    // copy undoes a revocation.
    revocations::revoke(draft, queued_revocations(state));
}

/// Saves what identities without a record need from the links, before a restore resets those.
pub(crate) fn prepare_restore(draft: &mut Draft<'_>) {
    let state = draft.state;
    if state.identity_record().is_some() || !state.identities().is_home(state.region()) {
        return;
    }
    // The rows travel only once all Regions agree on the home, and revocations must not wait.
    revocations::add_to_backup(draft, None, queued_revocations(state));

    // After a restore, a link's numbers jump ahead although the data is no newer. So the row from an
    // earlier restore stays until that Region has admitted this one.
    for region in state.other_regions().filter(|region| !state.awaits(region)) {
        draft.put(Row::SentBeforeRestore(state.unacknowledged(region)));
    }
}

fn queued_revocations(state: &RegionState) -> Vec<AccessKeyId> {
    let queued = state.other_regions().flat_map(|region| state.outbox_for(region));
    queued.filter_map(|row| revocation_in(state, row)).collect()
}

/// Returns the name of the revocation that has the effect of a message of the old rules.
fn revocation_in(state: &RegionState, row: &OutboxRow) -> Option<AccessKeyId> {
    let Message::Identity(message) = &row.message else { return None };
    match &**message {
        IdentityMessage::Delete(IdentityRowId::AccessKey(id)) => Some(id.clone()),
        IdentityMessage::AccessKeyStatus { id, status: status @ AccessKeyStatus::Inactive } => {
            // A later message may have activated the access key again.
            let key = state.identities().access_key(id.as_str())?;
            let mark = StatusMark { at: row.committed_at, status: *status };
            (key.status == *status).then(|| mark.name(id))
        }
        IdentityMessage::Ask
        | IdentityMessage::Retain { .. }
        | IdentityMessage::Put(_)
        | IdentityMessage::Delete(_)
        | IdentityMessage::AccessKeyStatus { .. }
        | IdentityMessage::Secret(_)
        | IdentityMessage::SetAside(_)
        | IdentityMessage::Digest(_) => None,
    }
}
