//! What is normal for one operation, judged by its requests before the first step of a scenario.

use std::collections::{BTreeMap, BTreeSet};

use super::requests::Seen;

/// An operation, or a key, is used regularly if it succeeded this often.
const REGULAR_CALLS_MIN: usize = 5;
/// A frequent operation never paused for longer than this.
const REGULAR_PAUSE_MAX_MS: u64 = 1_000;
/// A pause is unusual if it exceeds twice the longest one by this much.
pub(super) const PAUSE_MARGIN_MS: u64 = 1_000;

pub(super) struct Habits<'a> {
    /// The number of successful bursts.
    successes: usize,
    /// The number of requests in them.
    requests: u64,
    /// The number of successful bursts for each key.
    successes_by_key: BTreeMap<&'a str, usize>,
    /// The error codes of its refusals, each with its keys.
    refusals: BTreeMap<&'a str, BTreeSet<Option<&'a str>>>,
    /// The longest time from a success to the next one, or to the first step.
    longest_pause_ms: u64,
    /// The time from the first success to the last one.
    span_ms: u64,
    /// True if it was repeated at a steady pace, however slow, right up to the first step.
    is_steady: bool,
}

impl<'a> Habits<'a> {
    pub(super) fn new(requests: &[Seen<'a>], first_step_ms: u64) -> Self {
        let mut successes_by_key = BTreeMap::new();
        let mut refusals: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut times = Vec::new();
        let mut count = 0;
        for seen in requests.iter().filter(|it| it.burst.last_end_ms() < first_step_ms) {
            if let Some(code) = seen.refusal() {
                refusals.entry(code).or_default().insert(seen.key);
            } else if seen.is_success() {
                times.push(seen.burst.began_ms);
                count += seen.burst.count;
                if let Some(key) = seen.key {
                    *successes_by_key.entry(key).or_default() += 1;
                }
            }
        }
        let successes = times.len();
        let pace_ms = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0);
        let idle_ms = times.last().map_or(0, |last_ms| first_step_ms - last_ms);
        let is_steady = successes > 1 && 2 * idle_ms <= 3 * pace_ms;
        let longest_pause_ms = pace_ms.max(idle_ms);
        let span_ms = times.last().map_or(0, |last_ms| last_ms - times[0]);
        Self {
            successes,
            requests: count,
            successes_by_key,
            refusals,
            longest_pause_ms,
            span_ms,
            is_steady,
        }
    }

    pub(super) fn has_worked(&self, key: &str) -> bool {
        self.successes_by_key.contains_key(key)
    }

    pub(super) fn uses_often(&self, key: &str) -> bool {
        self.successes_by_key.get(key).is_some_and(|count| *count >= REGULAR_CALLS_MIN)
    }

    pub(super) fn has_several_keys(&self) -> bool {
        self.successes_by_key.len() > 1
    }

    /// Returns whether this refusal was normal. For a key that only ever worked, none was.
    pub(super) fn has_refusal(&self, code: &str, key: Option<&str>) -> bool {
        self.refusals
            .get(code)
            .is_some_and(|keys| keys.contains(&key) || key.is_none_or(|key| !self.has_worked(key)))
    }

    /// Returns whether the operation kept succeeding right up to the first step.
    pub(super) const fn is_regular(&self) -> bool {
        self.is_steady
            || self.successes >= REGULAR_CALLS_MIN && self.longest_pause_ms <= REGULAR_PAUSE_MAX_MS
    }

    /// Returns the usual time between two successes, if there were several.
    pub(super) fn mean_pause_ms(&self) -> Option<u64> {
        self.span_ms.checked_div(self.requests.saturating_sub(1))
    }

    /// Returns the length from which a time without a success is unusual; `None` if the operation
    /// has not succeeded repeatedly.
    pub(super) fn unusual_pause_ms(&self) -> Option<u64> {
        (self.successes > 1).then_some(2 * self.longest_pause_ms + PAUSE_MARGIN_MS)
    }
}
