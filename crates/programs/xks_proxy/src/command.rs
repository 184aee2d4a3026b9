//! The command line, and the start of the proxy.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use futures::future::LocalBoxFuture;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_client::{Endpoint, Signer, authorities};
use meridian_model::{Clock, Region};
use meridian_server::{Limits, Listener, reload_on_hangup};
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use tokio::net::TcpListener;
use tokio::signal::unix::Signal;
use tokio_util::sync::CancellationToken;

use crate::cluster::KmsBackend;
use crate::credentials::Credential;
use crate::serving::Proxy;

/// Twice the longest request of the specification.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Run an external key store (XKS) proxy backed by a cluster's HMAC_256 keys.
///
/// AWS KMS or another Meridian cluster can use the proxy as an external key store. The proxy calls
/// the backing cluster with the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and
/// exposes every key for which those credentials allow kms:DescribeKey and kms:GenerateMac. Health
/// checks also need kms:GenerateRandom.
#[derive(Debug, Args)]
pub struct ProxyArguments {
    /// Address to listen on. AWS KMS only connects to port 443.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7443")]
    listen: SocketAddr,
    /// PEM file with the proxy's certificate chain.
    #[arg(long, value_name = "FILE")]
    tls_certificate: PathBuf,
    /// PEM file with the certificate's private key.
    #[arg(long, value_name = "FILE")]
    tls_key: PathBuf,
    /// AWS KMS proxy configuration file, containing a URI path and a credential. It is created if
    /// it doesn't exist. Pass two files while you rotate the credential.
    #[arg(long, value_name = "FILE", required = true)]
    credential: Vec<PathBuf>,
    /// Require mutual TLS, with a client certificate issued by a CA in this PEM file.
    #[arg(long, value_name = "FILE", requires = "client_name")]
    client_ca: Option<PathBuf>,
    /// DNS name that the client certificate must have, such as cks.kms.us-east-1.amazonaws.com.
    #[arg(long, value_name = "NAME", requires = "client_ca")]
    client_name: Option<String>,
    /// Comma-separated list of node URLs, all in the same Region.
    #[arg(
        long,
        env = "AWS_ENDPOINT_URL",
        value_name = "URLS",
        value_delimiter = ',',
        required = true
    )]
    endpoint: Vec<String>,
    /// PEM file with the CA certificates to trust for HTTPS. Defaults to the system's CAs.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Region that those nodes belong to.
    #[arg(long, env = "AWS_DEFAULT_REGION")]
    region: Region,
    /// How long to cache derived keys, in milliseconds. The cluster doesn't authorize or audit
    /// requests that are served from the cache, and disabling a key takes this much longer to have
    /// an effect.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    key_cache_ms: u16,
}

/// Runs the proxy until `stop` is ready. Each of the `hangups` reloads the certificates.
///
/// # Errors
/// If a file, the address or the credentials cannot be used.
pub fn run<'a>(
    arguments: &'a ProxyArguments,
    clock: Arc<dyn Clock>,
    hangups: Signal,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(serve(arguments, clock, hangups, stop))
}

async fn serve(
    arguments: &ProxyArguments,
    clock: Arc<dyn Clock>,
    hangups: Signal,
    stop: LocalBoxFuture<'_, ()>,
) -> Result<()> {
    let server_config = tls(arguments)?;
    let nodes = endpoints(arguments)?;
    let cluster = cluster(arguments, nodes.clone(), Arc::clone(&clock))?;
    let client_name = arguments.client_name.clone().map(ServerName::try_from);
    let client_name = client_name.transpose().context("--client-name")?;
    let address = arguments.listen;
    let socket = TcpListener::bind(address)
        .await
        .with_context(|| format!("listening on {address}; choose another with --listen"))?;
    let credentials = arguments.credential.iter().map(|file| Credential::load_or_make(file));
    let proxy =
        Proxy { credentials: credentials.collect::<Result<_>>()?, client_name, cluster, clock };
    let limits = Limits { body_bytes_max: BODY_BYTES_MAX, ..Limits::default() };
    let listener =
        Listener::new(&limits, Some(server_config)).context("starting the connection threads")?;
    tracing::info!(address = %socket.local_addr()?, "the XKS proxy is serving");
    let shutdown = CancellationToken::new();
    let stopping = async {
        stop.await;
        shutdown.cancel();
    };
    let reloading = reload_on_hangup(hangups, || reload(arguments, &listener, &nodes));
    tokio::join!(
        listener.serve_protocol(socket, proxy, limits, shutdown.clone()),
        shutdown.run_until_cancelled(reloading),
        stopping
    );
    Ok(())
}

fn reload(arguments: &ProxyArguments, listener: &Listener, nodes: &[Endpoint]) -> Result<()> {
    let reloaded = endpoints(arguments)?;
    meridian_server::tls::require_unexpired(&arguments.tls_certificate)?;
    listener.replace_tls(tls(arguments)?);
    for (node, new) in nodes.iter().zip(&reloaded) {
        node.adopt_authorities(new);
    }
    Ok(())
}

fn endpoints(arguments: &ProxyArguments) -> Result<Vec<Endpoint>> {
    arguments.endpoint.iter().map(|url| Endpoint::parse(url, arguments.ca.as_deref())).collect()
}

fn tls(arguments: &ProxyArguments) -> Result<Arc<ServerConfig>> {
    let plain = meridian_server::tls::server_config_from_files(
        &arguments.tls_certificate,
        &arguments.tls_key,
    )
    .context("--tls-certificate and --tls-key")?;
    let Some(file) = &arguments.client_ca else { return Ok(plain) };
    let (roots, provider) =
        (authorities(Some(file)).context("--client-ca")?, plain.crypto_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider));
    let mut mutual = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier.build()?)
        .with_cert_resolver(Arc::clone(&plain.cert_resolver));
    mutual.alpn_protocols.clone_from(&plain.alpn_protocols);
    Ok(Arc::new(mutual))
}

fn cluster(
    arguments: &ProxyArguments,
    endpoints: Vec<Endpoint>,
    clock: Arc<dyn Clock>,
) -> Result<KmsBackend> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let required =
        |name| variable(name).with_context(|| format!("no credentials: {name} is not set"));
    let credentials = ClientCredentials::new(
        &required("AWS_ACCESS_KEY_ID")?,
        &required("AWS_SECRET_ACCESS_KEY")?,
    );
    if !endpoints.iter().all(Endpoint::is_tls) {
        tracing::warn!(
            "derived keys are being fetched from the cluster over plain HTTP; use HTTPS endpoints"
        );
    }
    let mut signer = Signer::new(credentials, arguments.region.clone(), &endpoints[0]);
    if let Some(token) = variable("AWS_SESSION_TOKEN") {
        signer = signer.with_session_token(&token)?;
    }
    let key_lifetime = Duration::from_millis(arguments.key_cache_ms.into());
    Ok(KmsBackend::new(endpoints, signer, clock, key_lifetime))
}
