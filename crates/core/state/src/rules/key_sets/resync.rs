//! Resynchronization: sends a Region everything that it needs from the state, instead of from the
//! outbox.
//!
//! Messages that a Region has not applied for a very long time are dropped ([`trim`]). The next
//! message of that link is [`Message::Resync`], the only one that the receiver accepts after a gap.
//! It is followed by everything that the state contains for the receiver: identities, if their home
//! is here, revocations, and each key. These messages are sent in pages, each after most of the
//! previous one has been acknowledged. The progress is stored in a row, so that a new leader can
//! continue. The receiver starts a resynchronization in the other direction as well, because
//! messages that it waits for may have been dropped.
//!
//! Always true: a repeated message has no further effect.

use std::sync::Arc;

use meridian_model::Region;

use crate::draft::{CommandResult, Draft};
use crate::records::identity_messages::IdentityMessage;
use crate::records::links::{DroppedMessages, LinkHealth, OutboxRow};
use crate::records::messages::Message;
use crate::records::ownership::OWNERSHIP_FORMAT;
use crate::records::plans::PLAN_FORMAT;
use crate::records::recovery::RECOVERY_FORMAT;
use crate::records::resync::{IdentityPart, RemainingKeys, ResyncProgress};
use crate::records::rows::{Change, Row, RowId};
use crate::records::signed_promotions::Role;
use crate::rules::identities::legacy::{home, messages};
use crate::rules::identities::{revocations, sending};
use crate::rules::key_sets::sending::send_key;
use crate::rules::key_sets::survey;
use crate::rules::plans::mandates;
use crate::tables::region_state::RegionState;

/// Part of the state to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Identities,
    Everything,
}

/// Approximate number of messages per page; one key needs several. Each is far below 64 KiB.
const PAGE_MESSAGES: u64 = 500;

/// Maximum number of keys to read for one page.
const PAGE_KEYS: usize = 5_000;

/// The next page is sent once fewer messages than this are waiting.
const REFILL_BELOW: usize = 250;

/// Drops all messages for `to` if one with a number up to `through` is waiting, and starts a
/// resynchronization.
pub(crate) fn trim(draft: &mut Draft<'_>, to: &Region, through: u64) -> CommandResult {
    let waits = draft.state.outbox_for(to).next().is_some_and(|row| row.sequence <= through);
    if !waits || to == draft.state.region() {
        return CommandResult::Nothing; // already done; events of this Region are never dropped
    }
    if holds_last_identities(draft.state, to) {
        return CommandResult::Nothing;
    }
    reset_link(draft, to, None);
    let progress = announce(draft, to, Scope::Everything);
    if draft.state.format() >= OWNERSHIP_FORMAT {
        // The first page has all identities, and an account can cause a trim every minute of an
        // outage. So that page waits for the receiver's first acknowledgement.
        draft.put(Row::Resync(Arc::new(progress)));
    } else {
        start(draft, progress);
    }
    CommandResult::Nothing
}

/// Returns whether the outbox has changes of identities from before their home was handed to `to`.
/// No resynchronization would send them again.
fn holds_last_identities(state: &RegionState, to: &Region) -> bool {
    let is_change = |row: &Arc<OutboxRow>| {
        let Message::Identity(message) = &row.message else { return false };
        **message != IdentityMessage::Ask
    };
    let is_handed_over = state.identities().is_home(to)
        && state
            .outbox_for(to)
            .any(|row| matches!(&row.message, Message::HomeMoved(it) if it.home == *to));
    state.format() >= PLAN_FORMAT && is_handed_over && state.outbox_for(to).any(is_change)
}

/// Drops all messages for `to`, but keeps what the next handshake needs to detect a rollback.
pub(crate) fn drop_outbox(draft: &mut Draft<'_>, to: &Region) {
    let state = draft.state;
    if state.format() >= OWNERSHIP_FORMAT && !state.awaits_position_of(to) {
        let oldest = state.outbox_for(to).next().map(|row| row.sequence);
        let first = oldest.unwrap_or(draft.cursor(to).last_sent + 1);
        let commit_times = state.sendable_after(to, 0).map(|row| row.committed_at).collect();
        let dropped = DroppedMessages { to: to.clone(), first, commit_times };
        draft.put(Row::DroppedMessages(Arc::new(dropped)));
    }
    delete_messages(draft, to);
}

