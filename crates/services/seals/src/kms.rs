//! Slots whose key is encrypted by AWS KMS or by another Meridian cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Not;
use std::path::PathBuf;

use http::header::HOST;
use meridian_client::{
    CallError, Connection, CredentialSettings, Credentials, Endpoint, LastingConnection, Members,
    Route,
};
use meridian_crypto::ciphertext::has_own_format;
use meridian_model::{Clock, DecryptRequest, EncryptRequest, Region, Request};
use meridian_system::SystemClock;
use meridian_system::shown_text::without_credentials;
use serde::{Deserialize, Serialize};

use crate::{Cause, SlotError};

/// The cluster that a root key belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealingKms {
    /// Its name.
    pub id: String,
    /// All its Regions.
    pub regions: BTreeSet<Region>,
}

/// A symmetric encryption key of another KMS.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KmsKey {
    /// The URL of the KMS.
    pub endpoint: String,
    /// The ARN of the key. A new slot, and one of an earlier version, may name an alias.
    pub key_arn: String,
    /// The file with the access key; the environment names the credentials if there is none.
    pub credentials_file: Option<PathBuf>,
    /// True if the metadata service of the container or instance may be asked for credentials.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub metadata_credentials: bool,
    /// The authorities for https; those of the system if there is none.
    pub ca: Option<PathBuf>,
    /// True if `HTTPS_PROXY` and `NO_PROXY` count.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub use_proxy: bool,
}

impl KmsKey {
    /// Returns the ciphertext, and this key with its own ARN: an alias can move to another key.
    pub(crate) async fn encrypt(&self, key: &[u8]) -> Result<(Self, Vec<u8>), SlotError> {
        let request = EncryptRequest {
            key_id: self.key_arn.clone(),
            plaintext: key.into(),
            encryption_context: context(),
            grant_tokens: Vec::new(),
            encryption_algorithm: None,
            dry_run: None,
        };
        let response = self.call(request).await?.map_err(failed)?;
        let key_arn = response.text("KeyId").map_err(failed)?.to_owned();
        Ok((Self { key_arn, ..self.clone() }, response.blob("CiphertextBlob").map_err(failed)?))
    }

    pub(crate) async fn decrypt(&self, wrapped: &[u8]) -> Result<Vec<u8>, SlotError> {
        let request = |key_id: Option<String>| DecryptRequest {
            key_id,
            ciphertext_blob: Some(wrapped.into()),
            encryption_context: context(),
            ..DecryptRequest::default()
        };
        let response = match self.call(request(Some(self.key_arn.clone()))).await? {
            // The alias may have moved, and the ciphertext names its key.
            Err(CallError::Refused { .. }) if self.key_arn.contains(":alias/") => {
                self.call(request(None)).await?
            }
            response => response,
        };
        response.map_err(failed)?.blob("Plaintext").map_err(failed)
    }

    /// Returns whether it is certain that `wrapped` was not encrypted by `cluster`.
    pub(crate) async fn is_outside(&self, cluster: &SealingKms, wrapped: &[u8]) -> bool {
        if !has_own_format(wrapped) {
            return true;
        }
        match self.cluster_id().await {
            Some(id) => id != cluster.id,
            None => self.region().is_ok_and(|region| !cluster.regions.contains(&region)),
        }
    }

    /// Returns `None` if the server does not answer, or has an earlier version.
    async fn cluster_id(&self) -> Option<String> {
        let endpoint = self.parsed_endpoint().ok()?;
        let request = http::Request::get("/cluster-id").header(HOST, endpoint.authority());
        let request = request.body(Vec::new().into()).ok()?;
        let response = Connection::open(&endpoint).await.ok()?.exchange(request).await.ok()?;
        // A proxy may answer every path with a page of its own.
        let body: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
        body["clusterId"].as_str().filter(|_| response.status.is_success()).map(str::to_owned)
    }

    /// The outer error means that no request was sent.
    async fn call(
        &self,
        request: impl Into<Request>,
    ) -> Result<Result<Members, CallError>, SlotError> {
        let mut endpoint = self.parsed_endpoint()?;
        let region = self.region()?;
        if !endpoint.is_tls() {
            let addresses = endpoint.resolve().await.map_err(failed)?;
            if !addresses.iter().all(|address| address.ip().is_loopback()) {
                return Err(SlotError::PlainHttp);
            }
        }
        let key = self.credentials(&region).access_key().await.map_err(failed)?;
        let signer = key.signer(region, &endpoint).map_err(failed)?;
        let mut connection = LastingConnection::new(endpoint);
        Ok(signer.call_leniently(&mut connection, request, SystemClock.now()).await)
    }

    fn parsed_endpoint(&self) -> Result<Endpoint, SlotError> {
        self.route().endpoint(&self.endpoint).map_err(failed)
    }

    fn route(&self) -> Route {
        Route { ca: self.ca.clone(), use_proxy: self.use_proxy }
    }

    fn region(&self) -> Result<Region, SlotError> {
        let region = self.key_arn.split(':').nth(3).and_then(|name| name.parse().ok());
        region.ok_or_else(|| SlotError::InvalidArn(self.key_arn.clone()))
    }

    fn credentials(&self, region: &Region) -> Credentials {
        Credentials::new(CredentialSettings {
            file: self.credentials_file.clone(),
            file_profile: None,
            allows_metadata: self.metadata_credentials,
            region: region.to_string(),
            endpoints: vec![self.endpoint.clone()],
            route: self.route(),
        })
    }
}

impl fmt::Display for KmsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.key_arn, without_credentials(&self.endpoint))?;
        if self.credentials_file.is_none() {
            f.write_str(", with credentials from the environment")?;
        }
        Ok(())
    }
}

fn failed(error: impl Into<Cause>) -> SlotError {
    SlotError::Kms(error.into())
}

/// The encryption context of all slots.
fn context() -> BTreeMap<String, String> {
    BTreeMap::from([("meridian".to_owned(), "seal".to_owned())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_key_whose_cluster_cannot_be_asked_is_outside_only_with_other_evidence() {
        let cluster = SealingKms { id: "a".into(), regions: ["us-east-1".parse().unwrap()].into() };
        for (region, wrapped, expected) in [
            ("us-east-1", b"MRD\x01", false),
            ("eu-west-1", b"MRD\x01", true),
            ("us-east-1", b"\x01\x02\x02\x00", true),
        ] {
            let key = KmsKey {
                endpoint: "not a URL".to_owned(),
                key_arn: format!("arn:aws:kms:{region}:111122223333:key/1"),
                credentials_file: None,
                metadata_credentials: false,
                ca: None,
                use_proxy: false,
            };
            assert_eq!(key.is_outside(&cluster, wrapped).await, expected, "{region} {wrapped:?}");
        }
    }
}
