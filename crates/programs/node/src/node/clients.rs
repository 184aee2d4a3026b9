//! The handlers for the clients of a node.

use std::sync::Arc;

use meridian_console::{Access, Console, Settings};
use meridian_identity::{
    CredentialStore, DevCredentials, FallbackStore, ReloadableCredentials, Verifier, VpcEndpoint,
};
use meridian_model::Region;
use meridian_server::body::BodyMemory;
use meridian_server::{AllowedPages, Api, Endpoint, SharedVerifier, TrustedGateways};
use meridian_system::metrics::Metrics;

use super::Node;
use super::setup::limits;
use crate::config::NodeConfig;
use crate::console::RegionSessions;
use crate::endpoint::{IdentityCredentials, RegionEndpoint};

/// Returns the access keys that are not those of identities.
pub(super) fn configured_credentials(
    config: &NodeConfig,
    of_file: ReloadableCredentials,
) -> Arc<dyn CredentialStore> {
    if !config.api.danger_allow_test_credentials {
        return Arc::new(of_file);
    }
    tracing::warn!("every client has full access; see api.danger_allow_test_credentials");
    Arc::new(FallbackStore(of_file, DevCredentials::danger_well_known()))
}

/// Creates the API for each listener of a node.
pub(super) struct Apis<'a> {
    config: &'a NodeConfig,
    node: &'a Node,
    metrics: &'a Metrics,
    pub(super) endpoint: Arc<RegionEndpoint>,
    verifier: SharedVerifier,
    trusted: Arc<TrustedGateways>,
    body_memory: BodyMemory,
}

impl<'a> Apis<'a> {
    pub(super) fn new(
        config: &'a NodeConfig,
        node: &'a Node,
        metrics: &'a Metrics,
        configured: Arc<dyn CredentialStore>,
    ) -> Self {
        let endpoint = Arc::new(RegionEndpoint::new(node.name().region.clone()));
        endpoint.add(node.name().clone(), node.services().clone());
        let identities = IdentityCredentials::new(vec![Arc::clone(&endpoint)]);
        let store: Arc<dyn CredentialStore> = Arc::new(FallbackStore(configured, identities));
        let gateways = config.api.trusted_gateways.iter().filter_map(|it| it.parse().ok());
        let trusted = Arc::new(gateways.collect());
        let verifier = Arc::new(Verifier::new(store));
        let body_memory = BodyMemory::new(&limits(config));
        Self { config, node, metrics, endpoint, verifier, trusted, body_memory }
    }

    /// On a node for tests, a web page needs no secret to get full access.
    pub(super) const fn allowed_pages(&self) -> AllowedPages {
        let api = &self.config.api;
        if api.danger_allow_test_credentials || api.danger_allow_faults {
            AllowedPages::Local
        } else {
            AllowedPages::All
        }
    }

    /// Returns the console, if the node serves one.
    pub(super) fn console(&self, private_endpoints: &[VpcEndpoint]) -> Option<Console> {
        let Self { config, node, .. } = self;
        let sessions = Arc::new(RegionSessions(vec![Arc::clone(&self.endpoint)]));
        let urls = config.peer_regions.iter();
        let settings = Settings {
            urls: urls
                .filter_map(|it| Some((it.region.clone(), it.console_url.clone()?)))
                .collect(),
            private_endpoints: private_endpoints.to_vec(),
            trusted_gateways: Arc::clone(&self.trusted),
            clock: Arc::new(node.group().clock()),
            ..Settings::new(vec![node.name().region.clone()], Access::SignIn(sessions))
        };
        config.console.enabled.then(|| Console::new(settings))
    }

    pub(super) fn of(&self, endpoint: Arc<dyn Endpoint>) -> Api {
        let Self { config, node, .. } = self;
        let others: Vec<Region> = config.peer_regions.iter().map(|it| it.region.clone()).collect();
        Api::new(
            vec![endpoint],
            &config.identity_home(),
            Arc::clone(&self.verifier),
            Arc::new(node.group().clock()),
            self.metrics.clone(),
            limits(config),
        )
        .with_other_regions(other_regions(&others))
        .in_cluster_with(others)
        .of_cluster(node.replicator().cluster_id().to_owned())
        .trusting(Arc::clone(&self.trusted))
        .with_body_memory(self.body_memory.clone())
    }
}

/// Returns a part of the error about a Region that a node does not serve.
fn other_regions(others: &[Region]) -> String {
    let rule =
        "A node serves only the Region in its configuration; other Regions have their own nodes.";
    if others.is_empty() {
        return rule.to_owned();
    }
    let names: Vec<&str> = others.iter().map(Region::as_str).collect();
    format!(
        "{rule} This cluster also has {}. `meridian gateway` provides a single endpoint for all \
         Regions, which Terraform needs for replica keys.",
        names.join(", ")
    )
}
