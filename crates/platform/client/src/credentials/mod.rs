//! Credentials for buckets, seals and the KMS plugin, from the sources that AWS SDKs use.
//!
//! `source` chooses one, `issuer` asks STS or a metadata service for a session, `cache` keeps and
//! renews it, and `location` has the URLs of issuers.
//!
//! Always true: a metadata service is asked only if the settings allow it, and never through a
//! proxy. No error contains a secret or the body of a response.

mod cache;
mod error;
mod issuer;
mod location;
mod source;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use meridian_model::Clock;
use meridian_system::SystemClock;

use self::cache::Cache;
pub use self::error::{CredentialsError, IssuerError};
use self::source::Source;
use crate::{AccessKey, Route, environment};

/// The settings that choose the source of credentials, together with the environment.
#[derive(Clone, Debug, Default)]
pub struct CredentialSettings {
    /// A file like `~/.aws/credentials`. With it, the environment does not count.
    pub file: Option<PathBuf>,
    /// The profile in `file`, if it is not `default`.
    pub file_profile: Option<String>,
    /// True if the metadata service of a container or an instance may be asked.
    pub allows_metadata: bool,
    /// The Region of STS, if the environment names none.
    pub region: String,
    /// The URLs of the service. Outside of AWS, the environment must name the servers of STS.
    pub endpoints: Vec<String>,
    /// The way to STS.
    pub route: Route,
}

/// The current access key of a source. Clones share its session.
#[derive(Clone)]
pub struct Credentials {
    settings: CredentialSettings,
    cache: Arc<Cache>,
}

impl Credentials {
    /// Creates credentials. Reads nothing yet.
    #[must_use]
    pub fn new(settings: CredentialSettings) -> Self {
        Self { settings, cache: Arc::default() }
    }

    /// Checks the variables and files of the source, without a request.
    ///
    /// # Errors
    /// Names the mistake.
    pub fn check(&self) -> Result<(), CredentialsError> {
        match self.source()? {
            Source::Key(_) => Ok(()),
            Source::File { file, profile } => AccessKey::read_profile(&file, &profile).map(drop),
            Source::Issuer(issuer) => issuer.check(),
        }
    }

    /// Returns the access key for the next request. Reads a file again each time.
    ///
    /// # Errors
    /// If there is no source, or it gives no access key.
    pub async fn access_key(&self) -> Result<AccessKey, CredentialsError> {
        match self.source()? {
            Source::Key(key) => Ok(key),
            Source::File { file, profile } => AccessKey::read_profile(&file, &profile),
            Source::Issuer(issuer) => {
                // Boxed, because a TLS handshake is large and rare.
                let fetch = Box::pin(issuer.fetch(self.settings.route.clone()));
                self.cache.access_key(SystemClock.now(), fetch).await
            }
        }
    }

    /// Lets one of the next requests get a new session. Call this after a refusal, because the
    /// session may have been revoked.
    pub fn renew_soon(&self) {
        self.cache.renew_soon();
    }

    fn source(&self) -> Result<Source, CredentialsError> {
        Source::choose(&self.settings, &environment::of_process)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("settings", &self.settings).finish_non_exhaustive()
    }
}
