//! The values of CloudWatch metrics, for charts.

use std::time::Duration;

use maud::Markup;
use meridian_model::{Region, Timestamp};
use serde_json::{Value, json};

use crate::client::{Call, Failure};
use crate::ui::chart::{Points, Span};
use crate::ui::{self, format};
use crate::visit::Visit;

/// The value of the parameter `range`, its text, and the minutes and the number of its steps.
const RANGES: [(&str, &str, u64, u32); 4] = [
    ("15m", "15 min", 1, 16),
    ("1h", "1 h", 1, 61),
    ("24h", "24 h", 30, 49),
    ("14d", "14 d", 360, 57),
];

/// The time range of a page, from its URL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    /// Such as `1h`.
    pub(crate) name: &'static str,
    /// Such as `1 h`.
    pub(crate) text: &'static str,
    pub(crate) span: Span,
}

impl Range {
    /// Returns the range in the URL, or else `default`: `15m`, `1h`, `24h` or `14d`.
    pub(crate) fn of(visit: &Visit, default: &str) -> Self {
        let named = |name: &str| RANGES.into_iter().find(|range| range.0 == name);
        let found = visit.query("range").and_then(named).or_else(|| named(default));
        let (name, text, minutes, steps) = found.unwrap_or(RANGES[1]);
        Self { name, text, span: Span::until(visit.now(), Duration::from_mins(minutes), steps) }
    }

    /// Returns the links to all ranges.
    pub(crate) fn links(self, visit: &Visit) -> Markup {
        ui::choice(visit, "Time range", ("range", self.name), &RANGES.map(|it| (it.0, it.1)))
    }
}

/// A statistic of a metric.
#[derive(Clone, Debug)]
pub(crate) struct Metric {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) dimensions: Vec<(String, String)>,
    /// Such as `Sum`, `Maximum` or `p99`.
    pub(crate) statistic: String,
}

impl Metric {
    pub(crate) fn new(namespace: &str, name: &str, statistic: &str) -> Self {
        let namespace = namespace.into();
        let name = name.into();
        let statistic = statistic.into();
        Self { namespace, name, dimensions: Vec::new(), statistic }
    }

    pub(crate) fn with(mut self, dimension: &str, value: impl std::fmt::Display) -> Self {
        self.dimensions.push((dimension.to_owned(), value.to_string()));
        self
    }

    fn query(&self, index: usize, step: Duration) -> Value {
        let dimension = |(name, value): &(String, String)| json!({"Name": name, "Value": value});
        let dimensions: Vec<Value> = self.dimensions.iter().map(dimension).collect();
        let metric =
            json!({"Namespace": self.namespace, "MetricName": self.name, "Dimensions": dimensions});
        json!({
            "Id": format!("m{index}"),
            "MetricStat": {"Metric": metric, "Period": step.as_secs(), "Stat": self.statistic},
        })
    }
}

/// Returns the points of each metric in a Region, with one request.
pub(crate) async fn load(
    visit: &Visit,
    region: &Region,
    span: Span,
    metrics: &[Metric],
) -> Result<Vec<Points>, Failure> {
    if metrics.is_empty() {
        return Ok(Vec::new());
    }
    let queries = metrics.iter().enumerate().map(|(index, it)| it.query(index, span.step));
    let parameters = json!({
        "MetricDataQueries": queries.collect::<Vec<_>>(),
        "StartTime": span.start.as_epoch_seconds(),
        "EndTime": span.at(span.steps).as_epoch_seconds(),
    });
    let response =
        visit.read(Call::cloudwatch("GetMetricData", parameters).in_region(region)).await?;
    let results = response["MetricDataResults"].as_array().map_or(&[][..], Vec::as_slice);
    let of_query = |index| results.iter().find(|result| result["Id"] == format!("m{index}"));
    Ok((0..metrics.len()).map(|index| points(span, of_query(index))).collect())
}

/// Returns the values of one result of `GetMetricData`.
pub(crate) fn points(span: Span, result: Option<&Value>) -> Points {
    let list = |name: &'static str| result.and_then(|it| it[name].as_array()).into_iter().flatten();
    let mut points = vec![None; span.steps as usize];
    for (at, value) in list("Timestamps").zip(list("Values")) {
        if let Some(index) = format::timestamp(at).and_then(|at| span.index_of(at)) {
            points[index] = value.as_f64();
        }
    }
    points
}

/// Returns the sums of a counter as rates. A step without a sum had no events.
pub(crate) fn per_second(sums: &[Option<f64>], span: Span, now: Timestamp) -> Points {
    let rate = |(sum, index): (&Option<f64>, u32)| {
        let passed = now.since(span.at(index)).clamp(Duration::from_secs(1), span.step);
        Some(sum.unwrap_or_default() / passed.as_secs_f64())
    };
    sums.iter().zip(0..).map(rate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_present_step_counts_only_its_past() {
        let now = Timestamp::from_millis(190_000);
        let span = Span::until(now, Duration::from_mins(1), 3);
        let sums = points(span, Some(&json!({"Timestamps": [180, 60, 0], "Values": [50, 120, 9]})));
        assert_eq!(per_second(&sums, span, now), [Some(2.0), Some(0.0), Some(5.0)]);
    }
}
