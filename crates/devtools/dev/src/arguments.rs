//! The settings of a local cluster.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use meridian_deployment::failover::parse_after;
use meridian_gateway::{SharedService, Upstream};
use meridian_identity::credentials::{DEV_ACCOUNT, DevCredentials, MadeUpKeys};
use meridian_model::{AccountId, Region};
use meridian_monitoring::topics::{AllowedUrl, Receivers};
use meridian_node::config::OpenIdIssuerSection;
use meridian_system::shown_text::server_url;
use rustls::pki_types::ServerName;

/// Arguments of `meridian dev`.
#[derive(Clone, Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub struct DevArguments {
    /// Address for the gateway, which serves all Regions. The Regions also listen on the
    /// consecutive ports after it. With port 0, the system picks all plain HTTP ports.
    #[arg(long, env = "MERIDIAN_DEV_LISTEN", default_value = "127.0.0.1:7600")]
    #[arg(value_name = "IP:PORT")]
    pub listen: SocketAddr,
    /// Allow a --listen address that other machines can reach, and accept requests from web pages
    /// on private networks. Anyone who can connect gets full access to every account.
    #[arg(long, env = "MERIDIAN_DEV_DANGER_ALLOW_REMOTE")]
    pub danger_allow_remote: bool,
    /// Serve HTTPS as well as HTTP. The startup message tells you which CA to trust.
    #[arg(long, env = "MERIDIAN_DEV_TLS")]
    pub tls: bool,
    /// HTTPS port for the gateway. The Regions also listen on the consecutive ports after it.
    #[arg(
        long,
        env = "MERIDIAN_DEV_TLS_PORT",
        value_name = "PORT",
        default_value_t = 7643,
        value_parser = clap::value_parser!(u16).range(1..),
        requires = "tls"
    )]
    pub tls_port: u16,
    /// Extra host name or IP address to include in the HTTPS certificate, such as
    /// kms.us-east-1.amazonaws.com for a client whose endpoint you can't change. Can be repeated.
    #[arg(
        long = "tls-name",
        value_name = "HOST",
        value_parser = parse_host,
        requires = "tls"
    )]
    pub tls_names: Vec<ServerName<'static>>,
    /// Comma-separated list of Region names.
    #[arg(
        long,
        env = "MERIDIAN_DEV_REGIONS",
        value_delimiter = ',',
        default_value = "us-east-1,us-west-2,eu-west-1,ap-southeast-1"
    )]
    pub regions: Vec<Region>,
    /// The identity home of a new cluster, if it isn't the first Region.
    #[arg(skip)]
    pub identity_home: Option<Region>,
    /// Number of nodes in each Region.
    #[arg(
        long, value_name = "N",
        env = "MERIDIAN_DEV_NODES_PER_REGION",
        default_value_t = 3,
        value_parser = clap::value_parser!(u64).range(1..=7)
    )]
    pub nodes_per_region: u64,
    /// Directory to store the cluster's data in. The data is kept across restarts.
    #[arg(long, env = "MERIDIAN_DEV_DATA_DIR", default_value = "./data")]
    #[arg(value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Store the data in a temporary directory that is deleted on exit.
    #[arg(long, env = "MERIDIAN_DEV_EPHEMERAL")]
    pub ephemeral: bool,
    /// Like --ephemeral, but keep the directory in memory (/dev/shm) where available.
    #[arg(long, env = "MERIDIAN_DEV_IN_MEMORY")]
    pub in_memory: bool,
    /// Create the keys and aliases listed in this file, with fixed IDs and key material. Accepts
    /// TOML, or the YAML format used by Local KMS.
    #[arg(long = "seed-file", env = "MERIDIAN_DEV_SEED", value_name = "FILE")]
    pub seed: Option<PathBuf>,
    /// Account ID for the `test` access key, and for seeded keys that don't specify an account.
    #[arg(long, env = "MERIDIAN_DEV_ACCOUNT", default_value = DEV_ACCOUNT)]
    pub account: AccountId,
    /// Treat made-up access keys (such as `foo`) and an emulator's credentials like the `test`
    /// access key. Also lets policies refer to roles and AWS managed policies that Meridian doesn't
    /// know. Credentials issued by Meridian's own IAM and STS are still verified.
    #[arg(long, env = "MERIDIAN_DEV_ANY_CREDENTIALS")]
    pub any_credentials: bool,
    /// Forward requests for other AWS services to this emulator, such as moto or LocalStack.
    #[arg(long, env = "MERIDIAN_DEV_UPSTREAM", value_name = "URL", value_parser = server_url)]
    pub upstream: Option<String>,
    /// Comma-separated list of services that the emulator should handle instead of Meridian. `iam`
    /// and `sts` imply --any-credentials.
    #[arg(long, env = "MERIDIAN_DEV_UPSTREAM_SERVICES", value_name = "SERVICES", value_enum)]
    #[arg(value_delimiter = ',', ignore_case = true, requires = "upstream")]
    pub upstream_services: Vec<SharedService>,
    /// Skip the parts of a CloudFormation template that Meridian doesn't have, instead of rejecting
    /// the template.
    #[arg(long, env = "MERIDIAN_DEV_SKIP_UNSUPPORTED_RESOURCES")]
    pub skip_unsupported_resources: bool,
    /// Clock that all Regions use.
    #[arg(long, env = "MERIDIAN_DEV_CLOCK", value_enum, default_value_t = ClockKind::System)]
    pub clock: ClockKind,
    /// Enable automatic failover, with each Region using the next one in the list as its standby.
    /// With only two Regions, a witness is added.
    #[arg(long, env = "MERIDIAN_DEV_FAILOVER")]
    pub failover: bool,
    /// How long a Region must be unreachable before its standby takes over. At least 5s, rounded up
    /// to whole seconds.
    #[arg(
        long,
        env = "MERIDIAN_DEV_FAILOVER_AFTER",
        value_name = "DURATION",
        default_value = "15s"
    )]
    #[arg(value_parser = parse_after, requires = "failover")]
    pub failover_after: u32,
    /// One-way delay to add to every message between Regions, in milliseconds.
    #[arg(long, value_name = "MS", env = "MERIDIAN_DEV_LINK_DELAY_MS", default_value_t = 0)]
    pub link_delay_ms: u64,
    /// PEM file with the CA certificates to trust for recipient attestation. Can be repeated.
    #[arg(long = "attestation-root", value_name = "FILE")]
    pub attestation_roots: Vec<PathBuf>,
    /// OpenID Connect provider whose users can assume roles. Pass the issuer URL, then the file or
    /// URL of its JSON Web Key Set. Can be repeated.
    #[arg(long = "openid-issuer", value_name = "URL=KEYS", value_parser = parse_openid_issuer)]
    pub openid_issuers: Vec<OpenIdIssuerSection>,
    /// File that lists the XKS proxies and HSM clusters available to custom key stores, in the same
    /// format as the `key_stores` section in config/region.toml.
    #[arg(long, env = "MERIDIAN_DEV_KEY_STORES", value_name = "FILE")]
    pub key_stores: Option<PathBuf>,
    /// Allow topics to deliver to this webhook URL and any path below it. Webhooks on this machine
    /// are always allowed. Can be repeated.
    #[arg(
        long = "allow-webhook",
        env = "MERIDIAN_DEV_ALLOW_WEBHOOK",
        value_name = "URL",
        value_delimiter = ','
    )]
    pub allowed_webhooks: Vec<AllowedUrl>,
    /// Enforce the AWS KMS request rate quotas, such as five CreateKey calls per second.
    #[arg(long, env = "MERIDIAN_DEV_ENFORCE_RATES")]
    pub enforce_rates: bool,
}

