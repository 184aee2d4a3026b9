//! `meridian health`: checks that a node is ready; for containers that contain only the binary.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use meridian_node::config::{NodeConfig, USUAL_FILE};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme,
    StreamOwned,
};
use serde_json::json;

use crate::output::Output;

const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// `meridian health`
#[derive(Debug, Args)]
pub(crate) struct HealthArguments {
    /// URL to check, such as http://127.0.0.1:7600/readyz. By default: the node of
    /// /etc/meridian/meridian.toml, or else `meridian dev` on this machine.
    #[arg(long)]
    url: Option<String>,
    /// PEM file with the authorities of the node's API certificate; for https.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Accept any certificate; only for https to an address of this machine (127.0.0.1, ::1).
    #[arg(long, conflicts_with = "ca")]
    accept_any_certificate: bool,
}

/// Succeeds if the response of the URL has status 200.
pub(crate) fn check(arguments: &HealthArguments) -> Result<Output> {
    let url = arguments.url.clone().map_or_else(local_url, Ok)?;
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    ensure!(matches!(scheme, "http" | "https"), "the URL must begin with http:// or https://");
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_tls = scheme == "https";
    let port = port(authority).unwrap_or(if is_tls { 443 } else { 80 });
    let addresses = meridian_system::dns::resolve_blocking(host(authority), port)
        .with_context(|| format!("resolving {authority}"))?;
    let tls = if is_tls { Some(client_config(arguments, &addresses)?) } else { None };
    let stream = connect(&addresses).with_context(|| format!("connecting to {authority}"))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let response = match tls {
        None => send_get(stream, authority, path)?,
        Some(config) => {
            let name =
                ServerName::try_from(host(authority).to_owned()).context("the host of the URL")?;
            let connection =
                ClientConnection::new(Arc::new(config), name).context("preparing TLS")?;
            send_get(StreamOwned::new(connection, stream), authority, path)?
        }
    };
    let status = response.lines().next().unwrap_or_default();
    if status.split(' ').nth(1) == Some("200") {
        return Output::new(&json!({"url": url, "isReady": true}), "");
    }
    let body = response.split("\r\n\r\n").nth(1).unwrap_or_default();
    bail!("{status}\n{body}")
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

fn send_get(mut stream: impl Read + Write, authority: &str, path: &str) -> Result<String> {
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n")
        .context("sending the request")?;
    let mut response = String::new();
    stream.take(ANSWER_BYTES_MAX).read_to_string(&mut response).context("reading the response")?;
    Ok(response)
}

/// Tries the addresses in their order: a server often listens on only one address of its name.
fn connect(addresses: &[SocketAddr]) -> Result<TcpStream> {
    let mut first_error = None;
    for address in addresses {
        match TcpStream::connect_timeout(address, TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.context("the host has no address")?.into())
}

/// Returns the port of `HOST:PORT` or `[IPv6]:PORT`.
fn port(authority: &str) -> Option<u16> {
    authority.rsplit_once(':')?.1.parse().ok()
}

/// Returns the host of `HOST:PORT`, `[IPv6]:PORT` or `HOST`.
fn host(authority: &str) -> &str {
    if let Some((address, _)) = authority.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address;
    }
    authority.split_once(':').map_or(authority, |(host, _)| host)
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
                "--accept-any-certificate is only for addresses of this machine, and {address} is \
                 not one; use --ca FILE"
            );
        }
        let verifier = Arc::new(AnyCertificate(provider));
        return Ok(builder
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth());
    }
    let file = arguments.ca.as_deref().context(
        "https needs --ca FILE or, for an address of this machine, --accept-any-certificate",
    )?;
    Ok(builder.with_root_certificates(authorities(file)?).with_no_client_auth())
}

fn authorities(file: &Path) -> Result<RootCertStore> {
    let read = || format!("reading {}", file.display());
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(file).with_context(read)? {
        roots.add(certificate.with_context(read)?).with_context(read)?;
    }
    ensure!(!roots.is_empty(), "{} contains no certificate", file.display());
    Ok(roots)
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

#[cfg(test)]
mod tests {
    use super::host;

    #[test]
    fn the_host_of_a_url_has_no_port() {
        for (authority, expected) in [
            ("127.0.0.1:7600", "127.0.0.1"),
            ("[::1]:7600", "::1"),
            ("kms.example.com", "kms.example.com"),
        ] {
            assert_eq!(host(authority), expected);
        }
    }
}
