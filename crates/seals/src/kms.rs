//! Slots whose key is encrypted by AWS KMS or by another Meridian cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use http::header::HOST;
use meridian_client::{
    CallError, Connection, CredentialsFile, Endpoint, LastingConnection, Members, Signer,
};
use meridian_crypto::ciphertext::has_own_format;
use meridian_model::{Clock, DecryptRequest, EncryptRequest, Region, Request};
use meridian_system::SystemClock;
use serde::{Deserialize, Serialize};

use crate::{Cause, SlotError};

/// The cluster that a root key belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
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
    /// The file with the access key.
    pub credentials_file: PathBuf,
    /// The authorities for https; those of the system if there is none.
    pub ca: Option<PathBuf>,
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
    pub(crate) async fn is_outside(&self, cluster: &Cluster, wrapped: &[u8]) -> bool {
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
        let signer = self.signer(&endpoint)?;
        if !endpoint.is_tls() {
            let addresses = endpoint.resolve().await.map_err(failed)?;
            if !addresses.iter().all(|address| address.ip().is_loopback()) {
                return Err(SlotError::PlainHttp);
            }
        }
        let mut connection = LastingConnection::new(endpoint);
        Ok(signer.call_leniently(&mut connection, request, SystemClock.now()).await)
    }

    fn parsed_endpoint(&self) -> Result<Endpoint, SlotError> {
        Endpoint::parse(&self.endpoint, self.ca.as_deref()).map_err(failed)
    }

    fn region(&self) -> Result<Region, SlotError> {
        let region = self.key_arn.split(':').nth(3).and_then(|name| name.parse().ok());
        region.ok_or_else(|| SlotError::InvalidArn(self.key_arn.clone()))
    }

    fn signer(&self, endpoint: &Endpoint) -> Result<Signer, SlotError> {
        let region = self.region()?;
        let credentials = CredentialsFile::read(&self.credentials_file).map_err(failed)?;
        credentials.signer(region, endpoint).map_err(failed)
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
        let cluster = Cluster { id: "a".into(), regions: ["us-east-1".parse().unwrap()].into() };
        for (region, wrapped, expected) in [
            ("us-east-1", b"MRD\x01", false),
            ("eu-west-1", b"MRD\x01", true),
            ("us-east-1", b"\x01\x02\x02\x00", true),
        ] {
            let key = KmsKey {
                endpoint: "not a URL".to_owned(),
                key_arn: format!("arn:aws:kms:{region}:111122223333:key/1"),
                credentials_file: PathBuf::new(),
                ca: None,
            };
            assert_eq!(key.is_outside(&cluster, wrapped).await, expected, "{region} {wrapped:?}");
        }
    }
}
