//! The proxies and HSM clusters of the configuration, checked and with their files read.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use meridian_model::{AccountId, ServiceError};
use meridian_state::records::key_stores::XksBackend;

use crate::config::KeyStoresSection;
use crate::hsm::HsmCluster;
use crate::xks::fault::Fault;
use crate::xks::proxy::Proxy;

/// The backends that key stores may use. The default allows none.
#[derive(Default)]
pub struct Backends {
    /// By host name in lower case.
    proxies: BTreeMap<String, Proxy>,
    clusters: BTreeMap<String, Arc<HsmCluster>>,
}

impl fmt::Debug for Backends {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.proxies.keys()).entries(self.clusters.keys()).finish()
    }
}

impl Backends {
    /// Checks the settings and reads their files. Contacts no backend.
    ///
    /// # Errors
    /// Names the setting that cannot be used.
    pub fn load(section: &KeyStoresSection) -> Result<Self> {
        let mut backends = Self::default();
        for proxy in &section.xks_proxies {
            let place = format!("[[key_stores.xks_proxies]] {}", proxy.host);
            let loaded = Proxy::load(proxy).with_context(|| place.clone())?;
            let former = backends.proxies.insert(proxy.host.to_ascii_lowercase(), loaded);
            ensure!(former.is_none(), "{place}: the host occurs twice");
        }
        for cluster in &section.hsm_clusters {
            let place = format!("[[key_stores.hsm_clusters]] {}", cluster.id);
            let loaded = HsmCluster::load(cluster, section.hsm_agent.as_deref());
            let loaded = Arc::new(loaded.with_context(|| place.clone())?);
            let former = backends.clusters.insert(cluster.id.clone(), loaded);
            ensure!(former.is_none(), "{place}: the id occurs twice");
        }
        Ok(backends)
    }

    pub(crate) fn cluster(
        &self,
        account: AccountId,
        id: &str,
    ) -> Result<Arc<HsmCluster>, ServiceError> {
        let cluster = self.clusters.get(id).filter(|cluster| cluster.section.account == account);
        cluster.cloned().ok_or_else(|| ServiceError::hsm_cluster_not_found(id))
    }

    pub(crate) fn proxy(&self, account: AccountId, backend: &XksBackend) -> Result<&Proxy, Fault> {
        let host = backend.endpoint.trim_start_matches("https://").to_ascii_lowercase();
        let service = backend.service.as_ref();
        let fits = |proxy: &Proxy| proxy.allows(account) && proxy.is_offered_as(service);
        match self.proxies.get(&host) {
            Some(proxy) if fits(proxy) => Ok(proxy),
            _ if service.is_none() => Err(Fault::NotConfigured),
            _ if self.proxies.values().any(fits) => Err(Fault::ServiceOfOtherHost),
            _ => Err(Fault::ServiceNotFound),
        }
    }
}