/// Drops all messages for `to` without a trace, because their numbers won't be used again.
pub(crate) fn forget_outbox(draft: &mut Draft<'_>, to: &Region) {
    delete_messages(draft, to);
    forget_dropped(draft, to);
}

pub(super) fn forget_dropped(draft: &mut Draft<'_>, to: &Region) {
    if draft.state.awaits_position_of(to) {
        draft.changes.push(Change::Delete(RowId::DroppedMessages(to.clone())));
    }
}

fn delete_messages(draft: &mut Draft<'_>, to: &Region) {
    let rows = draft.state.outbox_for(to).map(|row| RowId::Outbox(to.clone(), row.sequence));
    draft.changes.extend(rows.map(Change::Delete));
}

/// Drops all messages for `to`, and starts a resynchronization, with `first` before the state.
pub(crate) fn restart(draft: &mut Draft<'_>, to: &Region, first: Option<Message>) {
    reset_link(draft, to, first);
    begin(draft, to, Scope::Everything);
}

/// Replaces all messages for `to` with those that precede a resynchronization.
fn reset_link(draft: &mut Draft<'_>, to: &Region, first: Option<Message>) {
    drop_outbox(draft, to);
    draft.send(to, Message::Resync { page: 0 });
    if let Some(first) = first {
        draft.send(to, first);
    }
    mandates::send_known(draft, to);
    // The state does not contain these facts: the members that a former primary knew, and that the
    // home of identities was moved.
    let state = draft.state;
    let kept = state.outbox_for(to).map(|row| &row.message).filter(|message| {
        let signs_home =
            matches!(message, Message::SignedPromotion(it) if it.role == Role::IdentityHome);
        matches!(message, Message::MemberUnknown { .. } | Message::HomeMoved(_))
            || (signs_home && state.format() >= PLAN_FORMAT)
    });
    let mut sent: Vec<&Message> = Vec::new();
    for message in kept {
        if !sent.contains(&message) {
            draft.send(to, message.clone());
            sent.push(message);
        }
    }
    let health = draft.state.link_health(to);
    let trims = health.trims + 1;
    draft.put(Row::LinkHealth((to.clone(), LinkHealth { trims, ..health })));
}

/// Starts a resynchronization with `to` and sends the first page. If one is in progress, the part
/// in the scope starts again.
pub(crate) fn begin(draft: &mut Draft<'_>, to: &Region, scope: Scope) {
    let progress = announce(draft, to, scope);
    start(draft, progress);
}

/// Tells `to` who the home of the identities is, and returns what remains to be sent.
fn announce(draft: &mut Draft<'_>, to: &Region, scope: Scope) -> ResyncProgress {
    let former = draft.state.resync(to);
    let keys = match scope {
        Scope::Everything => Some(RemainingKeys::All),
        Scope::Identities => former.and_then(|former| former.keys),
    };
    if let Some(forced) = home::announced(draft.state, to) {
        draft.send_home(to, forced); // otherwise `to` rejects the new home
    }
    sending::inform(draft, to);
    let state = draft.state;
    let is_home = state.identities().is_home(state.region());
    // The receiver may have an old copy, and lack changes whose messages were dropped. It would
    // honour a deleted policy for as long as any Region holds up the first record.
    let may_send = state.has_unranked_identities() || !state.keeps_identities_back();
    let sends_identities = is_home && may_send;
    let identities = sends_identities.then_some(IdentityPart::FIRST);
    ResyncProgress { to: to.clone(), page: 0, identities, keys }
}

/// Starts sending all identities to `to`, whether or not this Region is their home.
pub(crate) fn begin_identities(draft: &mut Draft<'_>, to: &Region) {
    if draft.state.keeps_identities_back() {
        return;
    }
    let keys = draft.state.resync(to).and_then(|former| former.keys);
    start(
        draft,
        ResyncProgress { to: to.clone(), page: 0, identities: Some(IdentityPart::FIRST), keys },
    );
}

