//! Settings of one node: defaults < file < `MERIDIAN_*` environment. See `config/region.toml` for
//! every setting.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_key_stores::config::KeyStoresSection;
use meridian_model::{AccessKeyId, AccountId, EntityName, Partition, Region};
use meridian_service::{KeyWorkersConfig, OnStale, Prefill};
pub use reading::ConfigError;
use reading::require_none;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::logging::NODE_FILTER;

mod audit;
mod backup;
mod checks;
mod failover;
mod files;
mod key_stores;
mod monitoring;
mod openid;
mod reading;
mod sources;

pub use audit::AuditSection;
pub use backup::BackupSection;
pub use failover::{AnyConfig, FailoverSection, WitnessConfig, WitnessSection};
pub use key_stores::load_key_stores;
pub use monitoring::{ConsoleSection, NotificationsSection, QuotasSection};
pub use openid::OpenIdIssuerSection;
pub(crate) use sources::changed_settings;
pub use sources::{Setting, effective_settings};

/// The usual place of the configuration, in packages and containers.
pub const USUAL_FILE: &str = "/etc/meridian/meridian.toml";

/// Configuration of a node: the file that `meridian node --config FILE` reads.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// Identity of this node.
    pub node: NodeSection,
    /// Listener for clients.
    pub api: ApiSection,
    /// Listener for other nodes.
    pub peer: PeerSection,
    /// Listeners for operators.
    #[serde(default)]
    pub admin: AdminSection,
    /// Listener for monitoring tools.
    #[serde(default)]
    pub monitoring: MonitoringSection,
    /// Certificates for connections between nodes.
    pub tls: TlsSection,
    /// How the root key is stored.
    pub seal: SealSection,
    /// Raft timing.
    #[serde(default)]
    pub raft: RaftSection,
    /// Limits for stale reads.
    #[serde(default)]
    pub consistency: ConsistencySection,
    /// Limits on client connections and requests.
    #[serde(default)]
    pub limits: LimitsSection,
    /// The CAs to trust for attested recipients.
    #[serde(default)]
    pub attestation: AttestationSection,
    /// Location and retention of the audit trail.
    #[serde(default)]
    pub audit: AuditSection,
    /// Webhooks for events and alarms.
    #[serde(default)]
    pub notifications: NotificationsSection,
    /// Request quotas for accounts.
    #[serde(default)]
    pub quotas: QuotasSection,
    /// The web console, and which accounts can see the cluster in it.
    #[serde(default)]
    pub console: ConsoleSection,
    /// The recovery key, and scheduled backups.
    #[serde(default)]
    pub backup: BackupSection,
    /// Log format and filter.
    #[serde(default)]
    pub log: LogSection,
    /// All nodes in the Region.
    pub members: Vec<MemberSection>,
    /// The other Regions.
    #[serde(default)]
    pub peer_regions: Vec<PeerRegionSection>,
    /// Standalone witnesses for automatic failover.
    #[serde(default)]
    pub witnesses: Vec<WitnessSection>,
    /// The initial failover plan, which is used only if the Region has never had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverSection>,
    /// The node's private endpoints.
    #[serde(default)]
    pub vpc_endpoints: Vec<VpcEndpointSection>,
    /// Access keys that are managed outside IAM.
    #[serde(default)]
    pub credentials: Vec<CredentialSection>,
    /// External identity providers.
    #[serde(default)]
    pub openid_issuers: Vec<OpenIdIssuerSection>,
    /// The backends that custom key stores may use.
    #[serde(default)]
    pub key_stores: KeyStoresSection,
    /// The first administrator, who is created unless the account has ever had a user.
    pub administrator: Option<AdministratorSection>,
}

/// `[node]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeSection {
    /// The node's number, 1 or more.
    pub id: u64,
    /// The Region that the node belongs to.
    #[schemars(with = "String")]
    pub region: Region,
    /// The node's data directory.
    pub data_dir: PathBuf,
    /// The Region's partition.
    #[serde(default)]
    #[schemars(with = "String")]
    #[schemars(extend("enum" = [Partition::Aws, Partition::AwsCn, Partition::AwsUsGov]))]
    pub partition: Partition,
    /// The Region where identities are changed. Optional if the cluster has only one Region.
    #[schemars(with = "Option<String>")]
    pub identity_home_region: Option<Region>,
}

