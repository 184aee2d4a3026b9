//! Decides how long a Region waits for the other Regions' revocations and identities.

use std::time::Duration;

use tokio::time::Instant;

/// A Region that sends nothing delays the start by this time.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A Region that never stops sending delays it by this time.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct Patience {
    since: Instant,
    progress_at: Instant,
    applied: Vec<u64>,
}

impl Patience {
    pub(super) const fn new(now: Instant) -> Self {
        Self { since: now, progress_at: now, applied: Vec::new() }
    }

    /// Returns whether the Region should serve although it is behind. `applied` has the last
    /// message from each Region that it still waits for. `is_held` is true after a restore.
    pub(super) fn is_over(&mut self, now: Instant, applied: Vec<u64>, is_held: bool) -> bool {
        if applied != self.applied {
            self.applied = applied;
            self.progress_at = now;
        }
        // A restored Region knows that it has lost revocations, so time alone doesn't release it.
        // Its admission may be followed by a copy of the identities, which gets the full time.
        if is_held {
            self.since = now;
            return false;
        }
        now - self.progress_at >= SILENCE_MAX || now - self.since >= WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which the wait ends.
    fn end_of_wait(applied: impl Fn(u64) -> u64, held_until: u64) -> Option<u64> {
        let start = Instant::now();
        let mut patience = Patience::new(start);
        (0..1_000).find(|&second| {
            let now = start + Duration::from_secs(second);
            patience.is_over(now, vec![applied(second)], second < held_until)
        })
    }

    #[test]
    fn a_region_waits_only_while_data_arrives_and_not_for_long() {
        assert_eq!(end_of_wait(|_| 7, 0), Some(3));
        assert_eq!(end_of_wait(|second| second.min(10), 0), Some(13));
        assert_eq!(end_of_wait(|second| second, 0), Some(30));
    }

    #[test]
    fn a_restored_region_waits_until_it_is_released() {
        assert_eq!(end_of_wait(|_| 7, u64::MAX), None);
        assert_eq!(end_of_wait(|_| 7, 100), Some(100));
        assert_eq!(end_of_wait(|second| second, 100), Some(129));
    }
}
