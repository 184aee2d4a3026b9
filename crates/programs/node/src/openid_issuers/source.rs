//! Reads a JSON Web Key Set from a file or a URL, within limits of time and size.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::uri::Scheme;
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use meridian_identity::web_identity::{DOCUMENT_LEN_MAX, KeySet};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::config::OpenIdIssuerSection;

/// Maximum time for a read. Requests may wait for it.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// The place of a document.
#[derive(Debug)]
pub(super) enum KeySource {
    File(PathBuf),
    Url(KeysUrl),
}

/// The address of a document.
pub(super) struct KeysUrl {
    uri: Uri,
    /// `None` for plain HTTP, which is only possible on this machine.
    tls: Option<TlsConnector>,
}

impl fmt::Debug for KeysUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeysUrl({})", self.uri)
    }
}

/// Parses the URL of a document.
///
/// # Errors
/// Says what it must be.
pub(crate) fn parse_keys_url(text: &str) -> Result<Uri, &'static str> {
    let uri: Uri = text.parse().map_err(|_| MISTAKE)?;
    let host = uri.host().filter(|host| !host.is_empty()).ok_or(MISTAKE)?;
    let is_loopback = || ip_address(host).is_some_and(|address| address.is_loopback());
    let is_allowed = uri.scheme() == Some(&Scheme::HTTPS)
        || uri.scheme() == Some(&Scheme::HTTP) && is_loopback();
    let has_user = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
    if is_allowed && !has_user { Ok(uri) } else { Err(MISTAKE) }
}

const MISTAKE: &str = "must begin with https://, or http:// and a loopback address";

fn ip_address(host: &str) -> Option<IpAddr> {
    host.trim_start_matches('[').trim_end_matches(']').parse().ok()
}

impl KeySource {
    pub(super) fn new(section: &OpenIdIssuerSection) -> Result<Self> {
        if let Some(file) = &section.keys_file {
            return Ok(Self::File(file.clone()));
        }
        let text = section.keys_url.as_deref().unwrap_or_default();
        let uri = parse_keys_url(text).map_err(|mistake| anyhow!("keys_url {mistake}"))?;
        let is_secure = uri.scheme() == Some(&Scheme::HTTPS);
        let tls = is_secure.then(|| tls_connector(section.ca.as_deref())).transpose()?;
        Ok(Self::Url(KeysUrl { uri, tls }))
    }

    /// Reads the document.
    pub(super) async fn read(&self) -> Result<KeySet> {
        let (place, read) = match self {
            Self::File(file) => {
                (file.display().to_string(), timeout(READ_TIME_MAX, read_file(file)).await)
            }
            Self::Url(url) => (url.uri.to_string(), timeout(READ_TIME_MAX, url.fetch()).await),
        };
        let seconds = READ_TIME_MAX.as_secs();
        let document = read
            .unwrap_or_else(|_| Err(anyhow!("no complete answer within {seconds} s")))
            .with_context(|| format!("reading {place}"))?;
        KeySet::parse(&document).with_context(|| format!("{place} cannot be used"))
    }
}

async fn read_file(file: &Path) -> Result<Bytes> {
    let mut document = Vec::new();
    // one byte more, so that a longer document is recognized
    let len_max = DOCUMENT_LEN_MAX as u64 + 1;
    tokio::fs::File::open(file).await?.take(len_max).read_to_end(&mut document).await?;
    Ok(document.into())
}

impl KeysUrl {
    /// Fetches the document. Redirects are not followed.
    async fn fetch(&self) -> Result<Bytes> {
        let host = self.uri.host().unwrap_or_default();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let default_port = if self.tls.is_some() { 443 } else { 80 };
        let port = self.uri.port_u16().unwrap_or(default_port);
        let stream = meridian_system::dns::connect(host, port).await.context("no connection")?;
        let Some(connector) = &self.tls else { return exchange(stream, &self.uri).await };
        let name = ServerName::try_from(host.to_owned()).context("the host name")?;
        let stream = connector.connect(name, stream).await.context("no TLS connection")?;
        exchange(stream, &self.uri).await
    }
}

/// Sends one request over `stream`, and returns the body of the response.
async fn exchange<S>(stream: S, uri: &Uri) -> Result<Bytes>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let authority = uri.authority().context("the URL has no host")?.as_str();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let request = Request::get(path)
        .header(HOST, authority)
        // The API server of Kubernetes offers only the first type.
        .header(ACCEPT, "application/jwk-set+json, application/json, */*;q=0.1")
        .header(USER_AGENT, "meridian")
        .body(Empty::<Bytes>::new())?;
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    let driven = async move {
        let _ = connection.await; // the response has the same error
        std::future::pending().await
    };
    tokio::select! {
        response = receive(sender, request) => response,
        response = driven => response,
    }
}

async fn receive(
    mut sender: SendRequest<Empty<Bytes>>,
    request: Request<Empty<Bytes>>,
) -> Result<Bytes> {
    let response = sender.send_request(request).await?;
    let status = response.status();
    ensure!(status == StatusCode::OK, "the answer has the status {status}, not 200 OK");
    let body = Limited::new(response.into_body(), DOCUMENT_LEN_MAX).collect().await;
    Ok(body.map_err(|error| anyhow!("the answer is incomplete or too long: {error}"))?.to_bytes())
}

/// Returns a connector that trusts the authorities in `ca`, or those of the system.
fn tls_connector(ca: Option<&Path>) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    match ca {
        Some(file) => {
            let certificates = CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect::<Result<Vec<_>, _>>)
                .with_context(|| format!("reading {} (ca)", file.display()))?;
            for certificate in certificates {
                roots.add(certificate).with_context(|| format!("{} (ca)", file.display()))?;
            }
        }
        None => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
    }
    ensure!(!roots.is_empty(), "there are no certificates of authorities; set ca");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}