impl DevArguments {
    /// Returns the settings for metrics, notifications and quotas.
    pub(crate) fn monitoring(&self) -> meridian_monitoring::Settings {
        let allowed = self.allowed_webhooks.clone();
        meridian_monitoring::Settings {
            receivers: Receivers { allowed, allows_loopback: true, ca_file: None },
            enforces_rates: self.enforce_rates,
            cluster_accounts: Vec::new(),
            is_for_development: true,
        }
    }

    /// Returns the access keys that every client may use.
    pub(crate) fn credentials(&self) -> DevCredentials {
        let accepts_any = self.any_credentials
            || self.upstream_services.iter().any(|service| service.issues_credentials());
        let made_up = if accepts_any { MadeUpKeys::Accepted } else { MadeUpKeys::Explained };
        DevCredentials::danger_of_account(self.account, made_up)
    }
}

/// Returns the emulator that this process's own AWS clients would use: `AWS_ENDPOINT_URL`, if that
/// is the URL of a server.
#[must_use]
pub fn inherited_upstream() -> Option<String> {
    let url = server_url(&std::env::var("AWS_ENDPOINT_URL").ok()?).ok()?;
    Upstream::new(&url, &[], Arc::default()).is_ok().then_some(url)
}

/// A source of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClockKind {
    /// The system clock.
    System,
    /// A clock that moves only when you run `meridian clock advance`.
    Virtual,
}

fn parse_host(text: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(text.to_owned())
        .map_err(|_| "must be a host name or an IP address, without a port".to_owned())
}

fn parse_openid_issuer(text: &str) -> Result<OpenIdIssuerSection, String> {
    let (url, keys) = text
        .split_once('=')
        .ok_or("expected URL=KEYS, where KEYS is the file or URL of a JSON Web Key Set")?;
    let section = OpenIdIssuerSection::new(url, keys);
    let mut mistakes = Vec::new();
    section.check(&mut |is_right, mistake| {
        if !is_right {
            mistakes.push(mistake);
        }
    });
    if mistakes.is_empty() { Ok(section) } else { Err(mistakes.join("; ")) }
}
