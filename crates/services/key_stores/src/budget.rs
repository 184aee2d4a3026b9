//! The request quota of a key store: a token bucket that holds the requests of one second.

use std::num::NonZeroU32;
use std::time::Instant;

/// The quota of AWS KMS for both kinds of key store.
const REQUESTS_PER_SECOND: u32 = 1_800;

pub(crate) struct Budget {
    per_second: f64,
    left: f64,
    updated_at: Instant,
}

impl Budget {
    pub(crate) fn new(per_second: Option<NonZeroU32>, now: Instant) -> Self {
        let per_second = per_second.map_or(REQUESTS_PER_SECOND, NonZeroU32::get).into();
        Self { per_second, left: per_second, updated_at: now }
    }

    /// Returns whether one more request is within the quota, and counts it if so.
    pub(crate) fn admit(&mut self, now: Instant) -> bool {
        let earned = now.duration_since(self.updated_at).as_secs_f64() * self.per_second;
        self.left = (self.left + earned).min(self.per_second);
        self.updated_at = now;
        let is_admitted = self.left >= 1.0;
        if is_admitted {
            self.left -= 1.0;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
