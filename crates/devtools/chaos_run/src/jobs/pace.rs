//! How often the user's probe is called.
//!
//! Real clients keep coming when jobs get slow, and only then does a server show whether it turns
//! them away. But the probe must not overload an application that is working normally.

use std::time::Duration;

use meridian_reports::application::Period;
use meridian_reports::probe::Call;

/// Minimum time between the starts of two calls.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Few enough for the queue of a server that does one job at a time.
const QUEUED_CALLS_MAX: usize = 4;
const PARALLEL_CALLS_MAX: usize = 64;
/// Calls that end closer together than this may be noticed in the wrong order.
const OVERTAKING_MIN_MS: u64 = 100;

pub(super) struct Pace {
    /// The number of calls that may be under way.
    pub(super) concurrency: usize,
    fastest_ms: Option<u64>,
    last_success: Option<Period>,
}

impl Pace {
    /// A command can't be expected to run beside itself, so only requests `may_overlap`.
    pub(super) const fn new(may_overlap: bool) -> Self {
        let concurrency = if may_overlap { QUEUED_CALLS_MAX } else { 1 };
        Self { concurrency, fastest_ms: None, last_success: None }
    }

    /// Returns the time between two starts, which is that of a normal call if that is longer.
    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.fastest_ms.unwrap_or(0)).max(PROBE_INTERVAL)
    }

    pub(super) fn note(&mut self, call: &Call) {
        if call.has_succeeded != Some(true) {
            return;
        }
        let this = call.period;
        self.fastest_ms = Some(self.fastest_ms.map_or(this.ms(), |ms| ms.min(this.ms())));
        // Only a server that does several jobs at once lets one overtake another.
        let was_overtaken = self.last_success.replace(this).is_some_and(|other| {
            other.from_ms > this.from_ms && other.to_ms + OVERTAKING_MIN_MS <= this.to_ms
        });
        if was_overtaken {
            self.concurrency = PARALLEL_CALLS_MAX;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_suits_the_server() {
        for (calls, expected) in [
            ([(0, 10), (100, 3_000)], (100, QUEUED_CALLS_MAX)),
            ([(0, 700), (100, 1_400)], (700, QUEUED_CALLS_MAX)),
            ([(100, 150), (0, 3_000)], (100, PARALLEL_CALLS_MAX)),
        ] {
            let mut pace = Pace::new(true);
            for (from_ms, to_ms) in calls {
                let period = Period { from_ms, to_ms, has_ended: true };
                pace.note(&Call { period, has_succeeded: Some(true) });
            }
            assert_eq!((pace.interval().as_millis(), pace.concurrency), expected);
        }
    }
}
