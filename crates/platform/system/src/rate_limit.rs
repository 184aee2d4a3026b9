//! A token bucket, stored as a single point in time (the generic cell rate algorithm).
//!
//! The caller owns that time and passes the current one. So any clock works, and the caller decides
//! how many buckets to keep.

use std::ops::Add;
use std::time::Duration;

/// An average rate, with an allowance for bursts.
#[derive(Clone, Copy, Debug)]
pub struct RateLimit {
    /// The average time between two events.
    pub interval: Duration,
    /// The number of events that an idle bucket admits at once.
    pub burst: u32,
}

impl RateLimit {
    /// Returns whether one more event is within the limit, and counts it if so. `full_at` is the
    /// time at which the bucket is full again; it starts at or before `now`.
    pub fn admit<T: Copy + Ord + Add<Duration, Output = T>>(self, full_at: &mut T, now: T) -> bool {
        let next = now.max(*full_at) + self.interval;
        let is_admitted = next <= now + self.interval * self.burst;
        if is_admitted {
            *full_at = next;
        }
        is_admitted
    }
}