/// `[admin]`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdminSection {
    /// The Unix socket for operator commands. Default: `admin.sock` in the data directory.
    pub socket: Option<PathBuf>,
    /// Address for remote operators with a certificate from the cluster CA. Default: none.
    pub listen: Option<SocketAddr>,
    /// Requires an operator's signature for forced failovers in this and other Regions.
    #[serde(default)]
    pub require_approvals: bool,
}

/// `[monitoring]`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MonitoringSection {
    /// Address for health checks and Prometheus. By default, only the `[api]` listener and
    /// private endpoints serve them.
    pub listen: Option<SocketAddr>,
}

/// `[api]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApiSection {
    /// The address and port to listen on.
    pub listen: SocketAddr,
    /// Certificate chain in PEM format.
    pub tls_certificate: Option<PathBuf>,
    /// Private key in PEM format.
    pub tls_key: Option<PathBuf>,
    /// Addresses, networks or host names of gateways that are trusted to identify the client.
    #[serde(default)]
    pub trusted_gateways: Vec<String>,
    /// Allows plain HTTP on addresses that other machines can reach. The two settings for tests
    /// imply this.
    #[serde(default)]
    pub danger_allow_plain_http: bool,
    /// For tests only: lets any client inject faults and trigger promotions.
    #[serde(default)]
    pub danger_allow_faults: bool,
    /// For tests only: accepts the publicly known access keys of `meridian dev`.
    #[serde(default)]
    pub danger_allow_test_credentials: bool,
}

/// `[peer]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PeerSection {
    /// The address and port to listen on.
    pub listen: SocketAddr,
    /// Host and port at which other nodes reach this one.
    pub advertise: String,
}

/// `[tls]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsSection {
    /// The cluster's name. It must be the same on every node in every Region, and never change.
    /// Default: the fingerprint of the first certificate in `ca`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cluster_id: Option<String>,
    /// The cluster CA certificate.
    pub ca: PathBuf,
    /// The node's certificate.
    pub certificate: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
    /// The Region's certificate.
    pub region_certificate: PathBuf,
    /// The Region's private key.
    pub region_key: PathBuf,
}

impl TlsSection {
    fn paths(&mut self) -> [&mut PathBuf; 5] {
        let Self { ca, certificate, key, region_certificate, region_key, .. } = self;
        [ca, certificate, key, region_certificate, region_key]
    }
}

/// `[seal]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum SealSection {
    /// The root key in a file.
    File {
        /// The root key file, with mode 0600.
        path: PathBuf,
    },
    /// The root key in a file, sealed by a passphrase. The node starts sealed, until an operator
    /// enters the passphrase.
    Passphrase {
        /// The sealed root key file.
        path: PathBuf,
        /// A file with the passphrase, for nodes that must unseal without an operator.
        #[serde(default)]
        passphrase_file: Option<PathBuf>,
    },
}

impl SealSection {
    /// Returns the file of the root key.
    #[must_use]
    pub fn path(&self) -> &Path {
        let (Self::File { path } | Self::Passphrase { path, .. }) = self;
        path
    }

    /// Returns the file with the passphrase, if there is one.
    #[must_use]
    pub fn passphrase_file(&self) -> Option<&Path> {
        match self {
            Self::File { .. } => None,
            Self::Passphrase { passphrase_file, .. } => passphrase_file.as_deref(),
        }
    }
}

/// `[raft]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RaftSection {
    /// How often the leader sends heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest wait before an election.
    pub election_timeout_ms_min: u64,
    /// Longest wait before an election.
    pub election_timeout_ms_max: u64,
}

impl Default for RaftSection {
    fn default() -> Self {
        Self { heartbeat_ms: 100, election_timeout_ms_min: 500, election_timeout_ms_max: 800 }
    }
}

/// `[consistency]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConsistencySection {
    /// How long a node serves without hearing from its leader, and so can delay a revocation.
    pub max_staleness_ms: u64,
    /// What a node does when it can't reach its leader.
    pub on_stale: OnStale,
    /// How many hours deletions and expirations pause after time was skipped or a clock was wrong.
    pub deletion_grace_hours: u64,
}

