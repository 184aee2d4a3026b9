//! Rate limit for the recorded refusals of one principal.
//!
//! The audit trail contains a record of every refusal, even for callers without any permission. A
//! principal with too many refusals gets `ThrottlingException`, which is not recorded, so a caller
//! without permissions cannot fill the disk. Allowed requests are never limited, and internal
//! errors do not count, because programs repeat the request after them.

use meridian_system::RateLimit;
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;
use meridian_identity::Caller;
use meridian_model::{ErrorCode, KeyArn, ServiceError};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Refusals on one node, by principal.
pub(crate) struct RefusalRates {
    began: Instant,
    known: Mutex<LruCache<String, Refused>>,
}

/// Refusals of one principal. All times are relative to the start of the service.
#[derive(Clone, Copy, Default)]
struct Refused {
    /// Each recorded refusal moves this time by [`INTERVAL`].
    busy_until: Duration,
    /// Time of the last log message about this principal.
    logged_at: Option<Duration>,
}

/// Average time between two recorded refusals of a principal.
const INTERVAL: Duration = Duration::from_millis(20);

/// Maximum number of refusals in a burst that are all recorded.
const BURST: u32 = 1_000;

/// Minimum time between two log messages about a principal.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Maximum number of principals in memory; the least recently refused one is dropped. Each takes
/// about 100 bytes.
const PRINCIPALS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Returns whether a caller without any permission could have caused `refusal`. `involved` contains
/// the keys of the request.
pub(crate) fn needs_no_permission(refusal: &ServiceError, involved: &[KeyArn]) -> bool {
    let is_fault = refusal.code.status() >= 500 || refusal.code == ErrorCode::Throttling;
    let is_early = involved.is_empty() && refusal.code != ErrorCode::DryRunOperation;
    !is_fault && (is_early || refusal.code == ErrorCode::AccessDenied)
}

impl RefusalRates {
    /// Counts a refusal of `caller` before it is recorded.
    ///
    /// # Errors
    /// `ThrottlingException` if the principal has too many refusals.
    pub(crate) fn admit_refusal(&self, caller: &Caller) -> Result<(), ServiceError> {
        if self.admit(caller.name_for_limits(), self.began.elapsed()) {
            return Ok(());
        }
        Err(ServiceError::too_many_refusals())
    }

    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), known: Mutex::new(LruCache::new(PRINCIPALS_MAX)) }
    }

    /// Counts a refusal of `principal`. Returns whether to record it.
    fn admit(&self, principal: &str, now: Duration) -> bool {
        let mut known = self.known.lock();
        let refused = known.get_or_insert_mut_ref(principal, Refused::default);
        if (RateLimit { interval: INTERVAL, burst: BURST }).admit(&mut refused.busy_until, now) {
            return true;
        }
        if refused.logged_at.is_none_or(|told_at| now.saturating_sub(told_at) >= LOG_INTERVAL) {
            refused.logged_at = Some(now);
            tracing::warn!(
                principal,
                "a principal is refused so often that not every refusal is recorded"
            );
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_principal_has_a_burst_and_a_rate_of_its_own() {
        let rates = RefusalRates::new();
        let admitted = |principal: &str, seconds: u64| {
            let now = Duration::from_secs(seconds);
            (0..5_000).filter(|_| rates.admit(principal, now)).count()
        };
        assert_eq!(admitted("alice", 100), 1_000);
        assert_eq!(admitted("alice", 100), 0);
        assert_eq!(admitted("alice", 110), 500, "fifty per second");
        assert_eq!(admitted("bob", 110), 1_000);
        assert_eq!(admitted("alice", 100_000), 1_000, "the burst does not grow");
    }
}
