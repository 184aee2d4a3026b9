//! The system clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meridian_model::{Clock, Timestamp};
use rustix::time::{ClockId, clock_gettime};

/// Reads the clock of the system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        // A clock before 1970 is read as 1970. Signatures and certificates are then refused, which
        // makes the problem visible.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }

    fn uptime(&self) -> Duration {
        // This clock includes suspensions, and is never negative.
        Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
    }
}
