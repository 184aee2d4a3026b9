//! Address of a server, and connections to it over TCP or TLS.
//!
//! Certificates are verified with the CAs of one file, because a cluster has its own CA, or with
//! those of the system if no file is given.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, anyhow, ensure};
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Uri};
use meridian_system::dns::{self, Proof};
use meridian_system::shown_text::without_credentials;
use parking_lot::RwLock;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::connection::OutgoingRequest;
use crate::proxy::Proxy;
use crate::url::{Url, UrlError};

/// A new connection, with the certificate of a server that uses TLS.
type Connected = (Box<dyn Stream>, Option<CertificateDer<'static>>);

/// A connection in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A server, identified by its URL.
#[derive(Clone)]
pub struct Endpoint {
    authority: HeaderValue,
    host: String,
    port: u16,
    /// Set by [`Self::resolve`].
    addresses: Option<Vec<SocketAddr>>,
    /// Clones share the settings, so that a reload reaches all of them.
    tls: Option<(Arc<RwLock<TlsConnector>>, ServerName<'static>)>,
    /// Counts those reloads.
    reloads: Arc<AtomicU64>,
    proxy: Option<Box<Proxy>>,
}

impl Endpoint {
    /// Parses `http://host[:port]` or `https://host[:port]`. `ca_file` has the authorities for
    /// https; without it, those of the system count. A user and password are ignored.
    ///
    /// # Errors
    /// If the URL is not one of a server, or there are no authorities.
    pub fn parse(url: &str, ca_file: Option<&Path>) -> Result<Self> {
        let (parsed, url) = (Url::parse(url), without_credentials(url));
        let parsed = parsed.map_err(|error| match (error, url.split_once("://")) {
            (UrlError::Malformed, _) => anyhow!("'{url}' is not a URL"),
            (UrlError::Scheme, Some((other, _))) => {
                anyhow!("the endpoint '{url}' must begin with http:// or https://, not {other}://")
            }
            (UrlError::Scheme | UrlError::Host | UrlError::Port, _) => {
                anyhow!("'{url}' is not an endpoint; use a URL such as http://127.0.0.1:7600")
            }
        })?;
        ensure!(parsed.path.path() == "/", "the endpoint '{url}' must not have a path");
        Self::of(&parsed, ca_file)
    }

    /// Returns the server of a URL, like [`Self::parse`], but ignores the path.
    ///
    /// # Errors
    /// If the host is not valid, or there are no authorities.
    pub fn of(url: &Url, ca_file: Option<&Path>) -> Result<Self> {
        let tls = url.is_tls().then(|| tls_config(ca_file)).transpose()?;
        Self::with_tls(url, tls)
    }

    /// Returns the server of a URL, with these TLS settings whatever its scheme is.
    ///
    /// # Errors
    /// If the host is not valid.
    pub fn with_tls(url: &Url, tls: Option<Arc<ClientConfig>>) -> Result<Self> {
        let host = url.bare_host().to_owned();
        let invalid = || format!("'{}' is not a host name", url.host);
        let tls = match tls {
            Some(config) => {
                Some((shared(config), ServerName::try_from(host.clone()).with_context(invalid)?))
            }
            None => None,
        };
        let authority = HeaderValue::from_str(&url.authority).with_context(invalid)?;
        Ok(Self {
            authority,
            host,
            port: url.port,
            addresses: None,
            tls,
            reloads: Arc::default(),
            proxy: None,
        })
    }

    /// Returns the server at `address` (`HOST:PORT`) that must prove over TLS that it is `name`.
    ///
    /// # Errors
    /// If the address or the name is not valid.
    pub fn named(name: &str, address: &str, config: Arc<ClientConfig>) -> Result<Self> {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let has_port = port.is_some_and(|port| port > 0) && !address.contains('/');
        ensure!(has_port, "the address '{address}' must be HOST:PORT");
        let invalid = || format!("'{name}' is not a host name");
        let server = ServerName::try_from(name.to_owned()).with_context(invalid)?;
        Ok(Self {
            authority: HeaderValue::from_str(name).with_context(invalid)?,
            tls: Some((shared(config), server)),
            ..Self::parse(&format!("http://{address}"), None)?
        })
    }

    pub(crate) fn through(self, proxy: Option<Proxy>) -> Self {
        Self { proxy: proxy.map(Box::new), ..self }
    }

    /// Returns the value of the `Host` header.
    #[must_use]
    pub fn authority(&self) -> &HeaderValue {
        &self.authority
    }

    /// Returns a request without a signature.
    #[must_use]
    pub fn request(&self, method: Method, path: Uri, body: Vec<u8>) -> OutgoingRequest {
        let mut request = OutgoingRequest::new(body.into());
        *request.method_mut() = method;
        *request.uri_mut() = path;
        request.headers_mut().insert(http::header::HOST, self.authority.clone());
        request
    }

    /// Returns whether requests are encrypted on their way.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Makes this endpoint and its clones trust the same CAs as `other`, from their next connection
    /// on. Does nothing unless both use TLS.
    pub fn adopt_authorities(&self, other: &Self) {
        if let (Some((own, _)), Some((new, _))) = (&self.tls, &other.tls) {
            let connector = new.read().clone();
            *own.write() = connector;
            self.reloads.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns a number that changes with [`Self::adopt_authorities`].
    pub(crate) fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    /// Returns this server with connections that go to these addresses only.
    #[must_use]
    pub fn at(self, addresses: Vec<SocketAddr>) -> Self {
        Self { addresses: Some(addresses), ..self }
    }

    /// Looks the addresses of the host up once. Later connections go to these addresses only.
    ///
    /// # Errors
    /// If the host has no address.
    pub async fn resolve(&mut self) -> Result<&[SocketAddr]> {
        let host = || format!("looking up {}", self.host);
        let found = dns::resolve(&self.host, self.port, self.proof()).await.with_context(host)?;
        ensure!(!found.is_empty(), "{} has no address", self.host);
        Ok(self.addresses.insert(found))
    }

    /// Opens a new connection.
    ///
    /// # Errors
    /// If the server cannot be reached, or its certificate is not accepted.
    pub async fn connect(&self) -> Result<Box<dyn Stream>> {
        Ok(self.connect_with_certificate().await?.0)
    }

    /// Opens a new connection. Also returns the certificate of a server with TLS.
    ///
    /// Boxed, so that name lookups and TLS are compiled here and not in each crate that connects.
    pub(crate) fn connect_with_certificate(&self) -> BoxFuture<'_, Result<Connected>> {
        Box::pin(self.connect_and_shake_hands())
    }

    async fn connect_and_shake_hands(&self) -> Result<Connected> {
        let to = || format!("connecting to {}:{}", self.host, self.port);
        let stream = match &self.proxy {
            // Boxed, because it is large and rare.
            Some(proxy) => Box::pin(proxy.tunnel()).await,
            None => self.connect_directly().await,
        };
        let stream = stream.with_context(to)?;
        let Some((connector, name)) = &self.tls else {
            return Ok((stream, None));
        };
        let connector = connector.read().clone();
        let stream = connector.connect(name.clone(), stream).await.with_context(to)?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
        Ok((Box::new(stream), certificate))
    }

    async fn connect_directly(&self) -> Result<Box<dyn Stream>> {
        let stream = match &self.addresses {
            Some(addresses) => dns::connect_any(addresses).await?,
            None => dns::connect(&self.host, self.port, self.proof()).await?,
        };
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    fn proof(&self) -> Proof {
        if self.is_tls() { Proof::Certificate } else { Proof::AddressOnly }
    }
}

fn shared(config: Arc<ClientConfig>) -> Arc<RwLock<TlsConnector>> {
    Arc::new(RwLock::new(config.into()))
}

/// Returns the host of `uri`, without the brackets of IPv6.
pub(crate) fn bare_host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Returns the authorities in `ca_file`, or those of the system.
///
/// # Errors
/// If there are none, or the file is not valid.
pub fn authorities(ca_file: Option<&Path>) -> Result<RootCertStore> {
    ca_file.map_or_else(authorities_of_the_system, authorities_of)
}

fn authorities_of(ca_file: &Path) -> Result<RootCertStore> {
    let reading = || format!("reading certificates from {}", ca_file.display());
    let mut roots = RootCertStore::empty();
    let pem = meridian_system::text_file::read(ca_file, 16).with_context(reading)?;
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate.with_context(reading)?).with_context(reading)?;
    }
    ensure!(!roots.is_empty(), "{} contains no certificate", ca_file.display());
    Ok(roots)
}

fn authorities_of_the_system() -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    // A system may have certificates that rustls does not accept; the others are enough.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    ensure!(!roots.is_empty(), "the system has no CA certificates; specify a CA file");
    Ok(roots)
}

fn tls_config(ca_file: Option<&Path>) -> Result<Arc<ClientConfig>> {
    let roots = authorities(ca_file)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = versions
        .context("TLS versions")?
        .with_root_certificates(Arc::new(roots))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    // A resumed session skips the certificate. A health check would then keep passing after the
    // certificate has expired, while other connections fail.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_of_endpoints() {
        for (url, host, port) in [
            ("http://127.0.0.1:7601", "127.0.0.1", 7601),
            ("http://127.0.0.1:7601/", "127.0.0.1", 7601),
            ("http://localhost", "localhost", 80),
            ("http://[::1]:7600", "::1", 7600),
        ] {
            let endpoint = Endpoint::parse(url, None).expect(url);
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port), "{url}");
        }
    }

    #[test]
    fn what_is_no_endpoint_is_refused() {
        for (url, part) in [
            ("127.0.0.1:7600", "not an endpoint"),
            ("", "not a URL"),
            ("/path", "not an endpoint"),
            ("ftp://host", "ftp://"),
            ("http://host/path", "path"),
            ("https://host", "/absent.pem"),
        ] {
            let error = Endpoint::parse(url, Some(Path::new("/absent.pem")))
                .err()
                .map(|error| format!("{error:#}"));
            assert!(error.as_deref().is_some_and(|text| text.contains(part)), "{url}: {error:?}");
        }
    }
}
