//! When the calls of a case are due. The times are fixed in advance, so a slow response delays no
//! later call, and a stall counts against every call that it affects.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

/// The periods of automatic rotation that the API accepts. Each change to a key sets the next one.
pub(crate) const PERIOD_DAYS: std::ops::RangeInclusive<u32> = 90..=2_560;

/// A timer can be this late even on an idle machine.
const TIMER_SLACK: Duration = Duration::from_millis(2);
const WARM_UP: Duration = Duration::from_secs(1);
/// A watched change is polled several times, and the polls must not become the load.
const POLLS_PER_WATCH: u32 = 10;
const KEY_SPACING_MIN: Duration = Duration::from_millis(100);

/// Calls at equal intervals.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub(super) interval: Duration,
    pub(super) count: usize,
    /// The number of calls at the start that aren't measured.
    pub(super) warm_up: usize,
}

impl Schedule {
    /// Returns the schedule of the `keys` case, which is meant to be no load at all.
    pub(super) fn for_keys(count: usize, warm_up: usize, poll_interval: Duration) -> Self {
        let interval = KEY_SPACING_MIN.max(poll_interval.saturating_mul(POLLS_PER_WATCH));
        Self { interval, count, warm_up }
    }

    /// Returns the time from the first call to call number `number`.
    pub(super) fn offset(&self, number: usize) -> Duration {
        self.interval.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX))
    }
}

/// Returns the moment from which a call counts, if it was `due` then and can start now.
pub(super) fn start_of_call(due: Instant) -> Instant {
    let now = Instant::now();
    if now - due <= TIMER_SLACK { now } else { due }
}

/// A steady rate of shared changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    rate: u32,
    pub(super) duration: Duration,
    /// One change in this many is watched. Its number decides that, and never its speed.
    pub(super) watch_every: usize,
}

impl Load {
    pub(super) fn new(rate: u32, duration: Duration, poll_interval: Duration) -> Self {
        let per_watch = changes_in(rate, poll_interval.saturating_mul(POLLS_PER_WATCH));
        Self { rate, duration, watch_every: per_watch.max(1) }
    }

    pub(super) fn schedule(&self) -> Schedule {
        let warm_up = changes_in(self.rate, WARM_UP);
        let count = warm_up.saturating_add(changes_in(self.rate, self.duration));
        Schedule { interval: Duration::from_secs(1) / self.rate, count, warm_up }
    }

    /// Returns the number of samples.
    pub(super) fn watched(&self) -> usize {
        changes_in(self.rate, self.duration).div_ceil(self.watch_every)
    }

    /// Returns the number of keys. Each is changed at most once a second, and never to the same
    /// period twice.
    pub(super) fn keys(&self) -> usize {
        let for_all_periods = self.schedule().count.div_ceil(PERIOD_DAYS.count());
        changes_in(self.rate, Duration::from_secs(1)).max(for_all_periods)
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} changes per second for {} s", self.rate, self.duration.as_secs_f64())?;
        match self.watch_every {
            1 => Ok(()),
            every => write!(f, ", watching one in {every}"),
        }
    }
}

fn changes_in(rate: u32, time: Duration) -> usize {
    usize::try_from((time.as_millis() * u128::from(rate)).div_ceil(1_000)).unwrap_or(usize::MAX)
}
