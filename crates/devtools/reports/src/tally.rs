//! Counts of requests, whose size does not depend on their number.

use std::iter::Sum;
use std::time::Duration;

use meridian_system::time_text::millis;
use serde::{Deserialize, Serialize};

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was executed.
    Success,
    /// A working service has decided against it.
    Refusal,
    /// A server error, throttling, or no response.
    Failure,
}

/// Some requests. Times are those of their ends, in milliseconds since a start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Number of successes.
    pub successes: u64,
    /// Number of refusals.
    pub refusals: u64,
    /// Number of failures.
    pub failures: u64,
    /// The longest latency of a success, in microseconds.
    pub slowest_us: u64,
    /// The time of the first success.
    pub first_success_ms: Option<u64>,
    /// The time of the last success.
    pub last_success_ms: Option<u64>,
    /// The time at which the earliest of the failed requests began.
    pub failing_since_ms: Option<u64>,
    /// The time of the last request.
    pub last_ms: u64,
}

impl Tally {
    /// Returns the tally of one request that has ended `at` this time.
    #[must_use]
    pub fn of(outcome: Outcome, at: Duration, latency: Duration) -> Self {
        let last_ms = millis(at);
        let empty = Self { last_ms, ..Self::default() };
        match outcome {
            Outcome::Success => Self {
                successes: 1,
                slowest_us: u64::try_from(latency.as_micros()).unwrap_or(u64::MAX),
                first_success_ms: Some(last_ms),
                last_success_ms: Some(last_ms),
                ..empty
            },
            Outcome::Refusal => Self { refusals: 1, ..empty },
            Outcome::Failure => Self {
                failures: 1,
                failing_since_ms: Some(millis(at.saturating_sub(latency))),
                ..empty
            },
        }
    }

    /// Returns the number of requests.
    #[must_use]
    pub const fn requests(&self) -> u64 {
        self.successes + self.refusals + self.failures
    }

    /// Adds other requests.
    pub fn merge(&mut self, other: Self) {
        let earlier = |one: Option<u64>, other| one.into_iter().chain(other).min();
        self.successes += other.successes;
        self.refusals += other.refusals;
        self.failures += other.failures;
        self.slowest_us = self.slowest_us.max(other.slowest_us);
        self.first_success_ms = earlier(self.first_success_ms, other.first_success_ms);
        self.last_success_ms = self.last_success_ms.max(other.last_success_ms);
        self.failing_since_ms = earlier(self.failing_since_ms, other.failing_since_ms);
        self.last_ms = self.last_ms.max(other.last_ms);
    }
}

impl<'a> Sum<&'a Self> for Tally {
    fn sum<I: Iterator<Item = &'a Self>>(tallies: I) -> Self {
        let mut total = Self::default();
        tallies.for_each(|tally| total.merge(*tally));
        total
    }
}
