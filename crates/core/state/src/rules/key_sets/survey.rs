//! Switches key sets to records, and lets a Region hear from all others after a restore.
//!
//! Whenever a Region accepts a restored group, it sends all its sets to everyone. A Region that is
//! in [`Doubt`] waits for such a round from each of the others, sent under the groups that it
//! accepts itself. All former groups were cut off by then, so no newer copy is still on its way.

use std::sync::Arc;

use meridian_model::{Region, Timestamp};

use crate::draft::Draft;
use crate::records::command::Op;
use crate::records::key_sets::{Doubt, SetExchange, SetMessage, SetSurvey};
use crate::records::messages::{Delivered, Message};
use crate::records::ownership::{Groups, OWNERSHIP_FORMAT};
use crate::records::plans::Phase;
use crate::records::rows::{Change, Row, RowId};
use crate::rules::identities;
use crate::rules::key_sets::{legacy, resync};
use crate::rules::plans::mandates;

/// Switches before a message that shows that another Region has.
pub(crate) fn switch_for(draft: &mut Draft<'_>, op: &Op) {
    if matches!(op.delivery(), Some((_, Delivered::Plain(Message::KeySet(_))))) {
        switch(draft);
    }
}

/// Switches at the conversion. In an old log, that waits until every Region has reported.
pub(crate) fn switch_if_ready(draft: &mut Draft<'_>) {
    if !draft.state.has_set_records() && draft.state.may_write_records() {
        switch(draft);
    }
}

/// Epochs are valid terms, so only damaged keys are rewritten.
fn switch(draft: &mut Draft<'_>) {
    let state = draft.state;
    if state.has_set_records() || state.format() < OWNERSHIP_FORMAT {
        return;
    }
    let doubt = state.awaits_admission().then_some(Doubt::OldBackup);
    draft.put(Row::SetSurvey(Arc::new(SetSurvey { doubt, sent_after: None })));
    legacy::imports::repair(draft);
    // The round that follows finds those that still hold.
    state.stored_disputes().for_each(|dispute| draft.forget_dispute(dispute.key_id));
}

/// Stops changes to primaries until all Regions have been heard.
pub(crate) fn begin(draft: &mut Draft<'_>, reason: Doubt) {
    let Some(survey) = draft.state.set_survey() else { return };
    let doubt = match (&survey.doubt, reason) {
        (Some(known @ (Doubt::Restored | Doubt::OldBackup)), _) => known.clone(),
        (Some(Doubt::Standby(_) | Doubt::RemovedStandby(_)) | None, reason) => reason,
    };
    draft.put(Row::SetSurvey(Arc::new(SetSurvey { doubt: Some(doubt), ..survey.clone() })));
}

/// Waits for all Regions again if a newer copy was still due from one that has been restored too.
/// Its former group may have passed that copy on since their last reports.
pub(crate) fn resume(draft: &mut Draft<'_>, restored: &Region) {
    let state = draft.state;
    let notes = state.disputes().filter_map(|dispute| state.set_notes(dispute.key_id));
    let due = notes.filter_map(|notes| notes.open.newer.get(restored));
    let mut doubts = due.filter(|newer| newer.is_trusted).filter_map(|newer| newer.doubt.as_ref());
    if let Some(doubt) = doubts.find(|doubt| matches!(doubt, Doubt::Restored | Doubt::OldBackup)) {
        begin(draft, doubt.clone());
    }
}

/// Asks the remaining Regions for a round if `removed` may have taken over from this one.
pub(crate) fn remove_standby(draft: &mut Draft<'_>, removed: &Region) {
    let state = draft.state;
    let plan = state.active_plan().filter(|own| own.plan.terms.standby == *removed);
    if !state.has_set_records() || plan.is_none_or(|own| own.phase == Phase::Alone) {
        return;
    }
    begin(draft, Doubt::RemovedStandby(draft.now));
    for to in state.other_regions().filter(|region| *region != removed) {
        let asked_after = Some(draft.cursor(to).last_sent);
        put(draft, to, SetExchange { asked_after, received_under: None, ..state.set_exchange(to) });
        draft.send(to, Message::Resync { page: 0 });
    }
}

/// Ends the doubt once all Regions have been heard. Another round follows, because the primaries
/// have ignored their replicas' answers until now.
pub(crate) fn end_doubt(draft: &mut Draft<'_>) {
    let state = draft.state;
    if state.set_doubt().is_some()
        && !state.awaits_admission()
        && state.awaits_sets_from().is_empty()
    {
        draft.put(Row::SetSurvey(Arc::default()));
    }
}

/// Begins a round if one is due.
pub(crate) fn begin_round(draft: &mut Draft<'_>) {
    let state = draft.state;
    let Some(survey) = state.set_survey() else { return };
    let sent_after = Some(state.restored_groups());
    if sent_after != survey.sent_after {
        draft.put(Row::SetSurvey(Arc::new(SetSurvey { sent_after, ..survey.clone() })));
        for to in state.other_regions() {
            mandates::send_known(draft, to);
            if state.awaits(to) && draft.has_admitted(to) {
                // The end of this round can complete the admission of `to`.
                identities::sending::inform(draft, to);
            }
            resync::begin_keys(draft, to);
        }
    }
}

/// Ends a round to `to`. It has repeated any takeover whose messages were dropped.
pub(super) fn note_sent(draft: &mut Draft<'_>, to: &Region) {
    let state = draft.state;
    if state.has_set_records() {
        draft.send(to, SetMessage::AllSent(state.accepted_groups()).into());
        if state.has_taken_over_from(to) {
            note_takeover(draft, to);
        }
    }
}

pub(crate) fn note_takeover(draft: &mut Draft<'_>, owner: &Region) {
    if draft.state.has_set_records() {
        let takeover_ends_at = Some(draft.cursor(owner).last_sent);
        put(draft, owner, SetExchange { takeover_ends_at, ..draft.state.set_exchange(owner) });
    }
}

/// Notes that the messages after `last_before` were dropped. The next round replaces them.
pub(super) fn note_gap(draft: &mut Draft<'_>, from: &Region, last_before: Timestamp) {
    if draft.state.has_set_records() && draft.state.link_gap(from).is_none() {
        draft.put(Row::LinkGap((from.clone(), last_before)));
    }
}

pub(crate) fn close_gap(draft: &mut Draft<'_>, from: &Region) {
    if draft.state.link_gap(from).is_some() {
        draft.changes.push(Change::Delete(RowId::LinkGap(from.clone())));
    }
}

pub(super) fn note_received(draft: &mut Draft<'_>, from: &Region, groups: &Groups) {
    close_gap(draft, from);
    let asked_after = draft.state.set_exchange(from).asked_after;
    if asked_after.is_some_and(|sequence| !draft.state.has_report_after(from, sequence)) {
        return;
    }
    let mut groups = groups.clone();
    groups.retain(|region, _| draft.state.is_region(region));
    put(
        draft,
        from,
        SetExchange { received_under: Some(groups), ..draft.state.set_exchange(from) },
    );
}

fn put(draft: &mut Draft<'_>, region: &Region, exchange: SetExchange) {
    draft.put(Row::SetExchange(Arc::new((region.clone(), exchange))));
}

/// Drops the progress with a Region that was restored or removed.
pub(crate) fn forget(draft: &mut Draft<'_>, region: &Region) {
    if draft.state.has_set_records() {
        draft.changes.push(Change::Delete(RowId::SetExchange(region.clone())));
    }
}
