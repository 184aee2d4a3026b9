//! Replication of identities from the home Region to the other Regions.
//!
//! Each message contains a complete row, which is stored without further checks. So an old message
//! of a restarted link does no harm if it arrives after a newer one. Secrets are not in messages:
//! the sender opens them and seals them again for each delivery attempt, as it does with key
//! material.
//!
//! Always true: once a Region knows the home of identities, it accepts only messages from there.

use std::sync::Arc;

use meridian_crypto::SealedSecret;
use meridian_model::Region;

use crate::draft::Draft;
use crate::records::identities::{AccessKeyRecord, PROVIDER_FORMAT};
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::resync::IdentityPart;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::rules::identities::legacy::lost;
use crate::rules::identities::revocations;
use crate::rules::key_sets::resync::Scope;
use crate::rules::key_sets::{digests, resync};
use crate::tables::region_state::RegionState;

/// Requests all identities from their home if this Region can store rows that were withheld from it
/// until now.
pub(crate) fn request_withheld(draft: &mut Draft<'_>, format: u8) {
    let had_all = draft.state.format() >= PROVIDER_FORMAT;
    let known = draft.state.identities().regions().cloned();
    if let Some(known) = known.filter(|known| known.home != *draft.state.region())
        && !had_all
        && format >= PROVIDER_FORMAT
    {
        draft.send_identity(&known.home, IdentityMessage::Ask);
    }
}

/// Ids in one [`IdentityMessage::Retain`]; each takes less than 200 bytes.
const RETAINED_IDS_MAX: usize = 200;

/// Number of rows that are sent at a time.
const ROWS_PER_PART: usize = 200;

/// Sends one part to a Region. Returns the remaining part.
pub(crate) fn send_part(
    draft: &mut Draft<'_>,
    to: &Region,
    part: IdentityPart,
) -> Option<IdentityPart> {
    if is_record_expected(draft.state, to) {
        return None;
    }
    if part == IdentityPart::FIRST && draft.state.format() >= OWNERSHIP_FORMAT {
        revocations::send_ahead_of_copy(draft, to);
    }
    match part {
        IdentityPart::Ids(after) => Some(send_ids(draft, to, after)),
        IdentityPart::Rows { place, after } => send_rows(draft, to, place, after.as_ref()),
    }
}

/// Returns whether a copy with a record may be about to replace the rows here, which are then not
/// sent. This is never the case before storage format 15.
///
/// Since format 16, a third Region's silence is no reason. A Region that has admitted a restored
/// home either has an older copy than the home's, or has been promoted and ignores these rows.
fn is_record_expected(state: &RegionState, to: &Region) -> bool {
    let awaits_third = state.other_regions().any(|region| region != to && state.awaits(region));
    state.reported_records().next().is_some()
        || (awaits_third && state.format() == OWNERSHIP_FORMAT)
}

fn send_ids(draft: &mut Draft<'_>, to: &Region, after: Option<IdentityRowId>) -> IdentityPart {
    let state = draft.state;
    // The newer tables are in messages of their own, which Regions of earlier versions do not get.
    let end = Some(IdentityRowId::LAST_BEFORE_PROVIDERS)
        .filter(|end| state.format() >= PROVIDER_FORMAT && after.as_ref() < Some(end));
    let is_remaining = |id: &IdentityRowId| {
        after.as_ref().is_none_or(|after| id > after) && end.as_ref().is_none_or(|end| id <= end)
    };
    let mut remaining = state.identities().shared_rows().map(|row| row.id()).filter(is_remaining);
    let ids: Vec<IdentityRowId> = remaining.by_ref().take(RETAINED_IDS_MAX).collect();
    let through = remaining.next().and_then(|_| ids.last().cloned()).or_else(|| end.clone());
    drop(remaining);
    draft.send_identity(to, IdentityMessage::Retain { after, through: through.clone(), ids });
    through.map_or(IdentityPart::Rows { place: 0, after: None }, |through| {
        IdentityPart::Ids(Some(through))
    })
}

fn send_rows(
    draft: &mut Draft<'_>,
    to: &Region,
    place: u8,
    after: Option<&IdentityRowId>,
) -> Option<IdentityPart> {
    let state = draft.state;
    let is_remaining = |row: &IdentityRow| {
        transfer_order(row) == place && after.is_none_or(|after| row.id() > *after)
    };
    let rows: Vec<IdentityRow> =
        state.identities().shared_rows().filter(is_remaining).take(ROWS_PER_PART).collect();
    for row in &rows {
        draft.send_identity(to, IdentityMessage::about(row));
    }
    match rows.last() {
        Some(last) if rows.len() == ROWS_PER_PART => {
            Some(IdentityPart::Rows { place, after: Some(last.id()) })
        }
        _ if place < LAST_PLACE => Some(IdentityPart::Rows { place: place + 1, after: None }),
        _ => None,
    }
}

