//! The KMS API.
//!
//! [`dispatch`] authorizes and records each request, and calls its handler in [`operations`]. The
//! other modules do the background work for keys and key stores, and report their metrics.

pub(crate) mod dispatch;
mod expiry_metrics;
mod key_store_jobs;
mod key_store_metrics;
pub(crate) mod operations;
mod service_events;
mod tagging_api;
mod usage;

use std::sync::Arc;

use meridian_key_stores::KeyStores;

use crate::authenticator::Authenticator;
use crate::authorization::policy_cache::PolicyCache;
use crate::iam::Iam;
use crate::monitoring::Monitoring;
use crate::node::NodeContext;
use crate::pending_usage::PendingUsage;

/// KMS on one node.
#[derive(Clone, Debug)]
pub struct Kms {
    node: NodeContext,
    authenticator: Authenticator,
    iam: Iam,
    monitoring: Arc<Monitoring>,
    key_stores: Arc<KeyStores>,
    policy_cache: Arc<PolicyCache>,
    pending_usage: Arc<PendingUsage>,
}

impl Kms {
    pub(crate) fn new(
        node: NodeContext,
        authenticator: Authenticator,
        iam: Iam,
        monitoring: Arc<Monitoring>,
        key_stores: Arc<KeyStores>,
    ) -> Self {
        Self {
            node,
            authenticator,
            iam,
            monitoring,
            key_stores,
            policy_cache: Arc::new(PolicyCache::new()),
            pending_usage: Arc::new(PendingUsage::new()),
        }
    }

    /// Returns the custom key stores of this node.
    #[must_use]
    pub fn key_stores(&self) -> &KeyStores {
        &self.key_stores
    }

    /// Returns the uses of keys that this node has not yet sent to the leader.
    pub(crate) fn pending_usage(&self) -> &PendingUsage {
        &self.pending_usage
    }
}
