//! The rhythm of a probe.

use std::time::Duration;

use meridian_reports::report::CHANGE_INTERVAL;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

pub(super) struct Pace<'a> {
    ticks: Interval,
    end: &'a CancellationToken,
}

impl<'a> Pace<'a> {
    /// For cryptographic operations.
    pub(super) fn fast(end: &'a CancellationToken) -> Self {
        Self::every(Duration::from_millis(100), end)
    }

    /// For changes, which every node writes to its disk.
    pub(super) fn slow(end: &'a CancellationToken) -> Self {
        Self::every(CHANGE_INTERVAL, end)
    }

    pub(super) fn every(period: Duration, end: &'a CancellationToken) -> Self {
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { ticks, end }
    }

    /// Waits for the time of the next request. Returns false at the end of the run.
    pub(super) async fn next(&mut self) -> bool {
        self.end.run_until_cancelled(self.ticks.tick()).await.is_some() && !self.end.is_cancelled()
    }
}
