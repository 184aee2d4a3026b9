//! The request quota of a key store: a token bucket that holds the requests of one second.

use meridian_system::RateLimit;
use std::num::NonZeroU32;
use std::time::Duration;
use std::time::Instant;

/// The quota of AWS KMS for both kinds of key store.
const REQUESTS_PER_SECOND: u32 = 1_800;

pub(crate) struct Budget {
    limit: RateLimit,
    full_at: Instant,
}

impl Budget {
    pub(crate) fn new(per_second: Option<NonZeroU32>, now: Instant) -> Self {
        let burst = per_second.map_or(REQUESTS_PER_SECOND, NonZeroU32::get);
        Self { limit: RateLimit { interval: Duration::from_secs(1) / burst, burst }, full_at: now }
    }

    /// Returns whether one more request is within the quota, and counts it if so.
    pub(crate) fn admit(&mut self, now: Instant) -> bool {
        self.limit.admit(&mut self.full_at, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_quota_is_kept_for_one_second() {
        let start = Instant::now();
        let mut budget = Budget::new(None, start);
        let admitted = [0, 0, 500, 60_000].map(|millis| {
            (0..5_000).filter(|_| budget.admit(start + Duration::from_millis(millis))).count()
        });
        assert_eq!(admitted, [1_800, 0, 900, 1_800]);
    }
}
