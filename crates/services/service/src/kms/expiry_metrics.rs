//! Metric for the expiration of imported key material, like `SecondsUntilKeyMaterialExpiration` of
//! AWS KMS. Only the leader reports it.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::kms::Kms;
use crate::node::{NodeContext, WeakNodeContext};

impl Kms {
    /// Adds the metric to `registry`. With `names_keys`, it has one value per key with the key ID
    /// as a label; otherwise it has one value, for the key material that expires first.
    pub fn register_expiries(&self, registry: &mut Registry, names_keys: bool) {
        registry.register_collector(Box::new(Expiries { node: self.node.downgrade(), names_keys }));
    }
}

/// Collector that reads the newest state for each scrape, so there are no stored values to update.
#[derive(Debug)]
struct Expiries {
    node: WeakNodeContext,
    names_keys: bool,
}

impl Collector for Expiries {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(node) = self.node.upgrade().filter(NodeContext::is_leader) else {
            return Ok(());
        };
        let state = node.state();
        let now = node.now();
        let mut ends = BTreeMap::new();
        for (end, key_id) in state.expiries() {
            ends.entry(key_id).or_insert(end); // of each key, the material that expires first
        }
        if ends.is_empty() {
            return Ok(());
        }
        let help = "Seconds until imported key material expires";
        let kind = MetricType::Gauge;
        let mut gauge =
            encoder.encode_descriptor("seconds_until_key_material_expiration", help, None, kind)?;
        if !self.names_keys {
            let first = ends.into_values().min().map_or(0.0, |end| end.since(now).as_secs_f64());
            return gauge.encode_gauge(&first);
        }
        for (key_id, end) in ends {
            gauge
                .encode_family(&[("key_id", key_id.to_string())])?
                .encode_gauge(&end.since(now).as_secs_f64())?;
        }
        Ok(())
    }
}
