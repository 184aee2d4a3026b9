//! Registration of the metrics of key stores.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;

use crate::node::{Service, WeakService};

impl Service {
    /// Adds the metrics of key stores to `registry`. Their labels name key stores of all accounts.
    pub fn register_key_stores(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(KeyStoreMetrics(self.downgrade())));
    }
}

#[derive(Debug)]
struct KeyStoreMetrics(WeakService);

impl Collector for KeyStoreMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(service) = self.0.upgrade() else { return Ok(()) };
        service.key_stores().encode_metrics(&service.state(), service.now(), &mut encoder)
    }
}
