//! Exponential backoff with jitter: pauses between attempts double up to a maximum, and each is
//! randomly shortened by up to half, so that links that fail together do not reconnect together.
//!
//! The random numbers are not used for security, so they are derived from a seed.

use std::time::Duration;

pub(crate) struct Backoff {
    min: Duration,
    max: Duration,
    attempts: u32,
    random: fastrand::Rng,
}

impl Backoff {
    pub(crate) fn new(min: Duration, max: Duration, seed: u64) -> Self {
        Self { min, max, attempts: 0, random: fastrand::Rng::with_seed(seed) }
    }

    /// Restarts with the shortest pause.
    pub(crate) fn reset(&mut self) {
        self.attempts = 0;
    }

    /// Returns the pause before the next attempt.
    pub(crate) fn next_pause(&mut self) -> Duration {
        let doubled = self.min.saturating_mul(1 << self.attempts.min(20));
        self.attempts = self.attempts.saturating_add(1);
        let pause = doubled.min(self.max);
        pause.mul_f64(1.0 - self.random.f64() / 2.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_within_their_bounds_and_begin_again() {
        let min = Duration::from_millis(50);
        let max = Duration::from_secs(5);
        let mut backoff = Backoff::new(min, max, 1);
        for attempt in 0..100_u32 {
            let full = min.saturating_mul(1 << attempt.min(20)).min(max);
            let pause = backoff.next_pause();
            assert!(pause <= full && pause >= full / 2, "{attempt}: {pause:?}");
        }
        backoff.reset();
        assert!(backoff.next_pause() <= min);
    }

    #[test]
    fn equal_seeds_give_equal_pauses() {
        let pauses = |seed| {
            let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5), seed);
            std::array::from_fn::<_, 10, _>(|_| backoff.next_pause())
        };
        assert_eq!(pauses(7), pauses(7));
        assert_ne!(pauses(7), pauses(8));
    }
}
