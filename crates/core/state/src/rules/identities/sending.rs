//! Sends reports, changes and whole copies of the identities to other Regions.
//!
//! One command puts a complete transfer into the outbox, so its rows belong to exactly one rank.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::Region;

use crate::draft::{CommandResult, Draft};
use crate::records::identities::ForcedHome;
use crate::records::identity_messages::IdentityMessage;
use crate::records::identity_transfers::{HomeView, Purpose, Report, Transfer};
use crate::records::messages::Message;
use crate::records::ownership::{Groups, OWNERSHIP_FORMAT, Record, Term};
use crate::records::rows::{Change, IdentityRow, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::{revocations, set_aside};
use crate::tables::region_state::RegionState;

/// The facts whose change a Region reports to all others at once.
#[derive(PartialEq, Eq)]
pub(crate) struct News {
    term: Option<Term>,
    legacy_home: Option<ForcedHome>,
    home: Region,
    regions: BTreeSet<Region>,
    groups: Groups,
    /// A late signature or mandate makes one of their copies acceptable, and they reply to the
    /// report by offering it again.
    refused: Vec<Region>,
}

impl News {
    pub(crate) fn of(state: &RegionState) -> Option<Self> {
        let known = state.identities().regions().filter(|_| state.format() >= OWNERSHIP_FORMAT)?;
        let is_refused = |region: &&Region| {
            state.newer_identities_in(region).is_some_and(|theirs| !state.trusts(region, theirs))
        };
        Some(Self {
            refused: state.other_regions().filter(is_refused).cloned().collect(),
            term: state.identity_record().map(|record| record.rank.term.clone()),
            legacy_home: state.forced_home().cloned(),
            home: known.home.clone(),
            regions: known.regions.clone(),
            groups: state.accepted_groups(),
        })
    }

    pub(crate) const fn depends_on(change: &Change) -> bool {
        matches!(
            change,
            Change::Put(
                Row::IdentityRecord(_)
                    | Row::ForcedHome(_)
                    | Row::Identity(IdentityRow::Regions(_))
                    | Row::PeerGroup(_)
                    | Row::Format(_)
                    | Row::RefusedHistory(_)
                    | Row::Mandates(_)
                    | Row::OwnPlan(_)
                    | Row::SignedPromotions(_)
            ) | Change::Delete(RowId::PeerGroup(_) | RowId::SignedPromotionsRequired)
        )
    }
}

/// Tells every other Region about the copy here.
pub(crate) fn inform_all(draft: &mut Draft<'_>) {
    draft.state.other_regions().for_each(|to| inform(draft, to));
}

/// Tells `to` about the copy here, and asks for its report if there is none.
pub(crate) fn inform(draft: &mut Draft<'_>, to: &Region) {
    let is_known = draft.state.identity_report(to).is_some();
    report(draft, to, if is_known { Purpose::Inform } else { Purpose::Inquire });
}

/// Asks every other Region for a new report.
pub(crate) fn inquire(draft: &mut Draft<'_>) -> CommandResult {
    draft.state.other_regions().for_each(|to| report(draft, to, Purpose::Inquire));
    CommandResult::Nothing
}

pub(super) fn report(draft: &mut Draft<'_>, to: &Region, purpose: Purpose) {
    if let Some(view) = draft.state.home_view().filter(|_| draft.state.format() >= OWNERSHIP_FORMAT)
    {
        send_view(draft, to, view, purpose);
    }
}

fn send_view(draft: &mut Draft<'_>, to: &Region, view: HomeView, purpose: Purpose) {
    let state = draft.state;
    let known_term = state.reported_record(to).map(|theirs| &theirs.rank.term);
    if view.record().is_some_and(|record| Some(&record.rank.term) > known_term) {
        draft.send_signed_promotions_of(to, Role::IdentityHome, view.generation());
    }
    let applied = draft.cursor(to).last_applied;
    let size = state.identities().size();
    draft.send(
        to,
        Report { view, groups: state.accepted_groups(), applied, size }.into_message(purpose),
    );
}

/// Announces to all Regions the rows that turn `former` into `changed`.
pub(super) fn begin_change(draft: &mut Draft<'_>, former: &Record, changed: &Record) {
    for to in draft.state.other_regions() {
        let purpose = Purpose::Transfer(Transfer::Since(former.rank.clone()));
        send_view(draft, to, HomeView::Record(changed.clone()), purpose);
    }
}

pub(super) fn end_change(draft: &mut Draft<'_>) {
    draft.state.other_regions().for_each(|to| draft.send(to, Message::IdentitiesComplete));
}

/// Sends the record with the timeline, all rows, and all that is set aside or decided.
pub(crate) fn send_copy(draft: &mut Draft<'_>, to: &Region) {
    revocations::send_lists(draft, to);
    report(draft, to, Purpose::Transfer(Transfer::Whole));
    // The receiver may not believe this Region's decisions until it has accepted the transfer.
    set_aside::send_all(draft, to);
    for page in draft.state.timeline() {
        draft.send(to, Message::TimelinePage(Arc::clone(page)));
    }
    for row in draft.state.identities().shared_rows() {
        draft.send_identity(to, IdentityMessage::about(&row));
    }
    draft.send(to, Message::IdentitiesComplete);
}

/// Returns whether a whole copy follows message number `applied` on the link to `to`.
pub(super) fn is_copy_under_way(state: &RegionState, to: &Region, applied: u64) -> bool {
    state.outbox_after(to, applied).any(|row| {
        let Message::IdentityReport(message) = &row.message else { return false };
        matches!(**message, (_, Purpose::Transfer(Transfer::Whole)))
    })
}

impl Draft<'_> {
    /// Sends a message to every other Region.
    pub(super) fn send_to_other_regions(&mut self, message: &IdentityMessage) {
        if self.state.keeps_identities_back() {
            return;
        }
        self.state.other_regions().for_each(|to| self.send_identity(to, message.clone()));
    }

    pub(crate) fn send_identity(&mut self, to: &Region, message: IdentityMessage) {
        self.send(to, Message::Identity(Box::new(message)));
    }
}