/// Returns the position of a type of rows in a complete transfer. Policies and groups are sent
/// before the rows that refer to them, because a principal with missing policies is denied
/// everything.
const fn transfer_order(row: &IdentityRow) -> u8 {
    match row {
        // Only used once every node knows these tables, so all nodes send the same parts.
        IdentityRow::Regions(_)
        | IdentityRow::InstanceProfile(_)
        | IdentityRow::AccountAlias(_)
        | IdentityRow::Membership(_)
        | IdentityRow::ControlPolicy(_)
        | IdentityRow::UnitPolicy(_)
        | IdentityRow::OidcProvider(_) => 0,
        IdentityRow::PolicyVersion(_) => 1,
        IdentityRow::Policy(_) => 2,
        IdentityRow::Group(_) => 3,
        IdentityRow::Role(_) => 4,
        IdentityRow::User(_) => 5,
        IdentityRow::AccessKey(_) => 6,
        IdentityRow::SessionKey(_) => LAST_PLACE,
    }
}

const LAST_PLACE: u8 = 7;

/// Asks the known home whether a standby is its successor. That may have announced itself before
/// an earlier takeover was known here.
fn ask_about_standby(draft: &mut Draft<'_>, standby: &Region) {
    let state = draft.state;
    let home = state.identities().regions().map(|known| &known.home);
    if let Some(home) = home.filter(|home| *home != state.region() && state.had_mandate(standby)) {
        draft.send_identity(home, IdentityMessage::Ask);
    }
}

/// Processes a message about identities.
pub(crate) fn receive(draft: &mut Draft<'_>, from: &Region, message: &IdentityMessage) {
    if *message == IdentityMessage::Ask {
        if let Some(forced) =
            draft.state.forced_home().filter(|forced| forced.home != *draft.state.region())
        {
            return draft.send_home(from, forced);
        }
        let known = draft.state.identities().regions();
        // A Region that the home does not know yet receives everything when it is added.
        if known.is_some_and(|known| {
            known.home == *draft.state.region() && known.regions.contains(from)
        }) {
            resync::begin(draft, from, Scope::Identities);
        }
        return;
    }
    if !may_be_home(draft.state, from) {
        if matches!(message, IdentityMessage::Digest(_)) {
            ask_about_standby(draft, from);
        }
        return lost::refuse(draft, from, message);
    }
    match message {
        IdentityMessage::Retain { after, through, ids } => {
            retain(draft, after.as_ref(), through.as_ref(), ids);
        }
        // Never sent like this: each Region sets its list of Regions itself, and secrets are sent
        // sealed.
        IdentityMessage::Put(
            IdentityRow::Regions(_) | IdentityRow::AccessKey(_) | IdentityRow::SessionKey(_),
        )
        | IdentityMessage::Delete(IdentityRowId::Regions)
        // A secret that was deleted before it was sent, and a request, which was answered above.
        | IdentityMessage::Secret(_)
        | IdentityMessage::Ask
        // The legacy rules never see this.
        | IdentityMessage::SetAside(_) => {}
        IdentityMessage::Digest(expected) => {
            digests::compare_newer_identities(draft, from, *expected);
        }
        IdentityMessage::Put(row) => store(draft, row.clone()),
        IdentityMessage::Delete(id) => {
            draft.changes.push(Change::Delete(RowId::Identity(id.clone())));
        }
        IdentityMessage::AccessKeyStatus { id, status } => {
            if let Some(row) = draft.state.identities().access_key(id.as_str()) {
                let row = AccessKeyRecord { status: *status, ..AccessKeyRecord::clone(row) };
                store(draft, IdentityRow::AccessKey(Arc::new(row)));
            }
        }
    }
}

fn store(draft: &mut Draft<'_>, row: IdentityRow) {
    if let Some(row) = draft.state.restrict(row) {
        draft.put(Row::Identity(row));
    }
}

/// Stores a row with a secret that was sealed for this Region.
pub(crate) fn receive_secret(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &SecretReference,
    sealed: &SealedSecret,
) {
    let Some(row) = draft.state.restrict(reference.row(sealed)) else { return };
    if may_be_home(draft.state, from) {
        draft.put(Row::Identity(row));
    } else {
        lost::refuse(draft, from, &IdentityMessage::Secret(reference.clone()));
    }
}

/// Returns whether `from` may be the home of identities. If this Region is the home, it accepts no
/// messages from others.
fn may_be_home(state: &RegionState, from: &Region) -> bool {
    state.identities().regions().is_none_or(|known| known.home == *from)
}

fn retain(
    draft: &mut Draft<'_>,
    after: Option<&IdentityRowId>,
    through: Option<&IdentityRowId>,
    kept: &[IdentityRowId],
) {
    let is_in_range = |id: &IdentityRowId| {
        after.is_none_or(|after| id > after) && through.is_none_or(|end| id <= end)
    };
    let deleted = draft
        .state
        .identities()
        .shared_rows()
        .map(|row| row.id())
        .filter(|id| is_in_range(id) && kept.binary_search(id).is_err());
    draft.changes.extend(deleted.map(|id| Change::Delete(RowId::Identity(id))));
}
