//! `meridian kms-plugin`: a KMS provider (API version 2) for any AWS KMS endpoint.
//!
//! `provider` has the three calls, `failover` chooses the server, `server` sends the requests, and
//! `key_version` is the key ID that Kubernetes stores. `failure` classifies errors. `current_key`
//! and `history` keep the key ID from going back. `connection` and `authority` read the socket.
//!
//! Always true: the plugin keeps no key and no plaintext, and returns only ciphertexts that it has
//! decrypted once.

mod authority;
mod connection;
mod current_key;
mod failover;
mod failure;
mod history;
mod key_version;
mod provider;
mod server;

#[allow(missing_docs, clippy::pedantic, clippy::all, unreachable_pub)]
mod proto {
    tonic::include_proto!("v2");
}

use std::fs::{self, Permissions};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::LocalBoxFuture;
use futures::{FutureExt, TryStreamExt};
use meridian_client::{CredentialSettings, Credentials, Route};
use meridian_model::{KeyId, Region};
use meridian_system::shown_text::server_url;
use meridian_system::time_text::parse_duration;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;

use self::connection::Connection;
use self::current_key::CurrentKey;
use self::failover::Servers;
use self::proto::key_management_service_server::KeyManagementServiceServer;
use self::provider::Provider;
use self::server::Server;

/// Kubernetes allows 32 KiB of annotations and 1 KiB each for ciphertext and key ID.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Run a KMS plugin that encrypts Kubernetes Secrets with Meridian or AWS KMS.
#[derive(Debug, clap::Args)]
pub struct PluginArguments {
    /// ID, ARN or alias of a symmetric encryption key.
    #[arg(long)]
    key_id: String,
    /// Socket that the Kubernetes API server connects to, such as unix:///run/meridian/kms.sock.
    #[arg(long, value_name = "SOCKET", value_parser = parse_socket)]
    listen: PathBuf,
    /// Comma-separated list of server URLs in the key's Region.
    #[arg(
        long,
        value_name = "URLS",
        env = "AWS_ENDPOINT_URL",
        value_delimiter = ',',
        required = true
    )]
    #[arg(value_parser = server_url)]
    endpoint: Vec<String>,
    /// The key's Region. Not needed if --key-id is an ARN or AWS_DEFAULT_REGION is set.
    #[arg(long, env = "AWS_REGION")]
    region: Option<Region>,
    /// Fallback server in a Region that has a replica of the key. It is used when the servers
    /// listed before it are unavailable. Can be repeated.
    #[arg(long, value_name = "REGION=URL", value_parser = parse_replica)]
    replica: Vec<(Region, String)>,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, env = "AWS_CA_BUNDLE", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Credentials file in the same format as ~/.aws/credentials. It is read again for every call,
    /// using the profile in AWS_PROFILE or else `default`. Without this flag, credentials come from
    /// the environment.
    #[arg(long, env = "AWS_SHARED_CREDENTIALS_FILE", value_name = "FILE")]
    credentials_file: Option<PathBuf>,
    /// Allow fetching credentials from the container or instance metadata service.
    #[arg(long)]
    metadata_credentials: bool,
    /// Connect through the proxy in HTTPS_PROXY, except to hosts listed in NO_PROXY.
    #[arg(long)]
    use_proxy: bool,
    /// Time limit for each call, including retries. Keep it below the API server's timeout.
    #[arg(long, value_name = "DURATION", default_value = "2500ms", value_parser = parse_timeout)]
    timeout: Duration,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    let is_allowed = (Duration::from_millis(100)..=Duration::from_mins(1)).contains(&time);
    is_allowed.then_some(time).ok_or_else(|| "must be between 100ms and 60s".to_owned())
}

fn parse_socket(text: &str) -> Result<PathBuf, &'static str> {
    match text.strip_prefix("unix://") {
        Some(path) if path.starts_with("/@") => {
            Err("any local user can connect to an abstract socket; use a file path instead")
        }
        Some(path) if path.starts_with('/') => Ok(path.into()),
        _ => Err("must be unix:// followed by an absolute path"),
    }
}

