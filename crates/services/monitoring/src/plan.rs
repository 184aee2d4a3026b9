//! A change that is ready for its commit.

use std::collections::BTreeMap;

use meridian_model::AccountId;
use meridian_state::RegionState;
use meridian_state::quotas::DEFINITION_BYTES;
use meridian_state::records::monitoring::{MonitoringChange, Notification};
use meridian_state::tables::monitoring::Total;

/// The size and the deliveries after which an event makes no further message, and a plan takes no
/// further event. Together they keep a plan within one Raft command.
pub(crate) const BYTES_MAX: usize = 1 << 20;
pub(crate) const DELIVERIES_MAX: usize = 2_000;

/// A change, and the messages that were left out of it.
#[derive(Debug, Default)]
pub struct Plan {
    /// The change.
    pub change: MonitoringChange,
    /// The number of messages beyond the limits of their event, by account and topic.
    pub dropped: BTreeMap<(AccountId, String), u64>,
}

impl From<MonitoringChange> for Plan {
    fn from(change: MonitoringChange) -> Self {
        Self { change, dropped: BTreeMap::new() }
    }
}

impl Plan {
    /// Returns the rows that the messages need if all of them find room.
    #[must_use]
    pub fn deliveries(&self, state: &RegionState) -> Total {
        let mut total = Total::default();
        for message in &self.change.notifications {
            let subscriptions = state.subscriptions_of(message.account, &message.topic);
            subscriptions.for_each(|_| total.add(message.bytes()));
        }
        total
    }

    /// Returns whether further events need another plan.
    #[must_use]
    pub fn is_full(&self, state: &RegionState) -> bool {
        let messages: usize = self.change.notifications.iter().map(Notification::bytes).sum();
        messages + self.change.edits.len() * DEFINITION_BYTES >= BYTES_MAX
            || self.deliveries(state).rows >= DELIVERIES_MAX
    }
}
