//! Metrics in responses, in addresses and in words.

use maud::{Markup, html};
use meridian_monitoring::shapes::cloudwatch::{self, ListMetrics};

use crate::client::Failure;
use crate::context::{Link, RequestContext};
use crate::metrics::Metric;
use crate::ui::chart::{Chart, Points, Series, Span, Style, Unit};
use crate::ui::{self, format};

pub(crate) const SECONDS_PER_DAY: f64 = 86_400.0;
pub(crate) const EXPIRATION: &str = "SecondsUntilKeyMaterialExpiration";

/// The metrics of a list, sorted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listed {
    pub(crate) metrics: Vec<Metric>,
    pub(crate) is_partial: bool,
}

/// Returns the metrics that have had values, for some parameters of `ListMetrics`.
pub(crate) async fn list(context: &RequestContext, filter: ListMetrics) -> Result<Listed, Failure> {
    let found = context.read_all(|next_token| ListMetrics { next_token, ..filter.clone() }).await?;
    let mut metrics: Vec<Metric> = found.items.iter().map(described).collect();
    metrics.sort_by(|a, b| identity(a).cmp(&identity(b)));
    Ok(Listed { metrics, is_partial: found.is_partial })
}

/// Returns the parts that distinguish a metric from all others.
pub(crate) fn identity(metric: &Metric) -> (&str, &str, &[(String, String)]) {
    (&metric.namespace, &metric.name, &metric.dimensions)
}

/// Returns the metric in a response, with its usual statistic.
pub(crate) fn described(listed: &cloudwatch::Metric) -> Metric {
    let name = &listed.metric_name;
    let metric = Metric::new(&listed.namespace, name, usual_statistic(name));
    listed
        .dimensions
        .iter()
        .fold(metric, |metric, dimension| metric.with(&dimension.name, &dimension.value))
}

fn usual_statistic(name: &str) -> &'static str {
    match name {
        "Latency" | "XksProxyLatency" => "p99",
        EXPIRATION | "XksProxyCertificateDaysToExpire" | "AvailableNodes" => "Minimum",
        "ResourceCount"
        | "XksProxyCredentialAge"
        | "XksExternalKeyManagerStates"
        | "Term"
        | "ReplicationLag"
        | "WaitingMessages" => "Maximum",
        _ => "Sum",
    }
}

/// Returns the metric in the URL. The names of its parameters begin with `prefix`.
pub(crate) fn in_url(context: &RequestContext, prefix: &str) -> Option<Metric> {
    let query = |name: &str| context.query(&format!("{prefix}{name}"));
    let name = query("metric")?;
    let statistic = query("statistic").unwrap_or(usual_statistic(name));
    let dimensions = context.query_all(&format!("{prefix}dimension"));
    let pairs = dimensions.iter().filter_map(|it| it.split_once('='));
    let metric = Metric::new(query("namespace")?, name, statistic);
    Some(pairs.fold(metric, |metric, (name, value)| metric.with(name, value)))
}

/// Adds the parameters that [`in_url`] reads.
pub(crate) fn add_to(link: Link, prefix: &str, metric: &Metric) -> Link {
    let fixed = [
        ("namespace", metric.namespace.clone()),
        ("metric", metric.name.clone()),
        ("statistic", metric.statistic.clone()),
    ];
    let all = fixed.into_iter().chain(pairs(metric).into_iter().map(|it| ("dimension", it)));
    all.fold(link, |link, (name, value)| link.and(&format!("{prefix}{name}"), value))
}

/// Returns the address of the chart of a metric.
pub(crate) fn link(context: &RequestContext, metric: &Metric) -> Link {
    let page = context.link(&["metrics"]).with("range", context.query("range").unwrap_or_default());
    add_to(page, "", metric)
}

/// Returns each dimension as `Name=Value`.
pub(crate) fn pairs(metric: &Metric) -> Vec<String> {
    metric.dimensions.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

pub(crate) fn tags(metric: &Metric) -> Markup {
    html! {
        @for pair in pairs(metric) { code.tag { (pair) } " " }
        @if metric.dimensions.is_empty() { span.muted { "None" } }
    }
}

/// The way in which the values of a metric are shown.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scale {
    Plain(Unit),
    /// Seconds, shown as days.
    Days,
}

impl Scale {
    pub(crate) fn of(metric: &Metric) -> Self {
        match metric.name.as_str() {
            _ if metric.statistic == "SampleCount" => Self::Plain(Unit::Number),
            "Latency" | "XksProxyLatency" | "ReplicationLag" => Self::Plain(Unit::Milliseconds),
            EXPIRATION => Self::Days,
            _ => Self::Plain(Unit::Number),
        }
    }

    pub(crate) fn text(self, value: f64) -> String {
        match self {
            Self::Plain(unit) => unit.text(value),
            Self::Days => format!("{} d", format::number(value / SECONDS_PER_DAY)),
        }
    }

    /// Returns the chart of one series.
    pub(crate) fn chart(
        self,
        name: &str,
        span: Span,
        points: &[Option<f64>],
        threshold: Option<f64>,
    ) -> Chart {
        let (name, unit, divisor) = match self {
            Self::Plain(unit) => (name.to_owned(), unit, 1.0),
            Self::Days => (format!("{name}, in days"), Unit::Number, SECONDS_PER_DAY),
        };
        let points: Points = points.iter().map(|it| it.map(|it| it / divisor)).collect();
        // A line would hardly show a few counts between gaps.
        let has_neighbours = points.windows(2).any(|pair| pair.iter().all(Option::is_some));
        let is_positive = points.iter().flatten().all(|it| *it > 0.0);
        let style = if is_positive && !has_neighbours { Style::StackedBars } else { Style::Lines };
        let series = vec![Series { name: name.clone(), class: ui::series_class(0), points }];
        let threshold = threshold.map(|it| it / divisor);
        Chart { threshold, ..Chart::new(&name, span, style, unit, series) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::parsed;

    #[test]
    fn a_metric_returns_to_its_members() {
        let dimensions = [json!({"Name": "KeyId", "Value": "k"})];
        let listed =
            parsed(json!({"Namespace": "N", "MetricName": EXPIRATION, "Dimensions": dimensions}));
        let metric = described(&listed);
        assert_eq!(metric.shape(), listed);
        assert_eq!(metric.statistic, "Minimum");
        assert_eq!(Scale::of(&metric).text(604_800.0), "7 d");
    }
}
