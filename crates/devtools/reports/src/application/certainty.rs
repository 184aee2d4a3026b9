//! The outages that the requests prove.
//!
//! The same requests can come from a broken application, and from one with a cache, a health check
//! or a second copy. So an operation counts as down only while it keeps being tried without any
//! success, and one of these holds:
//!
//! - A working Region keeps refusing it, so the application's failover doesn't work.
//! - Nothing else works either, and the application can't do without it.

use std::collections::BTreeMap;

use meridian_faults::traffic::Reply;

use super::habits::PAUSE_MARGIN_MS;
use super::operation::Operation;
use super::requests::Seen;
use super::{LAST_MOMENTS_MS, Period};

/// What the application's other requests say about an operation.
pub(super) struct Context {
    /// The times of all successes that were real work, in order.
    work_ms: Vec<u64>,
    /// True if the application has got a key that it can use by itself.
    holds_key: bool,
}

impl Context {
    pub(super) fn of(requests: &[Seen<'_>]) -> Self {
        let successes = || requests.iter().filter(|seen| seen.is_success());
        let work = successes().filter(|seen| !seen.is_read()).map(|seen| seen.burst.first_end_ms);
        let mut work_ms: Vec<u64> = work.collect();
        work_ms.sort_unstable();
        let gives_key = |name: &str| name.starts_with("GenerateDataKey") || name == "GetPublicKey";
        Self { work_ms, holds_key: successes().any(|seen| gives_key(&seen.kind.operation)) }
    }

    /// Returns the certain outages of an operation, in order.
    pub(super) fn outages(&self, operation: &Operation<'_>) -> Vec<Period> {
        // Health checks are mostly reads, and a public key is all that it takes to verify.
        if operation.requests[0].is_read() || operation.name == "Verify" {
            return Vec::new();
        }
        let is_trouble = |seen: &Seen<'_>| {
            operation.is_error(seen)
                || seen.kind.reply == Reply::Pending
                || seen.burst.slowest_us / 1_000 > PAUSE_MARGIN_MS
        };
        let refusals = attempts(operation, |it| operation.is_error(it) && it.refusal().is_some());
        let mut outages = attempts(operation, is_trouble);
        outages.retain(|_, period| self.is_essential(operation.name) && !self.has_work_in(period));
        for (next_success, period) in refusals {
            outages.entry(next_success).or_insert(period);
        }
        outages.into_values().collect()
    }

    /// Returns false if a cache or a local key can stand in for the operation.
    fn is_essential(&self, operation: &str) -> bool {
        match operation {
            "Decrypt" | "GenerateRandom" => false,
            "Encrypt" => !self.holds_key,
            name => !name.starts_with("GenerateDataKey"),
        }
    }

    /// Requests that were under way at the start don't count, nor do the first ones at the end.
    fn has_work_in(&self, period: &Period) -> bool {
        let margin_ms = PAUSE_MARGIN_MS / 2;
        let next = self.work_ms.partition_point(|at_ms| *at_ms <= period.from_ms + margin_ms);
        self.work_ms.get(next).is_some_and(|at_ms| at_ms + margin_ms < period.to_ms)
    }
}

/// Returns the time from the first to the last of the selected requests between any two successes,
/// by the time of the second success.
fn attempts(
    operation: &Operation<'_>,
    is_selected: impl Fn(&Seen<'_>) -> bool,
) -> BTreeMap<u64, Period> {
    let end_ms = operation.times.end_ms;
    let successes = operation.requests.iter().filter(|seen| seen.is_success());
    let mut successes_ms: Vec<u64> = successes.map(|seen| seen.burst.first_end_ms).collect();
    successes_ms.sort_unstable();
    let mut periods: BTreeMap<u64, Period> = BTreeMap::new();
    for Seen { burst, .. } in operation.requests.iter().filter(|seen| is_selected(seen)) {
        let next = successes_ms.partition_point(|at_ms| *at_ms < burst.began_ms);
        let next_ms = successes_ms.get(next).map_or(end_ms, |at_ms| end_ms.min(*at_ms));
        let first = Period { from_ms: burst.began_ms, to_ms: 0, has_ended: true };
        let period = periods.entry(next_ms).or_insert(first);
        period.to_ms = burst.last_end_ms().min(next_ms).max(period.to_ms);
        period.has_ended = next_ms < end_ms || period.to_ms + LAST_MOMENTS_MS < end_ms;
    }
    periods
}