impl Default for ConsistencySection {
    fn default() -> Self {
        Self { max_staleness_ms: 1_000, on_stale: OnStale::Refuse, deletion_grace_hours: 24 }
    }
}

impl ConsistencySection {
    /// The allowed staleness.
    #[must_use]
    pub const fn max_staleness(&self) -> Duration {
        Duration::from_millis(self.max_staleness_ms)
    }
}

/// `[limits]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsSection {
    /// Maximum number of concurrent client connections. The node lowers it if it doesn't have
    /// enough open files or memory.
    pub connections_max: usize,
    /// Maximum number of connections from one address. Default: half of `connections_max`.
    pub connections_per_address_max: Option<usize>,
    /// Maximum size of a request body.
    pub body_bytes_max: usize,
    /// How long the node waits for a complete request.
    pub request_timeout_ms: u64,
    /// How many RSA keys of each size to generate in advance.
    pub rsa_keys_ahead: usize,
    /// When the node starts generating RSA keys in advance.
    pub rsa_keys_filling: Prefill,
}

impl Default for LimitsSection {
    fn default() -> Self {
        let KeyWorkersConfig { rsa_keys_ahead, filling: rsa_keys_filling } =
            KeyWorkersConfig::default();
        Self {
            connections_max: 10_000,
            connections_per_address_max: None,
            body_bytes_max: 1 << 20,
            request_timeout_ms: 30_000,
            rsa_keys_ahead,
            rsa_keys_filling,
        }
    }
}

/// `[attestation]`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AttestationSection {
    /// CA certificate files in PEM format.
    pub roots: Vec<PathBuf>,
    /// SHA-256 fingerprints of CA certificates, in hexadecimal.
    pub root_fingerprints: Vec<String>,
}

/// `[log]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LogSection {
    /// Format of log lines.
    pub format: LogFormat,
    /// Log filter, in `RUST_LOG` syntax.
    pub filter: String,
}

impl Default for LogSection {
    fn default() -> Self {
        Self { format: LogFormat::Text, filter: NODE_FILTER.to_owned() }
    }
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text for people.
    Text,
    /// JSON for machines.
    Json,
}

/// `[[members]]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberSection {
    /// The node's number.
    pub id: u64,
    /// The node's peer address.
    pub address: String,
}

/// `[[peer_regions]]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PeerRegionSection {
    /// The other Region.
    #[schemars(with = "String")]
    pub region: Region,
    /// The nodes to connect to.
    pub members: Vec<MemberSection>,
    /// The URL of that Region's console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console_url: Option<String>,
}

/// `[[vpc_endpoints]]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VpcEndpointSection {
    /// The endpoint ID, which policies see as `aws:SourceVpce`.
    pub vpc_endpoint_id: String,
    /// The VPC ID, which policies see as `aws:SourceVpc`.
    pub vpc_id: Option<String>,
    /// The owner that policies see in `aws:VpceAccount` and `aws:SourceVpcArn`.
    /// Default: 000000000000.
    #[schemars(with = "Option<String>")]
    pub account: Option<AccountId>,
    /// The address and port to listen on.
    pub listen: SocketAddr,
    /// File that contains the endpoint policy. Without one, the endpoint allows everything.
    pub policy_file: Option<PathBuf>,
}

/// `[[credentials]]`
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CredentialSection {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret itself; prefer `secret_access_key_file`.
    pub secret_access_key: Option<String>,
    /// File that contains the secret, with mode 0600.
    pub secret_access_key_file: Option<PathBuf>,
    /// The account that the access key belongs to.
    #[schemars(with = "String")]
    pub account: AccountId,
    /// The user that the access key belongs to. Default: the account's root user.
    pub user: Option<String>,
    /// The service that the access key belongs to. It may call on behalf of users and roles.
    pub service: Option<String>,
    /// Accounts whose users, roles and resources the service may act for. Default: `account`.
    #[schemars(with = "Option<BTreeSet<String>>")]
    pub acts_for_accounts: Option<BTreeSet<AccountId>>,
}

impl std::fmt::Debug for CredentialSection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CredentialSection")
            .field("access_key_id", &self.access_key_id)
            .field("account", &self.account)
            .field("user", &self.user)
            .field("service", &self.service)
            .field("acts_for_accounts", &self.acts_for_accounts)
            .finish_non_exhaustive() // the secret stays out of logs
    }
}

