//! Results of the cases with many keys, and their table.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::client_pool::BatchResult;
use crate::lags::Verdict;
use crate::report::{NONE, Table, millis};
use crate::samples::{Summary, micros};

/// A count of events in a measured time.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Figure {
    pub(super) name: String,
    pub(super) count: usize,
    #[serde(rename = "time_us", serialize_with = "micros")]
    pub(super) time: Duration,
    /// `count` divided by `time`.
    pub(super) per_second: f64,
    /// Latency of the single requests.
    pub(super) latency: Option<Summary>,
    /// Failed requests, by error code.
    pub(super) failures: BTreeMap<String, u64>,
    pub(super) target: Option<Target>,
}

/// A target, and whether it was met.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Target {
    pub(super) text: &'static str,
    pub(super) verdict: Verdict,
}

impl Figure {
    #[allow(clippy::cast_precision_loss)] // counts are far below 2^52
    pub(super) fn new(name: impl Into<String>, count: usize, time: Duration) -> Self {
        let per_second = if time.is_zero() { 0.0 } else { count as f64 / time.as_secs_f64() };
        let latency = None;
        let failures = BTreeMap::new();
        let target = None;
        Self { name: name.into(), count, time, per_second, latency, failures, target }
    }

    /// Adds the latencies and failures of the requests.
    pub(super) fn of_requests(mut self, answers: &BatchResult) -> Self {
        self.latency = answers.latencies.summary();
        self.failures.clone_from(&answers.failures);
        self
    }

    pub(super) fn with_target(
        mut self,
        text: &'static str,
        is_met: impl FnOnce(&Self) -> bool,
    ) -> Self {
        let verdict = is_met(&self).into();
        self.target = Some(Target { text, verdict });
        self
    }

    fn cells(&self) -> Vec<String> {
        let percentile = |of: fn(&Summary) -> Option<Duration>| {
            self.latency.as_ref().and_then(of).map_or_else(|| NONE.to_owned(), millis)
        };
        vec![
            self.name.clone(),
            self.count.to_string(),
            format!("{:.3}", self.time.as_secs_f64()),
            format!("{:.0}", self.per_second),
            percentile(|summary| Some(summary.p50)),
            percentile(|summary| summary.upper_percentiles()[1]),
            self.failures.values().sum::<u64>().to_string(),
        ]
    }
}

/// Returns a table with one row per figure.
pub(super) fn table(figures: &[Figure]) -> Table {
    let titles = ["many keys", "count", "time s", "per s", "request p50 ms", "p99 ms", "failed"];
    let mut table = Table::new(titles);
    for figure in figures {
        table.row(figure.cells());
    }
    table
}

/// Returns one line for each kind of failure.
pub(super) fn remarks(figures: &[Figure]) -> Vec<String> {
    let of_figure = |figure: &Figure| {
        let name = figure.name.clone();
        let line =
            move |(code, count): (&String, &u64)| format!("Failed: {name}: {code}, {count} times.");
        figure.failures.iter().map(line).collect::<Vec<_>>()
    };
    figures.iter().flat_map(of_figure).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::float_cmp)] // whole numbers are exact
    fn rates_and_targets() {
        let fast = |figure: &Figure| figure.per_second >= 1_000.0;
        let figure =
            Figure::new("keys", 2_000, Duration::from_secs(2)).with_target("1,000 per s", fast);
        assert_eq!(
            (figure.per_second, figure.target.as_ref().map(|it| it.verdict)),
            (1_000.0, Some(Verdict::Met))
        );
        let slow =
            Figure::new("keys", 1_999, Duration::from_secs(2)).with_target("1,000 per s", fast);
        assert_eq!(slow.target.map(|it| it.verdict), Some(Verdict::Missed));
        assert_eq!(Figure::new("none", 0, Duration::ZERO).per_second, 0.0);
    }

    #[test]
    fn a_row_has_a_cell_per_title_and_failures_have_a_line() {
        let mut figure = Figure::new("keys", 3, Duration::from_millis(1_500));
        figure.failures.insert("ThrottlingException".to_owned(), 4);
        let text = table(&[figure.clone()]).to_string();
        let cells: Vec<&str> = text.lines().nth(1).expect("a row").split_whitespace().collect();
        assert_eq!(cells, ["keys", "3", "1.500", "2", "-", "-", "4"]);
        assert_eq!(remarks(&[figure]), ["Failed: keys: ThrottlingException, 4 times."]);
    }
}
