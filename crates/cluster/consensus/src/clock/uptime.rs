//! Time since the machine was started, and the time for which it was suspended.
//!
//! `Instant`, which all timeouts and the engine use, does not advance while the machine is
//! suspended. After a suspension, old messages would therefore look recent. [`Suspensions`] adds
//! the missing time.
//!
//! In a virtual machine that its host pauses, possibly none of the clocks advances. This cannot be
//! detected from inside.

use std::time::Duration;

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// Returns the time since the machine was started, including suspensions. Setting the clock does
/// not change it.
fn uptime() -> Duration {
    read(ClockId::Boottime)
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let nanos = u32::try_from(time.tv_nsec).unwrap_or_default();
    Duration::new(seconds, nanos)
}

/// Smaller differences result from reading two clocks one after the other.
const SUSPENSION_MIN: Duration = Duration::from_millis(20);

/// The suspensions of the machine since this value was created.
#[derive(Debug)]
pub(crate) struct Suspensions(Mutex<Noticed>);

#[derive(Debug)]
struct Noticed {
    /// Total duration of all suspensions since the machine was started.
    total: Duration,
    /// The newest suspension: the moment of its detection, and the total duration of all
    /// suspensions up to it.
    newest: Option<(Instant, Duration)>,
}

impl Suspensions {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Noticed { total: total_suspension(), newest: None }))
    }

    /// Returns the time since `moment`, including suspensions. Only this method detects
    /// suspensions, so a moment between a suspension and its detection looks older than it is.
    pub(crate) fn age(&self, moment: Instant) -> Duration {
        self.age_at(moment, total_suspension())
    }

    fn age_at(&self, moment: Instant, total: Duration) -> Duration {
        let mut noticed = self.0.lock();
        let missed = total.saturating_sub(noticed.total);
        if missed > SUSPENSION_MIN {
            let before = noticed.newest.map_or(Duration::ZERO, |(_, length)| length);
            noticed.newest = Some((Instant::now(), before + missed));
            noticed.total = total;
        }
        let slept = noticed
            .newest
            .filter(|(at, _)| moment <= *at)
            .map_or(Duration::ZERO, |(_, length)| length);
        moment.elapsed() + slept
    }
}

fn total_suspension() -> Duration {
    // In this order, a thread that is held up between the readings invents no suspension.
    let uptime = uptime();
    uptime.saturating_sub(read(ClockId::Monotonic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ages_include_suspensions() {
        let suspensions = Suspensions::new();
        let before = total_suspension();
        let heard = Instant::now();
        tokio::time::advance(Duration::from_millis(30)).await;
        assert_eq!(suspensions.age_at(heard, before), Duration::from_millis(30));
        let hour = Duration::from_hours(1);
        assert!(suspensions.age_at(heard, before + hour) >= hour);
        tokio::time::advance(Duration::from_millis(1)).await;
        let again = Instant::now();
        tokio::time::advance(Duration::from_millis(30)).await;
        assert_eq!(suspensions.age_at(again, before + hour), Duration::from_millis(30));
    }

    #[test]
    fn uptime_counts() {
        let before = uptime();
        assert!(before > Duration::ZERO && uptime() >= before);
    }
}
