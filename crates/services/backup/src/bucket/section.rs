//! The settings of a bucket.

use std::path::PathBuf;

use meridian_client::{CredentialSettings, Endpoint, Route};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::BucketError;

/// `[backup.s3]`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketSection {
    /// The URL of the service, without the bucket.
    pub endpoint: String,
    /// The Region of the bucket, for signatures.
    pub region: String,
    /// The name of the bucket.
    pub bucket: String,
    /// The start of the names of all objects.
    #[serde(default)]
    pub prefix: String,
    /// The file with the access key; the environment names the credentials if left out.
    pub credentials_file: Option<PathBuf>,
    /// True if the metadata service of the container or instance may be asked for credentials.
    #[serde(default)]
    pub metadata_credentials: bool,
    /// The authorities for https; those of the system if left out.
    pub ca: Option<PathBuf>,
    /// True if `HTTPS_PROXY` and `NO_PROXY` count.
    #[serde(default)]
    pub use_proxy: bool,
}

impl BucketSection {
    /// Returns the files that the section names.
    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        self.ca.iter_mut().chain(&mut self.credentials_file)
    }

    pub(super) fn credential_settings(&self) -> CredentialSettings {
        CredentialSettings {
            file: self.credentials_file.clone(),
            file_profile: None,
            allows_metadata: self.metadata_credentials,
            region: self.region.clone(),
            endpoints: vec![self.endpoint.clone()],
            route: self.route(),
        }
    }

    /// Returns the server. Reads the authorities again each time.
    pub(super) fn server(&self) -> Result<Endpoint, BucketError> {
        if self.bucket.contains("://") {
            return Err(BucketError::UrlAsName);
        }
        if self.endpoint.contains('@') {
            return Err(BucketError::UserInEndpoint);
        }
        let url = without_default_port(&self.endpoint);
        self.route().endpoint(url).map_err(|error| BucketError::Settings(error.into()))
    }

    fn route(&self) -> Route {
        Route { ca: self.ca.clone(), use_proxy: self.use_proxy }
    }
}

/// Load balancers may remove a default port from `Host`, which would break the signature.
fn without_default_port(url: &str) -> &str {
    let port = if url.starts_with("https:") { ":443" } else { ":80" };
    url.trim_end_matches('/').strip_suffix(port).unwrap_or(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_default_ports_are_removed() {
        for (url, expected) in [
            ("https://s3:443/", "https://s3"),
            ("http://s3:80", "http://s3"),
            ("https://s3:80", "https://s3:80"),
            ("http://s3:8080", "http://s3:8080"),
        ] {
            assert_eq!(without_default_port(url), expected);
        }
    }
}
