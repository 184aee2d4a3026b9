//! The calls of `--probe`, each of which does one job of the user's application.

use serde::Serialize;

use crate::application::Period;

/// One call. Slow ones may overlap.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// Its time.
    pub period: Period,
    /// `None` if the run has ended first.
    pub has_succeeded: Option<bool>,
}

/// The calls from the first successful one on.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ProbeRun {
    /// Its URL or command.
    pub target: String,
    /// Number of successful calls.
    pub successes: u64,
    /// Number of failed calls.
    pub failures: u64,
    /// The start of the longest outage.
    pub from_ms: u64,
    /// Its length.
    pub ms: u64,
    /// False if it lasted until the end of the run.
    pub has_ended: bool,
    /// A frequent reason for a failure.
    pub failure: Option<String>,
    /// The calls, in the order of their ends.
    #[serde(skip)]
    pub calls: Vec<Call>,
    /// The times in which a call was under way or had failed, and none has succeeded.
    #[serde(skip)]
    pub outages: Vec<Period>,
}

impl ProbeRun {
    /// Measures the calls of a run that has ended at `end_ms`.
    #[must_use]
    pub fn new(target: String, calls: Vec<Call>, failure: Option<String>, end_ms: u64) -> Self {
        let is_success = |call: &Call| call.has_succeeded == Some(true);
        let mut outages: Vec<Period> = Vec::new();
        for calls in calls.split_inclusive(is_success) {
            let success = calls.last().filter(|call| is_success(call));
            let first_ms = calls.iter().map(|call| call.period.from_ms).min().unwrap_or(0);
            outages.push(Period {
                from_ms: outages.last().map_or(first_ms, |before| before.to_ms.max(first_ms)),
                to_ms: success.map_or(end_ms, |call| call.period.to_ms),
                has_ended: success.is_some(),
            });
        }
        let longest = outages.iter().copied().max_by_key(Period::ms);
        let longest = longest.unwrap_or(Period { from_ms: 0, to_ms: end_ms, has_ended: false });
        let count = |result| calls.iter().filter(|it| it.has_succeeded == Some(result)).count();
        Self {
            target,
            successes: count(true) as u64,
            failures: count(false) as u64,
            from_ms: longest.from_ms,
            ms: longest.ms(),
            has_ended: longest.has_ended,
            failure,
            calls,
            outages,
        }
    }

    /// Returns each call with the time that it stands for, which is that until the next one began.
    /// Merely counting them would make light of the times in which they were slow.
    #[must_use]
    pub fn weighed_calls(&self) -> Vec<(Call, u64)> {
        let mut calls = self.calls.clone();
        calls.sort_by_key(|call| call.period.from_ms);
        calls.windows(2).map(|it| (it[0], it[1].period.from_ms - it[0].period.from_ms)).collect()
    }

    /// Returns the longest outage.
    #[must_use]
    pub const fn longest(&self) -> Period {
        Period { from_ms: self.from_ms, to_ms: self.from_ms + self.ms, has_ended: self.has_ended }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_lasts_until_a_call_has_succeeded() {
        let ok = |from, to| (from, to, Some(true));
        let failed = |from, to| (from, to, Some(false));
        for (calls, expected) in [
            (vec![ok(0, 10), failed(100, 110), failed(200, 900), ok(900, 950)], (100, 850, true)),
            (vec![ok(0, 10), ok(100, 700), failed(700, 710), ok(800, 810)], (100, 600, true)),
            (vec![ok(0, 10), failed(100, 110), (200, 1_000, None)], (100, 900, false)),
            (vec![ok(0, 400), ok(100, 800), ok(200, 900)], (400, 400, true)),
            (vec![], (0, 1_000, false)),
        ] {
            let call = |(from_ms, to_ms, has_succeeded)| Call {
                period: Period { from_ms, to_ms, has_ended: true },
                has_succeeded,
            };
            let run =
                ProbeRun::new(String::new(), calls.into_iter().map(call).collect(), None, 1_000);
            assert_eq!((run.from_ms, run.ms, run.has_ended), expected);
        }
    }
}
