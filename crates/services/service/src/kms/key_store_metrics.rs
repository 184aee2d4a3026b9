//! Registration of the metrics of key stores.

use std::fmt;
use std::sync::{Arc, Weak};

use meridian_key_stores::KeyStores;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;

use crate::kms::Kms;
use crate::node::WeakNodeContext;

impl Kms {
    /// Adds the metrics of key stores to `registry`. Their labels name key stores of all accounts.
    pub fn register_key_stores(&self, registry: &mut Registry) {
        let key_stores = Arc::downgrade(&self.key_stores);
        registry.register_collector(Box::new(KeyStoreMetrics {
            node: self.node.downgrade(),
            key_stores,
        }));
    }
}

#[derive(Debug)]
struct KeyStoreMetrics {
    node: WeakNodeContext,
    key_stores: Weak<KeyStores>,
}

impl Collector for KeyStoreMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(node) = self.node.upgrade() else { return Ok(()) };
        let Some(key_stores) = self.key_stores.upgrade() else { return Ok(()) };
        key_stores.encode_metrics(&node.state(), node.now(), &mut encoder)
    }
}