/// `[administrator]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdministratorSection {
    /// The user's account.
    #[schemars(with = "String")]
    pub account: AccountId,
    /// The user name.
    #[schemars(with = "String")]
    pub user: EntityName,
    /// The user's access key ID.
    #[schemars(with = "String")]
    pub access_key_id: AccessKeyId,
    /// File that contains the secret, with mode 0600. It's needed until the user exists.
    pub secret_access_key_file: PathBuf,
    /// Deletes the secret file once the user exists.
    #[serde(default)]
    pub delete_secret_file: bool,
}

impl NodeConfig {
    /// Returns the path of the socket for operators.
    #[must_use]
    pub fn admin_socket(&self) -> PathBuf {
        let default = || self.node.data_dir.join(meridian_admin::SOCKET_FILE_NAME);
        self.admin.socket.clone().unwrap_or_else(default)
    }

    /// Reads `file` and the environment; relative paths become relative to the folder of the file.
    ///
    /// # Errors
    /// Names the file, the setting and the expected value.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        let mut config: Self = failover::read_instead_of::<_, WitnessConfig>(file, "witness")?;
        let folder = file.parent().unwrap_or(Path::new("."));
        // An absolute path replaces the folder.
        config.for_each_path(|path| *path = folder.join(&*path));
        require_none(file, [config.mistakes(), config.misspelled_variables()].concat())?;
        Ok(config)
    }

    /// Returns the JSON schema of the file.
    #[must_use]
    pub fn schema() -> serde_json::Value {
        let generator = schemars::generate::SchemaSettings::draft07().into_generator();
        generator.into_root_schema_for::<Self>().to_value()
    }

    /// The Region where identities are changed.
    #[must_use]
    pub fn identity_home(&self) -> Region {
        self.node.identity_home_region.clone().unwrap_or_else(|| self.node.region.clone())
    }

    /// Returns the files that a start reads. A new setting with a path counts unless it is listed
    /// here.
    pub(crate) fn into_needed_files(mut self) -> BTreeSet<PathBuf> {
        // A node creates these, or can do without them.
        self.admin.socket = None;
        self.audit.directory = None;
        self.backup.directory = None;
        self.administrator = None;
        let mut files = BTreeSet::new();
        self.for_each_path(|path| files.extend([path.clone()]));
        // These have their own checks and risks.
        for watched in [&self.node.data_dir, self.seal.path(), &self.backup.recovery_key] {
            files.remove(watched);
        }
        files
    }

    fn for_each_path(&mut self, mut visit: impl FnMut(&mut PathBuf)) {
        let (seal, passphrase) = match &mut self.seal {
            SealSection::File { path } => (path, None),
            SealSection::Passphrase { path, passphrase_file } => (path, passphrase_file.as_mut()),
        };
        let required = [&mut self.node.data_dir, seal].into_iter().chain(self.tls.paths());
        let optional =
            [&mut self.api.tls_certificate, &mut self.api.tls_key, &mut self.admin.socket]
                .into_iter()
                .flatten()
                .chain(passphrase)
                .chain(self.audit.paths())
                .chain(&mut self.notifications.ca);
        let credential_secrets = self
            .credentials
            .iter_mut()
            .filter_map(|credential| credential.secret_access_key_file.as_mut());
        let administrator_secret =
            self.administrator.iter_mut().map(|section| &mut section.secret_access_key_file);
        let secrets = credential_secrets.chain(administrator_secret);
        let roots = self.attestation.roots.iter_mut();
        let issuers = self.openid_issuers.iter_mut();
        let issuer_files =
            issuers.flat_map(|issuer| issuer.keys_file.iter_mut().chain(&mut issuer.ca));
        let policies =
            self.vpc_endpoints.iter_mut().filter_map(|endpoint| endpoint.policy_file.as_mut());
        let lists =
            secrets.chain(roots).chain(policies).chain(issuer_files).chain(self.key_stores.paths());
        for path in required.chain(optional).chain(lists).chain(self.backup.paths()) {
            visit(path);
        }
    }
}

#[cfg(test)]
mod tests;
