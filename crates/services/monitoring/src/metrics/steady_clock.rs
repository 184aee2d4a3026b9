//! The time by which old values are removed. A clock that is ahead for a short time must not
//! remove them.

use std::time::{Duration, Instant};

/// The time for which the clock must be at or beyond a minute.
pub(super) const WATCH: Duration = Duration::from_hours(1);

/// Watches the clock of the node.
#[derive(Debug, Default)]
pub(super) struct SteadyClock {
    /// The start of the present watch, and the lowest minute since then.
    watch: Option<(Instant, u64)>,
    /// The lowest minute of the last complete watch; 0 before its end.
    confirmed: u64,
}

impl SteadyClock {
    /// Takes a reading of the clock. Returns a minute that has surely begun.
    pub(super) fn read(&mut self, minute: u64, now: Instant) -> u64 {
        let (since, lowest) = self.watch.get_or_insert((now, minute));
        *lowest = minute.min(*lowest);
        if now.duration_since(*since) >= WATCH {
            self.confirmed = *lowest;
            self.watch = Some((now, minute));
        }
        self.confirmed.min(minute)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_counts_after_it_has_lasted_for_a_whole_watch() {
        let start = Instant::now();
        let mut clock = SteadyClock::default();
        let readings = [9_000, 130, 160, 190, 9_000, 9_030, 9_060, 310];
        let read = |(minute, step)| clock.read(minute, start + WATCH / 2 * step);
        let steady: Vec<u64> = readings.into_iter().zip(0..).map(read).collect();
        assert_eq!(steady, [0, 0, 130, 130, 160, 160, 9_000, 310]);
    }
}
