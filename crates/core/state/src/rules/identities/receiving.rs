//! Applies the ownership rule to the reports and transfers of other Regions.
//!
//! The rows of a transfer are staged, and then take effect in one command together with their
//! record. An interrupted transfer therefore changes nothing.

use std::sync::Arc;

use meridian_crypto::SealedSecret;
use meridian_model::{AccessKeyId, Region};

use crate::draft::Draft;
use crate::records::identities::AccessKeyRecord;
use crate::records::identity_messages::{IdentityMessage, SecretReference};
use crate::records::identity_transfers::{PeerReport, Purpose, Report, StagedRow, Transfer};
use crate::records::ownership::Record;
use crate::records::revocations::Revocation;
use crate::records::rows::{Change, IdentityRow, IdentityRowId, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::records::timeline::{Descent, TimelinePage};
use crate::rules::identities::journal::{self, NewRows};
use crate::rules::identities::{home, legacy, lost, revocations, sending, set_aside, timeline};
use crate::rules::key_sets::{digests, resync};
use crate::tables::region_state::RegionState;

/// More Regions than any cluster has. It keeps a stored report within the size of a row.
const GROUPS_MAX: usize = 256;

/// Stores a report, and then fetches the sender's copy if it is newer, or replies if it is older.
pub(crate) fn report(draft: &mut Draft<'_>, from: &Region, report: &Report, purpose: &Purpose) {
    let state = draft.state;
    if !is_plausible(report) || state.identities().regions().is_none() {
        return;
    }
    let theirs = report.view.record();
    let incoming = match purpose {
        Purpose::Transfer(transfer) => {
            theirs.is_some_and(|record| accepts(state, from, record, transfer)).then_some(transfer)
        }
        Purpose::Inform | Purpose::Inquire | Purpose::Fetch => None,
    };
    store_report(draft, from, report, incoming);
    if incoming.is_some() {
        return;
    }
    // The legacy rules drop an announcement that overtakes its mandate, and a restore can lose one.
    if let Some(forced) = legacy::home::announced(state, from)
        && (forced.home == *state.region() || (forced.home == *from && state.was_restored(from)))
        && theirs.is_none()
        && report.view.generation() < forced.generation
    {
        draft.send_home(from, forced);
    }
    let is_behind =
        state.identity_record().is_some_and(|own| theirs.is_none_or(|its| own.replaces(its)));
    if theirs.is_some_and(|record| state.is_replaced_by(record) && state.trusts(from, record)) {
        sending::report(draft, from, Purpose::Fetch);
    } else if is_behind && *purpose == Purpose::Fetch {
        if !sending::is_copy_under_way(state, from, report.applied) {
            resync::begin_identities(draft, from);
        }
    } else if is_behind || matches!(purpose, Purpose::Inquire | Purpose::Fetch) {
        sending::report(draft, from, Purpose::Inform);
    }
}

fn is_plausible(report: &Report) -> bool {
    report.view.record().is_none_or(Record::is_plausible) && report.groups.len() <= GROUPS_MAX
}

fn accepts(state: &RegionState, from: &Region, offered: &Record, transfer: &Transfer) -> bool {
    let own = state.identity_record().map(|record| &record.rank);
    let fits = match transfer {
        Transfer::Since(base) => state.is_replaced_by(offered) && own == Some(base),
        Transfer::Whole => {
            let is_repair = own == Some(&offered.rank) && offered.owner().region == *from;
            state.is_replaced_by(offered) || is_repair
        }
    };
    fits && state.trusts(from, offered)
}

fn store_report(
    draft: &mut Draft<'_>,
    from: &Region,
    report: &Report,
    incoming: Option<&Transfer>,
) {
    drop_staged(draft, from);
    let state = draft.state;
    let row = PeerReport {
        region: from.clone(),
        report: report.clone(),
        incoming: incoming.cloned(),
        had_record_at_admission: (state.awaits(from) && report.view.record().is_some())
            || state.peer_report(from).is_some_and(|peer| peer.had_record_at_admission),
    };
    draft.put(Row::IdentityReport(Arc::new(row)));
}

/// Drops what a Region has reported, because one of the two has been restored or removed.
pub(crate) fn forget(draft: &mut Draft<'_>, region: &Region) {
    if draft.state.peer_report(region).is_some() {
        drop_staged(draft, region);
        draft.changes.push(Change::Delete(RowId::IdentityReport(region.clone())));
        draft.changes.push(Change::Delete(RowId::RefusedHistory(region.clone())));
    }
}

fn drop_staged(draft: &mut Draft<'_>, from: &Region) {
    let staged = draft.state.staged_rows(from);
    let ids = staged.map(|row| RowId::StagedIdentity(from.clone(), row.id.clone()));
    let pages = draft.state.staged_timeline(from);
    let page_ids = pages.map(|page| RowId::StagedTimelinePage(from.clone(), page.number));
    draft.changes.extend(ids.chain(page_ids).map(Change::Delete));
}

pub(super) fn is_transferring(state: &RegionState, from: &Region) -> bool {
    state.peer_report(from).is_some_and(|peer| peer.incoming.is_some())
}

fn uses_legacy_rules(state: &RegionState, from: &Region) -> bool {
    state.identity_record().is_none() && state.reported_record(from).is_none()
}

/// Set-aside rows belong to no copy, so a Region without a record takes them too.
const fn is_about_set_aside_rows(message: &IdentityMessage) -> bool {
    matches!(
        message,
        IdentityMessage::SetAside(_) | IdentityMessage::Secret(SecretReference::SetAside(_))
    )
}

/// Processes a message about identities that has no secret.
pub(crate) fn message(draft: &mut Draft<'_>, from: &Region, message: &IdentityMessage) {
    let state = draft.state;
    if uses_legacy_rules(state, from) && !is_about_set_aside_rows(message) {
        legacy::messages::receive(draft, from, message);
        if matches!(message, IdentityMessage::Retain { .. }) {
            lost::record_undone_access_keys(draft);
        }
        return;
    }
    match message {
        IdentityMessage::Ask => {
            if state.owns_identities() {
                resync::begin_identities(draft, from);
            }
        }
        IdentityMessage::Digest(expected) => {
            digests::compare_newer_identities(draft, from, *expected);
        }
        // No transfer has these. Each Region lists the Regions itself, and secrets come sealed.
        IdentityMessage::Retain { .. }
        | IdentityMessage::Put(
            IdentityRow::Regions(_) | IdentityRow::AccessKey(_) | IdentityRow::SessionKey(_),
        )
        | IdentityMessage::Delete(IdentityRowId::Regions)
        // The row was decided before the link could send its secret.
        | IdentityMessage::Secret(SecretReference::SetAside(_)) => {}
        IdentityMessage::SetAside(message) => set_aside::receive(draft, from, message),
        IdentityMessage::Put(row) => stage(draft, from, row.id(), Some(row.clone())),
        IdentityMessage::Delete(id) => stage(draft, from, id.clone(), None),
        IdentityMessage::AccessKeyStatus { id, status } => {
            if let Some(key) = state.identities().access_key(id.as_str()) {
                let changed = AccessKeyRecord { status: *status, ..AccessKeyRecord::clone(key) };
                let row = IdentityRow::AccessKey(Arc::new(changed));
                stage(draft, from, row.id(), Some(row));
            }
        }
        // The sender's copy was replaced before the link could send the secret.
        IdentityMessage::Secret(reference) => match state.identities().sealed_secret(reference) {
            Some(sealed) => secret(draft, from, reference, sealed),
            None => abandon(draft, from),
        },
    }
}

/// Drops a transfer, and fetches the sender's copy again if it is still needed. A rank must never
/// be stored without all of its rows.
fn abandon(draft: &mut Draft<'_>, from: &Region) {
    if let Some(peer) = draft.state.peer_report(from).filter(|peer| peer.incoming.is_some()) {
        report(draft, from, &peer.report, &Purpose::Inform);
    }
}

/// Processes a row whose secret was sealed for this Region.
pub(crate) fn secret(
    draft: &mut Draft<'_>,
    from: &Region,
    reference: &SecretReference,
    sealed: &SealedSecret,
) {
    if let SecretReference::SetAside(key) = reference {
        return set_aside::receive_key(draft, from, key, sealed);
    }
    if uses_legacy_rules(draft.state, from) {
        legacy::messages::receive_secret(draft, from, reference, sealed);
        return lost::record_undone_access_keys(draft);
    }
    let row = reference.row(sealed);
    stage(draft, from, row.id(), Some(row));
}

fn stage(draft: &mut Draft<'_>, from: &Region, id: IdentityRowId, row: Option<IdentityRow>) {
    if is_transferring(draft.state, from) {
        draft.put(Row::StagedIdentity(Arc::new(StagedRow { from: from.clone(), id, row })));
    }
}

pub(crate) fn timeline_page(draft: &mut Draft<'_>, from: &Region, page: &Arc<TimelinePage>) {
    if is_transferring(draft.state, from) && page.is_plausible() {
        draft.put(Row::StagedTimelinePage((from.clone(), Arc::clone(page))));
    }
}

/// Ends a transfer. Another one may have changed the copy here meanwhile, so it is checked again.
pub(crate) fn complete(draft: &mut Draft<'_>, from: &Region) {
    let state = draft.state;
    let Some(PeerReport { report: announced, incoming: Some(transfer), .. }) =
        state.peer_report(from)
    else {
        return;
    };
    let accepted = announced.view.record().filter(|record| accepts(state, from, record, transfer));
    let Some(record) = accepted else { return abandon(draft, from) };

    match transfer {
        Transfer::Since(_) => take_change(draft, from, record),
        Transfer::Whole => take_whole_copy(draft, from, record),
    }
    store_report(draft, from, announced, None);
}

fn take_change(draft: &mut Draft<'_>, from: &Region, record: &Record) {
    let rows = merge_revocations(draft, from, Vec::new());
    journal::append(draft, rows.keys().cloned(), &record.rank);
    timeline::append(draft, &record.rank);
    install(draft, record, rows);
}

/// A higher rank doesn't make another history the better one, so that takes a promotion.
fn take_whole_copy(draft: &mut Draft<'_>, from: &Region, record: &Record) {
    let state = draft.state;
    let descent = state.descent_of_staged_copy(from, record);
    let generation = state.generation(Role::IdentityHome);
    let deactivations = match &descent {
        Descent::ForkedAt(_) if !record.is_promoted_since(generation) => {
            return draft.put(Row::RefusedHistory((from.clone(), generation)));
        }
        Descent::ForkedAt(fork) => journal::deactivations_since(state, fork),
        Descent::AsRecorded | Descent::Unknown => Vec::new(),
    };
    let mut rows = merge_revocations(draft, from, deactivations);
    for row in state.identities().shared_rows() {
        rows.entry(row.id()).or_insert(None);
    }
    let rows = journal::replace_copy(draft, record, &descent, rows);
    timeline::replace(draft, from);
    install(draft, record, rows);
}

/// Revokes `also` and whatever the staged rows retire. Returns what remains of those rows.
fn merge_revocations(draft: &mut Draft<'_>, from: &Region, also: Vec<AccessKeyId>) -> NewRows {
    let state = draft.state;
    let sent = state.staged_rows(from).filter_map(|staged| staged.row.as_ref());
    let mut revoked = revocations::retired_names(state, sent);
    revoked.extend(also);
    let rows = staged_rows(state, from, &revocations::dated(revoked.clone(), draft.now));
    revocations::revoke(draft, revoked);
    rows
}

fn install(draft: &mut Draft<'_>, record: &Record, rows: NewRows) {
    for (id, row) in rows {
        draft.write_identity(id, row);
    }
    home::store(draft, record);
    draft.recall_former_owner(Role::IdentityHome, record);
}

/// Revocations merge in any order, so no copy undoes one.
fn staged_rows(state: &RegionState, from: &Region, new: &[Revocation]) -> NewRows {
    let revocations = state.revocation_table().with(new);
    let restricted = |staged: &StagedRow| revocations.restrict(staged.row.clone()?);
    state.staged_rows(from).map(|staged| (staged.id.clone(), restricted(staged))).collect()
}
