//! Reads a JSON Web Key Set from a file or a URL, within limits of time and size.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http::header::{ACCEPT, USER_AGENT};
use http::{HeaderValue, Method, StatusCode};
use meridian_client::{Endpoint, Url, send_once};
use meridian_identity::web_identity::{DOCUMENT_LEN_MAX, KeySet};
use meridian_service::setting_digest;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::config::OpenIdIssuerSection;

/// Maximum time for a read. Requests may wait for it.
const READ_TIME_MAX: Duration = Duration::from_secs(5);

/// The place of a document.
#[derive(Debug)]
pub(super) enum KeySource {
    File(PathBuf),
    Url(Box<KeysUrl>),
}

/// The content of a document.
#[derive(Clone, Debug, Default)]
pub(super) struct Document {
    pub(super) keys: Arc<KeySet>,
    /// Ignores white space, which editors change.
    pub(super) digest: [u8; 16],
}

/// The address of a document.
pub(super) struct KeysUrl {
    url: Url,
    endpoint: Endpoint,
}

impl fmt::Display for KeysUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The query can contain a token.
        write!(f, "{}://{}{}", self.url.scheme, self.url.authority, self.url.path.path())
    }
}

impl fmt::Debug for KeysUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeysUrl({self})")
    }
}

/// Parses the URL of a document. Plain HTTP is only possible on this machine.
///
/// # Errors
/// Says what it must be.
pub(crate) fn parse_keys_url(text: &str) -> Result<Url, &'static str> {
    let is_allowed = |url: &Url| {
        let is_loopback = url.ip_address().is_some_and(|address| address.is_loopback());
        (url.is_tls() || is_loopback) && url.user.is_none()
    };
    let url = Url::parse(text).ok().filter(is_allowed);
    url.ok_or("must begin with https://, or with http:// for a loopback address")
}

impl KeySource {
    pub(super) fn new(section: &OpenIdIssuerSection) -> Result<Self> {
        if let Some(file) = &section.keys_file {
            return Ok(Self::File(file.clone()));
        }
        let text = section.keys_url.as_deref().unwrap_or_default();
        let url = parse_keys_url(text).map_err(|reason| anyhow!("keys_url {reason}"))?;
        let endpoint = Endpoint::of(&url, section.ca.as_deref()).context("ca")?;
        Ok(Self::Url(Box::new(KeysUrl { url, endpoint })))
    }

    /// Reads the document.
    pub(super) async fn read(&self) -> Result<Document> {
        let (place, read) = match self {
            Self::File(file) => {
                (file.display().to_string(), timeout(READ_TIME_MAX, read_file(file)).await)
            }
            Self::Url(url) => (url.to_string(), timeout(READ_TIME_MAX, url.fetch()).await),
        };
        let seconds = READ_TIME_MAX.as_secs();
        let document = read
            .unwrap_or_else(|_| Err(anyhow!("no complete response within {seconds} s")))
            .with_context(|| format!("reading {place}"))?;
        let keys = KeySet::parse(&document).with_context(|| format!("{place} cannot be used"))?;
        let text: String = String::from_utf8_lossy(&document).split_whitespace().collect();
        Ok(Document { keys: Arc::new(keys), digest: setting_digest(&text) })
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
        let mut request =
            self.endpoint.request(Method::GET, self.url.path.clone().into(), Vec::new());
        // The API server of Kubernetes offers only the first type.
        let types = "application/jwk-set+json, application/json, */*;q=0.1";
        request.headers_mut().insert(ACCEPT, HeaderValue::from_static(types));
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("meridian"));
        let stream = self.endpoint.connect().await.context("no connection")?;
        let response = send_once(stream, request).await?;
        let status = response.status;
        ensure!(status == StatusCode::OK, "the response has the status {status}, not 200 OK");
        Ok(response.bytes(DOCUMENT_LEN_MAX).await?)
    }
}
