//! Revocations of access keys and session keys, which hold in every Region, and the end of all
//! sessions in one.
//!
//! A Region passes each revocation that is new to it on to all others, so that one delivery is
//! enough. It sends all of them to a Region that begins to read them, and in a resynchronization.
//!
//! Always true: no message stores a key whose revocation is here.

use std::collections::{BTreeMap, BTreeSet};

use meridian_crypto::SessionKeyId;
use meridian_model::{AccessKeyId, ErrorCode, Region, ServiceError, Timestamp};

use crate::draft::{CommandResult, Draft};
use crate::quotas::REVOCATIONS;
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::revocations::{Revocation, name_of_session_key};
use crate::records::rows::{Change, IdentityRowId, Row, RowId};
use crate::rules::key_sets::resync::{self, Scope};
use crate::tables::region_state::RegionState;

/// Revocations in one message; each takes less than 150 bytes.
const PER_MESSAGE: usize = 400;

/// Checks that a deletion outside of the home would take effect everywhere.
pub(super) fn require_readers(state: &RegionState) -> Result<(), ServiceError> {
    let Some(region) = state.other_regions().find(|region| !state.reads_revocations(region)) else {
        return Ok(());
    };
    let message = format!(
        "Access keys are deleted in the home Region of identities only, until {region} runs this \
         version and was linked with this Region."
    );
    Err(ServiceError::new(ErrorCode::UnsupportedOperation, message))
}

/// Deletes an access key here, and in all other Regions.
pub(super) fn revoke(draft: &mut Draft<'_>, id: &AccessKeyId) {
    spread(draft, &[Revocation { at: draft.now, id: id.clone() }], None);
}

/// Makes sure that no promotion or restore brings these session keys back.
pub(crate) fn revoke_session_keys(draft: &mut Draft<'_>, ids: &[SessionKeyId]) {
    spread(draft, &of_session_keys(ids, draft.now), None);
}

pub(crate) fn of_session_keys(ids: &[SessionKeyId], at: Timestamp) -> Vec<Revocation> {
    ids.iter().map(|id| Revocation { at, id: name_of_session_key(*id) }).collect()
}

/// Deletes the session keys that are revoked, counting the `new` revocations too.
pub(crate) fn delete_session_keys(draft: &mut Draft<'_>, new: &[Revocation]) {
    let state = draft.state;
    for key in state.identities().session_keys() {
        let name = name_of_session_key(key.id);
        if state.is_revoked(&name) || new.iter().any(|revocation| revocation.id == name) {
            draft.changes.push(Change::Delete(RowId::Identity(IdentityRowId::SessionKey(key.id))));
        }
    }
}

/// Processes [`Message::Revoked`].
pub(crate) fn receive(draft: &mut Draft<'_>, from: &Region, revocations: &[Revocation]) {
    let state = draft.state;
    spread(draft, revocations, Some(from));
    if state.reads_revocations(from) {
        return;
    }
    draft.put(Row::RevocationReader(from.clone()));
    send_all(draft, from);
    // An admission under an earlier version may have left keys outside of their sets.
    if draft.has_admitted(from) && !state.awaits(from) && state.resync(from).is_none() {
        resync::begin(draft, from, Scope::Everything);
    }
}

/// Sends all revocations, in at least one message.
pub(crate) fn send_all(draft: &mut Draft<'_>, to: &Region) {
    let all: Vec<Revocation> = draft.state.revocations().cloned().collect();
    if all.is_empty() {
        draft.send(to, Message::Revoked(Vec::new()));
    }
    send(draft, to, &all);
}

fn send(draft: &mut Draft<'_>, to: &Region, revocations: &[Revocation]) {
    for part in revocations.chunks(PER_MESSAGE) {
        draft.send(to, Message::Revoked(part.to_vec()));
    }
}

fn spread(draft: &mut Draft<'_>, revocations: &[Revocation], from: Option<&Region>) {
    let state = draft.state;
    let new = keep(draft, revocations);
    for region in state.other_regions().filter(|region| Some(*region) != from) {
        send(draft, region, &new);
    }
    if state.format() >= OWNERSHIP_FORMAT {
        delete_session_keys(draft, &new);
    }
    for Revocation { id, .. } in revocations {
        if state.identities().access_key(id.as_str()).is_none() {
            continue;
        }
        let row = IdentityRowId::AccessKey(id.clone());
        if state.identities().is_home(state.region()) && state.identity_record().is_none() {
            draft.delete_identity(row); // Regions of earlier versions read only this message
        } else {
            draft.changes.push(Change::Delete(RowId::Identity(row)));
        }
    }
}

/// Stores revocations, and drops the oldest ones above the limit. Returns those that were added.
pub(crate) fn keep(draft: &mut Draft<'_>, revocations: &[Revocation]) -> Vec<Revocation> {
    let state = draft.state;
    // A time in the future would keep a row from being dropped, and displace later ones.
    let unknown: BTreeMap<&AccessKeyId, Timestamp> = revocations
        .iter()
        .filter(|it| !state.is_revoked(&it.id))
        .map(|it| (&it.id, it.at.min(draft.now)))
        .collect();
    let mut new: BTreeSet<Revocation> =
        unknown.into_iter().map(|(id, at)| Revocation { at, id: id.clone() }).collect();
    let excess = (state.revocations().len() + new.len()).saturating_sub(REVOCATIONS);
    let oldest: BTreeSet<Revocation> =
        state.revocations().take(excess).chain(new.iter().take(excess)).cloned().collect();
    for dropped in oldest.into_iter().take(excess) {
        if !new.remove(&dropped) {
            draft.changes.push(Change::Delete(RowId::Revocation(dropped.id)));
        }
    }
    draft.changes.extend(new.iter().cloned().map(Row::Revocation).map(Change::Put));
    new.into_iter().collect()
}

/// Refuses the session tokens that were issued until `until`.
pub(crate) fn end_sessions(draft: &mut Draft<'_>, until: Timestamp) -> CommandResult {
    if !draft.state.has_ended_session(until) {
        draft.put(Row::SessionsEnded(until));
    }
    CommandResult::Nothing
}
