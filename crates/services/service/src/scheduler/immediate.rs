//! Scheduled work without the wait for its interval, for clusters in tests. The caller limits the
//! time.

use std::time::Duration;

use meridian_model::Timestamp;
use meridian_state::RegionState;
use meridian_state::records::command::COMMAND_FORMAT;

use crate::scheduler::{Scheduler, rotations};

const POLL_INTERVAL: Duration = Duration::from_millis(1);

impl Scheduler {
    /// Waits until the node is ready, and its Region has done the work of its first start.
    pub async fn prepare(&self) {
        loop {
            let state = self.node.state();
            // The tracking of usage is the last step of that work.
            let is_done = state.format() == COMMAND_FORMAT
                && state.deployment().is_some()
                && state.usage_tracked_since().is_some();
            if is_done && self.node.readiness().is_ready() {
                return;
            }
            self.wakeup.notify_one();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until this node has applied the deletions, expiries and rotations that are due at
    /// `time`, apart from deletions that have been delayed.
    pub async fn finish_due_work(&self, time: Timestamp) {
        while self.node.now() < time || has_due_work(&self.node.state(), time) {
            self.wakeup.notify_one();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn has_due_work(state: &RegionState, time: Timestamp) -> bool {
    let is_undecided = |key_id| state.deletion_delay(key_id).is_none();
    state.is_tick_due(time)
        || state.keys_to_judge().any(is_undecided)
        || rotations::due_keys(state, time).next().is_some()
}
