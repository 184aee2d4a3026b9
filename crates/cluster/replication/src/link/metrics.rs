//! Metrics of links in the Prometheus format. Labels: the node, and the Regions at both ends.
//!
//! Counters and histograms are here; gauges are read from the links themselves, see
//! [`crate::link::gauges`].

use std::sync::Arc;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::link::gauges::ExportedNodes;
pub use crate::link::gauges::LinkLabels;

/// Labels of a link, with the reason of a refusal.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RefusalLabels {
    /// Node id within its Region.
    pub node: u64,
    /// The sending Region.
    pub from: String,
    /// The receiving Region.
    pub to: String,
    /// Reason of the refusal.
    pub reason: &'static str,
}

/// The metrics of all links of a process. Clones share the same metrics.
#[derive(Clone, Debug)]
pub struct LinkMetrics {
    pub(crate) lag: Family<LinkLabels, Histogram, fn() -> Histogram>,
    pub(crate) acknowledged: Family<LinkLabels, Histogram, fn() -> Histogram>,
    pub(crate) shared_everywhere: Family<LinkLabels, Histogram, fn() -> Histogram>,
    pub(crate) sent: Family<LinkLabels, Counter>,
    pub(crate) applied: Family<LinkLabels, Counter>,
    pub(crate) duplicates: Family<LinkLabels, Counter>,
    pub(crate) sessions: Family<LinkLabels, Counter>,
    pub(crate) refused: Family<RefusalLabels, Counter>,
    /// Nodes whose links are exported as gauges.
    pub(crate) sites: ExportedNodes,
}

impl LinkMetrics {
    /// Creates metrics and registers them under `link_*`. Must be called once per registry.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::unregistered();
        metrics.register_under(registry.sub_registry_with_prefix("link"));
        metrics
    }

    fn register_under(&self, links: &mut Registry) {
        links.register(
            "lag_seconds",
            "Time from the commit in the sending Region until the message is applied here",
            self.lag.clone(),
        );
        let help = "Time from the commit here until the other Region acknowledges the message";
        links.register("acknowledged_seconds", help, self.acknowledged.clone());
        let help = "Time from the commit here until every Region in the key set has acknowledged \
                    the message, measured on the link to the last one";
        links.register("shared_change_everywhere_seconds", help, self.shared_everywhere.clone());
        links.register("envelopes_sent", "Messages sent, including retries", self.sent.clone());
        links.register("envelopes_applied", "Messages applied here", self.applied.clone());
        links.register(
            "envelopes_duplicate",
            "Received envelopes that had already been applied",
            self.duplicates.clone(),
        );
        links.register(
            "sessions",
            "Sessions started by the sending Region's leader",
            self.sessions.clone(),
        );
        links.register(
            "envelopes_refused",
            "Envelopes and sessions refused here",
            self.refused.clone(),
        );
        links.register_collector(Box::new(self.sites.clone()));
    }

    /// Creates metrics that are not exported.
    #[must_use]
    pub fn unregistered() -> Self {
        Self {
            lag: Family::new_with_constructor(lag_histogram as fn() -> Histogram),
            acknowledged: Family::new_with_constructor(lag_histogram as fn() -> Histogram),
            shared_everywhere: Family::new_with_constructor(lag_histogram as fn() -> Histogram),
            sent: Family::default(),
            applied: Family::default(),
            duplicates: Family::default(),
            sessions: Family::default(),
            refused: Family::default(),
            sites: ExportedNodes::default(),
        }
    }
}

/// Metrics of one direction of a link. The labels are looked up only once.
#[derive(Clone)]
pub(crate) struct DirectionMetrics {
    pub(crate) lag: Histogram,
    pub(crate) acknowledged: Histogram,
    pub(crate) shared_everywhere: Histogram,
    pub(crate) sent: Counter,
    pub(crate) applied: Counter,
    pub(crate) duplicates: Counter,
    pub(crate) sessions: Counter,
    refused: Family<RefusalLabels, Counter>,
    labels: Arc<LinkLabels>,
}

impl DirectionMetrics {
    pub(crate) fn new(metrics: &LinkMetrics, labels: LinkLabels) -> Self {
        Self {
            lag: metrics.lag.get_or_create_owned(&labels),
            acknowledged: metrics.acknowledged.get_or_create_owned(&labels),
            shared_everywhere: metrics.shared_everywhere.get_or_create_owned(&labels),
            sent: metrics.sent.get_or_create_owned(&labels),
            applied: metrics.applied.get_or_create_owned(&labels),
            duplicates: metrics.duplicates.get_or_create_owned(&labels),
            sessions: metrics.sessions.get_or_create_owned(&labels),
            refused: metrics.refused.clone(),
            labels: Arc::new(labels),
        }
    }

    pub(crate) fn refused(&self, reason: &'static str) {
        let LinkLabels { node, from, to } = LinkLabels::clone(&self.labels);
        self.refused.get_or_create(&RefusalLabels { node, from, to, reason }).inc();
    }
}

/// Buckets from 1 ms (loopback) to 5 minutes (an outage).
fn lag_histogram() -> Histogram {
    Histogram::new([
        0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.15, 0.2, 0.3, 0.5, 0.75, 1.0, 2.0, 5.0, 10.0,
        30.0, 60.0, 300.0,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_exported_in_the_text_format() {
        let mut registry = Registry::default();
        let metrics = LinkMetrics::register(&mut registry);
        let labels =
            LinkLabels { node: 2, from: "us-east-1".to_owned(), to: "us-west-2".to_owned() };
        let direction = DirectionMetrics::new(&metrics, labels);
        direction.lag.observe(0.004);
        direction.acknowledged.observe(0.02);
        direction.shared_everywhere.observe(0.3);
        direction.refused("signature");
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry)
            .expect("writing to a String cannot fail");
        let link = r#"node="2",from="us-east-1",to="us-west-2""#;
        for line in [
            format!(r#"link_lag_seconds_bucket{{le="0.005",{link}}} 1"#),
            format!(r#"link_acknowledged_seconds_bucket{{le="0.02",{link}}} 1"#),
            format!(r#"link_shared_change_everywhere_seconds_bucket{{le="0.3",{link}}} 1"#),
            format!(r#"link_envelopes_refused_total{{{link},reason="signature"}} 1"#),
        ] {
            assert!(text.contains(&format!("\n{line}")), "{line} is not in\n{text}");
        }
    }
}