fn parse_replica(text: &str) -> Result<(Region, String)> {
    let (region, url) = text.split_once('=').context("must be REGION=URL")?;
    Ok((region.parse()?, server_url(url)?))
}

impl PluginArguments {
    fn region(&self) -> Result<Region> {
        let of_arn = self.key_id.split(':').nth(3).map(str::to_owned);
        let given = || self.region.as_ref().map(Region::to_string);
        let name = of_arn.or_else(given).or_else(|| std::env::var("AWS_DEFAULT_REGION").ok());
        Ok(name.context("pass --region, or use an ARN for --key-id")?.parse()?)
    }

    fn route(&self) -> Route {
        Route { ca: self.ca.clone(), use_proxy: self.use_proxy }
    }

    fn credentials(&self, region: &Region) -> Result<Credentials> {
        let replicas = self.replica.iter().map(|(_, url)| url);
        let credentials = Credentials::new(CredentialSettings {
            file: self.credentials_file.clone(),
            file_profile: std::env::var("AWS_PROFILE").ok().filter(|name| !name.is_empty()),
            allows_metadata: self.metadata_credentials,
            region: region.to_string(),
            endpoints: self.endpoint.iter().chain(replicas).cloned().collect(),
            route: self.route(),
        });
        credentials.check()?;
        Ok(credentials)
    }

    async fn servers(&self) -> Result<Vec<Server>> {
        // An alias could name an unrelated key in another Region.
        let id = self.key_id.split_once(":key/").map_or(self.key_id.as_str(), |(_, id)| id);
        ensure!(
            self.replica.is_empty() || id.parse().is_ok_and(KeyId::is_multi_region),
            "--replica needs the ID or ARN of a multi-Region key (mrk-...) in --key-id"
        );
        let region = self.region()?;
        let credentials = self.credentials(&region)?;
        let own = self.endpoint.iter().map(|url| (&region, url));
        let mut servers = Vec::new();
        for (region, url) in own.chain(self.replica.iter().map(|(region, url)| (region, url))) {
            servers
                .push(Server::new(region.clone(), url, &self.route(), credentials.clone()).await?);
        }
        Ok(servers)
    }
}

/// Serves the API server until `stop` completes. Starts even if no KMS can be reached.
///
/// # Errors
/// If an argument is invalid, or the socket cannot be created.
#[must_use]
pub fn run<'a>(
    arguments: &'a PluginArguments,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(serve(arguments, stop))
}

async fn serve(arguments: &PluginArguments, stop: LocalBoxFuture<'_, ()>) -> Result<()> {
    let timeout = arguments.timeout;
    let servers = Servers::new(arguments.servers().await?, timeout);
    let provider = Provider { key: CurrentKey::new(arguments.key_id.clone()), servers };
    let service =
        KeyManagementServiceServer::new(provider).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let path = &arguments.listen;
    let listener =
        bind(path).with_context(|| format!("listening on {} (--listen)", path.display()))?;
    tracing::info!(socket = %path.display(), "serving");
    let stop = stop.shared();
    let serving = tonic::transport::Server::builder().serve_with_incoming_shutdown(
        service,
        UnixListenerStream::new(listener).map_ok(Connection::new),
        stop.clone(),
    );
    tokio::select! {
        served = serving => Ok(served?),
        () = stop.then(|()| tokio::time::sleep(timeout)) => Ok(()),
    }
}

/// Creates the socket, for this user only. Replaces that of a plugin that has ended.
fn bind(path: &Path) -> Result<UnixListener> {
    if let Ok(found) = fs::symlink_metadata(path) {
        ensure!(found.file_type().is_socket(), "it is not a socket; choose another path");
        ensure!(UnixStream::connect(path).is_err(), "it is in use; stop the other plugin first");
        fs::remove_file(path)?;
    }
    path.parent().map(fs::create_dir_all).transpose()?;
    // The umask of the process is 077, so no other user can connect before the mode is set.
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}
