//! `[key_stores]` in the configuration of a node. `config/region.toml` explains every setting.

use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU8, NonZeroU16, NonZeroU32};
use std::path::PathBuf;

use meridian_model::AccountId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[key_stores]`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeyStoresSection {
    /// The program `meridian-hsm-agent`; if left out, it is beside this program or in `PATH`.
    pub hsm_agent: Option<PathBuf>,
    /// Proxies that external key stores may use.
    pub xks_proxies: Vec<ProxySection>,
    /// Clusters that CloudHSM key stores may use.
    pub hsm_clusters: Vec<ClusterSection>,
}

impl KeyStoresSection {
    /// Returns all paths, so that relative ones can be resolved.
    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let proxies = self.xks_proxies.iter_mut().flat_map(|proxy| {
            [&mut proxy.ca, &mut proxy.client_certificate, &mut proxy.client_key]
        });
        let clusters = self.hsm_clusters.iter_mut();
        let clusters =
            clusters.flat_map(|cluster| [&mut cluster.module, &mut cluster.trust_anchor]);
        proxies.flatten().chain(clusters).chain(&mut self.hsm_agent)
    }
}

/// `[[key_stores.xks_proxies]]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxySection {
    /// The host name in `XksProxyUriEndpoint` and in the certificate of the proxy.
    pub host: String,
    /// `HOST:PORT` of each instance; port 443 of `host` if left out.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// Certificates of trusted authorities, PEM; those of the system if left out.
    pub ca: Option<PathBuf>,
    /// Certificate chain for mutual TLS, PEM.
    pub client_certificate: Option<PathBuf>,
    /// Its private key, PEM.
    pub client_key: Option<PathBuf>,
    /// Accounts that may use the proxy; all if left out.
    #[schemars(with = "Option<BTreeSet<String>>")]
    pub accounts: Option<BTreeSet<AccountId>>,
    /// The name under which the proxy is a VPC endpoint service instead of a public endpoint.
    pub vpc_endpoint_service: Option<String>,
    /// The owner of that service; any account if left out.
    #[schemars(with = "Option<String>")]
    pub vpc_endpoint_service_owner: Option<AccountId>,
    /// Time for one attempt; 250 if left out.
    pub timeout_ms: Option<NonZeroU16>,
    /// Request quota of each key store on each node; 1,800 if left out.
    pub requests_per_second: Option<NonZeroU32>,
}

/// `[[key_stores.hsm_clusters]]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterSection {
    /// The `CloudHsmClusterId`.
    pub id: String,
    /// The account that may use the cluster.
    #[schemars(with = "String")]
    pub account: AccountId,
    /// The PKCS#11 module.
    pub module: PathBuf,
    /// Environment variables of the module.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The certificate that `TrustAnchorCertificate` must be, PEM.
    pub trust_anchor: PathBuf,
    /// The tokens.
    pub hsms: Vec<HsmSection>,
    /// For a cluster that was restored from a backup: the first cluster of that history.
    pub original_cluster_id: Option<String>,
    /// False if key stores cannot be created or connected with the cluster; true if left out.
    pub active: Option<bool>,
    /// True if connecting replaces the PIN by a random one, as AWS KMS does; false if left out.
    pub rotate_password: Option<bool>,
    /// False if new ciphertexts are not decrypted as a check; true if left out.
    pub verify_ciphertexts: Option<bool>,
    /// Sessions of each node with each token; 8 if left out.
    pub sessions: Option<NonZeroU8>,
    /// Time for one call of the module; 3,000 if left out.
    pub timeout_ms: Option<NonZeroU16>,
    /// Request quota of the key store on each node; 1,800 if left out.
    pub requests_per_second: Option<NonZeroU32>,
}

/// One token of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HsmSection {
    /// The label of the token.
    pub token: String,
    /// Its Availability Zone, or several for a token whose vendor replicates its keys.
    pub zones: BTreeSet<String>,
}
