//! The values of CloudWatch metrics, for charts.

use std::time::Duration;

use maud::Markup;
use meridian_aws_protocol::documents::Time;
use meridian_model::{Region, Timestamp};
use meridian_monitoring::shapes::cloudwatch;
use meridian_monitoring::shapes::cloudwatch::{
    Dimension, GetMetricData, MetricDataResult, MetricStat, Query,
};

use crate::client::{Failure, Kind};
use crate::context::RequestContext;
use crate::ui::chart::{Points, Span};
use crate::ui::{self};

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
    pub(crate) fn of(context: &RequestContext, default: &str) -> Self {
        let named = |name: &str| RANGES.into_iter().find(|range| range.0 == name);
        let found = context.query("range").and_then(named).or_else(|| named(default));
        let (name, text, minutes, steps) = found.unwrap_or(RANGES[1]);
        Self { name, text, span: Span::until(context.now(), Duration::from_mins(minutes), steps) }
    }

    /// Returns the links to all ranges.
    pub(crate) fn links(self, context: &RequestContext) -> Markup {
        ui::choice(context, "Time range", ("range", self.name), &RANGES.map(|it| (it.0, it.1)))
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

    /// Returns the name of the metric in the API.
    pub(crate) fn shape(&self) -> cloudwatch::Metric {
        let dimensions =
            self.dimensions.iter().cloned().map(|(name, value)| Dimension { name, value });
        cloudwatch::Metric {
            namespace: self.namespace.clone(),
            metric_name: self.name.clone(),
            dimensions: dimensions.collect(),
        }
    }

    /// Returns a query for the statistic in periods of this length.
    pub(crate) fn query(&self, id: &str, period: Duration, unit: Option<String>) -> Query {
        let period = u32::try_from(period.as_secs()).unwrap_or(u32::MAX);
        let stat = MetricStat { metric: self.shape(), period, stat: self.statistic.clone(), unit };
        Query { id: id.to_owned(), metric_stat: Some(stat), ..Query::default() }
    }
}

/// Returns the points of each metric in a Region, with one request.
pub(crate) async fn load(
    context: &RequestContext,
    region: &Region,
    span: Span,
    metrics: &[Metric],
) -> Result<Vec<Points>, Failure> {
    if metrics.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<String> = (0..metrics.len()).map(|index| format!("m{index}")).collect();
    let queries = metrics.iter().zip(&ids).map(|(metric, id)| metric.query(id, span.step, None));
    let data = context.read_in(region, request(span, queries.collect())).await?;
    // A chart would show the missing values as a time without requests.
    if let Some(dropped) = data.messages.iter().find(|message| message.code == "DroppedValues") {
        let message = format!("{} Choose a shorter time range.", dropped.value);
        return Err(Failure::new(Kind::Refused, message));
    }
    let results = data.metric_data_results;
    Ok(ids.iter().map(|id| points(span, results.iter().find(|result| result.id == *id))).collect())
}

/// Returns the request for the values of some queries.
pub(crate) fn request(span: Span, metric_data_queries: Vec<Query>) -> GetMetricData {
    GetMetricData {
        metric_data_queries,
        start_time: span.start.as_epoch_seconds(),
        end_time: span.at(span.steps).as_epoch_seconds(),
    }
}

/// Returns the values of one result of `GetMetricData`.
pub(crate) fn points(span: Span, result: Option<&MetricDataResult>) -> Points {
    let mut points = vec![None; span.steps as usize];
    let values = result.into_iter().flat_map(|result| result.timestamps.iter().zip(&result.values));
    for (Time(at), value) in values {
        if let Some(index) = span.index_of(*at) {
            points[index] = Some(*value);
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
    use serde_json::json;

    use super::*;
    use crate::client::parsed;

    #[test]
    fn the_present_step_counts_only_its_past() {
        let now = Timestamp::from_millis(190_000);
        let span = Span::until(now, Duration::from_mins(1), 3);
        let sums = points(
            span,
            Some(&parsed(json!({"Timestamps": [180, 60, 0], "Values": [50, 120, 9]}))),
        );
        assert_eq!(per_second(&sums, span, now), [Some(2.0), Some(0.0), Some(5.0)]);
    }
}
