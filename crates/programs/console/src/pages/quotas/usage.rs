//! Quotas, and their use according to the metrics.

use std::time::Duration;

use meridian_monitoring::shapes::cloudwatch::{DimensionFilter, ListMetrics};
use meridian_monitoring::shapes::quotas::{ListServiceQuotas, ServiceQuota};

use crate::client::Failure;
use crate::context::RequestContext;
use crate::metrics::{self, Metric};
use crate::pages::metrics::series;
use crate::ui::chart::{Points, Span};

const STEP: Duration = Duration::from_mins(1);

#[derive(Clone, Debug)]
pub(crate) struct Quota {
    pub(crate) code: String,
    pub(crate) name: String,
    pub(super) limit: f64,
    pub(crate) is_rate: bool,
    pub(super) is_adjustable: bool,
    /// The metric of its use. The quotas of single keys have none.
    pub(crate) metric: Option<Metric>,
}

impl Quota {
    fn of(described: &ServiceQuota) -> Self {
        let metric = described.usage_metric.as_ref().map(|usage| Metric {
            namespace: usage.metric_namespace.clone(),
            name: usage.metric_name.clone(),
            dimensions: usage.metric_dimensions.0.clone().into_iter().collect(),
            statistic: usage.metric_statistic_recommendation.clone(),
        });
        Self {
            code: described.quota_code.clone(),
            name: name(&described.quota_name),
            limit: described.value,
            is_rate: described.period.is_some(),
            is_adjustable: described.adjustable,
            metric,
        }
    }

    pub(super) fn is_cryptographic(&self) -> bool {
        self.metric.as_ref().and_then(resource).is_some_and(|it| it.starts_with("Cryptographic"))
    }

    /// Returns the share of the limit that an amount is. A limit of 0 is always used up.
    pub(super) fn percent(&self, amount: f64) -> f64 {
        if self.limit > 0.0 { 100.0 * amount / self.limit } else { 100.0 }
    }
}

/// Returns the name of a quota of AWS in the terms of the console.
pub(super) fn name(official: &str) -> String {
    match official {
        "Customer Master Keys (CMKs)" => "Customer managed keys".to_owned(),
        "Custom Key Stores" => "Key stores".to_owned(),
        _ => official.trim_end_matches(" request rate").replace(" per CMK", " per key"),
    }
}

pub(crate) async fn quotas(context: &RequestContext) -> Result<Vec<Quota>, Failure> {
    let request = |next_token| ListServiceQuotas { service_code: "kms".into(), next_token };
    Ok(context.read_all(request).await?.items.iter().map(Quota::of).collect())
}

/// The use of one quota.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Usage {
    /// The number of resources, or the requests per second in the busiest minute.
    pub(super) amount: f64,
    pub(super) throttled: f64,
}

/// The values of the last hour of all metrics that are about a quota.
pub(super) struct Measured(Vec<(Metric, Points)>);

pub(super) async fn measure(context: &RequestContext) -> Result<Measured, Failure> {
    let filter = ListMetrics {
        dimensions: vec![DimensionFilter { name: "Resource".into(), value: None }],
        recently_active: Some("PT3H".into()),
        ..ListMetrics::default()
    };
    let mut wanted = series::list(context, filter).await?.metrics;
    wanted.retain(|it| ["AWS/Usage", "Meridian"].contains(&it.namespace.as_str()));
    let span = Span::until(context.now(), STEP, 61);
    let points = metrics::load(context, context.region(), span, &wanted).await?;
    Ok(Measured(wanted.into_iter().zip(points).collect()))
}

/// Returns the name by which a metric refers to its quota.
pub(crate) fn resource(metric: &Metric) -> Option<&str> {
    metric.dimensions.iter().find(|(name, _)| name == "Resource").map(|(_, value)| value.as_str())
}

impl Measured {
    /// Returns the use of a quota; `None` if it has no metric, or nothing was counted yet.
    pub(super) fn of(&self, quota: &Quota) -> Option<Usage> {
        let metric = quota.metric.as_ref()?;
        let values = |name: &str| {
            let found =
                self.0.iter().find(|(it, _)| it.name == name && resource(it) == resource(metric));
            found.into_iter().flat_map(|(_, points)| points.iter().flatten().copied())
        };
        let amount = if quota.is_rate {
            values(&metric.name).fold(0.0, f64::max) / STEP.as_secs_f64()
        } else {
            values(&metric.name).next_back()?
        };
        Some(Usage { amount, throttled: values("Throttles").sum() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_show_their_peak_and_resources_their_last_count() {
        let metric = |name| Metric::new("", name, "").with("Resource", "R");
        let points = vec![Some(120.0), Some(30.0), None];
        let measured = Measured(["Use", "Throttles"].map(|it| (metric(it), points.clone())).into());
        let usage = |name, is_rate| {
            measured.of(&Quota {
                is_rate,
                metric: Some(metric(name)),
                ..Quota::of(&ServiceQuota::default())
            })
        };
        assert_eq!(usage("Use", true), Some(Usage { amount: 2.0, throttled: 150.0 }));
        assert_eq!(usage("Use", false).map(|it| it.amount), Some(30.0));
        assert_eq!(usage("Other", true).map(|it| it.amount), Some(0.0));
        assert_eq!(usage("Other", false), None);
    }
}
