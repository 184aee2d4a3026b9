//! Proxy configuration files, which the console of AWS KMS can read too: a path and a credential.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meridian_aws_protocol::sigv4::ClientCredentials;
use meridian_crypto::SecretBytes;
use meridian_crypto::identity_secret::generate_id;
use meridian_model::{Operation, Request, UpdateCustomKeyStoreRequest};
use serde_json::{Map, Value, json};

/// A credential that the proxy accepts.
pub(crate) struct Credential {
    /// The path for which it is valid, without the number of the version.
    pub(crate) prefix: String,
    pub(crate) keys: ClientCredentials,
}

impl Credential {
    pub(crate) fn load_or_make(file: &Path) -> Result<Self> {
        let load = || {
            if !file.exists() {
                make(file)?;
                tracing::info!(file = %file.display(), "a new credential was created");
            }
            Self::parse(&meridian_system::text_file::read(file, 1)?)
        };
        load().with_context(|| format!("--credential {}", file.display()))
    }

    /// The members are those of UpdateCustomKeyStore, so its decoder checks them.
    fn parse(text: &str) -> Result<Self> {
        // The text of the error could contain the secret.
        let mut members: Map<String, Value> = serde_json::from_str(text)
            .map_err(|error| anyhow!("line {} is not part of a JSON object", error.line()))?;
        members.insert("CustomKeyStoreId".to_owned(), "any".into());
        let request =
            Request::decode(Operation::UpdateCustomKeyStore, &serde_json::to_vec(&members)?)?;
        let Request::UpdateCustomKeyStore(UpdateCustomKeyStoreRequest {
            xks_proxy_uri_path: Some(path),
            xks_proxy_authentication_credential: Some(given),
            ..
        }) = request
        else {
            bail!("XksProxyUriPath and XksProxyAuthenticationCredential are required");
        };
        let prefix = path.strip_suffix(['1', '2']).filter(|prefix| prefix.ends_with('v'));
        Ok(Self {
            prefix: prefix.context("XksProxyUriPath must end with v1 or v2")?.to_owned(),
            keys: ClientCredentials::new(
                given.access_key_id.expose(),
                given.raw_secret_access_key.expose(),
            ),
        })
    }
}

fn make(file: &Path) -> Result<()> {
    let content = json!({
        "XksProxyUriPath": "/kms/xks/v1",
        "XksProxyAuthenticationCredential": {
            "AccessKeyId": generate_id("MXKS")?,
            "RawSecretAccessKey": STANDARD.encode(SecretBytes::random(36)?.expose()),
        },
    });
    let mut created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file)?;
    created.write_all(format!("{content:#}\n").as_bytes())?;
    Ok(created.sync_all()?)
}