/// Starts sending all key sets to `to`.
pub(super) fn begin_keys(draft: &mut Draft<'_>, to: &Region) {
    let identities = draft.state.resync(to).and_then(|former| former.identities.clone());
    let keys = Some(RemainingKeys::All);
    start(draft, ResyncProgress { to: to.clone(), page: 0, identities, keys });
}

/// Sends the first page, unless too many messages are waiting. In that case the page is sent once
/// they have been acknowledged, even if the resynchronization is requested several times.
fn start(draft: &mut Draft<'_>, progress: ResyncProgress) {
    if draft.state.outbox_for(&progress.to).take(REFILL_BELOW).count() == REFILL_BELOW {
        return draft.put(Row::Resync(Arc::new(progress)));
    }
    send_page(draft, progress);
}

/// Continues the resynchronization with `to` if few messages after `through` are waiting.
pub(crate) fn send_next_page(draft: &mut Draft<'_>, to: &Region, through: u64) {
    let Some(progress) = draft.state.resync(to) else { return };
    if draft.state.outbox_after(to, through).take(REFILL_BELOW).count() < REFILL_BELOW {
        send_page(
            draft,
            ResyncProgress {
                page: progress.page.saturating_add(1),
                ..ResyncProgress::clone(progress)
            },
        );
    }
}

fn send_page(draft: &mut Draft<'_>, mut progress: ResyncProgress) {
    let to = progress.to.clone();
    let before = draft.cursor(&to).last_sent;
    if draft.state.identity_record().is_some() && progress.identities.take().is_some() {
        sending::send_copy(draft, &to);
    }
    while let Some(part) =
        progress.identities.take_if(|_| draft.cursor(&to).last_sent - before < PAGE_MESSAGES)
    {
        progress.identities = messages::send_part(draft, &to, part);
    }
    if progress.identities.is_none() {
        progress.keys = progress.keys.and_then(|from| send_keys(draft, &to, from, before));
    }
    let is_done = progress.identities.is_none() && progress.keys.is_none();
    if is_done {
        if draft.has_admitted(&to) && draft.state.format() >= RECOVERY_FORMAT {
            draft.send(&to, Message::Resync { page: Message::LAST_PAGE });
        }
        if draft.state.resync(&to).is_some() {
            draft.changes.push(Change::Delete(RowId::Resync(to)));
        }
        return;
    }
    if draft.cursor(&to).last_sent == before {
        // The page has no messages. One is needed, because its acknowledgement triggers the next
        // page.
        draft.send(&to, Message::Resync { page: progress.page.saturating_add(1) });
    }
    draft.put(Row::Resync(Arc::new(progress)));
}

/// Sends keys until the page is full. Returns the remaining ones.
fn send_keys(
    draft: &mut Draft<'_>,
    to: &Region,
    from: RemainingKeys,
    before: u64,
) -> Option<RemainingKeys> {
    let after = match from {
        RemainingKeys::All => None,
        RemainingKeys::After(key_id) => Some(key_id),
    };
    let state = draft.state;
    if after.is_none() && state.has_safeguards() {
        revocations::send_all(draft, to);
    }
    let mut last = None;
    for (reads, key) in state.keys_after(after).enumerate() {
        if reads == PAGE_KEYS || draft.cursor(to).last_sent - before >= PAGE_MESSAGES {
            return last.map(RemainingKeys::After).or(Some(from));
        }
        send_key(draft, key, to);
        last = Some(key.key_id);
    }
    survey::note_sent(draft, to);
    None
}

/// Processes [`Message::Resync`]. Page 0 starts a resynchronization in the other direction.
pub(crate) fn resync(draft: &mut Draft<'_>, from: &Region, page: u32) {
    // A restored Region sends its own state only after it has received the newer one.
    let start = if draft.state.awaits(from) { Message::LAST_PAGE } else { 0 };
    if page == start {
        stop_awaiting(draft, from);
        mandates::send_known(draft, from);
        begin(draft, from, Scope::Everything);
    }
}

/// Records that this Region, if it was restored, needs nothing more from `region`.
pub(crate) fn stop_awaiting(draft: &mut Draft<'_>, region: &Region) {
    if let Some(mut restore) = draft.state.last_restore().cloned()
        && restore.awaited.remove(region)
    {
        draft.put(Row::Restore(restore));
        home::confirm_claim(draft, region);
    }
}
