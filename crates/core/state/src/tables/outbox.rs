//! Which messages a link may send, and which ones its receiver can therefore have.

use std::sync::Arc;

use meridian_model::{Region, Timestamp};

use crate::records::links::{DroppedMessages, OutboxRow, SENDABLE_MAX, SENDABLE_MAX_BEFORE_16};
use crate::tables::region_state::RegionState;

impl RegionState {
    /// Returns the time before which everything that `from` committed has been applied here.
    #[must_use]
    pub fn complete_as_of(&self, from: &Region) -> Option<Timestamp> {
        let time = self.link_gap(from).unwrap_or(self.cursor(from).last_applied_committed_at);
        (time != Timestamp::default()).then_some(time)
    }

    pub(crate) fn link_gap(&self, from: &Region) -> Option<Timestamp> {
        self.tables.link_gaps.get(from).map(|(_, last_before)| *last_before)
    }

    /// Returns whether the outbox for `to` was dropped, and no session has reported the position of
    /// `to` since then.
    #[must_use]
    pub fn awaits_position_of(&self, to: &Region) -> bool {
        self.tables.dropped_messages.contains_key(to)
    }

    /// Returns the messages with a number above `after` that may be sent now, oldest first.
    pub fn sendable_after(
        &self,
        to: &Region,
        after: u64,
    ) -> impl Iterator<Item = &Arc<OutboxRow>> + '_ {
        let oldest = self.outbox_for(to).next().filter(|_| !self.awaits_position_of(to));
        let limit =
            if self.has_rules_of_format_16() { SENDABLE_MAX } else { SENDABLE_MAX_BEFORE_16 };
        let end = oldest.map_or(0, |row| row.sequence + limit);
        self.outbox_after(to, after).take_while(move |row| row.sequence < end)
    }

    /// Returns whether `to` can have got message number `sequence` from the history that led to
    /// this state. Regions on version 0.3.0 don't report the commit time.
    #[must_use]
    pub fn may_have_sent(&self, to: &Region, sequence: u64, time: Option<Timestamp>) -> bool {
        if let Some(waiting) = self.tables.outbox.get(&(to.clone(), sequence)) {
            return time.is_none_or(|theirs| theirs == waiting.committed_at);
        }
        let dropped = self.tables.dropped_messages.get(to);
        // If none were dropped, it was acknowledged.
        dropped.is_none_or(|dropped| dropped.follow_or_include(sequence, time))
    }

    /// Returns the messages that `to` may have got, although it hasn't acknowledged them.
    pub(crate) fn unacknowledged(&self, to: &Region) -> Arc<DroppedMessages> {
        if let Some(dropped) = self.tables.dropped_messages.get(to) {
            return Arc::clone(dropped);
        }
        let oldest = self.outbox_for(to).next().map(|row| row.sequence);
        let first = oldest.unwrap_or(self.cursor(to).last_sent + 1);
        let commit_times = self.sendable_after(to, 0).map(|row| row.committed_at).collect();
        Arc::new(DroppedMessages { to: to.clone(), first, commit_times })
    }
}
