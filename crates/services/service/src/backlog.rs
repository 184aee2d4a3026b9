//! Counts changes against their callers for as long as their messages wait in an outbox.

use std::collections::VecDeque;

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_system::workload::HeldBytes;

/// Commit times and sizes, oldest first. Only the leader that made a change knows about it.
type Queue = VecDeque<(Timestamp, HeldBytes)>;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// These wait in the Region's own outbox.
    pub(crate) key_events: Queue,
    /// These wait for other Regions.
    pub(crate) replicated: Queue,
}

impl Backlog {
    /// Releases the changes whose messages have left all outboxes.
    pub(crate) fn release(&mut self, state: &RegionState) {
        let oldest = |region| state.outbox_for(region).next().map(|row| row.committed_at);
        release_before(&mut self.key_events, oldest(state.region()));
        release_before(&mut self.replicated, state.other_regions().filter_map(oldest).min());
    }
}

fn release_before(queue: &mut Queue, oldest_waiting: Option<Timestamp>) {
    while queue.pop_front_if(|(at, _)| oldest_waiting.is_none_or(|oldest| *at < oldest)).is_some() {
    }
}

#[cfg(test)]
mod tests {
    use meridian_system::workload::{Lane, Workload};

    use super::*;

    #[test]
    fn a_change_counts_until_only_later_messages_wait() {
        let claim = Workload::default().region_claim(Lane::Outboxes, "user");
        for (oldest, has_room) in
            [(Some(4), false), (Some(5), false), (Some(6), true), (None, true)]
        {
            let mut queue = Queue::from([(Timestamp::from_millis(5), claim.hold(32 << 20))]);
            release_before(&mut queue, oldest.map(Timestamp::from_millis));
            assert_eq!(claim.require_room().is_ok(), has_room, "{oldest:?}");
        }
    }
}
