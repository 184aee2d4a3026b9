//! Results of the cases with many keys, and their table.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::client_pool::BatchResult;
use crate::report::{NONE, Table, rounded_millis};
use crate::samples::{Statistic, Summary, as_float, micros, optional_micros};

/// A count of events in a measured time.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Figure {
    name: String,
    count: usize,
    #[serde(rename = "time_us", serialize_with = "micros")]
    time: Duration,
    /// `count` divided by `time`.
    per_second: f64,
    /// The time that the network alone takes.
    #[serde(rename = "limit_us", serialize_with = "optional_micros")]
    limit: Option<Duration>,
    /// The CPU time of all nodes and clients, divided by `count`.
    #[serde(rename = "cpu_us", serialize_with = "optional_micros")]
    cpu: Option<Duration>,
    /// Latency of the single requests.
    latency: Option<Summary>,
    /// Failed requests, by error code.
    failures: BTreeMap<String, u64>,
}

impl Figure {
    pub(super) fn new(name: impl Into<String>, count: usize, time: Duration) -> Self {
        Self {
            name: name.into(),
            count,
            time,
            per_second: if time.is_zero() { 0.0 } else { as_float(count) / time.as_secs_f64() },
            limit: None,
            cpu: None,
            latency: None,
            failures: BTreeMap::new(),
        }
    }

    /// Adds the latencies and failures of the requests.
    pub(super) fn of_requests(self, answers: &BatchResult) -> Self {
        Self { latency: answers.latencies.summary(), failures: answers.failures.clone(), ..self }
    }

    pub(super) fn with_failures(self, failures: BTreeMap<String, u64>) -> Self {
        Self { failures, ..self }
    }

    pub(super) fn with_limit(self, limit: Duration) -> Self {
        Self { limit: Some(limit), ..self }
    }

    pub(super) fn with_cpu(self, total: Option<Duration>) -> Self {
        let count = u32::try_from(self.count).unwrap_or(u32::MAX);
        Self { cpu: total.and_then(|total| total.checked_div(count)), ..self }
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    fn cells(&self) -> Vec<String> {
        let [median, p99] = [Statistic::Median, Statistic::P99].map(|statistic| {
            let time = self.latency.and_then(|summary| summary.get(statistic));
            time.map_or_else(|| NONE.to_owned(), rounded_millis)
        });
        vec![
            self.name.clone(),
            self.count.to_string(),
            seconds(self.time),
            self.limit.map_or_else(|| NONE.to_owned(), seconds),
            format!("{:.0}", self.per_second),
            self.cpu.map_or_else(|| NONE.to_owned(), |cpu| cpu.as_micros().to_string()),
            median,
            p99,
            self.failures.values().sum::<u64>().to_string(),
        ]
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.3}", time.as_secs_f64())
}

/// Returns a table with one row per figure.
pub(crate) fn table(figures: &[Figure]) -> Table {
    let mut table = Table::new([
        "many keys",
        "count",
        "time s",
        "limit s",
        "per s",
        "CPU µs each",
        "call median ms",
        "p99 ms",
        "failed",
    ]);
    for figure in figures {
        table.row(figure.cells());
    }
    table
}

/// Returns one line for each kind of failure.
pub(crate) fn remarks(figures: &[Figure]) -> Vec<String> {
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
    fn a_row_has_a_cell_per_title_and_failures_have_a_line() {
        let mut figure = Figure::new("keys", 3, Duration::from_millis(1_500));
        figure.failures.insert("ThrottlingException".to_owned(), 4);
        let text = table(&[figure.clone()]).to_string();
        let cells: Vec<&str> = text.lines().nth(1).expect("a row").split_whitespace().collect();
        assert_eq!(cells, ["keys", "3", "1.500", "-", "2", "-", "-", "-", "4"]);
        assert_eq!(remarks(&[figure]), ["Failed: keys: ThrottlingException, 4 times."]);
    }
}
