//! `meridian health`: checks that a node is ready; for containers that contain only the binary.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use http::{Method, StatusCode};
use meridian_client::{Endpoint, Url, authorities, send_once};
use meridian_node::config::{NodeConfig, USUAL_FILE};
use meridian_system::dns::{self, Proof};
use meridian_system::shown_text::without_credentials;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde_json::json;
use tokio::time::timeout;

use crate::output::Output;

const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// `meridian health`
#[derive(Debug, Args)]
pub(crate) struct HealthArguments {
    /// URL to check, such as http://127.0.0.1:7600/readyz. Defaults to the node configured in
    /// /etc/meridian/meridian.toml or, if that file doesn't exist, to `meridian dev` on this
    /// machine.
    #[arg(long)]
    url: Option<String>,
    /// PEM file with the CA that issued the node's API certificate, for HTTPS.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Skip certificate verification. Allowed only for loopback addresses (127.0.0.1 or ::1).
    #[arg(long, conflicts_with = "ca")]
    accept_any_certificate: bool,
}

/// Succeeds if the response of the URL has status 200.
pub(crate) fn check(arguments: &HealthArguments) -> Result<Output> {
    let url = arguments.url.clone().map_or_else(local_url, Ok)?;
    let shown = without_credentials(&url);
    let parsed = Url::parse(&url).with_context(|| format!("the URL {shown} is not valid"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let checked = runtime.block_on(require_ok(arguments, &parsed));
    runtime.shutdown_background(); // a lookup may still wait for a silent name server
    checked?;
    Output::new(&json!({"url": shown, "isReady": true}), "")
}

async fn require_ok(arguments: &HealthArguments, url: &Url) -> Result<()> {
    let addresses = dns::resolve(url.bare_host(), url.port, Proof::AddressOnly).await;
    let addresses = addresses.with_context(|| format!("resolving {}", url.authority))?;
    let tls = url.is_tls().then(|| client_config(arguments, &addresses)).transpose()?;
    let endpoint = Endpoint::with_tls(url, tls.map(Arc::new))?.at(addresses);
    let stream = timeout(TIMEOUT, endpoint.connect()).await;
    let stream = stream.with_context(|| format!("connecting to {}", url.authority))??;
    let request = endpoint.request(Method::GET, url.path.clone().into(), Vec::new());
    let response = timeout(TIMEOUT, send_once(stream, request)).await;
    let response = response.context("reading the response")??;
    let status = response.status;
    if status == StatusCode::OK {
        return Ok(());
    }
    // The body only explains the status, so an error in it must not hide that.
    let body = timeout(TIMEOUT, response.bytes(ANSWER_BYTES_MAX)).await;
    let body = body.ok().and_then(Result::ok).unwrap_or_default();
    bail!("HTTP/1.1 {status}\n{}", String::from_utf8_lossy(&body))
}

/// Returns the URL of the readiness check of the server on this machine.
fn local_url() -> Result<String> {
    let file = Path::new(USUAL_FILE);
    let api = file.exists().then(|| NodeConfig::load(file)).transpose()?.map(|config| config.api);
    let mut address = match (&api, std::env::var("MERIDIAN_DEV_LISTEN")) {
        (Some(api), _) => api.listen,
        (None, Ok(address)) => address.parse().context("MERIDIAN_DEV_LISTEN")?,
        (None, Err(_)) => (Ipv4Addr::LOCALHOST, 7600).into(),
    };
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    let scheme = if api.is_some_and(|api| api.tls_key.is_some()) { "https" } else { "http" };
    Ok(format!("{scheme}://{address}/readyz"))
}

fn client_config(arguments: &HealthArguments, addresses: &[SocketAddr]) -> Result<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let is_own_listener = arguments.url.is_none() && arguments.ca.is_none();
    if arguments.accept_any_certificate || is_own_listener {
        for address in addresses {
            ensure!(
                is_own_listener || address.ip().is_loopback(),
                "--accept-any-certificate only works for loopback addresses, and {address} isn't \
                 one; use --ca FILE instead"
            );
        }
        let verifier = Arc::new(AnyCertificate(provider));
        return Ok(builder
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth());
    }
    let file = arguments.ca.as_deref().context(
        "for HTTPS, pass --ca FILE, or --accept-any-certificate if the address is on this machine",
    )?;
    Ok(builder.with_root_certificates(authorities(Some(file))?).with_no_client_auth())
}

/// Accepts every certificate, but verifies that the server has its private key. The server is on
/// this machine, and the request contains no secret.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(
            message,
            certificate,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(
            message,
            certificate,
            signed,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
