//! Slots whose key is encrypted by AWS KMS or by another Meridian cluster.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use meridian_client::{Call, Connection, CredentialsFile, Endpoint, Signer};
use meridian_model::{Region, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A symmetric encryption key of another KMS.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KmsKey {
    /// The URL of the KMS.
    pub endpoint: String,
    /// The ARN of the key.
    pub key_arn: String,
    /// The file with the access key.
    pub credentials_file: PathBuf,
    /// The authorities for https; those of the system if there is none.
    pub ca: Option<PathBuf>,
}

impl KmsKey {
    pub(crate) async fn encrypt(&self, key: &[u8]) -> Result<Vec<u8>> {
        self.call("Encrypt", ("Plaintext", key), "CiphertextBlob").await
    }

    pub(crate) async fn decrypt(&self, wrapped: &[u8]) -> Result<Vec<u8>> {
        self.call("Decrypt", ("CiphertextBlob", wrapped), "Plaintext").await
    }

    async fn call(
        &self,
        operation: &str,
        (input, bytes): (&str, &[u8]),
        output: &str,
    ) -> Result<Vec<u8>> {
        let mut endpoint = Endpoint::parse(&self.endpoint, self.ca.as_deref())?;
        let signer = self.signer(&endpoint)?;
        ensure!(
            endpoint.is_tls() || endpoint.resolve().await?.iter().all(|it| it.ip().is_loopback()),
            "a KMS on another machine needs https"
        );
        let context = json!({"meridian": "seal"});
        let text = STANDARD.encode(bytes);
        let body = json!({"KeyId": self.key_arn, "EncryptionContext": context, input: text});
        let call = Call::new(&format!("TrentService.{operation}"), body.to_string())?;
        let now = Timestamp::from_millis(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
        let response =
            Connection::open(&endpoint).await?.exchange(signer.sign(&call, now)?).await?;
        if let Some(code) = response.error_code() {
            bail!("{operation} failed with {code}: {}", response.error_message());
        }
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let result = body[output].as_str().and_then(|text| STANDARD.decode(text).ok());
        result.with_context(|| format!("the response to {operation} has no {output}"))
    }

    fn signer(&self, endpoint: &Endpoint) -> Result<Signer> {
        let region: Option<Region> = self.key_arn.split(':').nth(3).and_then(|it| it.parse().ok());
        let region = region.with_context(|| format!("{} is not the ARN of a key", self.key_arn))?;
        CredentialsFile::read(&self.credentials_file)?.signer(region, endpoint)
    }
}
